//! Timers: the countdown of each, and when it fires.
//!
//! A countdown runs on the monotonic clock, so setting the wall clock does not move it. Every board
//! has one, but only the first board in order acts on it. Firings are numbered, and if two boards
//! disagree, the higher number wins.
//!
//! A board that joins a ring has seen no firing. It counts the whole duration until another board
//! sends it the timer's progress.

use std::time::Duration;

use super::persist::StoredTimer;
use super::run::{RunKey, RunRequest};
use super::{
    MisfireReason, NOTIFIED_MAX, Ring, Rule, Scheduler, Split, TAKE_OVER_TIME, Wake, When, zone,
};
use roundel_base::limit;
use roundel_base::program::TimeOfDay;
use roundel_base::program::firing::Cause;
use roundel_base::time::{Now, Time, UNSET_BELOW_MS};
use roundel_base::version::Version;
use roundel_wire::peer::schedule as wire;

/// Timers of at least this duration survive a power cut of all boards.
const PERSISTED_MS_MIN: u64 = 3_600_000;
/// A firing that was missed while all boards were off runs this long after the start, since another
/// board may have run it.
const MISSED_TIME: Duration = Duration::from_secs(10);
/// The time within which a starting board has discovered the others.
const DISCOVERY_TIME: Duration = Duration::from_secs(2);
/// A countdown that is this far overdue has missed firings of other boards, and restarts.
const BEHIND_TIME: Duration = Duration::from_secs(20);
/// The interval at which the time of day is checked, since the wall clock may be set.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// A definition younger than this is new to every board.
const NEW_MS: u64 = 10_000;
const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 1_440;

/// The progress of a timer on this board.
#[derive(Clone, Debug, Default)]
pub(super) struct Countdown {
    /// The number of the last firing. For a time of day, the minute of that firing, or the minute
    /// at which the wait began.
    pub(super) number: u64,
    /// The time of the next firing. `None` if the timer never fires again, or follows the time of
    /// day.
    pub(super) next: Option<Time>,
    /// How late the firing already was when `next` was restored.
    late: Duration,
    /// This board has seen the last firing, or was notified of it.
    pub(super) is_synced: bool,
    /// The timer has fired since it was defined.
    pub(super) has_fired: bool,
    /// The countdown is stored on disk.
    pub(super) is_persisted: bool,
    /// The wall-clock time at which the timer last fired or started.
    pub(super) wall_ms: u64,
    /// The state read from disk, until the wall clock is set.
    restored: Option<StoredTimer>,
    wake: Option<Time>,
}

/// A timer that is due.
struct DueTimer {
    number: u64,
    late: Duration,
}

impl Countdown {
    /// Returns the progress to send to another board, or `None` if this board is not in sync.
    pub(super) fn progress(
        &self,
        now: Now,
        name: &str,
        rule: Version,
    ) -> Option<wire::TimerProgress> {
        let left = self
            .next
            .map(|next| next.since(now.time).as_millis() as u64);
        self.is_synced.then(|| wire::TimerProgress {
            name: name.to_owned(),
            defined: rule,
            number: self.number,
            left_ms: left,
        })
    }

    /// Resumes from the stored state, once the wall clock is set.
    fn restore(&mut self, now: Now, ms: u64, settled: Time) {
        let Some(stored) = self.restored.take_if(|_| is_clock_set(now)) else {
            return;
        };
        // The elapsed time is unknown if the clock was not set then, or has been set back since.
        let since = now.wall.0.checked_sub(stored.wall_ms);
        let Some(elapsed) = since.filter(|_| stored.wall_ms >= UNSET_BELOW_MS) else {
            return;
        };
        let next = now.time + Duration::from_millis(ms.saturating_sub(elapsed));
        let next = next.max(settled);
        if self.next.is_none_or(|it| next < it) {
            self.next = Some(next);
            self.late = Duration::from_millis(elapsed.saturating_sub(ms));
        }
    }

