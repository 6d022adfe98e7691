//! Client-side HTTP for devices in the home: URLs, requests, authentication challenges and the
//! decoding of responses.

pub mod challenge;
pub mod content;
pub mod request;
pub mod url;

/// Largest request or response body, in bytes. The limit applies again after decompression.
pub const BODY_BYTES_MAX: usize = 64 * 1_024;

/// Whether a byte may occur in a method, a header's name or a scheme (RFC 9110 §5.6.2).
fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}
