//! Refusals that the leader decides on before it proposes a request.
//!
//! A client may retry a request, also at a later leader. If the leader only replied, such a retry
//! could be applied after the client was told that nothing was written. The refusal therefore goes
//! through the log under the id of the request, as a transaction with a condition that never holds:
//! a lease that is higher than any revision. Every release applies that in the same way.

use roundel_base::strong::capacity::Limit;
use roundel_base::strong::request::{Condition, Request, Revision, Transaction};

/// The reason for a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The request would exceed a limit, or use the room that is reserved for locks.
    NoRoom(Limit),
    /// The request takes a lock for which other clients wait.
    OutOfTurn,
}

impl Refusal {
    /// Returns the refusal that an unmet condition stands for.
    pub(super) fn from_condition(unmet: &Condition) -> Option<Refusal> {
        let no_room = Limit::ALL.map(Refusal::NoRoom).into_iter();
        let mut all = no_room.chain([Refusal::OutOfTurn]);
        all.find(|refusal| refusal.condition() == *unmet)
    }

    /// Returns the request to propose in place of the refused one.
    pub(super) fn replace(self, refused: &Request) -> Request {
        let mut conditions = match (self, refused) {
            // While the lock is held, its own condition fails first and reports the holder's lease.
            (Refusal::OutOfTurn, Request::Transact(lock)) => lock.conditions.clone(),
            _ => Vec::new(),
        };
        conditions.push(self.condition());
        Request::Transact(Transaction {
            conditions,
            ..Transaction::default()
        })
    }

    fn condition(self) -> Condition {
        let offset = match self {
            Refusal::NoRoom(Limit::Keys) => 0,
            Refusal::NoRoom(Limit::Bytes) => 1,
            Refusal::NoRoom(Limit::Leases) => 2,
            Refusal::OutOfTurn => 3,
        };
        Condition::Held(Revision(u64::MAX - offset))
    }
}
