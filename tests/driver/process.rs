//! A board's process: the machine, its streams, and the messages that must follow a store.
//!
//! Every driver in memory polls its boards through [`Process::poll`]. So the order of a machine's
//! outputs and the rule "persist before send" stand in one place, as in `runtime::driver` on a
//! device. Networks, media and clocks are the driver's own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintKind};
use roundel_base::limit;
use roundel_base::member::{Life, RingMode};
use roundel_base::program::Program;
use roundel_base::program::occasion::Occasion;
use roundel_base::store::{Batch, Load, LoadId, StoreId};
use roundel_proto::board::{
    Answer, Board, LinkCommand, LinkId, RelayedRequest, Settings, Transmit,
};
use roundel_proto::consensus::Election;
use roundel_proto::detector::swim::Swim;
use roundel_proto::keyring::{Kept, Origin};
use roundel_proto::ring::structure::Chord;
use roundel_wire::frame::{Frame, HEADER_BYTES};

/// The cluster of every board, unless a test says otherwise.
pub const CLUSTER: &str = "home";

/// One thing that a machine wants done.
pub enum Output {
    Store(StoreId, Batch),
    Load(LoadId, Load),
    Link(LinkCommand),
    /// It may go at once.
    Transmit(Transmit),
    Keyring(Kept),
    Answer(Answer),
    Relayed(RelayedRequest),
    Event(Event),
    Program(Arc<Program>),
    Due(Occasion),
}

/// A board that runs. `End` tells where a stream leads.
pub struct Process<End> {
    pub board: Board,
    pub links: BTreeMap<LinkId, End>,
    storing: BTreeSet<StoreId>,
    held: BTreeMap<StoreId, Vec<Transmit>>,
}

impl<End> Process<End> {
    pub fn new(board: Board) -> Self {
        Process {
            board,
            links: BTreeMap::new(),
            storing: BTreeSet::new(),
            held: BTreeMap::new(),
        }
    }

    /// The next thing to carry out; none: the machine waits for an input.
    pub fn poll(&mut self) -> Option<Output> {
        let board = &mut self.board;
        loop {
            if let Some((id, batch)) = board.poll_store() {
                self.storing.insert(id);
                return Some(Output::Store(id, batch));
            }
            if let Some((id, load)) = board.poll_load() {
                return Some(Output::Load(id, load));
            }
            if let Some(command) = board.poll_link() {
                return Some(Output::Link(command));
            }
            let Some(transmit) = board.poll_transmit() else {
                break;
            };
            match transmit.after.filter(|id| self.storing.contains(id)) {
                Some(id) => self.held.entry(id).or_default().push(transmit),
                None => return Some(Output::Transmit(transmit)),
            }
        }
        let keyring = board.poll_keyring().map(Output::Keyring);
        keyring
            .or_else(|| board.poll_reply().map(Output::Answer))
            .or_else(|| board.poll_relayed().map(Output::Relayed))
            .or_else(|| board.poll_event().map(Output::Event))
            .or_else(|| board.poll_program().map(Output::Program))
            .or_else(|| board.poll_due().map(Output::Due))
    }

    /// A store has returned: these messages waited for it. They go before the machine hears of the
    /// store; after a failure none goes.
    #[must_use]
    pub fn stored(&mut self, id: StoreId, is_durable: bool) -> Vec<Transmit> {
        self.storing.remove(&id);
        let held = self.held.remove(&id).unwrap_or_default();
        match is_durable {
            true => held,
            false => Vec::new(),
        }
    }

    /// What discovery tells others of this board.
    pub fn hint(&self, endpoint: SocketAddr) -> Hint {
        Hint {
            endpoint,
            cluster: CLUSTER.parse().expect("a name"),
            node: self.board.id(),
            boot: None,
            mac: self.board.hint_mac(),
            kind: HintKind::Alive,
        }
    }
}

/// What a board is started with for the first time, unless a test says otherwise.
pub fn settings(index: usize, endpoint: SocketAddr) -> Settings {
    Settings {
        name: format!("board{index}").parse().expect("a name"),
        cluster_name: CLUSTER.parse().expect("a name"),
        endpoint,
        boot: 1,
        life: Life([index as u8; 16]),
        version: "simulated".into(),
        structure: Box::new(Chord),
        ring_mode: RingMode::Full,
        suspicion: Box::new(Swim::default()),
        grace_time: limit::GRACE_TIME,
        tombstone_age: limit::TOMBSTONE_AGE,
        writes_alone: true,
        election: Election::default(),
        diskless: None,
        keys: Origin::default(),
    }
}

/// The frame that sealed bytes are, without copying them.
pub fn frame_of(bytes: &Bytes) -> Frame {
    Frame {
        kind: bytes[1],
        payload: bytes.slice(HEADER_BYTES..),
    }
}
