//! The thread that writes and unlinks the files of large blocks (`large`), so that small commits
//! never wait for them. It exists only in a store of format 3.
//!
//! A file is written under a temporary name, synced and renamed. Its directory is synced, and only
//! then is its record committed. It is unlinked only after the commit that dropped its record. A
//! dropped block may be stored again at once, so a file stays while a record or a pending commit
//! refers to it. Only this thread changes the files, so no lock is needed.
//!
//! Each of the three steps costs a commit of the file system, so several blocks take them together
//! (`block_group`).
//!
//! A refill on ext4 syncs the whole file system in each step, since every further `fsync` would
//! flush the disk's cache again. An upload does not, because `syncfs` also waits for the files of
//! other programs. On some other file systems it does nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use nix::sys::statfs::{EXT4_SUPER_MAGIC, fstatfs};
use nix::unistd::syncfs;
use tokio::sync::mpsc::UnboundedSender;

use roundel_base::integrity::{DiskEvent, Probe};
use roundel_base::item::Key;
use roundel_base::object::key;
use roundel_base::store::{Batch, Change, StoreError, StoreId};
use roundel_base::sync::lock;
use roundel_base::version::Version;

use super::block_group::Grouping;
use super::space::{FreeSpaceLevels, Kind, Space};
use super::sweep::{Inventory, Sweep};
use super::{Shared, StoreReply, THREAD_STACK_BYTES, group, large};

/// The id of the batches that the store commits for itself. They get no reply.
pub(super) const INTERNAL: StoreId = StoreId(u64::MAX);
/// The same for blocks that it moves in or out, which is no sign of damage.
pub(super) const MOVED: StoreId = StoreId(u64::MAX - 1);
/// The blocks of an extent that stay in the page cache after their write: enough for a photo. A
/// larger upload reuses a few pages, instead of displacing the program and the database.
const CACHED_BLOCKS: u32 = 16;
/// Stack size of a thread that makes one system call.
const SYNC_STACK_BYTES: usize = 64 * 1_024;

/// Work for the thread.
pub(super) enum Job {
    /// Write the files of a batch, then pass it to the committer.
    Write(StoreId, Batch),
    /// A commit that concerned this block has ended.
    Committed {
        block: Key,
        /// The commit stored the block, as opposed to dropping it.
        was_pending: bool,
        /// Unlink the file if nothing refers to it.
        may_unlink: bool,
    },
    /// The file of this version is damaged. Drop its record, so that repair replaces it.
    Damaged(Key, Version),
    /// Commit the record of a block whose file is in place, or drop one that has moved.
    Moved(Change),
    /// Begins the sweep, also after the directory of the blocks has vanished.
    Start,
}

impl Job {
    /// Returns the jobs that follow the commit of a batch. After a commit with an unknown outcome,
    /// or one of the store's own, no file is unlinked.
    pub(super) fn after(id: StoreId, batch: &Batch) -> impl Iterator<Item = Job> {
        batch.changes.iter().filter_map(move |change| {
            let (block, was_pending) = match change {
                Change::Drop { key, .. } if key::is_block(key) => (key, false),
                change => (&large::merged_by(change)?.0.key, true),
            };
            Some(Job::Committed {
                block: block.clone(),
                was_pending,
                may_unlink: id != INTERNAL,
            })
        })
    }

    pub(super) fn follows_drop(&self) -> bool {
        matches!(self, Job::Committed { was_pending, .. } if !was_pending)
    }
}

/// The handle of the thread, which the first job starts.
#[derive(Default)]
pub(super) struct BlockThread(Mutex<ThreadState>);

#[derive(Default)]
enum ThreadState {
    Unstarted(Box<BlockWriter>),
    Running(mpsc::Sender<Job>, JoinHandle<()>),
    #[default]
    Closed,
}

impl BlockThread {
    pub(super) fn prepare(&self, writer: BlockWriter) {
        *lock(&self.0) = ThreadState::Unstarted(Box::new(writer));
    }

