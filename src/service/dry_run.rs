//! Dry runs: changes are recorded instead of applied, and the run reads them back as if they were.

use std::collections::BTreeMap;
use std::sync::Mutex;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::item::Key;
use roundel_base::sync::lock;
use roundel_base::version::Version;
use roundel_proto::board::DryRun;
use roundel_wire::jsonrpc::{Code, Json};

use super::Failure;
use super::failure::Outcome;
use super::registry::Registry;

/// The maximum size of the recorded changes, which are held in memory and returned in one response.
const BYTES_MAX: usize = 1_000_000;

/// The state of a dry run: the changes that it would have made.
#[derive(Debug, Default)]
pub struct DryRunState {
    changes: Mutex<ChangeList>,
    pub(super) keys: Mutex<DryRun>,
    /// The merged and expiring values that the run has written. `keys` has them as plain values.
    merged: Mutex<BTreeMap<Key, MergedValue>>,
    /// A copy of the board's registry; `None` until the run uses it.
    pub(super) registry: Mutex<Option<Registry>>,
}

#[derive(Debug, Default)]
struct ChangeList {
    would: Vec<Box<RawValue>>,
    bytes: usize,
}

#[derive(Debug)]
struct MergedValue {
    /// A placeholder that has the value's type.
    version: Version,
    bytes: usize,
}

/// A change that fits into the list of recorded changes.
pub(super) struct Change(Box<RawValue>);

#[derive(Serialize)]
struct ChangeRow<'a> {
    method: &'a str,
    params: &'a RawValue,
}

/// The result of a dry run.
#[derive(Serialize)]
struct DryOutcome<'a> {
    result: &'a RawValue,
    would: &'a [Box<RawValue>],
}

impl DryRunState {
    /// Checks that a modifying request fits into the list. The list bounds the memory of the run,
    /// so this comes before the request is simulated.
    ///
    /// # Errors
    /// -32005 when the list has no room for it.
    pub(super) fn admit(&self, method: &str, params: Option<Json<'_>>) -> Result<Change, Failure> {
        let params = &params.unwrap_or(Json::NULL).to_raw();
        self.check_size(to_json(&ChangeRow { method, params })?)
    }

    fn check_size(&self, would: Box<RawValue>) -> Result<Change, Failure> {
        if lock(&self.changes).bytes + would.get().len() > BYTES_MAX {
            let reason = "a dry run can list at most 1 MB of changes; try it with fewer changes";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        Ok(Change(would))
    }

    /// Records a change that was not refused.
    pub(super) fn record(&self, Change(would): Change) {
        let mut changes = lock(&self.changes);
        changes.bytes += would.get().len();
        changes.would.push(would);
    }

    /// Records that a key now has a merged or expiring value with this version and size.
    ///
    /// # Errors
    /// -32005 if there is no room. A small change can make the run copy a large value.
    pub(super) fn set_merged(
        &self,
        key: &Key,
        version: Version,
        bytes: usize,
    ) -> Result<(), Failure> {
        let mut merged = lock(&self.merged);
        let others = merged.iter().filter(|(other, _)| *other != key);
        if others.map(|(_, it)| it.bytes).sum::<usize>() + bytes > BYTES_MAX {
            let reason = "a dry run can change at most 1 MB of merged values; try fewer keys";
            return Err(Failure::new(Code::TooLarge, reason));
        }
        merged.insert(key.clone(), MergedValue { version, bytes });
        Ok(())
    }

    /// Records that a put or remove has replaced the value of a key.
    pub(super) fn clear_merged(&self, key: &Key) {
        lock(&self.merged).remove(key);
    }

    /// Replaces the version of a value that the run has written by one with its type or deadline.
    pub(super) fn overlay_version(&self, key: &Key, version: &mut Version) {
        if let Some(merged) = lock(&self.merged).get(key) {
            *version = merged.version;
        }
    }

    /// Combines a result with all recorded changes.
    pub(super) fn wrap(&self, result: &RawValue) -> Outcome {
        let would = &lock(&self.changes).would;
        to_json(&DryOutcome { result, would })
    }

    /// Merges the changes that another board recorded, and returns its result without them.
    pub(super) fn unwrap(&self, answer: Json<'_>) -> Option<Outcome> {
        let members = answer.members()?;
        let mut result = None;
        for (name, value) in members {
            match name.as_ref() {
                "result" => result = Some(Ok(value.to_raw())),
                "would" => {
                    let theirs: Vec<Box<RawValue>> = serde_json::from_str(value.text()).ok()?;
                    let add = |it| self.check_size(it).map(|it| self.record(it));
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

fn to_json(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}
