//! Finds the items whose import would replace a value that may be newer.
//!
//! Only saved states are checked: the items of a backup, and lines with a version. Any other line
//! is a `put` that the user has written.

use serde_json::json;

use crate::client::item::TypedItem;
use crate::client::rpc::{Client, RpcError};
use roundel_base::id::Id;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

/// Returns whether the ring has another value for the item's key that is not known to be older.
pub(super) async fn has_newer(client: &mut Client, item: &TypedItem) -> Result<bool, RpcError> {
    let current: TypedItem = match client.call_as("get", &json!({"key": item.key})).await {
        Err(RpcError::Answer(it)) if it.code == Code::NotFound.number() => return Ok(false),
        current => current?,
    };
    // An export has spaces where a value has line breaks.
    let content = |item: &TypedItem| {
        let json = item
            .value
            .as_ref()
            .map(|it| it.get().replace(['\n', '\r'], " "));
        (json, item.value_base64.clone(), item.merged_type())
    };
    // A merged value changes under one version, and the version of a strong key, which has no
    // board, means nothing in another ring.
    let is_dated = |version: &Version| current.merged_type().is_none() && version.node != Id::ZERO;
    let is_older =
        (current.version().filter(is_dated)).is_some_and(|version| Some(version) <= item.version());
    Ok(!is_older && content(&current) != content(item))
}
