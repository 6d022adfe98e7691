//! The inputs, outputs and calls of the `pair` part.

use crate::board::Board;
use roundel_base::call::{CallError, CallId, Reply, StrongCall};
use roundel_base::pair::{MandateCause, PairState, RouterQuery, RouterReply};
use roundel_base::time::Now;

impl Board {
    /// Returns the next query about the router. [`Board::handle_router`] takes the reply.
    pub fn poll_router(&mut self) -> Option<RouterQuery> {
        let query = self.pair.watch.query.take();
        let query = query.or_else(|| self.uplink.query.take())?;
        self.uplink.note_query(self.cx.now.time, query);
        Some(query)
    }

    /// Handles the reply to a query about the router.
    pub fn handle_router(&mut self, now: Now, reply: RouterReply) {
        self.cx.now = now;
        self.uplink.on_reply(now.time, reply);
        self.pair.watch.on_reply(now.time, reply);
        self.pair.advance(&mut self.cx);
        self.settle();
    }

    /// Returns whether this board has no store, and reaches no board that has one.
    pub fn is_stranded(&self) -> bool {
        self.cx.is_stranded()
    }

    /// Returns whether the stores, and the loads, have stopped. The driver then refuses new ones.
    pub fn is_disk_hung(&self) -> [bool; 2] {
        self.integrity.is_hung()
    }

    /// Executes a call on claims or locks: by the voters, or in memory if they have no quorum. A
    /// strict claim is in memory only if no other board can have one.
    pub(super) fn call_claims(
        &mut self,
        id: CallId,
        call: StrongCall,
        is_strict: bool,
    ) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        let has_resigned = cx.pair.state == PairState::Mandated(MandateCause::Resigned);
        if let (Some(survivor), Some(lone)) = (cx.mandated_survivor(), cx.pair.lone)
            && !cx.pair.is_absent_full
            && (!is_strict || (has_resigned && survivor == cx.me))
        {
            let voters = self.strong.voters_view(cx);
            // A tie-breaker whose disk has failed is online, but commits nothing.
            let has_quorum = voters.can_decide && voters.voters.first() != Some(&lone.absent);
            if !has_quorum && let Some(reply) = self.pair.claims.handle(cx.now.time, &call) {
                return Ok(Some(Reply::Strong(reply)));
            }
        }
        self.strong.handle_strong_call(cx, id, call).map(|()| None)
    }
}
