//! Finds the member `digest` in the raw bytes of a request. This member carries the credentials of
//! a request that cannot have its own `Authorization` header.
//!
//! `security/rnd1` verifies the value. Source: Round's `digest`.

use std::ops::Range;

use super::scan::Json;

/// A document without this text has no such member, and need not be parsed.
const NAME: &str = "\"digest\"";

/// Returns the byte range in `body` and the text of the member `digest`, without its quotes.
///
/// Returns `None` if the document is not an object with that member, or is invalid; parsing the
/// request reports that error later. A value that is not a string, or has escapes, is returned
/// verbatim and is not a valid credential.
pub fn digest_member(body: &[u8]) -> Option<(Range<usize>, &str)> {
    if !std::str::from_utf8(body).ok()?.contains(NAME) {
        return None;
    }
    let members = Json::parse_bytes(body).ok()?.members()?;
    let (_, value) = members.into_iter().find(|(name, _)| name == "digest")?;
    let written = value.text();
    let bare = written
        .strip_prefix('"')
        .and_then(|it| it.strip_suffix('"'));
    let text = bare.unwrap_or(written);
    // `text` is a subslice of `body`.
    let start = text.as_ptr() as usize - body.as_ptr() as usize;
    Some((start..start + text.len(), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_found_with_its_range() {
        let body = br#" {"a":"\"digest\"", "digest" : "RND1 x", "id":1}"#;
        let (range, text) = digest_member(body).unwrap();
        assert_eq!((&body[range], text), (&b"RND1 x"[..], "RND1 x"));
    }

    #[test]
    fn only_a_top_level_member_is_a_digest() {
        for body in [
            &br#"{"params":{"digest":"x"}}"#[..],
            br#"[{"digest":"x"}]"#,
            br#"{"method":"\"digest\""}"#,
            br#"{"digest":"x","digest":"y"}"#,
            br#"{"digest":"#,
            b"",
        ] {
            assert_eq!(digest_member(body), None, "{}", body.escape_ascii());
        }
    }

    #[test]
    fn other_values_are_returned_verbatim() {
        for (body, text) in [
            (&br#"{"digest":5}"#[..], "5"),
            (br#"{"digest":"\u0052ND1"}"#, "\\u0052ND1"),
            (br#"{"digest":null}"#, "null"),
        ] {
            assert_eq!(digest_member(body).unwrap().1, text);
        }
    }
}
