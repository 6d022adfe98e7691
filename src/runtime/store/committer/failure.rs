//! What the committer does when a commit or a probe fails: it reopens the database, stops accepting
//! writes, or has the board restart.

use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::{Duration, Instant};

use super::Committer;
use crate::store::block_writer::Job;
use crate::store::db::{self, Db, OpenError};
use crate::store::space::Kind;
use crate::store::{State, StoreReply, format, journal, large, salvage};
use roundel_base::integrity::{DiskEvent, Probe};
use roundel_base::sync::{lock, read_lock};

/// Maximum number of attempts to reopen the database after one failure.
const REOPENINGS_MAX: u32 = 3;
/// Delay between those attempts.
const REOPENING_PAUSE: Duration = Duration::from_millis(100);
/// Minimum interval at which a store that stopped on a full disk checks for free space.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the store's directory is checked.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before a failed probe is repeated. Meanwhile the board tells its ring.
const REPROBE_DELAY: Duration = Duration::from_secs(1);

impl Committer {
    /// Checks the disk if that is due. After two failed probes, the board restarts without it.
    pub(super) fn watch_disk(&mut self, now: Instant) {
        if self.next_watch.is_none_or(|at| now < at) {
            return;
        }
        self.next_watch = Some(now + WATCH_INTERVAL);
        // The allocator would keep the buffers of a transfer until it is busy again.
        crate::allocator::give_back_pages();
        self.resume_if_space();
        let (prober, state) = (&self.shared.prober, self.shared.status().state);
        if prober.run(Probe::Space).is_ok() && state == State::Open {
            if self.space.admit(Kind::Put).is_ok() {
                // After an error the database refuses the next commit, which reports it.
                let _ = read_lock(&self.shared.db).as_ref().map(Db::trim_metas);
            }
            let free_bytes = self.space.free_bytes().unwrap_or(0);
            self.compactor.check(&self.shared, free_bytes);
            if *self.shared.is_raised.borrow() && self.may_have_lost_blocks() {
                self.shared.blocks.send(Job::Start);
            }
            return;
        }
        let Err(reason) = prober.run(Probe::Write) else {
            return;
        };
        self.reply(StoreReply::Disk(DiskEvent::Failed(reason)));
        // The only replica is more useful read-only than not at all.
        let is_only = read_lock(&self.shared.db)
            .as_ref()
            .is_some_and(|it| !it.has_others());
        if is_only && prober.test(Probe::Read).is_ok() {
            return;
        }
        thread::sleep(REPROBE_DELAY);
        if let Err(reason) = prober.run(Probe::Write) {
            let path = self.path.clone();
            self.request_restart(OpenError::DiskFailed { path, reason });
        }
    }

    /// Returns whether the sample file or a directory of blocks has vanished. If the store itself
    /// has freed the sample, that costs one sweep.
    fn may_have_lost_blocks(&mut self) -> bool {
        let links = self
            .path
            .join(large::DIRECTORY)
            .metadata()
            .map_or(0, |it| it.nlink());
        let sample = lock(&self.shared.sample_file).clone();
        let is_gone = sample.is_some_and(|it| !it.exists());
        lock(&self.shared.sample_file).take_if(|_| is_gone);
        links < std::mem::replace(&mut self.directory_links, links).max(1) || is_gone
    }

    pub(super) fn degrade(&self, error: &fjall::Error) {
        let mut status = self.shared.status();
        status.degraded = true;
        status.reason = format!("a commit failed ({error}); reopening the store");
    }

    /// Recovers from a failed commit: closes and reopens the database. Writes resume if this was
    /// the first failure in a row and a probe becomes durable.
    pub(super) fn recover(&mut self, error: &fjall::Error) {
        self.failures_in_a_row += 1;
        self.space.invalidate();
        let full = db::is_full(error) || self.space.admit(Kind::Remove).is_err();
        tracing::warn!(%error, full, "a commit failed; reopening the store");
        self.set_db(None);
        // A full disk refuses the write itself, and has no room for a copy.
        let is_rewritten = full || journal::rewrite_newest(&self.path.join("db")).is_ok();
        let reopened = self.reopen();
        let reopened = match (reopened, error) {
            // Background work of the database failed, perhaps the compaction of an unreadable
            // table.
            (Ok(()), fjall::Error::Poisoned) if !full => self.check_tables(),
            (reopened, _) => reopened,
        };
        if let Err(error) = reopened {
            if error.needs_restart() {
                return self.request_restart(error);
            }
            self.stopped_full = full.then(Instant::now);
            let advice = "check the storage (`dmesg`) and restart this board";
            self.stop(
                State::Closed,
                format!("cannot reopen the store: {error}; {advice}"),
            );
            return;
        }
        if self.failures_in_a_row < 2 && is_rewritten && self.probe().is_ok() {
            return;
        }
        self.stopped_full = full.then(Instant::now);
        let reason = match full {
            true => format!("the disk is full ({error}); free some space"),
            false => format!(
                "commits keep failing ({error}); the store's device may be loose or worn out"
            ),
        };
        // A failed probe poisons the database, but reads still work.
        self.stop(State::ReadOnly, reason);
    }

    /// Closes the store and asks the board to restart, which is the only way to continue.
    fn request_restart(&mut self, error: OpenError) {
        self.set_db(None);
        (self.stopped_full, self.next_watch) = (None, None);
        self.stop(State::Closed, error.to_string());
        self.reply(StoreReply::Opened(Err(error)));
    }

    /// Reads the whole store. An error requests a restart, during which the store is salvaged.
    fn check_tables(&self) -> Result<(), OpenError> {
        let db = read_lock(&self.shared.db);
        let unreadable = db.as_ref().and_then(Db::find_unreadable);
        match unreadable.and_then(|error| salvage::request(&self.path, &error)) {
            Some(end) => Err(end),
            None => Ok(()),
        }
    }

    fn reopen(&mut self) -> Result<(), OpenError> {
        self.shared.status().reopened += 1;
        let mut attempts = 1;
        loop {
            match self.open() {
                Ok(_) if self.rolled_back => {
                    self.set_db(None);
                    return Err(OpenError::FellBack(self.path.clone()));
                }
                Ok(_) => return Ok(()),
                Err(error) if attempts == REOPENINGS_MAX => return Err(error),
                Err(_) => attempts += 1,
            }
            thread::sleep(REOPENING_PAUSE);
        }
    }

    /// Reopens a store that stopped on a full disk, once there is room again.
    pub(super) fn resume_if_space(&mut self) {
        if self
            .stopped_full
            .is_none_or(|at| at.elapsed() < SPACE_CHECK_INTERVAL)
        {
            return;
        }
        self.stopped_full = Some(Instant::now());
        self.space.invalidate();
        if self.space.admit(Kind::Remove).is_err() {
            return;
        }
        self.set_db(None);
        let reopened = self.reopen();
        if let Err(error) = reopened {
            if error.needs_restart() {
                self.request_restart(error);
            }
        } else if self.probe().is_ok() {
            self.stopped_full = None;
            self.failures_in_a_row = 0;
            let mut status = self.shared.status();
            status.state = State::Open;
            "the disk was full; the store has been reopened".clone_into(&mut status.reason);
        }
    }

    /// Makes a few bytes durable.
    fn probe(&self) -> fjall::Result<()> {
        let db = read_lock(&self.shared.db);
        let db = db
            .as_ref()
            .expect("a store that was just opened has a database");
        let mut batch = db.batch();
        batch.insert(&db.metas, format::PROBE, [1]);
        batch.commit()
    }
}
