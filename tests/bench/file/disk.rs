//! An ext4 file system on a loop device, and the requests that reach that device.
//!
//! A real disk serves flushes one after another, which an injected delay does not show. These
//! counts do. It needs root, and a mount namespace so that no mount outlives the benchmark.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::stat::{major, minor};
use roundel_test_support::namespace::run;
use tempfile::TempDir;

use crate::fault::Fault;
use crate::row::Context;

/// The size of the sparse image.
const BYTES: u64 = 32 << 30;
/// Positions in a device's `stat` (Documentation/block/stat.rst of Linux).
const WRITES_FIELD: usize = 4;
const FLUSHES_FIELD: usize = 15;

/// A mounted disk. Drop it after the processes that use it.
pub struct Disk(TempDir);

/// The requests that a disk has received since it was mounted.
#[derive(Clone, Copy, Debug)]
pub struct Requests {
    /// Commits of the file system's journal.
    pub commits: f64,
    pub flushes: f64,
    pub writes: f64,
}

impl Disk {
    /// Formats and mounts an empty disk.
    ///
    /// # Panics
    /// If there are no loop devices.
    pub fn new(context: &Context) -> Result<Self, Fault> {
        let disk = Disk(context.temp_dir("disk-")?);
        let image = disk.0.path().join("image");
        File::create(&image)?.set_len(BYTES)?;
        fs::create_dir(disk.path())?;
        let [image, path] = [image, disk.path()].map(|it| it.display().to_string());
        run("mkfs.ext4", &["-q", "-F", "-m", "0", &image]);
        // Otherwise the kernel initialises the inode tables during the measurement.
        run("mount", &["-o", "loop,noinit_itable", &image, &path]);
        Ok(disk)
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    pub fn used_bytes(&self) -> Result<u64, Fault> {
        let stats = nix::sys::statvfs::statvfs(&self.path())?;
        Ok((stats.blocks() - stats.blocks_free()) * stats.fragment_size())
    }

    pub fn requests(&self) -> Result<Requests, Fault> {
        let number = fs::metadata(self.path())?.dev();
        let device = format!("/sys/dev/block/{}:{}", major(number), minor(number));
        let device = fs::canonicalize(device)?;
        let name = device.file_name().unwrap_or_default().display();
        let field = |path: PathBuf, position: usize| -> Result<f64, Fault> {
            let text = fs::read_to_string(path)?;
            let word = text.split_whitespace().nth(position);
            Ok(word.unwrap_or_default().parse()?)
        };
        Ok(Requests {
            commits: field(format!("/proc/fs/jbd2/{name}-8/info").into(), 0)?,
            flushes: field(device.join("stat"), FLUSHES_FIELD)?,
            writes: field(device.join("stat"), WRITES_FIELD)?,
        })
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.path()).status();
    }
}
