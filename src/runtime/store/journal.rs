//! Checks and repairs the database's journals before the database opens them.
//!
//! Every group commit is one batch in the newest journal: start (tag, count, sequence number),
//! items, end (tag, checksum, magic). The database reads up to the first malformed entry and
//! truncates the rest, and refuses to open if a checksum is wrong. Both behaviours hide an
//! important difference:
//!
//! - The last batch is *torn*: power failed before its fsync returned. It was never acknowledged,
//!   and is truncated.
//! - A batch is invalid and valid ones follow it: the journal is *damaged*. Acknowledged writes are
//!   lost, and a removed key may reappear. Batches with only a wrong checksum are cut out; any
//!   other malformed data ends the journal. [`RepairReport::damage`] reports this.
//!
//! The checksums do not cover the sequence numbers, so a number that does not increase, or that
//! jumps too far, also counts as invalid.
//!
//! A value may contain bytes that look like a batch. They can make a torn journal count as damaged,
//! but are never accepted as a batch. Nothing is written if the journals are intact.
//!
//! Source: fjall 3.1, `src/journal/{entry,batch_reader,writer}.rs`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use xxhash_rust::xxh3::Xxh3;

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
/// Maximum increase of the sequence number from one batch to the next.
const SEQUENCE_GAP_MAX: u64 = 1 << 32;

/// The findings of [`repair`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RepairReport {
    /// Describes where valid batches followed invalid ones. `None` if the journal is intact or
    /// torn.
    pub damage: Option<String>,
    /// Bytes of a torn batch that were truncated.
    pub torn_bytes: u64,
    /// The sequence number of the last valid batch.
    pub last: Option<u64>,
}

/// The result of scanning one journal.
#[derive(Debug, Default)]
struct Scan {
    /// The byte ranges of valid batches, merged where adjacent.
    valid: Vec<Range<u64>>,
    /// Batches of which only the checksum or the sequence number is wrong.
    bad: Vec<Range<u64>>,
    /// The offset at which malformed data begins.
    broken: Option<u64>,
    /// A valid batch follows the malformed data.
    has_valid_tail: bool,
    /// The sequence number of the last valid batch.
    last: Option<u64>,
}

/// Checks and repairs the journals of a closed database. Before it changes a damaged journal, it
/// calls `record_damage` with the reason, which must persist it.
///
/// # Errors
/// Any I/O error. No valid data was changed.
pub(super) fn repair(
    database: &Path,
    mut record_damage: impl FnMut(&str) -> io::Result<()>,
) -> io::Result<RepairReport> {
    let mut report = RepairReport::default();
    let journals = journals(database)?;
    for (index, path) in journals.iter().enumerate() {
        let is_last = index + 1 == journals.len();
        let scan = read_journal(path)?;
        report.last = report.last.max(scan.last);
        let Some(first) = scan.first_error() else {
            continue;
        };
        if is_last && scan.is_torn() {
            let file = OpenOptions::new().write(true).open(path)?;
            report.torn_bytes += file.metadata()?.len().saturating_sub(first);
            file.set_len(first)?;
            file.sync_all()?;
            continue;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let reason = format!("{name} is corrupt at byte {first}, with valid writes after it");
        record_damage(&reason)?;
        rewrite(path, &scan.valid)?;
        report.damage.get_or_insert(reason);
    }
    Ok(report)
}

impl Scan {
    fn accept(&mut self, range: Range<u64>) {
        match self.valid.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.valid.push(range),
        }
    }

    /// Reclassifies the most recently accepted batch as bad.
    fn reject_last(&mut self, range: Range<u64>) {
        if let Some(last) = self.valid.last_mut() {
            last.end = range.start;
        }
        self.valid.retain(|range| !range.is_empty());
        self.bad.push(range);
    }

    fn first_error(&self) -> Option<u64> {
        let bad = self.bad.first().map(|range| range.start);
        bad.into_iter().chain(self.broken).min()
    }

    /// Returns whether nothing valid follows the first error.
    fn is_torn(&self) -> bool {
        let first = self.first_error();
        let follows = self.valid.iter().any(|range| Some(range.start) > first);
        !follows && !self.has_valid_tail
    }
}

