//! Two digests of a roster, which are compared with the receiver's own.

use serde::{Deserialize, Serialize};

/// A digest of the whole gossiped roster: the members and their addresses. Boards with different
/// digests exchange their rosters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterDigest(pub u64);

/// A digest of the boards that determine the placement of some keys. Boards with equal digests
/// agree on the replicas of these keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementDigest(pub u64);
