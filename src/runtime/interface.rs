//! Lists the host's network interfaces, selects those that discovery uses, and watches for changes.
//!
//! This module opens no UDP socket and sends nothing. Netlink is only a trigger: after any message,
//! even a lost one, the interfaces are read again and compared. Source: rtnetlink(7),
//! getifaddrs(3).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::net::if_::{InterfaceFlags, if_nametoindex};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, SockaddrStorage, bind,
    recv, socket,
};
use tokio::io::unix::AsyncFd;

use roundel_proto::ssdp::link::{Group, LinkKey, Prefix};

/// Name prefixes of the interfaces of containers, container bridges, tunnels and virtual machines.
/// Discovery uses these only if they are configured by name.
const SKIPPED_PREFIXES: [&str; 6] = ["docker", "veth", "br-", "tun", "tap", "virbr"];

/// The end of the label of the ring's address, which moves between boards and is none's own.
const RING_LABEL: &str = ":ring";

/// A network interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The kernel's interface index.
    pub index: u32,
    /// The interface's name, such as `eth0`.
    pub name: String,
    /// The interface is administratively up.
    pub up: bool,
    /// The interface has a carrier.
    pub running: bool,
    /// The interface reports multicast support. Loopback supports multicast without reporting it.
    pub multicast: bool,
    /// This is the loopback interface.
    pub loopback: bool,
    /// Usable addresses, each with its prefix length, in the kernel's order.
    pub addresses: Vec<Prefix>,
}

/// An address that discovery uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InterfaceAddress {
    /// The kernel's index of the interface.
    pub index: u32,
    /// The interface's name.
    pub name: String,
    /// The IP address on that interface.
    pub address: IpAddr,
}

/// Reads the interfaces.
///
/// # Errors
/// Fails only if the kernel is out of memory or file descriptors.
pub fn list() -> io::Result<Vec<Interface>> {
    let unusable = unusable_addresses();
    let mut found: BTreeMap<u32, Interface> = BTreeMap::new();
    for entry in nix::ifaddrs::getifaddrs()? {
        // An interface that was removed in the meantime has no index.
        let Ok(index) = if_nametoindex(entry.interface_name.as_str()) else {
            continue;
        };
        let interface = found.entry(index).or_insert_with(|| Interface {
            index,
            name: strip_label(&entry.interface_name).to_owned(),
            up: entry.flags.contains(InterfaceFlags::IFF_UP),
            running: entry.flags.contains(InterfaceFlags::IFF_RUNNING),
            multicast: entry.flags.contains(InterfaceFlags::IFF_MULTICAST),
            loopback: entry.flags.contains(InterfaceFlags::IFF_LOOPBACK),
            addresses: Vec::new(),
        });
        let Some(address) = entry.address.as_ref().and_then(ip) else {
            continue;
        };
        let mask = entry.netmask.as_ref().and_then(ip);
        let bits = match mask {
            Some(IpAddr::V4(mask)) => u32::from(mask).count_ones() as u8,
            Some(IpAddr::V6(mask)) => u128::from(mask).count_ones() as u8,
            None if address.is_ipv4() => 32,
            None => 128,
        };
        if !unusable.contains(&address) && !entry.interface_name.ends_with(RING_LABEL) {
            interface.addresses.push(Prefix { address, bits });
        }
    }
    Ok(found.into_values().collect())
}

/// Returns the names of the interfaces that have a default route through a router.
pub fn with_default_route() -> Vec<String> {
    Vec::from_iter(crate::gateway::default_routes().into_iter().map(|it| it.0))
}

/// Strips the label from a name: an address labelled `eth0:1` reports that instead of `eth0`.
fn strip_label(label: &str) -> &str {
    label.split(':').next().unwrap_or(label)
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}

