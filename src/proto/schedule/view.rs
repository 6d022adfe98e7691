//! The status of timers and triggers, for display.

use std::time::Duration;

use super::run::RunKey;
use super::{FAILURES_REPORTED, On, Scheduler, When, timer, zone};
use roundel_base::program::firing::ScheduleView;
use roundel_base::time::Now;

const MINUTE_MS: u64 = 60_000;
/// An overflow is reported for this long, so that one at night is seen the next day.
const OVERFLOW_TIME: Duration = Duration::from_secs(24 * 3_600);
/// A lag is reported for this long. It is checked again after each run, which may take a minute.
const BEHIND_TIME: Duration = Duration::from_secs(90);

impl Scheduler {
    /// The rules that fail repeatedly on some board, each with its failures in a row.
    pub fn failing(&self, now: Now) -> impl Iterator<Item = (&str, u32)> {
        self.rules.iter().filter_map(move |(name, rule)| {
            let others = rule.failures.iter().filter(|it| *it.0 != self.me);
            let own = rule.backoff.worst(now.time).failures;
            let count = others.map(|it| *it.1).fold(own, u32::max);
            (count >= FAILURES_REPORTED).then_some((name.as_str(), count))
        })
    }

    /// The triggers that are behind on some board.
    pub fn behind(&self, now: Now) -> impl Iterator<Item = &str> {
        let is_recent = move |at| now.time.since(at) < BEHIND_TIME;
        let rules = self.rules.iter();
        let recent = rules.filter(move |(_, it)| it.behind.is_some_and(is_recent));
        recent.map(|(name, _)| name.as_str())
    }

    /// The triggers whose queue has recently overflowed on some board.
    pub fn overflowed(&self, now: Now) -> impl Iterator<Item = &str> {
        let is_recent = move |at| now.time.since(at) < OVERFLOW_TIME;
        let rules = self.rules.iter();
        let recent = rules.filter(move |(_, it)| it.overflowed.is_some_and(is_recent));
        recent.map(|(name, _)| name.as_str())
    }

    /// Returns the status of all timers and triggers, ordered by name.
    pub fn views(&self, now: Now) -> Vec<ScheduleView> {
        let rules = self.rules.iter();
        let view = rules.map(|(name, it)| {
            let runs = self.runs.get(&RunKey::timer(name));
            let clock = it.schedule.when.time_of_day();
            // Only a few boards are notified of firings. The others assume that due firings took
            // place.
            let is_here = self.is_first(name);
            let lacks_clock = clock.is_some() && !timer::is_clock_set(now);
            let at = clock.filter(|_| !lacks_clock).and_then(|time| {
                let after = match is_here {
                    true => it.countdown.number.min(now.wall.0 / MINUTE_MS),
                    false => now.wall.0 / MINUTE_MS,
                };
                let next = zone::next_firing(time, after)? * MINUTE_MS;
                Some(next.saturating_sub(now.wall.0))
            });
            let left = it.countdown.next.map(|at| match it.schedule.when {
                When::After { ms, again: true } if !is_here && at < now.time => {
                    ms - now.time.since(at).as_millis() as u64 % ms.max(1)
                }
                _ => at.since(now.time).as_millis() as u64,
            });
            let board = match it.schedule.on {
                On::Board(id) => Some(id).filter(|id| self.boards.contains_key(id)),
                On::Each => Some(self.me),
                On::One => it.order.first().copied(),
            };
            let streak = it.backoff.worst(now.time);
            let waits = Some(streak.until.since(now.time).as_millis() as u64);
            ScheduleView {
                name: name.clone(),
                next_ms: at.or(left),
                board: board.filter(|_| it.is_timer()),
                runs_on: runs.and_then(|run| run.runs_on(self.me)),
                failures: streak.failures,
                waits_ms: waits.filter(|ms| *ms > 0),
                skipped: it.skipped,
                lacks_clock,
            }
        });
        view.collect()
    }
}