    /// Sets the countdown from another board's progress or from this board's own firing.
    fn set(&mut self, now: Now, number: u64, next: Option<Time>) {
        (self.number, self.next) = (number, next);
        (self.late, self.restored) = (Duration::ZERO, None);
        self.is_synced = true;
        self.wall_ms = now.wall.0;
    }
}

impl Rule {
    /// Returns the firing if the timer is due. Otherwise returns the time of the next check, or
    /// `None` to check when the boards change.
    fn check_due(&mut self, now: Now, settled: Time) -> Result<DueTimer, Option<Time>> {
        let when = self.schedule.when.clone();
        if let When::After { ms, .. } = when {
            return self.check_countdown(now, ms, settled);
        }
        self.check_clock(now, when.time_of_day().ok_or(None)?, settled)
    }

    fn check_countdown(
        &mut self,
        now: Now,
        ms: u64,
        settled: Time,
    ) -> Result<DueTimer, Option<Time>> {
        let countdown = &mut self.countdown;
        countdown.restore(now, ms, settled);
        let next = countdown.next.ok_or(None)?;
        if next > now.time {
            let clock_check = countdown
                .restored
                .is_some()
                .then(|| now.time + CLOCK_CHECK_INTERVAL);
            return Err(Some(
                clock_check.map_or(next, |clock_check| clock_check.min(next)),
            ));
        }
        if now.time.since(next) > BEHIND_TIME {
            countdown.next = Some(now.time + Duration::from_millis(ms));
            return Err(countdown.next);
        }
        Ok(DueTimer {
            number: countdown.number + 1,
            late: countdown.late + now.time.since(next),
        })
    }

    fn check_clock(
        &mut self,
        now: Now,
        time: TimeOfDay<'_>,
        settled: Time,
    ) -> Result<DueTimer, Option<Time>> {
        let current_minute = now.wall.0 / MINUTE_MS;
        if !is_clock_set(now) {
            return Err(Some(now.time + CLOCK_CHECK_INTERVAL));
        }
        let countdown = &mut self.countdown;
        if countdown.number == 0 || countdown.number > current_minute + DAY_MINUTES {
            // The clock was not set before, or was wrong.
            countdown.number = current_minute;
        }
        let after = countdown
            .number
            .max(current_minute.saturating_sub(8 * DAY_MINUTES));
        let mut due = zone::next_firing(time, after).ok_or(None)?;
        if due > current_minute {
            let left = Duration::from_millis(due * MINUTE_MS - now.wall.0);
            return Err(Some(now.time + left.min(CLOCK_CHECK_INTERVAL)));
        }
        // Of several missed firings, only the last one runs.
        while let Some(later) = zone::next_firing(time, due).filter(|it| *it <= current_minute) {
            due = later;
        }
        let late = Duration::from_millis(now.wall.0 - due * MINUTE_MS);
        // A board that has just started does not know yet whether another one has fired this.
        match now.time < settled {
            true => Err(Some(settled)),
            false => Ok(DueTimer { number: due, late }),
        }
    }

    /// Returns the next deadline after a firing that was due.
    fn next_after(&self, now: Now) -> Option<Time> {
        let When::After { ms, again: true } = self.schedule.when else {
            return None;
        };
        let ms = Duration::from_millis(ms);
        let next = self.countdown.next.unwrap_or(now.time) + ms;
        Some(if next > now.time { next } else { now.time + ms })
    }
}

