//! The sweep over the files of large blocks, at the start and then daily. It takes one step at a
//! time, while no block is being written.
//!
//! - A temporary file that a power cut left is removed.
//! - A valid file without a record is taken in again. A damaged database may have lost the record;
//!   if the block is unused, a later freeing cycle drops it.
//! - A record whose file is missing is dropped, so that anti-entropy replaces it.
//!
//! The sweep compares the names in each directory with the records of its key range, and opens only
//! the files on which they disagree. `scrub` verifies the content.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, ReadDir};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roundel_base::item::{Item, Key};
use roundel_base::object::key;
use roundel_base::store::Change;
use roundel_base::sync::{lock, read_lock};

use super::Shared;
use super::format::{self, Head};
use super::large::{self, ReadError};

/// Interval between daily sweeps.
const INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Pause after a step that read a file, so that clients keep most of the disk.
const READ_PAUSE: Duration = Duration::from_millis(20);
/// The sweep pauses while this many blocks wait for their commit.
const PENDING_MAX: usize = 8;
/// Names or records of one step.
const STEP_NAMES: usize = 256;

/// What refers to the files: the database, and the commits in progress.
pub(super) struct Inventory {
    pub(super) path: PathBuf,
    pub(super) shared: Arc<Shared>,
    /// The number of commits in progress that store each block.
    pub(super) pending: BTreeMap<Key, usize>,
}

impl Inventory {
    /// Makes a block's file the one that the committer watches, unless it has one.
    pub(super) fn offer_sample(&self, block: &Key) {
        lock(&self.shared.sample_file).get_or_insert_with(|| large::path(&self.path, block));
    }

    /// Returns whether it is certain that no record and no pending commit refers to a block.
    pub(super) fn is_orphan(&self, block: &Key) -> bool {
        let db = read_lock(&self.shared.db);
        let record = db.as_ref().map(|db| db.items.get(block.to_bytes()));
        !self.pending.contains_key(block) && matches!(record, Some(Ok(None)))
    }

    fn is_dropping(&self) -> bool {
        self.shared.drops_in_progress.load(Ordering::SeqCst) > 0
    }
}

/// The steps for each directory, in order.
enum Step {
    Open,
    /// Collects its names.
    List(ReadDir),
    /// Takes out the names of the records after this key.
    Records(Key),
    /// Examines the files that are left.
    Files,
}

/// The position of the sweep.
pub(super) struct Sweep {
    directory: u8,
    step: Step,
    /// The names in the directory that no record has matched yet: some 30,000 at 4 TB.
    names: BTreeSet<String>,
    not_before: Instant,
}

impl Sweep {
    pub(super) fn new() -> Self {
        Sweep {
            directory: 0,
            step: Step::Open,
            names: BTreeSet::new(),
            not_before: Instant::now(),
        }
    }

    /// Returns the time until the next step.
    pub(super) fn pause(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    /// Takes the next step. Returns the change that it calls for.
    pub(super) fn step(&mut self, inventory: &Inventory) -> Option<Change> {
        let name = format!("{:02x}", self.directory);
        let directory = inventory.path.join(large::DIRECTORY).join(&name);
        let prefix = key::before(&format!("{}{name}", key::BLOCKS));
        match &mut self.step {
            _ if inventory.pending.len() >= PENDING_MAX => {
                self.not_before = Instant::now() + READ_PAUSE
            }
            Step::Open => {
                self.step = fs::read_dir(directory).map_or(Step::Records(prefix), Step::List)
            }
            Step::List(entries) => {
                let entries = Vec::from_iter(entries.take(STEP_NAMES).map_while(Result::ok));
                if entries.len() < STEP_NAMES {
                    self.step = Step::Records(prefix);
                }
                let names = entries.iter().map(|it| it.file_name().into_string());
                self.names.extend(names.flatten());
            }
            Step::Records(after) => {
                let records = records_after(inventory, &prefix, after);
                if records.is_empty() {
                    self.step = Step::Files;
                }
                for (block, head) in records {
                    let is_listed = self.names.remove(&block.as_str()[key::BLOCKS.len()..]);
                    self.step = Step::Records(block.clone());
                    if is_listed {
                        inventory.offer_sample(&block);
                    } else if let Some(head) = head.filter(|it| it.is_large) {
                        return self.examine_record(inventory, block, head);
                    }
                }
            }
            // The file of a block that was just dropped has no record either, until it is unlinked.
            Step::Files if !self.names.is_empty() && inventory.is_dropping() => {
                self.not_before = Instant::now() + READ_PAUSE
            }
            Step::Files => match self.names.pop_first() {
                Some(name) => return examine_file(inventory, &directory, &name),
                None => {
                    (self.directory, self.step) = (self.directory.wrapping_add(1), Step::Open);
                    if self.directory == 0 {
                        self.not_before = Instant::now() + INTERVAL;
                    }
                }
            },
        }
        None
    }

    fn examine_record(&mut self, inventory: &Inventory, key: Key, head: Head) -> Option<Change> {
        if large::path(&inventory.path, &key).exists() {
            return None;
        }
        self.not_before = Instant::now() + READ_PAUSE;
        let error = large::read(&inventory.path, &key).err()?;
        inventory.shared.report_bad_block(&key, &error);
        let version = head.version;
        matches!(error, ReadError::Damaged).then_some(Change::Drop { key, version })
    }
}

fn examine_file(inventory: &Inventory, directory: &Path, name: &str) -> Option<Change> {
    let path = directory.join(name);
    if path.extension().is_some_and(|it| it == large::TEMPORARY) {
        // Only this thread writes such files, and none is in use between its groups.
        let _ = fs::remove_file(path);
        return None;
    }
    let key = large::key_of(name).filter(|it| inventory.is_orphan(it))?;
    let record = large::read(&inventory.path, &key).ok()?;
    Some(Change::Merge(Item { key, record }))
}

/// Returns the next blocks that start with `prefix`, each with its head if that is readable.
fn records_after(inventory: &Inventory, prefix: &Key, after: &Key) -> Vec<(Key, Option<Head>)> {
    let db = read_lock(&inventory.shared.db);
    let range = (Bound::Excluded(after.to_bytes()), Bound::Unbounded);
    let records = db.iter().flat_map(|db| db.items.range(range.clone()));
    let records = records.map_while(|guard| guard.into_inner().ok());
    let prefix = prefix.to_bytes();
    let records = records.take_while(|(name, _)| name.starts_with(&prefix));
    let blocks = records.filter_map(|(name, bytes)| {
        let block = Key::from_bytes(&name).filter(key::is_block)?;
        Some((block, format::decode_head(&bytes).ok()))
    });
    blocks.take(STEP_NAMES).collect()
}
