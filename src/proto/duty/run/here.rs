//! Runs on this board: from the word to the next two until the service has done it.

use std::time::Duration;

use super::{Begun, Going, Subject};
use crate::duty::{Duties, Ended, FAILED_TIME, Output, Ring, Wake};
use roundel_base::id::Id;
use roundel_base::program::occasion::Occasion;
use roundel_base::time::Now;
use roundel_wire::peer::duty as wire;

/// The service ends a run within a minute. One of which it says nothing is given up after this.
const RUN_TIME: Duration = Duration::from_secs(65);
/// The service reads a timer that fires once for so long before it is removed.
const EXPIRE_TIME: Duration = Duration::from_secs(1);

impl Duties {
    /// A run under way may have come to its next step.
    pub(super) fn look_at_going(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        let boards = &self.boards;
        let going = self
            .runs
            .get_mut(subject)
            .and_then(|run| run.going.as_mut());
        let Some(going) = going else {
            return;
        };
        match &mut going.begun {
            Begun::Telling { waits, until } => {
                if waits.is_empty() || *until <= now.time {
                    self.start(now, subject);
                }
            }
            Begun::Here { until } => {
                if *until <= now.time {
                    self.end(now, subject, Ended::Failed, ring);
                }
            }
            Begun::There {
                board,
                start,
                until,
            } => {
                let there = boards.get(board).copied();
                *start = start.or(there);
                if start.is_some() && there != *start {
                    self.interrupted(now, subject);
                } else if *until <= now.time
                    && let Some(run) = self.runs.get_mut(subject)
                {
                    run.going = None;
                }
            }
        }
    }

    /// Whoever is to know has heard.
    pub(super) fn start(&mut self, now: Now, subject: &Subject) {
        let run = self.runs.get_mut(subject);
        let Some(going) = run.and_then(|run| run.going.as_mut()) else {
            return;
        };
        let until = now.time + RUN_TIME;
        going.begun = Begun::Here { until };
        let (number, wish) = (going.number, going.wish.clone());
        let Some(defined) = self.defined.get_mut(&subject.name) else {
            // It was removed meanwhile; the others find that out as well.
            self.numbers.remove(&number);
            if let Some(run) = self.runs.get_mut(subject) {
                run.going = None;
            }
            return;
        };
        defined.began = Some(now.time);
        if defined.is_last() && !defined.duty.retry {
            let expire = Wake::Expire(subject.name.clone(), defined.version);
            self.wakes.insert((now.time + EXPIRE_TIME, expire));
        }
        let waited_ms = now.time.since(wish.since).as_millis() as u64;
        self.due.push_back(Occasion {
            number,
            name: subject.name.clone(),
            version: defined.version,
            cause: wish.cause,
            hops: wish.hops,
            again: wish.again,
            late_ms: wish.late_ms + waited_ms,
        });
    }

    /// A run has ended here.
    pub(in crate::duty) fn end(
        &mut self,
        now: Now,
        subject: &Subject,
        ended: Ended,
        ring: &mut dyn Ring,
    ) {
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        let is_here = |going: &mut Going| matches!(going.begun, Begun::Here { .. });
        let Some(going) = run.going.take_if(is_here) else {
            return;
        };
        self.past.note(now.time, subject, &going.wish.cause);
        self.numbers.remove(&going.number);
        if let Some(defined) = self.defined.get_mut(&subject.name) {
            let (first, longest) = FAILED_TIME;
            match ended {
                Ended::Done => (defined.failures, defined.held_until) = (0, None),
                Ended::Failed => {
                    let doubled = first * (1 << defined.failures.min(12));
                    defined.held_until = Some(now.time + doubled.min(longest));
                    defined.failures += 1;
                }
                Ended::Refused => {}
            }
        }
        if ended != Ended::Refused || !self.pass_on(now, subject, &going, ring) {
            let run = going.wish.told(&subject.name);
            for id in &going.told {
                self.send(*id, wire::Duty::Ended(run.clone()));
            }
            self.expire(&subject.name);
        }
        self.look_at(now, subject, ring);
    }

    /// This board cannot run it: the next in order is to.
    pub(super) fn pass_on(
        &mut self,
        now: Now,
        subject: &Subject,
        going: &Going,
        ring: &mut dyn Ring,
    ) -> bool {
        let mut without = going.wish.without.clone();
        without.push(self.me);
        let order = self.order(subject, (&going.wish.told, false), ring);
        let next = order.into_iter().find(|id| !without.contains(id));
        let Some(next) = next.filter(|_| !going.wish.is_quiet) else {
            self.skip(&subject.name, None);
            return false;
        };
        let run = going.wish.told(&subject.name);
        self.send(next, wire::Duty::Take { run, without });
        self.note_there(now, subject, next, going.wish.clone());
        true
    }

    /// Removes a timer that has fired for the last time.
    pub(super) fn expire(&mut self, name: &str) {
        let defined = self.defined.get(name).filter(|it| it.is_last());
        if let Some(version) = defined.map(|it| it.version) {
            self.out.push_back(Output::Expire(name.to_owned(), version));
        }
    }

    /// One of the next two has heard of a run, or knows better.
    pub(in crate::duty) fn run_heard(
        &mut self,
        now: Now,
        from: Id,
        number: u64,
        is_taken: bool,
        ring: &mut dyn Ring,
    ) {
        let Some(subject) = self.numbers.get(&number).cloned() else {
            return;
        };
        let Some(run) = self.runs.get_mut(&subject) else {
            return;
        };
        if let Some(going) = &mut run.going
            && let Begun::Telling { waits, .. } = &mut going.begun
        {
            waits.retain(|id| *id != from);
            if is_taken {
                let told = going.wish.told(&subject.name);
                let others = std::mem::take(&mut going.told);
                run.going = None;
                self.past.note(now.time, &subject, &told.cause);
                self.numbers.remove(&number);
                for id in others.into_iter().filter(|id| *id != from) {
                    self.send(id, wire::Duty::Ended(told.clone()));
                }
            }
        }
        self.look_at(now, &subject, ring);
    }
}
