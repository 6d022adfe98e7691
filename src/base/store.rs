//! The contract between the state machines and the persistent store.
//!
//! The machines emit [`Load`]s and [`Batch`]es. The driver passes them to the store
//! (`runtime/store` on a board, a simulated disk in tests) and returns the results. The store holds
//! items (key → [`Record`]), metas (short name → bytes) and rows (bytes → bytes, sorted by name).
//! It also holds records that were *set aside*, which are not served, hashed or counted.

use bytes::Bytes;

use super::cell::CellSet;
use super::integrity::{DiskState, Probe, ScrubStep};
use super::item::{Head, Item, Key, Record};
use super::object::StoreUsage;
use super::tree::Tree;
use super::version::{Stamp, Version};

/// Identifies a load until its result has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoadId(pub u64);

/// Identifies a batch until its result has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreId(pub u64);

/// Meta name of the roster.
pub const META_ROSTER: &str = "roster";
/// Meta name of this board's consensus state for the strong keys, apart from the rows.
pub const META_VOTE: &str = "vote";
/// Meta name of the timestamp up to which this board's ordinary puts below `strong/` were
/// reconciled.
pub const META_RECONCILED: &str = "reconciled";
/// Meta name of the ring's program.
pub const META_PROGRAM: &str = "program";
/// Meta name of the progress of long timers.
pub const META_DUTY: &str = "duty";
/// Meta name of the marker of a damaged store. The store sets it on opening if valid commit groups
/// follow the point up to which its log is readable; its contents are then rolled back. A torn last
/// group is not damage. The store's user removes the marker.
pub const META_DAMAGE: &str = "damage";
/// Meta name of an empty marker which records that other boards store replicas too. It is stored
/// outside the log, because a damaged log may end at a time when the board was still alone.
pub const META_OTHERS: &str = "others";
/// Meta name of an empty marker which records that the board is raised. Setting it changes the
/// store to format 3, which may hold own keys. It is never removed.
pub const META_RAISED: &str = "raised";
/// Like [`META_RAISED`], for store format 4.
pub const META_HISTORY: &str = "history";
/// Like [`META_RAISED`], for store format 5.
pub const META_READINGS: &str = "readings";
/// Meta name of the removed boards that may return with files.
pub const META_AWAITED: &str = "awaited";
/// The damage marker of a store that lacks data but holds nothing stale: a table could not be read,
/// or the store was emptied.
pub const DAMAGE_EMPTIED: &[u8] = b"emptied";

/// A read request to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    /// One item.
    Item(Key),
    /// The metadata of one item, without its value.
    Head(Key),
    /// Items in key order, tombstones included, strictly after `after`, whose key starts with
    /// `prefix` and that match `which`. The page ends at `items_max` items or before it would
    /// exceed `bytes_max` bytes of keys and values, but holds at least one item.
    Page {
        /// Start after this key, or at the first key if `None`.
        after: Option<Key>,
        /// Every key starts with this; may be empty.
        prefix: String,
        /// The filter that items must match.
        which: ItemFilter,
        /// The maximum number of items.
        items_max: usize,
        /// The maximum number of bytes.
        bytes_max: usize,
    },
    /// The same as [`Load::Page`] in descending key order. More items may precede its `next`.
    ReversePage {
        /// Start before this key, or at the last key if `None`.
        before: Option<Key>,
        /// Every key starts with this; may be empty.
        prefix: String,
        /// [`ItemFilter::Client`] or [`ItemFilter::Own`].
        which: ItemFilter,
        /// The maximum number of items.
        items_max: usize,
        /// The maximum number of bytes.
        bytes_max: usize,
    },
    /// The same as [`Load::Page`] without large values.
    Heads {
        /// Start after this key, or at the first key if `None`.
        after: Option<Key>,
        /// Every key starts with this; may be empty.
        prefix: String,
        /// The filter that items must match.
        which: ItemFilter,
        /// The maximum number of items.
        items_max: usize,
        /// Values of up to this many bytes are included.
        whole_max: usize,
    },
    /// The hash tree over every item, tombstones included.
    Tree,
    /// The space that files take, and the space that is left for them.
    Usage,
    /// Rows sorted by name. The page ends before it would exceed `bytes_max` bytes, but holds at
    /// least one row.
    Rows {
        /// Start after this name, or at the first row if `None`.
        after: Option<Bytes>,
        /// The maximum number of bytes.
        bytes_max: usize,
    },
    /// The records that are set aside, as a [`Loaded::Page`] of at most
    /// [`PAGE_BYTES_MAX`](super::limit::PAGE_BYTES_MAX) bytes, or of one record.
    Aside {
        /// Start after this key, or at the first key if `None`.
        after: Option<Key>,
        /// The maximum number of records.
        items_max: usize,
    },
    /// Tests the disk.
    Probe(Probe),
    /// Runs one step of a scrub. Other loads do not wait for it.
    Scrub(ScrubStep),
}

/// Selects the items of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ItemFilter {
    /// All items.
    All,
    /// Items whose keys are in these cells.
    Cells(CellSet),
    /// Only tombstones.
    Tombstones,
    /// Only the keys of clients.
    Client,
    /// Only own keys. A page's prefix then applies to their text.
    Own,
}

