//! Strict percent-encoding: `percent-encoding` would pass a lone percent sign through.
//! Source: RFC 3986 §2.1.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str};

/// All but the unreserved characters of RFC 3986 §2.3.
pub(crate) const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Decodes a text, unless a percent sign is not followed by two hex digits.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let is_valid = text.split('%').skip(1).all(completes_escape);
    is_valid.then(|| Cow::from(percent_decode_str(text)).into_owned())
}

/// Returns whether the text after a percent sign begins with two hex digits.
pub(crate) fn completes_escape(rest: &str) -> bool {
    let digits = rest.as_bytes().get(..2);
    digits.is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
}
