//! The limits on a request, and the reasons why one cannot be decoded.

use super::Code;

/// The size of a request in protobuf: 512 KiB of keys and values, and room for the other fields.
pub const MESSAGE_BYTES_MAX: usize = 576 * 1_024;

/// The size of a request in JSON, where Base64 adds a third.
pub const JSON_BYTES_MAX: usize = 1_024 * 1_024;

/// The nested messages and list elements in one request. An empty operation takes two bytes on the
/// wire and over a hundred in memory, so the limit on bytes alone would not bound memory. The
/// largest flat transaction that etcd accepts has 640.
pub const PARTS_MAX: usize = 2_048;

/// The depth of messages within messages. A nested transaction adds two levels, so this is well
/// above what a board executes, and only protects the stack.
pub const DEPTH_MAX: usize = 20;

/// A request that cannot be decoded; a client error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// It exceeds [`MESSAGE_BYTES_MAX`] or [`JSON_BYTES_MAX`].
    #[error("the request is larger than 512 KiB; split it, or store large data as a file")]
    TooLarge,
    /// It exceeds [`PARTS_MAX`].
    #[error("the request has more than {PARTS_MAX} parts; split it into smaller requests")]
    TooManyParts,
    /// It exceeds [`DEPTH_MAX`].
    #[error("the request is nested too deeply; nest transactions at most four deep")]
    TooDeep,
    /// The frame's flag says that the message is compressed.
    #[error("compressed messages are not supported; turn off compression in the client")]
    Compressed,
    /// The frame's first byte is neither 0 nor 1.
    #[error("a gRPC message begins with the byte 0, not {0}; use a gRPC client")]
    Flag(u8),
    /// The body ended within a frame.
    #[error("the request ends in the middle of a message; send it again")]
    Truncated,
    /// The bytes are not an encoding of the message with this name.
    #[error("the request is not a valid {0} in protobuf; use a client for etcd's v3 API")]
    Protobuf(&'static str),
    /// The text is not JSON, or a field has the wrong type. Holds the cause and its position.
    #[error("the request is not valid: {0}; correct the JSON and send it again")]
    Json(String),
}

impl DecodeError {
    /// The status with which the call ends.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Compressed => Code::Unimplemented,
            _ => Code::InvalidArgument,
        }
    }
}

/// Counts the parts of a request against [`PARTS_MAX`].
#[derive(Default)]
pub(super) struct PartCount(usize);

impl PartCount {
    pub fn add(&mut self, parts: usize) -> Result<(), DecodeError> {
        self.0 = self.0.saturating_add(parts);
        match self.0 <= PARTS_MAX {
            true => Ok(()),
            false => Err(DecodeError::TooManyParts),
        }
    }
}
