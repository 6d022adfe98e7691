//! Suspicions: who votes a board down, and when the votes suffice.

use super::vote::{self, Subject};
use super::*;

impl Detector {
    /// A member's vote. Boards that are down have none.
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
            self.second(now, from, suspicion);
            return;
        };
        if subject < subject_of(known) || !self.is_alive(from) {
            return;
        }
        self.votes.cast(now, id, subject, *from);
        if let Some(second) = suspicion.second.filter(|second| second != from) {
            self.votes.cast(now, id, subject, second);
            self.votes.ripen(&id, subject);
        }
        self.judge(now);
    }

    /// The board is down here already: whoever comes to suspect it later hears this board's vote,
    /// or two of a split who noticed at different times would never be two.
    fn second(&mut self, now: Time, from: &Id, suspicion: &Suspicion) {
        let (board, subject) = (
            &suspicion.board,
            Subject::of(&suspicion.board, suspicion.refuted),
        );
        if !self.is_alive(from) || suspicion.second.is_some() {
            return;
        }
        let Some((down, told)) = self.down.get_mut(&board.id) else {
            return;
        };
        let again = told.is_none_or(|at| now.since(at) >= SECOND_INTERVAL_MIN);
        if again && (board.boot, board.renewal) <= *down {
            *told = Some(now);
            self.findings
                .push_back(Finding::Voted(self::suspicion(board.id, subject, None)));
        }
    }

    /// Others vote this board suspect, or hold it down.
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
        let done = self.foca.apply_many(update, true, &mut self.runtime);
        self.settle(now, done);
    }

    /// Casts this board's own votes and carries out what the votes come to.
    pub(super) fn judge(&mut self, now: Time) {
        while let Some(id) = self.strategy.poll_suspect(now) {
            self.suspect(now, &id);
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
            let shown = subject_of(member);
            self.votes.refute(&id, shown);
            let needed = self.votes_needed(&id);
            if self.votes.is_news(&id, needed) {
                self.findings.push_back(Finding::Suspected(id));
            }
            if self.votes.count(&id) >= needed && self.votes.ripe(&id).is_some() {
                self.declare(now, &id);
            }
        }
    }

    /// This board votes that one suspect.
    fn suspect(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id).filter(|m| m.state() != foca::State::Down) else {
            self.strategy.forget(id);
            return;
        };
        let (known, peer) = (subject_of(member), member.id().clone());
        // A board that has just started knows an old incarnation, and a dead one tells it no other.
        let subject = self.votes.subject(id).map_or(known, |open| open.max(known));
        let me = self.me().id;
        self.votes.cast(now, *id, subject, me);
        let ripening = self.ripening.entry(*id).or_insert((subject, now));
        if ripening.0 < subject {
            *ripening = (subject, now);
        }
        self.findings
            .push_back(Finding::Voted(suspicion(*id, subject, None)));
        let suspect = foca::Member::new(peer, known.refuted, foca::State::Suspect);
        let suspect = std::iter::once(suspect);
        let done = self.foca.apply_many(suspect, true, &mut self.runtime);
        self.settle(now, done);
    }

    /// Votes that hold the board suspect: of this board and of every other that is alive and that
    /// this board does not suspect itself.
    pub(super) fn votes_needed(&self, suspect: &Id) -> usize {
        let me = self.me().id;
        let can_vote = |id: &&Id| *id != suspect && **id != me && !self.votes.has_voted(&me, id);
        vote::needed(1 + self.alive.iter().filter(can_vote).count())
    }

    /// The votes hold the board down.
    fn declare(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id) else {
            return;
        };
        let (subject, me) = (subject_of(member), self.me().id);
        let down = foca::Member::new(member.id().clone(), member.incarnation(), foca::State::Down);
        let voted = self.votes.has_voted(&me, id);
        let second = self.votes.voters(id).into_iter().find(|voter| *voter != me);
        self.take_down(now, id, down, second.is_some());
        if voted && second.is_some() {
            self.findings
                .push_back(Finding::Voted(suspicion(*id, subject, second)));
        }
    }
}
