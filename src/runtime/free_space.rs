//! Overwrites the free space and the journal of an ext4 file system. Only root can do that.
//!
//! Numbered files of zeros take the free blocks until none is left. At that moment each block holds
//! zeros, metadata or a file that still exists. No existing file is changed. Each file of zeros is
//! durable before the next is created, so a run after a power cut repeats only the last one.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::sys::stat::{major, minor};
use nix::sys::statvfs::fstatvfs;
use nix::unistd::syncfs;

use crate::overwrite::{entries, percent, write_zeros};

/// The directory of the files of zeros. `medium-erase.sh` has this name too.
const ZEROS: &str = "roundel.zeros";
/// The size of a file of zeros, and so the most work that a power cut undoes.
const FILE_BYTES_MAX: u64 = 256 * 1_024 * 1_024;
/// The inode of ext4's root directory.
const ROOT_INODE: u64 = 2;
/// `EXT4_IOC_CHECKPOINT_FLAG_ZEROOUT`.
const ZERO_OUT: u32 = 2;

mod request {
    nix::ioctl_write_ptr!(checkpoint, b'f', 43, u32);
}

/// Overwrites the file system that is mounted at `mount`, and passes each new percentage to
/// `on_percent`. It passes 100 only when it has succeeded.
///
/// # Errors
/// Any I/O error, or `mount` is not the root of an ext4 file system.
pub fn overwrite(mount: &Path, on_percent: &mut dyn FnMut(u64)) -> io::Result<()> {
    let root = File::open(mount)?;
    let found = root.metadata()?;
    if found.ino() != ROOT_INODE {
        return Err(io::Error::other("it is not the root of a file system"));
    }
    // The script that started an earlier run may have been killed without it.
    root.lock()?;
    // Root may use the blocks that `mke2fs -m` reserves, but ext4 withholds 16 MiB even from root.
    let device = format!("{}:{}", major(found.dev()), minor(found.dev()));
    let device = fs::read_link(Path::new("/sys/dev/block").join(device))?;
    let settings = Path::new("/sys/fs/ext4").join(device.file_name().unwrap_or_default());
    let setting = settings.join("reserved_clusters");
    let reserved = fs::read(&setting)?;
    fs::write(&setting, "0")?;
    let zeros = mount.join(ZEROS);
    let filled = fill(&root, &zeros, on_percent);
    fs::write(&setting, reserved)?;
    filled?;
    fs::remove_dir_all(&zeros)?;
    syncfs(&root)?;
    // The journal has the names of deleted files, and whatever the disk held there before it was
    // formatted.
    // SAFETY: the request reads one u32 through the pointer, which outlives the call, and the
    // descriptor is open.
    match unsafe { request::checkpoint(root.as_raw_fd(), &ZERO_OUT) } {
        // ENODEV means that there is no journal.
        Ok(_) | Err(Errno::ENODEV) => on_percent(100),
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Adds files of zeros to the directory `zeros` until no block is free.
fn fill(root: &File, zeros: &Path, on_percent: &mut dyn FnMut(u64)) -> io::Result<()> {
    if zeros.is_symlink() {
        fs::remove_file(zeros)?;
    }
    fs::create_dir_all(zeros)?;
    let mut files = entries(zeros)?.len();
    if files > 0 {
        // It may have blocks that were allocated but never written.
        files -= 1;
        fs::remove_file(zeros.join(files.to_string()))?;
    }
    // The blocks of deleted files become free when the journal commits.
    syncfs(root)?;
    let sizes = entries(zeros)?.into_iter().flat_map(fs::metadata);
    let mut done: u64 = sizes.map(|it| it.len()).sum();
    let (blocks, block_bytes) = free_blocks(root)?;
    let (total, mut shown) = (done + blocks * block_bytes, None);
    let mut on_written = |bytes| {
        done += bytes;
        let share = percent(done, total);
        if shown.replace(share) != Some(share) {
            on_percent(share);
        }
    };
    on_written(0);
    while let (blocks @ 1.., _) = free_blocks(root)? {
        // The other half is for the file's metadata.
        let bytes = FILE_BYTES_MAX.min(blocks.div_ceil(2) * block_bytes);
        let file = File::create_new(zeros.join(files.to_string()))?;
        match write_zeros(&file, 0..bytes, &mut on_written) {
            // The directory or another program has taken the last block.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                file.sync_all()?;
                if free_blocks(root)?.0 >= blocks {
                    return Err(error);
                }
            }
            written => written?,
        }
        files += 1;
    }
    syncfs(root).map_err(Into::into)
}

/// Returns the number of free blocks, the reserved ones included, and their size in bytes.
// The counts' widths differ between 32- and 64-bit systems.
#[allow(clippy::useless_conversion)]
fn free_blocks(root: &File) -> io::Result<(u64, u64)> {
    let stats = fstatvfs(root)?;
    Ok((stats.blocks_free().into(), stats.fragment_size().into()))
}
