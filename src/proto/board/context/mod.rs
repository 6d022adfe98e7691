//! What every part of a board is handed: who it is, who else is there, the time it keeps, and the
//! queues of what it wants done.
//!
//! A part owns its own state and never calls another. It reads here what the board knows, and asks
//! here for what is to be done.

mod clock;
mod counter;
mod member;
mod notice;
mod own;
pub(in crate::board) mod pace;

pub(in crate::board) use counter::Counters;
pub(in crate::board) use notice::{Notice, Request, StrongPage};
pub(in crate::board) use own::{Apart, Leaving};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::outbox::{LinkId, Outbox};
use crate::clock::hybrid::Hybrid;
use crate::clock::others::Others;
use crate::consensus::Election;
use crate::detector::strategy::Strategy;
use crate::detector::{Detector, Peer};
use crate::keyring::Origin;
use crate::placement::View;
use crate::ring::Pointers;
use crate::ring::structure::Structure;
use crate::roster::Roster;
use pace::Pace;
use roundel_base::call::{CallError, CallId, Unavailability};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::{Contact, Life, RingMode};
use roundel_base::pointer::AskId;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::store::{Batch, Load, LoadId, StoreId};
use roundel_base::table::Table;
use roundel_base::time::{Now, Time};
use roundel_wire::peer::{Agreement, SyncRequest};

/// What a board is started with.
pub struct Settings {
    /// What people call it.
    pub name: Name,
    /// Only boards of this cluster name meet.
    pub cluster_name: Name,
    /// Its own address and port.
    pub endpoint: SocketAddr,
    /// Durable count of its starts.
    pub boot: u64,
    /// Drawn for this start.
    pub life: Life,
    /// Its software version.
    pub version: String,
    /// How it addresses its neighbours.
    pub structure: Box<dyn Structure>,
    /// How the ring is computed, if this board founds it; a joiner takes the ring's.
    pub ring_mode: RingMode,
    /// When it takes another board for suspect; each detector gets a fresh one of its kind.
    pub suspicion: Box<dyn Strategy>,
    /// Members absent for this long are given up, if a majority of the roster says so.
    pub grace_time: Duration,
    /// Of a ring of two, the board that is left takes writes by itself.
    pub writes_alone: bool,
    /// How long every board must have confirmed a tombstone before it goes
    /// ([`limit::TOMBSTONE_AGE`](roundel_base::limit::TOMBSTONE_AGE) unless configured).
    pub tombstone_age: Duration,
    /// What it does as a candidate that meets a better log of the strong keys.
    pub election: Election,
    /// Why it has nothing to keep copies on, in words; none: it keeps them.
    pub diskless: Option<String>,
    /// Where its keys come from.
    pub keys: Origin,
}

/// How far the board is with belonging to a ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) enum Phase {
    /// The store is not open yet.
    Starting,
    /// The store cannot be opened; the board serves nothing.
    Failed(String),
    /// It belongs to nothing and looks for a ring.
    Alone,
    /// It belongs (its standing is in the roster).
    Joined,
    /// It left and waits to be told otherwise.
    Departed,
}

/// How far a board is that was struck off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::board) enum Returning {
    /// It was not, or is back.
    #[default]
    No,
    /// It offers what the ring cannot know.
    Offering,
    /// It drops the rest, and then joins anew.
    Discarding,
}

/// What is due at a time; handlers look at the state and do nothing when it has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::board) enum Timer {
    LinkOpen(LinkId),
    LinkIdle,
    Operation(u64),
    RingCall(u64),
    Consider,
    Greet(Id),
    Reconnect,
    Gossip,
    Flush,
    Handover,
    Ask,
    LeaveDeadline,
    Persist,
    Tick,
    Enter,
    GiveUp,
    Pace,
    AntiEntropy,
    Comparison(u64),
    HintReview,
    Discard,
    Keys,
    Keep,
    Rotation,
    Privacy,
    Unknown,
    Code,
    CallBack,
    Strong,
    Program,
    Duty,
    Sweep,
}

/// What another board holds of a page.
#[derive(Clone, Debug)]
pub(in crate::board) struct Held {
    /// Up to this key; none: to the end.
    pub(in crate::board) until: Option<Key>,
    /// The first eight bytes of each item's digest.
    pub(in crate::board) marks: Vec<[u8; 8]>,
}

