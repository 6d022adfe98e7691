//! The ZRE driver: beacons over UDP, a connection to each peer, and requests sent as whispers.
//!
//! Messages from peers arrive on the board's own port (`router`). Two networks may run at once,
//! each with its own id: the LAN, and the wide network of @Once, which has no broadcasts. A whisper
//! that is a request is answered by a whisper. Its sender has the same rights as over HTTP.
//!
//! Everything that a peer can fill is charged to its address: incoming messages (`router`), its
//! entry in the peer table (`proto/zre`), its calls and its log lines (`talk`), and its send queue
//! (`link`).
//!
//! None of this runs on a board where ZRE is disabled.

mod beacon;
mod invitation;
mod link;
mod output;
mod suspension;
mod talk;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use roundel_base::time::Time;
use roundel_proto::zre::once::{Once, Roles};
use roundel_proto::zre::{Event, Network, View};
use roundel_service::zre::{Peer, Peers, ZreFuture, ZreReply, ZreRequest};
use roundel_service::{Failure, Service};
use roundel_wire::jsonrpc::Code;
use roundel_wire::zre::{SIGNATURE, Uuid};

use super::origin::Origin;
use super::share::Shares;
use super::task::{Running, until};
use beacon::{receive, socket};
use invitation::Invitations;
use link::{Link, SendTask};
use talk::PeerLog;

/// The port of the wide network's beacons.
pub const PORT_WIDE: u16 = 5_671;
/// The header that identifies a peer as a board.
pub const BOARD_HEADER: &str = "X-ROUNDEL";
/// Capacity of the queue of requests from the service.
const REQUESTS_MAX: usize = 64;
/// Capacity of the queue of peer messages. Further ones stay charged to their connections.
const INBOX_MAX: usize = 1;
/// Maximum number of bytes queued for all peers.
pub const QUEUED_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// The same limit for one address: room for the largest reply.
pub const QUEUED_BYTES_PER_SOURCE_MAX: usize = 5 * 1_024 * 1_024;
/// Maximum number of bytes of whispered calls that are running or waiting.
pub const CALLS_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// The same limit for one address: room for the largest request.
pub const CALLS_BYTES_PER_SOURCE_MAX: usize = 2 * 1_024 * 1_024;
/// Interval between beacons to an invited host.
const INVITE_PERIOD: Duration = Duration::from_secs(1);

/// A message received from a ZRE peer.
#[derive(Clone, Debug)]
pub struct PeerMessage {
    /// The peer's id, as claimed by its connection.
    pub peer: Uuid,
    /// The connection on which the message arrived.
    pub origin: Origin,
    /// All frames of the message.
    pub frames: Vec<Bytes>,
}

/// Returns whether a message belongs to ZRE.
pub(crate) fn is_message(frames: &[Bytes]) -> bool {
    frames
        .first()
        .is_some_and(|frame| frame.starts_with(&SIGNATURE))
}

/// The ZRE configuration of this board.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Interface names. If empty, all that lead to a LAN are used.
    pub interfaces: Vec<String>,
    /// The settings of the LAN network, and the port of its beacons.
    pub lan: Option<(roundel_proto::zre::Settings, u16)>,
    /// The settings of the wide network of @Once.
    pub wide: Option<roundel_proto::zre::Settings>,
    /// This board's roles in @Once.
    pub roles: Roles,
    /// Hosts that are invited until they send HELLO.
    pub join: Vec<String>,
    /// Groups whose shouts are bridged.
    pub carry: Vec<String>,
}

/// The task's channels, created before the task starts.
pub struct Channels {
    /// The service's handle to the task.
    pub peers: Peers,
    /// The channel on which the listener passes on messages from peers.
    pub heard: mpsc::Sender<PeerMessage>,
    requests: mpsc::Receiver<(ZreRequest, oneshot::Sender<Result<ZreReply, Failure>>)>,
    inbox: mpsc::Receiver<PeerMessage>,
}

