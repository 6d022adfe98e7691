//! The two sockets of a link: one receives the group's multicast, one is bound to the local
//! address.
//!
//! This module only sends and receives; `proto/ssdp` interprets the bytes. Source: UDA 2.0 §1.1,
//! ip(7), ipv6(7).
//!
//! The group socket is bound to the group address: a socket bound to the interface's address
//! receives no multicast, and one bound to the wildcard steals unicast from earlier sockets. Other
//! programs bind port 1900 with either `SO_REUSEADDR` or `SO_REUSEPORT`, so it sets both. With
//! `SO_REUSEPORT` the kernel delivers a datagram to any one socket of the group, regardless of the
//! interface, unless each socket is bound to its device.
//!
//! The local socket is bound without reuse, because only the last of several sockets on one address
//! gets its unicast. It enables reuse after binding, so that a program started later can still bind
//! the wildcard.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::task::{Context, Poll};

use nix::libc;
use nix::net::if_::if_indextoname;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::SetStruct;
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, SockRef, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;

use roundel_base::rng::{Rng, RngExt};
use roundel_proto::ssdp::Via;
use roundel_proto::ssdp::link::{LinkKey, PORT};

/// The TTL and hop limit of multicast (UDA 2.0 §1.1.2).
const HOPS: u32 = 2;
/// The ports a device may announce as SEARCHPORT (UDA 2.0 §1.2.2).
const SEARCH_PORTS: std::ops::RangeInclusive<u16> = 49_152..=65_535;
/// Number of ports to try before failing.
const PORT_TRIES: usize = 32;

/// IP_MULTICAST_IF by index: no multicast route is needed, and two interfaces may share an address.
#[derive(Clone, Copy, Debug)]
struct MulticastInterface;

nix::setsockopt_impl!(
    MulticastInterface,
    libc::IPPROTO_IP,
    libc::IP_MULTICAST_IF,
    libc::ip_mreqn,
    SetStruct<'_, libc::ip_mreqn>
);

/// The sockets of one link.
#[derive(Debug)]
pub struct LinkSockets {
    key: LinkKey,
    group: Option<UdpSocket>,
    own: UdpSocket,
    /// The port for unicast searches, if 1900 was in use.
    pub search_port: Option<u16>,
}

impl LinkSockets {
    /// Opens the local socket and, if `listens`, the group socket.
    ///
    /// # Errors
    /// Fails if the address is not assigned (yet), or every port is in use.
    pub fn open(key: LinkKey, address: IpAddr, listens: bool, rng: &mut Rng) -> io::Result<Self> {
        let group = listens.then(|| open_group(key)).transpose()?;
        let (own, search_port) = match open_own(key, address, PORT) {
            Ok(own) => (own, None),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                let (own, port) = open_own_on_random_port(key, address, rng)?;
                (own, Some(port))
            }
            Err(error) => return Err(error),
        };
        Ok(LinkSockets {
            key,
            group,
            own,
            search_port,
        })
    }

    /// Sends from our own address.
    ///
    /// # Errors
    /// Any error from the kernel: no route, interface removed, buffer full.
    pub fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        // Send directly: tokio's own call fails until its event loop has run once, which would lose
        // the first search after a start.
        SockRef::from(&self.own)
            .send_to(bytes, &to.into())
            .map(|_| ())
    }

    /// Polls both sockets for a datagram.
    pub fn poll_receive(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<(Via, usize, SocketAddr)> {
        let sockets = [
            self.group.as_ref().map(|socket| (Via::Multicast, socket)),
            Some((Via::Unicast, &self.own)),
        ];
        for (via, socket) in sockets.into_iter().flatten() {
            if let Poll::Ready((length, from)) = poll_datagram(socket, cx, buffer) {
                return Poll::Ready((via, length, from));
            }
        }
        Poll::Pending
    }

    /// Leaves and rejoins the group, so that switches see a new membership report.
    pub fn rejoin(&self) {
        let Some(group) = &self.group else { return };
        let socket = SockRef::from(group);
        let done = match self.key.group.ip() {
            IpAddr::V4(ip) => {
                let interface = InterfaceIndexOrAddress::Index(self.key.index);
                // Leaving fails if the interface disappeared in the meantime. Join anyway.
                let _ = socket.leave_multicast_v4_n(&ip, &interface);
                socket.join_multicast_v4_n(&ip, &interface)
            }
            IpAddr::V6(ip) => {
                let _ = socket.leave_multicast_v6(&ip, self.key.index);
                socket.join_multicast_v6(&ip, self.key.index)
            }
        };
        if let Err(error) = done {
            tracing::debug!(%error, index = self.key.index, "cannot rejoin the multicast group");
        }
    }
}

/// Opens a socket that receives the link's group, shared with other programs.
///
/// # Errors
/// Fails if another program has bound port 1900 exclusively, or the interface was removed.
pub fn open_group(key: LinkKey) -> io::Result<UdpSocket> {
    open_multicast(key.index, key.group.ip(), PORT)
}

