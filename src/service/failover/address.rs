//! Chooses the ring's address, and keeps it until the network changes or another device uses it.
//!
//! The serving board probes the top of its subnet, which routers hand out last or never. The card's
//! script `ring-address` sends the ARP packets (RFC 5227). It gets lines `MODE ADDRESS PEER...`,
//! and drops the address when they stop. It reports `ADDRESS free` or `ADDRESS taken`.
//!
//! | Mode | The script |
//! |---|---|
//! | `probe` | only tests the address |
//! | `serve` | holds it, even if one of the peers does |
//! | `yield` | holds it unless anyone else does |

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use roundel_base::call::Overview;
use roundel_base::pair::Front;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::ssdp::link::Prefix;

use super::setting::{Automatic, Chosen, ring_host};
use super::{BOARDS_MAX, Failover};
use crate::health::{Alert, AlertKind, Report, Subject};
use crate::setting::Setting;

/// An address is given up, or reported, once it has been unusable for this long.
const UNUSABLE_TIME_MAX: Duration = Duration::from_secs(30);
/// The highest addresses of a subnet are left to broadcasts, routers and access points.
const SKIPPED: u32 = 3;
const NO_ROUTER: &str = "The router is missing: this board has no address from it, so programs \
    may not reach the ring. Check that the router is on and connected. The ring waits for it, and \
    keeps its address.";

/// The search for an address.
#[derive(Default)]
pub(super) struct Search {
    /// The ring's address, and since when this board cannot use it.
    unusable: Option<(Ipv4Addr, Time)>,
    /// The number of candidates that were in use; `None` while there is no search.
    tried: Option<usize>,
}

/// Lists the addresses to try, from the top of the board's subnet or of its /24.
fn candidates(network: Prefix) -> Vec<Ipv4Addr> {
    let IpAddr::V4(own) = network.address else {
        return Vec::new();
    };
    let hosts = 0xff >> network.bits.clamp(24, 32).saturating_sub(24);
    let numbers = (2..=u32::saturating_sub(hosts, SKIPPED)).rev();
    numbers
        .map(|it| (u32::from(own) & !hosts | it).into())
        .collect()
}

