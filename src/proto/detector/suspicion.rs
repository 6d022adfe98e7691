//! Handling of suspicions: casting and receiving votes, and declaring a board down when they
//! suffice.

use super::vote::{self, Subject};
use super::*;

impl Detector {
    /// Handles a member's vote. Votes from boards that are down are ignored.
    pub fn handle_suspicion(&mut self, now: Time, from: &Id, suspicion: &Suspicion) {
        let id = suspicion.board.id;
        let subject = Subject::of(&suspicion.board, suspicion.refuted);
        if id == self.me().id {
            self.refute(now, subject, suspicion.second.is_some());
            return;
        }
        let Some(known) = self
            .state_of(&id)
            .filter(|m| m.state() != foca::State::Down)
        else {
            self.repeat_vote(now, from, suspicion);
            return;
        };
        if subject < subject_of(known) || !self.is_alive(from) {
            return;
        }
        self.votes.cast(now, id, subject, *from);
        if let Some(second) = suspicion.second.filter(|second| second != from) {
            self.votes.cast(now, id, subject, second);
            self.votes.mark_timed_out(&id, subject);
        }
        self.tally_votes(now);
    }

    /// Repeats this board's vote on a board that is already down here, for a peer that suspects it
    /// later. Otherwise two boards on one side of a partition that notice at different times would
    /// never have two votes.
    fn repeat_vote(&mut self, now: Time, from: &Id, suspicion: &Suspicion) {
        let (board, subject) = (
            &suspicion.board,
            Subject::of(&suspicion.board, suspicion.refuted),
        );
        if !self.is_alive(from) || suspicion.second.is_some() {
            return;
        }
        let Some((down, repeated_at)) = self.down.get_mut(&board.id) else {
            return;
        };
        let is_due = repeated_at.is_none_or(|at| now.since(at) >= REVOTE_INTERVAL_MIN);
        if is_due && (board.boot, board.renewal) <= *down {
            *repeated_at = Some(now);
            self.findings
                .push_back(Finding::Voted(self::suspicion(board.id, subject, None)));
        }
    }

    /// Refutes votes that this board is suspect or down.
    fn refute(&mut self, now: Time, subject: Subject, down: bool) {
        let me = self.me().clone();
        if (me.boot, me.renewal) != (subject.boot, subject.renewal) {
            return;
        }
        let update = match down {
            true => foca::Member::down(me),
            false => foca::Member::new(me, subject.refuted, foca::State::Suspect),
        };
        let update = std::iter::once(update);
        let result = self.foca.apply_many(update, true, &mut self.runtime);
        self.drain_foca(now, result);
    }

    /// Casts this board's own votes and acts on the totals.
    pub(super) fn tally_votes(&mut self, now: Time) {
        while let Some(id) = self.strategy.poll_suspect(now) {
            self.cast_vote(now, &id);
        }
        if self.votes.is_empty() {
            return;
        }
        self.votes.expire(now);
        for id in self.votes.suspects() {
            let active = |m: &&foca::Member<Peer>| m.state() != foca::State::Down;
            let Some(member) = self.state_of(&id).filter(active) else {
                self.votes.close(&id);
                continue;
            };
            let current = subject_of(member);
            self.votes.refute(&id, current);
            let needed = self.votes_needed(&id);
            if self.votes.is_news(&id, needed) {
                self.findings.push_back(Finding::Suspected(id));
            }
            if self.votes.count(&id) >= needed && self.votes.timed_out(&id).is_some() {
                self.declare_down(now, &id);
            }
        }
    }

    /// Casts this board's vote against `id`.
    fn cast_vote(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id).filter(|m| m.state() != foca::State::Down) else {
            self.strategy.forget(id);
            return;
        };
        let (known, peer) = (subject_of(member), member.id().clone());
        // A newly started board knows only an old incarnation of the suspect, and a dead suspect
        // cannot update it. Join the votes on the newer one.
        let subject = self.votes.subject(id).map_or(known, |open| open.max(known));
        let me = self.me().id;
        self.votes.cast(now, *id, subject, me);
        let pending = self.pending_suspicions.entry(*id).or_insert((subject, now));
        if pending.0 < subject {
            *pending = (subject, now);
        }
        self.findings
            .push_back(Finding::Voted(suspicion(*id, subject, None)));
        let suspect = foca::Member::new(peer, known.refuted, foca::State::Suspect);
        let suspect = std::iter::once(suspect);
        let result = self.foca.apply_many(suspect, true, &mut self.runtime);
        self.drain_foca(now, result);
    }

    /// Returns how many votes make the board suspect. The eligible voters are this board and every
    /// other live board that it does not itself suspect.
    pub(super) fn votes_needed(&self, suspect: &Id) -> usize {
        let me = self.me().id;
        let can_vote = |id: &&Id| *id != suspect && **id != me && !self.votes.has_voted(&me, id);
        vote::needed(1 + self.alive.iter().filter(can_vote).count())
    }

    /// Declares the board down after a successful vote.
    fn declare_down(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id) else {
            return;
        };
        let (subject, me) = (subject_of(member), self.me().id);
        let down = foca::Member::new(member.id().clone(), member.incarnation(), foca::State::Down);
        let voted = self.votes.has_voted(&me, id);
        let second = self.votes.voters(id).into_iter().find(|voter| *voter != me);
        self.mark_down(now, id, down, second.is_some());
        if voted && second.is_some() {
            self.findings
                .push_back(Finding::Voted(suspicion(*id, subject, second)));
        }
    }
}
