//! The client's side of a lock: it alternates between acquiring and waiting until its deadline.

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, LeaseBinding, Request, Step, Transaction};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use crate::board::strong::request::holder_of;

/// A call that acquires a lock.
#[derive(Clone, Debug)]
pub(in crate::board) struct LockRequest {
    pub(super) key: Key,
    value: Value,
    /// Identifies the client in the lock's queue.
    holder: Id,
    pub(super) ttl_s: u32,
    /// The end of the wait.
    deadline: Time,
}

impl LockRequest {
    pub(super) fn new(key: Key, value: Value, ttl_s: u32, deadline: Time) -> Self {
        LockRequest {
            key,
            holder: holder_of(&value),
            value,
            ttl_s,
            deadline,
        }
    }

    /// Returns the operation that creates the lock's key with a new lease, if it does not exist.
    pub(super) fn acquire_op(&self) -> ClientOp {
        let key = self.key.clone();
        ClientOp::Act(Request::Transact(Transaction {
            conditions: vec![Condition::Version(key.clone(), None)],
            then: vec![Step::Put(
                key,
                self.value.clone(),
                LeaseBinding::Granted(self.ttl_s),
            )],
            ..Transaction::default()
        }))
    }

    /// Returns the operation that waits for the lock in the leader's queue.
    pub(super) fn wait_op(&self, now: Now) -> ClientOp {
        ClientOp::Queue {
            key: self.key.clone(),
            holder: self.holder,
            // Rounded up: a reply just before the deadline would only cause another request.
            wait_ms: self.deadline.since(now.time).as_micros().div_ceil(1_000) as u32,
        }
    }

    /// Returns the operation that follows a reply, or `None` if the reply ends the call. At the
    /// deadline there is one last attempt, whose failure reports the current holder.
    pub(super) fn next_op(&self, reply: &ClientReply, now: Now) -> Option<ClientOp> {
        match reply {
            ClientReply::Done {
                answer: Answer::Done { unmet: Some(_), .. },
                ..
            } if now.time < self.deadline => Some(self.wait_op(now)),
            ClientReply::Turn => Some(self.acquire_op()),
            _ => None,
        }
    }
}
