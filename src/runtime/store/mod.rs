//! The on-disk store: executes the loads and commits that the machines request.
//!
//! The store is a handle with two threads behind it, because fjall must never be called from an
//! async thread:
//!
//! - Start: [`Store::open`] returns at once. The committer opens the database (about a second after
//!   heavy use) and reports [`StoreReply::Opened`]. Earlier requests wait until then.
//! - Steady state: the committer takes all queued batches, up to the size of one group, compares
//!   versions, writes the group with one fsync and answers each batch. The next group accumulates
//!   during the fsync, so a single client never waits for others. Batches that nobody waits for are
//!   delayed a little longer. The reader concurrently serves the loads that miss the `cache`.
//!   Without requests nothing is read or written; the committer only checks every five seconds that
//!   the directory is still there (`probe`).
//! - Files: in format 3 a third thread writes large blocks as files (`large`, `block_writer`).
//! - Failure: as the disk fills up, first puts and then removes are refused before they reach the
//!   database. A failed commit is never retried. Its batches are indeterminate; the database is
//!   closed, reopened and probed, and the store reports `degraded` until a group succeeds. A second
//!   failure in a row makes it read-only until a restart or, if the disk was full, until there is
//!   room again.
//! - Shutdown: [`Store::close`], or dropping the handle, commits the queued batches and joins the
//!   threads.
//!
//! ```text
//! starting ──► open ◄──────────┐
//!    │          │ commit failed│probe succeeded
//!    │          ▼              │
//!    │       reopening ────────┘
//!    │          │ probe failed, or a second failure in a row
//!    ▼          ▼
//!  closed    read-only
//! ```
//!
//! The store knows nothing about replicas, hints or the ring. Its contract is `base/store.rs`.
//! Settings and thresholds come from measurements of fjall 3.1 on boards (see `db`, `space`).

mod block_group;
mod block_writer;
mod cache;
mod committed;
mod committer;
mod compaction;
pub mod copy;
mod db;
mod entry;
pub mod extract;
pub mod failing;
mod format;
mod found;
mod group;
mod journal;
mod large;
mod manifest;
mod marker;
mod memtable;
mod migrate;
mod names;
mod probe;
mod reader;
mod recover;
mod rescue;
mod salvage;
mod scrub;
mod shadow;
mod space;
mod start;
mod sweep;
mod table;
#[cfg(test)]
mod tests;
mod tree;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, mpsc};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

use roundel_base::integrity::DiskEvent;
use roundel_base::limit;
use roundel_base::store::{
    Batch, Change, Load, LoadId, Loaded, META_RAISED, Outcome, StoreError, StoreId,
};
use roundel_base::sync::lock;
use roundel_base::tree::Tree;
use roundel_base::version::Stamp;

use block_writer::{BlockThread, BlockWriter, Job};
use cache::Cache;
use committer::Committer;
use db::Db;
pub use db::OpenError;
use format::Counts;
pub use format::{STORE_FORMAT, STORE_FORMAT_UNRAISED};
use reader::Reader;
pub use space::{FreeSpaceLevels, make_room};
pub use start::format_in_use;

/// A reply from the store to the driver.
#[derive(Debug)]
pub enum StoreReply {
    /// Follows [`Store::open`]: the persisted state, or the reason why there is no store.
    Opened(Result<Opened, OpenError>),
    /// The reply to [`Store::load`].
    Loaded(LoadId, Result<Loaded, StoreError>),
    /// The reply to [`Store::commit`]: one outcome for each change of the batch, in order.
    Stored(StoreId, Result<Vec<Outcome>, StoreError>),
    /// Something that the store has noticed by itself.
    Disk(DiskEvent),
}

/// The persisted state that a store found when it opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// All metas (named values), sorted by name.
    pub metas: Vec<(String, Bytes)>,
    /// The highest timestamp that any batch carried.
    pub high_water: Option<Stamp>,
}

