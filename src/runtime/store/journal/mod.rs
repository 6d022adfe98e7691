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
//!   lost, and a removed key may reappear. The invalid part is cut out, and
//!   [`RepairReport::damage`] reports this.
//!
//! The checksums do not cover the sequence numbers, so a number that does not increase, or that
//! jumps too far, also counts as invalid.
//!
//! A value may contain bytes that look like batches, so those after malformed data count only if
//! they reach the end of the journal or are too long for a value. Nothing is written if the
//! journals are intact.
//!
//! Source: fjall 3.1, `src/journal/{entry,batch_reader,writer}.rs`.

mod batch;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};

use self::batch::{Batch, read_batch, sequence_of};
use super::entry::{Entry, PatchedFile};
use roundel_base::limit;

/// Maximum increase of the sequence number from one batch to the next.
const SEQUENCE_GAP_MAX: u64 = 1 << 32;

/// Receives each entry with the number of its keyspace.
type Take<'a> = &'a mut dyn FnMut(u64, Entry<'_>) -> io::Result<()>;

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
/// calls `record_damage` with the reason and the journal, and that must persist the reason.
///
/// # Errors
/// Any I/O error. No valid data was changed.
pub(super) fn repair(
    database: &Path,
    mut record_damage: impl FnMut(&str, &Path) -> io::Result<()>,
) -> io::Result<RepairReport> {
    let mut report = RepairReport::default();
    let journals = list(database)?;
    if journals.is_empty() {
        // Without any journal, the database would start its sequence numbers again, and the next
        // replay would skip the new writes.
        let (path, reason) = (database.join("0.jnl"), "the journal is missing");
        record_damage(reason, &path)?;
        crate::datadir::write_atomically(&path, b"")?;
        report.damage = Some(reason.to_owned());
    }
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
            // The batch was never acknowledged. If it was, `committed` reveals the loss.
            file.set_len(first)?;
            file.sync_all()?;
            continue;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let reason = format!("{name} is corrupt at byte {first}, with valid writes after it");
        record_damage(&reason, path)?;
        rewrite(path, &scan.valid)?;
        report.damage.get_or_insert(reason);
    }
    Ok(report)
}

/// Copies the newest journal of a closed database to fresh blocks, after a failed sync. Linux has
/// marked the unwritten pages as clean, so later writes would follow a hole on the disk.
pub(super) fn rewrite_newest(database: &Path) -> io::Result<()> {
    let Some(path) = list(database)?.pop() else {
        return Ok(());
    };
    let end = data_end(&File::open(&path)?)?;
    rewrite(&path, std::slice::from_ref(&(0..end)))
}

/// Returns whether a journal that may be in use is free of damage, or has been deleted.
pub(super) fn is_intact(path: &Path) -> bool {
    match read_journal(path) {
        // The malformed data may have been a batch that was being written.
        Ok(scan) => {
            scan.bad.is_empty()
                && scan
                    .broken
                    .is_none_or(|at| !scan.has_valid_tail || is_batch_at(path, at))
        }
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

fn is_batch_at(path: &Path, at: u64) -> bool {
    let batch = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(at))?;
        read_batch(&mut BufReader::new(file))
    });
    matches!(batch, Ok(Batch::Valid(_)))
}

/// Passes the entries of all valid batches to `take`, and returns whether the journal is intact or
/// merely torn. With `is_lenient`, every valid batch after malformed data counts.
pub(super) fn read(mut file: PatchedFile, is_lenient: bool, take: Take<'_>) -> io::Result<bool> {
    let end = data_end(&file.file).unwrap_or(u64::MAX);
    Ok(read_from(BufReader::new(&mut file), end, is_lenient, take)? && !file.has_bad_sector)
}

/// Like [`read`], for any source that has only zeros from `end` on.
pub(super) fn read_from(
    mut reader: impl Read + Seek,
    end: u64,
    is_lenient: bool,
    take: Take<'_>,
) -> io::Result<bool> {
    let scan = scan(&mut reader, end, is_lenient)?;
    for range in &scan.valid {
        reader.seek(SeekFrom::Start(range.start))?;
        while reader.stream_position()? < range.end {
            batch::take_items(&mut reader, take)?;
        }
    }
    Ok(scan.first_error().is_none() || scan.is_torn())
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
pub(super) fn list(database: &Path) -> io::Result<Vec<PathBuf>> {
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
    let file = File::open(path)?;
    let end = data_end(&file)?;
    scan(&mut BufReader::new(file), end, false)
}

fn scan(reader: &mut (impl Read + Seek), end: u64, is_lenient: bool) -> io::Result<Scan> {
    let (mut scan, at) = scan_run(reader, 0, None)?;
    let mut rest = Vec::new();
    reader.seek(SeekFrom::Start(at))?;
    reader.take(end.saturating_sub(at)).read_to_end(&mut rest)?;
    // Trailing zeros are preallocated space that was never written.
    rest.truncate(
        rest.iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1),
    );
    scan.broken = (!rest.is_empty()).then_some(at);
    let claimed = batch::claimed_bytes(&rest);
    let mut next = find_batch(&rest, 1, scan.last);
    while let Some(start) = next {
        scan.has_valid_tail = true;
        let (run, end) = scan_run(&mut io::Cursor::new(&rest), start as u64, scan.last)?;
        let end = end as usize;
        next = find_batch(&rest, end, scan.last);
        let is_torn = sequence_of(&rest[end..]).is_some_and(|it| follows(it, run.last));
        let is_last = next.is_none() && (end == rest.len() || is_torn) && end > claimed;
        if is_lenient || is_last || end - start > limit::MESSAGE_BYTES_MAX {
            for range in run.valid {
                scan.accept(at + range.start..at + range.end);
            }
            scan.last = run.last;
        }
    }
    Ok(scan)
}

/// Returns the offset, from `from` on, of the first valid batch that may follow `sequence`.
fn find_batch(bytes: &[u8], from: usize, sequence: Option<u64>) -> Option<usize> {
    (from..bytes.len()).find(|at| {
        sequence_of(&bytes[*at..]).is_some_and(|number| follows(number, sequence))
            && matches!(read_batch(&mut &bytes[*at..]), Ok(Batch::Valid(_)))
    })
}

/// Scans the batches from `at` up to malformed data, and also returns the offset of that.
fn scan_run(
    reader: &mut (impl Read + Seek),
    mut at: u64,
    mut sequence: Option<u64>,
) -> io::Result<(Scan, u64)> {
    let mut scan = Scan::default();
    reader.seek(SeekFrom::Start(at))?;
    // The last valid batch, and the sequence number before it.
    let mut last: Option<(Range<u64>, Option<u64>)> = None;
    loop {
        let batch = read_batch(reader)?;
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
    Ok((scan, at))
}

/// Returns whether `number` is a plausible sequence number after `before`.
fn follows(number: u64, before: Option<u64>) -> bool {
    let rise = before.map_or(Some(1), |before| number.checked_sub(before));
    rise.is_some_and(|rise| (1..=SEQUENCE_GAP_MAX).contains(&rise))
}

/// Returns the offset at which the trailing hole of a file begins.
fn data_end(file: &File) -> io::Result<u64> {
    let mut end = 0;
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
    Ok(end)
}
