//! One node of a [`World`]: its storage, its injected faults and its process.

use std::sync::Arc;
use std::time::Duration;

use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::hint::Hint;
use roundel_base::id::Id;
use roundel_base::integrity::{DiskState, ScrubStep};
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::IncarnationId;
use roundel_base::object::key::is_block;
use roundel_base::program::Program;
use roundel_base::rng::seeded;
use roundel_base::store::{Batch, Change, Load, Loaded, StoreError};
use roundel_base::strong::Election;
use roundel_base::time::Time;
use roundel_proto::board::{Board, LinkId, RelayedRequest, Settings};
use roundel_proto::keyring::Origin;
use roundel_security::identity::{Identity, Signer};

use super::lan::{End, Stream, World};
use super::process::{CLUSTER, Process, settings};
use super::storage::MemoryStore;

/// The size of the blocks that [`Node::blocks_max`] counts, in surveys of the usage.
pub const SMALL_BLOCK_BYTES: usize = 9_000;

pub struct Node {
    pub pkcs8: Vec<u8>,
    pub id: Id,
    pub endpoint: SocketAddr,
    pub cluster: Name,
    /// The address that the board advertises, if it differs from `endpoint`.
    pub advertised: Option<SocketAddr>,
    /// Blocks incoming connections and datagrams. Streams that the board opens still work.
    pub firewalled: bool,
    pub storage: MemoryStore,
    pub(super) process: Option<Process<Stream>>,
    /// Number of starts on this SD card.
    pub incarnation: u64,
    pub full: bool,
    /// The number of blocks of files for which the disk has room. With more, probes call it full.
    pub blocks_max: usize,
    /// The space for files that surveys of the usage report. `None` is plenty.
    pub capacity_bytes: Option<u64>,
    /// The number of items that probes report.
    pub reported_items: u64,
    /// The disk fails every write and every probe. Reads are still served, as if from memory.
    pub is_disk_dead: bool,
    /// No commit completes before this time.
    pub hung_until: Time,
    /// The process is stopped until this time, and then gets everything that has arrived.
    pub paused_until: Time,
    /// Whether the board reaches its router; `None` if it has none.
    pub reaches_router: Option<bool>,
    /// Number of probes of the router.
    pub router_probes: usize,
    /// The board has no storage for replicas.
    pub diskless: bool,
    pub election: Election,
    /// The setting `pairing`. A key that was generated without it is like one of an older release.
    pub pairs: bool,
    /// The board's image is on trial, so its store keeps its format.
    pub is_on_trial: bool,
    /// The generation of the board's keys that `storage` last saw. A change clears the owner's
    /// credential.
    pub(super) generation: u64,
    /// Latency of a commit.
    pub store_delay: Duration,
    /// Write rate in bytes per second, one batch after another. `None` is unlimited.
    pub store_rate: Option<u64>,
    store_idle_at: Time,
    /// Offset of the wall clock from the true time.
    pub wall_ahead_ms: u64,
    /// The wall clock is in 1970.
    pub is_clock_unset: bool,
    /// Number of loads from storage.
    pub loads: usize,
    /// The key after which the first page of heads since this was cleared began.
    pub first_scan: Option<Option<Key>>,
    /// Bytes of values that those loads returned.
    pub values_read: usize,
    /// The program that the board last published.
    pub program: Arc<Program>,
    /// Set to `Some` to collect the forwarded requests, which the test then answers.
    pub relayed: Option<Vec<RelayedRequest>>,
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
            advertised: None,
            firewalled: false,
            storage: MemoryStore::default(),
            process: None,
            incarnation: 0,
            full: false,
            blocks_max: usize::MAX,
            reported_items: 0,
            is_disk_dead: false,
            hung_until: Time::ZERO,
            paused_until: Time::ZERO,
            reaches_router: None,
            router_probes: 0,
            diskless: false,
            election: Election::default(),
            pairs: true,
            capacity_bytes: None,
            is_on_trial: false,
            generation: 0,
            store_delay: Duration::from_millis(1),
            store_rate: None,
            store_idle_at: Time::ZERO,
            wall_ahead_ms: 0,
            is_clock_unset: false,
            loads: 0,
            first_scan: None,
            values_read: 0,
            program: Arc::default(),
            relayed: None,
        }
    }

    pub fn block_count(&self) -> usize {
        self.storage
            .items
            .keys()
            .filter(|key| is_block(key))
            .count()
    }

    fn is_full_for_files(&self) -> bool {
        self.blocks_max != usize::MAX && self.block_count() >= self.blocks_max
    }

    /// Whether the disk has no room for this batch.
    pub(super) fn refuses(&self, batch: &Batch) -> bool {
        let stores_block = |it: &Change| matches!(it, Change::Merge(item) if is_block(&item.key));
        self.full || (self.is_full_for_files() && batch.changes.iter().any(stores_block))
    }

    /// Time until this batch is durable.
    pub(super) fn commit_time(&mut self, now: Time, batch: &Batch) -> Duration {
        let Some(rate) = self.store_rate else {
            return self.store_delay + self.hung_until.since(now);
        };
        let bytes = MemoryStore::bytes_written(batch) as u64;
        let writing = Duration::from_micros(bytes * 1_000_000 / rate);
        self.store_idle_at = self.store_idle_at.max(now) + writing;
        self.store_idle_at.since(now) + self.store_delay
    }

    /// Executes a load, with the injected faults. Also returns whether a damaged block was dropped.
    pub(super) fn load(&mut self, load: Load) -> (Result<Loaded, StoreError>, bool) {
        self.loads += 1;
        if let Load::Heads { after, .. } = &load {
            self.first_scan.get_or_insert_with(|| after.clone());
        }
        let has_dropped = self.storage.drop_bad_block(&load);
        let mut loaded = match load {
            Load::Probe(_) if self.is_disk_dead => Loaded::Disk(Err("EIO".into())),
            Load::Probe(_) => Loaded::Disk(Ok(DiskState {
                is_full: self.full || self.block_count() > self.blocks_max,
                is_full_for_files: self.is_full_for_files(),
                items: self.reported_items,
                ..DiskState::default()
            })),
            Load::Item(_) if has_dropped => {
                return (Err(StoreError::Corrupt("checksum".into())), true);
            }
            Load::Scrub(step) if has_dropped => Loaded::Scrubbed {
                next: Some(step),
                bytes: 1,
            },
            Load::Scrub(ScrubStep::KeptBlocks(separates)) => self.storage.sort_kept(separates),
            Load::Scrub(ScrubStep::Takeover(step)) => self.storage.take_over(&step),
            load => self.storage.load(load),
        };
        if let (Loaded::Usage(usage), Some(bytes)) = (&mut loaded, self.capacity_bytes) {
            usage.room_bytes = bytes.saturating_sub(usage.bytes);
        } else if let (Loaded::Usage(usage), true) = (&mut loaded, self.blocks_max != usize::MAX) {
            let blocks = self.blocks_max.saturating_sub(self.block_count());
            usage.room_bytes = (blocks * SMALL_BLOCK_BYTES) as u64;
        }
        self.values_read += MemoryStore::value_bytes(&loaded);
        (Ok(loaded), has_dropped)
    }

    /// Registers a stream with the running process.
    pub(super) fn add_stream(&mut self, link: LinkId, end: End) {
        let process = self.process.as_mut().expect("it runs");
        process.links.insert(link, end.into());
    }
}