impl Default for Channels {
    fn default() -> Self {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let (heard, inbox) = mpsc::channel(INBOX_MAX);
        let request = move |request| -> ZreFuture {
            let sender = sender.clone();
            Box::pin(async move {
                let stopping = || Failure::new(Code::Unavailable, "the board is stopping");
                let (answer, result) = oneshot::channel();
                sender
                    .send((request, answer))
                    .await
                    .map_err(|_| stopping())?;
                result.await.map_err(|_| stopping())?
            })
        };
        Channels {
            peers: Arc::new(request),
            heard,
            requests,
            inbox,
        }
    }
}

/// One of the two networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NetworkKind {
    Lan,
    Wide,
}

/// Identifies a connection: its network, its peer, and a number, because a peer may reconnect.
type LinkKey = (NetworkKind, Uuid, u64);

struct Task {
    service: Service,
    settings: Settings,
    networks: BTreeMap<NetworkKind, (Network, UdpSocket)>,
    once: Once,
    invited: Invitations,
    invite_at: Option<Instant>,
    links: BTreeMap<(NetworkKind, Uuid), Link>,
    /// The most recently closed connection, which may still send its queue. Only one is kept, so
    /// that a peer cannot pile them up by repeating its HELLO.
    closing: Option<SendTask>,
    opened: u64,
    link_events: mpsc::UnboundedSender<(LinkKey, link::Event)>,
    /// Bounded by `queued`, to which each reply is charged.
    answers: mpsc::UnboundedSender<(NetworkKind, Uuid, Bytes)>,
    queued: Shares,
    calls: Shares,
    peer_log: PeerLog,
    start: Instant,
}

/// Binds the sockets and starts the task, which sends the farewell beacon when it is stopped.
///
/// # Errors
/// Fails if a beacon port cannot be bound.
pub fn start(service: Service, settings: Settings, channels: Channels) -> io::Result<Running> {
    let mut networks = BTreeMap::new();
    let begin = |settings: &roundel_proto::zre::Settings, port| {
        let network = Network::new(settings.clone(), Time::ZERO);
        Ok::<_, io::Error>((network, socket(port)?))
    };
    if let Some((lan, port)) = &settings.lan {
        networks.insert(NetworkKind::Lan, begin(lan, *port)?);
    }
    let me = match &settings.wide {
        Some(wide) => {
            networks.insert(NetworkKind::Wide, begin(wide, PORT_WIDE)?);
            wide.me
        }
        None => Uuid([0; 16]),
    };
    let (link_events, link_inbox) = mpsc::unbounded_channel();
    let (answers, reply_inbox) = mpsc::unbounded_channel();
    let task = Task {
        once: Once::new(settings.roles, settings.carry.clone(), me),
        invited: Invitations::new(&settings.join),
        peer_log: PeerLog::start(service.env().log.clone()),
        invite_at: (!settings.join.is_empty()).then(Instant::now),
        service,
        settings,
        networks,
        links: BTreeMap::new(),
        closing: None,
        opened: 0,
        link_events,
        answers,
        queued: Shares::new(QUEUED_BYTES_PER_SOURCE_MAX, QUEUED_BYTES_MAX),
        calls: Shares::new(CALLS_BYTES_PER_SOURCE_MAX, CALLS_BYTES_MAX),
        start: Instant::now(),
    };
    let (stop, stopped) = oneshot::channel();
    Ok(Running {
        stop,
        task: tokio::spawn(task.run(channels, stopped, link_inbox, reply_inbox)),
    })
}

impl Task {
    async fn run(
        mut self,
        mut channels: Channels,
        mut stopped: oneshot::Receiver<()>,
        mut link_inbox: mpsc::UnboundedReceiver<(LinkKey, link::Event)>,
        mut reply_inbox: mpsc::UnboundedReceiver<(NetworkKind, Uuid, Bytes)>,
    ) {
        let mut keys = self.service.env().entrance.keys.clone();
        let mut program = self.service.env().program.clone();
        program.mark_changed();
        loop {
            if self.service.is_private() {
                tokio::select! {
                    _ = &mut stopped => return,
                    () = self.suspend(&mut channels) => {}
                }
            }
            let due = self.deadline();
            tokio::select! {
                _ = &mut stopped => break,
                Some((request, answer)) = channels.requests.recv() => {
                    let result = self.handle_request(request);
                    let _ = answer.send(result);
                }
                Some(heard) = channels.inbox.recv() => self.handle_message(heard).await,
                Some((key, event)) = link_inbox.recv() => self.handle_link_event(key, event),
                Some((kind, peer, content)) = reply_inbox.recv() => {
                    self.whisper_reply(kind, &peer, content);
                }
                (kind, from, bytes) = receive_any(&self.networks) => {
                    self.handle_beacon(kind, from, &bytes);
                }
                Ok(()) = keys.changed() => {}
                Ok(()) = program.changed() => self.join_carried_groups(),
                () = until(due) => {}
            }
            if !self.service.is_private() {
                self.process_pending().await;
            }
        }
        self.send_farewell().await;
    }

