//! Finds the items whose import would replace a value that may be newer.
//!
//! Only saved states are checked: the items of a backup, and lines with a version. Any other line
//! is a `put` that the user has written.

use serde_json::json;
use serde_json::value::RawValue;

use crate::client::item::{Found, TypedItem};
use crate::client::rpc::{Client, RpcError};
use crate::output::out::one_line;
use roundel_base::id::Id;
use roundel_base::merge::Kind;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

/// Returns whether the ring has another value for the item's key that is not known to be older.
pub(super) async fn has_newer(client: &mut Client, item: &TypedItem) -> Result<bool, RpcError> {
    let current: Found = match client.call_as("get", &json!({"key": item.key})).await {
        Err(RpcError::Answer(it)) if it.code == Code::NotFound.number() => return Ok(false),
        current => current?,
    };
    // An export has spaces where a value has line breaks.
    let line = |value: Option<&RawValue>| value.map(|it| one_line(it.get()));
    let kind = current.kind.as_deref().and_then(Kind::from_name);
    let is_same = line(current.value.as_deref()) == line(item.value.as_deref())
        && current.value_base64 == item.value_base64
        && kind == item.merged_type();
    // A merged value changes under one version, and the version of a strong key, which has no
    // board, means nothing in another ring.
    let is_dated = |version: &Version| kind.is_none() && version.node != Id::ZERO;
    let version = current
        .version
        .and_then(|it| it.parse().ok())
        .filter(is_dated);
    let is_older = version.is_some() && version <= item.version();
    Ok(!is_older && !is_same)
}
