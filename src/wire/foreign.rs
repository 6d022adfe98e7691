//! The frames of a foreign peer: the header of `wire::frame`, with optional compression.
//!
//! ```text
//! version 0x01   [header][JSON]
//! version 0x02   [header][0x00][JSON]
//!                [header][0x01][inflated length u32][LZ4 block]      big-endian
//! ```
//!
//! The length and the checksum in the header cover the payload as it is sent.
//!
//! Source: DeCube's network protocol, "Binary Protocol"; the LZ4 block format.

use bytes::{BufMut, Bytes};
use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use roundel_base::limit::MESSAGE_BYTES_MAX;

use crate::frame::{HEADER_BYTES, checksum};

/// The frame type of one delta.
pub const DELTA: u8 = 0x01;
/// The frame type of a sync request.
pub const SYNC_REQUEST: u8 = 0x02;
/// The frame type of a sync response.
pub const SYNC_RESPONSE: u8 = 0x03;
/// The frame type of a batch of deltas.
pub const BATCH: u8 = 0x06;
/// The frame type of the answer to a delta or a batch.
pub const ACK: u8 = 0x16;
/// The frame type of an error.
pub const ERROR: u8 = 0x1f;

const FLAG_PLAIN: u8 = 0;
const FLAG_LZ4: u8 = 1;
/// The flag and the inflated length.
const LZ4_PREFIX_BYTES: usize = 5;
/// No byte of an LZ4 block yields more bytes than this.
const LZ4_RATIO_MAX: usize = 255;
/// Shorter messages are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 256;

/// The version of the protocol, which is the first byte of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Version 1.0: the payload is the message.
    V1_0 = 0x01,
    /// Version 1.1: the payload begins with a flag, and may be compressed.
    V1_1 = 0x02,
}

/// A header with a known version and an acceptable length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    version: Version,
    bytes: [u8; HEADER_BYTES],
}

/// A frame whose checksum is right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The version, which determines the form of the payload.
    pub version: Version,
    /// The frame type. Not validated here.
    pub kind: u8,
    /// The payload as it is sent.
    pub payload: Bytes,
}

/// Why received bytes are not a frame. The stream cannot be resynchronised afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The first byte is no known version.
    #[error("frame version {0:#04x} is not supported; send 0x01 or 0x02")]
    Version(u8),
    /// The header announces a payload of this many bytes.
    #[error("the payload has {0} bytes, but the limit is {MESSAGE_BYTES_MAX}; send less at a time")]
    TooLong(usize),
    /// The frame was damaged, or its checksum was computed in another way.
    #[error(
        "the frame's checksum is {got:#06x}, expected {expected:#06x}; use CRC-16/CCITT-FALSE \
         over the first six bytes and the payload"
    )]
    Checksum {
        /// As received.
        got: u16,
        /// As computed.
        expected: u16,
    },
}

/// Why a payload of version 1.1 holds no message. The next frame is not affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// The flag is missing or unknown.
    #[error("a payload of version 0x02 must begin with 0x00 (plain) or 0x01 (LZ4); add that byte")]
    Flag,
    /// The payload announces a message of this many bytes.
    #[error(
        "the inflated length is {0} bytes, but the limit is {MESSAGE_BYTES_MAX}; send less at a \
         time"
    )]
    TooLong(usize),
    /// The block is damaged, or does not inflate to the announced length.
    #[error(
        "the payload does not inflate to its announced length; send that length as a big-endian \
         u32, followed by one LZ4 block without a frame header"
    )]
    Block,
}

/// Returns whether a frame can begin with this byte.
pub fn is_version(byte: u8) -> bool {
    matches!(byte, 0x01 | 0x02)
}

/// Returns whether a connection whose first frame has this type is a foreign peer's. Boards begin
/// with a hello, which has another type.
pub fn is_foreign(kind: u8) -> bool {
    (DELTA..=BATCH).contains(&kind)
}

