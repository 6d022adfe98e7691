//! The context that all parts of a board share: its identity, the membership, the clock, the timers
//! and the output queues.
//!
//! A part owns its state and never calls another part. It reads shared state from the context and
//! queues its outputs there.

mod clock;
mod counter;
mod data;
mod extent;
mod member;
mod notice;
pub(in crate::board) mod pace;
mod pair;
mod pending;
mod purpose;
mod record_walk;
pub(in crate::board) mod spin_up;
mod sync_state;

pub(in crate::board) use counter::Counters;
pub(in crate::board) use data::{AsideReason, DataEvent, DataLoad, DataStore, FormerStore};
pub(in crate::board) use notice::{JoinRequest, Notice, StrongPage};
pub(in crate::board) use pair::{ALONE_TIME, Lone, lone_digest};
pub(in crate::board) use purpose::{
    AcceptedWrite, CallPurpose, LoadPurpose, PeerPage, StorePurpose, Timer,
};
pub(in crate::board) use record_walk::RecordWalk;
pub(in crate::board) use sync_state::{Leaving, PartitionRecord};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::outbox::{LinkId, Outbox};
use crate::clock::hybrid::Hybrid;
use crate::clock::others::PeerClocks;
use crate::consensus::Election;
use crate::detector::strategy::Strategy;
use crate::detector::{Detector, Peer};
use crate::keyring::Origin;
use crate::placement::View;
use crate::ring::Pointers;
use crate::ring::structure::Structure;
use crate::roster::Roster;
use pace::Pacer;
use pending::Pending;
use roundel_base::call::{CallError, Rejection, Unavailability};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::member::{Contact, IncarnationId, RingMode};
use roundel_base::rng::{Rng, RngExt};
use roundel_base::store::{Batch, Change, Load, LoadId, StoreId};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::follow::Commit;

/// The configuration that a board starts with.
pub struct Settings {
    /// The board's display name.
    pub name: Name,
    /// The board only connects to boards with this cluster name.
    pub cluster_name: Name,
    /// The board's own address and port.
    pub endpoint: SocketAddr,
    /// The number of this start, counted durably.
    pub boot: u64,
    /// The incarnation: a random value generated for this start.
    pub life: IncarnationId,
    /// The software version.
    pub version: String,
    /// The overlay structure that determines the board's neighbours.
    pub structure: Box<dyn Structure>,
    /// The ring mode if this board founds a ring. A joiner adopts the mode of the ring.
    pub ring_mode: RingMode,
    /// The strategy for suspecting other boards. Each detector gets a fresh instance.
    pub suspicion: Box<dyn Strategy>,
    /// Members that are offline for this long are removed, if a majority of the roster agrees.
    pub grace_time: Duration,
    /// In a ring of two, lets the remaining board accept writes while the other is offline.
    pub writes_alone: bool,
    /// Time for which every board must have confirmed a tombstone before it is collected. The
    /// default is [`limit::TOMBSTONE_AGE`](roundel_base::limit::TOMBSTONE_AGE).
    pub tombstone_age: Duration,
    /// The behaviour of a candidate that meets a voter with a more recent log of the strong keys.
    pub election: Election,
    /// The reason why the board has no storage for replicas, or `None` if it has storage.
    pub diskless: Option<String>,
    /// The source of the board's cluster keys.
    pub keys: Origin,
}

/// The board's progress in belonging to a ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) enum Phase {
    /// The store is not open yet.
    Starting,
    /// The store cannot be opened, so the board serves no requests.
    Failed(String),
    /// The board is in no ring and is looking for one.
    Alone,
    /// The board is in a ring. Its standing is in the roster.
    Joined,
    /// The board has left, and stays out until it is told to join.
    Departed,
}

/// Progress of a removed board that is rejoining its ring.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::board) enum Rejoin {
    /// The board was not removed, or has rejoined.
    #[default]
    No,
    /// The board offers the writes that the ring cannot have seen.
    Offering,
    /// The board sets its remaining items aside, and then joins as a new member.
    Discarding,
}

