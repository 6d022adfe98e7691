//! A board must be able to go without costing a replica, for example when the owner replaces it by
//! a newer model.
//!
//! Orderly and immediate leave, and manual removal of an offline board from the roster.
//!
//! SIGTERM causes a leave only with `on_terminate = "leave"`. A leave is cancelled if it times out
//! or no board remains to take over. Otherwise, shutting down all boards together would dissolve
//! the ring.

use super::*;
use roundel_base::call::{Rejection, Unavailability};

impl Member {
    /// Starts an orderly leave for a shutdown, which takes at most `time_max`.
    pub(in crate::board) fn stop(&mut self, cx: &mut Context, time_max: Duration) {
        self.membership.leave_deadline = cx.now.time + time_max;
        self.membership.stopping = true;
        if cx.is_leaving() {
            cx.rearm(self.membership.leave_deadline, Timer::LeaveDeadline);
        } else if self.leave(cx, None).is_err() {
            cx.out.events.push_back(Event::Departed);
        }
    }

    pub(in crate::board) fn leave(
        &mut self,
        cx: &mut Context,
        call: Option<CallId>,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        if let (Leaving::HandingOff(Some(earlier)), Some(_)) = (cx.leaving, call) {
            // The leave goes on, and its result goes to the client that still waits for it.
            cx.out
                .answer(earlier, Err(Unavailability::LeaveInProgress.into()));
            cx.leaving = Leaving::HandingOff(call);
            return Ok(None);
        } else if cx.leaving != Leaving::No {
            return Err(Unavailability::LeaveInProgress.into());
        }
        if cx.is_diskless() {
            return self.leave_diskless(cx, call);
        }
        // A removed board has no membership to end, and a leave would stall its rejoin.
        if cx.is_rejoining() {
            return Err(Unavailability::Searching.into());
        }
        if !cx.has_handoff_target() {
            return Err(Unavailability::NoBoardToTakeOver.into());
        }
        cx.leaving = Leaving::HandingOff(call);
        if call.is_some() {
            self.membership.leave_deadline = cx.now.time + limit::LEAVE_TIME_MAX;
        }
        cx.rearm(self.membership.leave_deadline, Timer::LeaveDeadline);
        cx.notify(Notice::LeaveStarted);
        Ok(None)
    }

    /// Announces the leave to the ring, now that the comparisons have shown what the other boards
    /// lack.
    pub(in crate::board) fn announce_leave(&mut self, cx: &mut Context) {
        let roster = cx.roster.as_ref();
        let mine = roster.and_then(|roster| roster.entry(&cx.me)).cloned();
        if let Some(mine) = mine.filter(|_| cx.is_leaving()) {
            self.change_entry(
                cx,
                Entry {
                    standing: Standing::Leaving,
                    ..mine
                },
            );
            cx.notify(Notice::HandoffWanted);
        }
    }

    /// Marks this board as `Left` after the handoff. It departs once that entry is durable and
    /// sent.
    pub(in crate::board) fn on_handoff_done(&mut self, cx: &mut Context) {
        let mine = cx.roster_entry(&cx.me).cloned();
        let Some(mine) = mine.filter(|mine| mine.standing == Standing::Leaving) else {
            return;
        };
        self.change_entry(
            cx,
            Entry {
                standing: Standing::Left,
                ..mine
            },
        );
        self.flush_changes(cx);
        cx.rearm(cx.now.time + LEAVE_CONFIRM_TIME, Timer::LeaveDeadline);
    }

    /// Completes a leave once the roster with the `Left` entry is durable.
    pub(in crate::board) fn finish_leave(&mut self, cx: &mut Context) {
        let left = cx.standing_of(&cx.me);
        if let (Leaving::HandingOff(call), Some(Standing::Left)) = (cx.leaving, left) {
            // The roster entry informs the others. A goodbye datagram would overtake it.
            self.depart(cx, call);
        }
    }

    pub(in crate::board) fn depart(&mut self, cx: &mut Context, call: Option<CallId>) {
        cx.leaving = Leaving::Done;
        cx.notify(Notice::RingLeft { orderly: true });
        cx.phase = Phase::Departed;
        cx.notify(Notice::HandoffAborted);
        cx.pointers = None;
        cx.out.events.push_back(Event::Departed);
        if let Some(call) = call {
            cx.notify(Notice::LeaveDone(call));
        }
    }

    /// Handles the leave deadline. If the handoff is incomplete, the board stays in the roster and
    /// counts as offline once it stops.
    pub(in crate::board) fn on_leave_deadline(&mut self, cx: &mut Context) {
        let Leaving::HandingOff(call) = cx.leaving else {
            return;
        };
        cx.notify(Notice::LeaveCancelled);
        let mine = cx.roster_entry(&cx.me).cloned();
        match mine {
            Some(mine) if mine.standing == Standing::Left => {
                // The others are informed once the entry is durable.
                if cx.roster_storing.is_some() && cx.now.time < self.membership.leave_deadline {
                    cx.rearm(self.membership.leave_deadline, Timer::LeaveDeadline);
                    return;
                }
                self.depart(cx, call);
                return;
            }
            Some(mine) if mine.standing == Standing::Leaving => {
                cx.leaving = Leaving::No;
                self.cancel_leave(cx);
                self.flush_changes(cx);
            }
            _ => cx.leaving = Leaving::No,
        }
        self.fail_leave(cx, call, self.leave_failure_reason(cx));
    }

