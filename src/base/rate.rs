//! Limits on how often something happens, and the pauses between retries.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::pace::Pace;
use crate::time::Time;

/// A [`Pace`] for events that all cost the same.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    pace: Pace,
    interval: Duration,
}

impl TokenBucket {
    /// Allows `burst` events at once, at least one, and then one in each `interval`.
    pub const fn new(burst: u32, interval: Duration) -> Self {
        let pace = Pace::new(Time::ZERO, interval.saturating_mul(burst - 1));
        TokenBucket { pace, interval }
    }

    /// Counts an event, unless it is over the rate.
    pub fn take(&mut self, now: Time) -> bool {
        let is_ready = self.ready_at() <= now;
        if is_ready {
            self.pace.spend(now, self.interval);
        }
        is_ready
    }

    /// Returns the time from which the next event is allowed.
    pub fn ready_at(&self) -> Time {
        self.pace.ready_at()
    }

    /// Returns the time from which a whole burst is allowed again.
    pub fn full_at(&self) -> Time {
        self.pace.full_at()
    }
}

/// Limits the replies of each second, to one address and in total. The source of a datagram can be
/// forged, so without a limit a board could be made to flood another host.
#[derive(Debug, Default)]
pub struct ReplyCounter<const PER_ADDRESS_MAX: u32, const TOTAL_MAX: u32> {
    second: u64,
    total: u32,
    addresses: BTreeMap<SocketAddr, u32>,
}

impl<const PER_ADDRESS_MAX: u32, const TOTAL_MAX: u32> ReplyCounter<PER_ADDRESS_MAX, TOTAL_MAX> {
    /// Counts all of the replies, or none if they would exceed a limit.
    pub fn admit(&mut self, now: Time, to: SocketAddr, replies: u32) -> bool {
        let second = now.0 / 1_000_000;
        if second != self.second {
            (self.second, self.total) = (second, 0);
            self.addresses.clear();
        }
        let count = self.addresses.get(&to).unwrap_or(&0) + replies;
        let is_admitted = count <= PER_ADDRESS_MAX && self.total + replies <= TOTAL_MAX;
        if is_admitted {
            self.total += replies;
            self.addresses.insert(to, count);
        }
        is_admitted
    }
}

/// A pause that doubles with each failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pause: Duration,
    max: Duration,
}

impl Backoff {
    /// Begins with `pause`.
    pub const fn new(pause: Duration, max: Duration) -> Self {
        Backoff { pause, max }
    }

    /// Returns the pause after this many further failures.
    pub fn after(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures);
        self.pause.saturating_mul(factor).min(self.max)
    }

    /// Returns the current pause, and doubles the next one.
    pub fn advance(&mut self) -> Duration {
        let next = self.after(1);
        std::mem::replace(&mut self.pause, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn tokens_refill_one_at_a_time_up_to_the_burst() {
        let mut bucket = TokenBucket::new(3, SECOND);
        let mut count = |at: u32| {
            let now = Time::ZERO + SECOND * at;
            (0..9).filter(|_| bucket.take(now)).count()
        };
        assert_eq!([count(0), count(1), count(3), count(99)], [3, 1, 2, 3]);
        assert_eq!(bucket.ready_at(), Time::ZERO + SECOND * 100);
    }

    #[test]
    fn pause_doubles_up_to_its_limit() {
        let mut backoff = Backoff::new(SECOND, SECOND * 5);
        assert_eq!(backoff.after(u32::MAX), SECOND * 5);
        assert_eq!(
            [(); 5].map(|()| backoff.advance().as_secs()),
            [1, 2, 4, 5, 5]
        );
    }
}
