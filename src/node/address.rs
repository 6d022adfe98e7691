//! Chooses the address that a board advertises, among those of its interfaces.
//!
//! The choice does not depend on the current address. So the LAN's address returns after an outage,
//! during which that of a VPN or a container bridge may have been the only one.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use roundel_base::sync::read_lock;
use roundel_runtime::interface::{self, InterfaceAddress};

/// Hints cause a new choice at most this often.
const REVIEW_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl Node {
    /// Chooses again after a hint, which may have come over another interface.
    pub(super) fn review_address(&mut self) {
        if Instant::now() >= self.address_check_at {
            self.address_check_at = Instant::now() + REVIEW_INTERVAL_MIN;
            let discovery = read_lock(&self.discovery).clone();
            self.choose_address(&discovery.map(|it| it.addresses()).unwrap_or_default());
        }
    }

    /// Advertises the best of discovery's addresses, unless the configuration names one.
    pub(super) fn choose_address(&mut self, addresses: &[InterfaceAddress]) {
        if self.config.bind_addr.is_some() {
            return;
        }
        let (mut with_peers, mut with_router) = (Vec::new(), Vec::new());
        if addresses.iter().any(|it| it.index != addresses[0].index) {
            let discovery = read_lock(&self.discovery).clone();
            let heard = discovery.iter().flat_map(|it| it.heard());
            let peers = heard.filter(|it| it.cluster == self.config.cluster && !it.farewell);
            with_peers.extend(peers.map(|it| it.interface));
            with_router = interface::with_default_route();
        }
        let best = best(addresses, &with_peers, &with_router);
        if let Some(best) = best.filter(|best| best.address != self.info.endpoint.ip()) {
            let endpoint = SocketAddr::new(best.address, self.info.endpoint.port());
            self.info.endpoint = endpoint;
            tracing::info!(%endpoint, interface = %best.name, "advertising this address");
            self.handle.set_endpoint(endpoint);
        }
    }
}

/// Returns the address with the widest reach. Among equal ones, prefers an interface on which
/// boards of the cluster were discovered, then one with a router, then the kernel's first.
fn best<'a>(
    addresses: &'a [InterfaceAddress],
    with_peers: &[u32],
    with_router: &[String],
) -> Option<&'a InterfaceAddress> {
    addresses.iter().min_by_key(|it| {
        let lacks = (
            !with_peers.contains(&it.index),
            !with_router.contains(&it.name),
        );
        (reach_rank(it.address), lacks, it.index)
    })
}

/// Ranks an address by its reach; lower is better. Boards advertise IPv4 where there is any, and a
/// link-local address only if they have no other.
fn reach_rank(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(v4) if !v4.is_link_local() => 0,
        IpAddr::V6(v6) if !v6.is_unicast_link_local() => 1,
        IpAddr::V4(_) => 2,
        IpAddr::V6(_) => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_decide_before_the_router_and_the_order_of_interfaces() {
        let addresses = [(2, "podman0"), (3, "wan0"), (4, "eth0")].map(|(index, name)| {
            let (name, address) = (name.to_owned(), [10, index as u8, 0, 1].into());
            InterfaceAddress {
                index,
                name,
                address,
            }
        });
        let chosen =
            |peers: &[u32], router: &[String]| best(&addresses, peers, router).unwrap().index;
        assert_eq!(chosen(&[], &[]), 2);
        assert_eq!(chosen(&[], &["wan0".into()]), 3);
        assert_eq!(chosen(&[4], &["wan0".into()]), 4);
        assert_eq!(chosen(&[2, 4], &["eth0".into()]), 4);
    }
}
