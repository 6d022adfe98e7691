//! One node: an SD card (identity, boot count, disk) and, while it runs, the daemon's state machine
//! and the driver's state for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use roundel_base::call::CallId;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::{ClusterId, IncarnationId, RingMode};
use roundel_base::program::Program;
use roundel_base::rng::seeded;
use roundel_base::store::{Batch, Load, Loaded, META_ROSTER, StoreError, StoreId};
use roundel_base::strong::Election;
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_proto::board::{Board, Settings};
use roundel_proto::keyring::{Origin, StoredKeyring};
use roundel_proto::roster::Roster;
use roundel_security::identity::{Identity, Signer};
use roundel_security::key::ClusterKey;

use crate::disk::Disk;
use crate::key::IMAGE_KEY;
use crate::key_file::KeyFile;
use crate::model::{Expectation, OperationId};
use crate::mutant::{Mutant, Restamps};
use crate::network::StreamId;
use crate::process::{Process, settings};
use crate::rng::SimRng;
use crate::store::{Opened, Store};

/// Short enough that tombstones are collected within a run.
const TOMBSTONE_AGE: Duration = Duration::from_secs(30);

/// The identities for all worlds, parsed from one PKCS#8 document per line.
static IDENTITIES: OnceLock<Vec<Arc<Identity>>> = OnceLock::new();

/// The fixed identities. Worlds differ in which board gets which.
pub fn identities() -> &'static [Arc<Identity>] {
    IDENTITIES.get_or_init(|| {
        let lines = include_str!("identity.txt").lines();
        lines.map(|line| Arc::new(identity(line))).collect()
    })
}

fn identity(line: &str) -> Identity {
    let digits: Vec<u8> = line
        .bytes()
        .map(|byte| (byte as char).to_digit(16).unwrap() as u8)
        .collect();
    let document: Vec<u8> = digits
        .chunks(2)
        .map(|pair| pair[0] << 4 | pair[1])
        .collect();
    Identity::from_pkcs8(&document).expect("the file holds keys")
}

/// Parsing a key takes longer than starting a board, so all incarnations of a board share one.
struct SharedIdentity(Arc<Identity>);

impl Signer for SharedIdentity {
    fn id(&self) -> Id {
        self.0.id()
    }

    fn public_key(&self) -> &[u8] {
        self.0.public_key()
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message)
    }
}

/// A board's SD card: the state that survives a stop.
#[derive(Clone)]
pub struct Card {
    identity: Arc<Identity>,
    pub disk: Disk,
    pub keyring: KeyFile,
    /// The key file in the card's image.
    pub given: Option<ClusterKey>,
    /// The setting `pairing`.
    pub pairs: bool,
    /// The card replaced a lost one, or its board has left. It may be in no roster and have missed
    /// a key rotation.
    pub may_lack_key: bool,
    /// The password of the web page, and the intruders' passwords that the board must never accept.
    pub owner: Option<roundel_base::owner::Credential>,
    pub forbidden: Vec<String>,
    boot: u64,
}

impl Card {
    /// A blank card with the preinstalled cluster key.
    pub fn new(identity: Arc<Identity>) -> Card {
        Card {
            identity,
            disk: Disk::default(),
            keyring: KeyFile::default(),
            given: Some(ClusterKey::new(0, IMAGE_KEY)),
            pairs: false,
            may_lack_key: false,
            owner: None,
            forbidden: Vec::new(),
            boot: 0,
        }
    }

    pub fn id(&self) -> Id {
        self.identity.id()
    }
}

/// A running process: the state machine and the driver's state.
pub struct Running {
    /// Each of its links is one side of a stream.
    pub process: Process<(StreamId, usize)>,
    pub batches: VecDeque<(StoreId, Batch)>,
    /// Keyrings queued for writing. `keyring_in_flight` has the one being written, and how many
    /// requests it completes.
    pub keyrings: Vec<StoredKeyring>,
    /// The generation of the board's keys that the card last saw. A change clears the owner's
    /// credential.
    pub generation: u64,
    pub keyring_in_flight: Option<(StoredKeyring, usize)>,
    pub waiting: BTreeMap<CallId, OperationId>,
    /// The machine's next deadline, and the time at which it will be woken, with timer lag.
    pub due: Option<Time>,
    pub wake: Option<Time>,
    pub cluster: Option<ClusterId>,
    pub departed: bool,
    /// The program that the machine last published.
    pub program: Arc<Program>,
}

/// Whether a node's operating system is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
}

pub struct Node {
    pub card: Card,
    pub store: Result<Store, StoreError>,
    opened: Option<Opened>,
    pub endpoint: SocketAddr,
    pub power: Power,
    pub running: Option<Running>,
    /// Incremented at each start and stop. Events for an older incarnation are dropped.
    pub incarnation: u64,
    pub clock_off_ms: i64,
    pub paused_until: Time,
    /// The node is not started: it yielded to a clone, or is the unused slot for a clone.
    pub retired: bool,
    /// The node runs a stolen card, and does not count as part of the ring.
    pub thief: bool,
    /// Number of datagrams that arrived while the process was paused.
    pub backlog: usize,
    /// Used only by the mutant `WallClock`.
    pub restamps: Restamps,
}

