//! A rate limiter with one token bucket per source address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use roundel_base::rate::TokenBucket;
use roundel_base::time::Time;

/// Maximum number of sources with their own bucket. Further sources share one.
const SOURCES_MAX: usize = 256;

/// Token buckets by source address.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    full: TokenBucket,
    /// The time of the first event.
    origin: Option<Instant>,
    /// The key `None` is the shared bucket.
    buckets: BTreeMap<Option<IpAddr>, TokenBucket>,
}

impl RateLimiter {
    /// Allows `burst` events at once, and then one in each `interval`.
    pub(crate) fn new(burst: u32, interval: Duration) -> Self {
        RateLimiter {
            full: TokenBucket::new(burst, interval),
            origin: None,
            buckets: BTreeMap::new(),
        }
    }

    /// Counts an event, unless its source is over its rate. An unknown source is `None`.
    ///
    /// # Errors
    /// The time at which the source may try again.
    pub(crate) fn admit(&mut self, now: Instant, source: Option<IpAddr>) -> Result<(), Instant> {
        let time = Time::ZERO + (now - *self.origin.get_or_insert(now));
        if !self.buckets.contains_key(&source) {
            self.buckets.retain(|_, it| it.full_at() > time);
        }
        let has_room = self.buckets.len() < SOURCES_MAX || self.buckets.contains_key(&source);
        let entry = self.buckets.entry(source.filter(|_| has_room));
        let bucket = entry.or_insert(self.full);
        let ready_at = now + bucket.ready_at().since(time);
        bucket.take(time).then_some(()).ok_or(ready_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_source_has_its_own_rate_and_the_table_is_bounded() {
        let (second, start) = (Duration::from_secs(1), Instant::now());
        let mut rate = RateLimiter::new(3, second);
        let mut count = |now, number: u32| {
            let source = Some(IpAddr::from(number.to_be_bytes()));
            (0..9).filter(|_| rate.admit(now, source).is_ok()).count()
        };
        assert_eq!([count(start, 1), count(start, 2)], [3, 3]);
        assert_eq!(count(start + second, 1), 1);
        let later = start + second * 9;
        let all: usize = (0..1_000).map(|number| count(later, number)).sum();
        assert_eq!(all, 3 * (SOURCES_MAX + 1));
    }
}
