//! The simulated world: nodes, a network and a clock, advanced one event at a time.
//!
//! Everything is drawn from one seed, so the same seed gives the same run; `trace`, a hash over all
//! events, verifies that. Only signatures are left out of the hash, because ECDSA uses system
//! randomness. A violated invariant panics, and the campaign catches the panic and prints the seed.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{Call, CallId, Overview, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::store::{Load, LoadId};
use roundel_base::time::{Now, Time, WallTime};
use roundel_proto::board::{LinkEvent, LinkId};

use crate::checker::{self, Placements};
use crate::etcd::ledger::Ledger;
use crate::fault::{Fault, Faults};
use crate::forge::Voters;
use crate::key::{Keying, Step};
use crate::merge;
use crate::model::{Model, OperationId};
use crate::mutant::Mutant;
use crate::network::{Arrival, End, Network};
use crate::node::{Card, Node, Power, identities};
use crate::restore::Backup;
use crate::rng::{SimRng, mix, mix_bytes};
use crate::scheduled::Scheduled;

/// The true wall-clock time at the start of a world.
const WALL_START_MS: u64 = 1_790_000_000_000;
/// Number of steps between two checks of the global invariants.
const STEPS_PER_CHECK: u64 = 100;
/// Number of datagrams that the system buffers for a paused process. It drops the rest.
const BACKLOG_MAX: usize = 128;

/// A scheduled event.
#[derive(Debug)]
pub enum SimEvent {
    Datagram {
        to: End,
        bytes: Bytes,
    },
    Stream(Arrival),
    /// A link event that bypasses the stream's queue: a refused or timed-out connection, or a
    /// reset.
    Link(End, LinkEvent),
    Loaded(usize, u64, LoadId, Load),
    /// A node's flush completes.
    Flushed(usize, u64),
    Hint {
        about: usize,
        to: usize,
    },
    Search(usize, u64),
    Fault(Fault),
    /// The follow-up of an injected fault, such as a restart. Ignored once the faults have ended.
    FollowUp(Fault),
    /// The nemesis injects the next fault.
    Nemesis,
    /// A client sends an operation.
    Client,
    /// The duplicate of a request arrives.
    Duplicate(usize, Call),
    /// A cluster key event.
    Key(Step),
    /// A node's keyring write completes.
    KeyringWritten(usize, u64),
}

/// The complete state of one simulation.
pub struct World {
    pub now: Time,
    pub rng: SimRng,
    pub faults: Faults,
    pub network: Network,
    pub nodes: Vec<Node>,
    pub model: Model,
    /// The log of the strong keys, in a world with clients of etcd's API.
    pub ledger: Option<Ledger>,
    /// The clients of merged values, in a world that has them.
    pub merging: Option<merge::Clients>,
    pub mutant: Mutant,
    /// Time at which a board last founded a ring although one existed.
    pub second_ring: Option<Time>,
    /// Voter identities, for the mutant that forges replies.
    pub voters: Voters,
    /// Ids of the boards whose SD cards are permanently lost.
    pub lost: Vec<Id>,
    /// Whether Zave's invariants are checked.
    pub checks_zave: bool,
    /// Whether a write was acknowledged by a single board, the remaining one of two.
    pub wrote_alone: bool,
    /// The board whose storage was damaged, and whether the loss is permanent.
    pub damaged: Option<(usize, bool)>,
    /// Two boards have met after both had written files alone, so a file may beat its removal.
    pub both_wrote_alone: bool,
    /// Whether "safe to unplug" is checked. A separate generator picks the board.
    pub checks_unplug: bool,
    pub check_rng: SimRng,
    /// Time at which a board last lost stored data.
    pub last_data_loss: Time,
    /// The backup of one SD card, with the index of its board.
    pub card_backup: Option<(usize, Card)>,
    /// The backup of all SD cards.
    pub backup: Option<Backup>,
    /// Whether the clients and the nemesis are active.
    pub clients_on: bool,
    pub nemesis_on: bool,
    /// The cluster key events, with their own generator.
    pub keying: Keying,
    /// The placements seen so far.
    pub placements: Placements,
    pub trace: u64,
    pub steps: u64,
    /// Whether events are printed.
    pub verbose: bool,
    /// Replies to calls that the model does not track, until the caller takes them.
    pub replies: Vec<(CallId, Result<Reply, roundel_base::call::CallError>)>,
    /// Indexes of the unused identities, shuffled for this world.
    unused_ids: Vec<usize>,
    queue: BinaryHeap<Reverse<Scheduled>>,
    sequence: u64,
    next_call: u64,
    next_incoming: u64,
}

