//! The on-disk format: the layout of records and of the store's internal metas, and its version.
//!
//! There is no checksum here. fjall keeps a 128-bit XXH3 over every block and every journal batch
//! and verifies it on each read from disk, so a second checksum would only add wear. This module
//! only has to detect an unknown layout.
//!
//! A record, under the key's bytes in keyspace `items`:
//!
//! ```text
//! offset  0  format, 0x01
//!         1  kind: 0 tombstone, 1 JSON, 2 bytes, 3 a block in a file (`large`)
//!         2  stamp, u64 big-endian
//!        10  node id, 32 bytes
//!        42  the value, to the end; a tombstone has none; kind 3 has its length, u32 big-endian
//! ```
//!
//! A merged value is of kind 2; its version marks it (`base/merge`). Only format 3 has any.
//!
//! Keyspace `metas` holds the machines' values under their own names. The store's internal metas
//! begin with a dot: `.hlc` (u64 big-endian, the high-water timestamp), `.counts` (two u64
//! big-endian: live items, tombstones), and `.t` followed by the two bytes of a cell's number (u128
//! big-endian, the cell's digest in the hash tree; absent for a cell without items). `.r` and
//! `.x` hold the tree's sums for key ranges and for blocks of files in the same way. `.a` followed
//! by a key holds a record that is set aside. Older releases ignore these three, and keep them.
//!
//! Keyspace `rows` holds a machine's rows unchanged. It is created with the first row, and a
//! release that does not know it ignores it.
//!
//! Format 1 has no hash tree; the tree is added when such a store is opened. Format 3 adds own
//! keys, kind 3, and two more numbers in `.counts`: the bytes of files, and those of them outside
//! the database. Own keys do not count as items. A store changes to format 3 only when its ring is
//! raised, and never back. Format 4 differs only in its own keys (`base/object/history`).
//! Format 5 adds those of `base/reading`, and versions with a deadline (`base/expiry`).

use bytes::Bytes;

use roundel_base::cell::Cell;
use roundel_base::id::Id;
use roundel_base::item::{self, Record, Value};
use roundel_base::range::KeyRange;
use roundel_base::tree::Sum;
use roundel_base::version::{Stamp, Version};

/// The newest format of everything in the store's directory: that of a ring with expiring values
/// or a history of keys.
pub const STORE_FORMAT: u32 = 5;
/// The format of a ring with file history.
pub(super) const STORE_FORMAT_HISTORY: u32 = 4;
/// The format of a ring that is raised for files.
pub(super) const STORE_FORMAT_FILES: u32 = 3;
/// The format of a store whose ring is not raised. Older releases read it.
pub const STORE_FORMAT_UNRAISED: u32 = 2;
/// The kind of a record whose value is a file.
const KIND_LARGE: u8 = 3;
/// First byte of a record.
const RECORD_FORMAT: u8 = 0x01;
/// Bytes before the value.
const RECORD_HEAD_BYTES: usize = 42;
/// Name of the meta that holds the high-water timestamp.
pub(super) const HIGH_WATER: &str = ".hlc";
/// Name of the meta that counts items and tombstones.
pub(super) const COUNTS: &str = ".counts";
/// Name of the meta that is written to probe a reopened store.
pub(super) const PROBE: &str = ".probe";
/// Prefixes of the names of the metas that hold the sums of the hash tree.
pub(super) const SUM_PREFIXES: [[u8; 2]; 3] = [CELL_PREFIX, FILE_BLOCKS_PREFIX, RANGE_PREFIX];
const CELL_PREFIX: [u8; 2] = *b".t";
const FILE_BLOCKS_PREFIX: [u8; 2] = *b".x";
const RANGE_PREFIX: [u8; 2] = *b".r";
/// Prefix of the names of the metas that hold the records which are set aside, and the first name
/// after all of them.
pub(super) const ASIDE_PREFIX: [u8; 2] = *b".a";
pub(super) const ASIDE_END: [u8; 2] = *b".b";
/// First character of the names of the store's internal metas.
pub(super) const INTERNAL_PREFIX: char = '.';

/// The reason why a record cannot be decoded: the disk is faulty, or a newer release wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FormatError {
    /// The record is shorter than its head.
    #[error("record too short: length {0}, expected at least {RECORD_HEAD_BYTES}")]
    Short(usize),
    /// An unknown layout.
    #[error("unknown record format {0}, expected {RECORD_FORMAT}")]
    Format(u8),
    /// An unknown kind, or a tombstone with a value.
    #[error("invalid record: kind {kind} with value length {value_bytes}")]
    Kind {
        /// The record's second byte.
        kind: u8,
        /// Bytes after the head.
        value_bytes: usize,
    },
}

/// The part of a record that comparisons need: its version, and whether it is a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub version: Version,
    pub tombstone: bool,
    /// The length of the value in bytes.
    pub size: usize,
    /// The value is a file.
    pub is_large: bool,
}

