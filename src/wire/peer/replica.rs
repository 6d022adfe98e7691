//! Messages between the replicas of a key: writes, reads, anti-entropy, and the handoff of a range.

use serde::{Deserialize, Serialize};

use super::PlacementDigest;
use roundel_base::cell::Cell;
use roundel_base::item::{Item, Key, Record};
use roundel_base::tree::NodeDigest;
use roundel_base::version::Version;

/// A request to store an item if it is newer than the stored one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaWrite {
    /// The writer's operation number.
    pub operation: u64,
    /// The writer's placement digest. A replica with a different one refuses the write.
    pub agreement: PlacementDigest,
    /// The receiver is not a replica, and stores the item as a hinted write for an offline one.
    pub hint: bool,
    /// A second board has accepted a timestamp this late, so the receiver accepts it too, whatever
    /// its own clock shows.
    pub taken: bool,
    /// Defer the sync: the other replicas are enough to acknowledge the write, so this one may
    /// delay its fsync to share it with other writes.
    pub patient: bool,
    /// The item to store.
    pub item: Item,
    /// The segment that has the item's value as a reading. It is stored in the same commit.
    #[serde(skip)]
    pub segment: Option<Box<Item>>,
}

/// The result of a [`ReplicaWrite`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteResult {
    /// The item is on stable storage and is the newest version here.
    Stored,
    /// This newer version was already stored, and stays.
    Newer(Version),
    /// The roster differs; nothing was written.
    OtherView,
    /// The timestamp is too far ahead of this board's clock; nothing was written.
    Future {
        /// This board's wall clock, ms since 1970.
        wall_ms: u64,
    },
    /// Nothing was written. The text explains why, for people.
    Refused(String),
    /// The item may or may not have been written.
    Unknown,
}

/// The result of a [`Message::Read`](super::Message::Read).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResult {
    /// The record under the key: a value, a tombstone, or none.
    Found(Option<Record>),
    /// Like `Found`, but this replica was offline and may have missed writes. It does not count
    /// towards the quorum.
    Behind(Option<Record>),
    /// The roster differs.
    OtherView,
    /// The store could not be read. The text explains why, for people.
    Failed(String),
    /// The record under the key failed its checksum, so it is not served. The reader rewrites it.
    Corrupt,
}

/// A block of the hash tree and its cells with items. Each cell has the low byte of its number and
/// the first eight bytes of its digest.
pub type BlockCells = (u8, Vec<(u8, [u8; 8])>);

/// A step of anti-entropy, which compares two hash trees (`base/tree.rs`). It covers the cells that
/// both boards should hold under the roster that they agree on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncRequest {
    /// Asks whether the roots are equal.
    Root {
        /// The requester's placement digest. With a different one, the shared cells would differ.
        agreement: PlacementDigest,
        /// The requester's root digest.
        root: NodeDigest,
    },
    /// Asks which cells of these blocks differ.
    Cells {
        /// The requester's placement digest. With a different one, the shared cells would differ.
        agreement: PlacementDigest,
        /// The receiver must offer its items in the differing cells, as the requester does.
        repair: bool,
        /// Some of the requester's blocks.
        blocks: Vec<BlockCells>,
    },
}

/// The response to a [`SyncRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncResponse {
    /// The roots are equal.
    Same,
    /// The roots differ. These are the sender's blocks with items, each with the first eight bytes
    /// of its digest.
    Blocks(Vec<(u8, [u8; 8])>),
    /// The cells that differ.
    Differ(Vec<Cell>),
    /// The roster differs, or boards are joining or leaving.
    OtherView,
    /// The store could not be read. The text explains why, for people.
    Failed(String),
}

/// A step in bringing a replica up to date.
///
/// The replica sends a request, and the source board lists the versions that the replica should
/// have. The replica names those that it lacks, and the source sends them as [`ReplicaWrite`]s.
/// Finally the source reports completion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangePage {
    /// The sender requests every item that it should hold.
    Ask {
        /// The requester's operation number, returned in [`RangePage::Done`].
        operation: u64,
    },
    /// Versions that the receiver should hold.
    Versions {
        /// The source's operation number.
        operation: u64,
        /// The source's placement digest.
        agreement: PlacementDigest,
        /// Keys and versions, in key order.
        items: Vec<(Key, Version)>,
    },
    /// Positions in a [`RangePage::Versions`] whose items are missing or older here.
    Missing {
        /// The source's operation number.
        operation: u64,
        /// The positions in ascending order. `None` if the roster differs, the store could not be
        /// read, or another board is sending the same blocks.
        positions: Option<Vec<u32>>,
    },
    /// The requester has confirmed every item that it should hold.
    Done {
        /// The requester's operation number.
        operation: u64,
    },
    /// Asks whether the receiver holds anything but these tombstones under their keys. The answer
    /// is [`RangePage::Missing`], with the positions where it does.
    Tombstones {
        /// The requester's operation number.
        operation: u64,
        /// The requester's placement digest.
        agreement: PlacementDigest,
        /// The tombstones, in key order.
        items: Vec<(Key, Version)>,
    },
    /// The receiver may drop these tombstones. No board has held anything else under their keys for
    /// long enough.
    Collect {
        /// The sender's placement digest.
        agreement: PlacementDigest,
        /// The tombstones, in key order.
        items: Vec<(Key, Version)>,
    },
}
