//! The writer thread: opens the database, commits groups of batches with one fsync each, and
//! recovers the store after a failed commit (`failure`).
//!
//! `gathering` collects a group, `group` computes its effect, and `space` decides how full the
//! disk may be.

mod failure;
mod gathering;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc::UnboundedSender;

use roundel_base::integrity::META_PREVIOUS;
use roundel_base::item::Item;
use roundel_base::object::history::is_history_key;
use roundel_base::reading::is_reading_key;
use roundel_base::store::{
    Batch, Change, META_HISTORY, META_OTHERS, META_RAISED, META_READINGS, Outcome, StoreError,
    StoreId,
};
use roundel_base::sync::{lock, read_lock, write_lock};
use roundel_base::version::Stamp;

use self::gathering::Expected;
use super::block_writer::{INTERNAL, Job, MOVED};
use super::compaction::Compactor;
use super::db::{Db, OpenError, PREVIOUS};
use super::format::{self, Counts};
use super::group::{self, Group, GroupChange};
use super::marker::Markers;
use super::space::{Kind, Space};
use super::{Opened, Options, Shared, State, StoreReply, committed, salvage, start};

/// Minimum interval between measurements of disk usage, which visit every file of the store.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);

/// Commits batches until the handle is dropped.
pub(super) struct Committer {
    path: PathBuf,
    keep_format: bool,
    space: Space,
    markers: Markers,
    compactor: Compactor,
    shared: Arc<Shared>,
    queue: mpsc::Receiver<(StoreId, Batch)>,
    replies: UnboundedSender<StoreReply>,
    /// The estimate for the next group, taken from the last one.
    expected: Expected,
    /// A batch that did not fit into the last group.
    carried: Option<(StoreId, Batch)>,
    /// The high-water timestamp, as persisted.
    high_water: Option<Stamp>,
    failures_in_a_row: u32,
    /// Set if the store stopped on a full disk: the time of the last check for free space.
    stopped_full: Option<Instant>,
    measured: Option<Instant>,
    /// Something was written since the last measurement, or that found the disk nearly full.
    measure_due: bool,
    /// The journal was found damaged when the database was last opened.
    rolled_back: bool,
    /// The `used` marker, which records that items were stored here, has been written.
    marked_used: bool,
    /// The time of the next check of the disk; `None` unless the store has opened.
    next_watch: Option<Instant>,
    /// The link count of the directory of the blocks at the last check: one for each subdirectory.
    directory_links: u64,
    /// The sequence number in the file `committed`.
    recorded: Option<u64>,
    /// The bytes of files when that number was last put into a name.
    named_at: Option<i64>,
}

impl Committer {
    pub fn new(
        path: &Path,
        options: Options,
        shared: Arc<Shared>,
        queue: mpsc::Receiver<(StoreId, Batch)>,
        replies: &UnboundedSender<StoreReply>,
    ) -> Self {
        Committer {
            path: path.to_owned(),
            keep_format: options.keep_format,
            space: Space::new(path.to_owned(), options.free_space),
            markers: Markers::beside(path),
            compactor: Compactor::default(),
            shared,
            queue,
            replies: replies.clone(),
            expected: Expected::default(),
            carried: None,
            high_water: None,
            failures_in_a_row: 0,
            stopped_full: None,
            measured: None,
            measure_due: false,
            rolled_back: false,
            marked_used: false,
            directory_links: 0,
            next_watch: None,
            recorded: None,
            named_at: None,
        }
    }

    pub fn run(mut self) {
        match self.open() {
            Ok(mut opened) => {
                self.markers.on_opened(&mut opened.metas);
                self.shared.prober.attach(&self.path);
                self.next_watch = Some(Instant::now());
                self.space.allocate_reserve();
                self.measure();
                self.shared.status().state = State::Open;
                self.reply(StoreReply::Opened(Ok(opened)));
            }
            Err(error) => {
                self.stop(State::Closed, error.to_string());
                self.reply(StoreReply::Opened(Err(error)));
            }
        }
        // The reader starts serving loads only now.
        self.shared.opening_ended();
        if *self.shared.is_raised.borrow() {
            self.shared.blocks.send(Job::Start);
        }
        while let Some(batches) = self.next_batches() {
            let jobs = batches
                .iter()
                .flat_map(|(id, batch)| Job::after(*id, batch));
            let jobs: Vec<Job> = jobs.collect();
            let drops = jobs.iter().filter(|job| job.follows_drop()).count();
            let in_progress = &self.shared.drops_in_progress;
            in_progress.fetch_add(drops, Ordering::SeqCst);
            let is_certain = self.commit(batches);
            for mut job in jobs {
                if let Job::Committed { may_unlink, .. } = &mut job {
                    *may_unlink &= is_certain;
                }
                self.shared.blocks.send(job);
            }
        }
        (self.recorded, self.named_at) = (None, None);
        self.record_committed();
        self.set_db(None);
    }

