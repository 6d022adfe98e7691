//! What a stream of watches needs from its board and from its client's session.

use std::time::Duration;

use roundel_base::strong::etcd::{EtcdCall, EtcdReply, EventQuery, KeyRange};
use roundel_script::BoxFuture;
use roundel_service::quota::Charge;

use crate::error::{NO_LEADER, RpcError};
use crate::wire::Code;

/// The pending outcome of a read.
pub(super) type ReadFuture = BoxFuture<'static, Result<EtcdReply, ReadError>>;

/// The board and the session behind a stream. Implemented by `Session` and by tests.
pub(super) trait Host: Send + Sync {
    /// Reads events for all streams after `delay`. The call is charged to no client, and its future
    /// does not keep the service alive.
    fn read_shared(&self, query: EventQuery, delay: Duration) -> ReadFuture;

    /// Makes a call that does not wait for events, with the client's rights and within its limits.
    fn read(&self, call: EtcdCall) -> ReadFuture;

    /// Returns the number by which clients know this board.
    fn member_id(&self) -> u64;

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Checks that the client may still read.
    fn check_access(&self) -> Result<(), RpcError>;

    /// Returns whether the client may read these keys.
    fn may_watch(&self, keys: &KeyRange) -> bool;

    /// Charges the client for one watch. `None` if a limit is reached.
    fn admit_watch(&self) -> Option<Charge>;

    /// Returns whether a response of this size could be charged to the client now.
    fn has_room_for(&self, bytes: usize) -> bool;
}

/// The reason why a read has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReadError {
    /// A limit is reached for the moment.
    Busy,
    /// No leader has answered, for this reason.
    NoLeader(String),
    /// Trying again does not help.
    Refused(RpcError),
}

impl ReadError {
    /// Returns the status with which a stream ends, or `None` if it waits and tries again.
    pub(super) fn status(&self, requires_leader: bool) -> Option<RpcError> {
        match self {
            ReadError::NoLeader(reason) if requires_leader => {
                Some(RpcError::standard(Code::Unavailable, NO_LEADER, reason))
            }
            ReadError::Busy | ReadError::NoLeader(_) => None,
            ReadError::Refused(error) => Some(error.clone()),
        }
    }
}
