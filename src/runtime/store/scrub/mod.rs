//! Runs the steps of a scrub, which the board schedules (`proto/board/integrity/scrub.rs`).
//!
//! Files are read past the page cache. A damaged block is dropped, so that repair replaces it.
//! Damage to the database restarts the board for a `salvage`. Each step has a thread of its own,
//! so that no client waits for it and an idle board has none.

mod kept;
mod takeover;

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use fjall::Readable;
use tokio::sync::mpsc::UnboundedSender;

use super::block_writer::Job;
use super::db::Db;
use super::entry::evict;
use super::large::{self, ReadError};
use super::space::{FreeSpaceLevels, Space};
use super::{Shared, StoreReply, THREAD_STACK_BYTES, format, journal, manifest, names, salvage};
use roundel_base::integrity::{Probe, ScrubStep};
use roundel_base::item::{Item, Key};
use roundel_base::object::key;
use roundel_base::store::{Change, LoadId, Loaded, StoreError};
use roundel_base::sync::read_lock;
use roundel_base::tree::Tree;

/// Blocks of one step.
const STEP_BLOCKS: usize = 16;
/// Delay before a failed check is repeated. The database may have been changing the file.
const RECHECK_DELAY: Duration = Duration::from_millis(500);
/// How often, and at what interval, a step checks whether its drop of a block is committed.
const DROP_POLLS: (u32, Duration) = (1_000, Duration::from_millis(10));

/// The next step, and the bytes that were verified.
type Progress = (Option<ScrubStep>, u64);

/// Everything that a step needs.
#[derive(Clone)]
pub(super) struct Scrubber {
    pub path: PathBuf,
    pub levels: FreeSpaceLevels,
    pub shared: Arc<Shared>,
    pub replies: UnboundedSender<StoreReply>,
}

impl Scrubber {
    /// Starts a step, and returns at once.
    pub fn start(&self, id: LoadId, step: ScrubStep) {
        let scrubber = self.clone();
        let builder = thread::Builder::new().name("store scrub".to_owned());
        let work = move || scrubber.reply(id, scrubber.run(step));
        if let Err(error) = builder.stack_size(THREAD_STACK_BYTES).spawn(work) {
            self.reply(id, Err(error));
        }
    }

    fn reply(&self, id: LoadId, result: io::Result<Loaded>) {
        let result = result.map_err(|error| StoreError::Corrupt(error.to_string()));
        // The driver may have stopped first.
        let _ = self.replies.send(StoreReply::Loaded(id, result));
    }

    fn run(&self, step: ScrubStep) -> io::Result<Loaded> {
        let db = read_lock(&self.shared.db);
        let db = db.as_ref().ok_or(io::ErrorKind::Interrupted)?;
        let (next, bytes) = match step {
            ScrubStep::Records => {
                self.require(db, "the hash tree", || {
                    self.matches_tree(db).unwrap_or(false)
                })?;
                (Some(ScrubStep::Database(String::new())), 0)
            }
            ScrubStep::Database(after) => self.verify_next_file(db, &after)?,
            ScrubStep::Blocks(after) => self.verify_blocks(db, &after)?,
            ScrubStep::DumpNames => {
                let mut space = Space::new(self.path.clone(), self.levels);
                names::dump(db, &self.path, &mut space, &|| self.check_open())?;
                (None, 0)
            }
            ScrubStep::DeleteDamaged => {
                salvage::remove_damaged(&self.path);
                (None, 0)
            }
            ScrubStep::KeptBlocks(separates) => (
                None,
                self.sort_kept(db, separates).map_err(io::Error::other)?,
            ),
            ScrubStep::Takeover(step) => return self.take_over(db, step).map_err(io::Error::other),
        };
        Ok(Loaded::Scrubbed { next, bytes })
    }

    /// Returns the change that stores the block in a file, unless that is damaged.
    fn link_block(&self, key: Key, file: &Path) -> io::Result<Option<Change>> {
        let Ok(record) = large::read_file(file, &key) else {
            return Ok(None);
        };
        let item = Item { key, record };
        if large::value_of(&item).is_some() {
            large::link(file, &large::path(&self.path, &item.key))?;
        }
        Ok(Some(Change::Merge(item)))
    }

    /// Commits blocks that have moved in or out, once their files are durable, and waits for that.
    fn commit_moves(&self, db: &Db, mut changes: Vec<Change>) -> io::Result<()> {
        if !changes.is_empty() {
            nix::unistd::syncfs(File::open(&self.path)?)?;
        }
        let has = |key: &Key| db.items.contains_key(key.to_bytes()).ok();
        for poll in 0..DROP_POLLS.0 {
            changes.retain(|change| match change {
                Change::Merge(item) => has(&item.key) != Some(true),
                Change::Drop { key, .. } => has(key) != Some(false),
                _ => false,
            });
            if changes.is_empty() {
                return Ok(());
            }
            // A busy committer refuses them.
            for change in changes.iter().filter(|_| poll % 100 == 0) {
                self.shared.blocks.send(Job::Moved(change.clone()));
            }
            self.check_open()?;
            thread::sleep(DROP_POLLS.1);
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Fails if the committer waits to close the database.
    fn check_open(&self) -> io::Result<()> {
        match self.shared.is_closing.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::Interrupted.into()),
            false => Ok(()),
        }
    }

