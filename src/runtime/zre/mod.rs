//! ZRE on sockets: beacons over UDP, a connection to each peer, and the requests that are
//! whispered.
//!
//! The messages of others come in by the board's own port (`router`). Two networks may run at once,
//! each with an id of its own: that of the LAN, and the wide one of @Once, which has no broadcasts.
//! A whisper that is a request is answered by a whisper. Its sender may do what it may do over
//! HTTP.
//!
//! What a peer can fill is charged to its address: the message that arrives (`router`), its entry
//! in the table of peers (`proto/zre`), its calls and its lines of the log (`talk`), and what is
//! queued for it (`link`).
//!
//! Nothing of this exists on a board where it is off.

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
use tokio::task::JoinHandle;
use tokio::time::Instant;

use roundel_base::time::Time;
use roundel_proto::zre::once::{Once, Roles};
use roundel_proto::zre::{Event, Network, View};
use roundel_service::zre::{Answering, Ask, Peer, Peers, Told};
use roundel_service::{Backend, Failure, Service};
use roundel_wire::jsonrpc::Code;
use roundel_wire::zre::{SIGNATURE, Uuid};

use super::share::Shares;
use beacon::{receive, socket};
use invitation::Invitations;
use link::{Link, Sending};
use talk::Chatter;

/// The port of the wide network's beacons.
pub const PORT_WIDE: u16 = 5_671;
/// Calls of methods that wait for this task.
const WAITING_MAX: usize = 64;
/// Messages of peers that wait for this task. Further ones stay charged to their connections.
const INBOX_MAX: usize = 1;
/// Bytes that are queued for all peers.
pub const QUEUED_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// Of these, the bytes for one address: room for the largest answer.
pub const QUEUED_BYTES_PER_SOURCE_MAX: usize = 5 * 1_024 * 1_024;
/// Bytes of whispered calls that run or wait.
pub const CALLS_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// Of these, the bytes of one address: room for the largest request.
pub const CALLS_BYTES_PER_SOURCE_MAX: usize = 2 * 1_024 * 1_024;
/// Between two beacons to a host that was invited.
const INVITE_PERIOD: Duration = Duration::from_secs(1);

/// A message of a peer, as it came in.
#[derive(Clone, Debug)]
pub struct Heard {
    /// The peer, as its connection says.
    pub peer: Uuid,
    /// Its address.
    pub from: SocketAddr,
    /// Ours.
    pub local: SocketAddr,
    /// All of it.
    pub frames: Vec<Bytes>,
}

/// Returns whether a message is one of ZRE.
pub(crate) fn is_message(frames: &[Bytes]) -> bool {
    frames
        .first()
        .is_some_and(|frame| frame.starts_with(&SIGNATURE))
}

/// What this board does among ZRE peers.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The interfaces that were named; none: all that lead to a LAN.
    pub interfaces: Vec<String>,
    /// The network of the LAN, and the port of its beacons.
    pub lan: Option<(roundel_proto::zre::Settings, u16)>,
    /// The network of @Once.
    pub wide: Option<roundel_proto::zre::Settings>,
    /// What it does there.
    pub roles: Roles,
    /// Hosts that are invited until they say HELLO.
    pub join: Vec<String>,
    /// Groups whose shouts are carried.
    pub carry: Vec<String>,
}

/// The ends that others hold before the task runs.
pub struct Ends {
    /// For the service.
    pub peers: Peers,
    /// For the door.
    pub heard: mpsc::Sender<Heard>,
    asked: mpsc::Receiver<(Ask, oneshot::Sender<Result<Told, Failure>>)>,
    inbox: mpsc::Receiver<Heard>,
}

impl Default for Ends {
    fn default() -> Self {
        let (asks, asked) = mpsc::channel(WAITING_MAX);
        let (heard, inbox) = mpsc::channel(INBOX_MAX);
        let ask = move |ask| -> Answering {
            let asks = asks.clone();
            Box::pin(async move {
                let stopping = || Failure::new(Code::Unavailable, "the board is stopping");
                let (answer, told) = oneshot::channel();
                asks.send((ask, answer)).await.map_err(|_| stopping())?;
                told.await.map_err(|_| stopping())?
            })
        };
        Ends {
            peers: Arc::new(ask),
            heard,
            asked,
            inbox,
        }
    }
}

/// One of the two networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Lan,
    Wide,
}

/// A connection: its network, its peer, and a number, since one may follow another.
type Key = (Kind, Uuid, u64);

struct Task<B> {
    service: Service<B>,
    settings: Settings,
    networks: BTreeMap<Kind, (Network, UdpSocket)>,
    once: Once,
    invited: Invitations,
    invite_at: Option<Instant>,
    links: BTreeMap<(Kind, Uuid), Link>,
    /// The connection that was hung up last, which may still send its queue. Only one is kept, so
    /// that a peer cannot pile them up by repeating its HELLO.
    closing: Option<Sending>,
    opened: u64,
    dealers: mpsc::UnboundedSender<(Key, link::Event)>,
    /// Bounded by `queued`, to which each answer is charged.
    answers: mpsc::UnboundedSender<(Kind, Uuid, Bytes)>,
    queued: Shares,
    calls: Shares,
    chatter: Chatter,
    start: Instant,
}

