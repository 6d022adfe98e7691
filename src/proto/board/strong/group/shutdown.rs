//! Graceful stop of a voter that will return, so that the others need not wait for a timeout.
//!
//! The board notifies the other voters. Of two voters, the remaining one becomes the only voter.
//! In a larger group the voters stay the same, and a leader transfers its leadership. The board
//! waits only briefly for that: if it fails, the others detect the stop as they would a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{CallId, Reply};
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_wire::peer::strong::Body;

use crate::board::context::Context;
use crate::board::strong::Strong;

/// The board stops after this time, even if the handoff is not complete.
const HANDOFF_TIMEOUT: Duration = Duration::from_millis(500);
/// A board that has announced its stop counts as stopping for this long.
const PEER_STOP_TIME: Duration = Duration::from_secs(5);

/// The handoff of this board's vote and leadership before it stops.
#[derive(Debug)]
struct Handoff {
    /// The call to answer when the board may stop.
    call: CallId,
    deadline: Time,
    /// This board was the leader when the stop began.
    was_leader: bool,
}

/// The boards that are about to stop, including this one.
#[derive(Debug, Default)]
pub(in crate::board) struct Shutdown {
    handoff: Option<Handoff>,
    /// The board that was asked to take over the leadership. It is asked once.
    successor: Option<Id>,
    /// Other boards that are stopping, each with the end of its [`PEER_STOP_TIME`].
    peers: BTreeMap<Id, Time>,
}

impl Shutdown {
    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.handoff.as_ref().map(|handoff| handoff.deadline)
    }

    /// Returns whether this board is stopping. As the leader it then keeps requests for the next
    /// one.
    pub(in crate::board) fn is_stopping(&self) -> bool {
        self.handoff.is_some()
    }

    /// Returns whether another board that stores replicas is online and not stopping.
    pub(in crate::board) fn has_staying_peer(&self, cx: &Context) -> bool {
        let others = cx.online_storage_peers();
        others
            .iter()
            .any(|id| !self.is_peer_stopping(cx.now.time, id))
    }

    /// Returns the stopping boards that must not have a vote, each with the time at which that
    /// ends. In a group of three or more voters, a stopping board keeps its vote.
    pub(in crate::board) fn stopping(
        &self,
        cx: &Context,
        voter_count: usize,
    ) -> BTreeMap<Id, Time> {
        if voter_count > 2 {
            return BTreeMap::new();
        }
        let peers = self.peers.iter().map(|(id, until)| (*id, *until));
        let all = peers.chain(self.due().map(|deadline| (cx.me, deadline)));
        all.filter(|(_, until)| *until > cx.now.time).collect()
    }

    pub(in crate::board) fn check_invariants(&self) {
        assert!(
            self.is_stopping() || self.successor.is_none(),
            "only a stopping board has a successor"
        );
    }

    fn is_peer_stopping(&self, now: Time, id: &Id) -> bool {
        self.peers.get(id).is_some_and(|until| *until > now)
    }

    fn is_staying(&self, cx: &Context, id: &Id) -> bool {
        cx.is_online(id) && !self.is_peer_stopping(cx.now.time, id)
    }

    fn record_stopping_peer(&mut self, now: Time, id: Id) {
        self.peers.retain(|_, until| *until > now);
        self.peers.insert(id, now + PEER_STOP_TIME);
    }

    /// Ends the handoff if it is complete or has timed out, and returns the call to answer.
    fn try_finish(
        &mut self,
        now: Time,
        is_vote_needed: bool,
        has_other_leader: bool,
    ) -> Option<CallId> {
        let handoff = self.handoff.take_if(|handoff| {
            let is_complete = !is_vote_needed && (has_other_leader || !handoff.was_leader);
            is_complete || handoff.deadline <= now
        })?;
        self.successor = None;
        Some(handoff.call)
    }
}

impl Strong {
    /// Prepares the stop of this board, and answers `call` when it may stop.
    pub(in crate::board) fn prepare_stop(&mut self, cx: &mut Context, call: CallId) {
        let mut others = self.known_voters().boards;
        others.retain(|id| *id != cx.me && self.shutdown.is_staying(cx, id));
        if others.is_empty() || !self.has_vote(cx) || self.shutdown.is_stopping() {
            return cx.out.answer(call, Ok(Reply::Done));
        }
        self.shutdown.handoff = Some(Handoff {
            call,
            deadline: cx.now.time + HANDOFF_TIMEOUT,
            was_leader: self.leader.is_some(),
        });
        for other in others {
            self.send(cx, other, Body::Pauses);
        }
        self.schedule_reconfigure(cx);
        self.process(cx);
    }

    pub(in crate::board::strong) fn handle_peer_stopping(&mut self, cx: &mut Context, from: Id) {
        if self.current_leader() == Some(from) {
            // The leader names its successor, and a second candidate would only delay the election.
            self.forwarder.back_off(cx);
        }
        self.shutdown.record_stopping_peer(cx.now.time, from);
        self.schedule_reconfigure(cx);
    }

    /// Takes the next step of this board's stop: first the vote is handed over, then the
    /// leadership.
    pub(in crate::board::strong) fn advance_shutdown(&mut self, cx: &mut Context) {
        if !self.shutdown.is_stopping() {
            return;
        }
        let is_vote_needed = self.known_voters().boards.len() <= 2 && self.counts_for_quorum(cx);
        let has_other_leader = self.current_leader().is_some_and(|id| id != cx.me);
        if let Some(call) = self
            .shutdown
            .try_finish(cx.now.time, is_vote_needed, has_other_leader)
        {
            return cx.out.answer(call, Ok(Reply::Done));
        }
        if is_vote_needed || self.shutdown.successor.is_some() {
            return;
        }
        let mut caught_up = self
            .voter
            .iter()
            .flat_map(|voter| voter.group.transfer_targets());
        if let Some(successor) = caught_up.find(|id| self.shutdown.is_staying(cx, id)) {
            self.shutdown.successor = Some(successor);
            self.send(cx, successor, Body::Lead);
        }
    }

    /// Asks the first online voter to campaign, if this board was the leader and has removed
    /// itself.
    pub(in crate::board::strong) fn nominate_successor(&mut self, cx: &mut Context) {
        let voter = self.voter.as_ref().filter(|voter| !voter.has_vote());
        let Some(voter) = voter.filter(|voter| voter.group.leader().is_none()) else {
            return;
        };
        let voters = voter.group.log().voters().0.now.iter();
        if let Some(successor) = voters.map(|it| it.board).find(|id| cx.is_online(id)) {
            self.send(cx, successor, Body::Lead);
        }
    }
}
