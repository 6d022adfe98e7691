//! The body of a response as text: decompressed, then decoded from its character set.
//! Source: RFC 9110 §8.3, §8.4.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};

use super::BODY_BYTES_MAX;
use super::codepage::{self, Table, WINDOWS_1252};

/// Most content codings on one body. Servers apply one; a misconfigured proxy adds another.
const CODINGS_MAX: usize = 2;
/// Most concatenated gzip members. Each one costs a new decoder, however few bytes it has.
const GZIP_MEMBERS_MAX: usize = 16;
/// Values of `Content-Encoding` that devices send with a plain body.
const PLAIN_CODINGS: [&str; 7] = ["", "identity", "none", "utf-8", "utf8", "binary", "8bit"];
/// A document declares its character set within this many bytes.
const DECLARATION_BYTES_MAX: usize = 1_024;

/// Why a body cannot be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContentError {
    /// A coding is unknown, or there are too many.
    #[error("its Content-Encoding is neither gzip nor deflate; leave Accept-Encoding out")]
    Coding,
    /// The compressed data is corrupt or truncated.
    #[error("its compressed body is damaged")]
    Damaged,
    /// More than [`BODY_BYTES_MAX`].
    #[error("its body has more than 64 KiB")]
    TooLarge,
}

/// Undoes the codings that the value of `Content-Encoding` lists.
///
/// # Errors
/// [`ContentError`].
pub fn decompress<'a>(body: &'a [u8], codings: &str) -> Result<Cow<'a, [u8]>, ContentError> {
    let mut body = Cow::Borrowed(body);
    let codings = codings.to_ascii_lowercase();
    let codings = codings.rsplit(',').map(str::trim);
    let is_plain = |it: &str| PLAIN_CODINGS.contains(&it) || codepage::by_label(it).is_some();
    for (count, coding) in codings.filter(|it| !is_plain(it)).enumerate() {
        let mut plain = Vec::new();
        match coding {
            // The response to HEAD names the coding of a body that it does not have.
            _ if body.is_empty() => {}
            _ if count >= CODINGS_MAX => return Err(ContentError::Coding),
            "gzip" | "x-gzip" => gunzip(&body, &mut plain)?,
            "deflate" if is_zlib(&body) => inflate(ZlibDecoder::new(&*body), &mut plain)?,
            // Some servers leave the zlib wrapper out.
            "deflate" => inflate(DeflateDecoder::new(&*body), &mut plain)?,
            _ => return Err(ContentError::Coding),
        }
        body = Cow::Owned(plain);
    }
    Ok(body)
}

fn gunzip(mut rest: &[u8], plain: &mut Vec<u8>) -> Result<(), ContentError> {
    for _ in 0..GZIP_MEMBERS_MAX {
        inflate(GzDecoder::new(&mut rest), plain)?;
        // Trailing bytes that do not start another member are padding.
        if !rest.starts_with(&[0x1f, 0x8b]) {
            return Ok(());
        }
    }
    Err(ContentError::Damaged)
}

/// Whether the bytes begin with the header of RFC 1950 §2.2.
fn is_zlib(bytes: &[u8]) -> bool {
    let head = bytes.first_chunk().copied().map(u16::from_be_bytes);
    head.is_some_and(|head| head & 0x0f00 == 0x0800 && head.is_multiple_of(31))
}

/// Appends the decoder's output, and stops one byte after the limit.
fn inflate(decoder: impl Read, plain: &mut Vec<u8>) -> Result<(), ContentError> {
    let room = BODY_BYTES_MAX + 1 - plain.len();
    let read = decoder.take(room as u64).read_to_end(plain);
    read.map_err(|_| ContentError::Damaged)?;
    match plain.len() > BODY_BYTES_MAX {
        true => Err(ContentError::TooLarge),
        false => Ok(()),
    }
}

/// Decodes a body, or the value of a header if `content_type` is empty.
///
/// The character set is named by a byte order mark, by `content_type` or by the document itself.
/// Valid UTF-8 overrides a single-byte label, since many devices send one by default. Bytes that
/// cannot be decoded become U+FFFD.
pub fn text(bytes: &[u8], content_type: &str) -> String {
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => return String::from_utf8_lossy(rest).into_owned(),
        [0xff, 0xfe, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let label = label_after(content_type, "charset");
    match (label.as_deref(), str::from_utf8(bytes)) {
        (Some("utf-16" | "utf-16le"), _) => return utf16(bytes, u16::from_le_bytes),
        (Some("utf-16be"), _) => return utf16(bytes, u16::from_be_bytes),
        (_, Ok(text)) => return text.to_owned(),
        (_, Err(_)) => {}
    }
    let table = match label.or_else(|| declared_label(bytes)) {
        Some(label) => codepage::by_label(&label),
        // One valid multi-byte character shows that the text is UTF-8 with errors.
        None if bytes.utf8_chunks().any(|it| !it.valid().is_ascii()) => None,
        None => Some(&WINDOWS_1252),
    };
    match table {
        Some(table) => bytes.iter().map(|byte| decode(table, *byte)).collect(),
        None => String::from_utf8_lossy(bytes).into_owned(),
    }
}

fn decode(table: &Table, byte: u8) -> char {
    let Some(index) = byte.checked_sub(0x80) else {
        return char::from(byte);
    };
    char::from_u32(table[usize::from(index)].into()).unwrap_or(char::REPLACEMENT_CHARACTER)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units)
}

