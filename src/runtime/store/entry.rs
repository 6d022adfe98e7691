//! What the parsers of tables and journals share: the entry that they yield, and a file whose bad
//! sectors do not end the read.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

use crate::datadir::is_storage_failure;

/// The numbers of the keyspaces, which are created in this order. Any later one holds the rows.
pub(super) const ITEMS: u64 = 1;
pub(super) const METAS: u64 = 2;
/// The unit in which a disk fails.
const SECTOR_BYTES: u64 = 4_096;

/// One write to a keyspace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    /// Of two entries of one key, the one with the higher number is in effect.
    pub sequence: u64,
    pub key: &'a [u8],
    /// `None` for a deletion.
    pub value: Option<&'a [u8]>,
}

/// A file in which unreadable sectors read as zeros, which no checksum accepts.
pub(super) struct PatchedFile {
    pub file: File,
    position: u64,
    pub has_bad_sector: bool,
}

impl PatchedFile {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(PatchedFile {
            file: File::open(path)?,
            position: 0,
            has_bad_sector: false,
        })
    }

    /// Copies the file, with holes for its zeros. A read that fails ends the copy.
    ///
    /// # Errors
    /// Only those of the target.
    pub fn copy_to(&mut self, path: &Path) -> io::Result<()> {
        let (target, mut buffer) = (File::create(path)?, vec![0; 64 * 1_024]);
        let zeros = buffer.clone();
        loop {
            let (offset, read) = (self.position, self.read(&mut buffer));
            self.has_bad_sector |= read.is_err();
            match read.unwrap_or(0) {
                0 => return target.set_len(offset),
                length if buffer[..length] == zeros[..length] => {}
                length => target.write_all_at(&buffer[..length], offset)?,
            }
        }
    }
}

impl Read for PatchedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = match self.file.read_at(buffer, self.position) {
            // Linux returns the bytes before a bad sector first, so the error is at the position.
            Err(error) if is_storage_failure(&error) => {
                let end = (self.position + 1).next_multiple_of(SECTOR_BYTES);
                let end = end.min(self.file.metadata()?.len());
                let length = buffer.len().min(end.saturating_sub(self.position) as usize);
                buffer[..length].fill(0);
                self.has_bad_sector = true;
                length
            }
            read => read?,
        };
        self.position += length as u64;
        Ok(length)
    }
}

impl Seek for PatchedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = match to {
            SeekFrom::Start(position) => position,
            SeekFrom::Current(step) => self.position.saturating_add_signed(step),
            SeekFrom::End(step) => self.file.metadata()?.len().saturating_add_signed(step),
        };
        Ok(self.position)
    }
}

/// Drops a file's clean pages from the page cache, so that the next read reaches the disk.
pub(super) fn evict(path: &Path) {
    if let Ok(file) = File::open(path) {
        // A file system without a cache refuses the advice.
        let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }
}
