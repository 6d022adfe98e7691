//! A token bucket in virtual time, on which all limits of a rate are built.

use std::time::Duration;

use crate::time::Time;

/// Spreads units, such as bytes, over time.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The time by which the units so far would have passed at the rate.
    paid_until: Time,
    /// Units that take this long at the rate may pass at once.
    burst: Duration,
}

impl Pace {
    /// Creates a pace that allows a burst at once.
    pub const fn new(now: Time, burst: Duration) -> Self {
        let paid_until = now;
        Pace { paid_until, burst }
    }

    /// Counts units that have passed.
    pub fn add(&mut self, now: Time, units: usize, per_second: u64) {
        let time = Duration::from_micros(units as u64 * 1_000_000 / per_second.max(1));
        self.spend(now, time);
    }

    /// Counts something that takes `time` at the rate.
    pub fn spend(&mut self, now: Time, time: Duration) {
        self.paid_until = self.paid_until.max(now) + time;
    }

    /// Returns the time from which a whole burst may pass again.
    pub fn full_at(&self) -> Time {
        self.paid_until
    }

    /// Returns the time from which more may pass.
    pub fn ready_at(&self) -> Time {
        Time((self.paid_until.0).saturating_sub(self.burst.as_micros() as u64))
    }
}
