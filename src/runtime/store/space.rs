//! Tracks the disk's free space, sampled at most once per second, and refuses writes below a
//! threshold before they reach the store.
//!
//! Other programs may fill the disk between two samples, and the thresholds leave room for that:
//! fjall poisons itself on ENOSPC, so that must never happen. They may also fill it while the board
//! is off. The board then releases its reserve, a file that was allocated but never written while
//! there was room, so that it can still accept removes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::fcntl::{FallocateFlags, fallocate};
use nix::libc;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};

use roundel_base::limit;
use roundel_base::object::BLOCK_BYTES;
use roundel_base::store::StoreError;

/// A sample of the free space is valid for this long.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(1);

/// Disk space that one written byte may occupy at once: in the journal, in a table, and in the
/// table that a compaction writes before it deletes the older one.
const WRITE_AMPLIFICATION: u64 = 4;

/// Inodes that blocks leave to the database, or a tenth of all if that is less.
const SPARE_INODES: u64 = 10_000;

/// The file that holds the reserve.
pub(super) const RESERVE: &str = "reserve";

/// Releases the reserve of the store at `path` if its disk is full. Returns whether it released
/// one. A board calls this first, because its start also writes a few bytes.
pub fn make_room(path: &Path) -> bool {
    let free_bytes = nix::sys::statvfs::statvfs(path).map(|stats| free_bytes(&stats));
    free_bytes.is_ok_and(|bytes| bytes < limit::FREE_BYTES_REMOVE_MIN) && release(path)
}

fn release(path: &Path) -> bool {
    let released = fs::remove_file(path.join(RESERVE)).is_ok();
    if released {
        tracing::warn!(
            "the disk is full; released the store's reserved space so that keys can still be \
             removed"
        );
    }
    released
}

// The counts' widths differ between 32- and 64-bit systems.
#[allow(clippy::useless_conversion)]
fn free_bytes(stats: &nix::sys::statvfs::Statvfs) -> u64 {
    u64::from(stats.blocks_available()) * u64::from(stats.fragment_size())
}

#[allow(clippy::useless_conversion)]
fn block_files(stats: &nix::sys::statvfs::Statvfs) -> u64 {
    match u64::from(stats.files()) {
        // The file system has no fixed number of inodes.
        0 => u64::MAX,
        all => u64::from(stats.files_available()).saturating_sub(SPARE_INODES.min(all / 10)),
    }
}

/// The free-space thresholds below which writes are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpaceLevels {
    /// Puts are refused below this many free bytes.
    pub put_bytes_min: u64,
    /// Puts are also refused below this percentage of the disk, capped at 1 GiB.
    pub put_percent_min: u64,
    /// Removes and metas are refused below this many free bytes.
    pub remove_bytes_min: u64,
    /// Size of the reserve for a start on a full disk.
    pub reserve_bytes: u64,
}

impl FreeSpaceLevels {
    /// Returns the thresholds for a store that holds only a board's metas, in memory: 2 MiB for
    /// every kind of write.
    pub fn in_memory() -> Self {
        FreeSpaceLevels {
            put_bytes_min: limit::FREE_BYTES_MEMORY_MIN,
            put_percent_min: 0,
            remove_bytes_min: limit::FREE_BYTES_MEMORY_MIN,
            reserve_bytes: 0,
        }
    }

    /// Returns the bytes that must be free for a block of a file on a disk of this size.
    fn block_bytes(&self, total_bytes: u64) -> u64 {
        self.put_bytes(total_bytes)
            .saturating_add(limit::FREE_BYTES_BLOCK_EXTRA)
    }

    /// Returns the bytes that must be free for a put on a disk of this size.
    fn put_bytes(&self, total_bytes: u64) -> u64 {
        let share_bytes = total_bytes / 100 * self.put_percent_min;
        self.put_bytes_min
            .max(share_bytes.min(limit::FREE_BYTES_PUT_SHARE_MAX))
    }
}