impl Header {
    /// Parses a header.
    ///
    /// # Errors
    /// [`FrameError::Version`] or [`FrameError::TooLong`].
    pub fn parse(bytes: [u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let version = Version::of(bytes[0]).ok_or(FrameError::Version(bytes[0]))?;
        let header = Header { version, bytes };
        match header.payload_bytes() {
            0..=MESSAGE_BYTES_MAX => Ok(header),
            length => Err(FrameError::TooLong(length)),
        }
    }

    /// Returns the length of the payload that follows.
    pub fn payload_bytes(&self) -> usize {
        let [_, _, length @ .., _, _] = self.bytes;
        u32::from_be_bytes(length) as usize
    }

    /// Combines the header with its payload.
    ///
    /// # Errors
    /// [`FrameError::Checksum`].
    pub fn with_payload(self, payload: Bytes) -> Result<Frame, FrameError> {
        let [covered @ .., high, low] = self.bytes;
        let got = u16::from_be_bytes([high, low]);
        let expected = checksum(&covered, [&payload[..]]);
        if got != expected {
            return Err(FrameError::Checksum { got, expected });
        }
        Ok(Frame {
            version: self.version,
            kind: covered[1],
            payload,
        })
    }
}

impl Version {
    /// Returns the version that a frame's first byte names.
    pub fn of(byte: u8) -> Option<Self> {
        let mut versions = [Version::V1_0, Version::V1_1].into_iter();
        versions.find(|version| *version as u8 == byte)
    }
}

impl Frame {
    /// Creates the frame of a message, which is compressed if the version allows it and that makes
    /// it shorter. The message must be shorter than [`MESSAGE_BYTES_MAX`].
    pub fn new(version: Version, kind: u8, message: Vec<u8>) -> Self {
        let payload = match version {
            Version::V1_0 => message,
            Version::V1_1 => {
                compress(&message).unwrap_or_else(|| [&[FLAG_PLAIN], &message[..]].concat())
            }
        };
        Frame {
            version,
            kind,
            payload: payload.into(),
        }
    }

    /// Returns the header and the payload.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.payload.len());
        bytes.extend([self.version as u8, self.kind]);
        bytes.put_u32(self.payload.len() as u32);
        bytes.put_u16(checksum(&bytes, [&self.payload[..]]));
        bytes.put_slice(&self.payload);
        bytes.into()
    }

    /// Returns whether [`Frame::message`] has to inflate the payload.
    pub fn is_compressed(&self) -> bool {
        self.version == Version::V1_1 && self.payload.first() == Some(&FLAG_LZ4)
    }

    /// Returns the message in the payload. The announced length is checked before any memory is
    /// allocated for it.
    ///
    /// # Errors
    /// See [`PayloadError`].
    pub fn message(&self) -> Result<Bytes, PayloadError> {
        match (self.version, &self.payload[..]) {
            (Version::V1_0, _) => Ok(self.payload.clone()),
            (Version::V1_1, [FLAG_PLAIN, ..]) => Ok(self.payload.slice(1..)),
            (Version::V1_1, [FLAG_LZ4, rest @ ..]) => inflate(rest),
            (Version::V1_1, _) => Err(PayloadError::Flag),
        }
    }
}

fn compress(message: &[u8]) -> Option<Vec<u8>> {
    if message.len() < COMPRESSED_BYTES_MIN {
        return None;
    }
    let mut payload = vec![FLAG_LZ4];
    payload.put_u32(message.len() as u32);
    payload.resize(LZ4_PREFIX_BYTES + get_maximum_output_size(message.len()), 0);
    let block_bytes = compress_into(message, &mut payload[LZ4_PREFIX_BYTES..]).ok()?;
    payload.truncate(LZ4_PREFIX_BYTES + block_bytes);
    (payload.len() <= message.len()).then_some(payload)
}

fn inflate(payload: &[u8]) -> Result<Bytes, PayloadError> {
    let (length, block) = payload.split_first_chunk().ok_or(PayloadError::Block)?;
    let length = u32::from_be_bytes(*length) as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(PayloadError::TooLong(length));
    }
    if length > block.len().saturating_mul(LZ4_RATIO_MAX) {
        return Err(PayloadError::Block);
    }
    let mut message = vec![0; length];
    match decompress_into(block, &mut message) {
        Ok(written) if written == length => Ok(message.into()),
        _ => Err(PayloadError::Block),
    }
}
