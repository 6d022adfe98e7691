//! A board's report of its own state: its data, its ring and its counters.

use std::time::Duration;

use super::problem::{HealthProblem, Risk};
use super::ring::{MemberView, NodeState};
use super::strong::VotersView;
use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::keys::Fingerprint;
use crate::member::Cluster;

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
    pub troubles: Vec<HealthProblem>,
    /// The store's state: "open", "diskless", "starting", "read-only", "closed".
    pub store: String,
}

/// A placeholder for "every item of the store" in [`Health::under_replicated`]. The driver replaces
/// it with the actual number.
pub const EVERY_ITEM: u64 = u64::MAX >> 1;

impl Health {
    /// Adds a problem for under-replicated items, if there are any.
    pub fn note_lacking(&mut self) {
        if self.under_replicated > 0 && self.under_replicated != EVERY_ITEM {
            self.troubles
                .push(HealthProblem::Lacking(self.under_replicated));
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
    /// Members, online or not, that are not known to list protocol 5.
    pub outdated: Vec<Name>,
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
    /// Named counters since the start, for stats and metrics.
    pub counters: Vec<(&'static str, u64)>,
}
