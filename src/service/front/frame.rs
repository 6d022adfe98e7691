//! The frames of a foreign peer, between the listener and the front end that interprets them.

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_wire::foreign::{ERROR, Frame, FrameError, PayloadError, Version};
use roundel_wire::jsonrpc::Code;

use crate::Failure;

/// A frame from a foreign peer.
#[derive(Clone, Debug)]
pub struct FrameRequest {
    /// The frame, with its payload as it was sent.
    pub frame: Frame,
    /// The peer's address.
    pub from: SocketAddr,
    /// The local address of the connection.
    pub local: SocketAddr,
    /// Whether the frame came inside TLS.
    pub secure: bool,
    /// See [`Request::is_privileged`](crate::exchange::Request::is_privileged).
    pub is_privileged: bool,
}

/// The answer to a [`FrameRequest`].
#[derive(Clone, Debug)]
pub struct FrameAnswer {
    /// The encoded frame, which is charged to the peer until it is dropped.
    pub bytes: Bytes,
    /// The request had a valid token.
    pub is_authenticated: bool,
}

/// Returns the encoded frame that reports a failure.
pub fn error_frame(version: Version, failure: &Failure) -> Bytes {
    let mut text = String::new();
    failure.error_object().emit_to(&mut text);
    Frame::new(version, ERROR, text.into_bytes()).encode()
}

impl From<FrameError> for Failure {
    fn from(error: FrameError) -> Self {
        Failure::new(Code::InvalidRequest, error.to_string())
    }
}

impl From<PayloadError> for Failure {
    fn from(error: PayloadError) -> Self {
        let code = match error {
            PayloadError::TooLong(_) => Code::TooLarge,
            PayloadError::Flag | PayloadError::Block => Code::InvalidRequest,
        };
        Failure::new(code, error.to_string())
    }
}
