//! The calls on strong keys.

use std::time::Duration;

use super::etcd::EtcdCall;
use super::request::{Condition, Revision, Step, Transaction};
use crate::item::{Key, Value};

/// An operation that only strong keys support.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrongCall {
    /// Runs a transaction atomically. Answered by `StrongReply::Done`.
    Transact(Transaction),
    /// One conditional put or remove. Answered by `Reply::Written`.
    Write {
        /// The conditions, all of which must hold.
        conditions: Vec<Condition>,
        /// The put or remove.
        step: Step,
    },
    /// Watches the keys below a prefix. Answered by `StrongReply::Seen`.
    Watch {
        /// The key prefix to watch.
        prefix: String,
        /// Return the changes after this revision, or the current keys if `None`.
        since: Option<Revision>,
        /// When listing the current keys, start after this one.
        after: Option<Key>,
        /// The time to wait for a change if there is none yet.
        wait: Duration,
    },
    /// Acquires a lock: creates a key that does not exist, with a new lease. Answered by
    /// `StrongReply::Lease`.
    Lock {
        /// The key of the lock.
        key: Key,
        /// A value that identifies the holder to others.
        value: Value,
        /// The lease's time to live in seconds.
        ttl_s: u32,
        /// The time to wait while another client holds the lock.
        wait: Duration,
    },
    /// Renews a lease. Answered by `StrongReply::Lease`.
    Renew(Revision),
    /// Revokes a lease. Answered by `StrongReply::Done`.
    End(Revision),
    /// Requests the voters and the usage. Answered by `StrongReply::State`.
    State,
    /// A call of etcd's API. Answered by `StrongReply::Etcd`.
    Etcd(EtcdCall),
}