/// The totals of a store, or a change of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Clients' keys with a value.
    pub items: i64,
    /// Keys that were removed.
    pub tombstones: i64,
    /// Bytes of the values of own keys.
    pub file_bytes: i64,
    /// Those of them that are outside the database.
    pub large_bytes: i64,
}

impl Counts {
    /// Returns what one record contributes. An unreadable one (`None`) counts as an empty value.
    pub fn of(is_own: bool, head: Option<Head>) -> Self {
        let is_tombstone = head.is_some_and(|it| it.tombstone);
        let bytes = head.filter(|_| is_own).map_or(0, |it| it.size as i64);
        Counts {
            items: i64::from(!is_own && !is_tombstone),
            tombstones: i64::from(is_tombstone),
            file_bytes: bytes,
            large_bytes: bytes * i64::from(head.is_some_and(|it| it.is_large)),
        }
    }

    /// Adds `other`, or subtracts it if `sign` is -1.
    pub fn add(&mut self, other: Counts, sign: i64) {
        self.items += sign * other.items;
        self.tombstones += sign * other.tombstones;
        self.file_bytes += sign * other.file_bytes;
        self.large_bytes += sign * other.large_bytes;
    }

    /// Returns the four numbers, none of them below zero.
    pub fn totals(self) -> [u64; 4] {
        [
            self.items,
            self.tombstones,
            self.file_bytes,
            self.large_bytes,
        ]
        .map(|it| it.max(0) as u64)
    }

    /// Encodes totals. Without files they have the length that format 2 prescribes.
    pub fn encode(self) -> Vec<u8> {
        let length = if self.file_bytes > 0 { 4 } else { 2 };
        self.totals()[..length]
            .iter()
            .flat_map(|it| it.to_be_bytes())
            .collect()
    }

    /// Decodes totals. Returns `None` if the length is wrong.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, _) = bytes.as_chunks();
        let number = |at: usize| {
            numbers
                .get(at)
                .map_or(0, |it| i64::from_be_bytes(*it).clamp(0, i64::MAX / 2))
        };
        [16, 32].contains(&bytes.len()).then(|| Counts {
            items: number(0),
            tombstones: number(1),
            file_bytes: number(2),
            large_bytes: number(3),
        })
    }
}

/// Encodes a record.
pub(super) fn encode(record: &Record) -> Vec<u8> {
    let (kind, value): (u8, &[u8]) = match &record.value {
        None => (0, &[]),
        Some(Value::Json(bytes)) => (1, bytes),
        Some(Value::Binary(bytes)) => (2, bytes),
    };
    encode_parts(kind, record.version, value)
}

/// Encodes the record of a block whose value of `size` bytes is a file.
pub(super) fn encode_large(version: Version, size: usize) -> Vec<u8> {
    encode_parts(KIND_LARGE, version, &(size as u32).to_be_bytes())
}

fn encode_parts(kind: u8, version: Version, value: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(RECORD_HEAD_BYTES + value.len());
    out.extend([RECORD_FORMAT, kind]);
    out.extend(version.stamp.0.to_be_bytes());
    out.extend(version.node.as_bytes());
    out.extend(value);
    out
}

/// Reads the head alone, copying no value.
///
/// # Errors
/// [`FormatError`] when the bytes are not a record.
pub(super) fn decode_head(bytes: &[u8]) -> Result<Head, FormatError> {
    if bytes.len() < RECORD_HEAD_BYTES {
        return Err(FormatError::Short(bytes.len()));
    }
    if bytes[0] != RECORD_FORMAT {
        return Err(FormatError::Format(bytes[0]));
    }
    let kind = bytes[1];
    let value_bytes = bytes.len() - RECORD_HEAD_BYTES;
    let size = match (kind, &bytes[RECORD_HEAD_BYTES..]) {
        (0, []) | (1 | 2, _) => value_bytes,
        (KIND_LARGE, &[a, b, c, d]) => u32::from_be_bytes([a, b, c, d]) as usize,
        _ => return Err(FormatError::Kind { kind, value_bytes }),
    };
    let stamp = u64::from_be_bytes(bytes[2..10].try_into().expect("a slice of eight bytes"));
    let node = bytes[10..42].try_into().expect("a slice of 32 bytes");
    Ok(Head {
        version: Version {
            stamp: Stamp(stamp),
            node: Id::from_bytes(node),
        },
        tombstone: kind == 0,
        size,
        is_large: kind == KIND_LARGE,
    })
}

/// Reads a whole record whose value is not a file.
///
/// # Errors
/// [`FormatError`] when the bytes are not a record.
pub(super) fn decode(bytes: &[u8]) -> Result<Record, FormatError> {
    let head = decode_head(bytes)?;
    let value = || Bytes::copy_from_slice(&bytes[RECORD_HEAD_BYTES..]);
    Ok(Record {
        version: head.version,
        value: match bytes[1] {
            0 => None,
            1 => Some(Value::Json(value())),
            2 => Some(Value::Binary(value())),
            kind => {
                return Err(FormatError::Kind {
                    kind,
                    value_bytes: head.size,
                });
            }
        },
    })
}

