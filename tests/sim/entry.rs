//! The on-disk format of the simulated store: group headers, and the extents of their values.

use roundel_base::item::{self, Key, Record, Value};
use roundel_base::store::StoreError;
use roundel_base::version::{Stamp, Version};
use serde::{Deserialize, Serialize};

use crate::disk::{Disk, SECTOR_BYTES};
use crate::rng::mix_bytes;

pub const MAGIC: u64 = 0x726f_756e_6465_6c31;
/// Size of the fixed header: magic, sequence number, lengths, previous checksum and checksum.
pub const HEAD_BYTES: usize = 40;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Extent {
    pub at: usize,
    pub length: usize,
    pub sum: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredItem {
    pub version: Version,
    /// `None` is a tombstone.
    pub value: Option<Extent>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Entry {
    Item(Key, StoredItem),
    Drop(Key),
    Meta(String, Option<Extent>),
    Row(Vec<u8>, Option<Extent>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Head {
    pub entries: Vec<Entry>,
    pub high_water: Option<Stamp>,
}

impl StoredItem {
    pub fn is_readable(&self, disk: &Disk) -> bool {
        let value = self.value.as_ref();
        value.is_none_or(|extent| read(disk, extent).is_some())
    }
}

impl Entry {
    /// Whether the entry's value is missing or fails its checksum.
    pub fn is_torn(&self, disk: &Disk) -> bool {
        let value = match self {
            Entry::Item(_, StoredItem { value, .. })
            | Entry::Meta(_, value)
            | Entry::Row(_, value) => value.as_ref(),
            Entry::Drop(_) => None,
        };
        value.is_some_and(|extent| read(disk, extent).is_none())
    }

    /// The same entry with `base` added to its offsets, which makes them absolute.
    pub fn rebased(&self, base: usize) -> Entry {
        let rebase = |extent: &Extent| Extent {
            at: extent.at + base,
            ..extent.clone()
        };
        match self {
            Entry::Item(key, stored) => Entry::Item(
                key.clone(),
                StoredItem {
                    version: stored.version,
                    value: stored.value.as_ref().map(rebase),
                },
            ),
            Entry::Drop(key) => Entry::Drop(key.clone()),
            Entry::Meta(name, extent) => Entry::Meta(name.clone(), extent.as_ref().map(rebase)),
            Entry::Row(name, extent) => Entry::Row(name.clone(), extent.as_ref().map(rebase)),
        }
    }
}

/// A group header read from disk, with a valid checksum.
pub struct RawHead<'a> {
    pub sequence: u64,
    pub previous_sum: u64,
    pub bytes: &'a [u8],
    pub sum: u64,
    /// The first sector after the group.
    pub end: usize,
}

pub fn head_at(disk: &Disk, sector: usize) -> Option<RawHead<'_>> {
    let at = sector * SECTOR_BYTES;
    let word = |index: usize| -> Option<u64> {
        let bytes = disk.read(at + index * 8, 8)?;
        Some(u64::from_le_bytes(bytes.try_into().ok()?))
    };
    if word(0)? != MAGIC {
        return None;
    }
    let (sequence, lengths, previous_sum, sum) = (word(1)?, word(2)?, word(3)?, word(4)?);
    let (head_length, body_length) = ((lengths >> 32) as usize, lengths as u32 as usize);
    let bytes = disk.read(at + HEAD_BYTES, head_length)?;
    let head_sectors = (HEAD_BYTES + head_length).div_ceil(SECTOR_BYTES);
    let body_sectors = body_length.div_ceil(SECTOR_BYTES);
    (mix_bytes(previous_sum ^ sequence ^ lengths, bytes) == sum).then_some(RawHead {
        sequence,
        previous_sum,
        bytes,
        sum,
        end: sector + head_sectors + body_sectors,
    })
}

pub fn read<'a>(disk: &'a Disk, extent: &Extent) -> Option<&'a [u8]> {
    let bytes = disk.read(extent.at, extent.length)?;
    (mix_bytes(0, bytes) == extent.sum).then_some(bytes)
}

/// Reads an extent. A failure marks the disk, so that the process restarts and discards the value.
pub fn read_or_mark<'a>(disk: &'a Disk, extent: &Extent) -> Result<&'a [u8], StoreError> {
    read(disk, extent).ok_or_else(|| {
        disk.is_unreadable.set(true);
        StoreError::Corrupt("sum".into())
    })
}

/// Builds an item's head. All values are small here, so half of them are treated as large and left
/// out.
pub fn head(disk: &Disk, stored: &StoredItem, whole_max: usize) -> item::Head {
    let is_large = stored.version.stamp.0.count_ones().is_multiple_of(2);
    let whole = record(disk, stored)
        .ok()
        .filter(|_| whole_max > 0 && !is_large);
    item::Head {
        version: stored.version,
        size: stored.value.as_ref().map(|extent| extent.length),
        value: whole.and_then(|record| record.value),
    }
}

pub fn record(disk: &Disk, stored: &StoredItem) -> Result<Record, StoreError> {
    let value = match &stored.value {
        None => None,
        Some(extent) => {
            let bytes = read_or_mark(disk, extent)?;
            let value: Value = postcard::from_bytes(bytes)
                .map_err(|error| StoreError::Corrupt(error.to_string()))?;
            Some(value)
        }
    };
    Ok(Record {
        version: stored.version,
        value,
    })
}
