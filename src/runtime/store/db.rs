//! The fjall database: opens it with settings for a small board, and reads and writes it in the
//! store's terms.
//!
//! Groups, failures and free space are handled by `committer` and `space`. `start` checks the files
//! before they are opened. The directory contains:
//!
//! ```text
//! format   text: "roundel store 2\n"
//! used     marker: items were stored here, so a database without any meta has lost them
//! others   marker: other boards hold replicas; a damaged journal may end before they joined
//! reserve  space reserved for a start on a full disk (`space`)
//! damage   describes damage that was found, until that is recorded in the database as a meta
//! committed  a sequence number that the database has reached (`committed`)
//! names    format 3: a copy of the records of files (`names`)
//! large/   format 3: the files of large blocks (`large`)
//! kept/    the blocks of removed files whose records are set aside (`scrub/kept`)
//! found/   parts of the store that e2fsck has found without their names (`found`)
//! previous/  a store to take over (`scrub/takeover`)
//! board    the id and the name of the board
//! db/      the fjall database
//! db.new/  a database under construction; removed at the next start if a power cut left it
//! ```
//!
//! `salvage` adds more entries for a damaged database.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::config::PartitioningPolicy;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::format::{self, Counts, STORE_FORMAT};
use super::space::RESERVE;
use super::{large, manifest, memtable};
use roundel_base::item::{Item, Key};
use roundel_base::merge;
use roundel_base::object::key::is_block;

