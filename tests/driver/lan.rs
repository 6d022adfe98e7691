//! Boards on one network, in virtual time.
//!
//! Each board runs the same state machine as on a device. Frames, reads and commits take a fixed
//! time, which a test can change. `fault` stops boards and cuts links, and `client` sends calls.
//! Random faults drawn from a seed belong to `tests/sim`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::integrity::DiskEvent;
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::pair::RouterReply;
use roundel_base::program::firing::Firing;
use roundel_base::rng::Rng;
use roundel_base::store::{Batch, LoadId, Loaded, StoreError, StoreId};
use roundel_base::time::{Now, Time, WallTime};
use roundel_proto::board::{Board, LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_security::key::ClusterKey;
use roundel_wire::frame::Frame;

use super::fault::Captured;
use super::node::Node;
use super::process::{Output, frame_of};

/// The true wall-clock time at the start of a world.
const WALL_START_MS: u64 = 1_790_000_000_000;
/// Time after which connecting to a silent address fails.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The remote end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A board, by its index and its own id of the link.
    Board(usize, LinkId),
    /// An address that has not answered.
    Unreachable,
    /// The test, which finds the board's frames in [`World::received`].
    Test,
}

/// One side of a stream.
pub struct Stream {
    pub(super) end: End,
    /// Arrival time of the last frame sent. Later frames must not overtake it.
    arrival: Time,
    /// A frame that was lost and all behind it, which wait as during TCP back-off.
    stalled: Vec<Frame>,
}

impl From<End> for Stream {
    fn from(end: End) -> Self {
        Stream {
            end,
            arrival: Time::ZERO,
            stalled: Vec::new(),
        }
    }
}

enum Delivery {
    Link(LinkId, LinkEvent),
    Datagram(Bytes),
    Loaded(LoadId, Result<Loaded, StoreError>),
    BlockDropped,
    Store(StoreId, Batch),
}

/// A delivery in flight to one incarnation of a board.
struct Packet {
    at: Time,
    to: usize,
    incarnation: u64,
    delivery: Delivery,
}

/// Base latencies, without injected delays.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// One-way network latency.
    pub network: Duration,
    /// Latency of a read from storage.
    pub load: Duration,
}

pub struct World {
    pub now: Time,
    pub nodes: Vec<Node>,
    pub delays: Delays,
    /// Deliveries in flight, sorted by arrival time.
    queue: VecDeque<Packet>,
    pub(super) next_call: u64,
    pub(super) replies: BTreeMap<CallId, Result<Reply, CallError>>,
    pub(super) cut: BTreeSet<(usize, usize)>,
    pub events: Vec<(usize, Event)>,
    next_incoming: u64,
    /// Whether a stream that lost a frame stalls until it is closed, or until `retransmit`.
    pub streams_stall: bool,
    /// Extra latency of frames, by sender and receiver.
    pub lag: BTreeMap<(usize, usize), Duration>,
    /// Number of connection attempts.
    pub opened: usize,
    pub grace_time: Duration,
    pub ring_mode: RingMode,
    /// For each block that a board has dropped: its key, and the number of others that had it.
    pub block_drops: Vec<(roundel_base::item::Key, usize)>,
    /// The number of file procedures so far, which seeds the next one.
    pub task_count: u64,
    /// Number of batches whose commit has finished, including refused ones.
    pub commits: usize,
    /// Time for which a tombstone must have been confirmed before it is collected.
    pub tombstone_age: Duration,
    /// Whether a board that is left alone refuses writes.
    pub refuses_alone: bool,
    /// The cluster key in every board's key file. With `None` the boards pair.
    pub key: Option<ClusterKey>,
    /// Set to `Some` to record everything that boards send.
    pub captured: Option<Vec<Captured>>,
    /// The generator and the percentage for datagram loss.
    pub loss: Option<(Rng, u32)>,
    /// The board whose keyring file cannot be written.
    pub keyring_write_fails: Option<usize>,
    /// Bytes that boards sent over streams and in datagrams, by frame type.
    pub sent: BTreeMap<u8, usize>,
    /// Number of datagrams sent to addresses where no board runs.
    pub misdirected: usize,
    /// Frames that boards sent on streams opened by the test.
    pub received: Vec<Frame>,
    /// Firings that are due, with the index of their board. The test completes them.
    pub due: Vec<(usize, Firing)>,
    /// The service's reply to a forwarded request. With `None` the request is echoed.
    pub forwarded_reply: Option<Bytes>,
    /// The identities that clones take. Further ones are random.
    pub spare_identities: Vec<Vec<u8>>,
}

