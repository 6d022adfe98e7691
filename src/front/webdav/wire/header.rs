//! Paths, and the header fields Destination, If and Timeout.

use roundel_wire::form;

use super::{Malformed, ROOT, malformed};

/// The most conditions in an If header.
const CONDITIONS_MAX: usize = 64;

/// A path below [`ROOT`]. It does not say whether it names a file or a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The first segment, which is empty for the root.
    pub bucket: String,
    /// The other segments, joined by slashes.
    pub key: String,
}

impl Place {
    /// Parses a path or an absolute URL. Returns its authority, if it has one, and its place unless
    /// it lies outside [`ROOT`]. Empty segments and the query are ignored.
    ///
    /// # Errors
    /// If a segment is `.` or `..`, has an encoded slash or NUL, or is not UTF-8.
    pub fn parse(url: &str) -> Result<(Option<&str>, Option<Place>), Malformed> {
        let (authority, path) = match url.split_once("://").filter(|_| !url.starts_with('/')) {
            Some((_, rest)) => {
                let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                (authority.rsplit('@').next(), path)
            }
            None => (None, url),
        };
        let path = path
            .split('?')
            .next()
            .unwrap_or_default()
            .strip_prefix(ROOT);
        let Some(path) = path.filter(|it| it.is_empty() || it.starts_with('/')) else {
            return Ok((authority, None));
        };
        let mut segments = Vec::new();
        for segment in path.split('/').filter(|segment| !segment.is_empty()) {
            let segment = form::decode(segment).or_else(|error| malformed(error.to_string()))?;
            if !is_segment(&segment) {
                return malformed("a name must not be . or .., or have a slash or NUL; rename it");
            }
            segments.push(segment);
        }
        let place = segments.split_first().map(|(bucket, rest)| Place {
            bucket: bucket.clone(),
            key: rest.join("/"),
        });
        Ok((authority, Some(place.unwrap_or_default())))
    }

    /// Returns the encoded path. That of a folder ends in a slash.
    pub fn href(&self, is_folder: bool) -> String {
        let parts = [&self.bucket, &self.key]
            .into_iter()
            .filter(|part| !part.is_empty());
        let path: String = parts
            .map(|part| format!("/{}", form::encode(part)))
            .collect();
        format!("{ROOT}{path}{}", if is_folder { "/" } else { "" })
    }
}

/// Returns whether a path can have this name.
pub fn is_segment(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '\0'])
}

/// Something that an If header asserts about a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// A lock with this token applies to it.
    Token(String),
    /// It has this entity tag, which is given without quotes.
    Etag(String),
}

/// Conditions that must all hold. An If header holds if one of its lists does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IfList {
    /// The URL of the resource, or `None` for the request's own.
    pub url: Option<String>,
    /// Each state, and whether it is expected or denied.
    pub conditions: Vec<(State, bool)>,
}

/// Parses an If header (RFC 4918 §10.4).
///
/// # Errors
/// If it is malformed, or has over 64 conditions.
pub fn parse_if(text: &str) -> Result<Vec<IfList>, Malformed> {
    let reason = "the If header is malformed or too long; send it as (<TOKEN>)";
    read_if(text).map_or_else(|| malformed(reason), Ok)
}

fn read_if(mut rest: &str) -> Option<Vec<IfList>> {
    let (mut lists, mut url, mut count) = (Vec::new(), None, 0);
    // The list that is open, and whether its next state is expected.
    let mut open: Option<(Vec<(State, bool)>, bool)> = None;
    while let Some(first) = rest.trim_start().chars().next() {
        rest = &rest.trim_start()[first.len_utf8()..];
        let text;
        match (first, &mut open) {
            ('(', None) => open = Some((Vec::new(), true)),
            ('<', None) => {
                (text, rest) = rest.split_once('>')?;
                url = Some(text.to_owned());
            }
            (')', Some((conditions, true))) if !conditions.is_empty() => {
                let url = url.clone();
                let (conditions, _) = open.take()?;
                lists.push(IfList { url, conditions });
            }
            ('N' | 'n', Some((_, is_expected @ true))) => {
                (text, rest) = rest.split_at_checked(2)?;
                *is_expected = !text.eq_ignore_ascii_case("ot").then_some(true)?;
            }
            ('<' | '[', Some((conditions, is_expected))) if count < CONDITIONS_MAX => {
                (text, rest) = rest.split_once(if first == '<' { '>' } else { ']' })?;
                let state = match first {
                    '<' => State::Token(text.to_owned()),
                    _ => State::Etag(text.trim_start_matches("W/").trim_matches('"').to_owned()),
                };
                conditions.push((state, std::mem::replace(is_expected, true)));
                count += 1;
            }
            _ => return None,
        }
    }
    (open.is_none() && !lists.is_empty()).then_some(lists)
}

/// Returns the seconds of a Timeout header, at most `max`.
pub fn parse_timeout(text: Option<&str>, max: u32) -> u32 {
    let first = text.and_then(|it| it.split(',').next()?.trim().strip_prefix("Second-"));
    first
        .and_then(|seconds| seconds.parse().ok())
        .map_or(max, |seconds: u32| seconds.clamp(1, max))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn urls_and_paths_name_the_same_place() {
        let place = Place {
            bucket: "box".into(),
            key: "a+b #1/é".into(),
        };
        for (url, authority) in [
            ("/dav/box/a+b%20%231/%C3%A9", None),
            ("/dav//box/a%2Bb #1/é/?x=http://y", None),
            ("https://user@pi:8/dav/box/a+b%20%231/%c3%a9", Some("pi:8")),
        ] {
            assert_eq!(Place::parse(url), Ok((authority, Some(place.clone()))));
        }
        assert_eq!(Place::parse("/davx/box"), Ok((None, None)));
        for bad in [
            "/dav/box/../a",
            "/dav/box/%2e",
            "/dav/box/a%2Fb",
            "/dav/a%00",
            "/dav/%ff",
        ] {
            assert!(Place::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn if_header_has_tags_negations_and_several_lists() {
        let lists = parse_if("</dav/a> (<t> [W/\"e\"])(Not <DAV:no-lock>) <b> ([\"f\"])").unwrap();
        let urls = Vec::from_iter(lists.iter().map(|it| it.url.as_deref().unwrap()));
        assert_eq!(urls, ["/dav/a", "/dav/a", "b"]);
        let first = [
            (State::Token("t".into()), true),
            (State::Etag("e".into()), true),
        ];
        assert_eq!(lists[0].conditions, first);
        assert_eq!(
            lists[1].conditions,
            [(State::Token("DAV:no-lock".into()), false)]
        );
        for bad in [
            "",
            "()",
            "(<t>",
            "<t>",
            "(Not)",
            "(Né <t>)",
            "(t)",
            &"(<t>)".repeat(65),
        ] {
            assert!(parse_if(bad).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn any_name_survives_its_href(name in "[^/\0]{1,12}", is_folder: bool) {
            let place = Place { bucket: "box".into(), key: format!("x{name}") };
            let href = place.href(is_folder);
            prop_assert!(href.bytes().all(|it| it.is_ascii_graphic() && !b"<>&#?".contains(&it)));
            prop_assert_eq!(Place::parse(&href), Ok((None, Some(place))));
        }
    }
}
