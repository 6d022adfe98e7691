//! Rate limits for scripts: processor time, and writes, which wear the SD card.
//!
//! Each limit is a token bucket that refills in one minute. A run's cost is known only when it
//! ends, so one run can overdraw a bucket. The next run then waits longer.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::limit;
use roundel_base::time::Time;

/// The time in which an empty bucket refills.
const PERIOD: Duration = Duration::from_secs(60);

/// A token bucket, as the amount that was taken and is not yet refilled at `since`.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    taken: Duration,
    since: Time,
}

impl Bucket {
    /// Returns the amount still outstanding at `now`, for a bucket of capacity `size`.
    fn level(&self, now: Time, size: Duration) -> Duration {
        let refilled = size.mul_f64(now.since(self.since).as_secs_f64() / PERIOD.as_secs_f64());
        self.taken.saturating_sub(refilled)
    }

    fn take(&mut self, now: Time, size: Duration, amount: Duration) {
        *self = Bucket {
            taken: self.level(now, size) + amount,
            since: now,
        };
    }
}

/// The buckets of each definition. Posted jobs share one set.
#[derive(Debug, Default)]
pub(super) struct Budgets {
    cpu: BTreeMap<String, Bucket>,
    writes: BTreeMap<String, Bucket>,
}

/// The cost of one write in a write bucket.
const WRITE: Duration = Duration::from_secs(1);

/// Writes or requests that must be left for a queued run to begin: enough for most runs to finish.
const RESERVE: u32 = 8;

impl Budgets {
    /// Returns whether a bucket of writes or requests has enough left for another run.
    pub(super) fn has_reserve(&self, now: Time, name: &str) -> bool {
        let size = WRITE * limit::SCRIPT_WRITES_PER_MINUTE;
        let bucket = self.writes.get(name);
        bucket.is_none_or(|bucket| bucket.level(now, size) + WRITE * RESERVE <= size)
    }

    /// Returns whether a definition has processor time left.
    pub(super) fn may_run(&self, now: Time, name: &str) -> bool {
        let size = limit::SCRIPT_CPU_PER_MINUTE;
        let bucket = self.cpu.get(name);
        bucket.is_none_or(|bucket| bucket.level(now, size) < size)
    }

    /// Charges a definition for the processor time of a run.
    pub(super) fn charge_cpu(&mut self, now: Time, name: &str, cpu: Duration) {
        let size = limit::SCRIPT_CPU_PER_MINUTE;
        prune_full(&mut self.cpu, now, size);
        let bucket = self.cpu.entry(name.to_owned()).or_default();
        bucket.take(now, size, cpu);
    }

    /// Charges a definition for one write or device request. Returns `false` if it has none left.
    pub(super) fn try_charge_write(&mut self, now: Time, name: &str) -> bool {
        let size = WRITE * limit::SCRIPT_WRITES_PER_MINUTE;
        prune_full(&mut self.writes, now, size);
        let bucket = self.writes.entry(name.to_owned()).or_default();
        let is_left = bucket.level(now, size) + WRITE <= size;
        if is_left {
            bucket.take(now, size, WRITE);
        }
        is_left
    }
}

/// Bounds the map by dropping full buckets, which are equivalent to unused ones.
fn prune_full(buckets: &mut BTreeMap<String, Bucket>, now: Time, size: Duration) {
    if buckets.len() > limit::DEFINED_NAMES_MAX {
        buckets.retain(|_, bucket| !bucket.level(now, size).is_zero());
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
