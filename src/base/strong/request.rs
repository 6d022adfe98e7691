//! Requests to the strong keys and their results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::LogPosition;
use super::etcd::{EtcdCall, EtcdError, EtcdResult};
use crate::id::Id;
use crate::item::{Key, Value};
use crate::member::ClusterId;

pub use super::revision::Revision;

/// A request as it is stored in a log entry. It may be committed twice, but is applied once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The board that sent the request.
    pub board: Id,
    /// The boot count of that board. Calls from an earlier boot are not applied, since no client
    /// waits for them.
    pub start: u64,
    /// The sequence number of the call on that board.
    pub number: u64,
    /// The board has received the results of all calls up to this number.
    pub heard: u64,
    /// The requested operation.
    pub request: Request,
}

/// An operation on the strong keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Runs a transaction atomically.
    Transact(Transaction),
    /// Revokes leases and removes their keys.
    End(Vec<Revision>),
    /// Adopts values that were stored as ordinary items under the names of strong keys. Keys that
    /// already exist are skipped. After the last batch, no board searches for more.
    Adopt {
        /// The keys and values to adopt.
        items: Vec<(Key, Value)>,
        /// Whether this is the last batch.
        is_last: bool,
    },
    /// Imports keys of a ring that was merged into this one.
    Inherit(MergeChunk),
    /// Records how many quarters of each lease's time to live have elapsed since its last renewal.
    Pass(Vec<(Revision, u8)>),
    /// Marks the raise of the ring in the log. From this entry on, puts keep a key's creation
    /// revision and count its versions.
    Raise,
    /// A write of etcd's API. It follows [`Request::Raise`].
    Etcd(EtcdCall),
}

/// A range of the strong keys of a ring that ended in a merge. Each of its voters sends what it has
/// stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeChunk {
    /// The ring that ended.
    pub ring: ClusterId,
    /// The last position of the log that the keys come from. The voter with the later position is
    /// more up to date.
    pub end: EpochPosition,
    /// The range starts after this key, or at the first key if `None`.
    pub after: Option<Key>,
    /// The range ends with this key. `None` for the last chunk.
    pub until: Option<Key>,
    /// All keys in the range, with their values.
    pub items: Vec<(Key, Value)>,
}

/// A log position together with its epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EpochPosition {
    /// The epoch. Later epochs supersede earlier ones.
    pub epoch: u16,
    /// The position within the epoch's log.
    pub end: LogPosition,
}

/// A key of a merged ring for which the surviving ring had a different value, which wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeConflict {
    /// The conflicting key.
    pub key: Key,
    /// The revision of the winning value.
    pub kept: Revision,
}

/// Conditional steps that run atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions, all of which must hold for `then` to run.
    pub conditions: Vec<Condition>,
    /// The steps that run if all conditions hold.
    pub then: Vec<Step>,
    /// The steps that run if a condition does not hold.
    pub otherwise: Vec<Step>,
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The key has this revision, or with `None`, does not exist.
    Version(Key, Option<Revision>),
    /// The lease is still active.
    Held(Revision),
}

/// The lease, if any, to which a put attaches its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseBinding {
    /// No lease: the key stays until it is removed.
    Free,
    /// A new lease of this many seconds. All such puts of a transaction share the lease of the
    /// first.
    Granted(u32),
    /// An existing lease.
    Lease(Revision),
}

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Puts a value under a key.
    Put(Key, Value, LeaseBinding),
    /// Reads a key.
    Get(Key),
    /// Removes a key.
    Remove(Key),
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The steps have run.
    Done {
        /// The revision of all values that were put, and the id of the lease that was granted.
        revision: Revision,
        /// The first condition that did not hold, with the key's current revision. In that case
        /// `otherwise` has run.
        unmet: Option<(Condition, Option<Revision>)>,
        /// A result for each step.
        results: Vec<Outcome>,
    },
    /// Nothing has run, because a step refers to a lease that has ended.
    Over(Revision),
    /// Nothing has run, because the puts do not fit.
    Full,
    /// The number of revoked leases that were still active.
    Ended(usize),
    /// The keys of a merged ring were imported, except for these conflicts.
    Inherited(Vec<MergeConflict>),
    /// The revision and the result of a write of etcd's API.
    Etcd(Revision, Result<EtcdResult, EtcdError>),
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The value was stored.
    Put,
    /// The key's value and revision, if it exists.
    Found(Option<(Value, Revision)>),
    /// Whether the key existed.
    Removed(bool),
}

/// The lease of a key, as listings show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseInfo {
    /// The lease's time to live in seconds, as granted.
    pub ttl_s: u32,
    /// The lease belongs to a lock, so the key is meaningless without its holder.
    pub is_locked: bool,
}

/// A page of changes or of current keys, sent to a watcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchPage {
    /// Each key with its value, if it has one, and the revision of its last change.
    pub items: Vec<(Key, Option<Value>, Revision)>,
    /// With `whole`: keys in the page's range that are still ordinary items, because there was no
    /// room for them.
    pub ordinary: Vec<Key>,
    /// With `whole`: the listed keys that are attached to a lease.
    pub leased: BTreeMap<Key, LeaseInfo>,
    /// The page lists current keys, not changes. Other keys that the watcher knows of no longer
    /// exist.
    pub whole: bool,
    /// The revision to pass as `since` in the next request.
    pub since: Revision,
    /// With `whole`: more keys follow this one.
    pub next: Option<Key>,
}