/// Returns the IPv6 addresses that cannot be bound yet or that change by design: tentative, failed,
/// deprecated or temporary ones.
fn unusable_addresses() -> BTreeSet<IpAddr> {
    const TEMPORARY: u32 = 0x01;
    const FAILED: u32 = 0x08;
    const DEPRECATED: u32 = 0x20;
    const TENTATIVE: u32 = 0x40;
    let table = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    let unusable = |line: &str| {
        let fields: Vec<_> = line.split_ascii_whitespace().collect();
        let flags = u32::from_str_radix(fields.get(4)?, 16).ok()?;
        let address = u128::from_str_radix(fields.first()?, 16).ok()?;
        let bad = flags & (TEMPORARY | FAILED | DEPRECATED | TENTATIVE) != 0;
        bad.then_some(IpAddr::V6(Ipv6Addr::from(address)))
    };
    table.lines().filter_map(unusable).collect()
}

impl Interface {
    /// Returns whether discovery runs on this interface. It must be up and listed in `names`; if
    /// `names` is empty, it must look like a LAN interface.
    pub fn is_chosen(&self, names: &[String]) -> bool {
        if !names.is_empty() {
            return self.up && names.contains(&self.name);
        }
        let skipped = SKIPPED_PREFIXES
            .iter()
            .any(|prefix| self.name.starts_with(prefix));
        self.up && self.multicast && !self.loopback && !skipped
    }

    /// Returns whether both interfaces are on the same LAN, like Ethernet and Wi-Fi on one router:
    /// they share a subnet that is not link-local.
    pub fn shares_lan(&self, other: &Interface) -> bool {
        let identifies_lan = |prefix: &&Prefix| match prefix.address {
            IpAddr::V4(v4) => !v4.is_link_local() && prefix.bits < 32,
            IpAddr::V6(v6) => !v6.is_unicast_link_local() && prefix.bits < 128,
        };
        let mut mine = self.addresses.iter().filter(identifies_lan);
        mine.any(|mine| {
            let mut theirs = other.addresses.iter().filter(identifies_lan);
            theirs.any(|it| it.bits == mine.bits && mine.contains(it.address))
        })
    }

    /// Returns the interface's links: one per multicast group, with the address to use. An address
    /// from `current` stays in use while the interface has it, unless a lease supersedes it.
    pub fn links(
        &self,
        ipv6: bool,
        current: impl Fn(&LinkKey) -> Option<IpAddr>,
    ) -> Vec<(LinkKey, IpAddr)> {
        let mut links: BTreeMap<LinkKey, IpAddr> = BTreeMap::new();
        let is_fallback = |it: &Prefix| matches!(it.address, IpAddr::V4(v4) if v4.is_link_local());
        let has_lease = self
            .addresses
            .iter()
            .any(|it| it.address.is_ipv4() && !is_fallback(it));
        for prefix in self
            .addresses
            .iter()
            .filter(|it| !(has_lease && is_fallback(it)))
        {
            // Loopback has no IPv6 multicast of its own.
            if prefix.address.is_ipv6() && (!ipv6 || self.loopback) {
                continue;
            }
            let group = Group::of(prefix.address);
            let index = self.index;
            let key = LinkKey { index, group };
            let known = current(&key) == Some(prefix.address);
            let address = links.entry(key).or_insert(prefix.address);
            if known {
                *address = prefix.address;
            }
        }
        links.into_iter().collect()
    }
}

/// Watches for changes of interfaces and addresses.
#[derive(Debug)]
pub struct Monitor {
    fd: AsyncFd<OwnedFd>,
}

