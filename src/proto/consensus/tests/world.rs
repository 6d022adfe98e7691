//! A simulation of five boards, the network between them and their disks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::strong::{Ballot, Command, Entry, LogId, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use crate::consensus::voters::Quorum;
use crate::consensus::{DurableState, Election, Event, Group, Log, Send, Write};

pub const NODES: usize = 5;
/// The maximum number of messages in flight. Further ones are dropped.
const NET_MAX: usize = 60;

/// A fault injected into the driver of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Messages are sent before the writes that they depend on are durable.
    SentEarly,
    /// A starting board skips its check-in.
    StartedAlone,
    /// A lost log comes back under its old id.
    LostLogVotes,
}

/// Counts of what happened in a walk.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    pub decided: u64,
    pub leaders: u64,
    pub changes: u64,
    pub reads: u64,
    pub installed: u64,
    pub forgot: u64,
    pub void: u64,
    pub stopped: u64,
}

impl Stats {
    fn all(&mut self) -> [&mut u64; 8] {
        [
            &mut self.decided,
            &mut self.leaders,
            &mut self.changes,
            &mut self.reads,
            &mut self.installed,
            &mut self.forgot,
            &mut self.void,
            &mut self.stopped,
        ]
    }

    pub fn add(&mut self, other: &Stats) {
        let mut other = other.clone();
        for (sum, more) in self.all().into_iter().zip(other.all()) {
            *sum += *more;
        }
    }

    /// Whether every event that the walks should cover has occurred.
    pub fn is_eventful(&self) -> bool {
        self.clone().all()[..7].iter().all(|count| **count > 0)
    }
}

pub struct Packet {
    from: usize,
    to: usize,
    message: Consensus,
}

pub struct Node {
    /// `None` while the board is off.
    pub group: Option<Group>,
    pub election: Election,
    pub disk: DurableState,
    /// The state of the keys in the disk's snapshot.
    pub snapshot: u64,
    pub writes: VecDeque<(u64, Vec<Write>)>,
    pub held: Vec<Send>,
    /// The last applied index. `keys` is a hash of all entries up to it.
    pub applied: u64,
    pub keys: u64,
    /// The acknowledged index at the start of each read.
    pub reads: BTreeMap<u64, u64>,
    pub led: Ballot,
    pub lies: bool,
    pub lied: bool,
}

impl Node {
    fn new(disk: DurableState, election: Election) -> Self {
        Node {
            group: None,
            election,
            disk,
            snapshot: 0,
            writes: VecDeque::new(),
            held: Vec::new(),
            applied: 0,
            keys: 0,
            reads: BTreeMap::new(),
            led: Ballot::default(),
            lies: false,
            lied: false,
        }
    }
}

pub struct World {
    pub rng: Rng,
    pub nodes: Vec<Node>,
    pub net: Vec<Packet>,
    pub cut: BTreeSet<(usize, usize)>,
    /// The committed entries as first seen on any board, each with the state of the keys after it.
    pub decided: Vec<(Entry, u64)>,
    pub acked: u64,
    pub next: u64,
    pub fault: Option<Fault>,
    pub loses_logs: bool,
    pub liar: Option<usize>,
    pub campaigns_often: bool,
    pub calm: bool,
    pub stats: Stats,
}

pub fn id(node: usize) -> Id {
    Id::from_bytes([node as u8 + 1; Id::BYTES])
}

fn node(id: Id) -> usize {
    usize::from(id.as_bytes()[0]) - 1
}

