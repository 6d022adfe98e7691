//! A dead board keeps its keys one replica short until it is removed. But a board with a loose
//! cable, for example, must not remove all the others.
//!
//! Automatic removal of boards that stay offline, by a majority vote.
//!
//! This costs nothing while all boards are online. The timer runs only while a board is offline,
//! and the first message is sent when the grace time ends.
//!
//! In mode `partial` the boards nearest to the offline one vote. Their majority is not a majority
//! of the ring, and can exist on both sides of a partition, so the ring is counted as well
//! (`census.rs`).

use super::*;
use roundel_base::call::RemovalProgress;

/// Number of boards on each side of an offline board that vote in mode `partial`. Each of them
/// knows all the others, because it knows twice as many boards on each side of itself.
const ELECTORS_PER_SIDE: usize = limit::NEIGHBOURS_PER_SIDE / 2;

/// Returns whether no block of a file is only on this offline board, and no record only on offline
/// boards, as far as this one can tell.
fn is_dispensable(cx: &Context, board: &Id) -> bool {
    let has_no_sole_block = (cx.data.dispensable.as_ref()).is_none_or(|it| it.contains(board));
    !cx.is_storage_member(board) || (has_no_sole_block && cx.only_holders(*board).is_none())
}

impl Member {
    /// Updates the set of offline members after a change of membership or liveness.
    pub(in crate::board) fn update_offline(&mut self, cx: &mut Context) {
        let offline = match cx.phase {
            Phase::Joined => cx.offline_members(),
            _ => BTreeSet::new(),
        };
        self.membership.absence.update(cx.now.time, &offline);
        self.arm_removal(cx);
    }

    fn arm_removal(&mut self, cx: &mut Context) {
        let grace = cx.grace_time();
        match self.membership.absence.next(cx.now.time, grace) {
            Some(at) => cx.rearm(at, Timer::Removal),
            None => cx.timers.retain(|(_, timer)| *timer != Timer::Removal),
        }
    }

    /// Votes to remove each board whose grace time has ended.
    pub(in crate::board) fn on_removal_timer(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined {
            return;
        }
        let overdue = self
            .membership
            .absence
            .overdue(cx.now.time, cx.grace_time());
        // Only storage members vote, because a removal costs diskless boards nothing.
        let may_vote = !cx.is_diskless();
        for board in overdue.into_iter().filter(|_| may_vote) {
            let Some(generation) = self
                .generation_of(cx, &board)
                .filter(|_| is_dispensable(cx, &board) && !cx.runs_too_old(&board))
            else {
                continue;
            };
            let me = cx.me;
            self.membership
                .absence
                .vote(cx.now.time, &board, generation, me);
            for other in cx.online_peers() {
                let body = RingCall::GiveUp { board, generation };
                cx.call(&other, body, CallPurpose::RemovalVote);
            }
            self.count_votes(cx, &board);
        }
        self.arm_removal(cx);
    }

    /// Handles another member's vote to remove a board.
    pub(in crate::board) fn handle_removal_vote(
        &mut self,
        cx: &mut Context,
        from: Id,
        board: Id,
        generation: u32,
    ) -> RingReply {
        let absence = &mut self.membership.absence;
        absence.vote(cx.now.time, &board, generation, from);
        let grace = cx.grace_time();
        if absence.overdue(cx.now.time, grace).contains(&board) {
            self.count_votes(cx, &board);
        }
        RingReply::Same
    }

    /// Removes the board if a majority of the storage members has voted to. The remaining replicas
    /// restore its items.
    fn count_votes(&mut self, cx: &mut Context, board: &Id) {
        let entry = cx.roster_entry(board);
        let Some(entry) = entry.filter(|entry| entry.standing.belongs()).cloned() else {
            return;
        };
        let (votes, needed) = self.removal_votes(cx, board);
        if votes < needed || !is_dispensable(cx, board) || self.is_last_with_data(cx, &entry) {
            return;
        }
        match cx.is_partial() {
            true => self.begin_census(cx, &entry),
            false => self.remove_offline(cx, entry),
        }
    }

    /// Removes the board from the roster.
    pub(in crate::board) fn remove_offline(&mut self, cx: &mut Context, entry: Entry) {
        cx.counters.count("boards_given_up");
        self.change_entry(
            cx,
            Entry {
                standing: entry.standing.after_removal(),
                ..entry
            },
        );
    }

    fn generation_of(&self, cx: &Context, board: &Id) -> Option<u32> {
        let entry = cx.roster_entry(board);
        entry.map(|entry| entry.generation)
    }

    /// Returns the boards that vote on a removal: all storage members or, in mode `partial`, the
    /// board and its nearest neighbours. Joiners do not vote on a joiner. Otherwise as many joiners
    /// as members, going offline together, could never be removed. Nor do they vote on one
    /// board of two, whose files the other may lack, unless that has the mandate.
    fn electorate(&self, cx: &Context, board: &Id) -> Vec<Id> {
        let mut voters = cx.storage_member_ids();
        let is_needed = cx.files.is_raised
            && cx.pair_boards().is_some_and(|it| it.contains(board))
            && cx.mandated_survivor().is_none();
        if is_needed || cx.standing_of(board) == Some(Standing::Joining) {
            voters.retain(|id| cx.standing_of(id) != Some(Standing::Joining));
        }
        let around = 2 * ELECTORS_PER_SIDE + 1;
        if cx.is_partial() && voters.len() > around {
            let at = voters.partition_point(|id| id < board);
            let first = (at + voters.len() - ELECTORS_PER_SIDE) % voters.len();
            voters.rotate_left(first);
            voters.truncate(around);
        }
        voters
    }

    pub(in crate::board) fn removal_votes(&self, cx: &Context, board: &Id) -> (usize, usize) {
        let voters = self.electorate(cx, board);
        let generation = self.generation_of(cx, board).unwrap_or(0);
        let absence = &self.membership.absence;
        let votes = absence.votes(cx.now.time, board, generation, &voters);
        (votes, majority(voters.len()))
    }

    /// Returns the progress of an offline board's removal, for the status report.
    pub(in crate::board) fn removal_status(
        &self,
        cx: &Context,
        board: &Id,
    ) -> Option<RemovalProgress> {
        let offline = self.membership.absence.absent_for(cx.now.time, board)?;
        if cx.only_holders(*board).is_some() || cx.runs_too_old(board) {
            return None;
        }
        let (votes, needed) = self.removal_votes(cx, board);
        Some(RemovalProgress {
            after: cx.grace_time().saturating_sub(offline),
            votes,
            // The voters that are online and will vote in due course.
            present: (self.electorate(cx, board).iter())
                .filter(|id| **id == cx.me || cx.is_online(id))
                .count(),
            needed,
        })
    }
}