impl World {
    /// Creates boards with fresh random identities, without starting them.
    pub fn new(count: usize) -> World {
        World::from_nodes((0..count).map(Node::new).collect())
    }

    /// Creates boards with fixed identities, given as PKCS#8 documents.
    pub fn with_keys(keys: &[impl AsRef<[u8]>]) -> World {
        let nodes = keys.iter().enumerate();
        World::from_nodes(
            nodes
                .map(|(index, key)| Node::with_key(index, key.as_ref().to_vec()))
                .collect(),
        )
    }

    fn from_nodes(nodes: Vec<Node>) -> World {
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
            block_drops: Vec::new(),
            task_count: 0,
            commits: 0,
            tombstone_age: limit::TOMBSTONE_AGE,
            refuses_alone: false,
            key: Some(ClusterKey::new(0, [7; 32])),
            captured: None,
            loss: None,
            keyring_write_fails: None,
            sent: BTreeMap::new(),
            misdirected: 0,
            received: Vec::new(),
            due: Vec::new(),
            forwarded_reply: None,
            spare_identities: Vec::new(),
        }
    }
}

impl World {
    /// The monotonic and wall-clock time as the board reads them.
    pub fn clock_of(&self, index: usize) -> Now {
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
        let at = (self.now + after).max(self.nodes[to].paused_until);
        let packet = Packet {
            at,
            to,
            incarnation: self.nodes[to].incarnation,
            delivery,
        };
        match self.queue.back().is_none_or(|last| last.at <= at) {
            true => self.queue.push_back(packet),
            false => {
                let position = self.queue.partition_point(|other| other.at <= at);
                self.queue.insert(position, packet);
            }
        }
    }

