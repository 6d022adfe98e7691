//! The errors of etcd's calls. Those of writes are stored, so their layout must not change.

use serde::{Deserialize, Serialize};

use super::{DEPTH_MAX, KEY_BYTES_MAX, LEASE_TTL_S, REQUEST_BYTES_MAX, STEPS_MAX};
use crate::strong::capacity::Limit;
use crate::strong::revision::Revision;

/// Why a call of etcd's API has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EtcdError {
    /// The key is empty.
    #[error("the key is empty; name a key")]
    EmptyKey,
    /// The key has this many bytes.
    #[error("the key has {0} bytes; use one of at most {KEY_BYTES_MAX}")]
    KeyTooLong(u64),
    /// The key is not UTF-8.
    #[error("the key is not UTF-8; encode binary keys as text, for example in hexadecimal")]
    KeyNotText,
    /// A transaction writes a key twice.
    #[error("the transaction puts a key twice, or puts and deletes it; write each key once")]
    DuplicateKey,
    /// A transaction has too many steps or comparisons.
    #[error("a transaction is limited to {STEPS_MAX} steps and as many comparisons; split it")]
    TooManySteps,
    /// Transactions are nested too deeply.
    #[error("transactions may be nested {DEPTH_MAX} deep; flatten this one")]
    TooDeep,
    /// The keys and values of the request are too large.
    #[error(
        "a request is limited to {} KiB; split it, or store large data as a file",
        REQUEST_BYTES_MAX / 1_024
    )]
    RequestTooLarge,
    /// A put with `ignore_value` or `ignore_lease` names a key that does not exist.
    #[error("the key does not exist, so it has no value or lease to keep; put it in full")]
    KeyNotFound,
    /// The history no longer reaches the requested revision. This is the oldest one that a watch
    /// may start from.
    #[error("the history begins at revision {}; read the current keys again", .0.0)]
    Compacted(Revision),
    /// The requested revision does not exist yet.
    #[error("the revision is in the future; use one from a response of this ring")]
    FutureRevision,
    /// The lease does not exist.
    #[error("the lease has expired, was revoked or never existed; grant a new one")]
    LeaseNotFound,
    /// The chosen id belongs to another lease.
    #[error("a lease with this id exists; choose another id, or 0 for any")]
    LeaseExists,
    /// The time to live is too long.
    #[error("a lease lasts at most {} seconds; renew a shorter one", LEASE_TTL_S.end())]
    LeaseTooLong,
    /// The write would exceed this limit of the strong keys.
    #[error("the strong keys are full: the limit is {0}; {remedy}", remedy = .0.remedy())]
    NoRoom(Limit),
    /// The reply would exceed this many bytes.
    #[error(
        "the response would exceed {} KiB; set a limit, use a smaller range or omit prev_kv",
        .0 / 1_024
    )]
    ReplyTooLarge(u64),
    /// A transaction would visit too many keys.
    #[error("the transaction covers too many keys; split it, or use smaller ranges")]
    TooManyKeys,
    /// A transaction that writes also reads at a given revision. Voters have different amounts of
    /// history, so they could not agree on its result.
    #[error("a transaction that writes cannot read an older revision; read that separately")]
    PastReadInWrite,
}