/// The options of a store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The free-space thresholds below which writes are refused.
    pub free_space: FreeSpaceLevels,
    /// Do not upgrade the format while a new image is on trial: after a rollback the old image must
    /// still read the store.
    pub keep_format: bool,
}

/// The life-cycle state of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The database is being opened.
    #[default]
    Starting,
    /// The store serves loads and commits.
    Open,
    /// The store serves only loads.
    ReadOnly,
    /// There is no database.
    Closed,
}

impl State {
    /// Returns the name of the state as shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Open => "open",
            State::ReadOnly => "read-only",
            State::Closed => "closed",
        }
    }
}

/// A snapshot of the store's state, for display and metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The life-cycle state.
    pub state: State,
    /// The last commit failed and none has succeeded since.
    pub degraded: bool,
    /// The reason why the store is degraded, read-only or closed. Empty if it is healthy.
    pub reason: String,
    /// Keys with a value.
    pub items: u64,
    /// Keys that were removed.
    pub tombstones: u64,
    /// Bytes of tables and journals, as of the last group.
    pub disk_bytes: u64,
    /// Free bytes on the disk at the last check.
    pub free_bytes: u64,
    /// Bytes that must be free for a put.
    pub put_bytes_min: u64,
    /// Records and blocks that could not be read since the start.
    pub corrupt: u64,
    /// Part of the store was found damaged at this start, and was discarded.
    pub damaged: bool,
    /// Groups made durable since the start, with one fsync each.
    pub groups: u64,
    /// Batches answered with success since the start.
    pub batches: u64,
    /// The number of times that the database was reopened after a failure.
    pub reopened: u64,
}

/// A handle to the store. Its calls never block; replies arrive on the channel given to
/// [`Store::open`].
pub struct Store {
    shared: Arc<Shared>,
    commits: Option<mpsc::Sender<(StoreId, Batch)>>,
    loads: Option<mpsc::Sender<(LoadId, Load)>>,
    threads: Vec<JoinHandle<()>>,
    replies: UnboundedSender<StoreReply>,
}

impl Store {
    /// Starts the threads of a store below the directory `path`; [`StoreReply::Opened`] follows.
    ///
    /// # Panics
    /// If a thread cannot be spawned.
    pub fn open(path: &Path, options: Options, replies: UnboundedSender<StoreReply>) -> Self {
        let shared = Arc::new(Shared::default());
        let (commits, commit_queue) = mpsc::channel();
        let (loads, load_queue) = mpsc::channel();
        let committer = Committer::new(path, options, shared.clone(), commit_queue, &replies);
        let levels = options.free_space;
        let reader = Reader::new(path, levels, shared.clone(), load_queue, replies.clone());
        let writer = BlockWriter::new(
            path,
            levels,
            shared.clone(),
            commits.clone(),
            replies.clone(),
        );
        shared.blocks.prepare(writer);
        let start = |name: &str, run: Box<dyn FnOnce() + Send>| {
            thread::Builder::new()
                .name(name.to_owned())
                .stack_size(THREAD_STACK_BYTES)
                .spawn(run)
                .expect("a thread can be spawned at start-up")
        };
        Store {
            shared,
            commits: Some(commits),
            loads: Some(loads),
            threads: vec![
                start("store commit", Box::new(move || committer.run())),
                start("store read", Box::new(move || reader.run())),
            ],
            replies,
        }
    }

    /// Creates a store for a board without storage. It reports that once and refuses all requests.
    pub fn absent(replies: UnboundedSender<StoreReply>) -> Self {
        let shared = Arc::new(Shared::default());
        *shared.status() = Status {
            state: State::Closed,
            reason: OpenError::NoMedium.to_string(),
            ..Status::default()
        };
        let _ = replies.send(StoreReply::Opened(Err(OpenError::NoMedium)));
        Store {
            shared,
            commits: None,
            loads: None,
            threads: Vec::new(),
            replies,
        }
    }

