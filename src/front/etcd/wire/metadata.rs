//! The values of gRPC's header fields and trailers.
//!
//! Source: "gRPC over HTTP2": Content-Type, Timeout and Status-Message.

use std::time::Duration;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The length of an encoded status message. Clients refuse trailers above 8 KiB.
const STATUS_MESSAGE_BYTES_MAX: usize = 2_048;

/// Returns whether a Content-Type announces gRPC with messages in protobuf.
#[must_use]
pub fn is_grpc_content_type(value: &str) -> bool {
    let kind = value.split(';').next().unwrap_or_default().trim();
    kind.eq_ignore_ascii_case("application/grpc")
        || kind.eq_ignore_ascii_case("application/grpc+proto")
}

/// Parses the value of `grpc-timeout`: a number and a unit, such as `5S` or `250m`.
#[must_use]
pub fn parse_timeout(value: &str) -> Option<Duration> {
    let (digits, unit) = value.split_at_checked(value.len().checked_sub(1)?)?;

    if digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3_600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

/// Percent-encodes a text for `grpc-message`. A long text is cut between two characters.
#[must_use]
pub fn encode_status_message(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    let mut encoded = String::new();
    for character in text.trim().chars() {
        if encoded.len() >= STATUS_MESSAGE_BYTES_MAX {
            break;
        }
        encoded.extend(utf8_percent_encode(
            character.encode_utf8(&mut [0; 4]),
            ESCAPED,
        ));
    }
    encoded.truncate(encoded.trim_end().len());
    encoded
}
