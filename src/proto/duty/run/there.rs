//! Runs on other boards, as this one hears of them, and what becomes of them when those are gone.

use std::time::Duration;

use super::{Begun, Going, Of, Subject, Wish, covers};
use crate::duty::{Duties, Mishap, Ring, TOLD_MAX};
use roundel_base::id::Id;
use roundel_base::program::occasion::Cause;
use roundel_base::time::Now;
use roundel_wire::peer::duty as wire;

/// A run there of which nothing is heard is forgotten after this: its own board gives it up sooner.
const RUN_TIME_THERE: Duration = Duration::from_secs(75);

impl Duties {
    /// Another board is about to run something.
    pub(in crate::duty) fn begun_there(
        &mut self,
        now: Now,
        from: Id,
        number: u64,
        told: &wire::Run,
        left_ms: Option<u64>,
        ring: &mut dyn Ring,
    ) {
        let subject = Subject::of(&told.name, &told.cause);
        self.delay_due_there(now, from, told, ring);
        let is_taken = self.is_taken(&subject, &from, told);
        if !is_taken && self.adopt_earlier(&subject) {
            self.send(from, wire::Duty::Blocked { number });
            return self.look_at(now, &subject, ring);
        }
        self.send(from, wire::Duty::Heard { number, is_taken });
        if is_taken {
            if let Some(defined) = self.defined.get(&told.name).filter(|it| it.is_timer())
                && let Some(count) = defined.count.told(now, &told.name, defined.version)
            {
                self.send(from, wire::Duty::Counts(vec![count]));
            }
            return;
        }
        if let Cause::Timer { number } = told.cause {
            self.fired_there(now, &told.name, number, left_ms);
            self.look_at_count(now, &told.name, ring);
        }
        if self.has_room(&subject, &told.cause) {
            let wish = Wish {
                again: told.again,
                ..Wish::new(told.cause.clone(), told.hops, now.time)
            };
            self.note_there(now, &subject, from, wish);
            self.look_at(now, &subject, ring);
        }
    }

    /// That very run goes on here, or is over.
    pub(super) fn is_taken(&self, subject: &Subject, from: &Id, told: &wire::Run) -> bool {
        if subject.of == Of::Delay && !self.delays.is_current(subject, &told.cause) {
            return true;
        }
        let run = self.runs.get(subject);
        if let Some(going) = run.and_then(|run| run.going.as_ref()) {
            let is_covered = covers(&going.wish.cause, &told.cause);
            let is_same = is_covered && covers(&told.cause, &going.wish.cause);
            match going.begun {
                Begun::Here { .. } if is_covered => return true,
                // Both boards think themselves first, and find the same answer.
                Begun::Telling { .. } if is_covered => return !is_same || self.me < *from,
                // Whoever told of it has not begun, or says so itself.
                Begun::There { .. } if is_same => return false,
                _ => {}
            }
        }
        let past = self.past.get(subject);
        let is_past = past.is_some_and(|cause| covers(cause, &told.cause));
        let is_seen = match told.cause {
            Cause::Timer { number } => self.has_seen(&told.name, number),
            _ => false,
        };
        !told.again && (is_past || is_seen)
    }

    pub(super) fn note_there(&mut self, now: Now, subject: &Subject, board: Id, wish: Wish) {
        let start = self.boards.get(&board).copied();
        let run = self.runs.entry(subject.clone()).or_default();
        let is_here = |going: &Going| matches!(going.begun, Begun::Here { .. });
        if run.going.as_ref().is_some_and(is_here) {
            // An older version of the key: both go on.
            return;
        }
        run.next.take_if(|next| covers(&wish.cause, &next.cause));
        let until = now.time + RUN_TIME_THERE;
        let begun = Begun::There {
            board,
            start,
            until,
        };
        let going = Going {
            begun,
            wish,
            number: 0,
            told: Vec::new(),
            told_at: now.time,
        };
        if let Some(before) = run.going.replace(going) {
            self.numbers.remove(&before.number);
        }
    }

