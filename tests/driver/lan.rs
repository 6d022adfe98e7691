//! Boards on one network, in virtual time.
//!
//! Each runs the same machine as on a device. Frames, reads and commits take a fixed time, or as
//! long as a test says; boards stop, and links between groups are cut (`fault`). Clients ask and
//! wait here too (`client`). Every fault there is, drawn from a seed, is for `tests/sim`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::program::occasion::Occasion;
use roundel_base::rng::Rng;
use roundel_base::store::{Batch, LoadId, Loaded, StoreError, StoreId};
use roundel_base::time::{Now, Time, WallTime};
use roundel_proto::board::{Board, LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_security::key::ClusterKey;
use roundel_wire::frame::Frame;
use roundel_wire::peer::Message;

use super::fault::Captured;
use super::medium::Medium;
use super::node::Node;
use super::process::{Output, frame_of};

/// The true wall clock when a world begins.
const WALL_START_MS: u64 = 1_790_000_000_000;
/// An address that does not answer is given up after this.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Where a stream leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// To a board, which knows the stream by this name.
    Board(usize, LinkId),
    /// To an address that has not answered.
    Nobody,
    /// To the test: what the board says there is in [`World::heard`].
    Test,
}

/// One side of a stream.
pub struct Stream {
    pub(super) end: End,
    /// When the last frame sent by it arrives: a stream keeps its order.
    arrival: Time,
    /// A frame was lost on it: nothing more gets through, as in the back-off of TCP.
    is_stalled: bool,
}

impl From<End> for Stream {
    fn from(end: End) -> Self {
        Stream {
            end,
            arrival: Time::ZERO,
            is_stalled: false,
        }
    }
}

enum Delivery {
    Link(LinkId, LinkEvent),
    Datagram(Bytes),
    Loaded(LoadId, Loaded),
    Store(StoreId, Batch),
}

/// What is on its way to one life of a board.
struct Packet {
    at: Time,
    to: usize,
    life: u64,
    delivery: Delivery,
}

/// How long things take that nothing holds up.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// One way over the network.
    pub network: Duration,
    /// A read of a medium.
    pub load: Duration,
}

pub struct World {
    pub now: Time,
    pub nodes: Vec<Node>,
    pub delays: Delays,
    /// In the order in which they arrive.
    queue: VecDeque<Packet>,
    pub(super) next_call: u64,
    pub(super) replies: BTreeMap<CallId, Result<Reply, CallError>>,
    pub(super) cut: BTreeSet<(usize, usize)>,
    pub events: Vec<(usize, Event)>,
    next_incoming: u64,
    /// A stream on which a frame was lost is stalled until it is closed.
    pub streams_stall: bool,
    /// Frames from one board to another take this much longer.
    pub lag: BTreeMap<(usize, usize), Duration>,
    /// Streams asked for.
    pub opened: usize,
    pub grace_time: Duration,
    pub ring_mode: RingMode,
    /// Batches that became durable.
    pub commits: usize,
    /// How long tombstones must have been confirmed.
    pub tombstone_age: Duration,
    /// Boards left alone refuse writes.
    pub refuses_alone: bool,
    /// A file's key for every board; none: they pair.
    pub key: Option<ClusterKey>,
    /// Everything sent, once somebody listens.
    pub captured: Option<Vec<Captured>>,
    /// So many of a hundred datagrams are lost, as the generator draws.
    pub loss: Option<(Rng, u32)>,
    /// The board whose keyring's file cannot be written.
    pub keyrings_fail: Option<usize>,
    /// Bytes of frames sent over streams and in datagrams of a board's own, by type.
    pub sent: BTreeMap<u8, usize>,
    /// Datagrams to addresses at which no board runs.
    pub astray: usize,
    /// What boards said on streams that the test holds the other end of.
    pub heard: Vec<Frame>,
    /// Runs that are due, and where; the test answers them.
    pub due: Vec<(usize, Occasion)>,
    /// Boards whose release knows of no program.
    pub older: BTreeSet<usize>,
    /// What a service answers to a relayed request; none: the request itself.
    pub answer_to_relayed: Option<Bytes>,
}