/// A task that runs.
pub struct Running {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Running {
    /// Has it say farewell and end.
    pub async fn stop(self) {
        let _ = self.stop.send(());
        let _ = self.task.await;
    }
}

/// Binds the sockets and starts the task.
///
/// # Errors
/// When a port of beacons cannot be had.
pub fn start<B: Backend>(
    service: Service<B>,
    settings: Settings,
    ends: Ends,
) -> io::Result<Running> {
    let mut networks = BTreeMap::new();
    let begin = |settings: &roundel_proto::zre::Settings, port| {
        let network = Network::new(settings.clone(), Time::ZERO);
        Ok::<_, io::Error>((network, socket(port)?))
    };
    if let Some((lan, port)) = &settings.lan {
        networks.insert(Kind::Lan, begin(lan, *port)?);
    }
    let me = match &settings.wide {
        Some(wide) => {
            networks.insert(Kind::Wide, begin(wide, PORT_WIDE)?);
            wide.me
        }
        None => Uuid([0; 16]),
    };
    let (dealers, dealt) = mpsc::unbounded_channel();
    let (answers, answered) = mpsc::unbounded_channel();
    let task = Task {
        once: Once::new(settings.roles, settings.carry.clone(), me),
        invited: Invitations::new(&settings.join),
        chatter: Chatter::start(service.facts().log.clone()),
        invite_at: (!settings.join.is_empty()).then(Instant::now),
        service,
        settings,
        networks,
        links: BTreeMap::new(),
        closing: None,
        opened: 0,
        dealers,
        answers,
        queued: Shares::new(QUEUED_BYTES_PER_SOURCE_MAX, QUEUED_BYTES_MAX),
        calls: Shares::new(CALLS_BYTES_PER_SOURCE_MAX, CALLS_BYTES_MAX),
        start: Instant::now(),
    };
    let (stop, stopped) = oneshot::channel();
    Ok(Running {
        stop,
        task: tokio::spawn(task.run(ends, stopped, dealt, answered)),
    })
}

impl<B: Backend> Task<B> {
    async fn run(
        mut self,
        mut ends: Ends,
        mut stopped: oneshot::Receiver<()>,
        mut dealt: mpsc::UnboundedReceiver<(Key, link::Event)>,
        mut answered: mpsc::UnboundedReceiver<(Kind, Uuid, Bytes)>,
    ) {
        let mut keys = self.service.facts().entrance.keys.clone();
        loop {
            if self.service.is_private() {
                tokio::select! {
                    _ = &mut stopped => return,
                    () = self.suspend(&mut ends) => {}
                }
            }
            let due = self.deadline();
            tokio::select! {
                _ = &mut stopped => break,
                Some((ask, answer)) = ends.asked.recv() => {
                    let told = self.ask(ask);
                    let _ = answer.send(told);
                }
                Some(heard) = ends.inbox.recv() => self.hear(heard).await,
                Some((key, event)) = dealt.recv() => self.dealt(key, event),
                Some((kind, peer, content)) = answered.recv() => {
                    self.pass_answer(kind, &peer, content);
                }
                (kind, from, bytes) = datagram(&self.networks) => self.beacon(kind, from, &bytes),
                Ok(()) = keys.changed() => {}
                () = until(due) => {}
            }
            if !self.service.is_private() {
                self.settle().await;
            }
        }
        self.farewell().await;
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

    fn network(&mut self, kind: Kind) -> Option<&mut Network> {
        self.networks.get_mut(&kind).map(|(network, _)| network)
    }

    fn ask(&mut self, ask: Ask) -> Result<Told, Failure> {
        let missing = |reason: String| Err(Failure::new(Code::NotFound, reason));
        match ask {
            Ask::Peers => {
                let networks = self.networks.values();
                let peers = networks.flat_map(|(network, _)| network.peers());
                Ok(Told::Peers(peers.map(|view| row(&view)).collect()))
            }
            Ask::Whisper(called, content) => {
                let fits = |view: &View<'_>| {
                    let id = view.id.to_string();
                    view.hello.name == called || (called.len() >= 4 && id.starts_with(&called))
                };
                let found = self.networks.iter().find_map(|(kind, (network, _))| {
                    let peers: Vec<_> = network.peers().into_iter().filter(fits).collect();
                    (peers.len() == 1).then(|| (*kind, peers[0].id))
                });
                if let Some((kind, id)) = found {
                    return match self.whisper(kind, &id, content) {
                        true => Ok(Told::Heard(1)),
                        false => Err(Failure::new(
                            Code::Unavailable,
                            "the peer has not read earlier messages; try again in a moment",
                        )),
                    };
                }
                let shown: String = called.chars().take(64).collect();
                missing(format!(
                    "no peer, or more than one, is called '{shown}'; `roundel zre list` shows them"
                ))
            }
            Ask::Shout(group, content) => {
                let heard = [Kind::Lan, Kind::Wide].map(|kind| self.shout(kind, &group, &content));
                Ok(Told::Heard(heard.iter().sum()))
            }
        }
    }