/// The character set in an XML declaration or in HTML's `<meta>`.
fn declared_label(bytes: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]);
    let start = start.trim_start().strip_prefix('<')?;
    let declaration = start.strip_prefix("?xml").and_then(|it| it.split_once('>'));
    let xml = declaration.and_then(|(declaration, _)| label_after(declaration, "encoding"));
    xml.or_else(|| label_after(start, "charset"))
}

/// The value of the first `name=value` in a text, in lower case and without quotes.
fn label_after(text: &str, name: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let value = text.split_once(name)?.1.trim_start().strip_prefix('=')?;
    let value = value.trim_start_matches([' ', '"', '\'']);
    let mut words = value.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
    words.next().filter(|it| !it.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    fn all(mut encoder: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        encoder.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn gzip(plain: &[u8]) -> Vec<u8> {
        all(GzEncoder::new(plain, Compression::fast()))
    }

    #[test]
    fn each_coding_is_undone() {
        let (plain, level) = (&b"on on on"[..], Compression::fast());
        for (body, codings) in [
            (gzip(plain), "GZIP"),
            ([gzip(b"on "), gzip(b"on on"), vec![0; 3]].concat(), "gzip"),
            (all(ZlibEncoder::new(plain, level)), "deflate"),
            (all(DeflateEncoder::new(plain, level)), "deflate"),
            (gzip(&all(ZlibEncoder::new(plain, level))), "deflate, gzip"),
            (plain.to_vec(), "identity, UTF-8"),
        ] {
            assert_eq!(decompress(&body, codings).unwrap(), plain, "{codings}");
        }
        assert_eq!(decompress(b"", "br").unwrap().len(), 0);
    }

    #[test]
    fn decompression_is_bounded_and_damage_is_reported() {
        let full = gzip(&vec![0; BODY_BYTES_MAX]);
        assert_eq!(decompress(&full, "gzip").unwrap().len(), BODY_BYTES_MAX);
        let thrice = gzip(&gzip(&gzip(b"a")));
        for (body, codings, error) in [
            (gzip(&vec![0; 1 << 20]), "gzip", ContentError::TooLarge),
            (
                [&full[..], &gzip(b"a")].concat(),
                "gzip",
                ContentError::TooLarge,
            ),
            (gzip(b"").repeat(17), "gzip", ContentError::Damaged),
            (
                full[..full.len() - 9].to_vec(),
                "gzip",
                ContentError::Damaged,
            ),
            (thrice, "gzip,gzip,gzip", ContentError::Coding),
            (b"a".to_vec(), "br", ContentError::Coding),
        ] {
            assert_eq!(decompress(&body, codings), Err(error));
        }
    }

    #[test]
    fn text_is_decoded_by_its_character_set() {
        for (bytes, content_type, expected) in [
            (
                &b"K\xfcche \x80"[..],
                "a/b; Charset=\"ISO-8859-1\"",
                "Küche €",
            ),
            (b"\xa4", "a/b;charset=iso-8859-15", "€"),
            (b"\xb3", "a/b;charset=iso-8859-2", "ł"),
            (b"\xe4\xe0", "a/b;charset=windows-1251", "да"),
            (b"21 \xb0C", "text/plain", "21 °C"),
            ("21 °C".as_bytes(), "a/b; charset=iso-8859-1", "21 °C"),
            (b"\xc3\xbc\xff", "", "ü\u{fffd}"),
            (b"a\xfc", "a/b; charset=utf-8", "a\u{fffd}"),
            (b"\xef\xbb\xbf{}", "", "{}"),
            (b"\xff\xfea\0", "", "a"),
            (b"\0a", "a/b; charset=UTF-16BE", "a"),
            (
                b"<?xml encoding='latin9'?>\xa4",
                "",
                "<?xml encoding='latin9'?>€",
            ),
            (b"<meta charset=cp1250>\xb3", "", "<meta charset=cp1250>ł"),
        ] {
            assert_eq!(text(bytes, content_type), expected);
        }
    }
}