/// What a load was for.
#[derive(Clone, Debug)]
pub(in crate::board) enum LoadPurpose {
    LocalRead(u64),
    PeerRead {
        from: Id,
        operation: u64,
    },
    List(CallId),
    PeerList {
        from: Id,
        call: u64,
    },
    /// A page for a board that holds a part of it.
    PeerDiffering {
        from: Id,
        call: u64,
        held: Held,
    },
    /// A large value of such a page.
    PeerDiffers {
        task: u64,
        position: usize,
        key: Key,
    },
    ScanLocal(u64),
    HandoverPage,
    /// The value that this write of a hand-over carries.
    HandoverItem(u64),
    Discard,
    Compare {
        task: u64,
        position: u32,
    },
    SyncBegin(u64),
    SyncAnswer {
        from: Id,
        operation: u64,
        body: Box<SyncRequest>,
    },
    TombstoneCount,
    TombstonePage,
    /// An item whose stamp is too far ahead.
    Renewal(Key),
    StrongRows,
    /// A page of keys for triggers.
    Sweep,
}

/// How this board accepted a write: as a copy, or as a hint for an absent board.
#[derive(Clone, Debug)]
pub(in crate::board) struct Accepted {
    /// Under this key.
    pub(in crate::board) key: Key,
    /// Kept for an absent board.
    pub(in crate::board) hint: bool,
    /// What the key's copies agreed on then ([`View::agreement`]).
    pub(in crate::board) agreement: Agreement,
}

/// What a store was for.
#[derive(Clone, Debug)]
pub(in crate::board) enum StorePurpose {
    LocalWrite {
        operation: u64,
        attempt: u32,
        accepted: Accepted,
    },
    PeerWrite {
        from: Id,
        operation: u64,
        accepted: Accepted,
    },
    Roster,
    Dropped(usize),
    Discarded,
    Collected,
    /// What the store carries about damage to it.
    Mark,
    /// A batch of the voters' machine.
    Strong(u64),
    StrongNote,
    /// This board's word for the group that this one begins.
    StrongWord(Id),
    StrongFounded,
    Program,
    /// How far long timers are.
    DutyNote,
}

/// Why a ring call was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) enum CallPurpose {
    Join,
    Exchange,
    GiveUp,
    /// A step of counting the ring's boards.
    Count,
    /// A copy refused an operation because its roster differs.
    ExchangeFor(u64),
    List {
        scan: u64,
    },
    /// A step of the walk before a scan.
    Walk {
        scan: u64,
    },
    Relay(CallId),
    /// A question of the machine of mode `partial`.
    Ask(AskId),
    /// An operation handed to the board that coordinates it.
    Operate(u64),
}

/// How often a board alone looks at what it has heard.
pub(in crate::board) const CONSIDER_PERIOD: Duration = Duration::from_millis(100);

/// After the last store of a leave, whoever has not heard of it is not waited for longer.
pub(in crate::board) const LEAVE_CONFIRM_TIME: Duration = Duration::from_secs(1);

/// A link that is up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) struct Linked {
    pub(in crate::board) link: LinkId,
    /// Where it leads.
    pub(in crate::board) remote: SocketAddr,
    /// How the board introduced itself.
    pub(in crate::board) contact: Contact,
    /// It compares what it holds without sending values ([`VERSION_HEADS`]).
    ///
    /// [`VERSION_HEADS`]: crate::session::VERSION_HEADS
    pub(in crate::board) knows_heads: bool,
    /// When something was last sent by it.
    pub(in crate::board) used: Time,
}

/// What all parts share.
pub(in crate::board) struct Context {
    /// The time of the input that is being handled. Every `Board::handle_*` that is given a time
    /// sets it first.
    pub(in crate::board) now: Now,
    pub(in crate::board) settings: Settings,
    /// The numbers that this board lists in its hello.
    pub(in crate::board) protocols: Vec<u8>,
    pub(in crate::board) me: Id,
    pub(in crate::board) rng: Rng,
    pub(in crate::board) started: Time,
    pub(in crate::board) out: Outbox,
    pub(in crate::board) timers: BTreeSet<(Time, Timer)>,
    pub(in crate::board) phase: Phase,
    pub(in crate::board) returning: Returning,
    pub(in crate::board) leaving: Leaving,
    /// From whom it is apart; none: whatever it holds the ring holds too.
    pub(in crate::board) apart: Option<Apart>,
    /// Holders to ask although this board is a member: it or they were away.
    pub(in crate::board) unheard: BTreeSet<Id>,
    /// This board was away, or copies were lost: until enough others have been heard it may lack
    /// acknowledged writes.
    pub(in crate::board) resumed: bool,
    /// So many boards were absent that they could acknowledge writes without this one.
    pub(in crate::board) was_split: bool,
    /// It was emptied after damage, and has not heard of everybody.
    pub(in crate::board) is_emptied: bool,
    /// When it came back to its ring.
    pub(in crate::board) back: Time,
    pub(in crate::board) roster: Option<Roster>,
    /// The newest store of the roster, until it has returned: it must be on flash before anything
    /// that follows from it leaves.
    pub(in crate::board) roster_storing: Option<StoreId>,
    pub(in crate::board) view: Option<Arc<View>>,
    pub(in crate::board) pointers: Option<Arc<Pointers>>,
    pub(in crate::board) detector: Detector,
    /// The newest link to each board that is up.
    pub(in crate::board) linked: Table<Id, Linked>,
    /// Boards that took a link of this one's making.
    pub(in crate::board) reached: BTreeSet<Id>,
    /// Mode `partial`: it has its place among the pointers.
    pub(in crate::board) has_place: bool,
    /// All that is held here is being dropped.
    pub(in crate::board) is_discarding: bool,
    /// Items that wait for their copies.
    pub(in crate::board) items_waiting: u64,
    pub(in crate::board) clock: Hybrid,
    /// What the others' clocks say.
    pub(in crate::board) peer_clocks: Others,
    pub(in crate::board) loads: BTreeMap<LoadId, LoadPurpose>,
    pub(in crate::board) stores: BTreeMap<StoreId, StorePurpose>,
    pub(in crate::board) pace: Pace,
    pub(in crate::board) counters: Counters,
    /// What parts have to tell each other.
    pub(in crate::board) notices: VecDeque<Notice>,
}

