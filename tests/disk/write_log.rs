//! Parses and replays a dm-log-writes log: every write to a disk, in the order in which a power cut
//! may preserve them, and marks set from user space.
//!
//! The kernel logs a write when the next flush has completed, or at once if it was sent with FUA. A
//! prefix of the log is therefore the least that a disk with a volatile cache has at that moment.
//! The disk may also have any subset of the writes up to the next flush.
//!
//! Source: Linux, `Documentation/admin-guide/device-mapper/log-writes.rst`; the layout is that of
//! `drivers/md/dm-log-writes.c`, version 1. All numbers are little-endian:
//!
//! ```text
//! sector 0   magic u64 | version u64 | entries u64 | bytes of a sector u32
//! then each  sector u64 | sectors u64 | flags u64 | bytes of the mark u64 | mark, to the
//!            sector's end; after it the sectors that were written (none for a discard)
//! ```

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAGIC: u64 = 0x006a_7366_7773_6872;
const VERSION: u64 = 1;
const FLUSH: u64 = 1;
const FUA: u64 = 2;
const DISCARD: u64 = 4;
const MARK: u64 = 8;
/// Length of the numeric fields that precede a mark.
const HEAD_BYTES: usize = 32;
/// The unit that a disk writes atomically: one file system block.
const BLOCK_BYTES: usize = 4_096;

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A write, which may be empty.
    Write {
        /// Byte offset on the disk.
        to: u64,
        /// Byte offset of the data in the log.
        from: u64,
        /// Length of the data.
        bytes: usize,
        /// A flush or FUA write: once it completes, it and all earlier writes are on disk.
        is_barrier: bool,
    },
    /// A mark set from user space.
    Mark(String),
}

/// A parsed log, with its open file.
pub struct WriteLog {
    file: File,
    /// The entries in log order.
    pub events: Vec<Event>,
}

impl WriteLog {
    /// Reads and parses a whole log.
    ///
    /// # Errors A description of the I/O error or the malformed entry.
    pub fn open(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let head = read(&file, 0, HEAD_BYTES)?;
        let (magic, version, count) = (number(&head, 0), number(&head, 1), number(&head, 2));
        if (magic, version) != (MAGIC, VERSION) {
            return Err(format!(
                "no log of version {VERSION}: it begins with {magic:#x}, version {version}"
            ));
        }
        let sector = number(&head, 3) & u64::from(u32::MAX);
        if sector < 512 || !sector.is_power_of_two() {
            return Err(format!("sectors of {sector} bytes"));
        }
        let mut at = sector;
        let mut events = Vec::new();
        for index in 0..count {
            let event = read_event(&file, &mut at, sector)
                .map_err(|error| format!("entry {index} of {count}: {error}"))?;
            events.push(event);
        }
        Ok(WriteLog { file, events })
    }

    /// Replays one event onto `image`.
    ///
    /// # Panics If a file cannot be read or written.
    pub fn apply(&self, event: &Event, image: &File) {
        self.apply_some(event, image, || true);
    }

    /// Like `apply`, but writes only the blocks for which `is_kept` returns true.
    pub fn apply_some(&self, event: &Event, image: &File, mut is_kept: impl FnMut() -> bool) {
        let &Event::Write {
            to, from, bytes, ..
        } = event
        else {
            return;
        };
        let data = read(&self.file, from, bytes).expect("the log was read to its end");
        for (number, block) in data.chunks(BLOCK_BYTES).enumerate() {
            if is_kept() {
                let at = to + (number * BLOCK_BYTES) as u64;
                image.write_all_at(block, at).expect("room for the image");
            }
        }
    }
}

