//! Multicast DNS on a board: the sockets and the clock behind the machine of `proto/mdns`.
//!
//! Knows no name. Start: no interface. Steady state: a socket for each interface and family,
//! packets go to the machine, and nobody is woken between them. Distress: an interface whose socket
//! cannot be had goes without until the addresses change again. End: what was told is taken back.
//! Source: RFC 6762 §5 and §11.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::task::Poll;

use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::discovery::first_of;
use super::discovery::socket::open_multicast;
use super::interface::{self, Interface, InterfaceAddress};
use roundel_base::time::Time;
pub use roundel_proto::mdns::Settings;
use roundel_proto::mdns::{Link, PORT, Responder, Subnet};
use roundel_wire::mdns::PACKET_BYTES_MAX;
use socket2::SockRef;

/// The groups of multicast DNS.
const GROUPS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)),
    IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb)),
];

enum Command {
    Addresses(Vec<InterfaceAddress>),
    Speaks(bool),
    Stop(oneshot::Sender<()>),
}

/// A running responder; it ends when the last handle is dropped.
#[derive(Clone, Debug)]
pub struct Mdns(mpsc::UnboundedSender<Command>);

/// Starts one that knows of no interface yet; needs a tokio runtime.
pub fn start(settings: Settings) -> Mdns {
    let (commands, inbox) = mpsc::unbounded_channel();
    let worker = Worker {
        responder: Responder::new(settings),
        sockets: BTreeMap::new(),
        start: Instant::now(),
    };
    tokio::spawn(worker.run(inbox));
    Mdns(commands)
}

impl Mdns {
    /// The board's addresses are these.
    pub fn set_addresses(&self, addresses: Vec<InterfaceAddress>) {
        let _ = self.0.send(Command::Addresses(addresses));
    }

    /// This board answers for its ring, or another does.
    pub fn set_speaker(&self, speaks: bool) {
        let _ = self.0.send(Command::Speaks(speaks));
    }

    /// Takes back what was told.
    pub async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        let _ = self.0.send(Command::Stop(done));
        let _ = stopped.await;
    }
}

struct Worker {
    responder: Responder,
    /// By interface, and whether they are for IPv6.
    sockets: BTreeMap<(u32, bool), UdpSocket>,
    start: Instant,
}

enum Woken {
    Command(Option<Command>),
    Packet(u32, SocketAddr, Vec<u8>),
    Time,
}

impl Worker {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        loop {
            let due = self.responder.poll_timeout();
            let due = due.map(|time| self.start + std::time::Duration::from_micros(time.0));
            let woken = tokio::select! {
                command = inbox.recv() => Woken::Command(command),
                (link, from, bytes) = receive(&self.sockets) => Woken::Packet(link, from, bytes),
                () = until(due) => Woken::Time,
            };
            let now = Time::ZERO + self.start.elapsed();
            match woken {
                Woken::Command(Some(Command::Addresses(addresses))) => {
                    let links = self.open(&addresses);
                    self.responder.handle_subnets(subnets());
                    self.responder.handle_links(now, links);
                }
                Woken::Command(Some(Command::Speaks(speaks))) => {
                    self.responder.handle_speaker(now, speaks);
                }
                Woken::Command(Some(Command::Stop(done))) => {
                    self.responder.handle_stop();
                    self.flush();
                    let _ = done.send(());
                    return;
                }
                Woken::Command(None) => return,
                Woken::Packet(link, from, bytes) => {
                    self.responder.handle_datagram(now, link, from, &bytes);
                }
                Woken::Time => self.responder.handle_timeout(now),
            }
            self.flush();
        }
    }

    /// A socket for each interface and family; those that are not there any more are closed.
    fn open(&mut self, addresses: &[InterfaceAddress]) -> Vec<Link> {
        let mut links: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
        for at in addresses {
            links.entry(at.index).or_default().push(at.address);
        }
        let has = |(index, is_v6): &(u32, bool)| {
            let mut all = links.get(index).into_iter().flatten();
            all.any(|address| address.is_ipv6() == *is_v6)
        };
        self.sockets.retain(|key, _| has(key));
        for index in links.keys() {
            for group in GROUPS {
                let key = (*index, group.is_ipv6());
                if self.sockets.contains_key(&key) || !has(&key) {
                    continue;
                }
                match open_multicast(*index, group, PORT) {
                    Ok(socket) => drop(self.sockets.insert(key, socket)),
                    Err(error) => tracing::warn!(%error, index, "no names are told there"),
                }
            }
        }
        links.into_iter().collect()
    }

    fn flush(&mut self) {
        while let Some(transmit) = self.responder.poll_transmit() {
            for group in GROUPS {
                let to = transmit.to.unwrap_or(match group {
                    IpAddr::V4(_) => SocketAddr::new(group, PORT),
                    IpAddr::V6(v6) => SocketAddrV6::new(v6, PORT, 0, transmit.link).into(),
                });
                let Some(socket) = self.sockets.get(&(transmit.link, group.is_ipv6())) else {
                    continue;
                };
                if to.is_ipv6() != group.is_ipv6() {
                    continue;
                }
                // Straight to the kernel: tokio's own call fails until its loop has run once.
                if let Err(error) = SockRef::from(socket).send_to(&transmit.bytes, &to.into()) {
                    tracing::debug!(%error, %to, "a name could not be told");
                }
            }
        }
    }
}

/// The subnets of each interface, by its index.
fn subnets() -> BTreeMap<u32, Vec<Subnet>> {
    let of = |interface: Interface| {
        let subnets = interface.addresses.iter().map(|it| (it.address, it.bits));
        (interface.index, subnets.collect())
    };
    interface::list()
        .unwrap_or_default()
        .into_iter()
        .map(of)
        .collect()
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => pending().await,
    }
}

/// Waits for a datagram at one of these sockets: by which interface, from whom, what.
pub(super) async fn receive(
    sockets: &BTreeMap<(u32, bool), UdpSocket>,
) -> (u32, SocketAddr, Vec<u8>) {
    first_of(|cx| {
        for ((index, _), socket) in sockets {
            let mut buffer = [0; PACKET_BYTES_MAX];
            let mut into = ReadBuf::new(&mut buffer);
            // A pending ICMP error comes out of one receive; the next has data or nothing.
            for _ in 0..4 {
                match socket.poll_recv_from(cx, &mut into) {
                    Poll::Ready(Ok(from)) => {
                        return Poll::Ready((*index, from, into.filled().to_vec()));
                    }
                    Poll::Ready(Err(_)) => {}
                    Poll::Pending => break,
                }
            }
        }
        Poll::Pending
    })
    .await
}
