//! JSON-RPC responses. The service encodes them. Clients parse them, as does a board that forwarded
//! a request.
//!
//! The result and the error's data keep the exact text that was sent. `service` chooses the error
//! codes.
//!
//! Source: JSON-RPC 2.0 §5; `ts` is Round's Lamport time, `vts` its vector time.

use std::borrow::Cow;

use super::request::{push_number, push_string};
use super::scan::{Fault, Json, Scanner};
use super::vts::{self, Stamps};

/// The error member of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorObject<'a> {
    /// The code; -32768 to -32000 are reserved.
    pub code: i64,
    /// A fixed short text.
    pub message: Cow<'a, str>,
    /// Details of the error. A board always sends an object with at least `reason`.
    pub data: Option<Json<'a>>,
}

/// The response to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The request's id as sent; null when it could not be read.
    pub id: Json<'a>,
    /// Lamport time of the board that answered.
    pub ts: Option<u64>,
    /// Vector time: the Lamport times of other boards, as the responding board knew them.
    pub vts: Option<Stamps>,
    /// The result or the error.
    pub outcome: Result<Json<'a>, ErrorObject<'a>>,
}

/// Why bytes are not a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// The bytes are not valid JSON.
    #[error(transparent)]
    Document(#[from] Fault),
    /// The JSON is not a JSON-RPC 2.0 response.
    #[error("the reply is not a JSON-RPC 2.0 response; is this the address of a roundel board?")]
    Shape,
}

impl<'a> Response<'a> {
    /// Parses one response.
    ///
    /// # Errors
    /// [`ResponseError`]; a batch of responses is not one response.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, ResponseError> {
        let mut scanner = Scanner::from_bytes(bytes)?.for_response();
        let document = scanner.value()?;
        scanner.end()?;
        Response::read(document).ok_or(ResponseError::Shape)
    }

    fn read(document: Json<'a>) -> Option<Self> {
        let (mut id, mut ts, mut result, mut error, mut version) = (None, None, None, None, None);
        let mut stamps = None;
        for (name, value) in document.members()? {
            match name.as_ref() {
                "jsonrpc" => version = value.as_string(),
                "id" => id = Some(value),
                "ts" => ts = Some(value.as_u64()?),
                "vts" => stamps = Some(vts::read(value)?),
                "result" => result = Some(value),
                "error" => error = Some(ErrorObject::read(value)?),
                _ => {}
            }
        }
        let outcome = match (result, error) {
            (Some(result), None) => Ok(result),
            (None, Some(error)) => Err(error),
            _ => return None,
        };
        (version.as_deref() == Some("2.0")).then_some(Response {
            id: id?,
            ts,
            vts: stamps,
            outcome,
        })
    }

    /// Encodes the response. Parsing the result gives the same response.
    pub fn emit(&self) -> String {
        let size = match &self.outcome {
            Ok(result) => result.text().len(),
            Err(error) => 64 + error.data.map_or(0, |data| data.text().len()),
        };
        let mut out = String::with_capacity(64 + self.id.text().len() + size);
        self.emit_to(&mut out);
        out
    }

    /// Appends the response to `out`.
    pub fn emit_to(&self, out: &mut String) {
        out.push_str(r#"{"jsonrpc":"2.0","#);
        match &self.outcome {
            Ok(result) => {
                out.push_str(r#""result":"#);
                out.push_str(result.text());
            }
            Err(error) => {
                out.push_str(r#""error":"#);
                error.emit_to(out);
            }
        }
        out.push_str(r#","id":"#);
        out.push_str(self.id.text());
        if let Some(ts) = self.ts {
            push_number(out, "ts", ts);
        }
        if let Some(vts) = &self.vts {
            vts::push(out, vts);
        }
        out.push('}');
    }
}

impl<'a> ErrorObject<'a> {
    fn read(json: Json<'a>) -> Option<Self> {
        let (mut code, mut message, mut data) = (None, None, None);
        for (name, value) in json.members()? {
            match name.as_ref() {
                "code" => code = value.text().parse().ok(),
                "message" => message = value.as_string(),
                "data" => data = Some(value),
                _ => {}
            }
        }
        Some(ErrorObject {
            code: code?,
            message: message?,
            data,
        })
    }

    /// Appends the error object to `out`.
    pub fn emit_to(&self, out: &mut String) {
        out.push_str(r#"{"code":"#);
        out.push_str(&self.code.to_string());
        out.push_str(r#","message":"#);
        push_string(out, &self.message);
        if let Some(data) = self.data {
            out.push_str(r#","data":"#);
            out.push_str(data.text());
        }
        out.push('}');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use roundel_base::id::Id;

    proptest! {
        #[test]
        fn response_round_trips(
            id in "(null|[1-9][0-9]{0,30}|\"[a-z]{0,9}\")", ts in prop::option::of(any::<u64>()),
            result in prop::sample::select(vec!["null", r#"{"a": 1.50}"#, "[ ]", r#""x""#]),
            error in prop::option::of((any::<i64>(), ".*", any::<bool>())),
            vts in prop::option::of(prop::collection::btree_map(
                any::<[u8; 32]>().prop_map(Id::from_bytes), 0u64..1 << 53, 0..9,
            )),
        ) {
            let result = Json::parse(result).unwrap();
            let response = Response {
                id: Json::parse(&id).unwrap(),
                ts,
                vts,
                outcome: match &error {
                    None => Ok(result),
                    Some((code, message, data)) => Err(ErrorObject {
                        code: *code,
                        message: message.as_str().into(),
                        data: data.then_some(result),
                    }),
                },
            };
            let text = response.emit();
            prop_assert_eq!(Response::parse(text.as_bytes()).unwrap(), response);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            let _ = Response::parse(&bytes);
        }
    }

    #[test]
    fn response_that_wraps_the_deepest_value_parses() {
        // The deepest value that can be stored: a request wraps it in two more levels.
        let value = "[".repeat(62) + &"]".repeat(62);
        let item = format!(r#"{{"items":[{{"key":"k","value":{value}}}]}}"#);
        let of_all = format!(r#"[{{"dest":"","result":{item}}}]"#);
        let text = format!(r#"{{"jsonrpc":"2.0","result":{of_all},"id":1}}"#);
        let response = Response::parse(text.as_bytes()).unwrap();
        assert_eq!(response.outcome.unwrap().text(), of_all);
    }

    #[test]
    fn documents_of_another_shape_are_refused() {
        for text in [
            "[]",
            "{}",
            r#"{"jsonrpc":"2.0","id":1}"#,
            r#"{"jsonrpc":"2.0","id":1,"result":1,"error":{"code":1,"message":""}}"#,
            r#"{"jsonrpc":"1.0","id":1,"result":1}"#,
            r#"{"jsonrpc":"2.0","result":1}"#,
        ] {
            assert_eq!(
                Response::parse(text.as_bytes()),
                Err(ResponseError::Shape),
                "{text}"
            );
        }
    }
}
