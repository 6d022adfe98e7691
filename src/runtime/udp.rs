//! The datagram sockets on the board's port: two for IPv4, and two for IPv6 if it is available.
//!
//! They carry frames from other boards and HTTPU; SSDP has its own sockets (`runtime/discovery`).
//! The kernel routes each datagram by its first byte. Frames have their own socket buffer and are
//! read first, so no amount of other traffic can crowd them out.
//!
//! A host has several addresses, and a client accepts a reply only from the one that it sent to.
//! For datagrams other than frames, the kernel reports the destination address, and the reply is
//! sent from there.
//!
//! Source: socket(7), SO_ATTACH_REUSEPORT_CBPF; ip(7), IP_PKTINFO; ipv6(7), IPV6_PKTINFO.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo, sock_filter, sock_fprog};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use roundel_wire::frame;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Room for bursts: 30 boards that probe at once.
const RECEIVE_BUFFER_BYTES: usize = 256 * 1_024;

/// A socket registered for reading only. Tokio's own sockets also wake for writability after each
/// datagram; here a datagram that does not fit is dropped.
type Readable = AsyncFd<UdpSocket>;

/// The sockets of one address: one for frames and, if the kernel can route, one for the rest.
type Pair<S> = [Option<S>; 2];

/// The metadata of a received datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// The datagram's length in the buffer.
    pub length: usize,
    /// The source address, which may be spoofed.
    pub from: SocketAddr,
    /// The local address that the datagram was sent to. `None` for a frame.
    pub to: Option<IpAddr>,
}

/// The bound sockets. They outlive the event loop that reads them.
#[derive(Debug)]
pub struct Sockets {
    v4: Pair<UdpSocket>,
    v6: Pair<UdpSocket>,
}

impl Sockets {
    /// Binds the address; with the unspecified IPv4 address, IPv6 as well where it is available.
    ///
    /// # Errors
    /// Fails if the port is in use or the address is not local.
    pub fn bind(address: SocketAddr) -> io::Result<Sockets> {
        let first = bind_pair(address)?;
        if address.is_ipv6() {
            return Ok(Sockets {
                v4: [None, None],
                v6: first,
            });
        }
        let v6 = match address.ip().is_unspecified() {
            true => bind_pair((Ipv6Addr::UNSPECIFIED, address.port()).into()).ok(),
            false => None,
        };
        Ok(Sockets {
            v4: first,
            v6: v6.unwrap_or_default(),
        })
    }
}

/// The sockets, registered with one event loop.
#[derive(Debug)]
pub struct Udp {
    v4: Pair<Readable>,
    v6: Pair<Readable>,
}