    /// Queues a job. Returns false if the store is closed, or no thread can be started.
    pub(super) fn send(&self, job: Job) -> bool {
        let mut state = lock(&self.0);
        *state = match std::mem::take(&mut *state) {
            ThreadState::Unstarted(writer) => {
                let (jobs, queue) = mpsc::channel();
                let builder = thread::Builder::new().name("store blocks".to_owned());
                let started = builder
                    .stack_size(THREAD_STACK_BYTES)
                    .spawn(move || writer.run(&queue));
                started.map_or(ThreadState::Closed, |it| ThreadState::Running(jobs, it))
            }
            other => other,
        };
        matches!(&*state, ThreadState::Running(jobs, _) if jobs.send(job).is_ok())
    }

    /// Finishes the queued jobs and ends the thread. A file that stays is found by a later sweep.
    pub(super) fn close(&self) {
        let state = std::mem::take(&mut *lock(&self.0));
        if let ThreadState::Running(jobs, thread) = state {
            drop(jobs);
            let _ = thread.join();
        }
    }
}

/// The state of the thread.
pub(super) struct BlockWriter {
    inventory: Inventory,
    space: Space,
    commits: mpsc::Sender<(StoreId, Batch)>,
    replies: UnboundedSender<StoreReply>,
    sweep: Sweep,
    grouping: Grouping,
    /// The directories whose names are known to be durable.
    directories: BTreeSet<PathBuf>,
    /// The pending blocks that were found damaged. They lose their records, but keep their files.
    damaged: BTreeSet<Key>,
}

/// A file that is written but not synced.
struct Unsynced {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    stays_cached: bool,
}

impl BlockWriter {
    pub(super) fn new(
        path: &Path,
        levels: FreeSpaceLevels,
        shared: Arc<Shared>,
        commits: mpsc::Sender<(StoreId, Batch)>,
        replies: UnboundedSender<StoreReply>,
    ) -> Self {
        BlockWriter {
            inventory: Inventory {
                path: path.to_owned(),
                shared,
                pending: BTreeMap::new(),
            },
            space: Space::new(path.to_owned(), levels),
            commits,
            replies,
            sweep: Sweep::new(),
            grouping: Grouping::default(),
            directories: BTreeSet::new(),
            damaged: BTreeSet::new(),
        }
    }

    fn run(mut self, queue: &mpsc::Receiver<Job>) {
        loop {
            let first = match queue.recv_timeout(self.sweep.pause()) {
                Ok(job) => job,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    if let Some(change) = self.sweep.step(&self.inventory) {
                        self.commit_own(INTERNAL, change);
                    }
                    continue;
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            };
            let (mut group, mut next) = (Vec::new(), Some(first));
            let mut wait_until = Instant::now();
            self.grouping.begin();
            while let Some(job) = next {
                match job {
                    Job::Write(id, batch) => {
                        let files = self.write_files(&batch, group.len());
                        wait_until = Instant::now() + self.grouping.add(&batch);
                        group.push((id, batch, files));
                    }
                    Job::Committed {
                        block,
                        was_pending,
                        may_unlink,
                    } => self.on_committed(&block, was_pending, may_unlink),
                    // Only the record goes. The file stays until a valid one replaces it.
                    Job::Damaged(key, version) => {
                        if self.inventory.pending.contains_key(&key) {
                            self.damaged.insert(key.clone());
                        }
                        self.commit_own(INTERNAL, Change::Drop { key, version })
                    }
                    Job::Moved(change) => self.commit_own(MOVED, change),
                    Job::Start => self.begin_sweep(),
                }
                let wait = wait_until.saturating_duration_since(Instant::now());
                let has_room = self.grouping.has_room();
                next = has_room.then(|| queue.recv_timeout(wait).ok()).flatten();
            }
            let began = Instant::now();
            self.commit_group(group);
            self.grouping.note_synced(began.elapsed());
        }
    }

