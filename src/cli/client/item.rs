//! Items together with their type, as scans return them and exports store them.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use roundel_base::merge::Kind;
use roundel_base::version::Version;
use roundel_service::method::bucket::{self, Item};
use roundel_service::method::result::present;

/// An id or a version in a result. It is only passed on or shown, so its form is not checked.
pub(crate) type Text = Option<String>;
/// The result of `get`.
pub(crate) type Found = bucket::Found<Text, Text>;
/// The result of `put` and `remove`.
pub(crate) type Written = bucket::Written<Text, Text>;

/// One line of an export.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct TypedItem {
    pub(crate) key: String,
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub(crate) value: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) value_base64: Option<String>,
    /// Any JSON, because a file from another program may use the member for its own purpose.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub(crate) kind: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_s: Option<u64>,
    /// The deadline of an ordinary value, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expires_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) locked: bool,
}

impl TypedItem {
    /// The names of the members in JSON.
    pub(crate) const MEMBERS: [&str; 8] = [
        "key",
        "value",
        "value_base64",
        "type",
        "version",
        "ttl_s",
        "expires_ms",
        "locked",
    ];

    /// Returns the type, if the item is a merged value.
    pub(crate) fn merged_type(&self) -> Option<Kind> {
        Kind::from_name(self.kind.as_ref()?.as_str()?)
    }

    /// Returns the version, if it is one that a board has given.
    pub(crate) fn version(&self) -> Option<Version> {
        self.version.as_ref()?.parse().ok()
    }

    /// Returns the bytes of the key and the value, as they are written in JSON.
    pub(crate) fn bytes(&self) -> usize {
        let json = self.value.as_ref().map_or(0, |value| value.get().len());
        self.key.len() + json + self.value_base64.as_ref().map_or(0, String::len)
    }

    /// Serializes the item on one line. JSON only has line breaks between tokens, where a space is
    /// equivalent.
    pub(crate) fn to_line(&self) -> String {
        let line = serde_json::to_string(self).expect("an item is JSON");
        // Searching for one character is far faster than `replace`, and line breaks are rare.
        match line.contains('\n') || line.contains('\r') {
            true => line.replace(['\n', '\r'], " "),
            false => line,
        }
    }
}

impl From<Item<Text>> for TypedItem {
    fn from(item: Item<Text>) -> Self {
        TypedItem {
            key: item.key.into(),
            value: item.value,
            value_base64: item.value_base64,
            kind: item.kind.map(Value::from),
            version: item.version,
            ttl_s: item.ttl_s.map(u64::from),
            expires_ms: item.expires_ms,
            locked: item.locked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_between_tokens_become_spaces() {
        for space in [" ", "\n", "\r"] {
            let json = format!(r#"{{"key":"a\nb","value":[1,{space}2]}}"#);
            let item: TypedItem = serde_json::from_str(&json).unwrap();
            assert_eq!(item.to_line(), r#"{"key":"a\nb","value":[1, 2]}"#);
        }
    }
}