impl Monitor {
    /// Subscribes to the kernel's link and address groups; needs a tokio runtime.
    ///
    /// # Errors
    /// Fails if the kernel has no netlink or no file descriptor is left.
    pub fn open() -> io::Result<Self> {
        const LINK: u32 = 0x1;
        const IPV4_IFADDR: u32 = 0x10;
        const IPV6_IFADDR: u32 = 0x100;
        let fd = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkRoute,
        )?;
        let groups = NetlinkAddr::new(0, LINK | IPV4_IFADDR | IPV6_IFADDR);
        bind(fd.as_raw_fd(), &groups)?;
        // SAFETY: the AsyncFd owns the descriptor, which stays open until it is dropped.
        let fd = unsafe { AsyncFd::register(fd) }?;
        Ok(Monitor { fd })
    }

    /// Waits until something may have changed. Lost messages count as a change.
    ///
    /// # Errors
    /// Fails if the netlink socket fails.
    pub async fn changed(&self) -> io::Result<()> {
        let mut buffer = [0; 8_192];
        loop {
            let mut guard = self.fd.readable().await?;
            let mut changed = false;
            loop {
                match recv(self.fd.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                    Ok(_) | Err(Errno::ENOBUFS) => changed = true,
                    Err(Errno::EAGAIN) => break guard.clear_ready(),
                    Err(Errno::EINTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if changed {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(name: &str) -> Interface {
        Interface {
            index: 3,
            name: name.to_owned(),
            up: true,
            running: true,
            multicast: true,
            loopback: false,
            addresses: Vec::new(),
        }
    }

    #[test]
    fn default_selection_skips_virtual_interfaces() {
        for name in ["eth0", "end0", "wlan0", "enp3s0", "br0"] {
            assert!(interface(name).is_chosen(&[]), "{name}");
        }
        for name in ["docker0", "veth1a", "br-12", "tun0", "tap0", "virbr0"] {
            assert!(!interface(name).is_chosen(&[]), "{name}");
            assert!(interface(name).is_chosen(&[name.to_owned()]), "{name}");
        }
    }

    #[test]
    fn loopback_is_used_only_when_it_is_named() {
        let mut lo = interface("lo");
        (lo.loopback, lo.multicast) = (true, false);
        assert!(!lo.is_chosen(&[]));
        assert!(lo.is_chosen(&["lo".to_owned()]));
        lo.up = false;
        assert!(!lo.is_chosen(&["lo".to_owned()]));
    }

    #[test]
    fn address_label_is_stripped_from_interface_name() {
        assert_eq!(
            ["eth0:1", "eth0:avahi", "eth0"].map(strip_label),
            ["eth0"; 3]
        );
    }

    #[test]
    fn ethernet_and_wifi_on_one_subnet_share_a_lan() {
        let with = |texts: &[(&str, u8)]| {
            let prefix = |(text, bits): &(&str, u8)| Prefix {
                address: text.parse().unwrap(),
                bits: *bits,
            };
            let addresses = texts.iter().map(prefix).collect();
            Interface {
                addresses,
                ..interface("eth0")
            }
        };
        let cable = with(&[("192.168.1.4", 24), ("fe80::4", 64), ("2001:db8::4", 64)]);
        for (other, shares) in [
            (with(&[("192.168.1.9", 24), ("fe80::9", 64)]), true),
            (with(&[("2001:db8::9", 64)]), true),
            (with(&[("192.168.7.9", 24), ("fe80::9", 64)]), false),
            (with(&[("192.168.1.9", 32)]), false),
            (with(&[]), false),
        ] {
            assert_eq!(cable.shares_lan(&other), shares, "{other:?}");
            assert_eq!(other.shares_lan(&cable), shares, "{other:?}");
        }
        let alone = with(&[("169.254.3.4", 16), ("fe80::4", 64)]);
        assert!(!alone.shares_lan(&alone));
    }

    #[test]
    fn each_group_has_one_address_and_keeps_it() {
        let mut eth = interface("eth0");
        let texts = ["192.0.2.1", "192.0.2.2", "fe80::1", "fd00::1"];
        eth.addresses = texts
            .map(|text| Prefix {
                address: text.parse().unwrap(),
                bits: 24,
            })
            .to_vec();
        let used = |current: Option<&str>, ipv6| {
            let current = current.map(|text| text.parse().unwrap());
            let links = eth.links(ipv6, |key| current.filter(|_| key.group == Group::V4));
            let texts = links.into_iter().map(|(_, address)| address.to_string());
            texts.collect::<Vec<_>>()
        };
        assert_eq!(used(None, true), ["192.0.2.1", "fe80::1", "fd00::1"]);
        assert_eq!(used(Some("192.0.2.2"), false), ["192.0.2.2"]);
        assert_eq!(used(Some("192.0.2.9"), false), ["192.0.2.1"]);
    }

    #[test]
    fn this_host_has_a_loopback_interface() {
        let interfaces = list().unwrap();
        let lo = interfaces
            .iter()
            .find(|interface| interface.loopback)
            .unwrap();
        let localhost: IpAddr = "127.0.0.1".parse().unwrap();
        assert!(lo.addresses.contains(&Prefix {
            address: localhost,
            bits: 8
        }));
    }
}