    fn begin_sweep(&mut self) {
        let directory = self.inventory.path.join(large::DIRECTORY);
        let shared = &self.inventory.shared;
        let takes_blocks = || {
            shared.is_raise_requested.load(Ordering::Acquire)
                || super::format_in_use(&self.inventory.path) > 2
        };
        // A disk that was unmounted must not get its directories on the one below.
        if !directory.exists() && takes_blocks() && shared.prober.test(Probe::Space).is_ok() {
            let _ = large::create_directory(&directory);
        }
        self.directories.clear();
        self.sweep = Sweep::new();
    }

    /// Makes the files of several batches durable, and passes the batches to the committer.
    fn commit_group(&mut self, group: Vec<(StoreId, Batch, Result<Vec<Unsynced>, StoreError>)>) {
        let files = group.iter().flat_map(|it| it.2.iter().flatten());
        let is_patient = self.grouping.is_patient();
        let published = publish(&Vec::from_iter(files), &mut self.directories, is_patient);
        let published = published.map_err(refusal);
        let shared = Arc::clone(&self.inventory.shared);
        let _queueing = lock(&shared.queueing_group);
        for (id, mut batch, files) in group {
            match files.and(published.clone()) {
                Ok(()) => {
                    batch.patient = is_patient;
                    self.commit(id, batch);
                }
                Err(error) => {
                    shared.commits_waiting.release(group::size(&batch).1);
                    let _ = self.replies.send(StoreReply::Stored(id, Err(error)));
                }
            }
        }
    }

    /// Writes a batch's files. `index` distinguishes them from the same blocks in another batch.
    fn write_files(&mut self, batch: &Batch, index: usize) -> Result<Vec<Unsynced>, StoreError> {
        let mut files = Vec::new();
        for (item, value) in batch.changes.iter().filter_map(large::merged_by) {
            self.space.admit(Kind::Block)?;
            self.space.record_written(value.len() as u64);
            let path = large::path(&self.inventory.path, &item.key);
            let directory = path.parent().unwrap_or(&path);
            let known = if self.directories.contains(directory) {
                Some(directory)
            } else {
                directory.parent()
            };
            if known.is_some_and(|it| !it.exists()) {
                self.begin_sweep();
            }
            if !self.directories.contains(directory) {
                large::create_unsynced_directory(directory).map_err(refusal)?;
            }
            let temporary = path.with_extension(format!("{index}.{}", large::TEMPORARY));
            let file = large::write(&temporary, item, value).map_err(|error| {
                let _ = fs::remove_file(&temporary);
                self.directories.clear();
                refusal(error)
            })?;
            files.push(Unsynced {
                file,
                temporary,
                path,
                stays_cached: key::extent_of(&item.key)
                    .is_some_and(|it| item.key < key::block(it, CACHED_BLOCKS)),
            });
        }
        Ok(files)
    }

    fn commit(&mut self, id: StoreId, batch: Batch) {
        for (item, _) in batch.changes.iter().filter_map(large::merged_by) {
            *self.inventory.pending.entry(item.key.clone()).or_default() += 1;
        }
        // The committer runs until this thread has ended.
        let _ = self.commits.send((id, batch));
    }

    /// Commits a change for the store itself, unless the committer is overloaded.
    fn commit_own(&mut self, id: StoreId, change: Change) {
        let batch = Batch {
            changes: vec![change],
            ..Batch::default()
        };
        if self
            .inventory
            .shared
            .commits_waiting
            .try_reserve(group::size(&batch).1)
        {
            self.commit(id, batch);
        }
    }