impl Default for FreeSpaceLevels {
    /// 96 MiB or 5 % (at most 1 GiB) for puts, and 32 MiB for removes.
    fn default() -> Self {
        FreeSpaceLevels {
            put_bytes_min: limit::FREE_BYTES_PUT_MIN,
            put_percent_min: 5,
            remove_bytes_min: limit::FREE_BYTES_REMOVE_MIN,
            reserve_bytes: limit::RESERVE_BYTES,
        }
    }
}

/// The long-term effect of a batch on disk usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The batch stores a block of a file.
    Block,
    /// The batch stores values.
    Put,
    /// The batch has only tombstones, drops and metas.
    Remove,
}

/// Monitors the free space of the file system that holds a directory.
pub(super) struct Space {
    path: PathBuf,
    levels: FreeSpaceLevels,
    last_sample: Option<Sample>,
}

struct Sample {
    at: Instant,
    free_bytes: u64,
    total_bytes: u64,
    /// The number of blocks for which there are inodes.
    block_files: u64,
}

impl Space {
    pub fn new(path: PathBuf, levels: FreeSpaceLevels) -> Self {
        Space {
            path,
            levels,
            last_sample: None,
        }
    }

    /// Checks that the disk has room for a batch of this kind.
    ///
    /// # Errors
    /// [`StoreError::Full`] below the threshold; [`StoreError::ReadOnly`] if the free space cannot
    /// be queried. Nothing was written.
    pub fn admit(&mut self, kind: Kind) -> Result<(), StoreError> {
        if self.check(kind).is_ok() {
            return Ok(());
        }
        // The estimate of writes since the last sample is an upper bound, so sample again.
        self.invalidate();
        match self.check(kind) {
            Err(StoreError::Full { .. }) if kind == Kind::Remove && release(&self.path) => {
                self.invalidate();
                self.check(kind)
            }
            checked => checked,
        }
    }

