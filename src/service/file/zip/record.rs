//! The records of one entry, which `rawzip` encodes as if the entry were an archive of its own.
//!
//! One `rawzip` writer for all entries would keep 300 bytes of each until the end, and would borrow
//! the connection. Its output is amended where it has no setting: see [`Record::amend`].
//!
//! Source: PKWARE's APPNOTE 6.3 §4.3 (records), §4.5 (ZIP64, NTFS); Info-ZIP's extended timestamp;
//! libarchive's field `xl`.

use std::cell::Cell;
use std::io::{self, Write};

use bytes::BufMut;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::path::EntryPath;
use rawzip::time::{DosDateTime, UtcDateTime};
use rawzip::{CompressionMethod, DataDescriptorOutput, Header, ZipArchiveWriter};

use roundel_base::mtime::EARLIEST_MS;
use roundel_base::time::WallTime;

use super::Entry;

/// A size or position from this value on needs ZIP64.
pub(super) const ZIP64_MIN: u64 = u32::MAX as u64;
/// The version of the format that has ZIP64, and the code of Unix.
pub(super) const VERSION: [u8; 2] = [45, 3];
/// The position of the version that a reader needs, in a local header and in a directory record.
const VERSION_AT: (usize, usize) = (4, 6);
/// The length of a directory record up to its name.
const DIRECTORY_FIXED_BYTES: usize = 46;
const UTF8_FLAG: u16 = 1 << 11;
const LINK_TYPE: u32 = 0o120_000;
/// The years 1980 to 2107, in seconds since 1970.
const DOS_SECONDS: (u64, u64) = (315_532_800, 4_354_819_199);
/// Stands for the content, of which `rawzip` needs only the length.
static FILLER: [u8; 16 * 1_024] = [0; 16 * 1_024];

/// An entry at its place in an archive.
pub(super) struct Record {
    pub(super) entry: Entry,
    pub(super) offset: u64,
    /// The length of a file's content in the archive.
    pub(super) deflated_size: u64,
    /// The entry's date on the recipient's clock.
    pub(super) local_time: WallTime,
}

/// The records of an entry that need the checksum of its content.
pub(super) struct Ending {
    /// The data descriptor, which follows the content. Empty for a folder.
    pub(super) descriptor: Vec<u8>,
    pub(super) directory_record: Vec<u8>,
    pub(super) next_offset: u64,
}

type Field = (ExtraFieldId, Vec<u8>, Header);

/// Collects what `rawzip` writes. It can be emptied while `rawzip` borrows it.
#[derive(Default)]
struct Output {
    bytes: Cell<Vec<u8>>,
    is_discarding: Cell<bool>,
}

impl Record {
    pub(super) fn is_folder(&self) -> bool {
        self.entry.path.ends_with(b"/")
    }

    /// Returns the record before the content.
    pub(super) fn header(&self) -> io::Result<Vec<u8>> {
        let output = Output::default();
        self.write(&output, None).map_err(io::Error::other)?;
        let mut header = output.bytes.take();
        self.amend(&mut header[VERSION_AT.0..]);
        Ok(header)
    }

    pub(super) fn ending(&self, crc: u32) -> io::Result<Ending> {
        let output = Output::default();
        let archive = self.write(&output, Some(crc)).map_err(io::Error::other)?;
        let (descriptor, next_offset) = (output.bytes.take(), archive.stream_offset());
        archive.finish().map_err(io::Error::other)?;
        let mut record = output.bytes.take();
        let fields_at = DIRECTORY_FIXED_BYTES + self.entry.path.len();
        let fields_bytes = u16::from_le_bytes([record[30], record[31]]);
        record.truncate(fields_at + usize::from(fields_bytes));
        // Explorer finds the field of ZIP64 only in the first place, and `rawzip` puts it last.
        let dates_bytes = self.dates().iter().map(|it| 4 + it.1.len()).sum();
        record[fields_at..].rotate_left(dates_bytes);
        self.amend(&mut record[VERSION_AT.1..]);
        Ok(Ending {
            descriptor,
            directory_record: record,
            next_offset,
        })
    }

