//! The contract between the machines and the flash store.
//!
//! The machines emit [`Load`]s and [`Batch`]es. The driver hands them to the store (`runtime/store`
//! on a board, a simulated disk in tests) and brings the answers back. The store holds items (key →
//! [`Record`]), metas (short name → bytes) and rows (bytes → bytes, in the order of their names).

use bytes::Bytes;

use super::cell::CellSet;
use super::item::{Head, Item, Key, Record};
use super::tree::Tree;
use super::version::{Stamp, Version};

/// Names one load until its answer has come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoadId(pub u64);

/// Names one batch until its answer has come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreId(pub u64);

/// Meta name of the roster.
pub const META_ROSTER: &str = "roster";
/// Meta name of what this board's card has of the strong keys, beside the rows.
pub const META_VOTE: &str = "vote";
/// Meta name of the stamp up to which this board's ordinary puts below `strong/` were reconciled.
pub const META_RECONCILED: &str = "reconciled";
/// Meta name of the ring's program.
pub const META_PROGRAM: &str = "program";
/// Meta name of how far long timers are.
pub const META_DUTY: &str = "duty";
/// Meta name of the mark of a damaged store. The store sets it when it opens and valid groups lay
/// behind the point where its log could be read to: what it holds then is its past. A torn last
/// group is no damage. Whoever uses the store removes the mark.
pub const META_DAMAGE: &str = "damage";
/// Meta name of the note, without bytes, that others keep copies too. The store keeps it apart from
/// its log: a damaged log may have ended when the board was still alone.
pub const META_OTHERS: &str = "others";
/// The mark of a store that lacks some of what it should hold, and holds nothing that is out of
/// date: a table could not be read, or it was emptied.
pub const DAMAGE_EMPTIED: &[u8] = b"emptied";

/// A read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    /// One item.
    Item(Key),
    /// What one item is, without its value.
    Head(Key),
    /// Items in key order, tombstones included, strictly after `after`, whose key starts with
    /// `prefix` and that are among `which`. The page ends at `items_max` items or before it would
    /// pass `bytes_max` bytes of keys and values (but holds at least one item).
    Page {
        /// Start after this key; none: from the first.
        after: Option<Key>,
        /// Every key starts with this; may be empty.
        prefix: String,
        /// Only these items.
        which: Which,
        /// At most so many items.
        items_max: usize,
        /// At most so many bytes.
        bytes_max: usize,
    },
    /// The same as [`Load::Page`] without large values.
    Heads {
        /// Start after this key; none: from the first.
        after: Option<Key>,
        /// Every key starts with this; may be empty.
        prefix: String,
        /// Only these items.
        which: Which,
        /// At most so many items.
        items_max: usize,
        /// Values of up to so many bytes come along.
        whole_max: usize,
    },
    /// The hash tree over every item, tombstones included.
    Tree,
    /// Rows in the order of their names. The page ends before it would pass `bytes_max` bytes, but
    /// holds at least one row.
    Rows {
        /// Start after this name; none: from the first.
        after: Option<Bytes>,
        /// At most so many bytes.
        bytes_max: usize,
    },
}

/// Which items of a page are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Which {
    /// All.
    All,
    /// Those whose keys lie in these cells.
    Cells(CellSet),
    /// Tombstones.
    Tombstones,
}

impl Which {
    /// An item with this key, a tombstone or not, is wanted.
    pub fn wants(&self, key: &Key, is_tombstone: bool) -> bool {
        match self {
            Which::All => true,
            Which::Cells(cells) => cells.contains(key.cell()),
            Which::Tombstones => is_tombstone,
        }
    }
}

/// The answer to a [`Load`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loaded {
    /// To [`Load::Item`]: what is under the key.
    Item(Option<Record>),
    /// To [`Load::Head`]: that of what is under the key.
    Head(Option<Head>),
    /// To [`Load::Page`]: the items, and where to go on. A page of few wanted items among many
    /// ends early, perhaps without any.
    Page {
        /// In key order.
        items: Vec<Item>,
        /// There may be more after this key; none: that was all.
        next: Option<Key>,
    },
    /// To [`Load::Heads`]: as [`Loaded::Page`].
    Heads {
        /// In key order.
        heads: Vec<(Key, Head)>,
        /// There may be more after this key; none: that was all.
        next: Option<Key>,
    },
    /// To [`Load::Tree`].
    Tree {
        /// A snapshot that has every batch answered before, and none that is not durable.
        tree: Tree,
        /// Keys that were removed and not collected.
        tombstones: u64,
    },
    /// To [`Load::Rows`].
    Rows {
        /// Names and bytes.
        rows: Vec<(Bytes, Bytes)>,
        /// There are more after the last one.
        more: bool,
    },
}

/// One change of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Stores the record unless the store holds one of an equal or newer version. Atomic with the
    /// comparison.
    Merge(Item),
    /// Drops the key's record for good (no tombstone) if its version is still the one given.
    Drop {
        /// Whose record.
        key: Key,
        /// Only this version.
        version: Version,
    },
    /// Sets (or with none removes) a named meta value.
    Meta {
        /// Short ASCII name.
        name: &'static str,
        /// Its bytes.
        value: Option<Bytes>,
    },
    /// Sets a row, or with none removes it, whatever was there.
    Row {
        /// Its name.
        name: Bytes,
        /// Its bytes.
        value: Option<Bytes>,
    },
    /// Removes all rows.
    ClearRows,
}

/// Changes that become durable together, with the hybrid clock's high-water mark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// In order.
    pub changes: Vec<Change>,
    /// The highest stamp drawn or seen; kept in the same commit, restored at start.
    pub high_water: Option<Stamp>,
    /// Nobody waits for it: the store may give it
    /// [`COMMIT_WAIT_MAX`](super::limit::COMMIT_WAIT_MAX) to find company for its sync.
    pub patient: bool,
}

/// What became of one [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is durable and is the newest (or was there already with the same version).
    Stored,
    /// The store held this newer version and kept it.
    Newer(Version),
}

/// Why a load or a batch failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Refused before anything was written: too little free space.
    #[error("the medium is nearly full: {free_bytes} bytes free, {needed_bytes} needed")]
    Full {
        /// What is free.
        free_bytes: u64,
        /// What must be.
        needed_bytes: u64,
    },
    /// Refused before anything was written: the store is not open, is read-only, or absent.
    #[error("the store takes no writes: {0}")]
    ReadOnly(String),
    /// The store is not open yet, or has no medium; nothing was read or written.
    #[error("the store is not open: {0}")]
    Closed(String),
    /// The commit failed part-way: whether it is durable is unknown.
    #[error("the commit failed and may or may not be durable: {0}")]
    Indeterminate(String),
    /// A record failed its checksum or could not be read.
    #[error("the record cannot be read: {0}")]
    Corrupt(String),
}

impl StoreError {
    /// Nothing was written for certain.
    pub fn is_clean(&self) -> bool {
        !matches!(self, StoreError::Indeterminate(_))
    }
}
