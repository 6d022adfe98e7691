//! The beacon socket, and the broadcast addresses that beacons are sent to.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use crate::interface::Interface;

/// Size of the receive buffer. A beacon has 22 bytes, and a longer datagram is not one.
const DATAGRAM_BYTES: usize = 64;

/// Opens a socket that shares the port with other programs on this machine, as they do.
pub(super) fn socket(port: u16) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_broadcast(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
    UdpSocket::from_std(socket.into())
}

/// Waits for a datagram on the socket, or forever if there is none.
pub(super) async fn receive(socket: Option<&UdpSocket>) -> (SocketAddr, Bytes) {
    let Some(socket) = socket else {
        return std::future::pending().await;
    };
    let mut bytes = [0; DATAGRAM_BYTES];
    loop {
        match socket.recv_from(&mut bytes).await {
            Ok((length, from)) => return (from, Bytes::copy_from_slice(&bytes[..length])),
            // An ICMP error for one of our beacons: nothing listens there.
            Err(error) => {
                tracing::trace!(%error, "datagram is not a beacon");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// The broadcast addresses of an interface.
pub(super) fn broadcasts(interface: &Interface) -> Vec<Ipv4Addr> {
    let networks = interface
        .addresses
        .iter()
        .filter_map(|prefix| match prefix.address {
            IpAddr::V4(address) if prefix.bits < 31 && !address.is_loopback() => {
                let hosts = u32::MAX >> prefix.bits;
                Some(Ipv4Addr::from(u32::from(address) | hosts))
            }
            _ => None,
        });
    networks.collect()
}

#[cfg(test)]
mod tests {
    use roundel_proto::ssdp::link::Prefix;

    use super::*;

    #[test]
    fn beacons_go_to_every_ipv4_network_of_an_interface() {
        let prefix = |address: &str, bits| Prefix {
            address: address.parse().unwrap(),
            bits,
        };
        let interface = Interface {
            index: 1,
            name: "eth0".into(),
            up: true,
            running: true,
            multicast: true,
            loopback: false,
            addresses: vec![
                prefix("192.168.1.20", 24),
                prefix("10.7.0.3", 16),
                prefix("10.9.0.1", 32),
                prefix("fe80::1", 64),
            ],
        };
        let expected = ["192.168.1.255", "10.7.255.255"].map(|it| it.parse::<Ipv4Addr>().unwrap());
        assert_eq!(broadcasts(&interface), expected);
    }
}
