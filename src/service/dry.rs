//! Dry runs: what would change something is noted and not done, and the run reads it as done.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_wire::jsonrpc::{Code, Json, Request};

use super::Failure;
use super::method::Outcome;

/// Bytes of the changes that are noted: they lie in the board's memory, and go into one answer.
const BYTES_MAX: usize = 1_000_000;

/// What a dry run would have done.
#[derive(Debug, Default)]
pub(super) struct Dry(Mutex<Noted>);

#[derive(Debug, Default)]
struct Noted {
    would: Vec<Box<RawValue>>,
    bytes: usize,
    /// The answer of a get, for keys that it has written; none: removed.
    items: BTreeMap<String, Option<Box<RawValue>>>,
}

impl Noted {
    fn add(&mut self, would: Box<RawValue>) -> Result<(), Failure> {
        if self.bytes + would.get().len() > BYTES_MAX {
            let reason = "a dry run lists 1 MB of changes at most; try it with less";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        self.bytes += would.get().len();
        self.would.push(would);
        Ok(())
    }
}

#[derive(Serialize)]
struct Would<'a> {
    method: &'a str,
    params: &'a RawValue,
}

/// The result of a dry run.
#[derive(Serialize)]
struct DryOutcome<'a> {
    result: &'a RawValue,
    would: &'a [Box<RawValue>],
}

impl Dry {
    fn noted(&self) -> MutexGuard<'_, Noted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A request that would change something. Its answer is that of a board that did it.
    pub(super) fn note(&self, method: &str, request: &Request<'_>) -> Outcome {
        let params = request.params_text.unwrap_or(Json::NULL);
        let would = Would {
            method,
            params: &params.to_raw(),
        };
        let mut noted = self.noted();
        noted.add(written(&would)?)?;
        let member = |name: &str| {
            let members = params.members().unwrap_or_default();
            let found = members.into_iter().find(|(known, _)| known == name);
            found.map(|(_, value)| value)
        };
        let Some(key) = member("key").and_then(|key| key.as_string()) else {
            return Ok(RawValue::NULL.to_owned());
        };
        match method {
            // The parameters have the key, and the value or the bytes, as a get answers them.
            "put" => _ = noted.items.insert(key.into_owned(), Some(params.to_raw())),
            "remove" => _ = noted.items.insert(key.into_owned(), None),
            _ => return Ok(RawValue::NULL.to_owned()),
        }
        written(&serde_json::json!({"dry": true, "removed": method == "remove"}))
    }

    /// What a read finds under a key that the run has changed; none: the board knows.
    pub(super) fn read(&self, method: &str, request: &Request<'_>) -> Option<Outcome> {
        if method != "get" {
            return None;
        }
        let members = request.params_text?.members()?;
        let key = members.into_iter().find(|(name, _)| name == "key")?.1;
        let noted = self.noted();
        let value = noted.items.get(key.as_string()?.as_ref())?;
        Some(match value {
            Some(item) => Ok(item.clone()),
            None => Err(Failure::new(
                Code::NotFound,
                "no value is stored under this key; the dry run has removed it",
            )),
        })
    }

    /// A result with all that was noted.
    pub(super) fn wrap(&self, result: &RawValue) -> Outcome {
        let would = &self.noted().would;
        written(&DryOutcome { result, would })
    }

    /// Takes over what another board noted. Returns the result without it.
    pub(super) fn unwrap(&self, answer: Json<'_>) -> Option<Outcome> {
        let members = answer.members()?;
        let mut result = None;
        for (name, value) in members {
            match name.as_ref() {
                "result" => result = Some(Ok(value.to_raw())),
                "would" => {
                    let theirs: Vec<Box<RawValue>> = serde_json::from_str(value.text()).ok()?;
                    let added = theirs.into_iter().try_for_each(|it| self.noted().add(it));
                    if let Err(failure) = added {
                        return Some(Err(failure));
                    }
                }
                _ => {}
            }
        }
        result
    }
}

fn written(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_wire::jsonrpc::Message;

    fn request(text: &str) -> Request<'_> {
        match Message::parse(text.as_bytes()) {
            Ok(Message::Single(Ok(request))) => request,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn bytes_are_read_again_and_what_is_noted_is_bounded() {
        let dry = Dry::default();
        let item = format!(r#"{{"key":"a","value_base64":"{}"}}"#, "A".repeat(400_000));
        let put = format!(r#"{{"jsonrpc":"2.0","method":"put","params":{item}}}"#);
        let noted = [(); 3].map(|()| dry.note("put", &request(&put)).err().map(|it| it.code));
        assert_eq!(noted, [None, None, Some(-32_005)]);
        let get = r#"{"jsonrpc":"2.0","method":"get","params":{"key":"a"}}"#;
        assert_eq!(dry.read("get", &request(get)).unwrap().unwrap().get(), item);
    }

    #[test]
    fn what_a_dry_run_writes_it_reads_again() {
        let dry = Dry::default();
        let put = r#"{"jsonrpc":"2.0","method":"put","params":{"key":"a","value":[1]}}"#;
        dry.note("put", &request(put)).unwrap();
        let get = r#"{"jsonrpc":"2.0","method":"get","params":{"key":"a"}}"#;
        let read = dry.read("get", &request(get)).unwrap().unwrap();
        assert_eq!(read.get(), r#"{"key":"a","value":[1]}"#);
        let remove = r#"{"jsonrpc":"2.0","method":"remove","params":{"key":"a"}}"#;
        dry.note("remove", &request(remove)).unwrap();
        assert_eq!(
            dry.read("get", &request(get)).unwrap().unwrap_err().code,
            -32004
        );
        let wrapped = dry.wrap(RawValue::NULL).unwrap();
        assert!(
            wrapped
                .get()
                .contains(r#""would":[{"method":"put","params":{"key":"a""#)
        );
    }
}
