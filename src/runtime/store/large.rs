//! Large blocks as files: their names and layout, and reading and writing one.
//!
//! In format 3 a block of 64 KiB or more is a file, `large/HH/EXTENTNUMBER`, where HH is the start
//! of its extent. The database holds only its version and length. Tables would write each byte more
//! than twice, and would not return the space of a deleted block until a compaction. Only blocks
//! are files: they never change, so it does not matter that later commits overtake them.
//!
//! ```text
//! offset  0  layout, 0x01
//!         1  stamp, u64 big-endian
//!         9  node id, 32 bytes
//!        41  XXH3-128 of the key, the bytes above and the value, big-endian
//!        57  the value, to the end
//! ```
//!
//! A file describes itself, so a block that a damaged database has lost is taken in again
//! (`sweep`).

use std::fs::{self, File};
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use nix::errno::Errno;
use nix::libc;
use xxhash_rust::xxh3::Xxh3Default;

use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::object::{BLOCK_BYTES, key};
use roundel_base::store::Change;
use roundel_base::version::{Stamp, Version};

/// The directory of the files. It exists from the raise on.
pub(super) const DIRECTORY: &str = "large";
/// The extension of a file that is being written.
pub(super) const TEMPORARY: &str = "new";
/// The smallest block that is stored as a file.
const BYTES_MIN: usize = 64 * 1_024;
/// The first byte of a file.
const LAYOUT: u8 = 0x01;
/// Bytes before the checksum.
const VERSION_END: usize = 41;
/// Bytes before the value.
const HEAD_BYTES: usize = VERSION_END + 16;

/// The reason why a file cannot be served.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    /// The file is missing, or fails its checksum. Reading it again will not help.
    #[error("the file of a block is missing or damaged")]
    Damaged,
    /// The device or the system failed, perhaps only for a moment.
    #[error(transparent)]
    Io(io::Error),
}

/// Returns the value of an item that is stored as a file.
pub(super) fn value_of(item: &Item) -> Option<&Bytes> {
    let value = item.record.value.as_ref()?.bytes();
    (value.len() >= BYTES_MIN && key::is_block(&item.key)).then_some(value)
}

/// Returns the item of a change that needs a file, and its value.
pub(super) fn merged_by(change: &Change) -> Option<(&Item, &Bytes)> {
    match change {
        Change::Merge(item) => Some((item, value_of(item)?)),
        _ => None,
    }
}

/// Returns the file of a block. The key's text is the letter and 40 hex digits.
pub(super) fn path(store: &Path, block: &Key) -> PathBuf {
    let name = &block.as_str()[1..];
    store.join(DIRECTORY).join(&name[..2]).join(name)
}

/// Returns the block that a file of this name holds.
pub(super) fn key_of(file_name: &str) -> Option<Key> {
    Key::own(&format!("{}{file_name}", key::BLOCKS))
        .ok()
        .filter(key::is_block)
}

/// Writes a block to `path` and starts its writeback, without syncing it.
pub(super) fn write(path: &Path, item: &Item, value: &[u8]) -> io::Result<File> {
    let version = item.record.version;
    let mut head = vec![LAYOUT];
    head.extend(version.stamp.0.to_be_bytes());
    head.extend(version.node.as_bytes());
    head.extend(checksum(&item.key, &head, value));
    let mut file = File::create(path)?;
    // After a short first write, the kernel would cache the file in many small pieces.
    let written = file.write_vectored(&[&head, value].map(IoSlice::new))?;
    file.write_all(&head[written.min(HEAD_BYTES)..])?;
    file.write_all(&value[written.saturating_sub(HEAD_BYTES)..])?;
    write_back(&file, false)?;
    Ok(file)
}

/// Sends a file's data to the disk, and optionally waits for that. This makes nothing durable.
///
/// # Errors
/// A failed write. The kernel reports it only once, so a later sync would succeed.
pub(super) fn write_back(file: &File, waits: bool) -> io::Result<()> {
    let wait = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let flags = libc::SYNC_FILE_RANGE_WRITE | if waits { wait } else { 0 };
    // SAFETY: the call takes no pointer, and the descriptor is open.
    match Errno::result(unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) }) {
        // The kernel or a sandbox does not offer the call.
        Ok(_) | Err(Errno::ENOSYS | Errno::EPERM | Errno::EINVAL | Errno::EOPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Reads and verifies a block. The version is the one that was last written, which the database may
/// have superseded.
pub(super) fn read(store: &Path, block: &Key) -> Result<Record, ReadError> {
    read_file(&path(store, block), block)
}

/// Returns the version in the head of a file that may be a block.
pub(super) fn version_of(file: &Path) -> Option<Version> {
    let mut head = [0; VERSION_END];
    File::open(file)
        .and_then(|mut it| it.read_exact(&mut head))
        .ok()?;
    (head[0] == LAYOUT).then(|| version_in(&head))
}

fn version_in(head: &[u8]) -> Version {
    let stamp = head[1..9].try_into().expect("a slice of eight bytes");
    let node = head[9..].try_into().expect("a slice of 32 bytes");
    Version {
        stamp: Stamp(u64::from_be_bytes(stamp)),
        node: Id::from_bytes(node),
    }
}

/// Like [`read`], for a file in any place.
pub(super) fn read_file(file: &Path, block: &Key) -> Result<Record, ReadError> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + BLOCK_BYTES + 1);
    let limit = bytes.capacity() as u64;
    let read = File::open(file).and_then(|it| it.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| match error.kind() {
        ErrorKind::NotFound => ReadError::Damaged,
        _ => ReadError::Io(error),
    })?;
    let (head, value) = bytes
        .split_at_checked(HEAD_BYTES)
        .ok_or(ReadError::Damaged)?;
    let (head, sum) = head.split_at(VERSION_END);
    if head[0] != LAYOUT || sum != checksum(block, head, value) {
        return Err(ReadError::Damaged);
    }
    Ok(Record {
        version: version_in(head),
        value: Some(Value::Binary(Bytes::from(bytes).slice(HEAD_BYTES..))),
    })
}

/// Reads what is left of a block's value, with zeros for unreadable sectors.
pub(super) fn read_unverified(store: &Path, block: &Key) -> Bytes {
    let (mut bytes, limit) = (Vec::new(), (HEAD_BYTES + BLOCK_BYTES) as u64);
    let file = super::entry::PatchedFile::open(&path(store, block));
    let _ = file.and_then(|it| it.take(limit).read_to_end(&mut bytes));
    Bytes::copy_from_slice(bytes.get(HEAD_BYTES..).unwrap_or_default())
}

/// Creates a directory if it is missing, and makes its name durable. Its parent must exist.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    create_unsynced_directory(path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// The same, for a caller that syncs the parent itself.
pub(super) fn create_unsynced_directory(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Gives a file a second name in place of any other file, or copies it there.
pub(super) fn link(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    let _ = fs::remove_file(to);
    fs::hard_link(from, to).or_else(|_| fs::copy(from, to).map(drop))
}

fn checksum(block: &Key, head: &[u8], value: &[u8]) -> [u8; 16] {
    let mut hasher = Xxh3Default::new();
    for part in [block.as_str().as_bytes(), head, value] {
        hasher.update(part);
    }
    hasher.digest128().to_be_bytes()
}