/// Size of the block cache for all tables. A board has few reads and little memory.
const CACHE_BYTES: u64 = 256 * 1_024;
/// Target size of a table. The second level holds several tables and is rewritten every few
/// memtables. With fjall's default of 64 MiB, a store of 100 MB would be rewritten completely for
/// every 4 MB written.
pub(super) const TABLE_BYTES: u64 = 4 * 1_024 * 1_024;
/// Maximum size of the journals: the minimum that fjall accepts, and the amount replayed at start.
const JOURNALS_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// The number of sealed memtables at which a commit waits for the flush worker. fjall itself waits
/// at four, forever if the worker has died.
const SEALED_MEMTABLES_MAX: usize = 3;
/// Polling interval while waiting for sealed memtables to be flushed.
const SEALED_MEMTABLES_PAUSE: Duration = Duration::from_millis(2);
/// Table files held open.
const FILES_MAX: usize = 32;
/// The unit of `st_blocks`. POSIX leaves it unspecified; on Linux it is always 512.
const BLOCK_BYTES: u64 = 512;
/// The keyspace of the rows, which is created with the first row.
const ROWS: &str = "rows";
/// The file that describes how the journal was damaged.
pub(super) const DAMAGE: &str = "damage";
/// The marker file that records that items were stored.
pub(super) const USED: &str = "used";
/// The marker file that records that other boards hold replicas.
pub(super) const OTHERS: &str = "others";
/// Directories beside the database, as listed above.
pub(super) const KEPT: &str = "kept";
pub(super) const FOUND: &str = "found";
pub(super) const PREVIOUS: &str = "previous";
pub(super) const PREVIOUS_NEW: &str = "previous.new";
/// The prefix of the format file.
pub(super) const FORMAT_PREFIX: &str = "roundel store ";
/// The reason why the store did not open. Except for `Damaged`, its directory is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// There is no storage: the board runs without a store.
    #[error(
        "this board has no data partition: it stores nothing and serves data from the other boards"
    )]
    NoMedium,
    /// Another process has locked the store.
    #[error(
        "the data directory {} is in use by another roundel process; stop that process, or choose \
         another directory with --data",
        .0.display()
    )]
    InUse(PathBuf),
    /// A newer release wrote the store.
    #[error(
        "the store in {} has format {got}, but this release reads only formats up to \
         {STORE_FORMAT}; reinstall the newer release, or choose another directory with --data. \
         Nothing was changed",
        .path.display()
    )]
    NewerFormat {
        /// The store's directory.
        path: PathBuf,
        /// The store's format version.
        got: u32,
    },
    /// The store needs an upgrade, but the image is on trial and may be rolled back.
    #[error(
        "the store in {} has format {got}, and an image on trial may not convert it. Nothing was \
         changed",
        .path.display()
    )]
    OnTrial {
        /// The store's directory.
        path: PathBuf,
        /// The store's format version.
        got: u32,
    },
    /// Another major version of the database wrote the store.
    #[error(
        "the store in {} has database version {got}, but this release uses version {}; run the \
         release that wrote it, or choose another directory with --data. If the store is damaged, \
         delete its file `db/version`, or save the data with `roundel extract`. Nothing was \
         changed",
        .path.display(),
        manifest::DATABASE_VERSION
    )]
    OtherDatabase {
        /// The store's directory.
        path: PathBuf,
        /// The database version that wrote the store.
        got: u8,
    },
    /// The format file is not ours.
    #[error(
        "{} is not a roundel store: its `format` file does not begin with \"{FORMAT_PREFIX}\"; \
         choose another directory with --data. If the store is damaged, delete that file, or save \
         the data with `roundel extract`. Nothing was changed",
        .0.display()
    )]
    Foreign(PathBuf),
    /// The storage is read-only.
    #[error("{} is on read-only storage; check its device (`dmesg`) and replace it if it is worn \
        out",
        .0.display())]
    ReadOnlyMedium(PathBuf),
    /// The storage returned an I/O error.
    #[error("cannot open the store in {}: {source}", .path.display())]
    Io {
        /// The store's directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The journal turned out to be damaged while the store was running, so the store has rolled
    /// back.
    #[error(
        "the journal of the store in {} was damaged while the board was running; check its device \
         (`dmesg`). After a restart the board resynchronises from the other boards",
        .0.display()
    )]
    FellBack(PathBuf),
    /// Part of the database could not be read while the store was running.
    #[error(
        "part of the store in {} cannot be read ({reason}); check its device (`dmesg`). After a \
         restart the board keeps the readable data and restores the rest from the other boards",
        .path.display()
    )]
    Unreadable {
        /// The store's directory.
        path: PathBuf,
        /// The error message from fjall.
        reason: String,
    },
    /// The database cannot be recovered.
    #[error(
        "the store in {} is damaged ({source}); move the directory away and restart, and the board \
         will resynchronise from the other boards. `roundel extract` saves what is left in it",
        .path.display()
    )]
    Damaged {
        /// The store's directory.
        path: PathBuf,
        /// The error from fjall.
        source: fjall::Error,
    },
    /// The disk failed two probes while the store was running.
    #[error("the disk of the store in {} has failed ({reason})", .path.display())]
    DiskFailed {
        /// The store's directory.
        path: PathBuf,
        /// The error of the probe.
        reason: String,
    },
}

impl OpenError {
    /// Returns whether the board must restart, which repairs the store. A running board cannot
    /// retract what it has reported about its data.
    pub fn needs_restart(&self) -> bool {
        matches!(
            self,
            OpenError::FellBack(_) | OpenError::Unreadable { .. } | OpenError::DiskFailed { .. }
        )
    }
}

/// An open database, which is closed on drop. All borrows of it must have ended by then.
pub(super) struct Db {
    path: PathBuf,
    database: Database,
    pub items: Keyspace,
    pub metas: Keyspace,
    rows: OnceLock<Keyspace>,
    /// On opening, the journal was found damaged or part of the data was discarded.
    pub is_newly_damaged: bool,
    /// The store has format 3.
    pub is_raised: bool,
    /// The store has format 4.
    pub has_history: bool,
    /// The store has format 5.
    pub has_readings: bool,
}

