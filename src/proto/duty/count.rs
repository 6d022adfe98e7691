//! Timers: how far each is, and when it fires.
//!
//! A countdown runs on the monotonic clock, so a wall clock that is set does not move it. Every
//! board has one, and only the first in order looks at it. Firings are numbered, and of two boards
//! that disagree the one with the higher number is right.
//!
//! A board that comes to a ring has seen no firing. It counts the whole duration, until others tell
//! it better.

use std::time::Duration;

use super::kept::Kept;
use super::run::{Subject, Wish};
use super::{Defined, Duties, Mishap, Ring, Split, TAKE_OVER_TIME, TOLD_MAX, Wake, When, zone};
use roundel_base::limit;
use roundel_base::program::TimeOfDay;
use roundel_base::program::occasion::Cause;
use roundel_base::time::{Now, Time, UNSET_BELOW_MS};
use roundel_base::version::Version;
use roundel_wire::peer::duty as wire;

/// Timers of at least this outlast a power cut of all boards.
const KEPT_MS_MIN: u64 = 3_600_000;
/// What was missed while all boards were off runs after this: others may have run it.
const MISSED_TIME: Duration = Duration::from_secs(10);
/// A board that starts has found the others within this.
const DISCOVERY_TIME: Duration = Duration::from_secs(2);
/// A board that is so far behind has missed firings of others, and counts anew.
const BEHIND_TIME: Duration = Duration::from_secs(20);
/// The time of day is looked at this often, as clocks are set.
const LOOK_TIME: Duration = Duration::from_secs(60);
/// A definition of this age is new to every board.
const NEW_MS: u64 = 10_000;
const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 1_440;

/// How far a timer is.
#[derive(Clone, Debug, Default)]
pub(super) struct Countdown {
    /// Of the last firing; of a time of day: that minute, or the one since which it is waited for.
    pub(super) number: u64,
    /// It fires then; none: never again, or at a time of day.
    pub(super) next: Option<Time>,
    /// So late it was before that.
    late: Duration,
    /// This board has seen the last firing, or was told of it.
    pub(super) has_news: bool,
    /// It has fired since it was defined.
    pub(super) has_fired: bool,
    /// It is kept on flash.
    pub(super) is_kept: bool,
    /// When it last fired or began, by the wall clock.
    pub(super) wall_ms: u64,
    /// From flash, until the clock is set.
    restored: Option<Kept>,
    wake: Option<Time>,
}

/// A timer that is due.
struct Firing {
    number: u64,
    late: Duration,
}

impl Countdown {
    /// What another board is told; none: this one does not know.
    pub(super) fn told(&self, now: Now, name: &str, defined: Version) -> Option<wire::Count> {
        let left = self
            .next
            .map(|next| next.since(now.time).as_millis() as u64);
        self.has_news.then(|| wire::Count {
            name: name.to_owned(),
            defined,
            number: self.number,
            left_ms: left,
        })
    }

    /// Goes on from what was on flash, once the clock is set.
    fn restore(&mut self, now: Now, ms: u64, settled: Time) {
        let Some(kept) = self.restored.take_if(|_| is_set(now)) else {
            return;
        };
        // A clock that was not set then, or was set back since, says nothing.
        let since = now.wall.0.checked_sub(kept.wall_ms);
        let Some(elapsed) = since.filter(|_| kept.wall_ms >= UNSET_BELOW_MS) else {
            return;
        };
        let next = now.time + Duration::from_millis(ms.saturating_sub(elapsed));
        let next = next.max(settled);
        if self.next.is_none_or(|it| next < it) {
            self.next = Some(next);
            self.late = Duration::from_millis(elapsed.saturating_sub(ms));
        }
    }

    /// Another board's word, or this one's own firing.
    fn set(&mut self, now: Now, number: u64, next: Option<Time>) {
        (self.number, self.next) = (number, next);
        (self.late, self.restored) = (Duration::ZERO, None);
        self.has_news = true;
        self.wall_ms = now.wall.0;
    }
}

impl Defined {
    /// The timer is due, or it is to be looked at again then; none: when the boards change.
    fn look(&mut self, now: Now, settled: Time) -> Result<Firing, Option<Time>> {
        let when = self.duty.when.clone();
        if let When::After { ms, .. } = when {
            return self.look_at_countdown(now, ms, settled);
        }
        self.look_at_clock(now, when.time_of_day().ok_or(None)?, settled)
    }

