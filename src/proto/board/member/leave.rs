//! Leaving in order or at once, and striking an absent board from the roster.

use super::*;
use roundel_base::call::{Rejection, Unavailability};

impl Member {
    /// The board is told to stop: it leaves in order, until then at most.
    pub(in crate::board) fn stop(&mut self, cx: &mut Context, time_max: Duration) {
        self.membership.leave_until = cx.now.time + time_max;
        self.membership.stopping = true;
        if cx.is_leaving() {
            cx.rearm(self.membership.leave_until, Timer::LeaveDeadline);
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
        if cx.leaving != Leaving::No {
            return Err(Unavailability::LeaveInProgress.into());
        }
        if cx.is_diskless() {
            return self.leave_with_nothing(cx, call);
        }
        if !cx.has_takers() {
            return Err(Unavailability::NoBoardToTakeOver.into());
        }
        cx.leaving = Leaving::HandingOver(call);
        if call.is_some() {
            self.membership.leave_until = cx.now.time + limit::LEAVE_TIME_MAX;
        }
        cx.rearm(self.membership.leave_until, Timer::LeaveDeadline);
        cx.notify(Notice::LeaveBegins);
        Ok(None)
    }

    /// What others lack is known: from here on the ring knows that this board leaves.
    pub(in crate::board) fn begin_to_leave(&mut self, cx: &mut Context) {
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
            cx.notify(Notice::HandoverWanted);
        }
    }

    /// Everything was handed over: this board's entry says so, and when that is on flash and sent
    /// it is gone.
    pub(in crate::board) fn handed_over(&mut self, cx: &mut Context) {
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

    /// After a store of the roster: a leave that is complete ends here.
    pub(in crate::board) fn finish_leave(&mut self, cx: &mut Context) {
        let left = cx.standing_of(&cx.me);
        if let (Leaving::HandingOver(call), Some(Standing::Left)) = (cx.leaving, left) {
            // Its entry tells the others; a farewell by datagram would overtake it.
            self.depart(cx, call);
        }
    }

    pub(in crate::board) fn depart(&mut self, cx: &mut Context, call: Option<CallId>) {
        cx.leaving = Leaving::Done;
        cx.notify(Notice::RingLeft { orderly: true });
        self.membership.established = None;
        cx.phase = Phase::Departed;
        cx.notify(Notice::HandoverAbandoned);
        cx.pointers = None;
        cx.out.events.push_back(Event::Departed);
        if let Some(call) = call {
            cx.notify(Notice::LeaveEnds(call));
        }
    }

    /// The hand-over took too long: the board stays in the roster, and is absent when it stops.
    pub(in crate::board) fn leave_late(&mut self, cx: &mut Context) {
        let Leaving::HandingOver(call) = cx.leaving else {
            return;
        };
        cx.notify(Notice::LeaveReverts);
        let mine = cx.roster_entry(&cx.me).cloned();
        match mine {
            Some(mine) if mine.standing == Standing::Left => {
                // The others are told once it is on flash.
                if cx.roster_storing.is_some() && cx.now.time < self.membership.leave_until {
                    cx.rearm(self.membership.leave_until, Timer::LeaveDeadline);
                    return;
                }
                self.depart(cx, call);
                return;
            }
            Some(mine) if mine.standing == Standing::Leaving => {
                cx.leaving = Leaving::No;
                self.take_back_leave(cx);
                self.flush_changes(cx);
            }
            _ => cx.leaving = Leaving::No,
        }
        let reason = self.why_not_left(cx);
        match call {
            Some(call) => cx.out.answer(call, Err(reason.into())),
            None => tracing::debug!(reason = reason.to_string(), "stopping without having left"),
        }
        if self.membership.stopping {
            cx.out.events.push_back(Event::Departed);
        }
    }

    /// The others say that this board leaves, and it does not: a power cut ended the leave and took
    /// from flash what it said of it.
    pub(in crate::board) fn take_back_leave(&mut self, cx: &mut Context) {
        let roster = cx.roster.as_ref();
        let Some(mine) = roster.and_then(|roster| roster.entry(&cx.me)).cloned() else {
            return;
        };
        let back = Entry {
            generation: mine.generation + 1,
            standing: Standing::Member,
            ..mine
        };
        self.change_entry(cx, back);
    }

    fn why_not_left(&self, cx: &Context) -> Unavailability {
        let absent: Vec<String> = cx
            .absent_holders()
            .iter()
            .map(|id| cx.name_of(id))
            .collect();
        match absent.is_empty() {
            true => Unavailability::HandoverTimedOut,
            false => Unavailability::HandoverBlocked(absent),
        }
    }

    pub(in crate::board) fn leave_immediately(
        &mut self,
        cx: &mut Context,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        if let Leaving::HandingOver(Some(call)) = cx.leaving {
            cx.out
                .answer(call, Err(Unavailability::LeftImmediately.into()));
        }
        cx.leaving = Leaving::No;
        if self.membership.stopping {
            cx.out.events.push_back(Event::Departed);
        }
        cx.phase = Phase::Departed;
        cx.notify(Notice::RingLeft { orderly: false });
        cx.notify(Notice::HandoverAbandoned);
        self.membership.established = None;
        cx.pointers = None;
        cx.notify(Notice::DropLinks);
        Ok(Reply::Left {
            transferred: 0,
            to: vec![],
        })
    }

    pub(in crate::board) fn forget(
        &mut self,
        cx: &mut Context,
        id: &Id,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let entry = cx.roster_entry(id).cloned();
        let Some(entry) = entry.filter(|entry| entry.standing.belongs()) else {
            return Err(CallError::UnknownNode(*id));
        };
        if cx.is_present(id) {
            return Err(Rejection::BoardOnline(*id).into());
        }
        if self.is_last_word(cx, &entry) {
            return Err(Rejection::LastReplica(*id).into());
        }
        self.change_entry(
            cx,
            Entry {
                standing: entry.standing.struck_off(),
                ..entry
            },
        );
        Ok(Reply::Done)
    }
}