impl Udp {
    /// Registers the sockets with the current event loop.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn new(sockets: &Sockets) -> io::Result<Udp> {
        let readable = |socket: &Option<UdpSocket>| -> io::Result<Option<Readable>> {
            let socket = socket.as_ref().map(UdpSocket::try_clone).transpose()?;
            // SAFETY: the AsyncFd owns the socket, whose descriptor stays open until it is dropped.
            let register = |it| unsafe { AsyncFd::register_with_interest(it, Interest::READABLE) };
            Ok(socket.map(register).transpose()?)
        };
        let pair = |[frames, others]: &Pair<UdpSocket>| -> io::Result<Pair<Readable>> {
            Ok([readable(frames)?, readable(others)?])
        };
        Ok(Udp {
            v4: pair(&sockets.v4)?,
            v6: pair(&sockets.v6)?,
        })
    }

    /// Returns whether IPv6 datagrams are received.
    pub fn has_v6(&self) -> bool {
        self.v6[0].is_some()
    }

    /// Sends one datagram. If sending fails, the datagram is dropped.
    pub fn send(&self, bytes: &[u8], to: SocketAddr) {
        let [socket, _] = if to.is_ipv4() { &self.v4 } else { &self.v6 };
        if let Some(socket) = socket
            && let Err(error) = SockRef::from(socket).send_to(bytes, &to.into())
        {
            tracing::trace!(%to, %error, "datagram not sent");
        }
    }

    /// Sends a datagram from a given local address, so that a reply comes from the address that
    /// received the request.
    pub fn send_from(&self, bytes: &[u8], to: SocketAddr, from: Option<IpAddr>) {
        let [socket, _] = if to.is_ipv4() { &self.v4 } else { &self.v6 };
        let (Some(socket), Some(from)) = (socket, from) else {
            return self.send(bytes, to);
        };
        let (bytes, to) = ([IoSlice::new(bytes)], SockaddrStorage::from(to));
        let send = |source| {
            sendmsg(
                socket.as_raw_fd(),
                &bytes,
                &[source],
                MsgFlags::empty(),
                Some(&to),
            )
        };
        let sent = match from {
            IpAddr::V4(v4) => send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from(v4).to_be(),
                },
                ipi_addr: in_addr { s_addr: 0 },
            })),
            IpAddr::V6(v6) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr {
                    s6_addr: v6.octets(),
                },
                ipi6_ifindex: 0,
            })),
        };
        if let Err(error) = sent {
            tracing::trace!(%from, %error, "datagram not sent");
        }
    }

    /// Waits for a datagram.
    ///
    /// # Errors
    /// Any I/O error. Errors of earlier sends surface here, and the caller should ignore them.
    pub async fn receive(&self, buffer: &mut [u8]) -> io::Result<Received> {
        let [[v4, v4_others], [v6, v6_others]] = [&self.v4, &self.v6];
        loop {
            tokio::select! {
                biased;
                ready = readable(v4) => ready?,
                ready = readable(v6) => ready?,
                ready = readable(v4_others) => ready?,
                ready = readable(v6_others) => ready?,
            }
            if let Some(received) = self.try_receive(buffer) {
                return Ok(received);
            }
        }
    }

    /// Returns a datagram that has already arrived, frames first.
    pub fn try_receive(&self, buffer: &mut [u8]) -> Option<Received> {
        let [[v4, v4_others], [v6, v6_others]] = [&self.v4, &self.v6];
        let mut frames = [v4, v6].into_iter().flatten();
        let frame = frames.find_map(|socket| {
            let received = socket.try_io(Interest::READABLE, |socket| socket.recv_from(buffer));
            received.ok()
        });
        if let Some((length, from)) = frame {
            let to = None;
            return Some(Received { length, from, to });
        }
        let mut others = [v4_others, v6_others].into_iter().flatten();
        others.find_map(|socket| {
            let received = socket.try_io(Interest::READABLE, |socket| {
                receive_with_destination(socket, buffer)
            });
            received.ok()
        })
    }
}

/// Receives a datagram together with its destination address.
fn receive_with_destination(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<Received> {
    let mut space = nix::cmsg_space!(in6_pktinfo);
    let mut into = [IoSliceMut::new(buffer)];
    let none = MsgFlags::empty();
    let message =
        recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut into, Some(&mut space), none)?;
    let from = message.address.as_ref().and_then(address_of);
    let to = message.cmsgs().ok().and_then(|mut cmsgs| {
        cmsgs.find_map(|it| match it {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Ipv4Addr::from(u32::from_be(info.ipi_spec_dst.s_addr)).into())
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into())
            }
            _ => None,
        })
    });
    Ok(Received {
        length: message.bytes,
        from: from.ok_or(io::ErrorKind::InvalidData)?,
        to,
    })
}

fn address_of(storage: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = storage
        .as_sockaddr_in()
        .map(|it| SocketAddr::V4((*it).into()));
    v4.or_else(|| {
        storage
            .as_sockaddr_in6()
            .map(|it| SocketAddr::V6((*it).into()))
    })
}

/// Waits until the socket may be readable, or forever if there is none.
async fn readable(socket: &Option<Readable>) -> io::Result<()> {
    match socket {
        Some(socket) => {
            socket.readable().await?.retain_ready();
            Ok(())
        }
        None => std::future::pending().await,
    }
}

