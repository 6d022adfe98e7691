//! Runs on this board: from the word to the next two until the service has done it.

use std::time::Duration;

use super::{Begun, Going, Of, Subject, Wish};
use crate::duty::{Duties, Ended, Mishap, Output, Ring, Wake};
use roundel_base::id::Id;
use roundel_base::program::occasion::{Cause, Occasion};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::duty as wire;

/// The service ends a run within a minute. One of which it says nothing is given up after this.
const RUN_TIME: Duration = Duration::from_secs(65);
/// The service reads a timer that fires once for so long before it is removed.
const EXPIRE_TIME: Duration = Duration::from_secs(1);
/// A run that the service has postponed is due again after this.
const POSTPONED_TIME: Duration = Duration::from_millis(250);
/// The next two are reminded of a postponed run this often, before they forget it.
const REMINDER_TIME: Duration = Duration::from_secs(10);
/// That runs of a trigger are postponed is recorded at most this often.
const POSTPONED_NOTICE_TIME: Duration = Duration::from_secs(60);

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
            Begun::Here { until, .. } if *until > now.time => {}
            Begun::Here { is_postponed, .. } => match is_postponed {
                true => self.start(now, subject),
                false => self.end(now, subject, Ended::Failed, ring),
            },
            // The run of a delay that has changed since must not hold up the next one.
            Begun::There { .. }
                if subject.of == Of::Delay
                    && !self.delays.is_current(subject, &going.wish.cause) =>
            {
                if let Some(run) = self.runs.get_mut(subject) {
                    run.going = None;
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
        going.begun = Begun::Here {
            until,
            is_postponed: false,
        };
        let (number, wish) = (going.number, going.wish.clone());
        let Some(version) = self.note_start(now, subject, &wish.cause) else {
            // It was removed meanwhile; the others find that out as well.
            self.numbers.remove(&number);
            if let Some(run) = self.runs.get_mut(subject) {
                run.going = None;
            }
            return;
        };
        let waited_ms = now.time.since(wish.since).as_millis() as u64;
        self.due.push_back(Occasion {
            number,
            name: subject.name.clone(),
            version,
            cause: wish.cause,
            hops: wish.hops,
            again: wish.again,
            late_ms: wish.late_ms + waited_ms,
        });
    }

    /// Notes that a run starts. Returns the version of its definition or delay; none: that is gone.
    fn note_start(&mut self, now: Now, subject: &Subject, cause: &Cause) -> Option<Version> {
        if let Cause::Delay { version, .. } = cause {
            return self.delays.is_current(subject, cause).then_some(*version);
        }
        let defined = self.defined.get_mut(&subject.name)?;
        defined.began = Some(now.time);
        if defined.is_last() && !defined.duty.retry {
            let expire = Wake::Expire(subject.name.clone(), defined.version);
            self.wakes.insert((now.time + EXPIRE_TIME, expire));
        }
        Some(defined.version)
    }

    /// The service cannot begin a run yet. It keeps its slot, so that later runs stay behind it.
    pub(in crate::duty) fn postpone(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        let run = self.runs.get_mut(subject);
        let going = run.and_then(|run| run.going.as_mut());
        let Some(going) = going.filter(|it| matches!(it.begun, Begun::Here { .. })) else {
            return;
        };
        going.begun = Begun::Here {
            until: now.time + POSTPONED_TIME,
            is_postponed: true,
        };
        if now.time.since(going.told_at) >= REMINDER_TIME {
            going.told_at = now.time;
            let (number, wish) = (going.number, going.wish.clone());
            for id in going.told.clone() {
                self.tell_begun(now, id, number, subject, &wish);
            }
        }
        let is_old = |at| now.time.since(at) >= POSTPONED_NOTICE_TIME;
        if let Some(defined) = self.defined.get_mut(&subject.name)
            && defined.postponed.is_none_or(is_old)
        {
            defined.postponed = Some(now.time);
            self.report(&subject.name, Mishap::Postponed);
        }
        self.look_at(now, subject, ring);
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
        self.numbers.remove(&going.number);
        if let Some(defined) = self.defined.get_mut(&subject.name) {
            let (backoff, key) = (&mut defined.backoff, subject.key());
            match ended {
                Ended::Done => backoff.succeed(key),
                Ended::Failed => backoff.fail(now.time, key, going.wish.since),
                Ended::Refused | Ended::Postponed => {}
            }
        }
        if ended != Ended::Refused || !self.pass_on(now, subject, &going, ring) {
            self.past.note(now.time, subject, &going.wish.cause);
            self.end_delay(now, subject, &going.wish.cause, ring);
            for id in &going.told {
                self.send(*id, going.wish.ended(&subject.name));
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
        let mut order = self.order(subject, &going.wish.told, false, ring);
        if !self.is_settled(now) {
            // It may not have found the others yet.
            order.extend(self.order(subject, &going.wish.told, true, ring));
        }
        let next = order.into_iter().find(|id| !without.contains(id));
        let Some(next) = next.filter(|_| !going.wish.is_quiet) else {
            self.skip(&subject.name, None);
            return false;
        };
        let run = going.wish.told(&subject.name);
        let wish = Wish {
            without: without.clone(),
            ..going.wish.clone()
        };
        self.send(next, wire::Duty::Take { run, without });
        self.note_there(now, subject, next, wish);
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
                let ended = going.wish.ended(&subject.name);
                self.past.note(now.time, &subject, &going.wish.cause);
                let others = std::mem::take(&mut going.told);
                run.going = None;
                self.numbers.remove(&number);
                for id in others.into_iter().filter(|id| *id != from) {
                    self.send(id, ended.clone());
                }
            }
        }
        self.look_at(now, &subject, ring);
    }
}