    /// Allocates the reserve if that leaves room for puts. It is never written, so it causes no
    /// wear.
    pub fn allocate_reserve(&mut self) {
        let (file, wanted_bytes) = (self.path.join(RESERVE), self.levels.reserve_bytes);
        let levels = self.levels;
        let has_room = |sample: &Sample| {
            sample.free_bytes >= levels.put_bytes(sample.total_bytes) + 2 * wanted_bytes
        };
        if wanted_bytes == 0 || file.exists() || !self.sample().is_ok_and(has_room) {
            return;
        }
        if statfs(&self.path).is_ok_and(|it| it.filesystem_type() == TMPFS_MAGIC) {
            // On tmpfs a reserve would consume memory.
            return;
        }
        let length = libc::off_t::try_from(wanted_bytes).unwrap_or(libc::off_t::MAX);
        let allocated = File::create(&file).and_then(|file| {
            fallocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, length)
                .map_err(io::Error::from)
        });
        if let Err(error) = allocated {
            // A file system that cannot preallocate gets no reserve.
            tracing::debug!(%error, "cannot reserve space");
        }
        self.invalidate();
    }

    fn check(&mut self, kind: Kind) -> Result<(), StoreError> {
        let levels = self.levels;
        let sample = self.sample()?;
        let needed_bytes = match kind {
            Kind::Block => levels.block_bytes(sample.total_bytes),
            Kind::Put => levels.put_bytes(sample.total_bytes),
            Kind::Remove => levels.remove_bytes_min,
        };
        if sample.free_bytes < needed_bytes {
            return Err(StoreError::Full {
                free_bytes: sample.free_bytes,
                needed_bytes,
            });
        } else if kind == Kind::Block && sample.block_files == 0 {
            let reason = "its disk has no inodes left for more files (`df -i`)";
            return Err(StoreError::ReadOnly(reason.to_owned()));
        }
        Ok(())
    }

    /// Returns the free bytes, or `None` if they cannot be queried.
    pub fn free_bytes(&mut self) -> Option<u64> {
        self.sample().ok().map(|sample| sample.free_bytes)
    }

    /// Returns the bytes of blocks that may still be written; 0 if the disk cannot be queried.
    pub fn block_room_bytes(&mut self) -> u64 {
        let levels = self.levels;
        self.sample().map_or(0, |it| {
            let bytes = it
                .free_bytes
                .saturating_sub(levels.block_bytes(it.total_bytes));
            bytes.min(it.block_files.saturating_mul(BLOCK_BYTES as u64))
        })
    }

    /// Returns the bytes that must be free for a put, or `None` if the disk cannot be queried.
    pub fn put_bytes_min(&mut self) -> Option<u64> {
        let levels = self.levels;
        self.sample()
            .ok()
            .map(|sample| levels.put_bytes(sample.total_bytes))
    }

    /// Subtracts a group's writes from the last sample, including the space that tables and
    /// compactions will need for them.
    pub fn record_written(&mut self, bytes: u64) {
        if let Some(sample) = &mut self.last_sample {
            sample.free_bytes = sample
                .free_bytes
                .saturating_sub(WRITE_AMPLIFICATION * bytes);
        }
    }

    /// Discards the sample, so that the next query reads the file system.
    pub fn invalidate(&mut self) {
        self.last_sample = None;
    }

    fn sample(&mut self) -> Result<&Sample, StoreError> {
        let fresh = |sample: &Sample| sample.at.elapsed() < SAMPLE_AGE_MAX;
        if !self.last_sample.as_ref().is_some_and(fresh) {
            let stats = nix::sys::statvfs::statvfs(&self.path).map_err(|error| {
                StoreError::ReadOnly(format!(
                    "cannot determine the free space of {}: {error}",
                    self.path.display()
                ))
            })?;
            #[allow(clippy::useless_conversion)]
            let total_bytes = u64::from(stats.blocks()) * u64::from(stats.fragment_size());
            self.last_sample = Some(Sample {
                at: Instant::now(),
                free_bytes: free_bytes(&stats),
                total_bytes,
                block_files: block_files(&stats),
            });
        }
        Ok(self
            .last_sample
            .as_ref()
            .expect("a sample was stored above"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(put_bytes_min: u64, remove_bytes_min: u64) -> Space {
        let levels = FreeSpaceLevels {
            put_bytes_min,
            put_percent_min: 0,
            remove_bytes_min,
            reserve_bytes: 0,
        };
        Space::new(std::env::temp_dir(), levels)
    }

    #[test]
    fn put_threshold_is_a_clamped_share_of_the_disk() {
        let levels = FreeSpaceLevels::default();
        let (mib, gib) = (1_u64 << 20, 1_u64 << 30);
        assert_eq!(levels.put_bytes(64 * mib), 96 * mib);
        assert_eq!(levels.put_bytes(8 * gib), 8 * gib / 100 * 5);
        assert_eq!(levels.put_bytes(1_000 * gib), gib);
    }

    #[test]
    fn removes_are_admitted_when_puts_are_refused() {
        let mut space = space(u64::MAX, 0);
        let Err(StoreError::Full { needed_bytes, .. }) = space.admit(Kind::Put) else {
            panic!("a put needs more than any medium has");
        };
        assert_eq!(needed_bytes, u64::MAX);
        assert_eq!(space.admit(Kind::Remove), Ok(()));
    }

    #[test]
    fn exhausted_estimate_triggers_a_new_sample() {
        let mut space = space(0, 1);
        let free_bytes = space.free_bytes().unwrap();
        space.record_written(free_bytes / WRITE_AMPLIFICATION + 1);
        assert_eq!(space.free_bytes(), Some(0));
        assert_eq!(space.admit(Kind::Remove), Ok(()));
        assert!(space.free_bytes().unwrap() > 0);
    }

    #[test]
    fn reserve_is_allocated_and_released_for_removes() {
        let temp = tempfile::tempdir().unwrap();
        let levels = |remove_bytes_min| FreeSpaceLevels {
            put_bytes_min: 0,
            put_percent_min: 0,
            remove_bytes_min,
            reserve_bytes: 1 << 20,
        };
        let reserve = temp.path().join(RESERVE);
        let mut space = Space::new(temp.path().to_owned(), levels(0));
        space.allocate_reserve();
        assert!(reserve.exists());
        assert!(space.admit(Kind::Remove).is_ok() && reserve.exists());
        let mut full = Space::new(temp.path().to_owned(), levels(u64::MAX));
        assert!(full.admit(Kind::Remove).is_err() && !reserve.exists());
    }
}
