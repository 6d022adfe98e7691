//! HTTP over multicast UDP: one datagram queries all boards of a cluster.
//!
//! The client needs no address, because the multicast group is derived from the cluster name. A
//! signature is valid for one board only, so boards answer only requests that any reader may make,
//! and only on the link on which the request arrived. Each board replies on its own after a short
//! delay, from its own address.
//!
//! The task starts without interfaces and then holds one socket per interface, with no wake-ups
//! between requests. An interface whose socket cannot be opened is skipped, and requests above the
//! rate limit are dropped. The sockets close when the last handle is dropped.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::discovery::socket::open_multicast;
use super::http;
use super::interface::InterfaceAddress;
use super::mdns::receive;
use super::udp::Udp;
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_service::Service;

/// The port of the group. It is fixed, because the client does not know the board's own port.
const PORT: u16 = 38_400;
/// Requests answered per second: the same limit as for SSDP searches.
const REQUESTS_PER_SECOND: u32 = 10;

/// Returns the multicast group of a cluster: 239.255, then the first two bytes of the SHA-256 of
/// its name.
pub fn group(cluster: &Name) -> Ipv4Addr {
    let digest = Sha256::digest(cluster.as_str());
    Ipv4Addr::new(239, 255, digest[0], digest[1])
}

/// A handle to the multicast task, which serves requests until the handle is dropped.
#[derive(Clone, Debug)]
pub struct Httpmu(mpsc::UnboundedSender<Vec<InterfaceAddress>>);

impl Httpmu {
    /// Starts serving multicast requests with `service`. `port` is the board's own port.
    pub fn start(service: Service, udp: Arc<Udp>, port: u16) -> Httpmu {
        let (addresses, inbox) = mpsc::unbounded_channel();
        let group = group(&service.env().cluster_name);
        tracing::info!(%group, port = PORT, "listening for multicast requests");
        let worker = Worker {
            service,
            udp,
            group,
            port,
            sockets: BTreeMap::new(),
            local: BTreeMap::new(),
            window: (Instant::now(), 0),
        };
        tokio::spawn(worker.run(inbox));
        Httpmu(addresses)
    }

    /// Updates the board's addresses.
    pub fn set_addresses(&self, addresses: Vec<InterfaceAddress>) {
        let _ = self.0.send(addresses);
    }
}

struct Worker {
    service: Service,
    udp: Arc<Udp>,
    group: Ipv4Addr,
    port: u16,
    /// Sockets by interface index and IPv6 flag. The flag is always false.
    sockets: BTreeMap<(u32, bool), UdpSocket>,
    /// This board's address on each interface.
    local: BTreeMap<u32, IpAddr>,
    /// Start of the current one-second window, and the number of requests in it.
    window: (Instant, u32),
}

impl Worker {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Vec<InterfaceAddress>>) {
        loop {
            tokio::select! {
                addresses = inbox.recv() => match addresses {
                    Some(addresses) => self.open(&addresses),
                    None => return,
                },
                (key, from, bytes) = receive(&self.sockets) => {
                    self.handle_datagram(key.0, from, &bytes);
                }
            }
        }
    }

    fn open(&mut self, addresses: &[InterfaceAddress]) {
        let v4 = addresses.iter().filter(|at| at.address.is_ipv4());
        self.local = v4.map(|at| (at.index, at.address)).collect();
        let local = &self.local;
        self.sockets
            .retain(|(index, _), _| local.contains_key(index));
        for index in local.keys() {
            if self.sockets.contains_key(&(*index, false)) {
                continue;
            }
            match open_multicast(*index, self.group.into(), PORT) {
                Ok(socket) => drop(self.sockets.insert((*index, false), socket)),
                Err(error) => tracing::warn!(%error, index, "cannot listen for multicast requests"),
            }
        }
    }

    fn handle_datagram(&mut self, index: u32, from: SocketAddr, bytes: &[u8]) {
        let Some(local) = self
            .local
            .get(&index)
            .copied()
            .filter(|_| self.admit_request())
        else {
            return;
        };
        let at = (from, SocketAddr::new(local, self.port));
        let bytes = Bytes::copy_from_slice(bytes);
        let Some((request, wait)) = http::read_question(&self.service, &bytes, at) else {
            return;
        };
        let (service, udp) = (self.service.clone(), self.udp.clone());
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            let outgoing = http::answer_datagram(&service, request).await;
            if let Some(answer) = outgoing.answer {
                udp.send_from(&answer, from, Some(local));
            }
        });
    }

    /// Counts a request and returns whether it is within the rate limit.
    fn admit_request(&mut self) -> bool {
        if self.window.0.elapsed() >= Duration::from_secs(1) {
            self.window = (Instant::now(), 0);
        }
        self.window.1 += 1;
        self.window.1 <= REQUESTS_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_derived_from_cluster_name() {
        // printf home | sha256sum
        let home = "home".parse().unwrap();
        assert_eq!(group(&home), Ipv4Addr::new(239, 255, 0x4e, 0xa1));
    }
}
