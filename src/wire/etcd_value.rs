//! Converts between the bytes of etcd's values and stored values.
//!
//! JSON other than a string is stored as it is, and other text as a JSON string, so that scripts
//! and the page can use both. Everything else is stored as bytes. Transactions compare the result
//! of [`to_bytes`], so it must be the same in every release.

use std::borrow::Cow;

use bytes::Bytes;

use roundel_base::item::Value;
use roundel_base::limit;

use crate::jsonrpc::Json;

/// The levels of JSON that a request to import a value may add around it.
const ENVELOPE_DEPTH: usize = 4;

/// Returns the value to store. [`to_bytes`] gives exactly these bytes back.
pub fn from_bytes(bytes: Bytes) -> Value {
    let Ok(text) = std::str::from_utf8(&bytes) else {
        return Value::Binary(bytes);
    };
    if is_json_without_quotes(text) {
        return Value::Json(bytes);
    }
    // Control characters would take six bytes each, and mean that this is not text.
    let is_control = |byte: &u8| *byte < b' ' && !b"\t\n\r".contains(byte);
    if bytes.iter().any(is_control) {
        return Value::Binary(bytes);
    }
    match serde_json::to_vec(text) {
        Ok(quoted) if quoted.len() <= limit::VALUE_BYTES_MAX => Value::Json(quoted.into()),
        _ => Value::Binary(bytes),
    }
}

/// Returns the bytes that etcd's clients see.
pub fn to_bytes(value: &Value) -> Bytes {
    let bytes = value.bytes();
    let (Value::Json(_), [b'"', inner @ .., b'"']) = (value, &bytes[..]) else {
        return bytes.clone();
    };
    if !inner.contains(&b'\\') {
        return bytes.slice_ref(inner);
    }
    // A string with an unpaired surrogate has no UTF-8 form, and stays JSON.
    serde_json::from_slice::<Cow<str>>(bytes)
        .map_or_else(|_| bytes.clone(), |text| text.into_owned().into())
}

/// Returns whether the text is one JSON value other than a string, without surrounding spaces.
fn is_json_without_quotes(text: &str) -> bool {
    let is_json = Json::parse(text).is_ok_and(|json| !json.is_string() && json.text() == text);
    let brackets = || text.bytes().filter(|byte| b"[{".contains(byte)).count();
    let fits_envelope = || {
        let (open, close) = ("[".repeat(ENVELOPE_DEPTH), "]".repeat(ENVELOPE_DEPTH));
        Json::parse(&[&open, text, &close].concat()).is_ok()
    };
    is_json && (brackets() + ENVELOPE_DEPTH <= limit::JSON_DEPTH_MAX || fits_envelope())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_value_is_stored_usefully_and_read_back_exactly() {
        let deep = format!("{}{}", "[".repeat(64), "]".repeat(64));
        let quoted_deep = format!("\"{deep}\"");
        let quotes = "\"".repeat(limit::VALUE_BYTES_MAX);
        let cases: [(&[u8], Option<&str>); 14] = [
            (b"21", Some("21")),
            (b"1.50", Some("1.50")),
            (br#"{"a": [1]}"#, Some(r#"{"a": [1]}"#)),
            (b"null", Some("null")),
            (b"", Some(r#""""#)),
            (b"on", Some(r#""on""#)),
            (b"007", Some(r#""007""#)),
            (b"21\n", Some(r#""21\n""#)),
            (br#""on""#, Some(r#""\"on\"""#)),
            (br#"{"a":1,"a":2}"#, Some(r#""{\"a\":1,\"a\":2}""#)),
            (deep.as_bytes(), Some(&quoted_deep)),
            (b"k8s\0x", None),
            (b"\xff", None),
            (quotes.as_bytes(), None),
        ];
        for (bytes, json) in cases {
            let bytes = Bytes::copy_from_slice(bytes);
            let expected = match json {
                Some(json) => Value::Json(json.to_owned().into()),
                None => Value::Binary(bytes.clone()),
            };
            assert_eq!(from_bytes(bytes.clone()), expected);
            assert_eq!(to_bytes(&expected), bytes);
        }
    }

    #[test]
    fn string_with_an_unpaired_surrogate_stays_json() {
        let json = Bytes::from_static(br#""\ud800""#);
        assert_eq!(to_bytes(&Value::Json(json.clone())), json);
    }
}
