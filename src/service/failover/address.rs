//! Chooses the ring's address, and keeps it until the network changes or another device uses it.
//!
//! The serving board probes the top of its subnet, which routers hand out last or never. The card's
//! script `ring-address` sends the ARP packets (RFC 5227). It gets lines `MODE ADDRESS PEER...`,
//! and drops the address when they stop. It reports `ADDRESS free` or `ADDRESS taken`.
//!
//! A board that has lost the address's network first offers the address to a peer. If the ring has
//! to move to another network, it returns once the old one is back, unless the owner has confirmed.
//!
//! | Mode | The script |
//! |---|---|
//! | `probe` | only tests the address |
//! | `serve` | holds it, even if one of the peers does |
//! | `yield` | holds it unless anyone else does |

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use roundel_base::call::Overview;
use roundel_base::id::Id;
use roundel_base::pair::Front;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::ssdp::link::Prefix;

use super::setting::{Automatic, Chosen, Holder, ring_host};
use super::{BOARDS_MAX, Failover};
use crate::Topic;
use crate::health::Report;
use crate::setting::Setting;
use roundel_base::health::Network;

/// An address is given up, or reported, once it has been unusable for this long.
const UNUSABLE_TIME_MAX: Duration = Duration::from_secs(30);
/// The highest addresses of a subnet are left to broadcasts, routers and access points.
const SKIPPED: u32 = 3;
/// An address that the ring has chosen is reported after this time, since it is usually replaced.
const UNHELD_TIME_MAX: Duration = Duration::from_secs(60);

/// A board that is alone skips up to this many more, so that it is unlikely to take the address of
/// another ring that is switched off.
const SKIPPED_ALONE_MAX: u8 = 16;

/// The search for an address.
#[derive(Default)]
pub(super) struct Search {
    /// The ring's address, and since when this board cannot use it.
    unusable: Option<(Ipv4Addr, Time)>,
    /// The ring's address, and since when this board should hold it but does not.
    unheld: Option<(Ipv4Addr, Time)>,
    /// This board has offered the unusable address to its peers.
    has_offered: bool,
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
    /// Returns the connected IPv4 subnets that a card has got from a router. `None` if this is no
    /// card.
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
    /// `may_choose`: this board serves, and has the ring's settings. `is_wanted`: a ring without an
    /// address should get one.
    // Long function: the steps of the search share its inputs.
    pub(super) fn advance_address(
        &self,
        front: Front,
        overview: &Overview,
        may_choose: bool,
        is_wanted: bool,
    ) -> Option<(String, Option<Automatic>)> {
        let (mut search, now) = (lock(&self.state.search), self.service.now().time);
        let before = std::mem::take(&mut *search);
        let unheld = self
            .ring_address()
            .filter(|it| front == Front::Serving && self.lacks(*it));
        search.unheld =
            unheld.map(|it| before.unheld.filter(|old| old.0 == it).unwrap_or((it, now)));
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
        search.has_offered = before.has_offered && search.unusable.is_some();
        let is_needed = match address {
            Some(_) => search
                .unusable
                .is_some_and(|it| now.since(it.1) >= UNUSABLE_TIME_MAX),
            None => is_wanted,
        };
        let others = overview.members.iter().filter(|it| it.id != overview.id);
        let peers = others.filter_map(|it| it.endpoint.filter(|it| it.is_ipv4()));
        let peers = String::from_iter(peers.take(BOARDS_MAX).map(|it| format!(" {}", it.ip())));
        let may_choose = may_choose && Chosen::get(&program, "").is_none();
        let previous = Automatic::get(&program, "").and_then(|it| it.previous);
        let network_of = |it: Ipv4Addr| networks.iter().position(|net| net.contains(it.into()));
        if !(is_needed && may_choose) {
            let [old, new] = [previous, address].map(|it| it.and_then(network_of));
            let is_back = may_choose && old.is_some() && new.is_some() && old != new;
            let restored = previous
                .filter(|_| is_back)
                .map(|it| Automatic::new(it, None));
            return Some((format!("{mode} {}{peers}", address?), restored));
        }
        // The old network may be back.
        let mut all = Vec::from_iter(previous.filter(is_near));
        let own = networks.get(address.and_then(network_of).unwrap_or(0));
        let mut hosts = own.map(|it| candidates(*it)).unwrap_or_default();
        if overview.members.len() == 1 && !hosts.is_empty() {
            let skipped = 1 + overview.cluster.as_ref()?.id.0[0] % SKIPPED_ALONE_MAX;
            let count = usize::from(skipped) % hosts.len();
            hosts.rotate_left(count);
        }
        all.extend(hosts);
        all.retain(|it| Some(*it) != address);
        let tried = before.tried.unwrap_or(0);
        let tried =
            tried + usize::from(all.get(tried).is_some_and(|it| self.reports(*it, "taken")));
        let Some(&candidate) = all.get(tried) else {
            // The upkeep stays awake until a router appears, or an address becomes free.
            return Some((super::OFF.to_owned(), None));
        };
        search.tried = Some(tried);
        let previous = previous.or(address).filter(|it| *it != candidate);
        let found = self
            .reports(candidate, "free")
            .then(|| Automatic::new(candidate, previous));
        Some((format!("probe {candidate}{peers}"), found))
    }

