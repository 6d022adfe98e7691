//! Giving up absent boards: this board's vote, the others', and what a majority of them does.
//!
//! Nothing here costs anything while everybody is there: the timer runs only while somebody is
//! absent, and the first message is sent when the grace time is over.
//!
//! In mode `partial` the boards nearest to the absent one vote. A majority of them is none of the
//! ring, and both sides of a split have some, so the ring is counted as well (`census.rs`).

use super::*;
use roundel_base::call::GivingUp;

/// In mode `partial` so many boards on each side of an absent one vote: whoever is as near to it
/// knows them all, since it knows twice as many on each side of itself.
const ELECTORS_PER_SIDE: usize = limit::NEIGHBOURS_PER_SIDE / 2;

impl Member {
    /// Members came, went, or changed their presence.
    pub(in crate::board) fn count_absence(&mut self, cx: &mut Context) {
        let absent = match cx.phase {
            Phase::Joined => cx.absent_members(),
            _ => BTreeSet::new(),
        };
        self.membership.absence.update(cx.now.time, &absent);
        self.arm_give_up(cx);
    }

    fn arm_give_up(&mut self, cx: &mut Context) {
        let grace = cx.settings.grace_time;
        match self.membership.absence.next(cx.now.time, grace) {
            Some(at) => cx.rearm(at, Timer::GiveUp),
            None => cx.timers.retain(|(_, timer)| *timer != Timer::GiveUp),
        }
    }

    /// A grace time is over: this board votes.
    pub(in crate::board) fn give_up_due(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined {
            return;
        }
        let overdue = self
            .membership
            .absence
            .overdue(cx.now.time, cx.settings.grace_time);
        // Only boards that hold copies vote: the others lose nothing by it.
        let mine = !cx.is_diskless();
        for board in overdue.into_iter().filter(|_| mine) {
            let Some(generation) = self.generation_of(cx, &board) else {
                continue;
            };
            let me = cx.me;
            self.membership
                .absence
                .vote(cx.now.time, &board, generation, me);
            for other in cx.present_others() {
                let body = RingCall::GiveUp { board, generation };
                cx.call(&other, body, CallPurpose::GiveUp);
            }
            self.count_votes(cx, &board);
        }
        self.arm_give_up(cx);
    }

    /// Another member votes to give a board up.
    pub(in crate::board) fn give_up_voted(
        &mut self,
        cx: &mut Context,
        from: Id,
        board: Id,
        generation: u32,
    ) -> RingReply {
        let absence = &mut self.membership.absence;
        absence.vote(cx.now.time, &board, generation, from);
        let grace = cx.settings.grace_time;
        if absence.overdue(cx.now.time, grace).contains(&board) {
            self.count_votes(cx, &board);
        }
        RingReply::Same
    }

    /// A majority of those that hold copies gives the board up; the copies restore what it held.
    fn count_votes(&mut self, cx: &mut Context, board: &Id) {
        let entry = cx.roster_entry(board);
        let Some(entry) = entry.filter(|entry| entry.standing.belongs()).cloned() else {
            return;
        };
        let (votes, needed) = self.give_up_votes(cx, board);
        if votes < needed || self.is_last_word(cx, &entry) {
            return;
        }
        match cx.is_partial() {
            true => self.begin_census(cx, &entry),
            false => self.give_up(cx, entry),
        }
    }

    /// The board is struck off.
    pub(in crate::board) fn give_up(&mut self, cx: &mut Context, entry: Entry) {
        cx.counters.count("boards_given_up");
        self.change_entry(
            cx,
            Entry {
                standing: entry.standing.struck_off(),
                ..entry
            },
        );
    }

    fn generation_of(&self, cx: &Context, board: &Id) -> Option<u32> {
        let entry = cx.roster_entry(board);
        entry.map(|entry| entry.generation)
    }

    /// Who decides whether the board is given up: all that hold copies; in mode `partial` those
    /// nearest to it, itself included. Those that hold them already decide of a joiner, or as many
    /// joiners as members, gone together, would never be given up.
    fn electorate(&self, cx: &Context, board: &Id) -> Vec<Id> {
        let mut holders = cx.holder_ids();
        if cx.standing_of(board) == Some(Standing::Joining) {
            holders.retain(|id| cx.standing_of(id) != Some(Standing::Joining));
        }
        let around = 2 * ELECTORS_PER_SIDE + 1;
        if cx.is_partial() && holders.len() > around {
            let at = holders.partition_point(|id| id < board);
            let first = (at + holders.len() - ELECTORS_PER_SIDE) % holders.len();
            holders.rotate_left(first);
            holders.truncate(around);
        }
        holders
    }

    pub(in crate::board) fn give_up_votes(&self, cx: &Context, board: &Id) -> (usize, usize) {
        let holders = self.electorate(cx, board);
        let generation = self.generation_of(cx, board).unwrap_or(0);
        let absence = &self.membership.absence;
        let votes = absence.votes(cx.now.time, board, generation, &holders);
        (votes, majority(holders.len()))
    }

    /// What an owner is told of an absent board.
    pub(in crate::board) fn giving_up(&self, cx: &Context, board: &Id) -> Option<GivingUp> {
        let absent = self.membership.absence.absent_for(cx.now.time, board)?;
        let (votes, needed) = self.give_up_votes(cx, board);
        Some(GivingUp {
            after: cx.settings.grace_time.saturating_sub(absent),
            votes,
            // Those that are there and would vote in time.
            present: (self.electorate(cx, board).iter())
                .filter(|id| **id == cx.me || cx.is_present(id))
                .count(),
            needed,
        })
    }
}