    /// Queues a read; [`StoreReply::Loaded`] follows. The read sees every batch answered before.
    pub fn load(&self, id: LoadId, load: Load) {
        if let Some(loaded) = self.shared.cached(&load) {
            let _ = self.replies.send(StoreReply::Loaded(id, Ok(loaded)));
            return;
        }
        let queued = self.loads.as_ref().is_some_and(|queue| {
            self.shared.loads_waiting.try_reserve(0) && queue.send((id, load)).is_ok()
        });
        if !queued {
            let error = self.shared.refusal();
            let _ = self.replies.send(StoreReply::Loaded(id, Err(error)));
        }
    }

    /// Queues a batch to be made durable; [`StoreReply::Stored`] follows. Batches take effect in
    /// the order of these calls, except that one with a large block of a file may be overtaken.
    ///
    /// # Panics
    /// The committer thread panics if a meta's name begins with a dot: such names are reserved.
    pub fn commit(&self, id: StoreId, batch: Batch) {
        let raises = |it: &Change| matches!(it, Change::Meta { name, .. } if *name == META_RAISED);
        if batch.changes.iter().any(raises) {
            self.shared
                .is_raise_requested
                .store(true, Ordering::Release);
        }
        let (_, bytes) = group::size(&batch);
        let queued = self.commits.as_ref().is_some_and(|queue| {
            self.shared.commits_waiting.try_reserve(bytes)
                && match block_group::is_grouped(&batch) {
                    true => self.shared.blocks.send(Job::Write(id, batch)),
                    false => queue.send((id, batch)).is_ok(),
                }
        });
        if !queued {
            let error = self.shared.refusal();
            let _ = self.replies.send(StoreReply::Stored(id, Err(error)));
        }
    }

    /// Returns the store's state and statistics, without touching the disk.
    pub fn status(&self) -> Status {
        self.shared.status().clone()
    }

    /// Returns the number of failed reads of records that may still be unreadable.
    pub(crate) fn unreadable(&self) -> u64 {
        self.shared.unreadable.load(Ordering::Relaxed) as u64
    }

    /// Subscribes to whether the store has format 3, so that the ring may have files.
    pub fn raised(&self) -> watch::Receiver<bool> {
        self.shared.is_raised.subscribe()
    }

    /// Returns [`Tree::total`] of all durable items.
    pub fn tree_digest(&self) -> u128 {
        self.shared.tree().total()
    }

    /// Answers a request in the store's place.
    pub(crate) fn reply(&self, reply: StoreReply) {
        let _ = self.replies.send(reply);
    }

    /// Commits the queued batches, closes the database and joins the threads. Blocks for one or two
    /// fsyncs, so do not call it on an async thread. Dropping the handle does the same.
    pub fn close(self) {
        drop(self);
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.shared.blocks.close();
        self.commits = None;
        self.loads = None;
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        self.shared.status().state = State::Closed;
    }
}

/// Stack size of a store thread. The deepest path, starting a compaction, needs far less.
const THREAD_STACK_BYTES: usize = 512 * 1_024;

/// State shared by the handle and both threads.
#[derive(Default)]
struct Shared {
    /// `None` while the database is being opened or reopened, and if there is none.
    db: RwLock<Option<Db>>,
    opening_ended: Mutex<bool>,
    opening_ended_signal: Condvar,
    status: Mutex<Status>,
    /// The hash tree, as persisted.
    tree: Mutex<Tree>,
    cache: Mutex<Cache>,
    loads_waiting: QueueUsage,
    commits_waiting: QueueUsage,
    /// The totals, as persisted.
    counts: Mutex<Counts>,
    blocks: BlockThread,
    /// Held while the block thread queues the batches of a group, so that they share one commit.
    queueing_group: Mutex<()>,
    prober: probe::Prober,
    /// The database of a previous store, while it is taken over.
    previous: Mutex<Option<Db>>,
    /// The committer waits to replace `db`, so long reads must end.
    is_closing: AtomicBool,
    /// Counts the damaged blocks whose records were dropped.
    blocks_dropped: AtomicUsize,
    /// Drops of blocks, from the start of their commit until the block thread has handled its end.
    drops_in_progress: AtomicUsize,
    /// The file of one stored block. If it vanishes, others may have too.
    sample_file: Mutex<Option<std::path::PathBuf>>,
    /// Failed reads of the database since an unreadable record was last replaced.
    unreadable: AtomicUsize,
    /// A batch has asked for format 3. The files of later blocks may be written before its commit.
    is_raise_requested: AtomicBool,
    /// The store has format 3.
    is_raised: watch::Sender<bool>,
    /// The store has format 4.
    has_history: AtomicBool,
    /// The store has format 5.
    has_readings: AtomicBool,
}

