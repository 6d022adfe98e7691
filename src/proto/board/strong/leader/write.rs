//! Writes at the leader: proposes them, and replies when their entries are applied.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::{Call, Request, Revision};
use roundel_wire::peer::strong::{ClientOp, ClientReply, ClientRequest};

use super::quota::{self, Admission};
use super::{Delivery, Leader, LeaderContext, Output, Purpose, etcd, read};
use crate::board::strong::refusal::Refusal;
use crate::board::strong::request::{PendingRequest, RequestId};
use crate::board::strong::size;
use crate::board::strong::storage::{AppliedRequest, Voter};
use crate::consensus::state::LeaseAge;

/// The refusal of a request from an earlier boot of its board.
const RESTARTED: &str = "the board restarted after it sent the request; try again";

impl Leader {
    /// Replies to the applied writes, then serves the watches, the deferred writes and the lock
    /// queues, which all depend on the keys.
    pub(in crate::board) fn handle_applied(
        &mut self,
        lx: &mut LeaderContext,
        epoch: u16,
        applied: &[AppliedRequest],
    ) {
        let Some(last) = applied.last() else {
            return;
        };
        self.quota.applied(last.index);
        let mut replies = Vec::new();
        for request in applied {
            self.complete(lx, epoch, request, &mut replies);
        }
        self.reads.trigger_watches(&lx.voter.state, &mut replies);
        for (delivery, reply) in replies {
            self.reply(delivery, reply);
        }
        self.trigger_event_watches(lx);
        for pending in std::mem::take(&mut self.deferred).into_values() {
            self.handle_request(lx, pending);
        }
        self.advance_lock_queues(lx);
        let usage = lx.voter.state.usage();
        if self.quota.update_warnings(usage) {
            self.outputs
                .push_back(Output::ReportUsage(lx.cx.online_peers(), usage));
        }
    }

    pub(super) fn is_proposed(&self, id: RequestId) -> bool {
        find_delivery(&self.proposed, id).is_some()
    }

    /// Returns whether a write has to wait for the entry `Raise`, and proposes that entry once this
    /// board is raised. Every voter is then raised too, or learns of it before this entry.
    pub(super) fn awaits_raise(&mut self, lx: &LeaderContext, request: &Request) -> bool {
        if lx.voter.state.is_raised() {
            return false;
        }
        let is_raised = lx.cx.files.is_raised;
        if is_raised && !std::mem::replace(&mut self.has_proposed_raise, true) {
            self.outputs
                .push_back(Output::Propose(Request::Raise, Purpose::Raise));
        }
        is_raised || matches!(request, Request::Etcd(_))
    }

    /// Proposes a request, or its refusal. Returns `false` if the choice between the two depends on
    /// entries that are not yet applied.
    pub(super) fn propose(
        &mut self,
        voter: &mut Voter,
        pending: &PendingRequest,
        request: &Request,
    ) -> bool {
        let refuse = |refusal: Refusal| (refusal.replace(request), Usage::default());
        let (request, growth) = match self.quota.admit(&voter.state, request) {
            Admission::Undecided => return false,
            Admission::Exceeds(limit) => refuse(Refusal::NoRoom(limit)),
            Admission::Fits(growth) => match self.lock_queues.admit(pending.id(), request) {
                true => (request.clone(), growth),
                false => refuse(Refusal::OutOfTurn),
            },
        };
        let call = Call {
            board: pending.request.board,
            start: pending.request.start,
            number: pending.request.number,
            heard: pending.request.heard,
            request,
        };
        if let Some(index) = voter.propose(&call) {
            self.quota.proposed(index, growth);
        }
        true
    }

    /// Starts the timer of a lease that the entry has granted, and collects the entry's replies.
    fn complete(
        &mut self,
        lx: &LeaderContext,
        epoch: u16,
        applied: &AppliedRequest,
        replies: &mut Vec<(Delivery, ClientReply)>,
    ) {
        let state = &lx.voter.state;
        let revision = Revision::new(epoch, applied.index);
        if self.is_ready {
            self.write_times.note(lx.now(), revision, state);
        }
        if let Some(ttl_s) = state.lease(revision) {
            self.leases.start(lx.now(), revision, LeaseAge::new(ttl_s));
            self.leases.drop_ended(state);
        }
        let is_own = applied.id.board == lx.cx.me;
        if is_own && self.expiries.remove(&applied.id.number) {
            let (keys, version) = (state.changed_at(revision), revision.into());
            self.outputs
                .push_back(Output::KeysExpired { keys, version });
        }
        if is_own && let Some(pending) = self.renewals.remove(&applied.id.number) {
            let op = &pending.request.wish;
            let ttl_s = read::renewed_lease(state, op).and_then(|lease| state.lease(lease));
            return replies.push((
                Delivery::of(&pending),
                read::renewal_reply(state, op, ttl_s),
            ));
        }
        if etcd::is_applied_call(state, applied.id, revision) {
            let (keys, version) = (state.removed_at(revision), revision.into());
            if !keys.is_empty() {
                self.outputs
                    .push_back(Output::KeysRemoved { keys, version });
            }
        }
        while let Some(delivery) = find_delivery(&self.proposed, applied.id)
            && let Some(pending) = self.proposed.remove(&delivery)
        {
            replies.push((
                delivery,
                stored_reply(lx.voter, &pending.request, applied.index),
            ));
        }
    }
}

/// Returns the reply to a write that must not be proposed: it is stale, a duplicate or too large.
pub(super) fn immediate_reply(
    voter: &Voter,
    envelope: &ClientRequest,
    request: &Request,
) -> Option<ClientReply> {
    if voter.state.is_earlier_boot(envelope.board, envelope.start) {
        return Some(ClientReply::Refused(RESTARTED.into()));
    }
    if voter
        .state
        .answer(envelope.board, envelope.number)
        .is_some()
    {
        return Some(stored_reply(voter, envelope, voter.group.commit_index()));
    }
    // The entry must fit into a frame, whatever the forwarding board has checked.
    let too_large = size::check(request).err()?;
    Some(ClientReply::Refused(too_large.to_string()))
}

/// Returns the first copy of a request.
pub(super) fn find_delivery(
    requests: &BTreeMap<Delivery, PendingRequest>,
    id: RequestId,
) -> Option<Delivery> {
    let from = Id::ZERO;
    let (first, _) = requests.range(Delivery { id, from }..).next()?;
    (first.id == id).then_some(*first)
}

/// Returns the reply to a write that was applied at `index` or before.
fn stored_reply(voter: &Voter, envelope: &ClientRequest, index: u64) -> ClientReply {
    let Some(answer) = voter.state.answer(envelope.board, envelope.number) else {
        return ClientReply::Refused(RESTARTED.into());
    };
    if let ClientOp::Act(request) = &envelope.wish
        && let Some(limit) = quota::limit_of(&voter.state, request, answer)
    {
        return ClientReply::NoRoom(limit);
    }
    ClientReply::Done {
        answer: answer.clone(),
        copies: voter.group.copies(index) as u8,
    }
}