/// Interval at which a board without a ring reviews its discovery hints.
pub(in crate::board) const BOOTSTRAP_PERIOD: Duration = Duration::from_millis(100);

/// Time that a leaving board waits for the others after its final store.
pub(in crate::board) const LEAVE_CONFIRM_TIME: Duration = Duration::from_secs(1);

/// The active link to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) struct LinkedPeer {
    pub(in crate::board) link: LinkId,
    /// The remote address of the link.
    pub(in crate::board) remote: SocketAddr,
    /// The contact from the peer's hello.
    pub(in crate::board) contact: Contact,
    /// Time of the last send on the link.
    pub(in crate::board) last_used: Time,
}

/// The state that all parts share.
pub(in crate::board) struct Context {
    /// The time of the input that is being handled. Every `Board::handle_*` that is given a time
    /// sets it first.
    pub(in crate::board) now: Now,
    pub(in crate::board) settings: Settings,
    /// The board's image is on trial, so its store must keep its format.
    pub(in crate::board) is_on_trial: bool,
    pub(in crate::board) has_aes_instructions: bool,
    pub(in crate::board) me: Id,
    pub(in crate::board) rng: Rng,
    pub(in crate::board) started: Time,
    pub(in crate::board) out: Outbox,
    pub(in crate::board) timers: BTreeSet<(Time, Timer)>,
    pub(in crate::board) phase: Phase,
    pub(in crate::board) rejoin: Rejoin,
    pub(in crate::board) leaving: Leaving,
    /// The current partition. `None` means that the ring has every item that this board has.
    pub(in crate::board) partition: Option<PartitionRecord>,
    /// Storage members to request missed writes from, because they or this board were offline.
    pub(in crate::board) unsynced: BTreeSet<Id>,
    /// This board was offline, or replicas were lost. It may lack acknowledged writes until it has
    /// synced with enough other boards.
    pub(in crate::board) is_catching_up: bool,
    /// Enough boards were offline to have acknowledged writes without this one.
    pub(in crate::board) was_split: bool,
    /// The hardware of this start, if the store has run on other hardware before.
    pub(in crate::board) moved_to: Option<Id>,
    /// When a link to a board last came up that was not an online member.
    pub(in crate::board) linked_at: Option<Time>,
    /// The boards that are refused for their release, each with the time of its last hello.
    pub(in crate::board) too_old: Vec<(Id, Name, Time)>,
    /// The store was emptied after damage, and the board has not synced with enough others yet.
    pub(in crate::board) is_resyncing: bool,
    /// Time at which the board resumed its membership.
    pub(in crate::board) resumed_at: Time,
    pub(in crate::board) roster: Option<Roster>,
    /// The latest pending store of the roster. Messages that depend on the roster wait until it is
    /// durable.
    pub(in crate::board) roster_storing: Option<StoreId>,
    pub(in crate::board) view: Option<Arc<View>>,
    pub(in crate::board) pointers: Option<Arc<Pointers>>,
    pub(in crate::board) detector: Detector,
    /// The newest established link to each peer.
    pub(in crate::board) linked: BTreeMap<Id, LinkedPeer>,
    /// Boards that have accepted an outgoing link from this board.
    pub(in crate::board) reached: BTreeSet<Id>,
    /// Mode `partial`: this board has entered the pointer ring.
    pub(in crate::board) in_pointer_ring: bool,
    /// The local records are being set aside.
    pub(in crate::board) is_discarding: bool,
    /// Number of items that wait for handoff to their replicas.
    pub(in crate::board) items_waiting: u64,
    pub(in crate::board) clock: Hybrid,
    /// The wall clocks that other boards have reported.
    pub(in crate::board) peer_clocks: PeerClocks,
    /// The wall clock has resumed from the last power-off, so it is behind by an unknown time.
    pub(in crate::board) is_clock_guessed: bool,
    pub(in crate::board) loads: Pending<LoadId, LoadPurpose>,
    pub(in crate::board) stores: Pending<StoreId, StorePurpose>,
    /// The clients' keys in those of the `stores` that have any.
    pub(in crate::board) commits: Pending<StoreId, Vec<Commit>>,
    /// The time since which `stores` has not been empty.
    pub(in crate::board) storing_since: Time,
    pub(in crate::board) spin_up: spin_up::SpinUp,
    pub(in crate::board) pace: Pacer,
    pub(in crate::board) files: extent::FileState,
    pub(in crate::board) data: data::DataFlags,
    pub(in crate::board) pair: pair::PairFlags,
    pub(in crate::board) counters: Counters,
    /// Notices between parts that await dispatch.
    pub(in crate::board) notices: VecDeque<Notice>,
}

