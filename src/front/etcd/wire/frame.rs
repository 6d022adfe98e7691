//! gRPC's framing: each message follows a flag byte and its length in four bytes.
//!
//! Source: "gRPC over HTTP2", Length-Prefixed-Message.

use bytes::Bytes;

use super::error::{DecodeError, MESSAGE_BYTES_MAX};
use super::schema::{Message, Schema};

pub(super) const PREFIX_BYTES: usize = 5;

/// An encoded message with its prefix.
#[derive(Debug)]
pub struct Framed {
    pub(super) schema: &'static Schema,
    pub(super) bytes: Vec<u8>,
}

impl Framed {
    /// Encodes a message.
    ///
    /// # Panics
    /// If the message takes 4 GiB or more.
    pub fn new<M: Message>(message: &M) -> Self {
        let length = message.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
        bytes.extend(prefix(length));
        message.encode_raw(&mut bytes);
        Framed {
            schema: M::schema(),
            bytes,
        }
    }

    /// Returns the bytes for the body of a gRPC request or response.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.bytes.into()
    }
}

/// Splits the body of a request into its messages, however the body is divided into pieces.
#[derive(Debug, Default)]
pub struct FrameDecoder {
    /// The beginning of a frame that spans pieces. It grows with the bytes that have arrived, and
    /// never by the announced length alone.
    partial: Vec<u8>,
}

impl FrameDecoder {
    /// Removes the next message from the front of `piece`, and returns it without its prefix.
    /// Returns `None` once `piece` is used up; the decoder keeps an incomplete frame.
    ///
    /// # Errors
    /// [`DecodeError::TooLarge`], [`DecodeError::Compressed`] or [`DecodeError::Flag`], as soon as
    /// the prefix is complete. The body cannot be read further.
    pub fn next(&mut self, piece: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
        if self.partial.is_empty()
            && let Some(length) = frame_length(piece)?
            && length <= piece.len()
        {
            return Ok(Some(take(piece, length).slice(PREFIX_BYTES..)));
        }
        self.fill(piece, PREFIX_BYTES);
        let Some(length) = frame_length(&self.partial)? else {
            return Ok(None);
        };
        self.fill(piece, length);
        let is_complete = self.partial.len() == length;
        Ok(is_complete
            .then(|| Bytes::from(std::mem::take(&mut self.partial)).slice(PREFIX_BYTES..)))
    }

    /// Returns the memory that an incomplete frame takes, or 0 between frames.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.partial.capacity()
    }

    /// Checks that the body may end here.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.partial.is_empty() {
            true => Ok(()),
            false => Err(DecodeError::Truncated),
        }
    }

    /// Moves bytes from `piece` until `length` are collected.
    fn fill(&mut self, piece: &mut Bytes, length: usize) {
        let held = self.partial.len();
        let count = length.saturating_sub(held).min(piece.len());
        if held + count > self.partial.capacity() {
            let capacity = (2 * held).clamp(held + count, length);
            self.partial.reserve_exact(capacity - held);
        }
        self.partial.extend_from_slice(&take(piece, count));
    }
}

pub(super) fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let length = u32::try_from(length).expect("a message is smaller than 4 GiB");
    let [a, b, c, d] = length.to_be_bytes();
    [0, a, b, c, d]
}

/// Returns the length of the frame at the front of `bytes`, or `None` if its prefix is incomplete.
fn frame_length(bytes: &[u8]) -> Result<Option<usize>, DecodeError> {
    let Some([flag, length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    match (flag, usize::try_from(u32::from_be_bytes(*length))) {
        (0, Ok(length)) if length <= MESSAGE_BYTES_MAX => Ok(Some(PREFIX_BYTES + length)),
        (0, _) => Err(DecodeError::TooLarge),
        (1, _) => Err(DecodeError::Compressed),
        _ => Err(DecodeError::Flag(*flag)),
    }
}

/// Splits off `count` bytes. A piece that is used up no longer refers to its buffer.
fn take(piece: &mut Bytes, count: usize) -> Bytes {
    match count == piece.len() {
        true => std::mem::take(piece),
        false => piece.split_to(count),
    }
}
