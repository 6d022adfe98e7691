//! A board's report of its own state: its data, its ring and its counters.

use std::time::Duration;

use super::ring::{MemberView, NodeState};
use super::strong::VotersView;
use crate::activity::{Activity, Admission, Uplink};
use crate::endpoint::{Name, SocketAddr};
use crate::health::{Board, Outage, Problem};
use crate::id::Id;
use crate::keys::Fingerprint;
use crate::member::Cluster;
use crate::pair::PairState;

/// The state of the data on this board.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Live items in this board's store.
    pub items: u64,
    /// Tombstones in this board's store.
    pub tombstones: u64,
    /// The sum of the digests of all items, tombstones included (`base/tree.rs`). It is equal on
    /// boards that hold the same versions of the same keys.
    pub tree_digest: u128,
    /// Items on this board that await handoff to their replicas, including hinted writes.
    pub handover_pending: u64,
    /// Items on this board with a replica that is offline or has not confirmed its range.
    pub under_replicated: u64,
    /// Names of boards that are alive and may lack items that they should hold.
    pub filling: Vec<String>,
    /// The reason why this board should not be unplugged now. `None` if every acknowledged write
    /// stays readable without it.
    pub risk: Option<Risk>,
    /// The current problems; empty when all is well.
    pub problems: Vec<Problem>,
    /// The store's state: "open", "diskless", "starting", "read-only", "closed".
    pub store: String,
    /// The size of the store on disk.
    pub disk_bytes: u64,
    /// The free space on that disk.
    pub free_bytes: u64,
    /// The bytes of removed files that the online boards keep for a recovery.
    pub kept_bytes: u64,
    /// A repository of restic lacks files, so its snapshots are refused.
    pub has_broken_repository: bool,
    /// The previous store in the data directory belongs to another ring.
    pub has_foreign_store: bool,
    /// The disk's commits keep taking seconds.
    pub is_disk_slow: bool,
    /// Present if the disk is wearing out: the number of times that damage was found on it.
    pub wear_count: Option<u64>,
}

/// A placeholder for "every item of the store" in [`Health::under_replicated`]. The driver replaces
/// it with the actual number.
pub const EVERY_ITEM: u64 = u64::MAX >> 1;

impl Health {
    /// Adds a problem for under-replicated items, if there are any.
    pub fn note_lacking(&mut self) {
        if self.under_replicated > 0 && self.under_replicated != EVERY_ITEM {
            let problem = Outage::KeysLackReplicas(self.under_replicated);
            self.problems.push(problem.into());
        }
    }
}

/// The state of a board and of its ring, as the board knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overview {
    /// This board's id.
    pub id: Id,
    /// This board's name.
    pub name: Name,
    /// This board's address.
    pub endpoint: SocketAddr,
    /// The cluster name.
    pub cluster_name: Name,
    /// The cluster, once founded or joined.
    pub cluster: Option<Cluster>,
    /// The state of this board.
    pub state: NodeState,
    /// The persisted count of starts.
    pub boot: u64,
    /// The time since the start.
    pub uptime: Duration,
    /// Every member, including this board, in id order.
    pub members: Vec<MemberView>,
    /// The ring is private.
    pub is_private: bool,
    /// Whether the board serves.
    pub activity: Activity,
    /// The availability of the files in a ring of two.
    pub pair: PairState,
    /// Present while one board of two could not tell a dead peer from a pulled cable: the probes
    /// that the router has missed, or 0 if the boards have no common router.
    pub router_misses: Option<u64>,
    /// The board's own connection to the network.
    pub uplink: Uplink,
    /// The boards that are outside the ring, which may include this one.
    pub admission: Admission,
    /// The boards that the ring has revoked.
    pub revoked_count: usize,
    /// The fingerprint that all members show, if they paired automatically.
    pub fingerprint: Fingerprint,
    /// The roster is settled: no board is joining or leaving.
    pub settled: bool,
    /// The nearest live boards after this one in id order.
    pub successors: Vec<Id>,
    /// The nearest live board before this one in id order.
    pub predecessor: Id,
    /// The state of the data.
    pub health: Health,
    /// The voters of the strong keys.
    pub strong: VotersView,
    /// Named counts of events and of what is in progress, for stats and metrics.
    pub counters: Vec<(&'static str, u64)>,
}

impl Board {
    /// Returns a member as a problem names it.
    pub fn of(member: &MemberView) -> Self {
        Board::new(member.id, member.name.as_ref().map(|it| it.as_str()))
    }

    /// Returns the board that made an overview.
    pub fn own(overview: &Overview) -> Self {
        Board::new(overview.id, Some(overview.name.as_str()))
    }
}

/// The reason why a board should not be unplugged now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Risk {
    /// The board left without a handoff.
    LeftAtOnce,
    /// The board is in no ring.
    NoRing,
    /// No other board stores replicas.
    OnlyHolder,
    /// These boards are already offline.
    Absent(Vec<String>),
    /// Boards are joining or leaving.
    Unsettled,
    /// These boards are still fetching their share of the data.
    Filling(Vec<String>),
    /// Replicas are being restored. Carries the number of keys, if known.
    Copying(Option<u64>),
    /// The disks of these boards are full or have failed.
    Unwritable(Vec<String>),
    /// These boards have not confirmed that their disks work and their data is in sync.
    Unconfirmed(Vec<String>),
}
