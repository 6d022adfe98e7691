//! Tests whether the store's disk works. Reads and hash trees come from memory, so a board would
//! otherwise not notice a dead disk until its next write.
//!
//! An idle disk is read only for `status` and the daily scrub. A short timer would keep it awake.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use super::db::Db;
use super::entry::evict;
use super::space::{Kind, Space};
use super::{Shared, State, salvage};
use roundel_base::integrity::{DiskState, Probe};
use roundel_base::sync::{lock, read_lock};

/// A read that passed counts for this long, so that clients cannot keep the disk busy.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// A disk that was full for files counts as full until it has this much room. Otherwise every
/// compaction could end the problem and start it again.
const ROOM_BYTES_MIN: u64 = 32 * 1_024 * 1_024;
/// The file that a probe writes.
const FILE: &str = "probe";

/// The probes of one store.
#[derive(Default)]
pub(super) struct Prober {
    /// The store's directory with its device and inode, as they were when it opened.
    directory: OnceLock<(PathBuf, Option<(u64, u64)>)>,
    last_read: Mutex<Option<Instant>>,
    /// The reason why a probe failed, until one with a write has passed.
    fault: Mutex<Option<String>>,
    was_full_for_files: AtomicBool,
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|it| (it.dev(), it.ino()))
}

// The width of the id differs between 32- and 64-bit systems.
#[allow(clippy::useless_conversion)]
fn file_system(path: &Path) -> u64 {
    nix::sys::statvfs::statvfs(path).map_or(0, |it| u64::from(it.filesystem_id()))
}

impl Prober {
    pub fn attach(&self, path: &Path) {
        self.directory
            .get_or_init(|| (path.to_owned(), identity(path).ok()));
    }

    /// Runs a probe. After a failure, only one with a write can pass.
    pub fn run(&self, level: Probe) -> Result<(), String> {
        let result = match self.test(level) {
            Ok(()) if level == Probe::Read => self.test_writable(),
            result => result,
        };
        let result = result.map_err(|error| error.to_string());
        let mut fault = lock(&self.fault);
        if result.is_err() || level == Probe::Write {
            *fault = result.err();
        }
        fault.clone().map_or(Ok(()), Err)
    }

    /// Finds a file system that has turned read-only, without a write. Its flags may not say so.
    fn test_writable(&self) -> io::Result<()> {
        let open = |path: &Path| File::options().write(true).open(path.join("format"));
        match self.directory.get().map(|(path, _)| open(path)) {
            Some(Err(error)) if error.kind() == ErrorKind::ReadOnlyFilesystem => Err(error),
            _ => Ok(()),
        }
    }

    /// Runs a probe without regard to earlier ones.
    pub fn test(&self, level: Probe) -> io::Result<()> {
        let Some((path, opened)) = self.directory.get() else {
            return Ok(());
        };
        if Some(identity(path)?) != *opened {
            return Err(io::Error::other(
                "the data directory was replaced or unmounted",
            ));
        }
        let is_recent = lock(&self.last_read).is_some_and(|at| at.elapsed() < READ_INTERVAL_MIN);
        let file = path.join("format");
        let read = match level {
            Probe::Write | Probe::Read if level == Probe::Write || !is_recent => {
                evict(&file);
                let read = fs::read(&file).map(drop);
                *lock(&self.last_read) = read.is_ok().then(Instant::now);
                read
            }
            // A file system that has shut down refuses this, and a sleeping disk is not woken.
            _ => File::open(&file).map(drop),
        };
        // The next start replaces a missing format file.
        unless(read, &[ErrorKind::NotFound])?;
        if level < Probe::Write {
            return Ok(());
        }
        let written = File::create(path.join(FILE))
            .and_then(|mut file| file.write_all(b"probe\n").and_then(|()| file.sync_data()));
        let _ = fs::remove_file(path.join(FILE));
        unless(written, &[ErrorKind::StorageFull, ErrorKind::QuotaExceeded])
    }
}

fn unless(result: io::Result<()>, harmless: &[ErrorKind]) -> io::Result<()> {
    match result {
        Err(error) if harmless.contains(&error.kind()) => Ok(()),
        result => result,
    }
}

/// Probes the disk, and describes it or the reason why the store cannot be relied on.
pub(super) fn disk_state(
    shared: &Shared,
    path: &Path,
    mut space: Space,
    level: Probe,
) -> Result<DiskState, String> {
    shared.prober.run(level)?;
    let (is_full, status) = (space.admit(Kind::Put).is_err(), shared.status().clone());
    if status.state != State::Open && !is_full {
        return Err(status.reason);
    } else if path.join(salvage::UNREADABLE).exists() {
        return Err("part of the store is unreadable, and has not been rebuilt".to_owned());
    }
    let was_full = &shared.prober.was_full_for_files;
    let room_min = ROOM_BYTES_MIN * u64::from(was_full.load(Ordering::Relaxed));
    let is_full_for_files = space.block_room_bytes() <= room_min;
    was_full.store(is_full_for_files, Ordering::Relaxed);
    let db = read_lock(&shared.db);
    Ok(DiskState {
        is_full,
        is_full_for_files,
        bytes: status.disk_bytes,
        items: db.as_ref().map_or(0, Db::approximate_items),
        file_system: file_system(path),
    })
}