/// Opens a socket that receives from and sends to a group on one interface.
///
/// # Errors
/// Fails if another program has bound the port exclusively, or the interface was removed.
pub fn open_multicast(index: u32, group: IpAddr, port: u16) -> io::Result<UdpSocket> {
    let socket = open_socket(group)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    let device = if_indextoname(index)?;
    if let Err(error) = socket.bind_device(Some(device.to_bytes())) {
        // Kernels before 5.7 allow this only for root.
        tracing::debug!(
            %error,
            ?device,
            "cannot bind to the interface; searches on other interfaces may be lost"
        );
    }
    match group {
        IpAddr::V4(ip) => {
            socket.bind(&SocketAddr::from((ip, port)).into())?;
            socket.set_multicast_all_v4(false)?;
            let interface = InterfaceIndexOrAddress::Index(index);
            socket.join_multicast_v4_n(&ip, &interface)?;
        }
        IpAddr::V6(ip) => {
            socket.bind(&SocketAddr::V6(SocketAddrV6::new(ip, port, 0, index)).into())?;
            socket.set_multicast_all_v6(false)?;
            socket.set_multicast_if_v6(index)?;
            socket.join_multicast_v6(&ip, index)?;
        }
    }
    UdpSocket::from_std(socket.into())
}

/// Opens a socket on a local address that sends multicast through the link's interface.
///
/// # Errors
/// Fails if the port is in use, or the address is not assigned (yet).
pub fn open_own(key: LinkKey, address: IpAddr, port: u16) -> io::Result<UdpSocket> {
    let socket = open_socket(address)?;
    let bind_to = match address {
        IpAddr::V4(ip) => {
            let interface = libc::ip_mreqn {
                imr_multiaddr: libc::in_addr { s_addr: 0 },
                imr_address: libc::in_addr {
                    s_addr: u32::from(ip).to_be(),
                },
                imr_ifindex: key.index as libc::c_int,
            };
            setsockopt(&socket, MulticastInterface, &interface)?;
            socket.set_multicast_ttl_v4(HOPS)?;
            socket.set_multicast_loop_v4(true)?;
            SocketAddr::V4(SocketAddrV4::new(ip, port))
        }
        IpAddr::V6(ip) => {
            socket.set_multicast_if_v6(key.index)?;
            socket.set_multicast_hops_v6(HOPS)?;
            socket.set_multicast_loop_v6(true)?;
            let zone = if ip.is_unicast_link_local() {
                key.index
            } else {
                0
            };
            SocketAddr::V6(SocketAddrV6::new(ip, port, 0, zone))
        }
    };
    socket.bind(&bind_to.into())?;
    socket.set_reuse_address(true)?;
    UdpSocket::from_std(socket.into())
}

fn open_own_on_random_port(
    key: LinkKey,
    address: IpAddr,
    rng: &mut Rng,
) -> io::Result<(UdpSocket, u16)> {
    for _ in 0..PORT_TRIES {
        let port = rng.random_range(SEARCH_PORTS);
        match open_own(key, address, port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            opened => return opened.map(|own| (own, port)),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

fn open_socket(address: IpAddr) -> io::Result<Socket> {
    let domain = match address {
        IpAddr::V4(_) => Domain::IPV4,
        IpAddr::V6(_) => Domain::IPV6,
    };
    let socket = Socket::new(domain, Type::DGRAM.nonblocking(), Some(Protocol::UDP))?;
    if domain == Domain::IPV6 {
        socket.set_only_v6(true)?;
    }
    Ok(socket)
}

/// Waits for a datagram on the socket of any item. Returns that item, the sender and the bytes.
pub(crate) async fn receive_any<T>(
    items: &[T],
    socket: fn(&T) -> &UdpSocket,
    bytes_max: usize,
) -> (&T, SocketAddr, Vec<u8>) {
    let mut buffer = vec![0; bytes_max];
    poll_fn(|cx| {
        for item in items {
            if let Poll::Ready((length, from)) = poll_datagram(socket(item), cx, &mut buffer) {
                return Poll::Ready((item, from, buffer[..length].to_vec()));
            }
        }
        Poll::Pending
    })
    .await
}

/// Polls `socket` for a datagram, and returns its length in `buffer` and its sender. Receive errors
/// are skipped.
pub(crate) fn poll_datagram(
    socket: &UdpSocket,
    cx: &mut Context<'_>,
    buffer: &mut [u8],
) -> Poll<(usize, SocketAddr)> {
    let mut into = ReadBuf::new(buffer);
    // A pending ICMP error fails one receive; the next returns data or would block.
    for _ in 0..4 {
        match socket.poll_recv_from(cx, &mut into) {
            Poll::Ready(Ok(from)) => return Poll::Ready((into.filled().len(), from)),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => break,
        }
    }
    Poll::Pending
}