impl Scheduler {
    /// Starts the countdown of a timer that is new on this board.
    pub(super) fn start_timer(&mut self, now: Now, rule: &mut Rule, stored: Option<StoredTimer>) {
        let countdown = &mut rule.countdown;
        let is_new = now.wall.0.abs_diff(rule.version.stamp.wall_ms()) < NEW_MS;
        match rule.schedule.when {
            When::After { ms, .. } => {
                countdown.next = Some(now.time + Duration::from_millis(ms));
                countdown.is_persisted = ms >= PERSISTED_MS_MIN;
                // A board that has seen no firing starts above all earlier firing numbers.
                countdown.number = if is_new { 0 } else { now.wall.0 };
            }
            When::At { .. } | When::Weekly { .. } => {
                countdown.is_persisted = true;
                countdown.number = if is_clock_set(now) {
                    now.wall.0 / MINUTE_MS
                } else {
                    0
                };
            }
            When::Touched { .. } | When::Changed { .. } | When::Object { .. } | When::Event(_) => {
                return;
            }
        }
        (countdown.is_synced, countdown.wall_ms) = (is_new, now.wall.0);
        match stored.filter(|_| countdown.is_persisted) {
            Some(stored) => {
                (countdown.number, countdown.has_fired) = (stored.number, stored.has_fired);
                (countdown.wall_ms, countdown.is_synced) = (stored.wall_ms, true);
                countdown.restored = Some(stored);
            }
            None => self.is_dirty |= countdown.is_persisted,
        }
    }

    pub(super) fn stop_timer(&mut self, name: &str, countdown: &Countdown) {
        if let Some(wake) = countdown.wake {
            self.wakes.remove(&(wake, Wake::Timer(name.to_owned())));
        }
    }

    fn set_timer_wake(&mut self, name: &str, at: Option<Time>) {
        let Some(rule) = self.rules.get_mut(name) else {
            return;
        };
        let before = std::mem::replace(&mut rule.countdown.wake, at);
        if before != at {
            let wake = || Wake::Timer(name.to_owned());
            if let Some(before) = before {
                self.wakes.remove(&(before, wake()));
            }
            self.wakes.extend(at.map(|at| (at, wake())));
        }
    }

    /// Fires a timer if it is due, and schedules its next check.
    pub(super) fn check_timer(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
        let is_first = self.is_first(name);
        let settled = self.started + MISSED_TIME;
        let awaits_majority = self.awaits_majority(now);
        let Some(rule) = self.rules.get_mut(name) else {
            return;
        };
        if !is_first || !rule.is_timer() {
            return self.set_timer_wake(name, None);
        }
        if rule.is_one_shot() && rule.countdown.has_fired {
            // The power failed before the timer was removed.
            let expire = super::Output::Expire(name.to_owned(), rule.version);
            self.out.push_back(expire);
            return self.set_timer_wake(name, None);
        }
        let discovered_at = self.started + DISCOVERY_TIME;
        if self.is_discovering && now.time < discovered_at {
            // Wait for discovery. Otherwise the boards that fire in this one's place would not be
            // notified.
            return self.set_timer_wake(name, Some(discovered_at));
        }
        match rule.check_due(now, settled) {
            Err(at) => self.set_timer_wake(name, at),
            Ok(firing) if awaits_majority && rule.countdown.is_persisted => {
                // The countdown stays due, without falling behind.
                let countdown = &mut rule.countdown;
                (countdown.next, countdown.late) =
                    (countdown.next.and(Some(now.time)), firing.late);
                self.set_timer_wake(name, Some(now.time + MISSED_TIME));
            }
            Ok(firing) => {
                let at = self.fire(now, name, &firing, ring);
                self.set_timer_wake(name, at);
            }
        }
    }

