//! The multicast DNS driver: sockets and clock for the machine in `proto/mdns`.
//!
//! Each interface has one socket for the group of each address family, and one for each of its
//! addresses, which receives queries sent directly to the board. A socket that cannot be opened is
//! retried when the addresses next change. Source: RFC 6762 §5, §11 and §15.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::task::Poll;

use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::discovery::socket::{open_multicast, open_own, poll_datagram};
use super::interface::{self, Interface, InterfaceAddress};
use super::task::until;
use roundel_base::rng::seeded;
use roundel_base::time::Time;
pub use roundel_proto::mdns::Settings;
use roundel_proto::mdns::{Link, PORT, Responder, Subnet};
use roundel_proto::ssdp::link::{Group, LinkKey};
use roundel_wire::mdns::PACKET_BYTES_MAX;
use socket2::SockRef;

/// The groups of multicast DNS.
const GROUPS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)),
    IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb)),
];
/// The IP TTL of all packets. Some resolvers discard responses with a lower one (§11).
const HOPS: u32 = 255;

/// Identifies a socket: the interface index, and the group or local address that it is bound to.
type Binding = (u32, IpAddr);

enum Command {
    Addresses(Vec<InterfaceAddress>),
    AnswersForRing(bool),
    NeedsTls(bool),
    Stop(oneshot::Sender<()>),
}

/// A handle to a running responder, which stops when the last handle is dropped.
#[derive(Clone, Debug)]
pub struct Mdns(mpsc::UnboundedSender<Command>);

/// Starts a responder without interfaces. Needs a tokio runtime.
pub fn start(settings: Settings) -> Mdns {
    let (commands, inbox) = mpsc::unbounded_channel();
    let mut seed = [0; 32];
    if let Err(error) = getrandom::fill(&mut seed) {
        tracing::debug!(%error, "cannot randomise mDNS delays");
    }
    let worker = Worker {
        responder: Responder::with_rng(settings, seeded(seed, 0)),
        sockets: BTreeMap::new(),
        start: Instant::now(),
    };
    tokio::spawn(worker.run(inbox));
    Mdns(commands)
}

impl Mdns {
    /// Updates the board's addresses.
    pub fn set_addresses(&self, addresses: Vec<InterfaceAddress>) {
        let _ = self.0.send(Command::Addresses(addresses));
    }

    /// Sets whether this board is the one that answers for its ring.
    pub fn set_speaker(&self, answers_for_ring: bool) {
        let _ = self.0.send(Command::AnswersForRing(answers_for_ring));
    }

    /// Sets whether the network drive is announced as one that needs TLS.
    pub fn set_private(&self, is_private: bool) {
        let _ = self.0.send(Command::NeedsTls(is_private));
    }

    /// Withdraws the announced records and stops the responder.
    pub async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        let _ = self.0.send(Command::Stop(done));
        let _ = stopped.await;
    }
}

struct Worker {
    responder: Responder,
    sockets: BTreeMap<Binding, UdpSocket>,
    start: Instant,
}

enum Wakeup {
    Command(Option<Command>),
    Packet(Binding, SocketAddr, Vec<u8>),
    Time,
}

