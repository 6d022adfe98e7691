//! The sweep over the files of large blocks, at the start and then daily. It takes one step at a
//! time, while no block is being written.
//!
//! - A temporary file that a power cut left is removed.
//! - A valid file without a record is taken in again. A damaged database may have lost the record;
//!   if the block is unused, a later freeing cycle drops it.
//! - A record whose file is missing or damaged is dropped, so that anti-entropy replaces it. A
//!   damaged file stays until then. Each daily sweep verifies a thirtieth of the checksums.

use std::fs::{self, ReadDir};
use std::ops::Bound;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use roundel_base::item::{Item, Key};
use roundel_base::object::key;
use roundel_base::store::Change;
use roundel_base::sync::read_lock;

use super::block_writer::BlockWriter;
use super::format::{self, Head};
use super::large::{self, ReadError};

/// Delay between the sweep at the start, which verifies no checksum, and the first daily one.
const FIRST_DELAY: Duration = Duration::from_secs(3_600);
/// Interval between daily sweeps.
const INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Every checksum is verified once in this many days.
const VERIFY_DAYS: u64 = 30;
/// Pause after a step that read a file, so that clients keep most of the disk.
const READ_PAUSE: Duration = Duration::from_millis(20);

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
    is_first: bool,
}

impl Sweep {
    pub(super) fn new() -> Self {
        Sweep {
            step: Step::Files(0, None),
            not_before: Instant::now(),
            is_first: true,
        }
    }

    /// Returns the time until the next step.
    pub(super) fn pause(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    /// Examines one file or record.
    pub(super) fn step(&mut self, writer: &mut BlockWriter) {
        match &mut self.step {
            _ if writer.is_busy() => self.not_before = Instant::now() + READ_PAUSE,
            Step::Files(256.., None) => self.step = Step::Records(key::before(key::BLOCKS)),
            Step::Files(number, entries @ None) => {
                let name = format!("{}/{number:02x}", large::DIRECTORY);
                *entries = fs::read_dir(writer.path.join(name)).ok();
                *number += 1;
            }
            Step::Files(_, entries) => match entries.as_mut().and_then(Iterator::next) {
                Some(Ok(entry)) => examine_file(writer, &entry),
                _ => *entries = None,
            },
            Step::Records(after) => match next_record(writer, after) {
                Some((block, head)) => {
                    *after = block.clone();
                    if let Some(head) = head.filter(|head| head.is_large) {
                        self.examine_record(writer, block, head);
                    }
                }
                None => {
                    let is_first = std::mem::take(&mut self.is_first);
                    self.not_before =
                        Instant::now() + if is_first { FIRST_DELAY } else { INTERVAL };
                    self.step = Step::Files(0, None);
                }
            },
        }
    }

    fn examine_record(&mut self, writer: &mut BlockWriter, key: Key, head: Head) {
        let since_1970 = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let day = since_1970.as_secs() / INTERVAL.as_secs();
        let is_due = !self.is_first && u64::from(key.cell().0) % VERIFY_DAYS == day % VERIFY_DAYS;
        if !is_due && large::path(&writer.path, &key).exists() {
            return;
        }
        self.not_before = Instant::now() + READ_PAUSE;
        if let Err(error) = large::read(&writer.path, &key) {
            writer.shared.report_corrupt(&key, &error);
            if matches!(error, ReadError::Damaged) {
                let version = head.version;
                writer.commit_own(Change::Drop { key, version });
            }
        }
    }
}

fn examine_file(writer: &mut BlockWriter, entry: &fs::DirEntry) {
    let path = entry.path();
    if path.extension().is_some_and(|it| it == large::TEMPORARY) {
        let _ = fs::remove_file(path);
    } else if let Some(key) = entry.file_name().to_str().and_then(large::key_of)
        && writer.is_orphan(&key)
        && let Ok(record) = large::read(&writer.path, &key)
    {
        writer.commit_own(Change::Merge(Item { key, record }));
    }
}

/// Returns the next block after a key, with its head if that is readable.
fn next_record(writer: &BlockWriter, after: &Key) -> Option<(Key, Option<Head>)> {
    let db = read_lock(&writer.shared.db);
    let range = (Bound::Excluded(after.to_bytes()), Bound::Unbounded);
    let (name, bytes) = db.as_ref()?.items.range(range).next()?.into_inner().ok()?;
    let block = Key::from_bytes(&name).filter(key::is_block)?;
    Some((block, format::decode_head(&bytes).ok()))
}