impl Shared {
    fn status(&self) -> MutexGuard<'_, Status> {
        lock(&self.status)
    }

    fn tree(&self) -> MutexGuard<'_, Tree> {
        lock(&self.tree)
    }

    /// Answers a load from the cache. Never waits: a busy cache counts as a miss.
    fn cached(&self, load: &Load) -> Option<Loaded> {
        let (Load::Item(key) | Load::Head(key)) = load else {
            return None;
        };
        let cache = self.cache.try_lock().ok()?;
        let bytes = cache.get(key)?;
        Some(match load {
            Load::Head(_) => Loaded::Head(Some(format::decode_in_part(bytes, 0).ok()?)),
            _ => Loaded::Item(Some(format::decode(bytes).ok()?)),
        })
    }

    fn set_counts(&self, counts: Counts) {
        let [items, tombstones, file_bytes, large_bytes] = counts.totals();
        *lock(&self.counts) = Counts {
            items: items as i64,
            tombstones: tombstones as i64,
            file_bytes: file_bytes as i64,
            large_bytes: large_bytes as i64,
        };
        let mut status = self.status();
        (status.items, status.tombstones) = (items, tombstones);
    }

    /// Returns the error for a request that cannot be queued.
    fn refusal(&self) -> StoreError {
        let status = self.status();
        StoreError::Closed(match status.state {
            State::Closed => status.reason.clone(),
            _ => "the board's storage cannot keep up with the requests; try again".to_owned(),
        })
    }

    fn opening_ended(&self) {
        let mut ended = lock(&self.opening_ended);
        *ended = true;
        self.opening_ended_signal.notify_all();
    }

    fn wait_for_opening(&self) {
        let ended = lock(&self.opening_ended);
        let waited = self.opening_ended_signal.wait_while(ended, |ended| !*ended);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }

    fn report_corrupt(&self, what: &dyn std::fmt::Display, error: &dyn std::fmt::Display) {
        self.unreadable.fetch_add(1, Ordering::Relaxed);
        self.report_bad_block(what, error);
    }

    /// Counts and logs a failed read. The board itself reports whether a block was repaired.
    fn report_bad_block(&self, what: &dyn std::fmt::Display, error: &dyn std::fmt::Display) {
        self.status().corrupt += 1;
        tracing::warn!(%what, %error, "cannot read a stored record");
    }
}

/// The number and total size of the requests in a queue.
#[derive(Default)]
struct QueueUsage {
    requests: AtomicUsize,
    bytes: AtomicUsize,
}

impl QueueUsage {
    /// Reserves room for a request of `bytes` bytes. Returns false if the queue is full.
    fn try_reserve(&self, bytes: usize) -> bool {
        let take = |taken: &AtomicUsize, more: usize, max: usize| {
            let free = |taken: usize| (taken + more <= max).then_some(taken + more);
            let (set, fetch) = (Ordering::AcqRel, Ordering::Acquire);
            taken.try_update(set, fetch, free).is_ok()
        };
        let is_free = take(&self.requests, 1, limit::STORE_QUEUE_MAX);
        if is_free && !take(&self.bytes, bytes, limit::STORE_QUEUE_BYTES_MAX) {
            self.requests.fetch_sub(1, Ordering::AcqRel);
            return false;
        }
        is_free
    }

    fn release(&self, bytes: usize) {
        self.requests.fetch_sub(1, Ordering::AcqRel);
        self.bytes.fetch_sub(bytes, Ordering::AcqRel);
    }
}