    /// The running board at an address.
    fn board_at(&self, endpoint: &SocketAddr) -> Option<usize> {
        let runs = |node: &Node| node.process.is_some() && node.endpoint == *endpoint;
        self.nodes.iter().position(runs)
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to))
    }

    /// The board that receives what board `index` sends to an address, unless a firewall or a cut
    /// blocks it.
    fn receiver_at(&self, index: usize, to: &SocketAddr) -> Option<usize> {
        let there = self.board_at(to)?;
        let is_open = !self.nodes[there].firewalled && !self.is_cut(index, there);
        is_open.then_some(there)
    }

    /// Gives an input to a running board, then processes its outputs.
    pub fn with_board(&mut self, index: usize, input: impl FnOnce(&mut Board, Now)) {
        let now = self.clock_of(index);
        let process = self.nodes[index].process.as_mut().expect("it runs");
        input(&mut process.board, now);
        self.drain_outputs(index);
    }

    /// Processes all pending outputs of a board.
    pub(super) fn drain_outputs(&mut self, index: usize) {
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
                    let (loaded, has_dropped) = node.load(load);
                    if has_dropped {
                        self.deliver(self.delays.load, index, Delivery::BlockDropped);
                    }
                    self.deliver(self.delays.load, index, Delivery::Loaded(id, loaded));
                }
                Output::Link(LinkCommand::Open(id, to)) => self.open(index, id, &to),
                Output::Link(LinkCommand::Close(id)) => self.close(index, id),
                Output::Transmit(transmit) => self.transmit(index, &transmit),
                Output::Keyring(keyring) => {
                    let board = &node.process.as_ref().expect("it runs").board;
                    let before = std::mem::replace(&mut node.generation, board.keys().generation());
                    node.storage.owner.take_if(|_| node.generation != before);
                    let is_written = self.keyring_write_fails != Some(index);
                    if is_written {
                        node.storage.keyring = Some(keyring);
                    }
                    let result = is_written.then_some(()).ok_or("no space".to_owned());
                    let now = self.clock_of(index);
                    self.board_mut(index).handle_keyring(now, result);
                }
                Output::Answer(answer) => drop(self.replies.insert(answer.call, answer.result)),
                Output::Relayed(relayed) => {
                    if let Some(requests) = &mut node.relayed {
                        requests.push(relayed);
                        continue;
                    }
                    let now = self.clock_of(index);
                    let answer = self.forwarded_reply.clone().or(Some(relayed.request));
                    let board = self.board_mut(index);
                    board.handle_relayed(now, relayed.token, answer);
                }
                Output::Event(event) => {
                    if let Event::OwnerChanged(owner) = &event {
                        node.storage.owner = Some(owner.clone());
                    }
                    let has_yielded = matches!(event, Event::ClonedCard { yields: true, .. });
                    self.events.push((index, event));
                    if has_yielded {
                        self.restart_with_new_identity(index);
                    }
                }
                Output::Program(program) => node.program = program,
                Output::Due(firing) => self.due.push((index, firing)),
            }
        }
    }

    fn open(&mut self, index: usize, here: LinkId, address: &SocketAddr) {
        self.opened += 1;
        let Some(to) = self.receiver_at(index, address) else {
            self.nodes[index].add_stream(here, End::Unreachable);
            let stopped = self.nodes.iter().any(|node| node.endpoint == *address);
            let wait = match stopped && self.board_at(address).is_none() {
                true => self.delays.network,
                false => CONNECT_TIMEOUT,
            };
            return self.deliver(wait, index, Delivery::Link(here, LinkEvent::Closed));
        };
        let there = self.next_incoming_link();
        self.nodes[index].add_stream(here, End::Board(to, there));
        self.nodes[to].add_stream(there, End::Board(index, here));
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

    /// Notifies the remote end that the stream is closed.
    pub(super) fn hang_up(&mut self, end: End) {
        if let End::Board(to, there) = end {
            let closed = Delivery::Link(there, LinkEvent::Closed);
            self.deliver(self.delays.network, to, closed);
        }
    }

    pub(super) fn next_incoming_link(&mut self) -> LinkId {
        self.next_incoming += 1;
        LinkId(LinkId::INCOMING | self.next_incoming)
    }

    /// Seals a message with the board's keys and sends it.
    pub(super) fn transmit(&mut self, index: usize, transmit: &Transmit) {
        *self.sent.entry(transmit.bytes[1]).or_default() += transmit.bytes.len();
        match transmit.to {
            Route::Datagram(to, _) => {
                self.misdirected += usize::from(self.board_at(&to).is_none());
                let Some(to) = self.receiver_at(index, &to) else {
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
            End::Unreachable => return,
            End::Test => {
                let sealed = process.board.seal(transmit);
                return self.received.extend(sealed.as_ref().map(frame_of));
            }
        };
        let is_cut = self.cut.contains(&(index, to));
        if is_cut && !self.streams_stall {
            return;
        }
        let Some(bytes) = process.board.seal(transmit) else {
            return;
        };
        let frame = frame_of(&bytes);
        if is_cut || !stream.stalled.is_empty() {
            return stream.stalled.push(frame);
        }
        if let Some(captured) = &mut self.captured {
            captured.push(Captured::Frame(to, there, frame.clone()));
        }
        let lag = self.lag.get(&(index, to)).copied().unwrap_or_default();
        stream.arrival = stream.arrival.max(self.now + self.delays.network + lag);
        let wait = stream.arrival.since(self.now);
        self.deliver(wait, to, Delivery::Link(there, LinkEvent::Frame(frame)));
    }

    /// Ends the back-off of the stalled streams, as TCP does some time after a cut has healed.
    #[allow(dead_code, reason = "only the unit tests of a pair need it")]
    pub fn retransmit(&mut self) {
        let processes = self.nodes.iter_mut().flat_map(|it| &mut it.process);
        let streams = processes.flat_map(|it| it.links.values_mut());
        let stalled = streams.flat_map(|it| std::iter::repeat(it.end).zip(it.stalled.drain(..)));
        for (end, frame) in Vec::from_iter(stalled) {
            if let End::Board(to, there) = end {
                self.deliver(
                    self.delays.network,
                    to,
                    Delivery::Link(there, LinkEvent::Frame(frame)),
                );
            }
        }
    }

    /// Runs until nothing is due before `until`.
    pub fn run_until(&mut self, until: Time) {
        loop {
            let delivery = self.queue.front().map(|packet| packet.at);
            if delivery.is_some_and(|at| at <= self.now)
                && let Some(packet) = self.queue.pop_front()
            {
                self.handle_packet(packet);
                continue;
            }
            let Some(next) = self.next_due().filter(|at| *at <= until) else {
                self.now = until;
                return;
            };
            self.now = self.now.max(next);
            if delivery.is_none_or(|at| at > self.now) {
                self.fire_timers();
            }
        }
    }

    /// The time of the next delivery or timer.
    pub fn next_due(&self) -> Option<Time> {
        let timeout = |it: &Node| {
            Some(
                it.process
                    .as_ref()?
                    .board
                    .poll_timeout()?
                    .max(it.paused_until),
            )
        };
        let timeouts = self.nodes.iter().filter_map(timeout);
        timeouts.chain(self.queue.front().map(|it| it.at)).min()
    }

    pub fn run_for(&mut self, duration: Duration) {
        self.run_until(self.now + duration);
    }

    /// Fires the due timers of every board.
    fn fire_timers(&mut self) {
        for index in 0..self.nodes.len() {
            let now = self.clock_of(index);
            let node = &mut self.nodes[index];
            if let Some(process) = &mut node.process
                && node.paused_until <= now.time
                && process
                    .board
                    .poll_timeout()
                    .is_some_and(|at| at <= now.time)
            {
                process.board.handle_timeout(now);
                if let Some(query) = process.board.poll_router() {
                    node.router_probes += usize::from(query.is_probe);
                    let reply = RouterReply {
                        gateway: node.reaches_router.map(|_| [10, 0, 255, 1].into()),
                        has_answered: query.is_probe && node.reaches_router == Some(true),
                    };
                    process.board.handle_router(now, reply);
                }
                self.drain_outputs(index);
            }
        }
    }

    fn handle_packet(&mut self, packet: Packet) {
        let Packet {
            to,
            incarnation,
            delivery,
            ..
        } = packet;
        let now = self.clock_of(to);
        if let Delivery::Store(_, batch) = &delivery {
            self.note_block_drops(to, batch);
        }
        let node = &mut self.nodes[to];
        let is_refused = matches!(&delivery, Delivery::Store(_, batch) if node.refuses(batch));
        let Some(process) = node
            .process
            .as_mut()
            .filter(|_| node.incarnation == incarnation)
        else {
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
            Delivery::Loaded(id, loaded) => process.board.handle_loaded(now, id, loaded),
            Delivery::BlockDropped => process
                .board
                .handle_disk_event(now, DiskEvent::BlockDropped),
            Delivery::Store(id, batch) => {
                self.commits += 1;
                let result = match is_refused {
                    _ if node.is_disk_dead => Err(StoreError::Indeterminate("EIO".into())),
                    true => Err(StoreError::Full {
                        free_bytes: 1,
                        needed_bytes: 2,
                    }),
                    false => Ok(node.storage.commit(batch)),
                };
                for transmit in process.complete_store(id, result.is_ok()) {
                    self.transmit(to, &transmit);
                }
                self.board_mut(to).handle_stored(now, id, result);
            }
        }
        self.drain_outputs(to);
    }

    /// The state machine of a running board.
    pub fn board(&self, index: usize) -> &Board {
        let process = self.nodes[index].process.as_ref();
        &process.expect("it runs").board
    }

    pub fn board_mut(&mut self, index: usize) -> &mut Board {
        let process = self.nodes[index].process.as_mut();
        &mut process.expect("it runs").board
    }
}
