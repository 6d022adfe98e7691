//! Dry runs: what would change something is checked and noted, and the run reads it as done.

use std::sync::Mutex;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_proto::board::Rehearsal;
use roundel_script::Later;
use roundel_wire::jsonrpc::{Code, Json, Request};

use super::asker::Asker;
use super::method::{Args, Method, Outcome, Run};
use super::program::{Registry, lock};
use super::{Backend, Failure, Service};

/// Bytes of the changes that are noted: they lie in the board's memory, and go into one answer.
const BYTES_MAX: usize = 1_000_000;

/// What a dry run would have done.
#[derive(Debug, Default)]
pub(super) struct Dry {
    noted: Mutex<Noted>,
    keys: Mutex<Rehearsal>,
    /// A copy of the board's; none: the run has not used it.
    pub(super) registry: Mutex<Option<Registry>>,
}

#[derive(Debug, Default)]
struct Noted {
    would: Vec<Box<RawValue>>,
    bytes: usize,
}

/// A change that the list has room for.
pub(super) struct Change(Box<RawValue>);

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
    /// A request that would change something. The list bounds what the run keeps, so this comes
    /// before the request is rehearsed.
    ///
    /// # Errors
    /// -32005 when the list has no room for it.
    pub(super) fn admit(&self, method: &str, params: Option<Json<'_>>) -> Result<Change, Failure> {
        let params = &params.unwrap_or(Json::NULL).to_raw();
        self.fitting(written(&Would { method, params })?)
    }

    fn fitting(&self, would: Box<RawValue>) -> Result<Change, Failure> {
        if lock(&self.noted).bytes + would.get().len() > BYTES_MAX {
            let reason = "a dry run lists 1 MB of changes at most; try it with less";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        Ok(Change(would))
    }

    /// Lists a change that was not refused.
    pub(super) fn note(&self, Change(would): Change) {
        let mut noted = lock(&self.noted);
        noted.bytes += would.get().len();
        noted.would.push(would);
    }

    /// A result with all that was noted.
    pub(super) fn wrap(&self, result: &RawValue) -> Outcome {
        let would = &lock(&self.noted).would;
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
                    let add = |it| self.fitting(it).map(|it| self.note(it));
                    let added = theirs.into_iter().try_for_each(add);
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

impl<B: Backend> Service<B> {
    /// Carries a method out as far as that changes nothing. Boxed: other calls do not carry it.
    pub(super) fn run_dry<'a>(
        &'a self,
        dry: &'a Dry,
        method: &'a Method,
        request: &'a Request<'_>,
        asker: &'a Asker,
    ) -> Later<'a, Outcome> {
        Box::pin(async move {
            let args = Args::bind(method, request)?;
            let change = method
                .changes()
                .then(|| dry.admit(method.name, request.params_text));
            let change = change.transpose()?;
            let result = match method.run {
                Run::Board { call, result } => {
                    let call = call(&args)?;
                    match self.rehearse(dry, &call).await? {
                        Some(reply) => result(self.facts(), &args, reply)?,
                        None if change.is_some() => RawValue::NULL.to_owned(),
                        None => result(self.facts(), &args, self.board.call(call).await?)?,
                    }
                }
                Run::Here(_) | Run::Later(_) if change.is_some() => RawValue::NULL.to_owned(),
                // The methods of the program look whether their asker is dry.
                _ => self.run_method(method, request, asker).await?,
            };
            if let Some(change) = change {
                dry.note(change);
            }
            Ok(result)
        })
    }

    /// The reply to a call on keys, after all that the run did. None: the run has no bearing on it.
    async fn rehearse(&self, dry: &Dry, call: &Call) -> Result<Option<Reply>, CallError> {
        if let Call::ScanItems(page) = call {
            let wider = lock(&dry.keys).widen(page);
            let mut reply = self.board.call(Call::ScanItems(wider)).await?;
            if let Reply::Page {
                items,
                next,
                leased,
                ..
            } = &mut reply
            {
                let keys = lock(&dry.keys);
                keys.amend(page, items, next);
                keys.amend_leases(items, leased);
            }
            return Ok(Some(reply));
        }
        let lacking = lock(&dry.keys).lacks(call);
        for key in lacking {
            let get = Call::Get {
                key: key.clone(),
                consistency: match call {
                    Call::Remove { consistency, .. } => *consistency,
                    _ => Consistency::Quorum,
                },
            };
            let found = match self.board.call(get).await {
                Ok(Reply::Value { value, version, .. }) => Some((value, version)),
                Ok(_) | Err(CallError::NotFound) => None,
                Err(error) => return Err(error),
            };
            lock(&dry.keys).learn(key, found);
        }
        let reply = lock(&dry.keys).answer(self.facts().id, self.now(), call);
        reply.transpose()
    }
}

fn written(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}