impl Db {
    /// Opens a database, or creates it if there is none.
    ///
    /// # Errors
    /// [`OpenError`]; nothing was changed unless it is `Damaged`.
    pub fn open_database(path: &Path, database_path: &Path) -> Result<Self, OpenError> {
        Db::open_with(path, database_path, 1)
    }

    /// The same with this many workers. Without any, no table is written or deleted.
    pub fn open_with(path: &Path, database_path: &Path, workers: usize) -> Result<Self, OpenError> {
        let fail = |error| database_error(path, error);
        let database = Database::builder(database_path)
            .cache_size(CACHE_BYTES)
            .worker_threads_unchecked(workers)
            .max_cached_files(Some(FILES_MAX))
            .max_journaling_size(JOURNALS_BYTES_MAX)
            // Every batch sets its own durability.
            .manual_journal_persist(true)
            .open()
            .map_err(fail)?;
        let db = Db {
            items: database
                .keyspace("items", || options(memtable::BYTES))
                .map_err(fail)?,
            metas: database
                .keyspace("metas", || options(memtable::BYTES))
                .map_err(fail)?,
            rows: OnceLock::new(),
            database,
            path: path.to_owned(),
            is_newly_damaged: false,
            is_raised: false,
            has_history: false,
            has_readings: false,
        };
        if db.database.keyspace_exists(ROWS) {
            db.make_rows().map_err(fail)?;
        }
        Ok(db)
    }

    /// Returns the keyspace of the rows, if it was ever created.
    pub fn rows(&self) -> Option<&Keyspace> {
        self.rows.get()
    }

    /// Returns the keyspace of the rows, creating it if needed.
    pub fn make_rows(&self) -> fjall::Result<&Keyspace> {
        if let Some(rows) = self.rows.get() {
            return Ok(rows);
        }
        let rows = self
            .database
            .keyspace(ROWS, || options(memtable::ROWS_BYTES))?;
        Ok(self.rows.get_or_init(|| rows))
    }

    fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        [&self.metas, &self.items].into_iter().chain(self.rows())
    }

    /// Returns the highest sequence number that has reached a table.
    pub fn persisted_seqno(&self) -> Option<u64> {
        let highest = |keyspace: &Keyspace| keyspace.tree.get_highest_persisted_seqno();
        self.keyspaces().filter_map(highest).max()
    }

    /// Returns the sequence number of the last write to the metas, which nearly every group has.
    pub fn last_seqno(&self) -> Option<u64> {
        self.metas.tree.get_highest_seqno()
    }

    /// Returns the sequence number below which no reader needs a record that was replaced.
    pub fn seqno_safe_to_drop(&self) -> u64 {
        let snapshots = &self.database.supervisor.snapshot_tracker;
        snapshots.get_seqno_safe_to_gc()
    }

    /// Returns an estimate of the number of items, which also counts old versions.
    pub fn approximate_items(&self) -> u64 {
        self.items.approximate_len() as u64
    }

    pub fn snapshot(&self) -> fjall::Snapshot {
        self.database.snapshot()
    }

    /// Writes everything that is only in the journals and in memory to tables.
    pub fn flush(&self) -> fjall::Result<()> {
        for keyspace in self.keyspaces() {
            keyspace.rotate_memtable()?;
        }
        self.wait_for_sealed(1)
    }

    /// Starts a flush of the metas if they take more memory than a board at rest should.
    pub fn trim_metas(&self) -> fjall::Result<()> {
        if self.metas.tree.active_memtable().size() > memtable::METAS_BYTES_AT_REST {
            self.metas.rotate_memtable()?;
        }
        Ok(())
    }

    /// Merges an item by version, without a sync and without updating the tree or the counts.
    pub fn merge_unhashed(&self, Item { key, record }: &Item) -> fjall::Result<()> {
        let stored = self.items.get(key.to_bytes())?;
        let joined = match stored.and_then(|bytes| format::decode(&bytes).ok()) {
            Some(stored) => merge::apply_to_stored(&stored, record).0,
            None => Some(record.clone()),
        };
        self.wait_for_worker()?;
        joined.map_or(Ok(()), |it| {
            self.items.insert(&*key.to_bytes(), format::encode(&it))
        })
    }

    /// Returns the stored high-water timestamp, or that of an item if it is later.
    pub fn newest_stamp(&self) -> fjall::Result<u64> {
        let stored = self
            .meta(format::HIGH_WATER)?
            .and_then(|it| format::decode_u64(&it));
        let records = self.items.iter().map_while(|guard| guard.value().ok());
        let stamps = records.filter_map(|it| Some(format::decode_head(&it).ok()?.version.stamp.0));
        Ok(stamps.chain(stored).max().unwrap_or(0))
    }

    /// Writes the marker that records that items are stored here.
    pub fn mark_used(&self) -> io::Result<()> {
        let file = self.path.join(USED);
        match file.exists() {
            true => Ok(()),
            false => crate::datadir::write_atomically(&file, b""),
        }
    }

    /// Creates or removes the marker that records that other boards hold replicas.
    pub fn mark_others(&self, has_replicas: bool) -> io::Result<()> {
        let file = self.path.join(OTHERS);
        match (has_replicas, file.exists()) {
            (true, false) => crate::datadir::write_atomically(&file, b""),
            (false, true) => fs::remove_file(&file),
            _ => Ok(()),
        }
    }

    /// Returns whether the `others` marker exists.
    pub fn has_others(&self) -> bool {
        self.path.join(OTHERS).exists()
    }

    /// Returns a batch that is on stable storage once its commit has returned.
    pub fn batch(&self) -> fjall::OwnedWriteBatch {
        self.batch_with_capacity(0)
    }

    /// Like [`Db::batch`], with memory for this many writes.
    pub fn batch_with_capacity(&self, writes: usize) -> fjall::OwnedWriteBatch {
        let batch = fjall::OwnedWriteBatch::with_capacity(self.database.clone(), writes);
        batch.durability(Some(PersistMode::SyncData))
    }

    /// Fails if an earlier write failed, including a flush by the worker.
    pub fn check(&self) -> fjall::Result<()> {
        self.database.persist(PersistMode::Buffer)
    }

    /// Makes all writes so far durable.
    pub fn sync(&self) -> fjall::Result<()> {
        self.database.persist(PersistMode::SyncData)
    }

    /// Lets the worker catch up before fjall would wait for it.
    pub fn wait_for_worker(&self) -> fjall::Result<()> {
        self.wait_for_sealed(SEALED_MEMTABLES_MAX)
    }

    /// Waits until every keyspace has fewer than `count` memtables that wait for a flush.
    fn wait_for_sealed(&self, count: usize) -> fjall::Result<()> {
        let lags = |keyspace: &Keyspace| keyspace.sealed_memtable_count() >= count;
        while self.keyspaces().any(lags) {
            self.check()?;
            thread::sleep(SEALED_MEMTABLES_PAUSE);
        }
        Ok(())
    }

    /// Reads everything and returns the first error, if any.
    pub fn find_unreadable(&self) -> Option<fjall::Error> {
        let mut all = self.keyspaces().flat_map(Keyspace::iter);
        all.find_map(|guard| guard.into_inner().err())
    }

    /// Returns the disk space used by the store, without the files of large blocks. fjall's own
    /// figure omits the active journal, which is all there is on a new board.
    pub fn disk_bytes(&self) -> u64 {
        allocated_bytes(&self.path)
    }

    /// Iterates over the blocks after a key, up to the first record that cannot be read.
    pub fn blocks_after(&self, after: &Key) -> impl Iterator<Item = (Key, format::Head)> + use<> {
        let range = (Bound::Excluded(after.to_bytes().to_vec()), Bound::Unbounded);
        let records = self.items.range(range).map_while(|it| it.into_inner().ok());
        records.filter_map(|(name, bytes)| {
            Key::from_bytes(&name)
                .filter(is_block)
                .zip(format::decode_head(&bytes).ok())
        })
    }

    /// Reads a meta.
    pub fn meta(&self, name: &str) -> fjall::Result<Option<fjall::Slice>> {
        self.metas.get(name)
    }

    /// Counts live items and tombstones by reading every record, up to the first unreadable block.
    /// Needed for a store whose counts are lost.
    pub fn count(&self) -> Counts {
        let mut counts = Counts::default();
        for guard in self.items.iter() {
            let Ok((name, bytes)) = guard.into_inner() else {
                break;
            };
            let is_own = Key::from_bytes(&name).is_some_and(|key| key.is_own());
            counts.add(Counts::of(is_own, format::decode_head(&bytes).ok()), 1);
        }
        counts
    }
}

