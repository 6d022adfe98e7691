//! The hosts that a bridge of @Once sends beacons to: its configured servers, and for a limited
//! time the hosts that those servers list.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use tokio::task::JoinSet;
use tokio::time::Instant;

use roundel_base::limit;
use roundel_proto::zre::once::LISTED_TIME;

use super::PORT_WIDE;

/// Maximum length of a host name (RFC 1035 §2.3.4).
const HOST_BYTES_MAX: usize = 253;

#[derive(Debug, Default)]
struct Invitation {
    /// The IPv4 addresses of the host at its last lookup.
    addresses: BTreeSet<IpAddr>,
    /// None for a configured server.
    expires: Option<Instant>,
}

/// The invited hosts and their addresses.
#[derive(Debug)]
pub(super) struct Invitations {
    hosts: BTreeMap<String, Invitation>,
    /// At most one task, so that a slow name server delays no message and takes one thread.
    lookups: JoinSet<Vec<(String, BTreeSet<IpAddr>)>>,
}

impl Invitations {
    pub(super) fn new(servers: &[String]) -> Self {
        let invitation = |host: &String| (host.clone(), Invitation::default());
        Invitations {
            hosts: servers.iter().map(invitation).collect(),
            lookups: JoinSet::new(),
        }
    }

    /// Invites a host that a server has listed, or renews its invitation.
    pub(super) fn add(&mut self, now: Instant, host: String) {
        let expires = Some(now + LISTED_TIME);
        let listed = self.hosts.values().filter(|it| it.expires.is_some());
        let has_room = listed.count() < limit::ZRE_LIST_MAX;
        match self.hosts.get_mut(&host) {
            Some(known) => known.expires = known.expires.and(expires),
            None if has_room && host.len() <= HOST_BYTES_MAX => {
                self.hosts.entry(host).or_default().expires = expires;
            }
            None => {}
        }
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        let mut all = self.hosts.values();
        all.any(|it| it.addresses.contains(&address))
    }

    /// Returns whether an address is that of a configured server.
    pub(super) fn is_server(&self, address: IpAddr) -> bool {
        let mut servers = self.hosts.values().filter(|it| it.expires.is_none());
        servers.any(|it| it.addresses.contains(&address))
    }

    /// Returns the addresses of the invited hosts that are not `present`, and looks them up again.
    pub(super) fn absent(&mut self, now: Instant, present: &BTreeSet<IpAddr>) -> Vec<IpAddr> {
        self.hosts
            .retain(|_, it| it.expires.is_none_or(|at| at > now));
        let found = self.lookups.try_join_next().and_then(Result::ok);
        for (host, addresses) in found.into_iter().flatten() {
            if let Some(invitation) = self.hosts.get_mut(&host) {
                invitation.addresses = addresses;
            }
        }
        let (mut absent, mut names) = (Vec::new(), Vec::new());
        for (host, invitation) in &mut self.hosts {
            if let Ok(address) = host.parse() {
                invitation.addresses = BTreeSet::from([IpAddr::V4(address)]);
            } else if invitation.addresses.is_disjoint(present) {
                names.push(host.clone());
            }
            if invitation.addresses.is_disjoint(present) {
                absent.extend(&invitation.addresses);
            }
        }
        if !names.is_empty() && self.lookups.is_empty() {
            self.lookups.spawn(look_up(names));
        }
        absent
    }
}

async fn look_up(names: Vec<String>) -> Vec<(String, BTreeSet<IpAddr>)> {
    let mut found = Vec::new();
    for name in names {
        let addresses = tokio::net::lookup_host((name.clone(), PORT_WIDE)).await;
        let addresses = addresses.into_iter().flatten().map(|it| it.ip());
        found.push((name, addresses.filter(IpAddr::is_ipv4).collect()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_hosts_expire_and_configured_servers_do_not() {
        let [server, listed] = [1, 2].map(|last| IpAddr::from([192, 0, 2, last]));
        let mut invitations = Invitations::new(&[server.to_string()]);
        let (start, nobody) = (Instant::now(), BTreeSet::new());
        invitations.add(start, server.to_string());
        invitations.add(start, listed.to_string());
        assert_eq!(invitations.absent(start, &nobody), [server, listed]);
        assert!(invitations.is_server(server) && !invitations.is_server(listed));
        invitations.add(start + LISTED_TIME / 2, listed.to_string());
        let renewed = invitations.absent(start + LISTED_TIME, &[server].into());
        assert_eq!(renewed, [listed]);
        let expired = invitations.absent(start + LISTED_TIME * 2, &nobody);
        assert_eq!(expired, [server]);
    }
}
