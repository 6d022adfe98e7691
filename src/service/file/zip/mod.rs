//! Writes a ZIP archive in one pass, for folders of the ring and of backups.
//!
//! The caller names the entries of each folder with a [`Folder`], and passes them to a [`Writer`],
//! which returns the bytes to send. Files use Deflate without compression, because a reader of a
//! stream finds the end of a file only in that method (RFC 1951 §3.2.4).
//!
//! | Module | Purpose |
//! |---|---|
//! | `name` | the name of an entry on the system that unpacks it |
//! | `record` | the records of one entry, from `rawzip` |
//! | `directory` | keeps the central directory in little memory |

mod directory;
mod name;
mod record;

use std::io;

use bytes::{BufMut, Bytes};

use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;

use crate::Service;
use crate::program::ring_zone;
use crate::stream::{StreamAnswer, StreamRequest};
use directory::Directory;
pub use name::{Folder, System, UnknownSystem};
use record::Record;

/// The longest uncompressed block of Deflate.
const BLOCK_BYTES_MAX: u64 = 65_535;
const BLOCK_HEADER_BYTES: u64 = 5;

/// The computer that will unpack an archive.
#[derive(Clone, Debug)]
pub struct Recipient {
    /// The recipient's operating system, which determines the valid file names.
    pub system: System,
    /// The recipient's time zone. The basic date of an entry is a local time.
    pub zone: String,
}

/// A file, link or folder in an archive.
pub struct Entry {
    /// From [`Folder::path_of`]. That of a folder ends with a slash.
    pub path: Vec<u8>,
    /// The length of its content, or of a link's target.
    pub size: u64,
    /// Its last change, in milliseconds since 1970.
    pub time_ms: i64,
    /// Its type and permissions on Unix.
    pub mode: u32,
}

/// One archive while it is written. Each method returns its next bytes.
pub struct Writer {
    zone: String,
    /// The position of the next entry.
    offset: u64,
    current: Option<Current>,
    directory: Directory,
}

/// The entry between [`Writer::begin`] and its end.
struct Current {
    record: Record,
    /// The bytes of content so far.
    written: u64,
    crc: crc32fast::Hasher,
}

impl Recipient {
    /// Reads the parameters `system` and `zone`. The defaults are the browser's system and the
    /// ring's zone, which also replaces a zone that is newer than this program.
    ///
    /// # Errors
    /// If there is no such system.
    pub fn of(
        service: &Service,
        request: &StreamRequest,
        system: Option<&str>,
        zone: Option<&str>,
    ) -> Result<Self, UnknownSystem> {
        let browser = || System::of_browser(request.header("user-agent").unwrap_or_default());
        let zone = zone.filter(|it| zone::is_zone(it)).map(str::to_owned);
        let zone = zone.or_else(|| ring_zone(&service.env().program.borrow()));
        Ok(Recipient {
            system: system.map(str::parse).transpose()?.unwrap_or_else(browser),
            zone: zone.unwrap_or_default(),
        })
    }

    /// Returns the head of a response that the browser saves as `name`, with `.zip` added.
    pub fn answer(name: &str) -> StreamAnswer {
        let name = roundel_wire::form::encode(name);
        let mut answer = StreamAnswer::new(200, "application/zip", "");
        answer.may_pause = true;
        let disposition = format!("attachment; filename*=UTF-8''{name}.zip");
        answer.with("content-disposition", disposition)
    }
}

impl Writer {
    /// Starts an archive whose dates are shown in this time zone, or else in UTC.
    pub fn new(zone: &str) -> Self {
        Writer {
            zone: zone.to_owned(),
            offset: 0,
            current: None,
            directory: Directory::default(),
        }
    }

