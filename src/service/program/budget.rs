//! What scripts may use of a board: processor time, and writes for the sake of its card.
//!
//! Each is a bucket that a minute fills. What a run takes is known when it has ended, so a bucket
//! can be overdrawn by one run. Then the next one waits for longer.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::limit;
use roundel_base::time::Time;

/// A bucket is full again after this.
const PERIOD: Duration = Duration::from_secs(60);

/// What was taken and has not come back.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    taken: Duration,
    since: Time,
}

impl Bucket {
    /// What is taken now, of a bucket that holds so much.
    fn level(&self, now: Time, size: Duration) -> Duration {
        let back = size.mul_f64(now.since(self.since).as_secs_f64() / PERIOD.as_secs_f64());
        self.taken.saturating_sub(back)
    }

    fn take(&mut self, now: Time, size: Duration, amount: Duration) {
        *self = Bucket {
            taken: self.level(now, size) + amount,
            since: now,
        };
    }
}

/// The buckets of each definition. Jobs share one.
#[derive(Debug, Default)]
pub(super) struct Budgets {
    cpu: BTreeMap<String, Bucket>,
    writes: BTreeMap<String, Bucket>,
}

/// A write, as a bucket of writes counts it.
const WRITE: Duration = Duration::from_secs(1);

/// Writes or requests that must be left for a queued run to begin: enough for most runs to finish.
const RESERVE: u32 = 8;

impl Budgets {
    /// Whether a bucket of writes or requests has enough left for another run.
    pub(super) fn has_reserve(&self, now: Time, name: &str) -> bool {
        let size = WRITE * limit::SCRIPT_WRITES_PER_MINUTE;
        let bucket = self.writes.get(name);
        bucket.is_none_or(|bucket| bucket.level(now, size) + WRITE * RESERVE <= size)
    }

    /// A definition has processor time left.
    pub(super) fn may_run(&self, now: Time, name: &str) -> bool {
        let size = limit::SCRIPT_CPU_PER_MINUTE;
        let bucket = self.cpu.get(name);
        bucket.is_none_or(|bucket| bucket.level(now, size) < size)
    }

    /// It has used so much.
    pub(super) fn ran(&mut self, now: Time, name: &str, cpu: Duration) {
        let size = limit::SCRIPT_CPU_PER_MINUTE;
        forget_full(&mut self.cpu, now, size);
        let bucket = self.cpu.entry(name.to_owned()).or_default();
        bucket.take(now, size, cpu);
    }

    /// Takes a write of what runs by itself. False: it has none left.
    pub(super) fn write(&mut self, now: Time, name: &str) -> bool {
        let size = WRITE * limit::SCRIPT_WRITES_PER_MINUTE;
        forget_full(&mut self.writes, now, size);
        let bucket = self.writes.entry(name.to_owned()).or_default();
        let is_left = bucket.level(now, size) + WRITE <= size;
        if is_left {
            bucket.take(now, size, WRITE);
        }
        is_left
    }
}

/// A bucket that is full is one that was never used.
fn forget_full(buckets: &mut BTreeMap<String, Bucket>, now: Time, size: Duration) {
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
    fn processor_time_comes_back_within_a_minute() {
        let mut budgets = Budgets::default();
        budgets.ran(at(0), "busy", limit::SCRIPT_CPU_PER_MINUTE);
        assert!(!budgets.may_run(at(0), "busy"));
        assert!(budgets.may_run(at(0), "other"));
        assert!(budgets.may_run(at(10), "busy"));
        budgets.ran(at(10), "busy", limit::SCRIPT_CPU_PER_MINUTE);
        assert!(
            !budgets.may_run(at(40), "busy"),
            "what was overdrawn counts"
        );
    }

    #[test]
    fn writes_are_as_many_a_minute_as_the_limit_says() {
        let mut budgets = Budgets::default();
        let count = (0..1_000)
            .filter(|_| budgets.write(at(0), "chatty"))
            .count();
        assert_eq!(count, limit::SCRIPT_WRITES_PER_MINUTE as usize);
        assert!(budgets.write(at(2), "chatty"));
    }
}
