//! The inputs, outputs and calls of the `pair` part.

use super::Board;
use roundel_base::call::{CallError, CallId, Reply, StrongCall};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::pair::{Front, MarkCause, PairState, RouterQuery, RouterReply};
use roundel_base::time::Now;
use roundel_wire::peer::{Hello, PairingState};

impl Board {
    /// Returns the next query about the router. [`Board::handle_router`] takes the reply.
    #[doc(hidden)]
    pub fn poll_router(&mut self) -> Option<RouterQuery> {
        self.pair.watch.query.take()
    }

    /// Handles the reply to a query about the router.
    #[doc(hidden)]
    pub fn handle_router(&mut self, now: Now, reply: RouterReply) {
        self.cx.now = now;
        self.pair.watch.on_reply(now.time, reply);
        self.pair.advance(&mut self.cx);
        self.settle();
    }

    /// Returns this board's part in serving the ring's name and address.
    #[doc(hidden)]
    pub fn front(&self) -> Front {
        self.pair.front(&self.cx)
    }

    /// Returns whether this board has no store, and reaches no board that has one.
    #[doc(hidden)]
    pub fn is_stranded(&self) -> bool {
        self.cx.is_stranded()
    }

    /// Returns whether the stores, and the loads, have stopped. The driver then refuses new ones.
    #[doc(hidden)]
    pub fn is_disk_hung(&self) -> [bool; 2] {
        self.integrity.is_hung()
    }

    /// Locks this board out if a silent member greets with a cluster key that this board lacks: it
    /// is alive, and may have revoked this board. In a larger ring, all members must be silent.
    pub(super) fn note_foreign_key(&mut self, hello: &Hello, remote: SocketAddr) {
        let (id, cx) = (hello.contact.id, &self.cx);
        let is_cut_off = || {
            id != cx.me
                && cx.is_member(&id)
                && cx.linked.is_empty()
                && cx.pair_boards().is_none()
                && cx.offline_storage_peers().len() > 1
        };
        // A revoked board stays revoked if it is given the new key.
        let is_locked_out = self.pair.check_not_locked_out().is_err();
        // A key that this board has replaced lately shows only that the sender is behind.
        let is_foreign = |kid: &[u8; 8]| {
            let recent = self.keys.client_keyring();
            !self.kids().contains(kid) && recent.keys().all(|it| it.kid().0 != *kid)
        };
        let is_peer = |it: [Id; 2]| it == [cx.me, id] || it == [id, cx.me];
        // A board that pairs has revoked none. An unconfirmed board waits for a confirmed ring, and
        // for a member that another ring has accepted.
        let is_own_ring = (hello.cluster.as_ref()).is_some_and(|it| cx.is_own_ring(&it.id));
        let may_revoke = match hello.door {
            PairingState::Window => false,
            PairingState::Shut => self.keys.is_confirmed(),
            _ => self.keys.is_confirmed() || is_own_ring,
        };
        if (cx.pair_boards().is_some_and(is_peer) || is_cut_off())
            && may_revoke
            && hello.cluster_name == cx.settings.cluster_name
            && !self.cx.is_linked(&id)
            && self
                .cx
                .roster_contact(&id)
                .is_some_and(|it| it.endpoint.ip() == remote.ip())
            && (is_locked_out || hello.kids.iter().any(is_foreign))
        {
            self.pair.lock_out(&mut self.cx);
        }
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
        let has_resigned = cx.pair.state == PairState::Marked(MarkCause::Resigned);
        if let (Some(survivor), Some(lone)) = (cx.marked_survivor(), cx.pair.lone)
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
