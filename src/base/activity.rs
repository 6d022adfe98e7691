//! The service state of a board, and the boards that its ring has excluded.
//! `proto/board/dispatch/activity` computes them.

use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;

/// The service state of a board.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Activity {
    /// The board serves keys and files.
    #[default]
    Serves,
    /// The board cannot serve all keys and files, or is not admitted to its ring.
    Waits(Wait),
    /// A member has proved that the ring has revoked it.
    Out,
}

/// The condition for which a board waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Its store, or a ring to be in.
    Ring,
    /// The owner's acceptance, because it was removed and has missed a new cluster key.
    Acceptance,
    /// The owner's choice between two rings that a removal by hand has made.
    Choice,
    /// Any board that has all the data.
    Data,
    /// The decision, within seconds, whether one board of two carries on alone.
    Decision,
    /// The other board of two, or the owner's word to carry on without it.
    Peer,
    /// The comparison of the files that two boards have each written alone.
    Comparison,
    /// Enough online boards to list the files.
    Quorum,
}

impl Activity {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Activity::Serves => "serves",
            Activity::Out => "out",
            Activity::Waits(Wait::Ring) => "waits_for_ring",
            Activity::Waits(Wait::Acceptance) => "waits_for_acceptance",
            Activity::Waits(Wait::Choice) => "waits_for_choice",
            Activity::Waits(Wait::Data) => "waits_for_data",
            Activity::Waits(Wait::Decision) => "waits_for_decision",
            Activity::Waits(Wait::Peer) => "waits_for_peer",
            Activity::Waits(Wait::Comparison) => "waits_for_comparison",
            Activity::Waits(Wait::Quorum) => "waits_for_quorum",
        }
    }
}

/// The reason why a board of this ring takes no part in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The board has left or was removed.
    Removed,
    /// It is never admitted again.
    Revoked,
    /// It is a member, but has another cluster key.
    OtherKey,
}

/// A board that takes no part in its ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExcludedBoard {
    /// The board's id.
    pub id: Id,
    /// Its last name in the ring.
    pub name: Option<Name>,
    /// Its last address in the ring.
    pub endpoint: Option<SocketAddr>,
    /// The generation of its entry in the roster, which a rejoin raises.
    pub generation: u32,
    /// Whether the board left the ring on request, rather than being removed by the others.
    pub has_left: bool,
    /// The reason.
    pub exclusion: Exclusion,
    /// It keeps trying to connect. That is not authenticated.
    pub is_running: bool,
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