/// Binds two sockets to one address, or one if the kernel cannot route between them.
fn bind_pair(address: SocketAddr) -> io::Result<Pair<UdpSocket>> {
    let frames = bind(address)?;
    let address = frames.local_addr()?;
    let others = bind(address).and_then(|others| {
        attach_frame_filter(&frames)?;
        // Best effort: without this, replies leave from the host's first address.
        let _ = match address {
            SocketAddr::V4(_) => setsockopt(&others, sockopt::Ipv4PacketInfo, &true),
            SocketAddr::V6(_) => setsockopt(&others, sockopt::Ipv6RecvPacketInfo, &true),
        };
        Ok(others)
    });
    Ok([Some(frames), others.ok()])
}

/// Makes the kernel deliver datagrams that begin like a frame to the first socket of an address,
/// and all others to the second.
fn attach_frame_filter(first: &UdpSocket) -> io::Result<()> {
    let step = |code, jt, jf, k| sock_filter { code, jt, jf, k };
    // Classic BPF: load the first byte, compare, return the number of a socket.
    let mut steps = [
        step(0x30, 0, 0, 0),
        step(0x15, 0, 1, frame::VERSION.into()),
        step(0x06, 0, 0, 0),
        step(0x06, 0, 0, 1),
    ];
    let program = sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    Ok(setsockopt(first, sockopt::AttachReusePortCbpf, &program)?)
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.set_reuse_port(true)?;
    if address.is_ipv4() {
        // Multicast is only for the sockets that joined the group (`httpmu`).
        socket.set_multicast_all_v4(false)?;
    }
    // Best effort: the system may allow less.
    let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
    socket.bind(&address.into())?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn flood_does_not_crowd_out_frames() {
        for any in ["127.0.0.1:0", "[::1]:0"] {
            let sockets = Sockets::bind(any.parse().unwrap()).unwrap();
            let udp = Udp::new(&sockets).unwrap();
            let bound = [&sockets.v4[0], &sockets.v6[0]]
                .into_iter()
                .flatten()
                .next();
            let to = bound.unwrap().local_addr().unwrap();
            let sender = UdpSocket::bind(any).unwrap();
            // Several times the size of the receive buffer.
            for _ in 0..4 * RECEIVE_BUFFER_BYTES / 1_000 {
                sender.send_to(&[b'G'; 1_000], to).unwrap();
            }
            for number in 0..100 {
                sender.send_to(&[frame::VERSION, number], to).unwrap();
            }
            let mut buffer = [0; 2_000];
            for number in 0..100 {
                let received = udp.receive(&mut buffer).await.unwrap();
                assert_eq!(buffer[..received.length], [frame::VERSION, number]);
            }
            let received = udp.receive(&mut buffer).await.unwrap();
            assert_eq!(received.length, 1_000);
        }
    }

    #[tokio::test]
    async fn reply_is_sent_from_the_request_destination() {
        let sockets = Sockets::bind("0.0.0.0:0".parse().unwrap()).unwrap();
        let udp = Udp::new(&sockets).unwrap();
        let port = sockets.v4[0].as_ref().unwrap().local_addr().unwrap().port();
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        let timeout = std::time::Duration::from_secs(5);
        client.set_read_timeout(Some(timeout)).unwrap();
        for asked in ["127.0.0.1", "127.0.0.2", "127.0.0.9"] {
            let at: SocketAddr = format!("{asked}:{port}").parse().unwrap();
            client.send_to(b"GET", at).unwrap();
            let mut buffer = [0; 16];
            let received = udp.receive(&mut buffer).await.unwrap();
            assert_eq!(received.to, Some(at.ip()));
            udp.send_from(b"answer", received.from, received.to);
            assert_eq!(client.recv_from(&mut buffer).unwrap(), (6, at));
        }
    }
}
