//! Dry runs: what would change something is noted and not done, and the run reads it as done.

use std::sync::Mutex;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::sync::lock;
use roundel_proto::board::DryRun;
use roundel_wire::jsonrpc::{Code, Json};

use super::Failure;
use super::method::Outcome;
use super::registry::Registry;

/// Bytes of the changes that are noted: they lie in the board's memory, and go into one answer.
const BYTES_MAX: usize = 1_000_000;

/// What a dry run would have done.
#[derive(Debug, Default)]
pub(super) struct Dry {
    noted: Mutex<Noted>,
    pub(super) keys: Mutex<DryRun>,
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

fn written(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}