impl World {
    /// Creates a world in which no board runs yet. It has one spare node, for a cloned SD card.
    pub fn new(seed: u64, faults: Faults, mutant: Mutant) -> World {
        let mut rng = SimRng::new(seed);
        let slots = faults.nodes + 1;
        let mut unused_ids: Vec<usize> = (0..identities().len()).collect();
        rng.shuffle(&mut unused_ids);
        let mut world = World {
            now: Time::ZERO,
            network: Network::new(slots),
            nodes: Vec::new(),
            model: Model::new(faults.keys),
            ledger: None,
            merging: None,
            mutant,
            second_ring: None,
            voters: Voters::new(),
            lost: Vec::new(),
            checks_zave: false,
            wrote_alone: false,
            damaged: None,
            both_wrote_alone: false,
            checks_unplug: false,
            check_rng: SimRng::new(seed),
            last_data_loss: Time::ZERO,
            card_backup: None,
            backup: None,
            clients_on: false,
            nemesis_on: false,
            keying: Keying::new(seed),
            placements: Placements::default(),
            trace: seed,
            steps: 0,
            verbose: false,
            replies: Vec::new(),
            unused_ids,
            queue: BinaryHeap::new(),
            sequence: 0,
            next_call: 0,
            next_incoming: 0,
            rng,
            faults,
        };
        for index in 0..slots {
            let card = world.fresh_card();
            let retired = index == world.faults.nodes;
            let mut node = Node::new(card, World::address(index, 0), retired);
            // Boards have no real-time clock, so each is slightly off.
            node.clock_off_ms = world.rng.between(0, 4_000) as i64 - 2_000;
            world.nodes.push(node);
        }
        world
    }

    /// The address of a node after `moves` address changes.
    pub fn address(index: usize, moves: u8) -> SocketAddr {
        SocketAddr::from((
            [10, moves, (index / 250) as u8, (index % 250) as u8 + 1],
            38400,
        ))
    }

    /// A blank SD card with an unused identity.
    pub fn fresh_card(&mut self) -> Card {
        let index = self
            .unused_ids
            .pop()
            .expect("there are identities for a run");
        Card::new(identities()[index].clone())
    }

    /// Schedules the start of every board within `start_spread`.
    pub fn start_all(&mut self) {
        for index in 0..self.faults.nodes {
            let spread = (Duration::ZERO, self.faults.start_spread);
            let wait = self.rng.duration(spread);
            self.schedule(wait, SimEvent::Fault(Fault::Start(index)));
        }
    }

    pub fn schedule(&mut self, after: Duration, sim_event: SimEvent) {
        self.schedule_at(self.now + after, sim_event);
    }

    pub fn schedule_at(&mut self, at: Time, sim_event: SimEvent) {
        self.sequence += 1;
        self.queue.push(Reverse(Scheduled {
            at,
            sequence: self.sequence,
            sim_event: Box::new(sim_event),
        }));
    }