    /// Fires the timer unless something prevents it. Returns the time of its next check.
    fn fire(
        &mut self,
        now: Now,
        name: &str,
        firing: &DueTimer,
        ring: &mut dyn Ring,
    ) -> Option<Time> {
        let run_key = RunKey::timer(name);
        let is_busy = self.runs.get(&run_key).is_some_and(|run| !run.is_idle());
        let lost = self.last_loss;
        let rule = self.rules.get_mut(name)?;
        if rule.schedule.split == Split::Majority {
            let until = lost.map(|lost| lost + TAKE_OVER_TIME);
            if until.is_some_and(|until| until > now.time) {
                return until;
            }
            if !self.has_majority {
                // The majority side keeps counting, and its progress is adopted when the partition
                // heals.
                rule.countdown.next = rule.next_after(now).or(rule.countdown.next);
                let again = rule.next_after(now).filter(|_| !rule.is_one_shot());
                self.report(name, MisfireReason::Minority);
                return again;
            }
        }
        let next = rule.next_after(now);
        rule.countdown.set(now, firing.number, next);
        rule.countdown.has_fired = true;
        self.is_dirty |= rule.countdown.is_persisted;
        let is_backing_off = rule.backoff.until(now.time, None).is_some();
        let again = match rule.schedule.when {
            When::At { .. } | When::Weekly { .. } => Some(now.time + CLOCK_CHECK_INTERVAL),
            _ => next,
        };
        if is_busy || is_backing_off {
            self.skip(name, is_busy.then_some(MisfireReason::Overlap));
            self.send_progress(now, name);
        } else {
            let number = firing.number;
            let request = RunRequest::new(Cause::Timer { number }, 0, now.time);
            let late_ms = firing.late.as_millis() as u64;
            self.enqueue(now, run_key, RunRequest { late_ms, ..request }, ring);
        }
        again
    }

    /// Notifies the two backups of a skipped firing, as they are notified of other firings.
    fn send_progress(&mut self, now: Now, name: &str) {
        let Some(rule) = self.rules.get(name) else {
            return;
        };
        let countdown = rule.countdown.progress(now, name, rule.version);
        let others = rule.order.iter().filter(|id| **id != self.me);
        let is_shared = rule.schedule.on == super::On::One;
        let others: Vec<_> = others.take(NOTIFIED_MAX - 1).copied().collect();
        for id in others.into_iter().filter(|_| is_shared) {
            if let Some(countdown) = countdown.clone() {
                self.send(id, wire::ScheduleMessage::Counts(vec![countdown]));
            }
        }
    }

    /// Handles a timer's progress received from another board.
    pub(super) fn on_progress(
        &mut self,
        now: Now,
        progress: wire::TimerProgress,
        ring: &mut dyn Ring,
    ) {
        let name = progress.name.clone();
        let rule = self.rules.get_mut(&name);
        let Some(rule) = rule.filter(|it| it.version >= progress.defined) else {
            if self.early_progress.len() < limit::DEFINITIONS_MAX {
                self.early_progress.insert(name, progress);
            }
            return;
        };
        let countdown = &mut rule.countdown;
        let next = progress
            .left_ms
            .map(|ms| now.time + Duration::from_millis(ms));
        let is_sooner =
            progress.number == countdown.number && next.is_some() && next < countdown.next;
        let is_newer = !countdown.is_synced || progress.number > countdown.number || is_sooner;
        if rule.version == progress.defined && rule.is_timer() && is_newer {
            let countdown = &mut rule.countdown;
            countdown.set(now, progress.number, next);
            self.is_dirty |= countdown.is_persisted;
            self.check_timer(now, &name, ring);
        }
    }

    /// Handles the firing of a timer on another board.
    pub(super) fn on_remote_firing(
        &mut self,
        now: Now,
        name: &str,
        number: u64,
        left_ms: Option<u64>,
    ) {
        let Some(rule) = self.rules.get_mut(name) else {
            return;
        };
        let next = left_ms.map(|ms| now.time + Duration::from_millis(ms));
        rule.countdown.set(now, number, next);
        rule.countdown.has_fired = true;
        self.is_dirty |= rule.countdown.is_persisted;
    }

    /// Whether this board knows that a timer's firing with this number has taken place.
    pub(super) fn has_seen(&self, name: &str, number: u64) -> bool {
        let rule = self.rules.get(name);
        rule.is_some_and(|it| it.countdown.is_synced && it.countdown.number >= number)
    }

    pub(super) fn left_ms(&self, now: Now, name: &str) -> Option<u64> {
        let next = self.rules.get(name)?.countdown.next?;
        Some(next.since(now.time).as_millis() as u64)
    }
}

pub(super) fn is_clock_set(now: Now) -> bool {
    now.wall.0 >= UNSET_BELOW_MS
}