    /// Postpones the deadline of a leave that makes progress, unless the board must stop.
    pub(in crate::board) fn extend_leave(&mut self, cx: &mut Context) {
        let left = self.membership.leave_deadline.since(cx.now.time);
        if cx.is_leaving() && !self.membership.stopping && left < limit::LEAVE_TIME_MAX / 2 {
            self.membership.leave_deadline = cx.now.time + limit::LEAVE_TIME_MAX;
            cx.rearm(self.membership.leave_deadline, Timer::LeaveDeadline);
        }
    }

    /// Ends a leave that has not been announced yet.
    pub(in crate::board) fn refuse_leave(&mut self, cx: &mut Context, reason: Unavailability) {
        if let Leaving::HandingOff(call) = cx.leaving {
            cx.leaving = Leaving::No;
            self.fail_leave(cx, call, reason);
        }
    }

    fn fail_leave(&self, cx: &mut Context, call: Option<CallId>, reason: Unavailability) {
        match call {
            Some(call) => cx.out.answer(call, Err(reason.into())),
            None => tracing::debug!(
                reason = reason.to_string(),
                "stopping before the leave has completed"
            ),
        }
        if self.membership.stopping {
            cx.out.events.push_back(Event::Departed);
        }
    }

    /// Makes this board a member again when the roster lists it as leaving but it is not. This also
    /// happens if a power cut ended the leave and lost the local record of it.
    pub(in crate::board) fn cancel_leave(&mut self, cx: &mut Context) {
        let roster = cx.roster.as_ref();
        let Some(mine) = roster.and_then(|roster| roster.entry(&cx.me)).cloned() else {
            return;
        };
        let member = Entry {
            generation: mine.generation + 1,
            standing: Standing::Member,
            ..mine
        };
        self.change_entry(cx, member);
    }

    fn leave_failure_reason(&self, cx: &Context) -> Unavailability {
        let offline: Vec<String> = cx
            .offline_storage_peers()
            .iter()
            .map(|id| cx.name_of(id))
            .collect();
        let full = cx.data.without_room.iter().filter(|id| **id != cx.me);
        let full: Vec<String> = full.map(|id| cx.name_of(id)).collect();
        match (offline.is_empty(), full.is_empty()) {
            (true, true) => Unavailability::HandoffTimedOut,
            (true, false) => Unavailability::ReceiverFailed(full),
            (false, _) => Unavailability::HandoffBlocked(offline),
        }
    }

    pub(in crate::board) fn leave_immediately(
        &mut self,
        cx: &mut Context,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        if let Leaving::HandingOff(Some(call)) = cx.leaving {
            cx.out
                .answer(call, Err(Unavailability::LeftImmediately.into()));
        }
        cx.leaving = Leaving::No;
        if self.membership.stopping {
            cx.out.events.push_back(Event::Departed);
        }
        cx.phase = Phase::Departed;
        cx.notify(Notice::RingLeft { orderly: false });
        cx.notify(Notice::HandoffAborted);
        cx.pointers = None;
        cx.notify(Notice::DropLinks);
        Ok(Reply::Left {
            transferred: 0,
            to: vec![],
        })
    }

    /// Removes a board from the roster, whether it is online or not.
    pub(in crate::board) fn remove_from_roster(&mut self, cx: &mut Context, id: Id) {
        let entry = cx.roster_entry(&id);
        // A non-member may still hold the key: it was a member once, or was admitted elsewhere.
        if let Some(entry) = entry.filter(|entry| entry.standing.belongs()).cloned() {
            let standing = entry.standing.after_removal();
            self.change_entry(cx, Entry { standing, ..entry });
        }
    }

    pub(in crate::board) fn remove_board(
        &mut self,
        cx: &mut Context,
        id: &Id,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let entry = cx.roster_entry(id).cloned();
        let Some(entry) = entry.filter(|entry| entry.standing.belongs()) else {
            return Err(CallError::UnknownNode(*id));
        };
        if cx.is_online(id) {
            return Err(Rejection::BoardOnline(*id).into());
        }
        if self.is_last_with_data(cx, &entry) {
            return Err(Rejection::LastReplica(*id).into());
        }
        let standing = entry.standing.after_removal();
        // In mode `partial` no board knows a whole side.
        let removed = match standing == Standing::Forgotten && !cx.is_partial() {
            true => entry.removed_by_hand(),
            false => Entry { standing, ..entry },
        };
        self.change_entry(cx, removed);
        Ok(Reply::Done)
    }
}