impl ItemFilter {
    /// Whether an item with this key matches the filter.
    pub fn wants(&self, key: &Key, is_tombstone: bool) -> bool {
        match self {
            ItemFilter::All => true,
            ItemFilter::Cells(cells) => cells.contains(key.cell()),
            ItemFilter::Tombstones => is_tombstone,
            ItemFilter::Client => !key.is_own(),
            ItemFilter::Own => key.is_own(),
        }
    }

    /// Returns the filter for a listing that continues after `after`. It covers own keys if it
    /// starts after one, and otherwise the keys of clients.
    pub fn for_listing(after: Option<&Key>) -> Self {
        match after.is_some_and(Key::is_own) {
            true => ItemFilter::Own,
            false => ItemFilter::Client,
        }
    }
}

/// The result of a [`Load`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loaded {
    /// For [`Load::Item`]: the record under the key.
    Item(Option<Record>),
    /// For [`Load::Head`]: the metadata of the record under the key.
    Head(Option<Head>),
    /// For [`Load::Page`]: the items and a cursor. If few items match the filter, the page ends
    /// early and may be empty.
    Page {
        /// The items in key order.
        items: Vec<Item>,
        /// More items may follow this key. `None` on the last page.
        next: Option<Key>,
    },
    /// For [`Load::Heads`]: like [`Loaded::Page`].
    Heads {
        /// The heads in key order.
        heads: Vec<(Key, Head)>,
        /// More items may follow this key. `None` on the last page.
        next: Option<Key>,
    },
    /// For [`Load::Tree`].
    Tree {
        /// A snapshot that includes every batch acknowledged before, and none that is not durable.
        tree: Tree,
        /// The number of tombstones that have not been collected.
        tombstones: u64,
    },
    /// For [`Load::Usage`].
    Usage(StoreUsage),
    /// For [`Load::Rows`].
    Rows {
        /// The names and contents of the rows.
        rows: Vec<(Bytes, Bytes)>,
        /// Whether more rows follow the last one.
        more: bool,
    },
    /// For [`Load::Probe`]: the state of the disk, or the reason why it or the store has failed.
    Disk(Result<DiskState, String>),
    /// For [`Load::Scrub`].
    Scrubbed {
        /// The next step, or `None` at the end of the pass.
        next: Option<ScrubStep>,
        /// The bytes that this step has verified.
        bytes: u64,
    },
}

/// One change of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Stores the record unless the store holds one of an equal or newer version. Merged records
    /// are joined instead (`merge::apply_to_stored`). Atomic with the comparison.
    Merge(Item),
    /// Deletes the key's record without leaving a tombstone, if it still has the given version.
    Drop {
        /// The key of the record.
        key: Key,
        /// The version that the record must have.
        version: Version,
    },
    /// Sets or removes a named meta value.
    Meta {
        /// Short ASCII name.
        name: &'static str,
        /// The new value, or `None` to remove it.
        value: Option<Bytes>,
    },
    /// Sets or removes a row unconditionally.
    Row {
        /// The row's name.
        name: Bytes,
        /// The new value, or `None` to remove the row.
        value: Option<Bytes>,
    },
    /// Removes all rows.
    ClearRows,
    /// Like [`Change::Drop`], but the record is merged into those that are set aside. Not for
    /// blocks of files.
    SetAside {
        /// The key of the record.
        key: Key,
        /// The version that the record must have.
        version: Version,
    },
    /// Deletes a record that is set aside, if it still has the given version.
    Release {
        /// The key of the record.
        key: Key,
        /// The version that the record must have.
        version: Version,
    },
}

/// Changes that become durable together, with the hybrid clock's high-water mark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The changes, applied in order.
    pub changes: Vec<Change>,
    /// The highest timestamp issued or seen. It is stored in the same commit and restored at start.
    pub high_water: Option<Stamp>,
    /// Defer the sync: the store may delay the fsync by
    /// [`COMMIT_WAIT_MAX`](super::limit::COMMIT_WAIT_MAX), to share it with other batches.
    pub patient: bool,
}

impl Batch {
    /// Creates a batch that is synced at once.
    pub fn new(changes: Vec<Change>) -> Self {
        Batch {
            changes,
            ..Batch::default()
        }
    }

    /// Creates a batch whose sync may be deferred.
    pub fn deferred(changes: Vec<Change>) -> Self {
        Batch {
            patient: true,
            ..Batch::new(changes)
        }
    }

    /// Creates a batch that sets one meta, or removes it.
    pub fn meta(name: &'static str, value: Option<Bytes>) -> Self {
        Batch::new(vec![Change::Meta { name, value }])
    }

    /// Stores the clock's high-water mark with the changes.
    #[must_use]
    pub fn with_high_water(self, stamp: Stamp) -> Self {
        Batch {
            high_water: Some(stamp),
            ..self
        }
    }
}

/// The result of one [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change is durable and is the newest version, or the same version was already stored.
    Stored,
    /// The store held this newer version and kept it.
    Newer(Version),
}

/// Why a load or a batch failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Refused before anything was written: too little free space.
    #[error("the disk is nearly full: {free_bytes} bytes free, {needed_bytes} needed")]
    Full {
        /// The bytes that are free.
        free_bytes: u64,
        /// The bytes that must be free.
        needed_bytes: u64,
    },
    /// Refused before anything was written: the store is not open, is read-only, or does not exist.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The store is not open yet, or has no disk; nothing was read or written.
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
    /// Whether it is certain that nothing was written.
    pub fn is_clean(&self) -> bool {
        !matches!(self, StoreError::Indeterminate(_))
    }
}
