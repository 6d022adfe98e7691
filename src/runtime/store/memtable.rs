//! The sizes at which the keyspaces flush their memtables to tables.
//!
//! Each flush stops the commits of its board for six syncs. Replicas receive the same writes, so
//! with equal sizes they would all stop together. Each store therefore draws its own sizes, and
//! the other two replicas acknowledge while one flushes.
//!
//! fjall fixes a size when it creates the keyspace, and stores it in its keyspace 0.
//!
//! Avoiding the pause would take a fork of lsm-tree, which would miss its fixes.
//!
//! Source: fjall 3.1, `src/meta_keyspace.rs` and `src/keyspace/options.rs`.

pub(super) const MIB: u64 = 1_024 * 1_024;
/// The mean size for items, and for metas, which get a cell of the hash tree with each item.
pub(super) const BYTES: u64 = 2 * MIB;
/// The size at which the periodic check flushes the metas. That check is too rare to pause a busy
/// board. A board with a few sensors would otherwise hold megabytes of outdated sums. Items are not
/// flushed early, because their compactions are large and wear the SD card.
pub(super) const METAS_BYTES_AT_REST: u64 = MIB * 3 / 4;
/// The mean size for rows. They include the log of the strong keys, and entries that are deleted
/// before a flush never reach a table.
pub(super) const ROWS_BYTES: u64 = 4 * MIB;

/// Returns a size within a quarter of `mean_bytes`.
pub(super) fn draw(mean_bytes: u64) -> u64 {
    mean_bytes / 4 * 3 + getrandom::u64().unwrap_or(0) % (mean_bytes / 2)
}
