//! The state of a board for which the released `Overview` has no field.
//!
//! The layers share these types, but they are not part of the stable interface.

use crate::activity::Activity;
use crate::keys::{COUNTER_AWAITS_ADMISSION, COUNTER_BOARDS_WAITING, COUNTER_LEFT_BEHIND};
use crate::pair::PairState;

/// The counter that carries [`BoardStatus::router_misses`].
pub const COUNTER_ROUTER_MISSES: &str = "pair_router_misses";

/// What a board knows of itself. The default is a board without any problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BoardStatus {
    /// Whether the board serves.
    pub activity: Activity,
    /// The availability of the files in a ring of two.
    pub pair: PairState,
    /// Present while one board of two could not tell a dead peer from a pulled cable: the probes
    /// that the router has missed, or 0 if the boards have no common router.
    pub router_misses: Option<u64>,
    /// The boards that are outside the ring, which may include this one.
    pub admission: Admission,
    /// The boards that the ring has revoked.
    pub revoked_count: usize,
    /// The board's own connection to the network.
    pub uplink: Uplink,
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

/// The boards that wait to join a ring, or are kept out of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Admission {
    /// This board has asked a ring to accept it.
    pub is_asking: bool,
    /// The board is closed until a ring accepts it, whether one is there or not.
    pub is_released: bool,
    /// The cluster key lets the members pair that are not closed.
    pub has_pairing_key: bool,
    /// That ring has already accepted a member of this board's own.
    pub is_left_behind: bool,
    /// The boards that have asked this ring.
    pub waiting_count: usize,
    /// The known boards that are running, but are refused or have another cluster key.
    pub excluded_count: usize,
    /// The other rings of this cluster name on the LAN.
    pub other_ring_count: usize,
}

/// The evidence on whether a board has lost its peers, or its own connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uplink {
    /// The board reaches none of the other members, and no router.
    pub is_isolated: bool,
    /// A router has answered it at some time since its start.
    pub has_had_router: bool,
    /// Its router usually answers, but has not done so steadily since the other members vanished.
    /// What the board believes about its ring is then probably wrong.
    pub is_cut_off: bool,
    /// The times within the last hour that it lost both the other members and the router.
    pub own_drop_count: usize,
    /// The times that it lost them while the router answered.
    pub peer_drop_count: usize,
}

impl BoardStatus {
    /// Returns the counters in which an overview gives released programs these values.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let admission = &self.admission;
        let amounts = [
            (COUNTER_AWAITS_ADMISSION, admission.is_asking.into()),
            (COUNTER_LEFT_BEHIND, admission.is_left_behind.into()),
            (COUNTER_BOARDS_WAITING, admission.waiting_count as u64),
            ("boards_excluded", admission.excluded_count as u64),
            ("other_rings", admission.other_ring_count as u64),
            ("repositories_broken", self.has_broken_repository.into()),
            ("kept_bytes", self.kept_bytes),
            ("previous_store_is_foreign", self.has_foreign_store.into()),
            ("disk_is_slow", self.is_disk_slow.into()),
            ("disk_wear_finds", self.wear_count.unwrap_or(0)),
        ];
        let pair = match self.pair {
            PairState::Ordinary => self.router_misses.map(|it| (COUNTER_ROUTER_MISSES, it)),
            PairState::Deciding => Some(("pair_deciding", 1)),
            PairState::Comparing => Some(("pair_comparing", 1)),
            PairState::Mandated(_) => Some(("pair_marked", 1)),
            PairState::Waiting { synced_ms } => {
                Some(("pair_waiting_since_ms", synced_ms.unwrap_or(0)))
            }
        };
        let amounts = amounts.into_iter().filter(|(_, amount)| *amount > 0);
        amounts.chain(self.activity.counter()).chain(pair)
    }
}
