//! A simulated block device: 512-byte sectors behind a write cache that only a flush empties.
//!
//! At a power cut each cached sector is written or lost at random, so unsynced writes are lost,
//! torn between sectors and reordered. A lying device acknowledges a flush without performing it.
//! Bit rot flips one durable bit. The device knows nothing about records.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use roundel_base::store::{META_DAMAGE, META_OTHERS};

use crate::rng::SimRng;

/// The unit of atomic writes.
pub const SECTOR_BYTES: usize = 512;

/// An I/O error (EIO).
#[derive(Debug, PartialEq, Eq)]
pub struct IoError;

#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The contents as reads see them: durable data overlaid with the cache.
    visible: Vec<u8>,
    durable: Vec<u8>,
    /// Sectors in the cache, in the order they were written.
    dirty: Vec<usize>,
    /// Whether flushes are acknowledged without being performed.
    pub lies: bool,
    /// The damage flag, set when the store finds a damaged log or an unreadable value. It is stored
    /// outside the log.
    pub damage: Option<&'static [u8]>,
    /// The mark that other boards store replicas too, also stored outside the log.
    pub others: bool,
    /// A value could not be read. The next start discards all unreadable values.
    pub is_unreadable: Cell<bool>,
    /// Offsets of the discarded values.
    pub discarded: BTreeSet<usize>,
    /// Other programs have filled the disk, so the store refuses puts.
    pub full: bool,
    /// Extra latency of a flush.
    pub extra_latency: Duration,
    pub fails_next_flush: bool,
}

impl Disk {
    /// The marks stored outside the log, as metas.
    pub fn marks(&self) -> impl Iterator<Item = (String, Bytes)> {
        let damage = self.damage.map(|mark| (META_DAMAGE, mark));
        let others = self.others.then_some((META_OTHERS, &[][..]));
        let marks = damage.into_iter().chain(others);
        marks.map(|(name, bytes)| (name.to_owned(), Bytes::from_static(bytes)))
    }

    /// Writes whole sectors into the cache.
    pub fn write(&mut self, sector: usize, bytes: &[u8]) {
        let start = sector * SECTOR_BYTES;
        let sectors = bytes.len().div_ceil(SECTOR_BYTES);
        let end = start + sectors * SECTOR_BYTES;
        grow(&mut self.visible, end);
        self.visible[start..start + bytes.len()].copy_from_slice(bytes);
        self.visible[start + bytes.len()..end].fill(0);
        self.dirty.extend(sector..sector + sectors);
    }

    pub fn read(&self, at: usize, length: usize) -> Option<&[u8]> {
        self.visible.get(at..at + length)
    }

    pub fn sectors(&self) -> usize {
        self.visible.len() / SECTOR_BYTES
    }

    /// Writes the cache to durable storage.
    pub fn flush(&mut self, rng: &mut SimRng) -> Result<(), IoError> {
        if std::mem::take(&mut self.fails_next_flush) {
            // Like the kernel after a failed writeback: some pages are written, and all are marked
            // clean.
            self.lose_cache(rng);
            return Err(IoError);
        }
        self.sync();
        Ok(())
    }

    /// Like `flush`, but never fails.
    pub fn sync(&mut self) {
        if !self.lies {
            for sector in std::mem::take(&mut self.dirty) {
                self.write_through(sector);
            }
        }
    }

    /// Discards everything from this sector on.
    pub fn truncate(&mut self, sector: usize) {
        self.visible.truncate(sector * SECTOR_BYTES);
        self.durable.truncate(sector * SECTOR_BYTES);
        self.dirty.retain(|dirty| *dirty < sector);
        self.discarded.retain(|at| *at < sector * SECTOR_BYTES);
    }

    /// Simulates a power cut: each cached sector is written or lost.
    pub fn cut_power(&mut self, rng: &mut SimRng) {
        self.lose_cache(rng);
    }

    fn lose_cache(&mut self, rng: &mut SimRng) {
        for sector in std::mem::take(&mut self.dirty) {
            if rng.coin() {
                self.write_through(sector);
            }
        }
        self.visible.clone_from(&self.durable);
    }

    fn write_through(&mut self, sector: usize) {
        let range = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
        grow(&mut self.durable, range.end);
        self.durable[range.clone()].copy_from_slice(&self.visible[range]);
    }

    /// Flips one durable bit.
    pub fn rot(&mut self, rng: &mut SimRng) {
        if self.durable.is_empty() {
            return;
        }
        let at = rng.below(self.durable.len());
        let bit = 1 << rng.below(8);
        self.durable[at] ^= bit;
        self.visible[at] ^= bit;
    }
}

/// Appends zeros up to a length. In a debug build `resize` would write them one by one.
fn grow(bytes: &mut Vec<u8>, length: usize) {
    bytes.extend_from_slice(&vec![0; length.saturating_sub(bytes.len())]);
}
