//! Returns the space of removed values to the disk.
//!
//! fjall drops a removed value only when later writes push its tombstone down to that value's
//! level. A ring that is full takes none. So once a large part of the items has been removed, a
//! thread rewrites their tables. What was removed before a start is unknown, so the thread also
//! looks once after it, if the tables are larger than the free space.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use fjall::AbstractTree;

use roundel_base::sync::read_lock;

use super::Shared;
use super::db::{Db, TABLE_BYTES};

/// A compaction starts only after this many bytes were removed.
const REMOVED_BYTES_MIN: u64 = 8 << 20;
/// The removed bytes must also reach the size of the tables divided by this.
const REMOVED_PART: u64 = 4;
/// The bytes that a table adds to a record, at most.
const RECORD_OVERHEAD_BYTES: u64 = 32;
/// A meta that never has a value.
const UNUSED_META: &str = ".unused";

/// Decides when to compact the items.
#[derive(Default)]
pub(super) struct Compactor {
    /// The bytes of the values that were removed since the last compaction or the start.
    pub removed_bytes: u64,
    /// The same at the last check; `None` before the first.
    checked_bytes: Option<u64>,
    thread: Option<JoinHandle<()>>,
}

impl Compactor {
    /// Starts a compaction if much was removed, and little since the last call.
    pub fn check(&mut self, shared: &Arc<Shared>, free_bytes: u64) {
        let table_bytes = (read_lock(&shared.db).as_ref()).map_or(0, |it| it.items.disk_space());
        let is_due = match self.checked_bytes.replace(self.removed_bytes) {
            None => table_bytes > free_bytes.max(REMOVED_BYTES_MIN),
            Some(checked_bytes) => {
                self.removed_bytes >= REMOVED_BYTES_MIN.max(table_bytes / REMOVED_PART)
                    && self.removed_bytes - checked_bytes < REMOVED_BYTES_MIN / 8
            }
        };
        if is_due && self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            // The new tables are written before the old ones go, beside other writes. If they would
            // be as large, nothing is gained.
            let (shared, room_bytes) = (shared.clone(), table_bytes.min(free_bytes / 2));
            let run = move || {
                let db = read_lock(&shared.db);
                let db = db.as_ref().filter(|it| fits(it, &shared, room_bytes));
                if let Some(Err(error)) = db.map(compact) {
                    tracing::warn!(%error, "cannot free the space of removed keys");
                }
            };
            let builder = thread::Builder::new().name("store compact".to_owned());
            (self.removed_bytes, self.checked_bytes) = (0, Some(0));
            self.thread = builder.spawn(run).ok();
        }
    }
}

/// Returns whether the current records fit into this many bytes.
fn fits(db: &Db, shared: &Shared, room_bytes: u64) -> bool {
    let left = db.items.iter().try_fold(room_bytes, |left, guard| {
        let (key, record) = guard.into_inner().ok()?;
        let left = left.checked_sub((key.len() + record.len()) as u64 + RECORD_OVERHEAD_BYTES);
        left.filter(|_| !shared.is_closing.load(Ordering::Relaxed))
    });
    left.is_some()
}

fn compact(db: &Db) -> fjall::Result<()> {
    release_old_versions(db)?;
    let unread_below = db.seqno_safe_to_drop();
    db.items.tree.major_compact(TABLE_BYTES, unread_below)?;
    release_old_versions(db)
}

/// fjall releases old records and tables only at a flush, and only those from before the last two
/// commits.
fn release_old_versions(db: &Db) -> fjall::Result<()> {
    for _ in 0..2 {
        let mut batch = db.batch();
        batch.remove(&db.metas, UNUSED_META);
        batch.commit()?;
    }
    db.flush()
}
