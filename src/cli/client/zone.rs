//! Link-local IPv6 addresses as a user types and reads them: `[fe80::1%eth0]:38400`, or with
//! `%25eth0` in a URL (RFC 4007 §11, RFC 6874).

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::failure::Failure;
use crate::output::out::escaped;
use roundel_runtime::discovery::scope;
use roundel_runtime::interface::{self, Interface};

/// The interface on which this process last found a board at a link-local address, or 0. The
/// link-local addresses that a board reports are on its own link.
static LINK: AtomicU32 = AtomicU32::new(0);

/// Records the interface of a board that has accepted a connection.
pub(super) fn note_link(board: SocketAddr) {
    if scope::of(board) != 0 {
        LINK.store(scope::of(board), Ordering::Relaxed);
    }
}

/// Adds this machine's scope to an address that a board has reported.
pub(super) fn of_reported(address: SocketAddr) -> SocketAddr {
    let link = Some(LINK.load(Ordering::Relaxed)).filter(|it| *it != 0);
    scope::complete(address, link)
}

/// Gives an address the interface that `zone` names. Only a link-local address has one.
pub(super) fn apply(address: SocketAddr, zone: &str) -> Result<SocketAddr, Failure> {
    if !scope::is_missing(address) {
        return Ok(address);
    }
    let index = find(&interface::list().unwrap_or_default(), zone).ok_or_else(|| {
        let what = format!("this machine has no network interface '{}'", escaped(zone));
        Failure::usage(what, next_step(address))
    })?;
    Ok(scope::with(address, index))
}

/// Finds an interface by its name or index. The `25` of a URL is dropped only if that is needed,
/// because an index may begin with it too.
fn find(interfaces: &[Interface], zone: &str) -> Option<u32> {
    let named = |zone: &str| {
        let is_it = |it: &&Interface| it.name == zone || zone.parse() == Ok(it.index);
        interfaces.iter().find(is_it).map(|it| it.index)
    };
    named(zone).or_else(|| named(zone.strip_prefix("25")?))
}

/// Returns the failure for a link-local address whose interface is unknown.
pub(super) fn missing(address: SocketAddr) -> Failure {
    let what = format!(
        "{} is a link-local address, which needs the name of a network interface",
        address.ip()
    );
    Failure::usage(what, next_step(address))
}

fn next_step(address: SocketAddr) -> String {
    let candidates = scope::candidates().into_iter();
    let spell = |it: Interface| format!("[{}%{}]:{}", address.ip(), it.name, address.port());
    match Vec::from_iter(candidates.map(spell)).join(" or ") {
        list if list.is_empty() => {
            "connect this machine to the board's network, and turn IPv6 on; \
            `ip -6 address` must show an address that begins with fe80"
                .to_owned()
        }
        list => format!("use {list}; `roundel search` lists the boards with their interfaces"),
    }
}

/// Formats an address with the name of its interface.
pub(crate) fn display(address: SocketAddr) -> String {
    format_with(address, "%")
}

/// Formats an address as the host and port of a URL.
pub(crate) fn in_url(address: SocketAddr) -> String {
    format_with(address, "%25")
}

fn format_with(address: SocketAddr, separator: &str) -> String {
    let index = Some(scope::of(address)).filter(|it| *it != 0);
    let named = index.and_then(|index| {
        interface::list()
            .ok()?
            .into_iter()
            .find(|it| it.index == index)
    });
    match named {
        Some(it) => format!(
            "[{}{separator}{}]:{}",
            address.ip(),
            it.name,
            address.port()
        ),
        None => address.to_string(),
    }
}

/// Formats an address without its port, as the system's resolver reads it.
pub(crate) fn host(address: SocketAddr) -> String {
    match scope::of(address) {
        0 => address.ip().to_string(),
        index => format!("{}%{index}", address.ip()),
    }
}

/// Returns the value of a Host header, which has no scope (RFC 6874 §4).
pub(super) fn host_header(address: SocketAddr) -> String {
    scope::with(address, 0).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_is_a_name_or_an_index_with_or_without_the_escape_of_a_url() {
        let interfaces =
            [(2, "eth0"), (3, "25g"), (253, "eth0.7")].map(|(index, name)| Interface {
                index,
                name: name.to_owned(),
                up: true,
                running: true,
                multicast: true,
                loopback: false,
                addresses: Vec::new(),
            });
        for (zone, index) in [
            ("eth0", Some(2)),
            ("25eth0", Some(2)),
            ("2", Some(2)),
            ("252", Some(2)),
            ("253", Some(253)),
            ("25g", Some(3)),
            ("2525g", Some(3)),
            ("eth0.7", Some(253)),
            ("eth1", None),
            ("25", None),
            ("0", None),
        ] {
            assert_eq!(find(&interfaces, zone), index, "{zone}");
        }
    }

    #[test]
    fn host_header_has_no_scope() {
        let address = "[fe80::1%2]:38400".parse().unwrap();
        assert_eq!(host_header(address), "[fe80::1]:38400");
    }
}
