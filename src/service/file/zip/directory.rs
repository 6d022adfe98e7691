//! The central directory, which repeats every name at the end of an archive.
//!
//! Until then its records are kept compressed, because a home folder can have millions of them.
//!
//! Source: PKWARE's APPNOTE 6.3 §4.3.14 to §4.3.16 (the records after the directory).

use std::collections::VecDeque;
use std::io::{self, Read, Write};

use bytes::BufMut;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;

use super::record::{VERSION, ZIP64_MIN};

/// Records are compressed, and later sent, in batches of about this length.
const BATCH_BYTES: usize = 64 * 1_024;

#[derive(Default)]
pub(super) struct Directory {
    batches: VecDeque<Box<[u8]>>,
    /// The records after the last batch.
    recent: Vec<u8>,
    count: u64,
    length: u64,
    is_sent: bool,
}

impl Directory {
    pub(super) fn push(&mut self, record: &[u8]) -> io::Result<()> {
        self.recent.extend_from_slice(record);
        self.count += 1;
        self.length += record.len() as u64;
        if self.recent.len() >= BATCH_BYTES {
            let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&self.recent)?;
            self.batches.push_back(encoder.finish()?[..].into());
            self.recent.clear();
        }
        Ok(())
    }

    /// Returns the next piece of the directory, which begins at `start` in the archive.
    pub(super) fn pop(&mut self, start: u64) -> io::Result<Option<Vec<u8>>> {
        let mut piece = Vec::new();
        if let Some(batch) = self.batches.pop_front() {
            DeflateDecoder::new(&batch[..]).read_to_end(&mut piece)?;
        } else if std::mem::replace(&mut self.is_sent, true) {
            return Ok(None);
        } else {
            piece = std::mem::take(&mut self.recent);
            self.put_end(&mut piece, start);
        }
        Ok(Some(piece))
    }

    /// `rawzip` writes these records only for a directory that it holds as a whole.
    fn put_end(&self, out: &mut Vec<u8>, start: u64) {
        let (count, length) = (self.count, self.length);
        if count >= 0xffff || start + length >= ZIP64_MIN {
            out.extend(b"PK\x06\x06");
            out.put_u64_le(44);
            out.extend([VERSION, [VERSION[0], 0]].as_flattened());
            let numbers = [0, count, count, length, start];
            out.extend(numbers.map(u64::to_le_bytes).as_flattened());
            out.extend(b"PK\x06\x07\0\0\0\0");
            out.put_u64_le(start + length);
            out.put_u32_le(1);
        }
        out.extend(b"PK\x05\x06\0\0\0\0");
        out.extend((count.min(0xffff) as u16).to_le_bytes().repeat(2));
        out.put_u32_le(length.min(ZIP64_MIN) as u32);
        out.put_u32_le(start.min(ZIP64_MIN) as u32);
        out.put_u16_le(0);
    }

    #[cfg(test)]
    pub(super) fn memory_bytes(&self) -> usize {
        self.batches.iter().map(|it| it.len()).sum::<usize>() + self.recent.capacity()
    }
}
