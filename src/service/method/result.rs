//! The results that several methods share, and the encoding of all.
//!
//! The members of a result are part of the protocol, and must not change. The command line also
//! reads results of the last release, so a missing member has its default value.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::item::Value;
use roundel_base::merge::{Kind, kind_of};
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::Outcome;
use crate::Failure;

/// The subject that a method has changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Named {
    pub name: String,
}

/// The bucket that a method has changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InBucket {
    pub bucket: String,
}

/// The board has begun the work, which continues after the response.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Accepted {
    pub accepted: bool,
}

/// Whether there was something to remove.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Removed {
    pub removed: bool,
}

/// Serialises a result.
pub fn encode_result(result: &impl Serialize) -> Outcome {
    to_raw_value(result).map_err(|error| {
        let reason = format!("the result cannot be serialised ({error}); please report this");
        Failure::new(Code::InternalError, reason)
    })
}

/// Returns the internal error for a reply that does not match its call.
pub fn unexpected_reply() -> Failure {
    Failure::new(
        Code::InternalError,
        "the board returned the wrong type of result; please report this with its log",
    )
}

/// Deserialises a member for which null is a value, not an omission.
pub fn present<'a, D: Deserializer<'a>, T: Deserialize<'a>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Returns whether a member is false, zero or empty.
pub fn is_default<T: Default + PartialEq>(member: &T) -> bool {
    *member == T::default()
}

/// Returns the members `value` and `value_base64` for a stored value.
///
/// # Errors
/// -32603 if a value that another board stored as JSON is not valid JSON.
pub(crate) fn content(value: &Value) -> Outcome<(Option<Box<RawValue>>, Option<String>)> {
    let reason = "a stored value is marked as JSON but is not valid JSON; put it again";
    match value {
        Value::Binary(bytes) => Ok((None, Some(STANDARD.encode(bytes)))),
        Value::Json(bytes) => match serde_json::from_slice(bytes) {
            Ok(json) => Ok((Some(json), None)),
            Err(_) => Err(Failure::new(Code::InternalError, reason)),
        },
    }
}

/// Returns the `type` of the value with this version, or `None` for a plain value.
pub(crate) fn type_name(version: &Version) -> Option<&'static str> {
    kind_of(version).map(Kind::as_str)
}

/// Returns ids or names as a member of a result.
pub fn texts(values: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    values.into_iter().map(|it| it.to_string()).collect()
}

/// Returns whole milliseconds, as results count them.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