    /// Returns false if the peer is not there, or its address has no room for the content.
    fn whisper(&mut self, kind: Kind, to: &Uuid, content: Bytes) -> bool {
        let now = self.now();
        let link = self.links.get(&(kind, *to));
        let content = link.and_then(|link| link.holder.hold(content));
        let both = self.network(kind).zip(content);
        both.is_some_and(|(network, content)| network.whisper(now, to, vec![content]))
    }

    /// Whispers an answer that is charged already.
    fn pass_answer(&mut self, kind: Kind, to: &Uuid, content: Bytes) {
        let now = self.now();
        if let Some(network) = self.network(kind) {
            network.whisper(now, to, vec![content]);
        }
    }

    /// Returns the number of peers in the group whose addresses had room for the content.
    fn shout(&mut self, kind: Kind, group: &str, content: &Bytes) -> usize {
        let now = self.now();
        let Some((network, _)) = self.networks.get_mut(&kind) else {
            return 0;
        };
        network.shout_each(now, group, |id| {
            let link = self.links.get(&(kind, *id))?;
            Some(vec![link.holder.hold(content.clone())?])
        })
    }

    /// Beacons count only from a LAN of this board, or on the wide network.
    fn beacon(&mut self, kind: Kind, from: SocketAddr, bytes: &[u8]) {
        let now = self.now();
        let on_link = &self.service.facts().entrance.on_link;
        if kind == Kind::Lan && !on_link(from.ip()) {
            return;
        }
        if let Some(network) = self.network(kind) {
            network.handle_beacon(now, from.ip(), bytes);
        }
    }

    fn dealt(&mut self, (kind, peer, number): Key, event: link::Event) {
        let now = self.now();
        let link = self.links.get(&(kind, peer));
        if link.is_none_or(|link| link.number != number) {
            // Another one has taken its place.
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

    /// A message of a peer. Whom it knows here tells the network that it means.
    async fn hear(&mut self, heard: Heard) {
        let now = self.now();
        let from = heard.from.ip().to_canonical();
        let knows = |kind| {
            let network = self.networks.get(&kind);
            network.is_some_and(|(network, _)| network.knows(&heard.peer))
        };
        let invited = self.invited.contains(from);
        let is_wide = knows(Kind::Wide) || (!knows(Kind::Lan) && invited);
        let kind = match is_wide || !self.networks.contains_key(&Kind::Lan) {
            true => Kind::Wide,
            false => Kind::Lan,
        };
        let Some(network) = self.network(kind) else {
            return;
        };
        network.handle_message(now, &heard.peer, from, &heard.frames);
        roundel_telemetry::count_zre_skipped(network.take_skipped());
        // A peer that has just entered needs its link before anything is whispered to it.
        self.carry_out_all(kind).await;
        while let Some(event) = self.network(kind).and_then(Network::poll_event) {
            self.happened(kind, event, Some((heard.from, heard.local)));
        }
    }

    /// Does what is due and what the machines ask for.
    async fn settle(&mut self) {
        let now = self.now();
        for (network, _) in self.networks.values_mut() {
            network.handle_timeout(now);
        }
        for action in self.once.handle_timeout(now) {
            self.act(action);
        }
        if self.invite_at.is_some_and(|at| at <= Instant::now()) {
            self.invite().await;
        }
        // An event of one network may send on the other, and sending may end a peer.
        while let Some((kind, event)) = self.next_event().await {
            self.happened(kind, event, None);
        }
    }

    /// Carries out all outputs, and returns the next event of either network.
    async fn next_event(&mut self) -> Option<(Kind, Event)> {
        self.carry_out_all(Kind::Lan).await;
        self.carry_out_all(Kind::Wide).await;
        let mut networks = self.networks.iter_mut();
        networks.find_map(|(kind, (network, _))| Some((*kind, network.poll_event()?)))
    }
}

/// The next datagram of any network; never when there is none.
async fn datagram(networks: &BTreeMap<Kind, (Network, UdpSocket)>) -> (Kind, SocketAddr, Bytes) {
    let lan = receive(networks.get(&Kind::Lan).map(|(_, it)| it));
    let wide = receive(networks.get(&Kind::Wide).map(|(_, it)| it));
    tokio::select! {
        (from, bytes) = lan => (Kind::Lan, from, bytes),
        (from, bytes) = wide => (Kind::Wide, from, bytes),
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

fn row(view: &View<'_>) -> Peer {
    Peer {
        id: view.id.to_string(),
        name: view.hello.name.clone(),
        address: view.endpoint,
        groups: view.hello.groups.clone(),
        headers: view.hello.headers.iter().cloned().collect(),
    }
}
