//! Membership types: roster entries ([`Entry`]), addresses of boards ([`Contact`]), and the
//! parameters of their cluster.
//!
//! `proto/roster` has the rules for merging the rosters of two boards.
//!
//! A board lists its protocols from 4 on in its version string, as in
//! `0.2.0+3fa9c1d+p4.5.6.7.8.9.10`. Older releases could not parse a new field, but they forward
//! that string, so all boards know the protocols of offline members.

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
    /// The software version; at most [`limit::VERSION_BYTES_MAX`]. From protocol 5 on, the version
    /// is followed by [`Contact::PROTOCOLS_MARK`] and protocol numbers separated by dots, as in
    /// `0.1.0+p5`. Older boards store and forward this text, so every board knows the protocols of
    /// members that are offline or that it has no link to.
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

    /// Returns whether the board's software lists this protocol; 2 and 3 are never listed.
    pub fn lists_protocol(&self, protocol: u8) -> bool {
        let parts = self.version.rsplit_once(Contact::PROTOCOLS_MARK);
        parts.is_some_and(|(_, list)| list.split('.').any(|it| it.parse() == Ok(protocol)))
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

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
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
        self.0[..4]
            .iter()
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl Standing {
    crate::renamed! {
        holds => is_storage_member(Self) -> bool;
        struck_off => after_removal(Self) -> Standing;
    }
}

#[doc(hidden)]
pub use self::IncarnationId as Life;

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
