//! The client's side of a lock: it alternates between acquiring and waiting until its deadline.

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Request, Revision, Step, Transaction, WatchPage,
};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use crate::board::context::Context;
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

    /// Returns the operation that waits for the lock: in the leader's queue if all boards support
    /// queues, and otherwise by watching its key from revision `since`.
    pub(super) fn wait_op(&self, now: Now, has_queues: bool, since: Option<Revision>) -> ClientOp {
        // Rounded up: a reply just before the deadline would only cause another request.
        let wait_ms = self.deadline.since(now.time).as_micros().div_ceil(1_000) as u32;
        match has_queues {
            true => ClientOp::Queue {
                key: self.key.clone(),
                holder: self.holder,
                wait_ms,
            },
            false => ClientOp::Watch {
                prefix: self.key.as_str().to_owned(),
                since,
                after: None,
                wait_ms,
            },
        }
    }

    /// Returns the operation that follows a reply, or `None` if the reply ends the call. At the
    /// deadline there is one last attempt, whose failure reports the current holder.
    pub(super) fn next_op(
        &self,
        reply: &ClientReply,
        now: Now,
        has_queues: bool,
    ) -> Option<ClientOp> {
        let is_late = now.time >= self.deadline;
        let since = match reply {
            ClientReply::Done {
                answer:
                    Answer::Done {
                        revision,
                        unmet: Some(_),
                        ..
                    },
                ..
            } if !is_late => *revision,
            ClientReply::Turn => return Some(self.acquire_op()),
            ClientReply::Seen(page) => match is_late || self.is_released(page) {
                true => return Some(self.acquire_op()),
                false => page.since,
            },
            _ => return None,
        };
        Some(self.wait_op(now, has_queues, Some(since)))
    }

    /// Returns whether a watch page shows that the lock is free. The watch is by prefix, so the
    /// page may also have other locks with longer names.
    fn is_released(&self, page: &WatchPage) -> bool {
        let change = page.items.iter().find(|(key, ..)| *key == self.key);
        change.map_or(page.whole, |(_, value, _)| value.is_none())
    }
}

/// Returns whether clients wait for locks in queues. Clients of a board without protocol 5 cannot
/// join a queue, and would never get their turn.
pub(super) fn has_lock_queues(cx: &Context) -> bool {
    let mut boards = cx.online_peers().into_iter().chain([cx.me]);
    boards.all(|id| cx.lists_current_protocol(&id))
}