impl World {
    /// Boards that have never run, with identities that nobody had before.
    pub fn new(count: usize) -> World {
        World::of((0..count).map(Node::new).collect())
    }

    /// The same identities in every run: PKCS#8 documents.
    pub fn with_keys(keys: &[impl AsRef<[u8]>]) -> World {
        let nodes = keys.iter().enumerate();
        World::of(
            nodes
                .map(|(index, key)| Node::with_key(index, key.as_ref().to_vec()))
                .collect(),
        )
    }

    fn of(nodes: Vec<Node>) -> World {
        World {
            now: Time::ZERO,
            nodes,
            delays: Delays {
                network: Duration::from_micros(300),
                load: Duration::from_micros(100),
            },
            queue: VecDeque::new(),
            next_call: 0,
            replies: BTreeMap::new(),
            cut: BTreeSet::new(),
            events: Vec::new(),
            next_incoming: 0,
            streams_stall: false,
            lag: BTreeMap::new(),
            opened: 0,
            grace_time: limit::GRACE_TIME,
            ring_mode: RingMode::Full,
            commits: 0,
            tombstone_age: limit::TOMBSTONE_AGE,
            refuses_alone: false,
            key: Some(ClusterKey::new(0, [7; 32])),
            captured: None,
            loss: None,
            keyrings_fail: None,
            sent: BTreeMap::new(),
            astray: 0,
            heard: Vec::new(),
            due: Vec::new(),
            older: BTreeSet::new(),
            answer_to_relayed: None,
        }
    }
}

impl World {
    /// Both clocks as a board reads them.
    pub(super) fn clock_of(&self, index: usize) -> Now {
        let node = &self.nodes[index];
        let wall_ms = match node.is_clock_unset {
            true => self.now.0 / 1_000,
            false => WALL_START_MS + self.now.0 / 1_000 + node.wall_ahead_ms,
        };
        Now {
            time: self.now,
            wall: WallTime(wall_ms),
        }
    }

    fn deliver(&mut self, after: Duration, to: usize, delivery: Delivery) {
        let at = self.now + after;
        let packet = Packet {
            at,
            to,
            life: self.nodes[to].life,
            delivery,
        };
        match self.queue.back().is_none_or(|last| last.at <= at) {
            true => self.queue.push_back(packet),
            false => {
                let place = self.queue.partition_point(|other| other.at <= at);
                self.queue.insert(place, packet);
            }
        }
    }