    fn now(&self) -> Time {
        Time::ZERO + self.start.elapsed()
    }

    fn deadline(&self) -> Option<Instant> {
        let networks = self
            .networks
            .values()
            .filter_map(|(it, _)| it.poll_timeout());
        let machines = networks.chain(self.once.poll_timeout()).min();
        let machines = machines.map(|time| self.start + Duration::from_micros(time.0));
        [machines, self.invite_at].into_iter().flatten().min()
    }

    fn network(&mut self, kind: NetworkKind) -> Option<&mut Network> {
        self.networks.get_mut(&kind).map(|(network, _)| network)
    }

    fn handle_request(&mut self, request: ZreRequest) -> Result<ZreReply, Failure> {
        let missing = |reason: String| Err(Failure::new(Code::NotFound, reason));
        match request {
            ZreRequest::Peers => {
                let networks = self.networks.values();
                let peers = networks.flat_map(|(network, _)| network.peers());
                Ok(ZreReply::Peers(
                    peers.map(|view| peer_info(&view)).collect(),
                ))
            }
            ZreRequest::Whisper(name, content) => {
                let fits = |view: &View<'_>| {
                    let id = view.id.to_string();
                    view.hello.name == name || (name.len() >= 4 && id.starts_with(&name))
                };
                let found = self.networks.iter().find_map(|(kind, (network, _))| {
                    let peers: Vec<_> = network.peers().into_iter().filter(fits).collect();
                    (peers.len() == 1).then(|| (*kind, peers[0].id))
                });
                if let Some((kind, id)) = found {
                    return match self.whisper(kind, &id, content) {
                        true => Ok(ZreReply::Heard(1)),
                        false => Err(Failure::new(
                            Code::Unavailable,
                            "the peer has not read earlier messages; try again in a moment",
                        )),
                    };
                }
                let shown: String = name.chars().take(64).collect();
                missing(format!(
                    "'{shown}' does not match exactly one peer; `roundel zre list` shows the peers"
                ))
            }
            ZreRequest::Shout(group, content) => {
                let heard = [NetworkKind::Lan, NetworkKind::Wide]
                    .map(|kind| self.shout(kind, &group, &content));
                Ok(ZreReply::Heard(heard.iter().sum()))
            }
        }
    }

    /// Returns false if the peer is not connected, or its address has no room for the content.
    fn whisper(&mut self, kind: NetworkKind, to: &Uuid, content: Bytes) -> bool {
        let now = self.now();
        let link = self.links.get(&(kind, *to));
        let content = link.and_then(|link| link.consumer.hold(content));
        let both = self.network(kind).zip(content);
        both.is_some_and(|(network, content)| network.whisper(now, to, vec![content]))
    }

    /// Whispers a reply that is already charged.
    fn whisper_reply(&mut self, kind: NetworkKind, to: &Uuid, content: Bytes) {
        let now = self.now();
        if let Some(network) = self.network(kind) {
            network.whisper(now, to, vec![content]);
        }
    }

    /// Returns the number of peers in the group whose addresses had room for the content.
    fn shout(&mut self, kind: NetworkKind, group: &str, content: &Bytes) -> usize {
        let now = self.now();
        let Some((network, _)) = self.networks.get_mut(&kind) else {
            return 0;
        };
        network.shout_each(now, group, |id| {
            let link = self.links.get(&(kind, *id))?;
            Some(vec![link.consumer.hold(content.clone())?])
        })
    }

    /// Handles a beacon. On the LAN network, only on-link senders are accepted.
    fn handle_beacon(&mut self, kind: NetworkKind, from: SocketAddr, bytes: &[u8]) {
        let now = self.now();
        let on_link = &self.service.env().entrance.on_link;
        if kind == NetworkKind::Lan && !on_link(from.ip()) {
            return;
        }
        if let Some(network) = self.network(kind) {
            network.handle_beacon(now, from.ip(), bytes);
        }
    }

    fn handle_link_event(&mut self, (kind, peer, number): LinkKey, event: link::Event) {
        let now = self.now();
        let link = self.links.get(&(kind, peer));
        if link.is_none_or(|link| link.number != number) {
            // A newer connection has replaced this one.
            return;
        }
        let Some((network, _)) = self.networks.get_mut(&kind) else {
            return;
        };
        match event {
            link::Event::Opened(local) => network.handle_open(now, &peer, local),
            link::Event::Closed => {
                self.links.remove(&(kind, peer));
                network.handle_closed(now, &peer);
            }
        }
    }

    /// Handles a message from a peer. The network that knows the peer receives it.
    async fn handle_message(&mut self, heard: PeerMessage) {
        let now = self.now();
        let from = heard.origin.from.ip().to_canonical();
        let knows = |kind| {
            let network = self.networks.get(&kind);
            network.is_some_and(|(network, _)| network.knows(&heard.peer))
        };
        let invited = self.invited.contains(from);
        let is_wide = knows(NetworkKind::Wide) || (!knows(NetworkKind::Lan) && invited);
        let kind = match is_wide || !self.networks.contains_key(&NetworkKind::Lan) {
            true => NetworkKind::Wide,
            false => NetworkKind::Lan,
        };
        let Some(network) = self.network(kind) else {
            return;
        };
        network.handle_message(now, &heard.peer, from, &heard.frames);
        roundel_telemetry::count_zre_skipped(network.take_skipped());
        // A peer that has just entered needs its link before anything is whispered to it.
        self.drain_outputs(kind).await;
        while let Some(event) = self.network(kind).and_then(Network::poll_event) {
            self.handle_event(kind, event, Some(heard.origin));
        }
    }

    /// Handles due timeouts, and executes the machines' outputs and events.
    async fn process_pending(&mut self) {
        let now = self.now();
        for (network, _) in self.networks.values_mut() {
            network.handle_timeout(now);
        }
        for action in self.once.handle_timeout(now) {
            self.execute_action(action);
        }
        if self.invite_at.is_some_and(|at| at <= Instant::now()) {
            self.invite().await;
        }
        // An event on one network may send on the other, and sending may disconnect a peer.
        while let Some((kind, event)) = self.next_event().await {
            self.handle_event(kind, event, None);
        }
    }

    /// Executes all outputs, and returns the next event of either network.
    async fn next_event(&mut self) -> Option<(NetworkKind, Event)> {
        self.drain_outputs(NetworkKind::Lan).await;
        self.drain_outputs(NetworkKind::Wide).await;
        let mut networks = self.networks.iter_mut();
        networks.find_map(|(kind, (network, _))| Some((*kind, network.poll_event()?)))
    }
}

/// Waits for a datagram on either network, or forever if there is none.
async fn receive_any(
    networks: &BTreeMap<NetworkKind, (Network, UdpSocket)>,
) -> (NetworkKind, SocketAddr, Bytes) {
    let lan = receive(networks.get(&NetworkKind::Lan).map(|(_, it)| it));
    let wide = receive(networks.get(&NetworkKind::Wide).map(|(_, it)| it));
    tokio::select! {
        (from, bytes) = lan => (NetworkKind::Lan, from, bytes),
        (from, bytes) = wide => (NetworkKind::Wide, from, bytes),
    }
}

fn peer_info(view: &View<'_>) -> Peer {
    Peer {
        id: view.id.to_string(),
        name: view.hello.name.clone(),
        address: view.endpoint,
        groups: view.hello.groups.clone(),
        headers: view.hello.headers.iter().cloned().collect(),
    }
}