impl Node {
    pub fn new(card: Card, endpoint: SocketAddr, retired: bool) -> Node {
        let id = card.id();
        Node {
            card,
            store: Err(StoreError::Closed("never opened".into())),
            opened: None,
            endpoint,
            power: Power::On,
            running: None,
            incarnation: 0,
            clock_off_ms: 0,
            paused_until: Time::ZERO,
            retired,
            thief: false,
            backlog: 0,
            restamps: Restamps::new(id),
        }
    }

    pub fn is_up(&self) -> bool {
        self.running.is_some()
    }

    /// Inserts another SD card. The node must be down.
    pub fn insert_card(&mut self, card: Card, mutant: Mutant) {
        assert!(self.running.is_none(), "a running board keeps its card");
        self.restamps = Restamps::new(card.id());
        self.card = card;
        self.open(mutant);
    }

    /// Opens the store on the disk.
    fn open(&mut self, mutant: Mutant) {
        match Store::open(&mut self.card.disk, mutant) {
            Ok((store, opened)) => {
                self.store = Ok(store);
                self.opened = Some(opened);
            }
            Err(error) => {
                self.store = Err(error);
                self.opened = None;
            }
        }
    }

    /// Starts the process.
    pub fn start(
        &mut self,
        (index, ring_mode, election): (usize, RingMode, Election),
        now: Now,
        rng: &mut SimRng,
        mutant: Mutant,
    ) {
        self.power = Power::On;
        self.incarnation += 1;
        self.card.boot += 1;
        if self.opened.is_none() {
            self.open(mutant);
        }
        // Like the real store, sync the log that a killed process has left in the cache.
        self.card.disk.sync();
        let mut life = [0; 16];
        life.copy_from_slice(&rng.seed()[..16]);
        let settings = Settings {
            boot: self.card.boot,
            life: IncarnationId(life),
            ring_mode,
            election,
            tombstone_age: TOMBSTONE_AGE,
            keys: Origin {
                kept: mutant.read_keyring(self.card.keyring.stored.clone()),
                given: self.card.given.clone(),
                window: roundel_base::limit::PAIRING_TIME * u32::from(self.card.pairs),
                ..Origin::default()
            },
            ..settings(index, self.endpoint)
        };
        let signer = Box::new(SharedIdentity(self.card.identity.clone()));
        let mut board = Board::new(settings, signer, now, seeded(rng.seed(), 0));
        board = board.with_hardware(roundel_base::id::Id::of(&index.to_be_bytes()));
        match (self.opened.take(), &self.store) {
            (Some(opened), _) => {
                board.handle_opened(now, opened.metas, opened.high_water);
            }
            (None, Err(error)) => board.handle_open_failed(error.to_string()),
            (None, Ok(_)) => unreachable!("an open store was opened"),
        }
        let generation = board.keys().generation();
        self.card.owner.take_if(|_| generation > 0);
        if let Some(owner) = self.card.owner.clone() {
            board.handle_owner(now, owner);
        }
        let cluster = self.roster().map(|roster| roster.cluster().id);
        self.running = Some(Running {
            process: Process::new(board),
            batches: VecDeque::new(),
            keyrings: Vec::new(),
            generation,
            keyring_in_flight: None,
            waiting: BTreeMap::new(),
            due: None,
            wake: None,
            cluster,
            departed: false,
            program: Arc::default(),
        });
    }

    /// Stops the process and returns its unanswered operations.
    pub fn stop(&mut self, power: Power, rng: &mut SimRng, mutant: Mutant) -> Vec<OperationId> {
        let running = self.running.take();
        self.incarnation += 1;
        self.paused_until = Time::ZERO;
        self.power = power;
        if power == Power::Off {
            self.card.disk.cut_power(rng);
        }
        self.open(mutant);
        let waiting = running.map(|running| running.waiting);
        waiting.unwrap_or_default().into_values().collect()
    }

    /// The roster stored on disk.
    pub fn roster(&self) -> Option<Roster> {
        let store = self.store.as_ref().ok()?;
        let read = Roster::from_bytes(store.meta(META_ROSTER)?).ok();
        read.map(|(roster, _)| roster)
    }

    /// Whether the disk durably stores the expected version of a key, or a newer one.
    pub fn satisfies(&self, key: &Key, expected: &Expectation) -> bool {
        let Some(version) = self.version(key) else {
            return false;
        };
        let by_value = || {
            let store = self.store.as_ref().expect("it has a version");
            let loaded = store.load(&self.card.disk, &Load::Item(key.clone()));
            matches!(loaded, Ok(Loaded::Item(Some(it)))
                if expected.is_met_by(version, it.value.as_ref()))
        };
        expected.is_met_by(version, None) || expected.is_ahead() && by_value()
    }

    /// The durable, readable version of a key.
    pub fn version(&self, key: &Key) -> Option<Version> {
        let store = self.store.as_ref().ok()?;
        store.version(&self.card.disk, key)
    }

    /// The version of a key in the store's index, readable or not.
    pub fn indexed(&self, key: &Key) -> Option<Version> {
        self.store.as_ref().ok()?.indexed(key)
    }
}
