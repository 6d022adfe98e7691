//! Reads the entries of a table without its index, skipping whatever fails a checksum. The database
//! itself gives up at the first bad block, and needs the end of the file to read any of it.
//!
//! A table begins with its data blocks:
//!
//! ```text
//! header   "LSM\x03", type (0: data), XXH3-128 of the body, its length twice (u32),
//!          the low 32 bits of the XXH3-128 of these bytes
//! body     entries, 0xff, indexes, and a trailer of 31 bytes that begins with the restart interval
//! entry    kind (0: value), sequence number, [length of the prefix shared with the last restart],
//!          length and rest of the key, [length and bytes of the value]
//! ```
//!
//! Numbers are little-endian in the header, and LEB128 in entries.
//!
//! Source: lsm-tree 3.1, `src/table/{block,data_block}/`.

use std::io::{self, BufRead, BufReader, Read, Seek};

use xxhash_rust::xxh3::xxh3_128;

use super::entry::Entry;

const MAGIC: [u8; 4] = *b"LSM\x03";
const HEADER_BYTES: usize = 33;
const TRAILER_BYTES: usize = 31;
/// The type of a data block, and the kind of an entry with a value.
const DATA: u8 = 0;
const END_OF_ENTRIES: u8 = 0xff;
/// Bytes of a block. One ends with the value that takes it past 4 KiB.
const BLOCK_BYTES_MAX: usize = 16 << 20;

/// Passes every valid entry to `take`. Returns whether all data blocks were valid, and an index
/// followed them.
pub(super) fn read(
    source: impl Read + Seek,
    take: &mut dyn FnMut(Entry<'_>) -> io::Result<()>,
) -> io::Result<bool> {
    let (mut source, mut body) = (BufReader::new(source), Vec::new());
    let (mut header, mut is_whole) = ([0; HEADER_BYTES], true);
    loop {
        match source.read_exact(&mut header) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            read => read?,
        }
        let length = u32::from_le_bytes(*header[21..].first_chunk().expect("four bytes")) as usize;
        let is_valid = header.starts_with(&MAGIC) && header[29..] == checksum(&header[..29])[..4];
        if !is_valid || length > BLOCK_BYTES_MAX {
            is_whole = false;
            source.seek_relative(1 - HEADER_BYTES as i64)?;
            source.skip_until(MAGIC[0])?;
            source.seek_relative(-1)?;
            continue;
        }
        if header[4] != DATA && is_whole {
            return Ok(true);
        }
        body.clear();
        source.by_ref().take(length as u64).read_to_end(&mut body)?;
        is_whole &=
            header[4] == DATA && header[5..21] == checksum(&body) && read_body(&body, take)?;
    }
}

/// Passes the entries of a block to `take`. Returns false if the block is malformed.
pub(super) fn read_body(
    body: &[u8],
    take: &mut dyn FnMut(Entry<'_>) -> io::Result<()>,
) -> io::Result<bool> {
    let Some((mut rest, trailer)) = body.split_last_chunk::<TRAILER_BYTES>() else {
        return Ok(false);
    };
    let (mut base, mut key) = (Vec::new(), Vec::new());
    for position in (0..trailer[0]).cycle() {
        if rest.first() == Some(&END_OF_ENTRIES) {
            return Ok(true);
        }
        let Some(entry) = parse_entry(&mut rest, (position > 0).then_some(&base), &mut key) else {
            break;
        };
        if position == 0 {
            entry.key.clone_into(&mut base);
        }
        take(entry)?;
    }
    Ok(false)
}

fn parse_entry<'a, 'b: 'a>(
    rest: &mut &'b [u8],
    base: Option<&[u8]>,
    key: &'a mut Vec<u8>,
) -> Option<Entry<'a>> {
    let (kind, sequence) = (*rest.split_off_first()?, parse_number(rest)?);
    key.clear();
    if let Some(base) = base {
        key.extend(base.get(..usize::try_from(parse_number(rest)?).ok()?)?);
    }
    key.extend(parse_bytes(rest)?);
    let value = match kind {
        DATA => Some(parse_bytes(rest)?),
        1 | 2 => None,
        _ => return None,
    };
    Some(Entry {
        sequence,
        key,
        value,
    })
}

fn parse_number(rest: &mut &[u8]) -> Option<u64> {
    let number;
    (number, *rest) = postcard::take_from_bytes(rest).ok()?;
    Some(number)
}

fn parse_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(parse_number(rest)?).ok()?;
    rest.split_off(..length)
}

/// Encodes a data block with one entry.
pub(super) fn encode_block(key: &[u8], value: &[u8]) -> Vec<u8> {
    let (sequence, restart_interval) = (0_u64, 1_u8);
    let fields = (DATA, sequence, key, value, END_OF_ENTRIES, restart_interval);
    let mut body = postcard::to_vec(&fields).expect("bytes and numbers can be serialized");
    body.extend([0; TRAILER_BYTES - 1]);
    let length = (body.len() as u32).to_le_bytes();
    let header = [&MAGIC[..], &[DATA], &checksum(&body), &length, &length].concat();
    [&header, &checksum(&header)[..4], &body].concat()
}

fn checksum(bytes: &[u8]) -> [u8; 16] {
    xxh3_128(bytes).to_le_bytes()
}