    /// Requests a salvage if a check of the database fails twice.
    fn require(&self, db: &Db, what: &str, is_valid: impl Fn() -> bool) -> io::Result<()> {
        if is_valid() {
            return Ok(());
        }
        thread::sleep(RECHECK_DELAY);
        if is_valid() {
            return Ok(());
        }
        self.check_open()?;
        // What a damaged journal has lost is still in memory.
        let _ = db.flush();
        let reason = format!("{what} does not match its checksum");
        self.shared.report_corrupt(&what, &"wrong checksum");
        if let Some(restart) = salvage::request(&self.path, &reason) {
            let _ = self.replies.send(StoreReply::Opened(Err(restart)));
        }
        Err(io::Error::other(reason))
    }

    /// Returns whether the stored hash tree describes the records. If it does not, anti-entropy
    /// would never notice the missing ones.
    fn matches_tree(&self, db: &Db) -> fjall::Result<bool> {
        let snapshot = db.snapshot();
        let (stored, mut scanned) = (db.tree_in(&snapshot)?, Tree::default());
        for guard in snapshot.iter(&db.items) {
            self.check_open()?;
            let (name, bytes) = guard.into_inner()?;
            if let (Some(key), Ok(head)) = (Key::from_bytes(&name), format::decode_head(&bytes)) {
                scanned.replace(&key, None, Some(head.version));
            }
        }
        Ok(stored == scanned)
    }

    /// Verifies the next journal, list of tables, or table.
    fn verify_next_file(&self, db: &Db, after: &str) -> io::Result<Progress> {
        let root = self.path.join("db");
        let mut paths = journal::list(&root)?;
        for keyspace in manifest::keyspaces(&root)? {
            let tables = manifest::listed_tables(&keyspace).unwrap_or_default();
            paths.extend(tables.into_iter().map(|(path, _)| path).chain([keyspace]));
        }
        let names = paths
            .iter()
            .filter_map(|it| it.strip_prefix(&root).ok()?.to_str());
        let Some(name) = names.filter(|name| *name > after).min() else {
            return Ok((Some(ScrubStep::Blocks(key::before(key::BLOCKS))), 0));
        };
        let path = root.join(name);
        let is_journal = name.ends_with(".jnl");
        self.require(db, name, || {
            evict(&path);
            match is_journal {
                true => journal::is_intact(&path),
                false if path.is_dir() => manifest::listed_tables(&path).is_some(),
                false => is_table_intact(&path),
            }
        })?;
        let bytes = path.metadata().map_or(0, |it| super::db::bytes_of(&it));
        Ok((Some(ScrubStep::Database(name.to_owned())), bytes))
    }

    fn verify_blocks(&self, db: &Db, after: &Key) -> io::Result<Progress> {
        let (mut last, mut bytes) = (None, 0);
        let range = (Bound::Excluded(after.to_bytes()), Bound::Unbounded);
        for guard in db.items.range(range).take(STEP_BLOCKS) {
            let (name, record) = guard.into_inner().map_err(io::Error::other)?;
            let Some(block) = Key::from_bytes(&name).filter(key::is_block) else {
                continue;
            };
            if let Some(head) = format::decode_head(&record).ok().filter(|it| it.is_large) {
                bytes += head.size as u64;
                self.verify_block(db, &block, head)?;
            }
            last = Some(block);
        }
        Ok((last.map(ScrubStep::Blocks), bytes))
    }

    /// Verifies a block. If it is damaged, returns once it is dropped or replaced.
    fn verify_block(&self, db: &Db, block: &Key, head: format::Head) -> io::Result<()> {
        let path = large::path(&self.path, block);
        let read = || {
            evict(&path);
            large::read(&self.path, block).map(drop)
        };
        let is_stored = || db.items.contains_key(block.to_bytes()).unwrap_or(true);
        let mut result = read();
        if let Err(ReadError::Io(_)) = result {
            // A disk that has failed as a whole says nothing about this block.
            thread::sleep(RECHECK_DELAY);
            self.shared
                .prober
                .run(Probe::Write)
                .map_err(io::Error::other)?;
            result = read();
        }
        evict(&path);
        match result {
            Err(ReadError::Io(error)) if !crate::datadir::is_storage_failure(&error) => {
                return Err(error);
            }
            Err(error) if is_stored() => {
                if let ReadError::Io(_) = error {
                    // The link outlives the replacement, so the bad sector is not reused.
                    let _ = std::fs::hard_link(&path, path.with_extension("bad"));
                }
                self.shared.report_bad_block(block, &error);
            }
            _ => return Ok(()),
        }
        let dropped = self.shared.blocks_dropped.load(Ordering::Acquire);
        self.shared
            .blocks
            .send(Job::Damaged(block.clone(), head.version));
        for _ in 0..DROP_POLLS.0 {
            thread::sleep(DROP_POLLS.1);
            self.check_open()?;
            if self.shared.blocks_dropped.load(Ordering::Acquire) != dropped {
                return Ok(());
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// Returns whether a table matches the checksum on its list, or is no longer listed.
fn is_table_intact(path: &Path) -> bool {
    let found = File::open(path)
        .and_then(|mut it| manifest::checksum(&mut it))
        .ok();
    let listed = path.ancestors().nth(2).and_then(manifest::listed_tables);
    let mut listed = listed.into_iter().flatten();
    listed.all(|(other, checksum)| other != path || found == Some(checksum))
}
