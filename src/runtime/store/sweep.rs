//! The sweep over the files of large blocks, at the start and then daily. It takes one step at a
//! time, while no block is being written.
//!
//! - A temporary file that a power cut left is removed.
//! - A valid file without a record is taken in again. A damaged database may have lost the record;
//!   if the block is unused, a later freeing cycle drops it.
//! - A record whose file is missing is dropped, so that anti-entropy replaces it.
//!
//! The sweep compares only names. `scrub` verifies the content.

use std::collections::BTreeMap;
use std::fs::{self, ReadDir};
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundel_base::item::{Item, Key};
use roundel_base::object::key;
use roundel_base::store::Change;
use roundel_base::sync::read_lock;

use super::Shared;
use super::format::{self, Head};
use super::large::{self, ReadError};

/// Interval between daily sweeps.
const INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Pause after a step that read a file, so that clients keep most of the disk.
const READ_PAUSE: Duration = Duration::from_millis(20);
/// The sweep pauses while this many blocks wait for their commit.
const PENDING_MAX: usize = 8;

/// What refers to the files: the database, and the commits in progress.
pub(super) struct Inventory {
    pub(super) path: PathBuf,
    pub(super) shared: Arc<Shared>,
    /// The number of commits in progress that store each block.
    pub(super) pending: BTreeMap<Key, usize>,
}

impl Inventory {
    /// Returns whether it is certain that no record and no pending commit refers to a block.
    pub(super) fn is_orphan(&self, block: &Key) -> bool {
        let db = read_lock(&self.shared.db);
        let record = db.as_ref().map(|db| db.items.get(block.to_bytes()));
        !self.pending.contains_key(block) && matches!(record, Some(Ok(None)))
    }
}

enum Step {
    /// Walks the directories, from `large/00` on.
    Files(u16, Option<ReadDir>),
    /// Walks the records after this key.
    Records(Key),
}

/// The position of the sweep.
pub(super) struct Sweep {
    step: Step,
    not_before: Instant,
}

impl Sweep {
    pub(super) fn new() -> Self {
        Sweep {
            step: Step::Files(0, None),
            not_before: Instant::now(),
        }
    }

    /// Returns the time until the next step.
    pub(super) fn pause(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    /// Examines one file or record. Returns the change that it calls for.
    pub(super) fn step(&mut self, inventory: &Inventory) -> Option<Change> {
        match &mut self.step {
            _ if inventory.pending.len() >= PENDING_MAX => {
                self.not_before = Instant::now() + READ_PAUSE
            }
            Step::Files(256.., None) => self.step = Step::Records(key::before(key::BLOCKS)),
            Step::Files(number, entries @ None) => {
                let name = format!("{}/{number:02x}", large::DIRECTORY);
                *entries = fs::read_dir(inventory.path.join(name)).ok();
                *number += 1;
            }
            Step::Files(_, entries) => match entries.as_mut().and_then(Iterator::next) {
                Some(Ok(entry)) => return examine_file(inventory, &entry),
                _ => *entries = None,
            },
            Step::Records(after) => match next_record(inventory, after) {
                Some((block, head)) => {
                    *after = block.clone();
                    if let Some(head) = head.filter(|head| head.is_large) {
                        return self.examine_record(inventory, block, head);
                    }
                }
                None => {
                    self.not_before = Instant::now() + INTERVAL;
                    self.step = Step::Files(0, None);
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

fn examine_file(inventory: &Inventory, entry: &fs::DirEntry) -> Option<Change> {
    let path = entry.path();
    if path.extension().is_some_and(|it| it == large::TEMPORARY) {
        let _ = fs::remove_file(path);
        return None;
    }
    let key = large::key_of(entry.file_name().to_str()?).filter(|it| inventory.is_orphan(it))?;
    let record = large::read(&inventory.path, &key).ok()?;
    Some(Change::Merge(Item { key, record }))
}

/// Returns the next block after a key, with its head if that is readable.
fn next_record(inventory: &Inventory, after: &Key) -> Option<(Key, Option<Head>)> {
    let db = read_lock(&inventory.shared.db);
    let range = (Bound::Excluded(after.to_bytes()), Bound::Unbounded);
    let (name, bytes) = db.as_ref()?.items.range(range).next()?.into_inner().ok()?;
    let block = Key::from_bytes(&name).filter(key::is_block)?;
    Some((block, format::decode_head(&bytes).ok()))
}
