//! Percent-encoding. Source: RFC 3986 §2.1.

/// Encodes each byte for which `is_plain` is false, given the byte and those after it. It must be
/// false for all that are not ASCII.
pub fn encode(text: &str, is_plain: impl Fn(u8, &[u8]) -> bool) -> String {
    let mut encoded = String::with_capacity(text.len());
    for (at, byte) in text.bytes().enumerate() {
        match is_plain(byte, &text.as_bytes()[at + 1..]) {
            true => encoded.push(char::from(byte)),
            false => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

/// Encodes all but letters, digits and `plain`. If `plain` has '%', existing escapes are kept.
pub(crate) fn escape(text: &str, plain: &str) -> String {
    encode(text, |byte, rest| {
        let is_lone = byte == b'%' && hex_byte(rest).is_none();
        byte.is_ascii_alphanumeric() || plain.as_bytes().contains(&byte) && !is_lone
    })
}

/// Decodes, and replaces each plus sign with `plus`.
///
/// # Errors
/// The same bytes, if they keep a percent sign that was not followed by two hex digits.
pub fn decode(text: &str, plus: u8) -> Result<Vec<u8>, Vec<u8>> {
    let (mut bytes, mut is_valid) = (Vec::with_capacity(text.len()), true);
    let mut rest = text.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        let escaped = (byte == b'%').then(|| hex_byte(after));
        is_valid &= escaped != Some(None);
        let plain = if byte == b'+' { plus } else { byte };
        bytes.push(escaped.flatten().unwrap_or(plain));
        rest = &after[escaped.flatten().map_or(0, |_| 2)..];
    }
    if is_valid { Ok(bytes) } else { Err(bytes) }
}

fn hex_byte(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    Some((digit(0)? << 4 | digit(1)?) as u8)
}
