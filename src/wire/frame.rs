//! Frames between boards: the eight-byte header, its checksum, and the splitting of a stream into
//! frames.
//!
//! ```text
//! [version u8][type u8][length u32][checksum u16][payload]      big-endian
//! ```
//!
//! `length` counts the payload. `checksum` is CRC-16/CCITT-FALSE over header bytes 0..6 and the
//! payload. `wire::peer` defines the payloads. Version 0x02 (compression) is for foreign peers
//! (`wire::decube`), and is refused here.
//!
//! Source: DeCube's network protocol, "Binary Protocol".

use bytes::{Buf, Bytes, BytesMut};
use crc::{CRC_16_IBM_3740, Crc, Table};

use roundel_base::limit;

/// The version byte of every frame that a board sends.
pub const VERSION: u8 = 0x01;
/// Bytes before the payload.
pub const HEADER_BYTES: usize = 8;

/// A frame: its type byte and its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The message type, as `wire::peer` defines it. Not validated here.
    pub kind: u8,
    /// At most 1 MiB, plus the authentication trailer on links and datagrams between members.
    pub payload: Bytes,
}

/// Why received bytes are not a valid frame. A stream cannot be resynchronised after such an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The version is not supported.
    #[error("frame version {got:#04x}, expected {VERSION:#04x}")]
    Version {
        /// The byte received.
        got: u8,
    },
    /// The payload is longer than a message may be.
    #[error("frame payload of {got} bytes; the limit is {max}", max = limit::FRAME_BYTES_MAX)]
    TooLong {
        /// The payload length in the header, in bytes.
        got: usize,
    },
    /// The frame was corrupted in transit.
    #[error("frame checksum {got:#06x}, expected {expected:#06x}")]
    Checksum {
        /// As received.
        got: u16,
        /// As computed.
        expected: u16,
    },
    /// A datagram whose length and header disagree.
    #[error("datagram of {got} bytes, its header announces {expected}")]
    Length {
        /// Bytes received.
        got: usize,
        /// Bytes that the header announces.
        expected: usize,
    },
}

impl Frame {
    /// Encodes the frame. The size is not checked here: `wire::peer` refuses to encode a message
    /// that is too large, and [`take`] refuses to read one.
    pub fn encode(&self) -> Bytes {
        assemble(self.kind, &[&self.payload])
    }

    /// Appends `trailer` to the payload of an encoded frame, and updates the length and the
    /// checksum.
    ///
    /// # Panics
    /// If `bytes` do not come from [`Frame::encode`], or the trailer is too long.
    pub fn extend(bytes: &[u8], trailer: &[u8]) -> Bytes {
        assert!(
            trailer.len() <= limit::SEAL_BYTES_MAX,
            "what authenticates a frame is bounded"
        );
        assemble(bytes[1], &[&bytes[HEADER_BYTES..], trailer])
    }

    /// Parses a datagram that consists of exactly one frame.
    ///
    /// # Errors
    /// Any [`FrameError`].
    pub fn from_datagram(bytes: &[u8]) -> Result<Frame, FrameError> {
        let mut buffer = BytesMut::from(bytes);
        match take(&mut buffer)? {
            Some(frame) if buffer.is_empty() => Ok(frame),
            Some(frame) => Err(FrameError::Length {
                got: bytes.len(),
                expected: HEADER_BYTES + frame.payload.len(),
            }),
            None => Err(FrameError::Length {
                got: bytes.len(),
                expected: HEADER_BYTES,
            }),
        }
    }
}

fn assemble(kind: u8, payload: &[&[u8]]) -> Bytes {
    let length: usize = payload.iter().map(|part| part.len()).sum();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + length);
    bytes.extend_from_slice(&[0; HEADER_BYTES]);
    for part in payload {
        bytes.extend_from_slice(part);
    }
    finish(kind, bytes)
}

/// Makes a frame of a buffer in place, by overwriting its first [`HEADER_BYTES`] with the header.
/// The rest of the buffer is the payload.
///
/// # Panics
/// If the buffer is shorter than a header.
pub fn finish(kind: u8, mut buffer: Vec<u8>) -> Bytes {
    let (header, payload) = buffer.split_at_mut(HEADER_BYTES);
    header[..2].copy_from_slice(&[VERSION, kind]);
    header[2..6].copy_from_slice(&(payload.len() as u32).to_be_bytes());
    let checksum = checksum(&header[..6], [&*payload]);
    header[6..].copy_from_slice(&checksum.to_be_bytes());
    // Queues are limited by the length of their frames, so a frame holds no spare capacity.
    buffer.into_boxed_slice().into()
}

/// Returns how many bytes the first frame in a stream's buffer still lacks. Returns 0 if its length
/// has not arrived yet or exceeds the limit.
pub fn missing(buffer: &[u8]) -> usize {
    let Some(length) = buffer.get(2..6).and_then(|it| it.first_chunk()) else {
        return 0;
    };
    let length = u32::from_be_bytes(*length) as usize;
    let whole = (length <= limit::FRAME_BYTES_MAX).then_some(HEADER_BYTES + length);
    whole.unwrap_or(0).saturating_sub(buffer.len())
}