impl Context {
    /// Creates the context of a board whose store is not open yet.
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
            is_on_trial: false,
            has_aes_instructions: false,
            me,
            rng,
            started: now.time,
            out: Outbox::default(),
            timers: BTreeSet::new(),
            phase: Phase::Starting,
            rejoin: Rejoin::No,
            leaving: Leaving::No,
            partition: None,
            unsynced: BTreeSet::new(),
            is_catching_up: false,
            was_split: false,
            moved_to: None,
            linked_at: None,
            too_old: Vec::new(),
            is_resyncing: false,
            resumed_at: Time::ZERO,
            roster: None,
            roster_storing: None,
            view: None,
            pointers: None,
            linked: BTreeMap::new(),
            reached: BTreeSet::new(),
            in_pointer_ring: false,
            is_discarding: false,
            items_waiting: 0,
            clock: Hybrid::default(),
            peer_clocks: PeerClocks::default(),
            is_clock_guessed: false,
            loads: Pending::new(),
            stores: Pending::new(),
            commits: Pending::new(),
            storing_since: Time::ZERO,
            spin_up: spin_up::SpinUp::new(now.time),
            pace: Pacer::default(),
            files: extent::FileState::default(),
            data: data::DataFlags::default(),
            pair: pair::PairFlags::default(),
            counters: Counters::default(),
            notices: VecDeque::new(),
        }
    }

    /// Queues a read from the store. `purpose` selects the handler of the result.
    pub(in crate::board) fn load(&mut self, load: Load, purpose: LoadPurpose) {
        let id = self.out.load(load);
        self.loads.push(id, purpose);
    }

    /// Queues a write to the store. `purpose` selects the handler of the result. A message can be
    /// held back until the write is durable by naming the returned id.
    pub(in crate::board) fn store(&mut self, batch: Batch, purpose: StorePurpose) -> StoreId {
        let commits = Vec::from_iter(batch.changes.iter().filter_map(commit_of));
        let id = self.out.store(batch);
        if !commits.is_empty() {
            self.commits.push(id, commits);
        }
        if self.stores.iter().next().is_none() {
            self.storing_since = self.now.time;
        }
        self.stores.push(id, purpose);
        id
    }

    pub(in crate::board) fn arm(&mut self, at: Time, timer: Timer) {
        self.timers.insert((at, timer));
    }

    /// Arms a timer, replacing any earlier instance of it.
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

    /// Fails unless the board is in a ring.
    pub(in crate::board) fn check_ring(&self) -> Result<(), CallError> {
        self.check_store()?;
        match self.phase {
            Phase::Joined => Ok(()),
            Phase::Departed => Err(Unavailability::Left.into()),
            _ => Err(Unavailability::Searching.into()),
        }
    }

    /// Fails unless the ring can have expiring values, a history of keys and followers.
    pub(in crate::board) fn check_readings(&self) -> Result<(), CallError> {
        self.check_ring()?;
        match self.outdated_member() {
            _ if self.is_partial() => Err(Rejection::ReadingsNeedFullMode.into()),
            Some(id) => Err(Unavailability::NeedsRelease(self.name_of(&id)).into()),
            None => Ok(()),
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

fn commit_of(change: &Change) -> Option<Commit> {
    match change {
        Change::Merge(item) if !item.key.is_own() => Some(Commit {
            key: item.key.clone(),
            version: item.record.version,
            is_removal: item.record.value.is_none(),
        }),
        _ => None,
    }
}
