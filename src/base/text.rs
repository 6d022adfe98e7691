//! Text for and from users: counts with their nouns, and files saved by editors, whose byte-order
//! mark is ignored and whose other encodings are reported.

use std::borrow::Cow;
use std::fmt::Display;

use crate::limit;

/// The UTF-8 byte-order mark, which some editors write before the first character.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The reason why bytes are not UTF-8 text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// Two bytes a character, as Notepad's "Unicode" and PowerShell's `>` write.
    #[error("it is saved as UTF-16; save it as UTF-8")]
    Utf16,
    /// Another encoding, detected by an invalid UTF-8 sequence.
    #[error("line {line} has a character that is not UTF-8; save it as UTF-8")]
    Line {
        /// The line, counted from 1.
        line: usize,
    },
}

/// Formats a count with a noun that has a regular plural: "1 key", "2 keys".
pub fn counted(count: impl Display, noun: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// Strips a leading byte-order mark, if there is one.
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes)
}

/// Decodes UTF-8 text and strips its byte-order mark.
///
/// # Errors
/// [`TextError`], whose message gives the remedy.
pub fn read(bytes: &[u8]) -> Result<&str, TextError> {
    if is_utf16(bytes) {
        return Err(TextError::Utf16);
    }
    let bytes = without_mark(bytes);
    std::str::from_utf8(bytes).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        TextError::Line { line }
    })
}

/// Detects UTF-16 by its byte-order mark, or by the zero bytes in its first two characters.
pub fn is_utf16(bytes: &[u8]) -> bool {
    match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        [a, b, c, d, ..] => {
            (*a != 0 && *c != 0 && b | d == 0) || (a | c == 0 && *b != 0 && *d != 0)
        }
        _ => false,
    }
}

/// Cuts the middle out of a reason that quotes a long input. The cause and the remedy remain.
pub fn shortened(reason: &str) -> Cow<'_, str> {
    if reason.len() <= limit::REASON_BYTES_MAX {
        return reason.into();
    }
    let (bytes, half) = (reason.as_bytes(), limit::REASON_BYTES_MAX / 2);
    let [start, end] = [&bytes[..half], &bytes[bytes.len() - half..]].map(String::from_utf8_lossy);
    format!("{start} … {end}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_agrees_with_its_noun() {
        let counts = [0, 1, 11].map(|count| counted(count, "key"));
        assert_eq!(counts, ["0 keys", "1 key", "11 keys"]);
    }

    #[test]
    fn byte_order_mark_is_ignored() {
        assert_eq!(read(b"\xef\xbb\xbfname = 1"), Ok("name = 1"));
        assert_eq!(read(b"name = 1"), Ok("name = 1"));
        assert_eq!(read(b""), Ok(""));
        assert_eq!(read("a\u{feff}b".as_bytes()), Ok("a\u{feff}b"));
    }

    #[test]
    fn other_encodings_are_reported() {
        let wide = |text: &str, to: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(to).collect()
        };
        for text in ["\u{feff}name = 1", "name = 1"] {
            assert_eq!(read(&wide(text, u16::to_le_bytes)), Err(TextError::Utf16));
            assert_eq!(read(&wide(text, u16::to_be_bytes)), Err(TextError::Utf16));
        }
        let latin = b"\xef\xbb\xbf# one\r\n# K\xfcche\r\n";
        assert_eq!(read(latin), Err(TextError::Line { line: 2 }));
    }
}