    /// Begins an entry. [`Writer::end`] must follow, also for a folder.
    ///
    /// # Errors
    /// If its path has more than 65,535 bytes.
    pub fn begin(&mut self, entry: Entry) -> io::Result<Bytes> {
        let time = WallTime(entry.time_ms.max(0) as u64);
        let blocks = entry.size.div_ceil(BLOCK_BYTES_MAX).max(1);
        let record = Record {
            offset: self.offset,
            deflated_size: entry.size + blocks * BLOCK_HEADER_BYTES,
            local_time: zone::to_local(&self.zone, time).unwrap_or(time),
            entry,
        };
        let mut header = record.header()?;
        if record.entry.size == 0 && !record.is_folder() {
            put_block_header(&mut header, 0);
        }
        self.current = Some(Current {
            record,
            written: 0,
            crc: crc32fast::Hasher::new(),
        });
        Ok(header.into())
    }

    /// Adds to the content of the entry.
    ///
    /// # Errors
    /// If that exceeds its size.
    pub fn content(&mut self, mut content: &[u8]) -> io::Result<Bytes> {
        let current = self.current.as_mut();
        let current = current.filter(|it| content.len() as u64 <= it.bytes_left());
        let current = current.ok_or(io::ErrorKind::InvalidInput)?;
        current.crc.update(content);
        let headers = (content.len() as u64).div_ceil(BLOCK_BYTES_MAX) * BLOCK_HEADER_BYTES;
        let mut out = Vec::with_capacity(content.len() + headers as usize);
        while !content.is_empty() {
            let used = current.written % BLOCK_BYTES_MAX;
            if used == 0 {
                put_block_header(&mut out, current.bytes_left());
            }
            let part;
            (part, content) = content.split_at(content.len().min((BLOCK_BYTES_MAX - used) as _));
            out.extend_from_slice(part);
            current.written += part.len() as u64;
        }
        Ok(out.into())
    }

    /// Ends the entry.
    ///
    /// # Errors
    /// If its content is shorter than its size.
    pub fn end(&mut self) -> io::Result<Bytes> {
        let current = self.take_current()?;
        let ending = current.record.ending(current.crc.finalize())?;
        self.offset = ending.next_offset;
        self.directory.push(&ending.directory_record)?;
        Ok(ending.descriptor.into())
    }

    /// Ends a file whose content had to be padded. The directory omits it, and its checksum is
    /// wrong, so that a reader of the stream notices too.
    ///
    /// # Errors
    /// As [`Writer::end`].
    pub fn end_damaged(&mut self) -> io::Result<Bytes> {
        let current = self.take_current()?;
        let ending = current.record.ending(!current.crc.finalize())?;
        self.offset = ending.next_offset;
        Ok(ending.descriptor.into())
    }

    /// Writes an entry whose content is at hand.
    ///
    /// # Errors
    /// As [`Writer::begin`], or if the content does not have the entry's size.
    pub fn whole(&mut self, entry: Entry, content: &[u8]) -> io::Result<Bytes> {
        let parts = [self.begin(entry)?, self.content(content)?, self.end()?];
        Ok(parts.concat().into())
    }

    /// Returns the next piece of what follows the last entry, and `None` once all is returned.
    ///
    /// # Errors
    /// If the board's memory has changed the directory.
    pub fn finish(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.directory.pop(self.offset)?.map(Bytes::from))
    }

    fn take_current(&mut self) -> io::Result<Current> {
        let current = self.current.take().filter(|it| it.bytes_left() == 0);
        Ok(current.ok_or(io::ErrorKind::UnexpectedEof)?)
    }
}

impl Current {
    fn bytes_left(&self) -> u64 {
        self.record.entry.size - self.written
    }
}

fn put_block_header(out: &mut Vec<u8>, bytes_left: u64) {
    let length = bytes_left.min(BLOCK_BYTES_MAX) as u16;
    out.put_u8(u8::from(bytes_left <= BLOCK_BYTES_MAX));
    out.put_u16_le(length);
    out.put_u16_le(!length);
}

#[cfg(test)]
mod tests;
