//! Membership types: roster entries ([`Entry`]), addresses of boards ([`Contact`]), and the
//! parameters of their cluster.
//!
//! `proto/roster` has the rules for merging the rosters of two boards.

use std::cmp::Ordering;
use std::fmt;

use serde::de::{Deserializer, Error};
use serde::{Deserialize, Serialize};

use super::endpoint::{Name, SocketAddr};
use super::id::Id;
use super::limit;

/// The membership state of a board. Within one generation it only increases, in the order of `Ord`.
/// The variants are declared in another order, which is their encoding on disk and on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Standing {
    /// The board is fetching its ranges. It receives writes but is not relied on yet.
    Joining,
    /// The board stores its ranges.
    Member,
    /// The board is handing off its ranges. It is still relied on, together with the boards that
    /// take over.
    Leaving,
    /// The board has left.
    Left,
    /// The board was removed, by a vote or manually.
    Forgotten,
    /// The board is a member without storage for replicas. It is never relied on, and ends as
    /// `Left`.
    Diskless,
}

impl Standing {
    /// Whether the board is a member of the ring, online or offline.
    pub fn belongs(self) -> bool {
        self < Standing::Left
    }

    /// Whether the board is a member that stores replicas, or is about to. Only these count in
    /// quorums and majorities.
    pub fn is_storage_member(self) -> bool {
        self.belongs() && self != Standing::Diskless
    }

    /// Returns the state that a board has after it is removed. A diskless board becomes `Left`: no
    /// data is lost with it, so no replicas have to be restored.
    pub fn after_removal(self) -> Standing {
        match self {
            Standing::Diskless => Standing::Left,
            _ => Standing::Forgotten,
        }
    }

    fn rank(self) -> u8 {
        match self {
            Standing::Joining => 0,
            Standing::Member => 1,
            Standing::Leaving => 2,
            Standing::Diskless => 3,
            Standing::Left => 4,
            Standing::Forgotten => 5,
        }
    }
}

impl Ord for Standing {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Standing {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One board's entry in the roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// SHA-256 of the public key.
    pub id: Id,
    /// Incremented each time the board rejoins.
    pub generation: u32,
    /// The membership state in this generation.
    pub standing: Standing,
}

impl Entry {
    /// A removal by hand raises the generation to the next multiple of this. So it is stored and
    /// gossiped with the removal, also by a release that does not know its meaning.
    const HAND_STEP: u32 = 1 << 16;

    /// Returns the entry after the owner has removed the board.
    #[must_use]
    pub fn removed_by_hand(&self) -> Entry {
        Entry {
            id: self.id,
            generation: (self.generation | (Self::HAND_STEP - 1)).saturating_add(1),
            standing: Standing::Forgotten,
        }
    }

    /// Returns how often the owner has removed the board.
    pub fn hand_removals(&self) -> u32 {
        self.generation / Self::HAND_STEP
    }
}

/// The last known address of a board. The contact with the highest (boot, renewal) wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// The board's id.
    pub id: Id,
    /// The board's name.
    pub name: Name,
    /// The persisted count of the board's starts.
    pub boot: u64,
    /// The random id of that start. Datagram sessions are bound to it.
    pub life: IncarnationId,
    /// An in-memory counter within one start, incremented to refute a suspicion or to announce a
    /// new address.
    pub renewal: u32,
    /// The board's address for HTTP, HTTPU and frames.
    pub endpoint: SocketAddr,
    /// The software version; at most [`limit::VERSION_BYTES_MAX`]. For the last release, it is
    /// followed by [`Contact::PROTOCOLS_MARK`] and a list of protocols (`proto/migrate/hello`).
    #[serde(deserialize_with = "deserialize_version")]
    pub version: String,
}

impl Contact {
    /// Separates the release from the protocols in [`Contact::version`].
    pub const PROTOCOLS_MARK: &str = "+p";

    /// The software version as it is shown to people.
    pub fn release(&self) -> &str {
        let parts = self.version.rsplit_once(Contact::PROTOCOLS_MARK);
        parts.map_or(&self.version, |(release, _)| release)
    }
}

/// Deserialises a version and checks its length. Other boards store and gossip it, so without a
/// limit one board could fill every roster.
fn deserialize_version<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let version = String::deserialize(from)?;
    match version.len() <= limit::VERSION_BYTES_MAX {
        true => Ok(version),
        false => Err(D::Error::invalid_length(version.len(), &"a short version")),
    }
}

