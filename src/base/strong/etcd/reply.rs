//! The results of etcd's calls. Those of writes are stored, so their layout must not change.

use serde::{Deserialize, Serialize};

use super::{EtcdError, LeaseId};
use crate::item::{Key, Value};
use crate::member::ClusterId;

use crate::strong::revision::Revision;

/// The reply to an [`EtcdCall`](super::EtcdCall).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdReply {
    /// The ring that has answered. Revisions of different rings are unrelated.
    pub ring: ClusterId,
    /// The revision of the write, or at which the keys were read. 0 if the call was refused before
    /// it reached the leader. Its [epoch](Revision::epoch) stands for Raft's term.
    pub revision: Revision,
    /// The result. After an error nothing was written.
    pub result: Result<EtcdResult, EtcdError>,
}

/// The result of a call that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdResult {
    /// A result for each step that ran, in pre-order. The first is [`OpResult::Txn`] for the
    /// transaction itself.
    Txn(Vec<OpResult>),
    /// The lease was granted.
    Granted {
        /// The id of the lease.
        id: LeaseId,
        /// The time to live in seconds.
        ttl_s: u32,
    },
    /// The lease has ended.
    Revoked,
    /// The lease was renewed for this many seconds; `None` if it has ended.
    KeptAlive(Option<u32>),
    /// The state of the lease; `None` if it has ended.
    TimeToLive(Option<LeaseStatus>),
    /// The ids of all leases, in ascending order.
    Leases(Vec<LeaseId>),
    /// Changes from the history.
    Events(EventPage),
}

/// The result of one step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpResult {
    /// The keys that were read.
    Range {
        /// The keys, filtered, sorted and limited.
        kvs: Vec<KeyValue>,
        /// The limit has cut keys off.
        more: bool,
        /// The number of keys in the range, regardless of filters and limit.
        count: u64,
    },
    /// The key was written.
    Put {
        /// The key's previous state, if it existed and that was requested.
        prev: Option<KeyValue>,
    },
    /// Keys were removed.
    DeleteRange {
        /// The number of keys.
        deleted: u64,
        /// The keys, if that was requested.
        prev: Vec<KeyValue>,
    },
    /// The comparisons were made. The results of the chosen branch follow.
    Txn {
        /// All comparisons held.
        succeeded: bool,
    },
}

/// A key with its value and metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    /// The strong key; see [`etcd_key`](super::etcd_key).
    pub key: Key,
    /// The stored value.
    pub value: Value,
    /// The revision that created the key.
    pub create_revision: Revision,
    /// The revision of the last write.
    pub mod_revision: Revision,
    /// The number of writes since the key was created, including the first.
    pub version: u64,
    /// The lease that the key is attached to.
    pub lease: Option<LeaseId>,
}

/// The state of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// The whole seconds until it expires.
    pub remaining_s: u32,
    /// The time to live in seconds, as granted.
    pub granted_s: u32,
    /// The attached keys, if they were requested.
    pub keys: Vec<Key>,
}

/// Consecutive changes of a range of keys. The changes of one revision are never split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventPage {
    /// The changes in order. Empty if the wait is over.
    pub events: Vec<Event>,
    /// The `start` of the next query: `events` has every change of the range before it. It is at
    /// least the `start` of this query. If it is not above the reply's revision, more may follow.
    pub next: Revision,
}

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The strong key.
    pub key: Key,
    /// The revision of the change.
    pub revision: Revision,
    /// The key after a put; `None` after a removal.
    pub current: Option<KeyValue>,
    /// The key before the change, if it existed and that was requested.
    pub prev: Option<KeyValue>,
}
