//! Rate limits on attempts at passwords and codes: a burst, then one per interval, both per source
//! and in total.
//!
//! A source is an IPv4 address or an IPv6 /64, because one host has 2^64 addresses.
//!
//! Unauthenticated clients cannot lock out the owner. A source's first attempt and its further ones
//! use separate shared buckets, so a persistent guesser does not affect a new source. Loopback and
//! the sources from which the owner has logged in use no shared bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::time::Duration;

use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_base::rate::TokenBucket;
use roundel_base::time::Time;

/// The per-source and shared token buckets.
#[derive(Debug, Default)]
pub struct Attempts {
    buckets: BTreeMap<IpAddr, TokenBucket>,
    first: Option<TokenBucket>,
    further: Option<TokenBucket>,
    /// The sources from which the owner has logged in.
    owner_sources: BTreeSet<IpAddr>,
}

const PER_SOURCE: TokenBucket = TokenBucket::new(
    limit::OWNER_ATTEMPTS_PER_SOURCE_MAX,
    limit::OWNER_ATTEMPT_INTERVAL_PER_SOURCE,
);
/// Each of the two shared buckets, for first and for further attempts.
const SHARED: TokenBucket = TokenBucket::new(
    limit::OWNER_ATTEMPTS_MAX,
    limit::OWNER_ATTEMPT_INTERVAL.saturating_mul(2),
);

impl Attempts {
    /// Consumes one attempt.
    ///
    /// # Errors
    /// The time to wait for the next attempt. Nothing was consumed.
    pub fn take(&mut self, now: Time, source: IpAddr) -> Result<(), Duration> {
        let source = network(source);
        let mut own = self.buckets.get(&source).copied().unwrap_or(PER_SOURCE);
        let shared = match own.full_at() > now {
            _ if source.is_loopback() || self.owner_sources.contains(&source) => None,
            true => Some(self.further.get_or_insert(SHARED)),
            false => Some(self.first.get_or_insert(SHARED)),
        };
        let ready_at = shared.as_ref().map_or(now, |it| it.ready_at());
        let wait = own.ready_at().max(ready_at).since(now);
        if !wait.is_zero() {
            return Err(wait);
        }
        for bucket in shared.into_iter().chain([&mut own]) {
            bucket.take(now);
        }
        self.buckets.insert(source, own);
        if self.buckets.len() > limit::OWNER_SOURCES_MAX {
            self.buckets.retain(|_, it| it.full_at() > now);
        }
        if self.buckets.len() > limit::OWNER_SOURCES_MAX {
            // Too many active sources. Evict one; the shared buckets still limit them.
            let soonest = self.buckets.iter().min_by_key(|(_, it)| it.full_at());
            if let Some(source) = soonest.map(|(source, _)| *source) {
                self.buckets.remove(&source);
            }
        }
        Ok(())
    }

    /// Resets the bucket of a source that has proved the password, and exempts it from the shared
    /// buckets.
    pub fn record_login(&mut self, source: IpAddr) {
        let source = network(source);
        self.buckets.remove(&source);
        if self.owner_sources.len() >= limit::OWNER_SESSIONS_MAX {
            self.owner_sources.pop_first();
        }
        self.owner_sources.insert(source);
    }
}

fn network(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V6(v6) if !v6.is_loopback() => {
            Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX)).into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_allowed(attempts: &mut Attempts, seconds: u64, source: &str) -> usize {
        let now = Time::ZERO + Duration::from_secs(seconds);
        let source = source.parse().unwrap();
        (0..100)
            .filter(|_| attempts.take(now, source).is_ok())
            .count()
    }

    #[test]
    fn source_gets_a_burst_then_one_per_interval() {
        let mut attempts = Attempts::default();
        assert_eq!(count_allowed(&mut attempts, 0, "192.0.2.1"), 5);
        assert_eq!(count_allowed(&mut attempts, 19, "192.0.2.1"), 0);
        assert_eq!(count_allowed(&mut attempts, 20, "192.0.2.1"), 1);
        let now = Time::ZERO + Duration::from_secs(20);
        let wait = attempts.take(now, "192.0.2.1".parse().unwrap());
        assert_eq!(wait, Err(Duration::from_secs(20)));
        assert_eq!(count_allowed(&mut attempts, 1_000, "192.0.2.1"), 5);
    }

    #[test]
    fn remote_sources_share_a_bucket_and_loopback_is_exempt() {
        let mut attempts = Attempts::default();
        let sources = (1..50).map(|last| format!("192.0.2.{last}"));
        let all: usize = sources.map(|it| count_allowed(&mut attempts, 0, &it)).sum();
        assert_eq!(all, 10 + 10, "first attempts, and further ones");
        assert_eq!(count_allowed(&mut attempts, 0, "127.0.0.1"), 5);
        assert_eq!(count_allowed(&mut attempts, 10, "192.0.2.99"), 2);
    }

    #[test]
    fn persistent_guesser_cannot_lock_out_the_owner() {
        let mut attempts = Attempts::default();
        for seconds in 0..600 {
            for last in 1..4 {
                count_allowed(&mut attempts, seconds, &format!("192.0.2.{last}"));
            }
        }
        let (phone, now) = ("192.0.2.50", 600);
        assert!(
            count_allowed(&mut attempts, now, phone) >= 1,
            "a new device"
        );
        attempts.record_login(phone.parse().unwrap());
        assert_eq!(
            count_allowed(&mut attempts, now, phone),
            5,
            "one that is known"
        );
    }

    #[test]
    fn addresses_of_one_ipv6_network_are_one_source() {
        let mut attempts = Attempts::default();
        assert_eq!(count_allowed(&mut attempts, 0, "2001:db8::1"), 5);
        assert_eq!(count_allowed(&mut attempts, 0, "2001:db8::ffff:1"), 0);
        assert_eq!(count_allowed(&mut attempts, 0, "2001:db8:0:1::1"), 5);
    }

    #[test]
    fn sources_are_bounded() {
        let mut attempts = Attempts::default();
        for number in 0..2_000u64 {
            // As fast as the shared bucket allows.
            let now = Time::ZERO + Duration::from_secs(5 * number);
            let [high, low] = (number as u16).to_be_bytes();
            let source = IpAddr::from([10, 0, high, low]);
            for _ in 0..5 {
                let _ = attempts.take(now, source);
            }
            assert!(attempts.buckets.len() <= limit::OWNER_SOURCES_MAX);
        }
    }
}