    /// Waits for a batch. Meanwhile measures disk usage and checks the disk when those are due.
    fn next_batch(&mut self) -> Option<(StoreId, Batch)> {
        loop {
            let now = Instant::now();
            self.watch_disk(now);
            let measure = self.measured.map_or(now, |at| at + MEASURE_INTERVAL);
            let times = [self.measure_due.then_some(measure), self.next_watch];
            let Some(until) = times.into_iter().flatten().min() else {
                return Some(self.dequeue(self.queue.recv().ok()?));
            };
            match self
                .queue
                .recv_timeout(until.saturating_duration_since(now))
            {
                Ok(batch) => return Some(self.dequeue(batch)),
                Err(mpsc::RecvTimeoutError::Timeout) if self.measure_due => self.measure(),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    fn dequeue(&self, batch: (StoreId, Batch)) -> (StoreId, Batch) {
        let (_, bytes) = group::size(&batch.1);
        self.shared.commits_waiting.release(bytes);
        batch
    }

    /// Commits a group and answers every batch, most of them after one fsync. Returns false if the
    /// outcome is unknown.
    fn commit(&mut self, batches: Vec<(StoreId, Batch)>) -> bool {
        self.resume_if_space();
        let mut admitted = Vec::with_capacity(batches.len());
        for (id, batch) in batches {
            let kind = match group::kind(&batch) {
                // Its former place is about to be freed.
                Kind::Block if id == MOVED => Kind::Put,
                kind => kind,
            };
            match self
                .writable()
                .and_then(|()| self.admit(kind))
                .and_then(|()| self.check_format(&batch))
            {
                Ok(()) => admitted.push((id, batch)),
                Err(error) => {
                    // Another program may have filled the disk.
                    self.measure_due |= matches!(error, StoreError::Full { .. });
                    self.reply(StoreReply::Stored(id, Err(error)));
                }
            }
        }
        if admitted.is_empty() {
            return true;
        }
        let (count, began) = (admitted.len(), Instant::now());
        let (answers, change, failure) = self.write(admitted);
        self.expected = Expected::after(count, began.elapsed());
        let is_certain = failure.is_none();
        self.finish_group(answers, change, failure);
        is_certain
    }

    /// Checks that there is room. Damaged databases make room for puts, but not for files.
    fn admit(&mut self, kind: Kind) -> Result<(), StoreError> {
        let is_rebuilt = |path: &Path| !path.join(salvage::UNREADABLE).exists();
        match self.space.admit(kind) {
            Err(StoreError::Full { .. })
                if kind != Kind::Block
                    && is_rebuilt(&self.path)
                    && salvage::remove_damaged(&self.path) =>
            {
                self.space.admit(kind)
            }
            admitted => admitted,
        }
    }

    /// Raises the store if the batch asks for that, and refuses own keys before.
    fn check_format(&self, batch: &Batch) -> Result<(), StoreError> {
        let (is_raised, has_history) = (&self.shared.is_raised, &self.shared.has_history);
        let failed = |error: OpenError| StoreError::ReadOnly(error.to_string());
        for change in &batch.changes {
            match change {
                _ if self.shared.has_readings.load(Ordering::Relaxed) => break,
                Change::Meta { name, .. } if *name == META_READINGS => {
                    start::raise_for_readings(&self.path).map_err(failed)?;
                    self.shared.has_readings.store(true, Ordering::Relaxed);
                }
                Change::Merge(Item { key, .. }) if is_reading_key(key) => {
                    let reason = "its format has not been upgraded for the history of keys yet";
                    return Err(StoreError::ReadOnly(reason.to_owned()));
                }
                _ if has_history.load(Ordering::Relaxed) => {}
                Change::Meta { name, .. } if *name == META_RAISED && !*is_raised.borrow() => {
                    start::raise(&self.path).map_err(failed)?;
                    is_raised.send_replace(true);
                }
                Change::Meta { name, .. } if *name == META_HISTORY => {
                    start::raise_for_history(&self.path).map_err(failed)?;
                    has_history.store(true, Ordering::Relaxed);
                }
                Change::Merge(Item { key, .. })
                    if key.is_own() && (!*is_raised.borrow() || is_history_key(key)) =>
                {
                    let reason = "its format has not been upgraded for files yet";
                    return Err(StoreError::ReadOnly(reason.to_owned()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Computes a group and makes it durable.
    fn write(
        &self,
        batches: Vec<(StoreId, Batch)>,
    ) -> (Vec<BatchReply>, GroupChange, Option<fjall::Error>) {
        let db = read_lock(&self.shared.db);
        let db = db.as_ref().expect("a writable store has a database");
        let mut group = Group::new(db, &self.shared, self.high_water);
        let mut answers = Vec::with_capacity(batches.len());
        for (id, batch) in batches {
            answers.push((id, group.add(batch)));
        }
        let failure = group.write().err();
        let change = group.change;
        let failure = failure.or_else(|| {
            let lost = change.tree_lost.then(|| self.rebuild_tree(db).err());
            lost.flatten()
        });
        (answers, change, failure)
    }

    /// Rebuilds the hash tree from the readable records.
    fn rebuild_tree(&self, db: &Db) -> fjall::Result<()> {
        let tree = db.scan_tree();
        db.write_tree(&tree)?;
        *self.shared.tree() = tree;
        self.shared.unreadable.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Applies the result of a group's commit and answers its batches.
    fn finish_group(
        &mut self,
        answers: Vec<BatchReply>,
        change: GroupChange,
        failure: Option<fjall::Error>,
    ) {
        if let Some(error) = failure {
            let text = error.to_string();
            // Update the status first, so that a client that sees the failure also sees the
            // degraded state.
            self.degrade(&error);
            for (id, _) in answers {
                let unknown = Err(StoreError::Indeterminate(text.clone()));
                self.reply(StoreReply::Stored(id, unknown));
            }
            self.recover(&error);
            return;
        }
        self.high_water = change.high_water;
        let mut cache = lock(&self.shared.cache);
        for (key, record, digest) in &change.records {
            cache.update(key, record.as_deref(), *digest);
        }
        drop(cache);
        if !change.tree_lost {
            let mut tree = self.shared.tree();
            for (sum, digest) in &change.sums {
                tree.set_sum(*sum, *digest);
            }
        }
        if change.dirty {
            self.failures_in_a_row = 0;
            self.space.record_written(change.bytes);
            self.compactor.removed_bytes += change.removed_bytes;
        }
        let mut counts = *lock(&self.shared.counts);
        counts.add(change.counts, 1);
        self.shared.set_counts(counts);
        let mut status = self.shared.status();
        status.batches += answers.iter().filter(|(_, answer)| answer.is_ok()).count() as u64;
        if change.dirty {
            status.groups += 1;
            status.degraded = false;
            status.reason.clear();
        }
        drop(status);
        if let Some(has_replicas) = change.others {
            self.mark_others(has_replicas);
        }
        for (name, value) in &change.marked {
            self.markers.on_stored(name, value.as_deref());
        }
        for (id, answer) in answers {
            self.reply(StoreReply::Stored(id, answer));
        }
        if change.bytes > 0 && !self.marked_used {
            let db = read_lock(&self.shared.db);
            let marked = db.as_ref().is_some_and(|it| it.mark_used().is_ok());
            drop(db);
            self.marked_used = marked;
        }
        if change.dirty {
            self.measure();
        }
    }

    /// Records whether other boards hold replicas. The marker is a separate file, which changes
    /// only when the first other board joins and the last one leaves.
    fn mark_others(&self, has_replicas: bool) {
        let db = read_lock(&self.shared.db);
        let marked = db.as_ref().map(|it| it.mark_others(has_replicas));
        if let Some(Err(error)) = marked {
            tracing::warn!(%error, "cannot record whether other boards store replicas");
        }
    }

    fn writable(&self) -> Result<(), StoreError> {
        let status = self.shared.status();
        match status.state {
            State::Open => Ok(()),
            State::ReadOnly => Err(StoreError::ReadOnly(status.reason.clone())),
            State::Starting | State::Closed => Err(StoreError::Closed(status.reason.clone())),
        }
    }

    /// Opens the database, salvaging it first if the store's internal metas are unreadable.
    fn open(&mut self) -> Result<Opened, OpenError> {
        match self.try_open() {
            Err(OpenError::Damaged { source, .. })
                if salvage::request(&self.path, &source).is_some() =>
            {
                self.try_open()
            }
            opened => opened,
        }
    }

    /// Opens the database and reads the metas and the store's internal state.
    fn try_open(&mut self) -> Result<Opened, OpenError> {
        let db = start::open(&self.path, self.keep_format)?;
        self.rolled_back = db.is_newly_damaged;
        self.shared.is_raised.send_replace(db.is_raised);
        self.shared
            .has_history
            .store(db.has_history, Ordering::Relaxed);
        (self.shared.has_readings).store(db.has_readings, Ordering::Relaxed);
        let damaged = |source| OpenError::Damaged {
            path: self.path.clone(),
            source,
        };
        let mut metas = Vec::new();
        let before_aside = db.metas.range(..format::ASIDE_PREFIX);
        for guard in before_aside.chain(db.metas.range(format::ASIDE_END..)) {
            let (name, value) = guard.into_inner().map_err(damaged)?;
            let name = String::from_utf8_lossy(&name).into_owned();
            if !name.starts_with(format::INTERNAL_PREFIX) {
                metas.push((name, Bytes::copy_from_slice(&value)));
            }
        }
        for (format, is_reached) in [
            (META_RAISED, db.is_raised),
            (META_HISTORY, db.has_history),
            (META_READINGS, db.has_readings),
        ] {
            metas.retain(|(name, _)| name != format);
            metas.extend(is_reached.then(|| (format.to_owned(), Bytes::new())));
        }
        if self.path.join(PREVIOUS).is_dir() {
            metas.push((META_PREVIOUS.to_owned(), Bytes::new()));
        }
        if db.has_others() {
            metas.push((META_OTHERS.to_owned(), Bytes::new()));
        }
        let meta = db.meta(format::HIGH_WATER).map_err(damaged)?;
        let high_water = meta.and_then(|bytes| format::decode_u64(&bytes)).map(Stamp);
        let meta = db.meta(format::COUNTS).map_err(damaged)?;
        let counts = meta.and_then(|bytes| Counts::decode(&bytes));
        self.shared.set_counts(counts.unwrap_or_else(|| db.count()));
        self.shared.status().damaged |= self.rolled_back;
        let tree = db.consistent_tree(self.space.admit(Kind::Put).is_ok());
        *self.shared.tree() = tree.map_err(damaged)?;
        self.high_water = high_water;
        self.set_db(Some(db));
        Ok(Opened { metas, high_water })
    }

    fn stop(&self, state: State, reason: String) {
        tracing::warn!(state = state.as_str(), %reason, "the store no longer accepts writes");
        let mut status = self.shared.status();
        status.state = state;
        status.reason = reason;
    }

    /// Installs a database, or closes the current one once no load is using it.
    fn set_db(&self, db: Option<Db>) {
        self.shared
            .is_closing
            .store(db.is_none(), Ordering::Relaxed);
        let mut slot = write_lock(&self.shared.db);
        lock(&self.shared.cache).clear();
        *slot = db;
    }

    /// Updates the file `committed`. Only a successful group of this run proves durability.
    fn record_committed(&mut self) {
        let status = self.shared.status();
        let is_durable = status.groups > 0 && !status.degraded;
        drop(status);
        let last = read_lock(&self.shared.db).as_ref().and_then(Db::last_seqno);
        if let Some(number) = last.filter(|_| is_durable && last != self.recorded) {
            self.recorded = committed::write(&self.path, number).ok().and(last);
            let file_bytes = Some(lock(&self.shared.counts).file_bytes);
            if self.named_at != file_bytes && committed::rename(&self.path, number).is_ok() {
                self.named_at = file_bytes;
            }
        }
    }

    /// Brings the byte counts of the status up to date.
    fn measure(&mut self) {
        if self.recorded.is_none() {
            // The first group also proves the last writes of the previous run durable.
            self.record_committed();
        }
        if self
            .measured
            .is_some_and(|at| at.elapsed() < MEASURE_INTERVAL)
        {
            self.measure_due = true;
            return;
        }
        self.measured = Some(Instant::now());
        self.record_committed();
        let db = read_lock(&self.shared.db);
        let [.., large_bytes] = lock(&self.shared.counts).totals();
        let disk_bytes = db.as_ref().map_or(0, Db::disk_bytes) + large_bytes;
        drop(db);
        let free_bytes = self.space.free_bytes().unwrap_or(0);
        let put_bytes_min = self.space.put_bytes_min().unwrap_or(0);
        // The problem must disappear when the owner frees space, even if nothing is written.
        self.measure_due = free_bytes < put_bytes_min;
        let mut status = self.shared.status();
        (status.disk_bytes, status.free_bytes) = (disk_bytes, free_bytes);
        status.put_bytes_min = put_bytes_min;
    }

    fn reply(&self, reply: StoreReply) {
        if !matches!(reply, StoreReply::Stored(INTERNAL | MOVED, _)) {
            // The driver may have stopped first.
            let _ = self.replies.send(reply);
        }
    }
}

/// The reply to a batch, held back until the fsync has completed.
type BatchReply = (StoreId, Result<Vec<Outcome>, StoreError>);
