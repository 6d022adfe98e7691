//! One node of a world: its card, what is wrong with it, and the process that runs on it.

use std::sync::Arc;
use std::time::Duration;

use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::hint::Hint;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Life;
use roundel_base::program::Program;
use roundel_base::rng::seeded;
use roundel_base::store::Batch;
use roundel_base::strong::Election;
use roundel_base::time::Time;
use roundel_proto::board::{Board, LinkId, Settings};
use roundel_proto::keyring::Origin;
use roundel_security::identity::{Identity, Signer};

use super::lan::{End, Stream, World};
use super::medium::Medium;
use super::process::{CLUSTER, Process, settings};

pub struct Node {
    pub(super) pkcs8: Vec<u8>,
    pub id: Id,
    pub endpoint: SocketAddr,
    pub cluster: Name,
    /// What it announces, if that is another address.
    pub says: Option<SocketAddr>,
    /// Nothing comes in but answers to what it asks.
    pub firewalled: bool,
    pub medium: Medium,
    pub(super) process: Option<Process<Stream>>,
    /// Counts its starts on this card.
    pub(super) life: u64,
    pub full: bool,
    /// It has nothing to keep copies on.
    pub diskless: bool,
    pub election: Election,
    /// It does not list protocol 5.
    pub is_outdated: bool,
    /// It lists only protocol 2, and so has no strong keys, like the first release.
    pub is_first_release: bool,
    /// The generation of its board's authority that its medium has followed.
    pub(super) generation: u64,
    /// A commit takes this long.
    pub store_delay: Duration,
    /// Bytes a second its medium writes, one batch after the other; none: all at once.
    pub store_rate: Option<u64>,
    store_free: Time,
    /// How far its wall clock is ahead.
    pub wall_ahead_ms: u64,
    /// Its wall clock says 1970.
    pub is_clock_unset: bool,
    /// Loads asked of its medium.
    pub loads: usize,
    /// Bytes of values that it was given for them.
    pub values_read: usize,
    /// The program, as the board last told it.
    pub program: Arc<Program>,
}

impl Node {
    pub fn new(index: usize) -> Self {
        Node::with_key(index, Identity::generate().expect("a key is drawn"))
    }

    pub fn with_key(index: usize, pkcs8: Vec<u8>) -> Self {
        let address = [10, 0, (index / 250) as u8, (index % 250) as u8 + 1];
        Node {
            id: id_of(&pkcs8),
            pkcs8,
            endpoint: SocketAddr::from((address, 38_400)),
            cluster: CLUSTER.parse().expect("a name"),
            says: None,
            firewalled: false,
            medium: Medium::default(),
            process: None,
            life: 0,
            full: false,
            diskless: false,
            election: Election::default(),
            is_outdated: false,
            is_first_release: false,
            generation: 0,
            store_delay: Duration::from_millis(1),
            store_rate: None,
            store_free: Time::ZERO,
            wall_ahead_ms: 0,
            is_clock_unset: false,
            loads: 0,
            values_read: 0,
            program: Arc::default(),
        }
    }

    /// How long this batch takes to be on the medium.
    pub(super) fn commit_time(&mut self, now: Time, batch: &Batch) -> Duration {
        let Some(rate) = self.store_rate else {
            return self.store_delay;
        };
        let bytes = Medium::bytes_written(batch) as u64;
        let writing = Duration::from_micros(bytes * 1_000_000 / rate);
        self.store_free = self.store_free.max(now) + writing;
        self.store_free.since(now) + self.store_delay
    }

    /// A stream of its process leads there.
    pub(super) fn lead(&mut self, link: LinkId, end: End) {
        let process = self.process.as_mut().expect("it runs");
        process.links.insert(link, end.into());
    }
}

/// The id that belongs to a private key.
pub(super) fn id_of(pkcs8: &[u8]) -> Id {
    let identity = Identity::from_pkcs8(pkcs8).expect("it is a key");
    identity.id()
}

impl World {
    /// Starts a node's process, which opens its store and is heard of by discovery.
    pub fn start(&mut self, index: usize) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        node.medium.boot += 1;
        node.life += 1;
        let usual = settings(index, node.says.unwrap_or(node.endpoint));
        let settings = Settings {
            cluster_name: node.cluster.clone(),
            boot: node.medium.boot,
            life: Life(((index as u128) << 64 | u128::from(node.life)).to_be_bytes()),
            election: node.election,
            ring_mode: self.ring_mode,
            grace_time: self.grace_time,
            tombstone_age: self.tombstone_age,
            writes_alone: !self.refuses_alone,
            diskless: node.diskless.then(|| "the card is read-only".into()),
            keys: Origin {
                kept: node.medium.keyring.clone(),
                given: self.key.clone(),
                window: match node.life {
                    1 => limit::PAIRING_TIME,
                    _ => Duration::ZERO,
                },
                ..Origin::default()
            },
            ..usual
        };
        let signer = Identity::from_pkcs8(&node.pkcs8).expect("it is a key");
        let rng = seeded([index as u8; 32], node.life);
        let mut board = Board::new(settings, Box::new(signer), now, rng);
        if node.is_outdated {
            board = board.with_protocols(roundel_proto::session::VERSIONS.to_vec());
        }
        if node.is_first_release {
            board = board.with_protocols(vec![2]);
        }
        node.generation = board.keys().generation();
        node.medium.owner.take_if(|_| node.generation > 0);
        board.handle_opened(now, node.medium.metas_kept(), node.medium.high_water);
        if let Some(owner) = node.medium.owner.clone() {
            board.handle_owner(now, owner);
        }
        node.program = Arc::default();
        node.process = Some(Process::new(board));
        self.announce(index);
        self.carry_out(index);
    }

    pub fn start_all(&mut self) {
        for index in 0..self.nodes.len() {
            self.start(index);
        }
    }

    /// SSDP, in so far as the ring sees it: everybody who can be heard is hinted at.
    pub fn announce(&mut self, from: usize) {
        for to in 0..self.nodes.len() {
            if to != from && self.is_running(to) && !self.is_cut(from, to) {
                self.hint(from, to);
                self.hint(to, from);
            }
        }
    }

    fn hint(&mut self, about: usize, to: usize) {
        let node = &self.nodes[about];
        let (Some(process), true) = (&node.process, self.is_running(to)) else {
            return;
        };
        let hint = Hint {
            cluster: node.cluster.clone(),
            ..process.hint(node.endpoint)
        };
        self.with_board(to, |board, now| board.handle_hint(now, &hint));
    }

    pub fn is_running(&self, index: usize) -> bool {
        self.nodes[index].process.is_some()
    }
}