    /// Returns whether this board is connected to the network of the ring's address.
    pub(super) fn reaches_address(&self) -> bool {
        let both = self.networks().zip(self.ring_address());
        both.is_some_and(|(all, address)| all.iter().any(|it| it.contains(address.into())))
    }

    /// Makes a peer the holder if that reaches the address's network, and this board has lost it.
    pub(super) async fn offer_address(&self, overview: &Overview) {
        let is_due = |it: &Search| it.unusable.is_some() && !it.has_offered;
        if !is_due(&lock(&self.state.search)) || self.reaches_address() {
            return;
        }
        let answers = self
            .ask_members(overview, Topic::Address.request(&[]).into())
            .await;
        let peer = answers
            .iter()
            .find_map(|it| serde_json::from_slice::<Option<Id>>(it).ok()?);
        if peer.is_some() && self.store(peer.map(Holder)).await.is_ok() {
            // Once is enough: a peer that the election passes over must not cause a write each
            // time.
            lock(&self.state.search).has_offered = true;
        }
    }

    /// Returns whether the ring's address is known not to be on this board.
    fn lacks(&self, address: Ipv4Addr) -> bool {
        match self.script_report().and(self.state.system.get()) {
            Some(system) => !system
                .holds(address)
                .unwrap_or(self.reports(address, "free")),
            // Only a card takes an address, unless the owner manages it.
            None => Chosen::get(&self.state.program(), "").is_none(),
        }
    }

    /// Returns the problem of an address that this board should hold and does not, for any reason.
    fn unheld_address(&self) -> Option<Network> {
        let (address, since) = lock(&self.state.search).unheld?;
        let is_chosen = Chosen::get(&self.state.program(), "").is_some();
        let time_max = if is_chosen {
            UNUSABLE_TIME_MAX
        } else {
            UNHELD_TIME_MAX
        };
        let is_lasting = self.service.now().time.since(since) >= time_max;
        (is_lasting && self.lacks(address)).then_some(Network::AddressUnheld { address, is_chosen })
    }

    /// Returns whether a ring that has had a router is without one.
    fn lacks_router(&self) -> bool {
        self.ring_address().is_some_and(|it| !it.is_link_local())
            && self.networks().is_some_and(|it| it.is_empty())
    }

    /// Returns the problem of the ring's address that only the board which should hold it can see.
    pub(crate) fn problem_of_holder(&self) -> Option<Network> {
        self.unheld_address().filter(|_| !self.lacks_router())
    }

    /// Adds the problems of a missing router, and of an address that has changed or is not held.
    pub(crate) fn add_problems(&self, report: &mut Report) {
        let program = self.state.program();
        let own = Automatic::get(&program, "").filter(|_| Chosen::get(&program, "").is_none());
        let changed = own.and_then(|it| {
            Some(Network::AddressChanged {
                from: it.previous?,
                to: it.address,
            })
        });
        report.add_all(self.lacks_router().then_some(Network::NoRouter));
        report.add_all(changed.into_iter().chain(self.problem_of_holder()));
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