/// Removes the first frame from a stream's buffer. Returns `None` if more bytes are needed.
///
/// # Errors
/// Any [`FrameError`] except `Length`. The stream is unusable afterwards.
pub fn take(buffer: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    if buffer.first().is_some_and(|&version| version != VERSION) {
        return Err(FrameError::Version { got: buffer[0] });
    }
    if buffer.len() < HEADER_BYTES {
        return Ok(None);
    }
    let length = u32::from_be_bytes([buffer[2], buffer[3], buffer[4], buffer[5]]) as usize;
    if length > limit::FRAME_BYTES_MAX {
        return Err(FrameError::TooLong { got: length });
    }
    if buffer.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    let got = u16::from_be_bytes([buffer[6], buffer[7]]);
    let body = &buffer[HEADER_BYTES..HEADER_BYTES + length];
    let expected = checksum(&buffer[..6], [body]);
    if got != expected {
        return Err(FrameError::Checksum { got, expected });
    }
    let kind = buffer[1];
    buffer.advance(HEADER_BYTES);
    Ok(Some(Frame {
        kind,
        payload: buffer.split_to(length).freeze(),
    }))
}

/// CRC-16/CCITT-FALSE (polynomial 0x1021, no reflection), computed sixteen bytes at a time.
const CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_IBM_3740);

/// Computes a frame's checksum. `header` is the six bytes before the checksum field.
pub(crate) fn checksum<'a>(header: &[u8], payload: impl IntoIterator<Item = &'a [u8]>) -> u16 {
    let mut digest = CRC.digest();
    digest.update(header);
    for part in payload {
        match part.as_chunks::<PERIOD_BYTES>() {
            (periods @ [_, _, ..], rest) => {
                digest.update(&folded(periods));
                digest.update(rest);
            }
            _ => digest.update(part),
        }
    }
    digest.finalize()
}

/// The polynomial divides x^32767 + 1. Bytes that are this far apart therefore have the same effect
/// on the checksum, and can be combined by XOR first. That needs none of the instructions for CRCs
/// of any polynomial, which a Pi 4 lacks.
const PERIOD_BYTES: usize = 32_767;

#[inline(never)]
fn folded(periods: &[[u8; PERIOD_BYTES]]) -> [u8; PERIOD_BYTES] {
    let mut sum = [0; PERIOD_BYTES];
    for period in periods {
        let ((words, rest), (their_words, their_rest)) = (sum.as_chunks_mut(), period.as_chunks());
        for (word, theirs) in words.iter_mut().zip(their_words) {
            *word = (u128::from_ne_bytes(*word) ^ u128::from_ne_bytes(*theirs)).to_ne_bytes();
        }
        rest.iter_mut()
            .zip(their_rest)
            .for_each(|(byte, theirs)| *byte ^= theirs);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn checksum_has_the_catalogued_check_value() {
        assert_eq!(checksum(b"1234", [&b"56789"[..]]), 0x29b1);
    }

    #[test]
    fn checksum_of_a_long_payload_equals_the_plain_crc() {
        let bytes = Vec::from_iter((0..600_000_u64).map(|it| (it * it % 65_521) as u8));
        for length in [
            2 * PERIOD_BYTES - 1,
            2 * PERIOD_BYTES,
            3 * PERIOD_BYTES + 1,
            524_288,
        ] {
            let parts = [&bytes[6..6 + length], &bytes[6 + length..]];
            assert_eq!(
                checksum(&bytes[..6], parts),
                CRC.checksum(&bytes),
                "{length}"
            );
        }
    }

    #[test]
    fn finished_buffer_has_the_documented_header() {
        let frame = finish(0x15, b"--------abc".to_vec());
        let [high, low] = checksum(&[1, 0x15, 0, 0, 0, 3], [&b"abc"[..]]).to_be_bytes();
        assert_eq!(
            frame[..],
            [1, 0x15, 0, 0, 0, 3, high, low, b'a', b'b', b'c']
        );
    }

    #[test]
    fn unknown_version_is_refused_at_the_first_byte() {
        let mut buffer = BytesMut::from(&[2u8][..]);
        assert_eq!(take(&mut buffer), Err(FrameError::Version { got: 2 }));
    }

    #[test]
    fn oversized_length_is_refused_before_the_payload_arrives() {
        let mut buffer = BytesMut::from(&[1u8, 1, 0xff, 0, 0, 0, 0, 0][..]);
        assert!(matches!(take(&mut buffer), Err(FrameError::TooLong { .. })));
    }

    proptest! {
        #[test]
        fn frames_round_trip_however_the_stream_is_split(
            frames in proptest::collection::vec(
                (any::<u8>(), proptest::collection::vec(any::<u8>(), 0..300)),
                0..5,
            ),
            cut in 1usize..50,
        ) {
            let frames: Vec<Frame> = frames
                .into_iter()
                .map(|(kind, payload)| Frame { kind, payload: payload.into() })
                .collect();
            let stream: Vec<u8> = frames.iter().flat_map(|f| f.encode().to_vec()).collect();
            let mut buffer = BytesMut::new();
            let mut read = Vec::new();
            for piece in stream.chunks(cut) {
                buffer.extend_from_slice(piece);
                while let Some(frame) = take(&mut buffer).unwrap() {
                    read.push(frame);
                }
            }
            prop_assert_eq!(read, frames);
        }

        #[test]
        fn any_flipped_bit_is_detected(
            kind: u8,
            payload in proptest::collection::vec(any::<u8>(), 0..100),
            position: prop::sample::Index,
            bit in 0u8..8,
        ) {
            let frame = Frame { kind, payload: payload.into() };
            let mut bytes = frame.encode().to_vec();
            let position = position.index(bytes.len());
            bytes[position] ^= 1 << bit;
            prop_assert!(Frame::from_datagram(&bytes).is_err());
        }

        #[test]
        fn parser_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Frame::from_datagram(&bytes);
        }
    }
}
