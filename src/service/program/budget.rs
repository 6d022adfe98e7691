//! Rate limits for scripts: processor time, and writes, which wear the SD card.
//!
//! Each limit is a token bucket that refills in one minute. A run's cost is known only when it
//! ends, so one run can overdraw a bucket. The next run then waits longer.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::limit;
use roundel_base::pace::Pace;
use roundel_base::time::Time;

/// The time in which an empty bucket refills.
const PERIOD: Duration = Duration::from_secs(60);
/// The part of [`PERIOD`] that one write takes.
const WRITE: Duration =
    Duration::from_millis(PERIOD.as_millis() as u64 / limit::SCRIPT_WRITES_PER_MINUTE as u64);
/// Writes or requests that must be left for a queued run to begin: enough for most runs to finish.
const RESERVE: u32 = 8;

/// The buckets of each definition. Posted jobs share one set.
#[derive(Debug, Default)]
pub(super) struct Budgets {
    cpu: Buckets,
    writes: Buckets,
}

#[derive(Debug, Default)]
struct Buckets(BTreeMap<String, Pace>);

impl Budgets {
    /// Returns whether a bucket of writes or requests has enough left for another run.
    pub(super) fn has_reserve(&self, now: Time, name: &str) -> bool {
        self.writes.left(now, name) >= WRITE * RESERVE
    }

    /// Returns whether a definition has processor time left.
    pub(super) fn may_run(&self, now: Time, name: &str) -> bool {
        !self.cpu.left(now, name).is_zero()
    }

    /// Charges a definition for the processor time of a run.
    pub(super) fn charge_cpu(&mut self, now: Time, name: &str, cpu: Duration) {
        let share = cpu.div_duration_f64(limit::SCRIPT_CPU_PER_MINUTE);
        self.cpu.spend(now, name, PERIOD.mul_f64(share));
    }

    /// Charges a definition for one write or device request. Returns `false` if it has none left.
    pub(super) fn try_charge_write(&mut self, now: Time, name: &str) -> bool {
        let is_left = self.writes.left(now, name) >= WRITE;
        if is_left {
            self.writes.spend(now, name, WRITE);
        }
        is_left
    }
}

impl Buckets {
    /// Returns the part of [`PERIOD`] that a definition has not spent.
    fn left(&self, now: Time, name: &str) -> Duration {
        let full_at = self.0.get(name).map_or(now, Pace::full_at);
        PERIOD.saturating_sub(full_at.since(now))
    }

    fn spend(&mut self, now: Time, name: &str, time: Duration) {
        // A full bucket is equivalent to an unused one.
        if self.0.len() > limit::DEFINED_NAMES_MAX {
            self.0.retain(|_, it| it.full_at() > now);
        }
        let entry = self.0.entry(name.to_owned());
        entry.or_insert(Pace::new(now, PERIOD)).spend(now, time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn processor_time_refills_within_a_minute() {
        let mut budgets = Budgets::default();
        budgets.charge_cpu(at(0), "busy", limit::SCRIPT_CPU_PER_MINUTE);
        assert!(!budgets.may_run(at(0), "busy"));
        assert!(budgets.may_run(at(0), "other"));
        assert!(budgets.may_run(at(10), "busy"));
        budgets.charge_cpu(at(10), "busy", limit::SCRIPT_CPU_PER_MINUTE);
        assert!(
            !budgets.may_run(at(40), "busy"),
            "what was overdrawn counts"
        );
    }

    #[test]
    fn writes_per_minute_match_the_limit() {
        let mut budgets = Budgets::default();
        let count = (0..1_000)
            .filter(|_| budgets.try_charge_write(at(0), "chatty"))
            .count();
        assert_eq!(count, limit::SCRIPT_WRITES_PER_MINUTE as usize);
        assert!(budgets.try_charge_write(at(2), "chatty"));
    }
}