impl Context {
    /// A board whose store is not open yet.
    pub(in crate::board) fn new(
        settings: Settings,
        me: Id,
        now: Now,
        rng: Rng,
        detector_seed: [u8; 32],
    ) -> Self {
        let peer = Peer {
            id: me,
            boot: settings.boot,
            renewal: 0,
            endpoint: settings.endpoint,
        };
        let detector_rng = roundel_base::rng::seeded(detector_seed, 1);
        Context {
            detector: Detector::new(peer, detector_rng, settings.suspicion.fresh()),
            now,
            settings,
            protocols: crate::session::protocols(false),
            me,
            rng,
            started: now.time,
            out: Outbox::default(),
            timers: BTreeSet::new(),
            phase: Phase::Starting,
            returning: Returning::No,
            leaving: Leaving::No,
            apart: None,
            unheard: BTreeSet::new(),
            resumed: false,
            was_split: false,
            is_emptied: false,
            back: Time::ZERO,
            roster: None,
            roster_storing: None,
            view: None,
            pointers: None,
            linked: Table::new(),
            reached: BTreeSet::new(),
            has_place: false,
            is_discarding: false,
            items_waiting: 0,
            clock: Hybrid::default(),
            peer_clocks: Others::default(),
            loads: BTreeMap::new(),
            stores: BTreeMap::new(),
            pace: Pace::default(),
            counters: Counters::default(),
            notices: VecDeque::new(),
        }
    }

    /// Queues a read from the store. `purpose` selects the handler of the result.
    pub(in crate::board) fn load(&mut self, load: Load, purpose: LoadPurpose) {
        let id = self.out.load(load);
        self.loads.insert(id, purpose);
    }

    /// Queues a write to the store. `purpose` selects the handler of the result. A message can be
    /// held back until the write is durable by naming the returned id.
    pub(in crate::board) fn store(&mut self, batch: Batch, purpose: StorePurpose) -> StoreId {
        let id = self.out.store(batch);
        self.stores.insert(id, purpose);
        id
    }

    pub(in crate::board) fn arm(&mut self, at: Time, timer: Timer) {
        self.timers.insert((at, timer));
    }

    /// Arms a timer of which there is one.
    pub(in crate::board) fn rearm(&mut self, at: Time, timer: Timer) {
        self.timers.retain(|(_, other)| *other != timer);
        self.timers.insert((at, timer));
    }

    pub(in crate::board) fn disarm(&mut self, timer: Timer) {
        self.timers.retain(|(_, other)| *other != timer);
    }

    pub(in crate::board) fn is_armed(&self, timer: Timer) -> bool {
        self.timers.iter().any(|(_, other)| *other == timer)
    }

    pub(in crate::board) fn jitter_ms(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(low..=high))
    }

    /// The board is in a ring.
    pub(in crate::board) fn check_ring(&self) -> Result<(), CallError> {
        self.check_store()?;
        match self.phase {
            Phase::Joined => Ok(()),
            Phase::Departed => Err(Unavailability::Left.into()),
            _ => Err(Unavailability::Searching.into()),
        }
    }

    pub(in crate::board) fn check_store(&self) -> Result<(), CallError> {
        match &self.phase {
            Phase::Starting => Err(Unavailability::Starting.into()),
            Phase::Failed(reason) => Err(Unavailability::StoreFailed(reason.clone()).into()),
            _ => Ok(()),
        }
    }
}