/// The board id that belongs to a private key.
pub(super) fn id_of(pkcs8: &[u8]) -> Id {
    let identity = Identity::from_pkcs8(pkcs8).expect("it is a key");
    identity.id()
}

impl World {
    pub(super) fn note_block_drops(&mut self, at: usize, batch: &Batch) {
        for change in &batch.changes {
            if let Change::Drop { key, .. } = change
                && is_block(key)
                && self.nodes[at].storage.items.contains_key(key)
            {
                let nodes = self.nodes.iter();
                let holders = nodes.filter(|it| it.storage.items.contains_key(key));
                self.block_drops.push((key.clone(), holders.count() - 1));
            }
        }
    }

    /// Starts a node's process, opens its store and announces it.
    pub fn start(&mut self, index: usize) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        node.storage.boot += 1;
        node.incarnation += 1;
        let defaults = settings(index, node.advertised.unwrap_or(node.endpoint));
        let settings = Settings {
            cluster_name: node.cluster.clone(),
            boot: node.storage.boot,
            life: IncarnationId(
                ((index as u128) << 64 | u128::from(node.incarnation)).to_be_bytes(),
            ),
            election: node.election,
            ring_mode: self.ring_mode,
            grace_time: self.grace_time,
            tombstone_age: self.tombstone_age,
            writes_alone: !self.refuses_alone,
            diskless: node.diskless.then(|| "the card is read-only".into()),
            keys: Origin {
                kept: node.storage.keyring.clone(),
                given: self.key.clone(),
                window: limit::PAIRING_TIME * u32::from(node.pairs),
                ..Origin::default()
            },
            ..defaults
        };
        let signer = Identity::from_pkcs8(&node.pkcs8).expect("it is a key");
        let rng = seeded([index as u8; 32], node.incarnation);
        let hardware = Id::of(&index.to_be_bytes());
        let mut board = Board::new(settings, Box::new(signer), now, rng).with_hardware(hardware);
        if node.is_on_trial {
            board = board.on_trial();
        }
        node.generation = board.keys().generation();
        node.storage.owner.take_if(|_| node.generation > 0);
        board.handle_opened(now, node.storage.stored_metas(), node.storage.high_water);
        if let Some(owner) = node.storage.owner.clone() {
            board.handle_owner(now, owner);
        }
        node.program = Arc::default();
        node.process = Some(Process::new(board));
        self.announce(index);
        self.drain_outputs(index);
    }

    /// Restarts a board that has yielded to its clone, as the node does.
    pub(super) fn restart_with_new_identity(&mut self, index: usize) {
        self.kill(index);
        let generate = || Identity::generate().expect("a key is drawn");
        let node = &mut self.nodes[index];
        node.pkcs8 = self.spare_identities.pop().unwrap_or_else(generate);
        node.id = id_of(&node.pkcs8);
        self.start(index);
    }

    /// Gives these boards, before their start, the store of a release that had files but no trash.
    pub fn use_format_3(&mut self, boards: &[usize]) {
        for index in boards {
            let metas = &mut self.nodes[*index].storage.metas;
            metas.insert(roundel_base::store::META_RAISED, Default::default());
        }
    }

    pub fn start_all(&mut self) {
        for index in 0..self.nodes.len() {
            self.start(index);
        }
    }

    /// Stands in for SSDP: exchanges discovery hints with every running board that `from` can
    /// reach.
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
