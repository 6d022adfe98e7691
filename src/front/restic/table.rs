//! The position of every blob of a repository, in 24 bytes each.
//!
//! It keeps only the first eight bytes of a blob's id. A reader tries every match and verifies the
//! whole id, so a collision cannot deliver wrong bytes.

use crate::error::{Error, check_memory};
use crate::wire::Hash;
use crate::wire::cipher::OVERHEAD_BYTES;
use crate::wire::index::Pack;

/// The most blobs in a repository: about 8 TB of photos.
const BLOBS_MAX: u64 = 8_000_000;
/// The copies of a blob that are tried.
const COPIES_MAX: usize = 8;

/// The blobs of a repository.
#[derive(Default)]
pub(crate) struct Table {
    packs: Vec<Hash>,
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    prefix: u64,
    pack: u32,
    offset: u32,
    length: u32,
    /// 0 unless it is compressed.
    uncompressed_length: u32,
}

/// The place of one copy of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) pack: Hash,
    pub(crate) offset: u32,
    pub(crate) length: u32,
    /// The length of its content, if it is compressed.
    pub(crate) uncompressed_length: Option<u32>,
}

impl Table {
    /// Checks that a table for this many more blobs is allowed, and fits into the memory.
    pub(crate) fn check_room(&self, blobs: u64) -> Result<(), Error> {
        if self.entries.len().max(self.packs.len()) as u64 + blobs > BLOBS_MAX {
            return Err(Error::TooLarge("this backup"));
        }
        check_memory(blobs * size_of::<Entry>() as u64)
    }

    /// Adds the packs of an index file. [`Table::sort`] must follow before the next search.
    pub(crate) fn add(&mut self, packs: &[Pack]) -> Result<(), Error> {
        let count = packs.iter().map(|it| it.blobs().len()).sum();
        self.check_room(count as u64)?;
        (self.entries.try_reserve(count)).map_err(|_| Error::NoMemory)?;
        for pack in packs.iter().filter(|it| !it.blobs().is_empty()) {
            self.entries.extend(pack.blobs().iter().map(|blob| Entry {
                prefix: blob.id.prefix(),
                pack: self.packs.len() as u32,
                offset: blob.offset,
                length: blob.length,
                uncompressed_length: blob.uncompressed_length.unwrap_or(0),
            }));
            self.packs.push(pack.id);
        }
        Ok(())
    }

    pub(crate) fn sort(&mut self) {
        self.entries.sort_unstable_by_key(|it| it.prefix);
        self.entries.shrink_to_fit();
    }

    /// Returns the places that may have a blob.
    pub(crate) fn find(&self, id: &Hash) -> impl Iterator<Item = Location> {
        let prefix = id.prefix();
        let from = &self.entries[self.entries.partition_point(|it| it.prefix < prefix)..];
        let matches = from.iter().take_while(move |it| it.prefix == prefix);
        matches.take(COPIES_MAX).map(|entry| Location {
            pack: self.packs[entry.pack as usize],
            offset: entry.offset,
            length: entry.length,
            uncompressed_length: Some(entry.uncompressed_length).filter(|it| *it > 0),
        })
    }
}

impl Location {
    /// Returns the length of the blob's content.
    pub(crate) fn content_length(&self) -> u32 {
        (self.uncompressed_length).unwrap_or(self.length.saturating_sub(OVERHEAD_BYTES as u32))
    }
}
