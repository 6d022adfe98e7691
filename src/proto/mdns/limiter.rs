//! Limits on mDNS replies, so that a board can neither flood its link nor be used to send traffic
//! to another network. Source: RFC 6762 §5.5, §6 and §11.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_wire::mdns::Record;

/// Unicast replies to one address in a second: a resolver needs a few for each lookup.
pub(super) const REPLIES_PER_SOURCE_MAX: u32 = 32;
/// Unicast replies in a second to all addresses, which can be forged.
pub(super) const REPLIES_MAX: u32 = 256;
/// A record is multicast on a link at most once in this time (§6).
const MULTICAST_INTERVAL: Duration = Duration::from_secs(1);
/// The same in reply to a probe, whose sender waits only 750 ms (§6).
const DEFENCE_INTERVAL: Duration = Duration::from_millis(250);

/// The replies of the last second.
#[derive(Debug, Default)]
pub(super) struct Limiter {
    second: u64,
    total: u32,
    sources: BTreeMap<IpAddr, u32>,
    /// The link, record and time of each multicast answer. Only this board's records get here.
    multicast: Vec<(u32, Record, Time)>,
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

    /// Notes a multicast answer, or returns false if the link has just received it.
    pub(super) fn admit_multicast(
        &mut self,
        now: Time,
        link: u32,
        record: &Record,
        is_probe: bool,
    ) -> bool {
        self.multicast
            .retain(|(.., at)| now.since(*at) < MULTICAST_INTERVAL);
        let interval = if is_probe {
            DEFENCE_INTERVAL
        } else {
            MULTICAST_INTERVAL
        };
        let mut sent = self.multicast.iter();
        let is_recent =
            sent.any(|(on, it, at)| *on == link && it == record && now.since(*at) < interval);
        if !is_recent {
            self.multicast.push((link, record.clone(), now));
        }
        !is_recent
    }
}
