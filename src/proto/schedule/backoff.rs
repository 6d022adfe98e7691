//! The backoff of a timer or trigger whose runs fail.
//!
//! A failure delays the next run by a second, and each further one doubles that, up to an hour. A
//! trigger on keys backs off for each key on its own. A run that was already due when the last
//! failure was counted belongs to the same burst, and does not count again.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::item::Key;
use roundel_base::rate;
use roundel_base::time::Time;

/// The wait after the first failure.
const WAIT_MIN: Duration = Duration::from_secs(1);
/// The longest wait. A key's failures are forgotten this long after its wait has ended.
const WAIT_MAX: Duration = Duration::from_secs(3_600);
/// Failures of different keys within this time count as one failure of their trigger.
const BURST_TIME: Duration = Duration::from_secs(5);
/// Keys of a trigger whose failures are remembered: as many as its queue holds.
const KEYS_MAX: usize = super::run::TRIGGER_RUNS_MAX;

/// A series of consecutive failures.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Streak {
    pub(super) failures: u32,
    /// No run begins before this.
    pub(super) until: Time,
    /// A run that was due before this belongs to the burst that was counted last.
    burst_end: Time,
}

impl Streak {
    fn count(&mut self, due: Time, burst_end: Time) {
        if due >= self.burst_end {
            self.failures = self.failures.saturating_add(1);
            self.burst_end = burst_end;
        }
    }

    fn fail(&mut self, now: Time, due: Time) {
        self.count(due, now);
        let waits = rate::Backoff::new(WAIT_MIN, WAIT_MAX);
        self.until = now + waits.after(self.failures.saturating_sub(1));
    }

    fn is_current(&self, now: Time) -> bool {
        now < self.until + WAIT_MAX
    }
}

/// The failure streaks of a rule and of its keys.
#[derive(Debug, Default)]
pub(super) struct Streaks {
    /// The streak over all runs. For a trigger on keys it is only reported, and delays nothing.
    overall: Streak,
    keys: BTreeMap<Key, Streak>,
}

impl Streaks {
    /// Records the failure of a run that became due at `due`.
    pub(super) fn fail(&mut self, now: Time, key: Option<&Key>, due: Time) {
        let Some(key) = key else {
            return self.overall.fail(now, due);
        };
        // A queue of changes that were all due at once must be reported too.
        self.overall.count(now, now + BURST_TIME);
        let known = self.keys.remove(key).filter(|it| it.is_current(now));
        if self.keys.len() >= KEYS_MAX {
            let soonest = self.keys.iter().min_by_key(|(_, streak)| streak.until);
            let soonest = soonest.map(|(key, _)| key.clone());
            self.keys.retain(|key, _| Some(key) != soonest.as_ref());
        }
        let mut streak = known.unwrap_or_default();
        streak.fail(now, due);
        self.keys.insert(key.clone(), streak);
    }

    /// Records a successful run.
    pub(super) fn succeed(&mut self, key: Option<&Key>) {
        self.overall = Streak::default();
        if let Some(key) = key {
            self.keys.remove(key);
        }
    }

    /// Returns the end of the backoff for a run with this key, or `None` if it may start now.
    pub(super) fn until(&self, now: Time, key: Option<&Key>) -> Option<Time> {
        let streak = key.map_or(Some(&self.overall), |key| self.keys.get(key));
        streak.map(|it| it.until).filter(|until| *until > now)
    }

    /// Returns the longest streak, of the rule or of one of its keys.
    pub(super) fn worst(&self, now: Time) -> Streak {
        let keys = self.keys.values().filter(|it| it.is_current(now));
        let all = keys.chain([&self.overall]).copied();
        all.max_by_key(|it| (it.failures, it.until))
            .unwrap_or_default()
    }
}