/// A cluster's random id, generated by its founder. Text form: 32 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    /// The first bytes of the id of a board that has parted from its side of a ring.
    const PARTED: [u8; 4] = [0xff, 0xff, 0xff, 0xfe];

    /// Returns the id of a board that parts from this ring. The boards of one side have one `side`.
    #[must_use]
    pub fn parted(self, random: [u8; 4], side: [u8; 4]) -> Self {
        let parts = [Self::PARTED, self.origin(), random, side];
        ClusterId(std::array::from_fn(|at| parts[at / 4][at % 4]))
    }

    /// Returns whether this is the id of a board that has parted from `ring`, or beside it.
    pub fn has_parted_from(self, ring: ClusterId) -> bool {
        self.0.starts_with(&Self::PARTED) && self.origin() == ring.origin()
    }

    fn origin(self) -> [u8; 4] {
        let start = if self.0.starts_with(&Self::PARTED) {
            4
        } else {
            12
        };
        std::array::from_fn(|at| self.0[start + at])
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// How the ring is computed; a cluster parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RingMode {
    /// Every board knows the whole roster; up to 1,024 boards.
    Full,
    /// Classical Chord: a board knows its neighbours and finds other boards by lookups.
    Partial,
}

impl RingMode {
    /// The mode's name in configurations and output.
    pub fn as_str(self) -> &'static str {
        match self {
            RingMode::Full => "full",
            RingMode::Partial => "partial",
        }
    }

    /// Parses the name that [`RingMode::as_str`] returns.
    pub fn from_word(word: &str) -> Option<Self> {
        [RingMode::Full, RingMode::Partial]
            .into_iter()
            .find(|mode| mode.as_str() == word)
    }

    /// The number of points (virtual nodes) that a board has on the ring.
    pub fn points(self) -> u32 {
        match self {
            RingMode::Full => limit::POINTS_PER_BOARD,
            RingMode::Partial => 1,
        }
    }
}

/// The parameters of a cluster. Its founder sets them, and they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// A random id, generated when the cluster is founded.
    pub id: ClusterId,
    /// The cluster name. Only boards with the same one connect.
    pub name: Name,
    /// N: the number of replicas of an item.
    pub copies: u8,
    /// The number of points (virtual nodes) that a board has on the ring.
    pub points: u32,
    /// How the ring is computed.
    pub mode: RingMode,
}

/// The identity of a running board. A later start or renewal supersedes an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// The board's id.
    pub id: Id,
    /// The persisted count of the board's starts.
    pub boot: u64,
    /// An in-memory counter within one start.
    pub renewal: u32,
}

/// A random id for each start of a board. Two running boards with the same board id and different
/// incarnation ids have cloned SD cards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IncarnationId(pub [u8; 16]);

impl fmt::Debug for IncarnationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..4]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_ORDER: [Standing; 6] = [
        Standing::Joining,
        Standing::Member,
        Standing::Leaving,
        Standing::Diskless,
        Standing::Left,
        Standing::Forgotten,
    ];

    #[test]
    fn standings_are_ordered_and_only_those_below_diskless_store() {
        assert!(IN_ORDER.is_sorted_by(|a, b| a < b));
        let is_storage_member = IN_ORDER.map(Standing::is_storage_member);
        assert_eq!(is_storage_member, [true, true, true, false, false, false]);
        let belongs = IN_ORDER.map(Standing::belongs);
        assert_eq!(belongs, [true, true, true, true, false, false]);
        assert!(IN_ORDER.iter().all(|it| !it.after_removal().belongs()));
    }

    #[test]
    fn standings_keep_their_encoding() {
        let bytes = IN_ORDER.map(|standing| postcard::to_vec(&standing).unwrap());
        assert_eq!(bytes, [[0], [1], [2], [5], [3], [4]]);
        let read = |byte: u8| postcard::from_bytes::<Standing>(&[byte]).unwrap();
        assert_eq!(
            [0, 1, 2, 3, 4].map(read),
            [
                Standing::Joining,
                Standing::Member,
                Standing::Leaving,
                Standing::Left,
                Standing::Forgotten
            ],
            "rosters of before there were diskless boards"
        );
    }
}
