//! The body of a response as text: decompressed, then decoded from its character set.
//! Source: RFC 9110 §8.3, §8.4.

use std::borrow::Cow;
use std::io::Read;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};

use super::BODY_BYTES_MAX;

/// Most content codings on one body. Servers apply one; a misconfigured proxy adds another.
const CODINGS_MAX: usize = 2;
/// Most concatenated gzip members. Each one costs a new decoder, however few bytes it has.
const GZIP_MEMBERS_MAX: usize = 16;
/// Values of `Content-Encoding` that devices send with a plain body, besides character sets.
const PLAIN_CODINGS: [&str; 5] = ["", "identity", "none", "binary", "8bit"];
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
    let is_plain =
        |it: &str| PLAIN_CODINGS.contains(&it) || Encoding::for_label(it.as_bytes()).is_some();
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
/// The character set is named by a byte order mark, by `content_type` or by the document itself,
/// in that order. Without any, it is UTF-8, or Windows-1252 if the text is not valid UTF-8. Bytes
/// that cannot be decoded become U+FFFD.
pub fn text(bytes: &[u8], content_type: &str) -> String {
    let named = encoding_after(content_type, "charset").or_else(|| declared_encoding(bytes));
    let encoding = named.unwrap_or_else(|| str::from_utf8(bytes).map_or(WINDOWS_1252, |_| UTF_8));
    encoding.decode(bytes).0.into_owned()
}

/// The character set in an XML declaration or in HTML's `<meta>`.
fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]);
    let start = start.trim_start().to_ascii_lowercase();
    let in_tag = |tag: &str, name| encoding_after(tag.split_once('>')?.0, name);
    let declared = match start.strip_prefix("<?xml") {
        Some(declaration) => in_tag(declaration, "encoding"),
        None if start.starts_with('<') => (start.split("<!--"))
            .map(|it| it.split_once("-->").map_or(it, |(_comment, rest)| rest))
            .flat_map(|it| it.split("<meta").skip(1))
            .find_map(|tag| in_tag(tag, "charset")),
        None => None,
    };
    // A declaration that can be read as ASCII is not in UTF-16, whatever it says.
    declared.map(Encoding::output_encoding)
}

/// The character set that the first `name=value` in a text names.
fn encoding_after(text: &str, name: &str) -> Option<&'static Encoding> {
    let text = text.to_ascii_lowercase();
    let value = text.split_once(name)?.1.trim_start().strip_prefix('=')?;
    let value = value.trim_start_matches([' ', '"', '\'']);
    let mut words = value.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
    Encoding::for_label_no_replacement(words.next()?.as_bytes())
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
    fn character_set_in_a_comment_or_another_tag_declares_nothing() {
        for document in [
            "<!-- <meta charset=koi8-r> --><meta charset=utf-8>ü",
            "<script src=a.js charset=koi8-r></script><META name=a>ü",
            "<?xml version='1.0'?><rss><![CDATA[<meta charset=koi8-r>]]>ü</rss>",
        ] {
            assert_eq!(text(document.as_bytes(), "text/html"), document);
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
            ("21 °C".as_bytes(), "text/plain", "21 °C"),
            ("°".as_bytes(), "a/b; charset=iso-8859-1", "Â°"),
            (b"\x93\xfa", "a/b; charset=Shift_JIS", "日"),
            (b"\xef\xbb\xbf\xc3\xbc", "a/b; charset=iso-8859-1", "ü"),
            (
                b"<?xml encoding='utf-16'?>",
                "",
                "<?xml encoding='utf-16'?>",
            ),
            (b"a\xfc", "a/b; charset=utf-8", "a\u{fffd}"),
            (b"\xef\xbb\xbf{}", "", "{}"),
            (b"\xff\xfea\0", "", "a"),
            (b"\0a", "a/b; charset=UTF-16BE", "a"),
            (b"<?xml encoding='l9'?>\xa4", "", "<?xml encoding='l9'?>€"),
            (b"<meta charset=cp1250>\xb3", "", "<meta charset=cp1250>ł"),
        ] {
            assert_eq!(text(bytes, content_type), expected);
        }
    }
}
