//! Percent-decoding, which paths, forms and the GET form of JSON-RPC share.
//!
//! Source: RFC 3986 §2.1.

/// Undoes percent-encoding, and replaces each plus sign with `plus`. Returns `None` if a percent
/// sign is not followed by two hex digits.
pub(crate) fn decode(text: &str, plus: u8) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'+' => plus,
            b'%' => {
                let mut digit = || char::from(rest.next()?).to_digit(16);
                (digit()? << 4 | digit()?) as u8
            }
            other => other,
        });
    }
    Some(bytes)
}