fn read_event(file: &File, at: &mut u64, sector: u64) -> Result<Event, String> {
    let head = read(file, *at, sector as usize)?;
    let (to, sectors, flags) = (number(&head, 0), number(&head, 1), number(&head, 2));
    if flags & !(FLUSH | FUA | DISCARD | MARK | 16) != 0 {
        return Err(format!("flags {flags:#x}"));
    }
    if flags & DISCARD != 0 {
        return Err("a discard: mount the disk without that option".to_owned());
    }
    let from = *at + sector;
    let bytes = sectors * sector;
    *at = from + bytes;
    if flags & MARK != 0 {
        let mark = head[HEAD_BYTES..].get(..number(&head, 3) as usize);
        let mark = mark.ok_or("a mark longer than its sector")?;
        let text = String::from_utf8_lossy(mark);
        return Ok(Event::Mark(text.trim_end_matches('\0').to_owned()));
    }
    if *at > file.metadata().map_err(|error| error.to_string())?.len() {
        return Err(format!("{bytes} bytes at {from}: the log ends before"));
    }
    Ok(Event::Write {
        to: to * sector,
        from,
        bytes: bytes as usize,
        is_barrier: flags & (FLUSH | FUA) != 0,
    })
}

fn read(file: &File, at: u64, bytes: usize) -> Result<Vec<u8>, String> {
    let mut data = vec![0; bytes];
    let read = file.read_exact_at(&mut data, at);
    read.map_err(|error| format!("{bytes} bytes at {at}: {error}"))?;
    Ok(data)
}

fn number(bytes: &[u8], index: usize) -> u64 {
    let part = bytes[index * 8..index * 8 + 8].try_into();
    u64::from_le_bytes(part.expect("eight bytes are eight bytes"))
}

/// Builds a log with a write of two blocks, a mark and a flush.
fn sample() -> (tempfile::TempDir, std::path::PathBuf) {
    let sectors = |numbers: [u64; 4], after: &[u8]| {
        let mut bytes: Vec<u8> = numbers.iter().flat_map(|it| it.to_le_bytes()).collect();
        bytes.extend_from_slice(after);
        bytes.resize(bytes.len().next_multiple_of(512), 0);
        bytes
    };
    let written = [[1; BLOCK_BYTES], [2; BLOCK_BYTES]].concat();
    let log = [
        sectors([MAGIC, VERSION, 3, 512], &[]),
        sectors([8, 16, 0, 0], &[]),
        written,
        sectors([0, 0, MARK, 4], b"said"),
        sectors([0, 0, FLUSH, 0], &[]),
    ];
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("log");
    std::fs::write(&path, log.concat()).expect("our directory");
    (directory, path)
}

#[test]
fn write_log_is_parsed_and_replayed() {
    let (directory, path) = sample();
    let log = WriteLog::open(&path).expect("a log");
    let is_barrier =
        |event: &Event| matches!(event, Event::Write { is_barrier, .. } if *is_barrier);
    assert_eq!(log.events.len(), 3);
    assert_eq!(log.events[1], Event::Mark("said".to_owned()));
    assert!(!is_barrier(&log.events[0]) && is_barrier(&log.events[2]));
    let image = directory.path().join("image");
    let file = File::create(&image).expect("our directory");
    let mut is_second = true;
    log.apply_some(&log.events[0], &file, || {
        is_second = !is_second;
        is_second
    });
    let bytes = std::fs::read(&image).expect("it was written");
    assert_eq!(bytes.len(), 3 * BLOCK_BYTES, "the second block alone");
    assert!(bytes[..2 * BLOCK_BYTES].iter().all(|byte| *byte == 0));
    assert!(bytes[2 * BLOCK_BYTES..].iter().all(|byte| *byte == 2));
    log.apply(&log.events[0], &file);
    let bytes = std::fs::read(&image).expect("it was written");
    assert_eq!(bytes[4_096..8_192], [1; BLOCK_BYTES]);
}

#[test]
fn damaged_write_log_is_refused() {
    let (_directory, path) = sample();
    let whole = std::fs::read(&path).expect("it was written");
    let refusal = |bytes: &[u8]| {
        std::fs::write(&path, bytes).expect("our directory");
        WriteLog::open(&path).err().unwrap_or_default()
    };
    assert!(refusal(&whole[..whole.len() - 1]).starts_with("entry 2 of 3"));
    assert!(refusal(&vec![0; 512]).starts_with("no log"));
    let mut discard = whole.clone();
    discard[512 + 16] = DISCARD as u8;
    assert!(refusal(&discard).contains("discard"));
}
