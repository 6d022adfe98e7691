//! A board's process: the state machine, its streams, and the messages that wait for a store.
//!
//! Every in-memory driver polls its boards through [`Process::poll`]. The order of outputs and the
//! rule "persist before send" are therefore in one place, as `runtime::driver` has them on a
//! device. Each driver supplies its own network, storage and clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintKind};
use roundel_base::limit;
use roundel_base::member::{IncarnationId, RingMode};
use roundel_base::program::Program;
use roundel_base::program::firing::Firing;
use roundel_base::store::{Batch, Load, LoadId, StoreId};
use roundel_proto::board::{
    Answer, Board, LinkCommand, LinkId, RelayedRequest, Settings, Transmit,
};
use roundel_proto::consensus::Election;
use roundel_proto::detector::swim::Swim;
use roundel_proto::keyring::{Origin, StoredKeyring};
use roundel_proto::ring::structure::Chord;
use roundel_wire::frame::{Frame, HEADER_BYTES};

/// The default cluster name.
pub const CLUSTER: &str = "home";

/// One output of the state machine.
pub enum Output {
    Store(StoreId, Batch),
    Load(LoadId, Load),
    Link(LinkCommand),
    /// A message that may be sent at once.
    Transmit(Transmit),
    Keyring(StoredKeyring),
    Answer(Answer),
    Relayed(RelayedRequest),
    Event(Event),
    Program(Arc<Program>),
    Due(Firing),
}

/// A running board. `End` describes the remote end of a stream.
pub struct Process<End> {
    pub board: Board,
    pub links: BTreeMap<LinkId, End>,
    storing: BTreeSet<StoreId>,
    deferred: BTreeMap<StoreId, Vec<Transmit>>,
}

impl<End> Process<End> {
    pub fn new(board: Board) -> Self {
        Process {
            board,
            links: BTreeMap::new(),
            storing: BTreeSet::new(),
            deferred: BTreeMap::new(),
        }
    }

    /// Returns the next output, or `None` if the machine waits for input.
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
                Some(id) => self.deferred.entry(id).or_default().push(transmit),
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

    /// Completes a store and returns the messages that waited for it, or none if it failed. Send
    /// them before reporting the result to the machine.
    #[must_use]
    pub fn complete_store(&mut self, id: StoreId, is_durable: bool) -> Vec<Transmit> {
        self.storing.remove(&id);
        let deferred = self.deferred.remove(&id).unwrap_or_default();
        match is_durable {
            true => deferred,
            false => Vec::new(),
        }
    }

    /// The discovery hint that other boards receive about this one.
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

/// Default settings for a board's first start.
pub fn settings(index: usize, endpoint: SocketAddr) -> Settings {
    Settings {
        name: format!("board{index}").parse().expect("a name"),
        cluster_name: CLUSTER.parse().expect("a name"),
        endpoint,
        boot: 1,
        life: IncarnationId([index as u8; 16]),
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

/// Views sealed bytes as a frame, without copying.
pub fn frame_of(bytes: &Bytes) -> Frame {
    Frame {
        kind: bytes[1],
        payload: bytes.slice(HEADER_BYTES..),
    }
}
