//! The name of a file. restic stores any bytes, quoted like a string of Go.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns the bytes of a stored name.
pub(super) fn exact(quoted: &str) -> Cow<'_, [u8]> {
    let unquoted = quoted.contains('\\').then(|| unquote(quoted)).flatten();
    unquoted.map_or(quoted.as_bytes().into(), Cow::Owned)
}

/// Returns a name as text that is safe as one segment of a path.
///
/// These bytes are percent-encoded: those that are not UTF-8, `/` and NUL, and the dots and spaces
/// of a name that has nothing else, since Windows reads `.. ` as `..`.
pub(super) fn decode(bytes: &[u8]) -> String {
    let is_dots = bytes.iter().all(|it| b". ".contains(it));
    let mut name = String::with_capacity(bytes.len());
    let escape = |name: &mut String, byte: u8| _ = write!(name, "%{byte:02X}");
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_dots || matches!(character, '/' | '\0') {
                true => escape(&mut name, character as u8),
                false => name.push(character),
            }
        }
        for byte in chunk.invalid() {
            escape(&mut name, *byte);
        }
    }
    if name.is_empty() { "%".into() } else { name }
}

/// Reverses Go's `strconv.Quote`. Returns `None` for a text that it does not write.
fn unquote(mut rest: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend(plain.as_bytes());
        let (kind, after) = escape.split_at_checked(1)?;
        let digits = match kind {
            "x" => 2,
            "u" => 4,
            "U" => 8,
            _ => 0,
        };
        let number;
        (number, rest) = after.split_at_checked(digits)?;
        match kind {
            "x" => bytes.push(u8::from_str_radix(number, 16).ok()?),
            "u" | "U" => {
                let character = char::from_u32(u32::from_str_radix(number, 16).ok()?)?;
                bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\\"'"["abfnrtv\\\"'".find(kind)?]),
        }
    }
    bytes.extend(rest.as_bytes());
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_unquoted_and_is_one_segment() {
        for (stored, name) in [
            (r#"Zoë's \"50%\" \\n\t"#, "Zoë's \"50%\" \\n\t"),
            (r"a\u00a0b\U0001f600\xc3\xa4", "a\u{a0}b😀ä"),
            (r"caf\xe9", "caf%E9"),
            (r"..\x2f\x00", "..%2F%00"),
            (r"\x2e.", "%2E%2E"),
            (".. ", "%2E%2E%20"),
            ("", "%"),
            (r"C:\Users\ä", r"C:\Users\ä"),
        ] {
            assert_eq!(decode(&exact(stored)), name);
        }
    }
}