    fn look_at_countdown(
        &mut self,
        now: Now,
        ms: u64,
        settled: Time,
    ) -> Result<Firing, Option<Time>> {
        let count = &mut self.count;
        count.restore(now, ms, settled);
        let next = count.next.ok_or(None)?;
        if next > now.time {
            let look = count.restored.is_some().then(|| now.time + LOOK_TIME);
            return Err(Some(look.map_or(next, |look| look.min(next))));
        }
        if now.time.since(next) > BEHIND_TIME {
            count.next = Some(now.time + Duration::from_millis(ms));
            return Err(count.next);
        }
        Ok(Firing {
            number: count.number + 1,
            late: count.late + now.time.since(next),
        })
    }

    fn look_at_clock(
        &mut self,
        now: Now,
        time: TimeOfDay<'_>,
        settled: Time,
    ) -> Result<Firing, Option<Time>> {
        let today = now.wall.0 / MINUTE_MS;
        if !is_set(now) {
            return Err(Some(now.time + LOOK_TIME));
        }
        let count = &mut self.count;
        if count.number == 0 || count.number > today + DAY_MINUTES {
            // The clock was not set before, or was wrong.
            count.number = today;
        }
        let after = count.number.max(today.saturating_sub(8 * DAY_MINUTES));
        let mut due = zone::next_firing(time, after).ok_or(None)?;
        if due > today {
            let left = Duration::from_millis(due * MINUTE_MS - now.wall.0);
            return Err(Some(now.time + left.min(LOOK_TIME)));
        }
        // Of several that were missed the last one runs.
        while let Some(later) = zone::next_firing(time, due).filter(|it| *it <= today) {
            due = later;
        }
        let late = Duration::from_millis(now.wall.0 - due * MINUTE_MS);
        // A board that has just started has not heard yet whether another one has fired this.
        match now.time < settled {
            true => Err(Some(settled)),
            false => Ok(Firing { number: due, late }),
        }
    }

    /// The countdown after a firing that was due.
    fn next_after(&self, now: Now) -> Option<Time> {
        let When::After { ms, again: true } = self.duty.when else {
            return None;
        };
        let ms = Duration::from_millis(ms);
        let next = self.count.next.unwrap_or(now.time) + ms;
        Some(if next > now.time { next } else { now.time + ms })
    }
}

impl Duties {
    /// A timer is new here.
    pub(super) fn begin_count(&mut self, now: Now, defined: &mut Defined, kept: Option<Kept>) {
        let count = &mut defined.count;
        let is_new = now.wall.0.abs_diff(defined.version.stamp.wall_ms()) < NEW_MS;
        match defined.duty.when {
            When::After { ms, .. } => {
                count.next = Some(now.time + Duration::from_millis(ms));
                count.is_kept = ms >= KEPT_MS_MIN;
                // Whoever has seen no firing begins above all that were.
                count.number = if is_new { 0 } else { now.wall.0 };
            }
            When::At { .. } | When::Weekly { .. } => {
                count.is_kept = true;
                count.number = if is_set(now) {
                    now.wall.0 / MINUTE_MS
                } else {
                    0
                };
            }
            When::Touched { .. } | When::Changed { .. } | When::Event(_) => return,
        }
        (count.has_news, count.wall_ms) = (is_new, now.wall.0);
        match kept.filter(|_| count.is_kept) {
            Some(kept) => {
                (count.number, count.has_fired) = (kept.number, kept.has_fired);
                (count.wall_ms, count.has_news) = (kept.wall_ms, true);
                count.restored = Some(kept);
            }
            None => self.is_unkept |= count.is_kept,
        }
    }

    pub(super) fn stop_counting(&mut self, name: &str, count: &Countdown) {
        if let Some(wake) = count.wake {
            self.wakes.remove(&(wake, Wake::Count(name.to_owned())));
        }
    }

    fn wake_count(&mut self, name: &str, at: Option<Time>) {
        let Some(defined) = self.defined.get_mut(name) else {
            return;
        };
        let before = std::mem::replace(&mut defined.count.wake, at);
        if before != at {
            let wake = || Wake::Count(name.to_owned());
            if let Some(before) = before {
                self.wakes.remove(&(before, wake()));
            }
            self.wakes.extend(at.map(|at| (at, wake())));
        }
    }

    /// A timer may be due.
    pub(super) fn look_at_count(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
        let is_first = self.is_first(name);
        let settled = self.began + MISSED_TIME;
        let Some(defined) = self.defined.get_mut(name) else {
            return;
        };
        if !is_first || !defined.is_timer() {
            return self.wake_count(name, None);
        }
        if defined.is_last() && defined.count.has_fired {
            // The power failed before it was removed.
            let expire = super::Output::Expire(name.to_owned(), defined.version);
            self.out.push_back(expire);
            return self.wake_count(name, None);
        }
        let found = self.began + DISCOVERY_TIME;
        if self.is_discovering && now.time < found {
            // It would fire without telling the boards that fire in its place.
            return self.wake_count(name, Some(found));
        }
        match defined.look(now, settled) {
            Err(at) => self.wake_count(name, at),
            Ok(firing) => {
                let at = self.fire(now, name, &firing, ring);
                self.wake_count(name, at);
            }
        }
    }

