//! Plain HTTP input of simple clients: percent-encoded paths, queries, forms and bare values.
//!
//! Source: RFC 3986 §2.1; the URL Standard §5 (`application/x-www-form-urlencoded`).

use bytes::Bytes;
use percent_encoding::{AsciiSet, utf8_percent_encode};

use crate::percent::{self, RESERVED};
use roundel_base::item::Value;
use roundel_base::limit;
use roundel_base::text::without_mark;

use crate::jsonrpc::{Fault, Json};

/// The maximum number of parameters in a query or a form.
pub const PARAMETERS_MAX: usize = 16;
/// The levels of nesting that a JSON-RPC request puts around a value.
const ENVELOPE_DEPTH: usize = 2;

/// The reason why a path, a query, a form or a value is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormError {
    /// A percent sign is not followed by two hex digits.
    #[error("a '%' is not followed by two hex digits; write a percent sign as %25")]
    Escape,
    /// The decoded text is not UTF-8.
    #[error("a percent-encoded text is not UTF-8; encode it as UTF-8 first")]
    Encoding,
    /// There are more than [`PARAMETERS_MAX`] parameters.
    #[error("there are more than {PARAMETERS_MAX} parameters; send fewer")]
    TooMany,
    /// A parameter occurs twice. Its name is truncated to 64 characters.
    #[error("parameter '{0}' occurs twice; send it once")]
    Repeated(String),
    /// The value is neither UTF-8 nor declared as bytes.
    #[error(
        "the body is not UTF-8; convert it, or send Content-Type: application/octet-stream to \
         store bytes"
    )]
    Binary,
    /// The value is declared as JSON but is not, or is JSON that a ring cannot store.
    #[error(transparent)]
    Json(#[from] Fault),
}

/// Decodes a percent-encoded path. A plus sign stays a plus sign.
///
/// # Errors
/// [`FormError::Escape`] or [`FormError::Encoding`].
pub fn decode(text: &str) -> Result<String, FormError> {
    let bytes = percent::decode(text).ok_or(FormError::Escape)?;
    String::from_utf8(bytes).map_err(|_| FormError::Encoding)
}

/// Like [`decode`], for a query or a form, in which a plus sign is a space.
fn decode_parameter(text: &str) -> Result<String, FormError> {
    decode(&text.replace('+', " "))
}

/// Percent-encodes everything except unreserved characters and slashes.
pub fn encode(text: &str) -> String {
    const IN_PATH: &AsciiSet = &RESERVED.remove(b'/');
    utf8_percent_encode(text, IN_PATH).collect()
}

/// Percent-encodes everything except unreserved characters.
pub fn encode_parameter(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).collect()
}

/// Parses a query or a form into names and values, in order. A name without `=` has an empty value.
///
/// # Errors
/// An invalid escape, a repeated name, or too many parameters.
pub fn parameters(text: &str) -> Result<Vec<(String, String)>, FormError> {
    parameters_up_to(text, PARAMETERS_MAX)
}

/// Like [`parameters`], with another limit on their number.
pub fn parameters_up_to(text: &str, max: usize) -> Result<Vec<(String, String)>, FormError> {
    let mut all: Vec<(String, String)> = Vec::new();
    for part in text.split('&').filter(|part| !part.is_empty()) {
        if all.len() == max {
            return Err(FormError::TooMany);
        }
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        let name = decode_parameter(name)?;
        if all.iter().any(|(known, _)| *known == name) {
            return Err(FormError::Repeated(name.chars().take(64).collect()));
        }
        all.push((name, decode_parameter(value)?));
    }
    Ok(all)
}

/// Returns whether a Content-Type names this media type, whatever its parameters.
pub fn is_media_type(content_type: Option<&str>, wanted: &str) -> bool {
    let kind = content_type.and_then(|text| text.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case(wanted))
}

/// Interprets a body as a value: bytes if it is declared as such, otherwise JSON or text.
///
/// # Errors
/// [`FormError::Binary`] or [`FormError::Json`].
pub fn value_of_body(content_type: Option<&str>, body: &[u8]) -> Result<Value, FormError> {
    if is_media_type(content_type, "application/octet-stream") {
        return Ok(Value::Binary(Bytes::copy_from_slice(body)));
    }
    let text = std::str::from_utf8(without_mark(body)).map_err(|_| FormError::Binary)?;
    let json = match is_media_type(content_type, "application/json") {
        true => storable(text)?.to_owned(),
        false => json_of_text(text)?,
    };
    Ok(Value::Json(json.into()))
}

/// Returns `text` if it is JSON, and otherwise the JSON string that contains it.
///
/// # Errors
/// [`FormError::Json`] if the text is JSON that nests too deeply or repeats a member.
pub fn json_of_text(text: &str) -> Result<String, FormError> {
    match storable(text) {
        Ok(json) => Ok(json.to_owned()),
        Err(Fault::Syntax { .. } | Fault::Encoding { .. }) => {
            Ok(serde_json::Value::from(text).to_string())
        }
        Err(fault) => Err(fault.into()),
    }
}

/// Returns the text of a JSON string, if [`value_of_body`] reads that text as the same string.
pub fn bare_text(json: &[u8]) -> Option<String> {
    let text: String = json
        .starts_with(b"\"")
        .then(|| serde_json::from_slice(json).ok())??;
    let is_text = matches!(storable(&text), Err(Fault::Syntax { .. }));
    (is_text && !text.starts_with('\u{feff}')).then_some(text)
}

/// Checks that `text` is JSON that a JSON-RPC request could carry too, so that a backup of it can
/// be restored. Returns it without surrounding white space.
fn storable(text: &str) -> Result<&str, Fault> {
    let json = Json::parse(text)?.text();
    let openings = json.bytes().filter(|byte| matches!(byte, b'[' | b'{'));
    if openings.count() + ENVELOPE_DEPTH > limit::JSON_DEPTH_MAX {
        Json::parse(&format!("[[{json}]]"))?;
    }
    Ok(json)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn plus_is_a_space_only_in_parameters() {
        assert_eq!(decode("a+b%20K%C3%BCche").unwrap(), "a+b Küche");
        let expected = [("a b", "1+1"), ("c", "")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!(parameters("a+b=1%2B1&&c").unwrap(), expected);
    }

    #[test]
    fn malformed_parameters_are_refused() {
        assert_eq!(parameters("a=50%"), Err(FormError::Escape));
        assert_eq!(parameters("a=%fc"), Err(FormError::Encoding));
        assert_eq!(parameters("a&%61"), Err(FormError::Repeated("a".into())));
        let many: String = (0..=PARAMETERS_MAX).map(|it| format!("{it}&")).collect();
        assert_eq!(parameters(&many), Err(FormError::TooMany));
    }

    #[test]
    fn value_nests_no_deeper_than_in_a_request() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(json_of_text(&nested(limit::JSON_DEPTH_MAX - 2)).is_ok());
        let deeper = json_of_text(&nested(limit::JSON_DEPTH_MAX - 1));
        assert_eq!(deeper, Err(Fault::Depth.into()));
    }

    proptest! {
        #[test]
        fn encoded_text_round_trips(text in "\\PC*") {
            prop_assert_eq!(decode(&encode(&text)).unwrap(), text);
        }

        #[test]
        fn bare_text_is_stored_as_the_same_string(text in "[ \\n\"0-9a.\\[\\]\u{feff}]{0,5}") {
            let json = serde_json::to_vec(&text).unwrap();
            let body = bare_text(&json).map_or(json.clone(), String::into_bytes);
            prop_assert_eq!(value_of_body(None, &body).unwrap(), Value::Json(json.into()));
        }
    }
}
