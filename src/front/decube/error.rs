//! The JSON-RPC codes of the errors in frames and deltas.

use roundel_base::call::CallError;
use roundel_service::Failure;
use roundel_wire::jsonrpc::{Code, Json};

use crate::wire::MessageError;

/// Checks that a message is JSON.
pub(super) fn parse_json(message: &[u8]) -> Result<Json<'_>, Failure> {
    Json::parse_bytes(message).map_err(|fault| Failure::new(Code::ParseError, fault.to_string()))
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