    /// Another board has ended a run.
    pub(in crate::duty) fn ended_there(
        &mut self,
        now: Now,
        from: Id,
        told: &wire::Run,
        ring: &mut dyn Ring,
    ) {
        let subject = Subject::of(&told.name, &told.cause);
        if let Some(run) = self.runs.get_mut(&subject) {
            let is_there = |going: &mut Going| match going.begun {
                // Of two boards that both announced it, the other one may have run it.
                Begun::There { board, .. } => {
                    board == from || covers(&told.cause, &going.wish.cause)
                }
                Begun::Telling { .. } | Begun::Here { .. } => false,
            };
            run.going.take_if(is_there);
            run.next.take_if(|next| covers(&told.cause, &next.cause));
        }
        self.past.note(now.time, &subject, &told.cause);
        self.look_at(now, &subject, ring);
    }

    /// Another board cannot run something, and this one comes next.
    pub(in crate::duty) fn take(
        &mut self,
        now: Now,
        from: Id,
        told: wire::Run,
        without: Vec<Id>,
        ring: &mut dyn Ring,
    ) {
        let subject = Subject::of(&told.name, &told.cause);
        self.delay_due_there(now, from, &told, ring);
        if let Some(run) = self.runs.get_mut(&subject)
            && run.runs_on(self.me) == Some(from)
        {
            run.going = None;
        }
        let wish = Wish {
            again: told.again,
            without,
            is_assigned: true,
            ..Wish::new(told.cause, told.hops, now.time)
        };
        self.want(now, subject, wish, ring);
    }

    /// The board that ran it is gone.
    pub(super) fn interrupted(&mut self, now: Now, subject: &Subject) {
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        let Some(Going {
            begun: Begun::There { board, .. },
            mut wish,
            ..
        }) = run.going.take()
        else {
            return;
        };
        // This board passed it on, and would have been told if it had begun: it is passed on anew.
        if wish.without.contains(&self.me) && !self.outdated.contains(&board) {
            wish.without.push(board);
            wish.is_assigned = true;
            run.next.get_or_insert(wish);
            return;
        }
        let defined = self.defined.get(&subject.name);
        if subject.of != Of::Delay && !defined.is_some_and(|defined| defined.duty.retry) {
            self.past.note(now.time, subject, &wish.cause);
            self.expire(&subject.name);
        } else if run.next.is_none() {
            // It may be back, and know nothing of it.
            run.next = Some(Wish {
                again: true,
                since: now.time,
                without: vec![board],
                is_assigned: false,
                ..wish
            });
        }
        self.report(&subject.name, Mishap::Interrupted(board));
    }

    /// These boards are gone, or have started anew and know nothing of what waited for them.
    pub(in crate::duty) fn without(&mut self, gone: &[Id]) {
        for run in self.runs.values_mut() {
            if let Some(next) = &mut run.next {
                let new = gone.iter().filter(|id| !next.without.contains(id));
                let new: Vec<Id> = new.copied().collect();
                next.without.extend(new);
            }
            if let Some(going) = &mut run.going
                && let Begun::Telling { waits, .. } = &mut going.begun
            {
                waits.retain(|id| !gone.contains(id));
            }
        }
        let touches: Vec<u64> = self.touches.keys().copied().collect();
        for number in touches {
            gone.iter().for_each(|id| self.touch_heard(number, id));
        }
    }

    /// Boards that have come to be among the next two hear of what runs here.
    pub(in crate::duty) fn tell_new_followers(&mut self, now: Now, ring: &mut dyn Ring) {
        let subjects: Vec<Subject> = self.numbers.values().cloned().collect();
        for subject in subjects {
            let order = self.order(&subject, &[], false, ring);
            let run = self.runs.get_mut(&subject);
            let Some(going) = run.and_then(|run| run.going.as_mut()) else {
                continue;
            };
            let others = order.into_iter().filter(|id| *id != self.me);
            let new = others
                .take(TOLD_MAX - 1)
                .filter(|id| !going.told.contains(id));
            let new: Vec<Id> = new.filter(|_| !going.wish.is_quiet).collect();
            going.told.extend(&new);
            let (wish, number) = (going.wish.clone(), going.number);
            for id in new {
                self.tell_begun(now, id, number, &subject, &wish);
            }
        }
    }
}
