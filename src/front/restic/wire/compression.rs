//! Zstandard, with which format 2 compresses blobs, index files and snapshots.

use std::borrow::Cow;
use std::io::Read;

use ruzstd::decoding::{FrameDecoder, StreamingDecoder};

use super::FormatError;

/// The first byte of a compressed index file or snapshot.
const COMPRESSED: u8 = 2;

/// Keeps its tables and its window from one use to the next.
#[derive(Default)]
pub struct Decompressor(Option<Box<FrameDecoder>>);

impl Decompressor {
    /// Returns the content of a compressed blob, whose length the index has.
    ///
    /// # Errors
    /// [`FormatError::Malformed`], also if the length is another.
    pub fn blob(&mut self, frames: &[u8], length: usize) -> Result<Vec<u8>, FormatError> {
        let mut content = Vec::with_capacity(length + 1);
        match self.decompress(frames, length, &mut content) {
            Ok(()) if content.len() == length => Ok(content),
            _ => Err(FormatError::Malformed),
        }
    }

    /// Returns the JSON in a decrypted index file or snapshot.
    ///
    /// # Errors
    /// [`FormatError::TooLarge`] if it has more than `bytes_max`, or [`FormatError::Malformed`].
    pub fn document<'a>(
        &mut self,
        plain: &'a [u8],
        bytes_max: usize,
    ) -> Result<Cow<'a, [u8]>, FormatError> {
        let Some((&COMPRESSED, frames)) = plain.split_first() else {
            return Ok(plain.into());
        };
        let mut json = Vec::new();
        self.decompress(frames, bytes_max, &mut json)?;
        Ok(json.into())
    }

    fn decompress(
        &mut self,
        mut frames: &[u8],
        bytes_max: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let decoder = self.0.get_or_insert_default();
        while !frames.is_empty() {
            let frame = StreamingDecoder::new_with_decoder(&mut frames, &mut **decoder);
            let room = (bytes_max - output.len()) as u64;
            let mut frame = frame.map_err(|_| FormatError::Malformed)?.take(room + 1);
            (frame.read_to_end(output)).map_err(|_| FormatError::Malformed)?;
            if output.len() > bytes_max {
                return Err(FormatError::TooLarge);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    #[test]
    fn output_has_exactly_its_length_and_never_exceeds_the_limit() {
        let (text, mut decompressor) = ([b'a'; 300_000], Decompressor::default());
        let frame = compress_to_vec(&text[..], CompressionLevel::Fastest);
        for length in [0, 299_999, 300_001] {
            assert!(decompressor.blob(&frame, length).is_err(), "{length}");
        }
        assert!(decompressor.blob(&frame[..9], 300_000).is_err());
        assert_eq!(decompressor.blob(&frame, 300_000).unwrap(), text);
        let file = [&[COMPRESSED], &frame[..], &frame].concat();
        let mut length = |max| decompressor.document(&file, max).map(|it| it.len());
        assert_eq!(length(599_999), Err(FormatError::TooLarge));
        assert_eq!(length(600_000), Ok(600_000));
    }
}