/// Lists the journals, oldest first.
fn journals(database: &Path) -> io::Result<Vec<PathBuf>> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        let number = stem.and_then(|stem| stem.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| path.extension().is_some_and(|e| e == "jnl")) {
            journals.push((number, path));
        }
    }
    journals.sort();
    Ok(journals.into_iter().map(|(_, path)| path).collect())
}

/// Rewrites the journal with only these ranges. A power cut leaves the old or the new file.
fn rewrite(path: &Path, parts: &[Range<u64>]) -> io::Result<()> {
    let new = path.with_extension("jnl.new");
    let mut source = File::open(path)?;
    let mut target = File::create(&new)?;
    for part in parts {
        source.seek(SeekFrom::Start(part.start))?;
        let mut part = (&mut source).take(part.end - part.start);
        io::copy(&mut part, &mut target)?;
    }
    target.flush()?;
    target.sync_all()?;
    fs::rename(&new, path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

fn read_journal(path: &Path) -> io::Result<Scan> {
    let mut scan = Scan::default();
    let mut reader = BufReader::new(File::open(path)?);
    let (mut at, mut sequence) = (0, None);
    // The last valid batch, and the sequence number before it.
    let mut last: Option<(Range<u64>, Option<u64>)> = None;
    loop {
        let batch = read_batch(&mut reader)?;
        let end = reader.stream_position()?;
        match batch {
            Batch::Valid(number) if !follows(number, sequence) => {
                match last.take().filter(|(_, before)| follows(number, *before)) {
                    // The wrong sequence number is that of the previous batch, not of this one.
                    Some((range, before)) => {
                        scan.reject_last(range);
                        scan.accept(at..end);
                        last = Some((at..end, before));
                        sequence = Some(number);
                    }
                    None => scan.bad.push(at..end),
                }
            }
            Batch::Valid(number) => {
                last = Some((at..end, sequence));
                sequence = Some(number);
                scan.accept(at..end);
            }
            Batch::Bad => scan.bad.push(at..end),
            Batch::Malformed => break,
        }
        at = end;
    }
    scan.last = sequence;
    let rest = data_from(reader.get_ref(), at)?;
    if rest.iter().all(|byte| *byte == 0) {
        // The rest is preallocated space that was never written.
        return Ok(scan);
    }
    scan.broken = Some(at);
    let behind = 1..rest.len().saturating_sub(START_BYTES);
    scan.has_valid_tail = behind.into_iter().any(|from| {
        let bytes = &rest[from..];
        let number = u64::from_le_bytes(
            *bytes[5..]
                .first_chunk()
                .expect("the range leaves room for a batch header"),
        );
        bytes[0] == START
            && follows(number, sequence)
            && matches!(read_batch(&mut io::Cursor::new(bytes)), Ok(Batch::Valid(_)))
    });
    Ok(scan)
}

/// Returns whether `number` is a plausible sequence number after `before`.
fn follows(number: u64, before: Option<u64>) -> bool {
    let rise = before.map_or(Some(1), |before| number.checked_sub(before));
    rise.is_some_and(|rise| (1..=SEQUENCE_GAP_MAX).contains(&rise))
}

/// Reads the file from `from` onwards, without its trailing holes.
fn data_from(file: &File, from: u64) -> io::Result<Vec<u8>> {
    let mut end = from;
    loop {
        let at = i64::try_from(end).map_err(io::Error::other)?;
        let data = match lseek(file, at, Whence::SeekData) {
            Ok(data) => data,
            // Only holes remain.
            Err(Errno::ENXIO) => break,
            Err(error) => return Err(error.into()),
        };
        end = lseek(file, data, Whence::SeekHole)?.unsigned_abs();
    }
    let mut bytes = Vec::new();
    let mut file = file;
    file.seek(SeekFrom::Start(from))?;
    file.take(end - from).read_to_end(&mut bytes)?;
    Ok(bytes)
}

enum Batch {
    /// A valid batch, with its sequence number.
    Valid(u64),
    /// The entries are well-formed, but the checksum is wrong.
    Bad,
    /// The bytes are not a batch.
    Malformed,
}

fn read_batch(reader: &mut impl Read) -> io::Result<Batch> {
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
    let key = u16::from_le_bytes(*head[10..].first_chunk().expect("two bytes"));
    let stored = u32::from_le_bytes(*head[16..].first_chunk().expect("four bytes"));
    let mut left = usize::from(key) + stored as usize;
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
