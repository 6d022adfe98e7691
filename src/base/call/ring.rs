//! Types for calls on the ring: lookups, and boards as replies show them.

use std::time::Duration;

use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::item::Key;
use crate::member::Standing;

/// The way to leave a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaveMode {
    /// Hand off all items, then notify the other boards.
    Orderly,
    /// Stop participating at once, without notifying any board.
    Immediate,
}

/// The target of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A point, resolved to its successor on the ring of the boards' own ids.
    Id(Id),
    /// A key, resolved to its primary by the placement.
    Key(Key),
}

/// A reference to a board in the result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRef {
    /// The board's id.
    pub id: Id,
    /// The board's name, when known; never empty.
    pub name: Option<Name>,
    /// The board's address, when known.
    pub endpoint: Option<SocketAddr>,
    /// Whether the failure detector considers the board alive.
    pub alive: bool,
}

/// One row of the finger table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finger {
    /// The row number, 0 to 255.
    pub index: u32,
    /// This board's id + 2^index.
    pub start: Id,
    /// The successor of `start`.
    pub node: NodeRef,
}

/// The node states of Round that a board can be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// Nothing is known about the board.
    Unknown,
    /// The board has left, was removed or is offline.
    Stop,
    /// Starting, or fetching its ranges.
    Activating,
    /// In the ring.
    Active,
    /// Handing off its ranges.
    Terminating,
}

impl NodeState {
    /// The state's name in Round.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeState::Unknown => "unknown",
            NodeState::Stop => "stop",
            NodeState::Activating => "activating",
            NodeState::Active => "active",
            NodeState::Terminating => "terminating",
        }
    }
}

/// One board in an [`Overview`](super::Overview).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The board's id.
    pub id: Id,
    /// The board's name, when known.
    pub name: Option<Name>,
    /// Last known address.
    pub endpoint: Option<SocketAddr>,
    /// The board's software version, when known.
    pub version: Option<String>,
    /// The board's membership state in the roster.
    pub standing: Standing,
    /// Whether the failure detector considers the board alive. True for this board.
    pub alive: bool,
    /// Whether the failure detector suspects the board.
    pub suspect: bool,
    /// How long `alive` has had its present value.
    pub for_time: Duration,
    /// The persisted count of the board's starts.
    pub boot: u64,
    /// For an offline board: the progress of its automatic removal.
    pub giving_up: Option<RemovalProgress>,
    /// For this board: the address of another board that ran with a clone of its SD card.
    pub clone: Option<SocketAddr>,
}

/// The progress of an offline board's automatic removal, as one board sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalProgress {
    /// The remaining grace period.
    pub after: Duration,
    /// The number of boards that vote for the removal.
    pub votes: usize,
    /// The number of storage members that are alive. Only these may vote.
    pub present: usize,
    /// The votes needed: a majority of the storage members, including offline ones.
    pub needed: usize,
}

impl MemberView {
    /// Maps the member's state to Round's node states.
    pub fn state(&self) -> NodeState {
        match (self.alive, self.standing) {
            (false, _) | (_, Standing::Left | Standing::Forgotten) => NodeState::Stop,
            (true, Standing::Joining) => NodeState::Activating,
            (true, Standing::Leaving) => NodeState::Terminating,
            (true, Standing::Member | Standing::Diskless) => NodeState::Active,
        }
    }
}
