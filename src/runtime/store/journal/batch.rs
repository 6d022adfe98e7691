//! Parses one batch of a journal: start (tag, count, sequence number), items, end (tag, checksum,
//! magic).
//!
//! Source: fjall 3.1, `src/journal/entry.rs`.

use std::io::{self, ErrorKind, Read};

use xxhash_rust::xxh3::Xxh3;

use super::Take;
use crate::store::entry::Entry;

/// The tags with which entries begin.
const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
/// The last bytes of a batch.
const MAGIC: [u8; 4] = *b"FJL\x03";
/// Tag, count and sequence of a batch's start.
const START_BYTES: usize = 13;
/// Values are checksummed in chunks of this size.
const CHUNK_BYTES: usize = 16 * 1_024;
pub(super) enum Batch {
    /// A valid batch, with its sequence number.
    Valid(u64),
    /// The entries are well-formed, but the checksum is wrong.
    Bad,
    /// The bytes are not a batch.
    Malformed,
}

pub(super) fn read_batch(reader: &mut impl Read) -> io::Result<Batch> {
    match parse_batch(reader) {
        Ok(batch) => Ok(batch),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Batch::Malformed),
        Err(error) => Err(error),
    }
}

fn parse_batch(reader: &mut impl Read) -> io::Result<Batch> {
    let start: [u8; START_BYTES] = read_array(reader)?;
    let (&count, rest) = start[1..].split_first_chunk().expect("four bytes");
    let sequence = u64::from_le_bytes(*rest.first_chunk().expect("eight bytes"));
    if start[0] != START {
        return Ok(Batch::Malformed);
    }
    let mut checksum = Xxh3::new();
    for _ in 0..u32::from_le_bytes(count) {
        if !read_entry(reader, &mut checksum)? {
            return Ok(Batch::Malformed);
        }
    }
    let end: [u8; 13] = read_array(reader)?;
    let expected = u64::from_le_bytes(*end[1..].first_chunk().expect("eight bytes"));
    if end[0] != END || end[9..] != MAGIC {
        return Ok(Batch::Malformed);
    }
    Ok(match checksum.digest() == expected {
        true => Batch::Valid(sequence),
        false => Batch::Bad,
    })
}

/// Adds one item or keyspace-clear entry to the checksum. Returns false for any other entry.
fn read_entry(reader: &mut impl Read, checksum: &mut Xxh3) -> io::Result<bool> {
    let [tag]: [u8; 1] = read_array(reader)?;
    checksum.update(&[tag]);
    if tag == CLEAR {
        checksum.update(&read_array::<8>(reader)?);
        return Ok(true);
    }
    if tag != ITEM {
        return Ok(false);
    }
    // Value type, compression, keyspace, then the lengths of key, value and value as stored.
    let head: [u8; 20] = read_array(reader)?;
    checksum.update(&head);
    let Some((key, value)) = lengths_of(&head) else {
        return Ok(false);
    };
    let mut left = key.saturating_add(value);
    let mut chunk = [0; CHUNK_BYTES];
    while left > 0 {
        let length = left.min(CHUNK_BYTES);
        reader.read_exact(&mut chunk[..length])?;
        checksum.update(&chunk[..length]);
        left -= length;
    }
    Ok(true)
}

fn read_array<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Returns the sequence number if the bytes begin like a batch.
pub(super) fn sequence_of(bytes: &[u8]) -> Option<u64> {
    let start: &[u8; START_BYTES] = bytes.first_chunk().filter(|it| it[0] == START)?;
    start.last_chunk().copied().map(u64::from_le_bytes)
}

/// Returns the lengths of an item's key and value, if the two copies of the latter agree.
fn lengths_of(head: &[u8; 20]) -> Option<(usize, usize)> {
    let key = u16::from_le_bytes(*head[10..].first_chunk()?);
    let value = u32::from_le_bytes(*head.last_chunk()?);
    (head[12..16] == head[16..]).then_some((key.into(), value as usize))
}

/// Returns how far the items of a malformed batch reach by their own, plausible, lengths.
pub(super) fn claimed_bytes(bytes: &[u8]) -> usize {
    let mut at = START_BYTES;
    while let Some([ITEM, rest @ ..]) = bytes.get(at..)
        && let Some((key, value)) = rest.first_chunk().and_then(lengths_of)
        && key <= 2 * roundel_base::limit::KEY_BYTES_MAX
    {
        at = at.saturating_add(21 + key).saturating_add(value);
    }
    at
}

/// Passes the items of a batch that is known to be valid to `take`.
pub(super) fn take_items(reader: &mut impl Read, take: Take<'_>) -> io::Result<()> {
    let start: [u8; START_BYTES] = read_array(reader)?;
    let sequence = sequence_of(&start).unwrap_or(0);
    let mut bytes = Vec::new();
    for _ in 0..u32::from_le_bytes(*start[1..].first_chunk().expect("four bytes")) {
        if read_array(reader)? != [ITEM] {
            // The store never clears a keyspace.
            read_array::<8>(reader)?;
            continue;
        }
        let head: [u8; 20] = read_array(reader)?;
        let (key, value) = lengths_of(&head).unwrap_or_default();
        bytes.clear();
        reader
            .by_ref()
            .take(key as u64 + value as u64)
            .read_to_end(&mut bytes)?;
        let (key, value) = bytes
            .split_at_checked(key)
            .ok_or(ErrorKind::UnexpectedEof)?;
        let keyspace = u64::from_le_bytes(*head[2..].first_chunk().expect("eight bytes"));
        let value = (head[0] == 0).then_some(value);
        take(
            keyspace,
            Entry {
                sequence,
                key,
                value,
            },
        )?;
    }
    read_array::<13>(reader).map(drop)
}
