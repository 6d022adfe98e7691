//! Limits on unicast mDNS replies, so that a board cannot be used to flood another host.

use std::collections::BTreeMap;
use std::net::IpAddr;

use roundel_base::time::Time;

/// The limit on unicast replies to one address per second. A resolver needs a few for each lookup.
pub(super) const REPLIES_PER_SOURCE_MAX: u32 = 32;
/// The limit on all unicast replies per second, because source addresses can be forged.
pub(super) const REPLIES_MAX: u32 = 256;

/// The reply counts of the current second.
#[derive(Debug, Default)]
pub(super) struct Limiter {
    second: u64,
    total: u32,
    sources: BTreeMap<IpAddr, u32>,
}

impl Limiter {
    /// Counts a unicast reply, or returns false if it exceeds a limit.
    pub(super) fn admit_unicast(&mut self, now: Time, to: IpAddr) -> bool {
        let second = now.0 / 1_000_000;
        if second != self.second {
            (self.second, self.total) = (second, 0);
            self.sources.clear();
        }
        let used = self.sources.get(&to).copied().unwrap_or_default();
        let is_admitted = used < REPLIES_PER_SOURCE_MAX && self.total < REPLIES_MAX;
        if is_admitted {
            self.total += 1;
            self.sources.insert(to, used + 1);
        }
        is_admitted
    }
}