    /// The board that runs at an address.
    fn at(&self, endpoint: &SocketAddr) -> Option<usize> {
        let runs = |node: &Node| node.process.is_some() && node.endpoint == *endpoint;
        self.nodes.iter().position(runs)
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Who takes what this board sends to an address.
    fn open_to(&self, index: usize, to: &SocketAddr) -> Option<usize> {
        let there = self.at(to)?;
        let is_open = !self.nodes[there].firewalled && !self.is_cut(index, there);
        is_open.then_some(there)
    }

    /// Hands something to a board that runs, and carries out what it asks for then.
    pub fn with_board(&mut self, index: usize, touch: impl FnOnce(&mut Board, Now)) {
        let now = self.clock_of(index);
        let process = self.nodes[index].process.as_mut().expect("it runs");
        touch(&mut process.board, now);
        self.carry_out(index);
    }

    /// Carries out everything that a board asks for.
    pub(super) fn carry_out(&mut self, index: usize) {
        loop {
            let node = &mut self.nodes[index];
            let Some(output) = node.process.as_mut().and_then(|process| process.poll()) else {
                return;
            };
            match output {
                Output::Store(id, batch) => {
                    let wait = node.commit_time(self.now, &batch);
                    self.deliver(wait, index, Delivery::Store(id, batch));
                }
                Output::Load(id, load) => {
                    node.loads += 1;
                    let loaded = node.medium.load(load);
                    node.values_read += Medium::values_in(&loaded);
                    self.deliver(self.delays.load, index, Delivery::Loaded(id, loaded));
                }
                Output::Link(LinkCommand::Open(id, to)) => self.open(index, id, &to),
                Output::Link(LinkCommand::Close(id)) => self.close(index, id),
                Output::Transmit(transmit) => self.transmit(index, &transmit),
                Output::Keyring(kept) => {
                    let board = &node.process.as_ref().expect("it runs").board;
                    let before = std::mem::replace(&mut node.generation, board.keys().generation());
                    node.medium.owner.take_if(|_| node.generation != before);
                    let is_written = self.keyrings_fail != Some(index);
                    if is_written {
                        node.medium.keyring = Some(kept);
                    }
                    let result = is_written.then_some(()).ok_or("no space".to_owned());
                    let now = self.clock_of(index);
                    self.board_mut(index).handle_keyring(now, result);
                }
                Output::Answer(answer) => drop(self.replies.insert(answer.call, answer.result)),
                Output::Relayed(relayed) => {
                    let now = self.clock_of(index);
                    let answer = self.answer_to_relayed.clone().or(Some(relayed.request));
                    let board = self.board_mut(index);
                    board.handle_relayed(now, relayed.token, answer);
                }
                Output::Event(event) => {
                    if let Event::OwnerChanged(owner) = &event {
                        node.medium.owner = Some(owner.clone());
                    }
                    self.events.push((index, event));
                }
                Output::Program(program) => node.program = program,
                Output::Due(occasion) => self.due.push((index, occasion)),
            }
        }
    }

    fn open(&mut self, index: usize, here: LinkId, address: &SocketAddr) {
        self.opened += 1;
        let Some(to) = self.open_to(index, address) else {
            self.nodes[index].lead(here, End::Nobody);
            let stopped = self.nodes.iter().any(|node| node.endpoint == *address);
            let wait = match stopped && self.at(address).is_none() {
                true => self.delays.network,
                false => CONNECT_TIMEOUT,
            };
            return self.deliver(wait, index, Delivery::Link(here, LinkEvent::Closed));
        };
        let there = self.draw_incoming();
        self.nodes[index].lead(here, End::Board(to, there));
        self.nodes[to].lead(there, End::Board(index, here));
        let remote = self.nodes[index].endpoint;
        let accepted = Delivery::Link(there, LinkEvent::Accepted { remote });
        self.deliver(self.delays.network, to, accepted);
        let opened = Delivery::Link(here, LinkEvent::Opened);
        self.deliver(self.delays.network, index, opened);
    }

    fn close(&mut self, index: usize, here: LinkId) {
        let process = self.nodes[index].process.as_mut().expect("it runs");
        if let Some(stream) = process.links.remove(&here) {
            self.hang_up(stream.end);
        }
    }

    /// The other end of a stream hears that it is closed.
    pub(super) fn hang_up(&mut self, end: End) {
        if let End::Board(to, there) = end {
            let closed = Delivery::Link(there, LinkEvent::Closed);
            self.deliver(self.delays.network, to, closed);
        }
    }

    pub(super) fn draw_incoming(&mut self) -> LinkId {
        self.next_incoming += 1;
        LinkId(LinkId::INCOMING | self.next_incoming)
    }

    /// Sends as the board would, with its keys.
    pub(super) fn transmit(&mut self, index: usize, transmit: &Transmit) {
        *self.sent.entry(transmit.bytes[1]).or_default() += transmit.bytes.len();
        match transmit.to {
            Route::Datagram(to, _) => {
                self.astray += usize::from(self.at(&to).is_none());
                let Some(to) = self.open_to(index, &to) else {
                    return;
                };
                let Some(bytes) = self.board_mut(index).seal(transmit) else {
                    return;
                };
                if let Some(captured) = &mut self.captured {
                    captured.push(Captured::Datagram(to, bytes.clone()));
                }
                if !self.is_lost() {
                    self.deliver(self.delays.network, to, Delivery::Datagram(bytes));
                }
            }
            Route::Link(here) => self.send_frame(index, here, transmit),
        }
    }

    fn send_frame(&mut self, index: usize, here: LinkId, transmit: &Transmit) {
        let process = self.nodes[index].process.as_mut().expect("it runs");
        let Some(stream) = process.links.get_mut(&here) else {
            return;
        };
        let (to, there) = match stream.end {
            End::Board(to, there) => (to, there),
            End::Nobody => return,
            End::Test => {
                let said = process.board.seal(transmit);
                return self.heard.extend(said.as_ref().map(frame_of));
            }
        };
        let kind = transmit.bytes[1];
        if kind == Message::PROGRAM && self.older.contains(&to) {
            return self.refuse_frame(to, there, kind);
        }
        let is_cut = self.cut.contains(&(index, to));
        stream.is_stalled |= is_cut && self.streams_stall;
        if is_cut || stream.is_stalled {
            return;
        }
        let Some(bytes) = process.board.seal(transmit) else {
            return;
        };
        let frame = frame_of(&bytes);
        if let Some(captured) = &mut self.captured {
            captured.push(Captured::Frame(to, there, frame.clone()));
        }
        let lag = self.lag.get(&(index, to)).copied().unwrap_or_default();
        stream.arrival = stream.arrival.max(self.now + self.delays.network + lag);
        let wait = stream.arrival.since(self.now);
        self.deliver(wait, to, Delivery::Link(there, LinkEvent::Frame(frame)));
    }

    /// What a release says to a type of frames that came after it.
    fn refuse_frame(&mut self, index: usize, link: LinkId, kind: u8) {
        let text = "not known here".to_owned();
        let refusal = Transmit {
            to: Route::Link(link),
            bytes: Message::Error { kind, text }.encode(),
            after: None,
        };
        self.transmit(index, &refusal);
    }

    /// Runs until nothing is due before `until`.
    pub fn run_until(&mut self, until: Time) {
        loop {
            let delivery = self.queue.front().map(|packet| packet.at);
            if delivery.is_some_and(|at| at <= self.now)
                && let Some(packet) = self.queue.pop_front()
            {
                self.hand_over(packet);
                continue;
            }
            let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
            let timeouts = processes.filter_map(|process| process.board.poll_timeout());
            let next = timeouts.chain(delivery).min();
            let Some(next) = next.filter(|at| *at <= until) else {
                self.now = until;
                return;
            };
            self.now = self.now.max(next);
            if delivery.is_none_or(|at| at > self.now) {
                self.time_out();
            }
        }
    }

    pub fn run_for(&mut self, duration: Duration) {
        self.run_until(self.now + duration);
    }

    /// Every board does what is due.
    fn time_out(&mut self) {
        for index in 0..self.nodes.len() {
            let now = self.clock_of(index);
            if let Some(process) = &mut self.nodes[index].process
                && process
                    .board
                    .poll_timeout()
                    .is_some_and(|at| at <= now.time)
            {
                process.board.handle_timeout(now);
                self.carry_out(index);
            }
        }
    }

    fn hand_over(&mut self, packet: Packet) {
        let Packet {
            to, life, delivery, ..
        } = packet;
        let now = self.clock_of(to);
        let node = &mut self.nodes[to];
        let Some(process) = node.process.as_mut().filter(|_| node.life == life) else {
            return;
        };
        match delivery {
            Delivery::Link(id, event) => {
                if event == LinkEvent::Closed {
                    process.links.remove(&id);
                }
                process.board.handle_link(now, id, event);
            }
            Delivery::Datagram(bytes) => process.board.handle_datagram(now, &bytes),
            Delivery::Loaded(id, loaded) => process.board.handle_loaded(now, id, Ok(loaded)),
            Delivery::Store(id, batch) => {
                self.commits += 1;
                let result = match node.full {
                    true => Err(StoreError::Full {
                        free_bytes: 1,
                        needed_bytes: 2,
                    }),
                    false => Ok(node.medium.commit(batch)),
                };
                for transmit in process.stored(id, result.is_ok()) {
                    self.transmit(to, &transmit);
                }
                self.board_mut(to).handle_stored(now, id, result);
            }
        }
        self.carry_out(to);
    }

    /// A board that runs.
    pub fn board(&self, index: usize) -> &Board {
        let process = self.nodes[index].process.as_ref();
        &process.expect("it runs").board
    }

    pub fn board_mut(&mut self, index: usize) -> &mut Board {
        let process = self.nodes[index].process.as_mut();
        &mut process.expect("it runs").board
    }
}
