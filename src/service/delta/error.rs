//! The JSON-RPC codes of the errors in frames and deltas, and the frame that carries an error.

use bytes::Bytes;

use roundel_base::call::CallError;
use roundel_wire::decube::MessageError;
use roundel_wire::decube::frame::{ERROR, Frame, FrameError, PayloadError, Version};
use roundel_wire::jsonrpc::{Code, Json};

use crate::Failure;

/// Returns the encoded frame that reports a failure.
pub fn error_frame(version: Version, failure: &Failure) -> Bytes {
    let mut text = String::new();
    failure.error_object().emit_to(&mut text);
    Frame::new(version, ERROR, text.into_bytes()).encode()
}

/// Checks that a message is JSON.
pub(super) fn parse_json(message: &[u8]) -> Result<Json<'_>, Failure> {
    Json::parse_bytes(message).map_err(|fault| Failure::new(Code::ParseError, fault.to_string()))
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

impl From<MessageError> for Failure {
    fn from(error: MessageError) -> Self {
        match error {
            MessageError::State(error) => CallError::Merge(error).into(),
            MessageError::TooMany => Failure::new(Code::TooLarge, error.to_string()),
            _ => Failure::params(error.to_string()),
        }
    }
}