    /// The timer fires, unless something is in its way. Answers when it is to be looked at again.
    fn fire(&mut self, now: Now, name: &str, firing: &Firing, ring: &mut dyn Ring) -> Option<Time> {
        let subject = Subject::timer(name);
        let is_busy = self.runs.get(&subject).is_some_and(|run| !run.is_idle());
        let lost = self.lost;
        let defined = self.defined.get_mut(name)?;
        if defined.duty.split == Split::Majority {
            let until = lost.map(|lost| lost + TAKE_OVER_TIME);
            if until.is_some_and(|until| until > now.time) {
                return until;
            }
            if !self.has_majority {
                // The other side counts on, and its word is taken when it is back.
                defined.count.next = defined.next_after(now).or(defined.count.next);
                let again = defined.next_after(now).filter(|_| !defined.is_last());
                self.report(name, Mishap::Minority);
                return again;
            }
        }
        let next = defined.next_after(now);
        defined.count.set(now, firing.number, next);
        defined.count.has_fired = true;
        self.is_unkept |= defined.count.is_kept;
        let is_held = defined.backoff.until(now.time, None).is_some();
        let again = match defined.duty.when {
            When::At { .. } | When::Weekly { .. } => Some(now.time + LOOK_TIME),
            _ => next,
        };
        if is_busy || is_held {
            self.skip(name, is_busy.then_some(Mishap::Overlap));
            self.tell_count(now, name);
        } else {
            let number = firing.number;
            let wish = Wish::new(Cause::Timer { number }, 0, now.time);
            let late_ms = firing.late.as_millis() as u64;
            self.want(now, subject, Wish { late_ms, ..wish }, ring);
        }
        again
    }

    /// The next two hear of a firing that was skipped, as they do of others.
    fn tell_count(&mut self, now: Now, name: &str) {
        let Some(defined) = self.defined.get(name) else {
            return;
        };
        let count = defined.count.told(now, name, defined.version);
        let others = defined.order.iter().filter(|id| **id != self.me);
        let is_shared = defined.duty.on == super::On::One;
        let others: Vec<_> = others.take(TOLD_MAX - 1).copied().collect();
        for id in others.into_iter().filter(|_| is_shared) {
            if let Some(count) = count.clone() {
                self.send(id, wire::Duty::Counts(vec![count]));
            }
        }
    }

    /// Another board says how far a timer is.
    pub(super) fn count_told(&mut self, now: Now, told: wire::Count, ring: &mut dyn Ring) {
        let name = told.name.clone();
        let defined = self.defined.get_mut(&name);
        let Some(defined) = defined.filter(|it| it.version >= told.defined) else {
            if self.early.len() < limit::DEFINITIONS_MAX {
                self.early.insert(name, told);
            }
            return;
        };
        let count = &mut defined.count;
        let next = told.left_ms.map(|ms| now.time + Duration::from_millis(ms));
        let is_sooner = told.number == count.number && next.is_some() && next < count.next;
        let is_news = !count.has_news || told.number > count.number || is_sooner;
        if defined.version == told.defined && defined.is_timer() && is_news {
            let count = &mut defined.count;
            count.set(now, told.number, next);
            self.is_unkept |= count.is_kept;
            self.look_at_count(now, &name, ring);
        }
    }

    /// Another board fires a timer.
    pub(super) fn fired_there(&mut self, now: Now, name: &str, number: u64, left_ms: Option<u64>) {
        let Some(defined) = self.defined.get_mut(name) else {
            return;
        };
        let next = left_ms.map(|ms| now.time + Duration::from_millis(ms));
        defined.count.set(now, number, next);
        defined.count.has_fired = true;
        self.is_unkept |= defined.count.is_kept;
    }

    /// A timer's firing of that number is known here to be over.
    pub(super) fn has_seen(&self, name: &str, number: u64) -> bool {
        let defined = self.defined.get(name);
        defined.is_some_and(|it| it.count.has_news && it.count.number >= number)
    }

    pub(super) fn left_ms(&self, now: Now, name: &str) -> Option<u64> {
        let next = self.defined.get(name)?.count.next?;
        Some(next.since(now.time).as_millis() as u64)
    }
}

pub(super) fn is_set(now: Now) -> bool {
    now.wall.0 >= UNSET_BELOW_MS
}