    fn on_committed(&mut self, block: &Key, was_pending: bool, mut may_unlink: bool) {
        if !was_pending {
            let in_progress = &self.inventory.shared.drops_in_progress;
            in_progress.fetch_sub(1, Ordering::SeqCst);
        } else if let Some(count) = self.inventory.pending.get_mut(block) {
            *count -= 1;
            if *count == 0 {
                self.inventory.pending.remove(block);
                self.inventory.offer_sample(block);
                may_unlink &= !self.damaged.remove(block);
            }
        }
        if may_unlink && self.inventory.is_orphan(block) {
            // The board has dropped the block, and that is durable. A small block has no file.
            let _ = fs::remove_file(large::path(&self.inventory.path, block));
        } else if !was_pending && self.inventory.is_orphan(block) {
            let event = match large::path(&self.inventory.path, block).try_exists() {
                Ok(false) => DiskEvent::BlockMissing,
                Ok(true) | Err(_) => DiskEvent::BlockDropped,
            };
            let _ = self.replies.send(StoreReply::Disk(event));
            self.inventory
                .shared
                .blocks_dropped
                .fetch_add(1, Ordering::Release);
        }
    }
}

/// Syncs files and gives them their names, durably. After an error none counts as stored.
/// The names of their directories become `durable` too.
fn publish(
    files: &[&Unsynced],
    durable: &mut BTreeSet<PathBuf>,
    is_patient: bool,
) -> io::Result<()> {
    let mut directories = BTreeSet::from_iter(files.iter().filter_map(|it| it.path.parent()));
    let new = Vec::from_iter(
        directories
            .iter()
            .copied()
            .filter(|it| !durable.contains(*it)),
    );
    directories.extend(new.iter().filter_map(|it| it.parent()));
    let is_on_ext4 =
        |file: &&File| fstatfs(file).is_ok_and(|it| it.filesystem_type() == EXT4_SUPER_MAGIC);
    let first = files.first().filter(|_| is_patient).map(|it| &it.file);
    let file_system = first.filter(is_on_ext4);
    let steps = || {
        // Once all data is written, the first sync commits the metadata of every file.
        files
            .iter()
            .try_for_each(|it| large::write_back(&it.file, true))?;
        match file_system {
            Some(any) => syncfs(any)?,
            None => concurrently(files, |it| it.file.sync_data())?,
        }
        files
            .iter()
            .try_for_each(|it| fs::rename(&it.temporary, &it.path))?;
        match file_system {
            Some(any) => Ok(syncfs(any)?),
            None => concurrently(&Vec::from_iter(directories), |it| {
                File::open(it)?.sync_all()
            }),
        }
    };
    steps().inspect_err(|_| {
        files
            .iter()
            .for_each(|it| drop(fs::remove_file(&it.temporary)))
    })?;
    for file in files.iter().filter(|it| !it.stays_cached) {
        super::entry::evict(&file.path);
    }
    durable.extend(new.into_iter().map(Path::to_owned));
    Ok(())
}

/// Runs the syncs at the same time, so that the kernel merges their flushes of the disk's cache.
fn concurrently<T: Sync>(all: &[T], sync: impl Fn(&T) -> io::Result<()> + Sync) -> io::Result<()> {
    let Some((first, others)) = all.split_first() else {
        return Ok(());
    };
    thread::scope(|scope| {
        let spawn = |it| {
            let (sync, builder) = (&sync, thread::Builder::new());
            let builder = builder.stack_size(SYNC_STACK_BYTES);
            builder
                .spawn_scoped(scope, move || sync(it))
                .map_err(|_| it)
        };
        let threads = Vec::from_iter(others.iter().map(spawn));
        sync(first)?;
        threads.into_iter().try_for_each(|thread| match thread {
            Ok(thread) => thread.join().expect("a sync does not panic"),
            Err(unstarted) => sync(unstarted),
        })
    })
}

/// Converts the failure of a file. Its record was not committed, so the write is refused.
fn refusal(error: io::Error) -> StoreError {
    StoreError::ReadOnly(format!(
        "cannot write a block of a file ({error}); check the disk"
    ))
}
