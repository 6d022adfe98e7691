//! HTTP over multicast UDP: one datagram asks all boards of a cluster.
//!
//! Who asks knows no address: the group follows from the cluster's name. Only what a board may tell
//! every reader is answered, since a signature is for one board, and only to the link that the
//! question came by. Each board answers by itself after a moment, from its own address.
//!
//! Start: no interface. Steady state: a socket for each one, and nobody is woken between questions.
//! Distress: an interface whose socket cannot be had goes without; questions beyond the rate are
//! dropped. End: the sockets are closed with the last handle.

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
use roundel_service::{Backend, Service};

/// The port of the group, whatever this board's own is: whoever asks knows none.
const PORT: u16 = 38_400;
/// Questions that are answered in any second: as many as searches over SSDP.
const QUESTIONS_PER_SECOND: u32 = 10;

/// The group of a cluster: 239.255 and the first two bytes of its name's SHA-256.
pub fn group(cluster: &Name) -> Ipv4Addr {
    let digest = Sha256::digest(cluster.as_str());
    Ipv4Addr::new(239, 255, digest[0], digest[1])
}

/// The end that tells of addresses; questions are heard until it is dropped.
#[derive(Clone, Debug)]
pub struct Httpmu(mpsc::UnboundedSender<Vec<InterfaceAddress>>);

impl Httpmu {
    /// Hears questions for that service, whose own port that is.
    pub fn start<B: Backend>(service: Service<B>, udp: Arc<Udp>, port: u16) -> Httpmu {
        let (addresses, inbox) = mpsc::unbounded_channel();
        let group = group(&service.facts().cluster_name);
        tracing::info!(%group, port = PORT, "questions to all boards are heard there");
        let worker = Worker {
            service,
            udp,
            group,
            port,
            sockets: BTreeMap::new(),
            local: BTreeMap::new(),
            second: (Instant::now(), 0),
        };
        tokio::spawn(worker.run(inbox));
        Httpmu(addresses)
    }

    /// The board's addresses are these.
    pub fn set_addresses(&self, addresses: Vec<InterfaceAddress>) {
        let _ = self.0.send(addresses);
    }
}

struct Worker<B> {
    service: Service<B>,
    udp: Arc<Udp>,
    group: Ipv4Addr,
    port: u16,
    /// By interface; none is for IPv6.
    sockets: BTreeMap<(u32, bool), UdpSocket>,
    /// This board's address there.
    local: BTreeMap<u32, IpAddr>,
    /// When the current second began, and questions since.
    second: (Instant, u32),
}

impl<B: Backend> Worker<B> {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Vec<InterfaceAddress>>) {
        loop {
            tokio::select! {
                addresses = inbox.recv() => match addresses {
                    Some(addresses) => self.open(&addresses),
                    None => return,
                },
                (key, from, bytes) = receive(&self.sockets) => self.hear(key.0, from, &bytes),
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
                Err(error) => tracing::warn!(%error, index, "no questions are heard there"),
            }
        }
    }

    fn hear(&mut self, index: u32, from: SocketAddr, bytes: &[u8]) {
        let Some(local) = self.local.get(&index).copied().filter(|_| self.is_due()) else {
            return;
        };
        let at = (from, SocketAddr::new(local, self.port));
        let bytes = Bytes::copy_from_slice(bytes);
        let Some((asked, wait)) = http::read_question(&self.service, &bytes, at) else {
            return;
        };
        let (service, udp) = (self.service.clone(), self.udp.clone());
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            let outgoing = http::answer_datagram(&service, asked).await;
            if let Some(answer) = outgoing.answer {
                udp.send_from(&answer, from, Some(local));
            }
        });
    }

    /// Another question may be answered in this second.
    fn is_due(&mut self) -> bool {
        if self.second.0.elapsed() >= Duration::from_secs(1) {
            self.second = (Instant::now(), 0);
        }
        self.second.1 += 1;
        self.second.1 <= QUESTIONS_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_found_by_whoever_knows_the_name() {
        // printf home | sha256sum
        let home = "home".parse().unwrap();
        assert_eq!(group(&home), Ipv4Addr::new(239, 255, 0x4e, 0xa1));
    }
}