impl Worker {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        let mut host = self.responder.host();
        loop {
            let due = self.responder.poll_timeout();
            let due = due.map(|time| self.start + std::time::Duration::from_micros(time.0));
            let wakeup = tokio::select! {
                command = inbox.recv() => Wakeup::Command(command),
                (at, from, bytes) = receive(&self.sockets) => Wakeup::Packet(at, from, bytes),
                () = until(due) => Wakeup::Time,
            };
            let now = Time::ZERO + self.start.elapsed();
            match wakeup {
                Wakeup::Command(Some(Command::Addresses(addresses))) => {
                    let links = self.open(&addresses);
                    self.responder.handle_subnets(subnets());
                    self.responder.handle_links(now, links);
                }
                Wakeup::Command(Some(Command::AnswersForRing(answers_for_ring))) => {
                    self.responder.handle_speaker(now, answers_for_ring);
                }
                Wakeup::Command(Some(Command::NeedsTls(needs_tls))) => {
                    self.responder.handle_privacy(now, needs_tls);
                }
                Wakeup::Command(Some(Command::Stop(done))) => {
                    self.responder.handle_stop();
                    self.flush(None);
                    let _ = done.send(());
                    return;
                }
                Wakeup::Command(None) => return,
                Wakeup::Packet(at @ (link, to), from, bytes) => {
                    match to.is_multicast() {
                        true => self.responder.handle_datagram(now, link, from, &bytes),
                        false => self.responder.handle_unicast(now, link, from, &bytes),
                    }
                    self.flush(Some(at));
                }
                Wakeup::Time => self.responder.handle_timeout(now),
            }
            self.flush(None);
            let taken = std::mem::replace(&mut host, self.responder.host());
            if taken != host {
                tracing::info!(%taken, next = %host, "another device uses this .local name");
            }
        }
    }

    /// Opens the sockets for these addresses, and closes all others.
    fn open(&mut self, addresses: &[InterfaceAddress]) -> Vec<Link> {
        let mut links: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
        let mut wanted = Vec::new();
        for at in addresses {
            links.entry(at.index).or_default().push(at.address);
            let group = GROUPS[usize::from(at.address.is_ipv6())];
            wanted.extend([(at.index, group), (at.index, at.address)]);
        }
        self.sockets.retain(|binding, _| wanted.contains(binding));
        for binding @ (index, address) in wanted {
            if self.sockets.contains_key(&binding) {
                continue;
            }
            match open(binding) {
                Ok(socket) => drop(self.sockets.insert(binding, socket)),
                Err(error) if address.is_multicast() => {
                    tracing::warn!(%error, index, "mDNS is unavailable on this interface");
                }
                // Only one program can receive unicast on the port: the first keeps it (§15.1).
                Err(error) => tracing::debug!(
                    %error,
                    %address,
                    "cannot receive unicast mDNS queries"
                ),
            }
        }
        links.into_iter().collect()
    }

    /// Sends the responder's queued packets. A unicast reply leaves through the socket that
    /// received the query, so that its source is the address that was queried.
    fn flush(&mut self, received_on: Option<Binding>) {
        while let Some(transmit) = self.responder.poll_transmit() {
            let (link, bytes) = (transmit.link, &transmit.bytes);
            if let Some((binding, to)) = received_on.zip(transmit.to) {
                self.send(binding, to, bytes);
                continue;
            }
            for group in GROUPS {
                let to = match group {
                    IpAddr::V4(_) => SocketAddr::new(group, PORT),
                    IpAddr::V6(v6) => SocketAddrV6::new(v6, PORT, 0, link).into(),
                };
                self.send((link, group), to, bytes);
            }
        }
    }

    fn send(&self, binding: Binding, to: SocketAddr, bytes: &[u8]) {
        let Some(socket) = self.sockets.get(&binding) else {
            return;
        };
        // Send directly: tokio's own call fails until its event loop has run once.
        if let Err(error) = SockRef::from(socket).send_to(bytes, &to.into()) {
            tracing::debug!(%error, %to, "cannot send an mDNS packet");
        }
    }
}

fn open((index, address): Binding) -> io::Result<UdpSocket> {
    let socket = if address.is_multicast() {
        open_multicast(index, address, PORT)?
    } else {
        let group = Group::of(address);
        open_own(LinkKey { index, group }, address, PORT)?
    };
    let options = SockRef::from(&socket);
    if address.is_ipv4() {
        options.set_ttl_v4(HOPS)?;
        options.set_multicast_ttl_v4(HOPS)?;
    } else {
        options.set_unicast_hops_v6(HOPS)?;
        options.set_multicast_hops_v6(HOPS)?;
    }
    Ok(socket)
}

/// Returns the subnets of each interface, by interface index.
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

/// Waits for a datagram on any of the sockets. Returns the socket's key, the sender and the bytes.
pub(super) async fn receive<K: Copy>(sockets: &BTreeMap<K, UdpSocket>) -> (K, SocketAddr, Vec<u8>) {
    poll_fn(|cx| {
        for (key, socket) in sockets {
            let mut buffer = [0; PACKET_BYTES_MAX];
            if let Poll::Ready((length, from)) = poll_datagram(socket, cx, &mut buffer) {
                return Poll::Ready((*key, from, buffer[..length].to_vec()));
            }
        }
        Poll::Pending
    })
    .await
}