/// Returns the state after an entry: a hash that depends on all entries and on their order.
fn apply(keys: u64, entry: &Entry) -> u64 {
    let text = format!("{entry:?}");
    text.bytes().fold(keys, |sum, byte| {
        (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn keys_from(state: &Bytes) -> u64 {
    state[..].try_into().map_or(0, u64::from_be_bytes)
}

fn other_log(rng: &mut Rng) -> LogId {
    LogId(rng.random())
}

impl World {
    pub fn new(seed: u64, fault: Option<Fault>) -> World {
        let mut rng = seeded([0; 32], seed);
        let has_liar = fault == Some(Fault::StartedAlone) || rng.random_ratio(1, 3);
        let liar = has_liar.then(|| rng.random_range(0..NODES));
        // An entry that only a lying disk has cannot be preserved.
        let size = match liar {
            Some(_) => rng.random_range(2..4),
            None => rng.random_range(1..5),
        };
        let logs: Vec<_> = (0..NODES).map(|_| other_log(&mut rng)).collect();
        let voter = |node: usize| Voter {
            board: id(node),
            log: logs[node],
        };
        let first = Ballot {
            round: 1,
            board: id(0),
        };
        let entry = Entry {
            ballot: first,
            command: Command::Voters(Voters {
                before: Vec::new(),
                now: (0..size).map(voter).collect(),
            }),
        };
        let style = rng.random_range(0..3);
        let nodes = (0..NODES).map(|node| {
            let votes = node < size;
            let adopts = style == 0 || style == 2 && rng.random();
            let entries = votes.then(|| entry.clone());
            let disk = DurableState {
                log: logs[node],
                promised: if votes { first } else { Ballot::default() },
                entries: Log::new(Default::default(), entries),
            };
            Node::new(
                disk,
                if adopts {
                    Election::Paxos
                } else {
                    Election::Raft
                },
            )
        });
        let nodes = nodes.collect();
        let keys = apply(0, &entry);
        let mut world = World {
            nodes,
            net: Vec::new(),
            cut: BTreeSet::new(),
            decided: vec![(entry, keys)],
            acked: 0,
            next: 0,
            fault,
            loses_logs: !has_liar && rng.random(),
            liar,
            campaigns_often: rng.random_ratio(1, 3),
            calm: false,
            stats: Stats::default(),
            rng,
        };
        for node in 0..NODES {
            world.start(node);
            world.group(node, Group::end_check_in);
        }
        world
    }

    pub fn below(&mut self, count: usize) -> usize {
        self.rng.random_range(0..count)
    }

    /// Runs an action on a running board and processes its outputs.
    pub fn group<T>(&mut self, node: usize, action: impl FnOnce(&mut Group) -> T) -> Option<T> {
        let done = action(self.nodes[node].group.as_mut()?);
        self.process_outputs(node);
        Some(done)
    }

    fn process_outputs(&mut self, node: usize) {
        self.apply_committed(node);
        let Some(mut group) = self.nodes[node].group.take() else {
            return;
        };
        while let Some((ticket, writes)) = group.poll_store() {
            for write in &writes {
                if let Write::Begin(snapshot, state) = write {
                    let index = snapshot.end.place;
                    (self.nodes[node].applied, self.nodes[node].keys) = (index, keys_from(state));
                    self.check_keys(node);
                    match index {
                        0 => self.on_log_voided(node),
                        _ => self.stats.installed += 1,
                    }
                }
            }
            self.nodes[node].writes.push_back((ticket, writes));
        }
        while let Some(event) = group.poll_event() {
            match event {
                Event::Read(number) => {
                    let acked = self.nodes[node].reads.remove(&number);
                    let (seen, acked) = (group.commit_index(), acked.expect("it was asked for"));
                    assert!(
                        seen >= acked,
                        "a read of {seen} after {acked} was acknowledged"
                    );
                    self.stats.reads += 1;
                }
                Event::Ahead(_) => {}
                Event::Lacks(board) => {
                    let state = self.nodes[node].keys.to_be_bytes().to_vec();
                    group.install(board, state.into());
                }
            }
        }
        while let Some(send) = group.poll_send() {
            match send.after {
                Some(_) if self.fault != Some(Fault::SentEarly) => {
                    self.nodes[node].held.push(send);
                }
                _ => self.send(node, send),
            }
        }
        self.nodes[node].group = Some(group);
        self.apply_committed(node);
    }

    /// Checks that a log is voided only if its disk lied about a sync.
    fn on_log_voided(&mut self, node: usize) {
        assert!(self.nodes[node].lied, "an honest card lost its vote");
        self.stats.void += 1;
    }

    fn send(&mut self, from: usize, send: Send) {
        let to = node(send.to);
        if !self.cut.contains(&(from, to)) && self.net.len() < NET_MAX {
            let message = send.message;
            self.net.push(Packet { from, to, message });
        }
    }

    /// Applies a board's committed entries and compares them with those of the other boards.
    fn apply_committed(&mut self, node: usize) {
        let Some(group) = &self.nodes[node].group else {
            return;
        };
        let (mut applied, mut keys) = (self.nodes[node].applied, self.nodes[node].keys);
        if group.log().start().end.place > applied {
            // The state of a snapshot arrives with the next writes.
            return;
        }
        if group.commit_index() > self.decided.len() as u64 {
            self.check_better_logs(group);
        }
        while applied < group.commit_index() {
            let entry = group.log().entry(applied + 1).expect("it is not applied");
            keys = apply(keys, entry);
            match self.decided.get(applied as usize) {
                Some((known, _)) => assert_eq!(known, entry, "two entries at {}", applied + 1),
                None => {
                    self.decided.push((entry.clone(), keys));
                    self.stats.decided += 1;
                }
            }
            applied += 1;
        }
        if group.is_leading() {
            self.acked = self.acked.max(applied);
            let ballot = group.log().end().ballot;
            if ballot > self.nodes[node].led {
                self.check_leader(group, ballot);
                self.stats.leaders += 1;
            }
            self.nodes[node].led = ballot;
        }
        (self.nodes[node].applied, self.nodes[node].keys) = (applied, keys);
    }

    /// Checks that a leader has every entry that earlier ballots committed.
    fn check_leader(&self, group: &Group, ballot: Ballot) {
        let start = group.log().start().end.place;
        for (index, (entry, _)) in (1..).zip(&self.decided) {
            let has = index <= start || group.log().entry(index) == Some(entry);
            assert!(
                has || entry.ballot >= ballot,
                "a leader lacks {index}, which was decided"
            );
        }
    }

    /// Checks that any log that would beat the last committed entry in an election has that entry.
    fn check_better_logs(&self, group: &Group) {
        let decided = group
            .log()
            .end_at(group.commit_index())
            .expect("it is in the log");
        for log in self.nodes.iter().map(|node| &node.disk.entries) {
            let has = log.ballot(decided.place) == Some(decided.ballot);
            assert!(has || log.end() < decided, "a better log lacks {decided:?}");
        }
    }

    fn check_keys(&self, node: usize) {
        let index = self.nodes[node].applied as usize;
        let keys = index.checked_sub(1).map_or(0, |last| self.decided[last].1);
        assert_eq!(self.nodes[node].keys, keys, "other keys at {index}");
    }

    /// Completes some of a board's pending writes.
    pub fn sync(&mut self, node: usize) {
        let waiting = self.nodes[node].writes.len();
        if waiting == 0 {
            return;
        }
        let count = 1 + self.below(waiting);
        let done: Vec<_> = self.nodes[node].writes.drain(..count).collect();
        let last = done[count - 1].0;
        self.persist(node, done);
        let held = std::mem::take(&mut self.nodes[node].held);
        let (free, held) = held.into_iter().partition(|send| send.after <= Some(last));
        self.nodes[node].held = held;
        let free: Vec<Send> = free;
        free.into_iter().for_each(|send| self.send(node, send));
        self.group(node, |group| group.handle_stored(last));
        let state = &self.nodes[node];
        if let Some(group) = state
            .group
            .as_ref()
            .filter(|_| state.writes.is_empty() && !state.lied)
        {
            assert_eq!(&state.disk.entries, group.log(), "the card has another log");
        }
    }

    fn persist(&mut self, node: usize, batches: Vec<(u64, Vec<Write>)>) {
        if self.nodes[node].lies {
            return;
        }
        for write in batches.into_iter().flat_map(|(_, writes)| writes) {
            let disk = &mut self.nodes[node].disk;
            match write {
                Write::Vote(log, promised) => (disk.log, disk.promised) = (log, promised),
                Write::Cut(end) => {
                    disk.entries.cut(end.place);
                    assert_eq!(end, disk.entries.end(), "it ends there");
                }
                Write::Entry(index, entry) => {
                    assert_eq!(index, disk.entries.end().place + 1, "no place is left out");
                    disk.entries.push(entry);
                }
                Write::Compact(snapshot) => {
                    let keys = self.decided[snapshot.end.place as usize - 1].1;
                    disk.entries.compact(snapshot);
                    self.nodes[node].snapshot = keys;
                }
                Write::Begin(snapshot, state) => {
                    disk.entries = Log::new(snapshot, Vec::new());
                    self.nodes[node].snapshot = keys_from(&state);
                }
            }
        }
    }

    pub fn crash(&mut self, node: usize, loses_logs: bool) {
        if self.nodes[node].group.take().is_none() {
            return;
        }
        let waiting = self.nodes[node].writes.len();
        let count = self.below(waiting + 1);
        let done = self.nodes[node].writes.drain(..count).collect();
        self.persist(node, done);
        let state = &mut self.nodes[node];
        state.writes.clear();
        state.held.clear();
        state.reads.clear();
        if loses_logs {
            let log = state.disk.log;
            state.disk = DurableState::empty(&mut self.rng);
            state.snapshot = 0;
            if self.fault == Some(Fault::LostLogVotes) {
                state.disk.log = log;
            }
            self.stats.forgot += 1;
        }
    }

    /// Returns the voters of the latest committed configuration.
    pub fn voters(&self) -> Vec<Id> {
        let changes = self.decided.iter().rev();
        let mut changes = changes.filter_map(|(entry, _)| match &entry.command {
            Command::Voters(voters) => Some(voters.boards().collect()),
            _ => None,
        });
        changes.next().unwrap_or_default()
    }

    pub fn start(&mut self, node: usize) {
        if self.nodes[node].group.is_some() {
            return;
        }
        let voters = self.voters();
        let rng = seeded([1; 32], self.rng.random());
        let state = &mut self.nodes[node];
        let durable = state.disk.clone();
        state.lies = false;
        state.led = durable.promised;
        (state.applied, state.keys) = (durable.entries.start().end.place, state.snapshot);
        let boards = (0..NODES).map(id);
        state.group = Some(Group::new(
            id(node),
            state.election,
            durable,
            boards,
            voters,
            rng,
        ));
        self.check_keys(node);
        // The check-in times out before any board replies.
        let is_alone = self.liar.is_none() && self.rng.random();
        match is_alone || self.fault == Some(Fault::StartedAlone) {
            true => self.group(node, Group::end_check_in),
            false => self.group(node, |_| {}),
        };
    }

    pub fn deliver(&mut self) {
        if self.net.is_empty() {
            return;
        }
        let index = self.below(self.net.len());
        let is_doubled = !self.calm && self.below(12) == 0;
        let Packet { from, to, message } = match is_doubled {
            true => Packet {
                message: self.net[index].message.clone(),
                ..self.net[index]
            },
            false => self.net.swap_remove(index),
        };
        self.group(to, |group| group.handle(id(from), message));
    }
}