    /// The running boards, without the thief.
    pub fn up(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|index| self.nodes[*index].is_up() && !self.nodes[*index].thief)
            .collect()
    }

    /// The true wall-clock time.
    pub fn true_wall_ms(&self) -> u64 {
        WALL_START_MS + self.now.0 / 1_000
    }

    /// The monotonic and wall-clock time as a node reads them.
    pub fn clock_of(&self, index: usize) -> Now {
        let wall = self.true_wall_ms();
        Now {
            time: self.now,
            wall: WallTime(wall.saturating_add_signed(self.nodes[index].clock_off_ms)),
        }
    }

    /// The node at an address.
    pub fn node_at(&self, endpoint: &SocketAddr) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.endpoint == *endpoint)
    }

    pub fn incarnation_of(&self, index: usize) -> u64 {
        self.nodes[index].incarnation
    }

    pub fn next_call_id(&mut self) -> CallId {
        self.next_call += 1;
        CallId(self.next_call)
    }

    /// The id that the next call will get.
    pub fn peek_call_id(&self) -> CallId {
        CallId(self.next_call + 1)
    }

    pub fn next_incoming_link(&mut self) -> LinkId {
        self.next_incoming += 1;
        LinkId(LinkId::INCOMING | self.next_incoming)
    }

    /// Mixes a word into the trace hash.
    pub fn trace_word(&mut self, what: u64) {
        self.trace = mix(self.trace, what);
    }

    pub fn trace_bytes(&mut self, bytes: &[u8]) {
        self.trace = mix_bytes(self.trace, bytes);
    }

    pub fn log(&self, what: impl FnOnce() -> String) {
        if self.verbose {
            println!("{:>12.6} {}", self.now.0 as f64 / 1e6, what());
        }
    }

    /// Resumes a paused process early, and delivers the events that waited for it.
    pub fn resume(&mut self, node: usize) {
        let paused = self.nodes[node].paused_until;
        if paused <= self.now {
            return;
        }
        self.nodes[node].paused_until = self.now;
        let now = self.now;
        let waiting = std::mem::take(&mut self.queue).into_iter();
        self.queue = waiting
            .map(|Reverse(scheduled)| match scheduled.at == paused {
                true => Reverse(Scheduled {
                    at: now,
                    ..scheduled
                }),
                false => Reverse(scheduled),
            })
            .collect();
    }

    /// Whether all running boards are in one ring.
    pub fn is_one_ring(&self) -> bool {
        let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        let rings: BTreeSet<_> = running.map(|it| it.cluster).collect();
        rings.len() == 1 && !rings.contains(&None)
    }

    /// Runs until nothing is due before `until`.
    pub fn run_until(&mut self, until: Time) {
        while self.step(until) {}
        self.now = until;
    }

    pub fn run_for(&mut self, time: Duration) {
        self.run_until(self.now + time);
    }

    /// Processes one event. Returns false if none is due by `until`.
    fn step(&mut self, until: Time) -> bool {
        let queued = self.queue.peek().map(|Reverse(next)| next.at);
        let mut waking: Option<(Time, usize)> = None;
        for (index, node) in self.nodes.iter().enumerate() {
            let wake = node.running.as_ref().and_then(|running| running.wake);
            if let Some(at) = wake.map(|at| at.max(node.paused_until))
                && waking.is_none_or(|(earliest, _)| at < earliest)
            {
                waking = Some((at, index));
            }
        }
        let next = match (queued, waking) {
            (Some(queued), Some((wake, _))) => queued.min(wake),
            (Some(queued), None) => queued,
            (None, Some((wake, _))) => wake,
            (None, None) => return false,
        };
        if next > until {
            return false;
        }
        self.now = self.now.max(next);
        match waking {
            Some((at, index)) if queued.is_none_or(|queued| at < queued) => self.wake(index),
            _ => {
                if let Some(Reverse(scheduled)) = self.queue.pop() {
                    self.dispatch(*scheduled.sim_event);
                }
            }
        }
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_CHECK)
            && let Err(violation) = checker::check_world(self)
        {
            panic!("{violation}");
        }
        true
    }

    fn wake(&mut self, index: usize) {
        let now = self.clock_of(index);
        self.trace_word(index as u64);
        let Some(running) = &mut self.nodes[index].running else {
            return;
        };
        running.wake = None;
        if let Some(due) = running.due.take() {
            running.process.board.handle_lag(now, now.time.since(due));
        }
        running.process.board.handle_timeout(now);
        self.after_input(index);
    }

    /// Checks a machine's invariants after an input, and processes its outputs.
    pub fn after_input(&mut self, index: usize) {
        if let Some(running) = &self.nodes[index].running {
            running.process.board.check_invariants();
        }
        self.follow_log(index);
        self.drain_outputs(index);
        self.follow_log(index);
    }

    /// Whether this incarnation of a node still runs. A paused process counts as running.
    fn is_current(&mut self, node: usize, incarnation: u64) -> bool {
        self.nodes[node].incarnation == incarnation && self.nodes[node].is_up()
    }

    fn dispatch(&mut self, sim_event: SimEvent) {
        let stopped = match &sim_event {
            SimEvent::Datagram { to, .. } => Some(to.node),
            SimEvent::Stream(arrival) => Some(self.network.end(arrival.stream, arrival.side).node),
            SimEvent::Link(end, _) => Some(end.node),
            SimEvent::Loaded(node, ..)
            | SimEvent::Flushed(node, _)
            | SimEvent::KeyringWritten(node, _) => Some(*node),
            SimEvent::Hint { to, .. } => Some(*to),
            SimEvent::Duplicate(node, _) | SimEvent::Search(node, _) => Some(*node),
            SimEvent::Fault(_)
            | SimEvent::FollowUp(_)
            | SimEvent::Nemesis
            | SimEvent::Key(_)
            | SimEvent::Client => None,
        };
        let until = stopped.map_or(Time::ZERO, |node| self.nodes[node].paused_until);
        if until > self.now {
            if let (SimEvent::Datagram { .. }, Some(node)) = (&sim_event, stopped) {
                self.nodes[node].backlog += 1;
                if self.nodes[node].backlog > BACKLOG_MAX {
                    return;
                }
            }
            self.schedule_at(until, sim_event);
            return;
        }
        match sim_event {
            SimEvent::Datagram { to, bytes } => {
                if self.is_current(to.node, to.incarnation) {
                    self.trace_bytes(&bytes);
                    self.deliver_datagram(to.node, &bytes);
                    self.after_input(to.node);
                }
            }
            SimEvent::Stream(arrival) => self.on_stream_arrival(arrival),
            SimEvent::Link(end, event) => self.on_link_event(end, event),
            SimEvent::Loaded(node, incarnation, id, load) => {
                self.on_loaded(node, incarnation, id, &load)
            }
            SimEvent::Flushed(node, incarnation) => self.on_flushed(node, incarnation),
            SimEvent::Hint { about, to } => self.deliver_hint(about, to),
            SimEvent::Search(node, incarnation) => self.search(node, incarnation),
            SimEvent::Fault(fault) => self.apply(fault),
            SimEvent::FollowUp(fault) if self.nemesis_on => self.apply(fault),
            SimEvent::FollowUp(_) => {}
            SimEvent::Nemesis => self.nemesis_step(),
            SimEvent::Client => self.client_step(),
            SimEvent::Key(step) => self.key_step(&step),
            SimEvent::KeyringWritten(node, incarnation) => {
                self.on_keyring_written(node, incarnation)
            }
            SimEvent::Duplicate(node, call) => {
                if self.nodes[node].is_up() {
                    self.call(node, call, None);
                }
            }
        }
    }

    /// Sends a call to a board. The reply goes to the model if `operation` is set, and otherwise to
    /// `replies`.
    pub fn call(&mut self, index: usize, call: Call, operation: Option<OperationId>) -> CallId {
        let id = self.next_call_id();
        let now = self.clock_of(index);
        self.trace_word(id.0);
        let running = self.nodes[index]
            .running
            .as_mut()
            .expect("a board that runs is asked");
        if let Some(operation) = operation {
            running.waiting.insert(id, operation);
        }
        running.process.board.handle_call(now, id, call);
        self.after_input(index);
        id
    }

    /// Sends a call and waits for the reply. Returns `None` after `time_max`.
    pub fn request(
        &mut self,
        index: usize,
        call: Call,
        time_max: Duration,
    ) -> Option<Result<Reply, roundel_base::call::CallError>> {
        let id = self.call(index, call, None);
        let until = self.now + time_max;
        loop {
            if let Some(at) = self.replies.iter().position(|(other, _)| *other == id) {
                return Some(self.replies.swap_remove(at).1);
            }
            if self.now >= until || !self.step(until) {
                self.now = until;
                return None;
            }
        }
    }

    pub fn overview(&mut self, index: usize) -> Option<Overview> {
        let call = self.call(index, Call::Overview, None);
        let at = self.replies.iter().position(|(other, _)| *other == call)?;
        match self.replies.swap_remove(at).1 {
            Ok(Reply::Overview(overview)) => Some(*overview),
            _ => None,
        }
    }

    /// Simulates discovery: the board exchanges hints with every reachable board.
    fn search(&mut self, index: usize, incarnation: u64) {
        if !self.is_current(index, incarnation) {
            return;
        }
        for other in 0..self.nodes.len() {
            if other == index || !self.nodes[other].is_up() {
                continue;
            }
            for (about, to) in [(index, other), (other, index)] {
                if !self.network.is_cut(about, to) && !self.rng.chance(self.faults.hint_loss) {
                    let wait = self.rng.duration(self.faults.hint_delay);
                    self.schedule(wait, SimEvent::Hint { about, to });
                }
            }
        }
        let wait = self.rng.duration(self.faults.search);
        self.schedule(wait, SimEvent::Search(index, incarnation));
    }

    fn deliver_hint(&mut self, about: usize, to: usize) {
        let (Some(running), true) = (&self.nodes[about].running, self.nodes[to].is_up()) else {
            return;
        };
        let hint = running.process.hint(self.nodes[about].endpoint);
        let now = self.clock_of(to);
        self.trace_word((about << 8 | to) as u64);
        if let Some(running) = &mut self.nodes[to].running {
            running.process.board.handle_hint(now, &hint);
        }
        self.after_input(to);
    }

    /// Starts a process, which announces itself three times and then searches periodically.
    pub fn start(&mut self, index: usize) {
        if self.nodes[index].is_up() || self.nodes[index].retired {
            return;
        }
        self.check_acknowledged_keyring(index);
        let now = self.clock_of(index);
        let kind = (
            index,
            self.faults.ring_mode,
            self.faults.elections[index % 2],
        );
        self.nodes[index].start(kind, now, &mut self.rng, self.mutant);
        self.model.note_future_stamps(self.true_wall_ms());
        self.nodes[index].card.disk.lies |= self.mutant == Mutant::SyncSkipped;
        let incarnation = self.nodes[index].incarnation;
        for wait_ms in [0, 200, 700] {
            let wait = Duration::from_millis(wait_ms + self.rng.between(0, 100));
            self.schedule(wait, SimEvent::Search(index, incarnation));
        }
        self.after_input(index);
    }

    /// Stops a process. Its system closes the streams, unless the power was cut.
    pub fn stop(&mut self, index: usize, power: Power) {
        let streams = self
            .network
            .streams_of(index, self.nodes[index].incarnation);
        self.interrupt_keyring_write(index, power);
        for operation in self.nodes[index].stop(power, &mut self.rng, self.mutant) {
            self.model.abandon(operation);
        }
        if power == Power::On {
            for (stream, side) in streams {
                self.send_stream((stream, 1 - side), LinkEvent::Closed);
            }
        }
    }

    pub fn send_stream(&mut self, to: (usize, usize), event: LinkEvent) {
        let arrival = self
            .network
            .send(&self.faults, &mut self.rng, self.now, to, event);
        if let Some(arrival) = arrival {
            self.schedule_at(arrival.at, SimEvent::Stream(arrival));
        }
    }
}