    /// Leaves the header in `output`, or with a checksum the descriptor.
    fn write<'a>(
        &self,
        output: &'a Output,
        crc: Option<u32>,
    ) -> Result<ZipArchiveWriter<&'a Output>, rawzip::Error> {
        let builder = ZipArchiveWriter::builder().with_offset(self.offset);
        let mut archive = builder.build(output);
        let path = EntryPath::verbatim(&self.entry.path[..]);
        output.is_discarding.set(crc.is_some());
        if self.is_folder() {
            let mut folder = archive.new_dir(path).unix_permissions(self.entry.mode);
            for (id, data, place) in self.fields() {
                folder = folder.extra_field(id, &data, place)?;
            }
            folder.create()?;
        } else {
            let mut file = archive.new_file(path).unix_permissions(self.entry.mode);
            for (id, data, place) in self.fields() {
                file = file.extra_field(id, &data, place)?;
            }
            let (mut file, _) = (file.compression_method(CompressionMethod::DEFLATE)).start()?;
            if let Some(crc) = crc {
                while let left @ 1.. = self.deflated_size - file.compressed_bytes() {
                    file.write_all(&FILLER[..left.min(FILLER.len() as u64) as usize])?;
                }
                output.is_discarding.set(false);
                file.finish(DataDescriptorOutput::new(crc, self.entry.size))?;
            }
        }
        output.is_discarding.set(false);
        Ok(archive)
    }

    /// Sets the version, the flag for UTF-8 and the basic date, with which `fields` begins.
    ///
    /// `rawzip` sets that flag only for names that it may normalise, and writes that date in UTC.
    fn amend(&self, fields: &mut [u8]) {
        if self.deflated_size >= ZIP64_MIN {
            fields[0] = VERSION[0];
        }
        if str::from_utf8(&self.entry.path).is_ok() {
            fields[3] |= UTF8_FLAG.to_le_bytes()[1];
        }
        let seconds = (self.local_time.0 / 1_000).clamp(DOS_SECONDS.0, DOS_SECONDS.1);
        let date = DosDateTime::from(&UtcDateTime::from_unix(seconds as i64));
        fields[6..8].copy_from_slice(&date.packed_time().to_le_bytes());
        fields[8..10].copy_from_slice(&date.packed_date().to_le_bytes());
    }

    /// Returns the extra fields. A reader of the stream sees no directory, so the header tells it
    /// that the descriptor has ZIP64's sizes, that a backslash is no separator, and the mode.
    fn fields(&self) -> Vec<Field> {
        let mut fields = Vec::new();
        if self.deflated_size >= ZIP64_MIN {
            fields.push((ExtraFieldId::ZIP64, vec![0; 16], Header::LOCAL));
        }
        fields.extend(self.dates());
        // libarchive cannot read the target of a link from a stream, and would stop there.
        let attributes = match self.entry.mode & LINK_TYPE == LINK_TYPE {
            true => [&[0b001][..], &VERSION].concat(),
            false => [
                &[0b101][..],
                &VERSION,
                &(self.entry.mode << 16).to_le_bytes(),
            ]
            .concat(),
        };
        fields.push((ExtraFieldId::new(0x6c78), attributes, Header::LOCAL));
        fields
    }

    /// Returns the fields with the date in UTC. Readers agree on the first only from 1970 to 2038.
    fn dates(&self) -> Vec<Field> {
        let seconds = self.entry.time_ms.div_euclid(1_000);
        let mut unix = vec![1];
        unix.put_u32_le(seconds.clamp(0, u32::MAX.into()) as u32);
        let mut fields = vec![(ExtraFieldId::EXTENDED_TIMESTAMP, unix, Header::default())];
        if !(0..=i32::MAX.into()).contains(&seconds) {
            let ms = self.entry.time_ms.saturating_sub(EARLIEST_MS).max(0);
            let mut ntfs = vec![0, 0, 0, 0, 1, 0, 24, 0];
            ntfs.extend(ms.saturating_mul(10_000).to_le_bytes().repeat(3));
            fields.push((ExtraFieldId::NTFS, ntfs, Header::default()));
        }
        fields
    }
}

impl Write for &Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_discarding.get() {
            let mut all = self.bytes.take();
            all.extend_from_slice(bytes);
            self.bytes.set(all);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