/// Decodes a record's version and size, and copies its value only if that has at most `whole_max`
/// bytes.
///
/// # Errors
/// [`FormatError`] when the bytes are not a record.
pub(super) fn decode_in_part(bytes: &[u8], whole_max: usize) -> Result<item::Head, FormatError> {
    let head = decode_head(bytes)?;
    let size = head.size;
    let value = match size <= whole_max && !head.is_large {
        true => decode(bytes)?.value,
        false => None,
    };
    Ok(item::Head {
        version: head.version,
        size: (!head.tombstone).then_some(size),
        value,
    })
}

/// Returns the name of the meta that holds a key's record while it is set aside.
pub(super) fn aside_name(key: &item::Key) -> Vec<u8> {
    [&ASIDE_PREFIX[..], &key.to_bytes()].concat()
}

/// Returns the name of the meta that holds a sum of the hash tree.
pub(super) fn sum_name(sum: Sum) -> [u8; 4] {
    let ([dot, letter], number) = match sum {
        Sum::Cell(cell) => (CELL_PREFIX, cell.0),
        Sum::FileBlocks(cell) => (FILE_BLOCKS_PREFIX, cell.0),
        Sum::Range(range) => (RANGE_PREFIX, range.0),
    };
    let [high, low] = number.to_be_bytes();
    [dot, letter, high, low]
}

/// Decodes a sum of the hash tree. Returns `None` for any other meta.
pub(super) fn decode_sum(name: &[u8], bytes: &[u8]) -> Option<(Sum, u128)> {
    let (prefix, number) = name.split_first_chunk()?;
    let number = u16::from_be_bytes(number.try_into().ok()?);
    let sum = match *prefix {
        CELL_PREFIX => Sum::Cell(Cell(number)),
        FILE_BLOCKS_PREFIX => Sum::FileBlocks(Cell(number)),
        RANGE_PREFIX => Sum::Range(KeyRange(number)),
        _ => return None,
    };
    Some((sum, u128::from_be_bytes(bytes.try_into().ok()?)))
}

/// Decodes a big-endian u64. Returns `None` unless there are exactly eight bytes.
pub(super) fn decode_u64(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn record_round_trips(
            stamp: u64, node: [u8; 32], kind in 0u8..3, value: Vec<u8>
        ) {
            let value = Bytes::from(value);
            let record = Record {
                version: Version { stamp: Stamp(stamp), node: Id::from_bytes(node) },
                value: match kind {
                    0 => None,
                    1 => Some(Value::Json(value)),
                    _ => Some(Value::Binary(value)),
                },
            };
            let bytes = encode(&record);
            prop_assert_eq!(decode_head(&bytes).unwrap().version, record.version);
            prop_assert_eq!(decode_head(&bytes).unwrap().tombstone, record.value.is_none());
            for whole_max in [0, 8, usize::MAX] {
                let head = item::Head::of(&record, whole_max);
                prop_assert_eq!(decode_in_part(&bytes, whole_max).unwrap(), head);
            }
            prop_assert_eq!(decode(&bytes).unwrap(), record);
        }

        #[test]
        fn any_bytes_are_a_record_or_an_error(bytes: Vec<u8>) {
            if let Ok(record) = decode(&bytes) {
                prop_assert_eq!(encode(&record), bytes);
            }
        }

        #[test]
        fn sum_round_trips(number: u16, digest: u128) {
            let (cell, bytes) = (Cell(number), digest.to_be_bytes());
            for sum in [Sum::Cell(cell), Sum::FileBlocks(cell), Sum::Range(KeyRange(number))] {
                prop_assert_eq!(decode_sum(&sum_name(sum), &bytes), Some((sum, digest)));
            }
            prop_assert_eq!(decode_sum(HIGH_WATER.as_bytes(), &bytes), None);
        }

        #[test]
        fn counts_round_trip(items in 0..1_i64 << 60, tombstones in 0..99_i64, bytes in 0..3_i64) {
            let counts = Counts { items, tombstones, file_bytes: bytes, large_bytes: bytes / 2 };
            let encoded = counts.encode();
            prop_assert_eq!(encoded.len(), if bytes == 0 { 16 } else { 32 });
            prop_assert_eq!(Counts::decode(&encoded), Some(counts));
            prop_assert_eq!(Counts::decode(&encoded[1..]), None);
        }
    }

    #[test]
    fn layout_matches_the_documentation() {
        let record = Record {
            version: Version {
                stamp: Stamp(0x0102),
                node: Id::from_bytes([7; 32]),
            },
            value: Some(Value::Json(Bytes::from_static(b"\"x\""))),
        };
        let mut expected = vec![1, 1, 0, 0, 0, 0, 0, 0, 1, 2];
        expected.extend([7; 32]);
        expected.extend(b"\"x\"");
        assert_eq!(encode(&record), expected);
    }
}
