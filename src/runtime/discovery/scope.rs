//! The scopes of link-local IPv6 addresses (RFC 4007).
//!
//! Every link has the same prefix, so such an address needs the index of an interface. That index
//! means nothing on another machine. Boards therefore report their addresses without one, and each
//! machine adds its own.

use std::net::{IpAddr, SocketAddr};

use crate::interface::{self, Interface};

/// Returns whether an address is a link-local IPv6 one without a scope.
pub fn is_missing(address: SocketAddr) -> bool {
    matches!(address, SocketAddr::V6(it) if it.ip().is_unicast_link_local() && it.scope_id() == 0)
}

/// Returns the index of the address's interface, or 0 if it has no scope.
pub fn of(address: SocketAddr) -> u32 {
    match address {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(it) => it.scope_id(),
    }
}

/// Returns the address with this scope, or with none for 0. An IPv4 address stays as it is.
pub fn with(mut address: SocketAddr, index: u32) -> SocketAddr {
    if let SocketAddr::V6(it) = &mut address {
        it.set_scope_id(index);
    }
    address
}

/// Returns the index of the interface that has this address, if it is one of this machine's.
pub fn of_own(ip: IpAddr) -> Option<u32> {
    let mut interfaces = interface::list().unwrap_or_default().into_iter();
    let own = interfaces.find(|it| it.addresses.iter().any(|it| it.address == ip));
    own.map(|it| it.index)
}

/// Returns the interfaces that may lead to a link-local address. Those of containers and tunnels
/// count only if there is no other.
pub fn candidates() -> Vec<Interface> {
    let mut interfaces = interface::list().unwrap_or_default();
    let is_link_local = |ip| is_missing(SocketAddr::new(ip, 0));
    interfaces.retain(|it| it.running && it.addresses.iter().any(|it| is_link_local(it.address)));
    if interfaces.iter().any(|it| it.is_chosen(&[])) {
        interfaces.retain(|it| it.is_chosen(&[]));
    }
    interfaces
}

/// Adds a missing scope: that of the interface that has the address, or else `preferred`, or else
/// that of the only candidate. If there is none of these, the scope is still missing.
pub fn complete(address: SocketAddr, preferred: Option<u32>) -> SocketAddr {
    if !is_missing(address) {
        return address;
    }
    let only = || match &candidates()[..] {
        [only] => Some(only.index),
        _ => None,
    };
    let index = of_own(address.ip()).or(preferred).or_else(only);
    with(address, index.unwrap_or(0))
}