impl Failover<'_> {
    /// Returns the IPv4 subnets that a card has got from a router. `None` if this is no card.
    pub(super) fn networks(&self) -> Option<Vec<Prefix>> {
        self.script_report()?;
        let mut networks = self.state.system.get()?.networks();
        networks.retain(|it| matches!(it.address, IpAddr::V4(own) if !own.is_link_local()));
        Some(networks)
    }

    pub(super) fn ring_address(&self) -> Option<Ipv4Addr> {
        ring_host(&self.state.program())?.parse().ok()
    }

    fn reports(&self, address: Ipv4Addr, state: &str) -> bool {
        self.script_report() == Some(format!("{address} {state}"))
    }

    /// Returns the line for the script if it has work, and the address to store if one was found.
    /// `may_choose`: this board serves, and has the ring's settings.
    pub(super) fn advance_address(
        &self,
        front: Front,
        overview: &Overview,
        may_choose: bool,
    ) -> Option<(String, Option<Automatic>)> {
        let (mut search, now) = (lock(&self.state.search), self.service.now().time);
        let before = std::mem::take(&mut *search);
        let mode = match front {
            Front::Serving => "serve",
            Front::Yielding if overview.cluster.is_some() => "yield",
            _ => return None,
        };
        let (networks, address, program) =
            (self.networks()?, self.ring_address(), self.state.program());
        let is_near = |it: &Ipv4Addr| networks.iter().any(|net| net.contains((*it).into()));
        let since = before
            .unusable
            .filter(|it| Some(it.0) == address)
            .map(|it| it.1);
        // During a search the script reports on the candidates.
        let is_replaced = since.is_some() && before.tried.is_some();
        let is_unusable = |it: &Ipv4Addr| is_replaced || !is_near(it) || self.reports(*it, "taken");
        let unusable = address.filter(|it| !networks.is_empty() && is_unusable(it));
        search.unusable = unusable.map(|it| (it, since.unwrap_or(now)));
        let is_needed = match address {
            Some(_) => search
                .unusable
                .is_some_and(|it| now.since(it.1) >= UNUSABLE_TIME_MAX),
            None => overview.members.len() > 1,
        };
        let others = overview.members.iter().filter(|it| it.id != overview.id);
        let peers = others.filter_map(|it| it.endpoint.filter(|it| it.is_ipv4()));
        let peers = String::from_iter(peers.take(BOARDS_MAX).map(|it| format!(" {}", it.ip())));
        if !(is_needed && may_choose) || Chosen::get(&program, "").is_some() {
            return Some((format!("{mode} {}{peers}", address?), None));
        }
        // The old network may be back.
        let previous = Automatic::get(&program, "").and_then(|it| it.previous);
        let mut all = Vec::from_iter(previous.filter(is_near));
        let own = networks
            .iter()
            .min_by_key(|it| it.address != overview.endpoint.ip());
        all.extend(own.into_iter().flat_map(|it| candidates(*it)));
        all.retain(|it| Some(*it) != address);
        let tried = before.tried.unwrap_or(0);
        let tried =
            tried + usize::from(all.get(tried).is_some_and(|it| self.reports(*it, "taken")));
        let Some(&candidate) = all.get(tried) else {
            // The upkeep stays awake until a router appears, or an address becomes free.
            return Some((super::OFF.to_owned(), None));
        };
        search.tried = Some(tried);
        let previous = previous.filter(|it| *it != candidate).or(address);
        let found = self
            .reports(candidate, "free")
            .then(|| Automatic::new(candidate, previous));
        Some((format!("probe {candidate}{peers}"), found))
    }

    /// Returns the problem of an address that this board should take, and cannot replace.
    pub(crate) fn unusable_address(&self) -> Option<String> {
        let (search, now) = (lock(&self.state.search), self.service.now().time);
        let is_lasting = |it: &(_, Time)| now.since(it.1) >= UNUSABLE_TIME_MAX;
        let (address, _) = search.unusable.filter(is_lasting)?;
        Chosen::get(&self.state.program(), "")?;
        Some(format!(
            "No board can take the ring's address {address}: another device has it, or it is not \
             in this network. Let the ring choose one with `roundel nodes --address auto`. It then \
             reports the new one."
        ))
    }

    /// Returns whether a ring that has had a router is without one.
    fn lacks_router(&self) -> bool {
        self.ring_address().is_some_and(|it| !it.is_link_local())
            && self.networks().is_some_and(|it| it.is_empty())
    }

    /// Adds the alerts of an address that has changed, or that this board cannot take.
    pub(crate) fn add_alerts(&self, report: &mut Report) {
        let program = self.state.program();
        let own = Automatic::get(&program, "").filter(|_| Chosen::get(&program, "").is_none());
        let changed = own.and_then(|it| {
            let text = format!(
                "The ring's address has changed from {} to {}. The network is new, or another \
                 device has taken the old address. Enter the new one in each backup program and \
                 drive that has another, or it fails. Then run `roundel nodes --address auto`.",
                it.previous?, it.address
            );
            // Each new address needs a notification of its own.
            Some((format!("address {}", it.address), text))
        });
        let unusable = self.unusable_address().map(|it| ("address".into(), it));
        let alert = |(key, text)| Alert::new(AlertKind::RingAddress, Subject::Ring, key, text);
        report
            .alerts
            .extend(changed.into_iter().chain(unusable).map(alert));
        if self.lacks_router() {
            let (key, text) = (crate::health::NO_ROUTER_KEY.into(), NO_ROUTER.into());
            report
                .alerts
                .insert(0, Alert::new(AlertKind::Network, Subject::Ring, key, text));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_are_hosts_of_the_subnet_from_its_top() {
        for (bits, ends) in [
            (8, Some((252, 2))),
            (24, Some((252, 2))),
            (28, Some((44, 34))),
            (30, None),
            (32, None),
        ] {
            let network = Prefix {
                address: [10, 1, 2, 35].into(),
                bits,
            };
            let all = candidates(network);
            assert!(all.iter().all(|it| network.contains((*it).into())));
            let found = all.first().zip(all.last());
            assert_eq!(found.map(|it| (it.0.octets()[3], it.1.octets()[3])), ends);
        }
    }
}
