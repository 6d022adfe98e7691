//! Admission of HTTPU requests: unauthenticated clients must be on one of this board's links, and
//! are rate-limited per source and in total.
//!
//! The source of a datagram can be spoofed, so without a limit a board could be made to flood a
//! victim. The node supplies the on-link prefixes whenever an interface changes.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_proto::ssdp::link::Prefix;

use crate::reception::MemberSource;

/// A rate limiter with a one-second window. The total limit also bounds the size of its table.
pub struct Gate {
    is_member: MemberSource,
    on_link: Vec<Prefix>,
    window_start: Instant,
    by_source: HashMap<IpAddr, u32>,
    total: u32,
}

impl Gate {
    /// Creates a gate that admits only loopback and members of the ring until [`Gate::set_on_link`]
    /// is called.
    pub fn new(is_member: MemberSource) -> Self {
        Gate {
            is_member,
            on_link: Vec::new(),
            window_start: Instant::now(),
            by_source: HashMap::new(),
            total: 0,
        }
    }

    /// Sets the prefixes of this board's links. Call it after each change.
    pub fn set_on_link(&mut self, prefixes: Vec<Prefix>) {
        self.on_link = prefixes;
    }

    /// Counts a datagram from `source`, received at `now`, and returns whether to serve it.
    pub fn admit(&mut self, now: Instant, source: IpAddr) -> bool {
        // Check before canonicalising: Linux drops 127.0.0.1 and ::1 from the network, but not the
        // IPv4-mapped form. A member's address can be spoofed too, so it is counted.
        if source.is_loopback() {
            return true;
        }
        let source = source.to_canonical();
        let on_link = self.on_link.iter().any(|prefix| prefix.contains(source));
        if !on_link && !(self.is_member)(source) {
            return false;
        }
        if now.duration_since(self.window_start) >= Duration::from_secs(1) {
            self.window_start = now;
            self.by_source.clear();
            self.total = 0;
        }
        if self.total >= limit::HTTPU_ANSWERS_MAX {
            return false;
        }
        let of_source = self.by_source.entry(source).or_default();
        if *of_source >= limit::HTTPU_ANSWERS_PER_SOURCE_MAX {
            return false;
        }
        *of_source += 1;
        self.total += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    fn address(last: u8) -> IpAddr {
        Ipv4Addr::new(192, 0, 2, last).into()
    }

    #[test]
    fn rate_is_limited_per_source_and_in_total() {
        let mut gate = Gate::new(Arc::new(|source| source == address(200)));
        gate.set_on_link(vec![Prefix {
            address: address(9),
            bits: 24,
        }]);
        let start = Instant::now();
        let admitted = |gate: &mut Gate, last: u8, now| {
            (0..2_000)
                .filter(|_| gate.admit(now, address(last)))
                .count()
        };
        assert_eq!(admitted(&mut gate, 1, start), 128);
        let others: usize = (2..20).map(|last| admitted(&mut gate, last, start)).sum();
        assert_eq!(others, 1_024 - 128);
        assert!(gate.by_source.len() <= 20);
        let next = start + Duration::from_secs(1);
        assert_eq!(
            admitted(&mut gate, 200, next),
            128,
            "a member's address can be forged"
        );
        assert_eq!(admitted(&mut gate, 1, next), 128);
    }

    #[test]
    fn off_link_sources_are_refused_unless_members() {
        let far = IpAddr::from(Ipv4Addr::new(198, 51, 100, 1));
        let mapped = IpAddr::from(Ipv4Addr::new(192, 0, 2, 1).to_ipv6_mapped());
        let mut gate = Gate::new(Arc::new(|source| source == address(200)));
        let now = Instant::now();
        assert!(!gate.admit(now, address(1)), "no link is known yet");
        gate.set_on_link(vec![Prefix {
            address: address(9),
            bits: 25,
        }]);
        assert!(gate.admit(now, address(1)) && gate.admit(now, mapped));
        assert!(!gate.admit(now, far) && !gate.admit(now, address(130)));
        assert!(gate.admit(now, address(200)), "a member beyond a router");
        assert!(gate.admit(now, Ipv4Addr::LOCALHOST.into()));
        let forged = Ipv4Addr::LOCALHOST.to_ipv6_mapped();
        assert!(!gate.admit(now, forged.into()), "it came off a wire");
        gate.set_on_link(vec![]);
        assert!(!gate.admit(now, address(1)), "the link is gone");
    }
}
