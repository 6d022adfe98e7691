//! HTTP as a client of devices in the home: URLs, requests, challenges and the text of responses.

pub mod challenge;
mod codepage;
pub mod content;
pub mod request;
pub mod url;

/// Bytes of a body in each direction. A compressed body has this limit once more when decoded.
pub const BODY_BYTES_MAX: usize = 64 * 1_024;

/// Whether a byte may occur in a method, a header's name or a scheme (RFC 9110 §5.6.2).
fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}