/// Returns the options of a new keyspace. An existing one keeps those that it was created with.
fn options(memtable_bytes: u64) -> KeyspaceCreateOptions {
    let tables = Leveled::default().with_table_target_size(TABLE_BYTES);
    // Below the first level, a lookup reads one partition of a table's filter and index. Whole ones
    // do not fit the block cache, so every put would read them again.
    let partitions = || PartitioningPolicy::new([false, true]);
    KeyspaceCreateOptions::default()
        .max_memtable_size(memtable::draw(memtable_bytes))
        .compaction_strategy(Arc::new(tables))
        .filter_block_partitioning_policy(partitions())
        .index_block_partitioning_policy(partitions())
}

/// Returns the allocated bytes of everything below a directory. Files that vanish during the scan
/// count as zero: the worker removes tables and journals concurrently.
pub(super) fn allocated_bytes(directory: &Path) -> u64 {
    let others = [
        RESERVE,
        large::DIRECTORY,
        KEPT,
        FOUND,
        PREVIOUS,
        PREVIOUS_NEW,
    ];
    let entries = WalkDir::new(directory).min_depth(1).into_iter();
    let entries = entries.filter_entry(|entry| others.iter().all(|it| entry.file_name() != *it));
    let found = entries.filter_map(|entry| entry.ok()?.metadata().ok());
    found.map(|it| it.blocks() * BLOCK_BYTES).sum()
}

/// Returns the allocated bytes of a file.
pub(super) fn bytes_of(metadata: &fs::Metadata) -> u64 {
    metadata.blocks() * BLOCK_BYTES
}

/// Durably records that the store is damaged, and why.
pub(super) fn record_damage(path: &Path, reason: &str) -> io::Result<()> {
    crate::datadir::write_atomically(&path.join(DAMAGE), reason.as_bytes())
}

pub(super) fn io_error(path: &Path, error: io::Error) -> OpenError {
    match error.kind() {
        ErrorKind::ReadOnlyFilesystem => OpenError::ReadOnlyMedium(path.to_owned()),
        _ => OpenError::Io {
            path: path.to_owned(),
            source: error,
        },
    }
}

pub(super) fn database_error(path: &Path, error: fjall::Error) -> OpenError {
    match error {
        fjall::Error::Locked => OpenError::InUse(path.to_owned()),
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error))
            if !is_content_error(&error) =>
        {
            io_error(path, error)
        }
        source => OpenError::Damaged {
            path: path.to_owned(),
            source,
        },
    }
}

/// Returns whether the error concerns a file's contents and not the device: the file is missing or
/// too short (a seek before its start is `InvalidInput`).
fn is_content_error(error: &io::Error) -> bool {
    use ErrorKind::{InvalidData, InvalidInput, NotFound, UnexpectedEof};
    [InvalidData, InvalidInput, NotFound, UnexpectedEof].contains(&error.kind())
}

/// Returns whether the error means that the disk is full.
pub(super) fn is_full(error: &fjall::Error) -> bool {
    match error {
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) => {
            matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            )
        }
        _ => false,
    }
}
