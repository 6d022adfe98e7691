//! Conditional and partial reads of HTTP: entity tags, dates and byte ranges.
//!
//! Source: RFC 9110 §5.6.7 (dates), §13 (conditional requests), §14 (ranges).

use std::ops::Range;
use std::time::UNIX_EPOCH;

use roundel_base::mtime;
use roundel_base::time::to_civil;

/// The properties of a resource that conditions are compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validators<'a> {
    /// The entity tag, without quotes.
    pub etag: &'a str,
    /// The time of the last modification, in milliseconds since 1970.
    pub time_ms: u64,
}

/// The values of a read's conditional header fields. A date that cannot be parsed is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions<'a> {
    /// If-Match.
    pub if_match: Option<&'a str>,
    /// If-None-Match.
    pub if_none_match: Option<&'a str>,
    /// If-Modified-Since.
    pub if_modified_since: Option<&'a str>,
    /// If-Unmodified-Since.
    pub if_unmodified_since: Option<&'a str>,
}

/// The result of evaluating [`Conditions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All conditions hold.
    Proceed,
    /// The client has the current content: 304.
    NotModified,
    /// The client expects other content: 412.
    Failed,
}

impl Conditions<'_> {
    /// Evaluates the conditions. An entity tag takes precedence over the corresponding date.
    pub fn evaluate(&self, current: Validators<'_>) -> Verdict {
        let is_current = |tag: &str| tag == "*" || tag == current.etag;
        let is_newer = |date: Option<&str>| Some(current.time_ms / 1_000 > parse_date(date?)?);
        let has_failed = match self.if_match {
            Some(tags) => !strong_tags(tags).any(is_current),
            None => is_newer(self.if_unmodified_since) == Some(true),
        };
        let is_known = match self.if_none_match {
            Some(tags) => (tags.split(','))
                .any(|tag| is_current(tag.trim().trim_start_matches("W/").trim_matches('"'))),
            None => is_newer(self.if_modified_since) == Some(false),
        };
        match (has_failed, is_known) {
            (true, _) => Verdict::Failed,
            (false, true) => Verdict::NotModified,
            (false, false) => Verdict::Proceed,
        }
    }
}

/// The bytes that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// All bytes: 200.
    Whole,
    /// A range that is not empty and lies within the content: 206.
    Part(Range<u64>),
    /// The range lies after the end: 416.
    Unsatisfiable,
}

impl Selection {
    /// Applies Range and If-Range to content of `size` bytes. A malformed range, or a list of
    /// several, selects everything.
    pub fn of(
        range: Option<&str>,
        if_range: Option<&str>,
        current: Validators<'_>,
        size: u64,
    ) -> Self {
        let is_current = |validator: &str| {
            validator.trim_matches('"') == current.etag
                || parse_date(validator) == Some(current.time_ms / 1_000)
        };
        let range = range.filter(|_| if_range.is_none_or(is_current));
        match range.and_then(|text| parse_range(text, size)) {
            None => Selection::Whole,
            Some(range) if range.is_empty() => Selection::Unsatisfiable,
            Some(range) => Selection::Part(range),
        }
    }
}

/// Returns the strong entity tags of a list, without quotes. Users often leave the quotes out.
pub fn strong_tags(list: &str) -> impl Iterator<Item = &str> {
    let tags = list.split(',').map(str::trim);
    tags.filter(|tag| !tag.starts_with("W/"))
        .map(|tag| tag.trim_matches('"'))
}

/// Formats milliseconds since 1970 as an HTTP date.
pub fn format_date(time_ms: impl TryInto<i64>) -> String {
    let time_ms = time_ms.try_into().unwrap_or(i64::MAX);
    let civil = to_civil(time_ms.max(mtime::EARLIEST_MS));
    civil.strftime("%a, %d %b %Y %T GMT").to_string()
}

/// Parses an HTTP date into seconds since 1970.
pub fn parse_date(text: &str) -> Option<u64> {
    let time = httpdate::parse_http_date(text).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Parses a single range, and limits it to `size` bytes.
fn parse_range(text: &str, size: u64) -> Option<Range<u64>> {
    let (unit, range) = text.split_once('=')?;
    let (first, last) = range.trim().split_once('-')?;
    let number = |text: &str| {
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| text.parse().unwrap_or(u64::MAX))
    };
    match (first, last) {
        _ if !unit.eq_ignore_ascii_case("bytes") => None,
        ("", suffix) => Some(size.saturating_sub(number(suffix)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    const EARLIER: &str = "Sun, 06 Nov 1994 08:49:36 GMT";
    const CURRENT: Validators<'_> = Validators {
        etag: "abc",
        time_ms: 784_111_777_500,
    };

    #[test]
    fn ranges_are_limited_to_the_content() {
        let cases = [
            ("bytes=0-0", Selection::Part(0..1)),
            ("bytes=4-", Selection::Part(4..10)),
            ("bytes=4-99999999999999999999999", Selection::Part(4..10)),
            ("bytes=-3", Selection::Part(7..10)),
            ("bytes=-30", Selection::Part(0..10)),
            ("bytes=10-", Selection::Unsatisfiable),
            ("bytes=-0", Selection::Unsatisfiable),
            ("bytes=5-4", Selection::Whole),
            ("bytes=0-1,4-5", Selection::Whole),
            ("bytes=+1-2", Selection::Whole),
            ("lines=1-2", Selection::Whole),
        ];
        for (range, expected) in cases {
            let selected = Selection::of(Some(range), None, CURRENT, 10);
            assert_eq!(selected, expected, "{range}");
        }
    }

    #[test]
    fn range_of_another_version_selects_everything() {
        let select = |validator| Selection::of(Some("bytes=1-"), Some(validator), CURRENT, 3);
        assert_eq!(select("\"abc\""), Selection::Part(1..3));
        assert_eq!(select(DATE), Selection::Part(1..3));
        for stale in ["\"abd\"", "W/\"abc\"", EARLIER] {
            assert_eq!(select(stale), Selection::Whole);
        }
    }

    #[test]
    fn entity_tags_take_precedence_over_dates() {
        let cases = [
            (
                [Some("\"x\", abc"), None, None, Some(EARLIER)],
                Verdict::Proceed,
            ),
            ([Some("W/\"abc\""), None, None, None], Verdict::Failed),
            ([None, None, None, Some(EARLIER)], Verdict::Failed),
            ([None, None, Some(EARLIER), Some(DATE)], Verdict::Proceed),
            (
                [None, Some("W/\"abc\""), Some(EARLIER), None],
                Verdict::NotModified,
            ),
            ([None, Some("\"x\""), Some(DATE), None], Verdict::Proceed),
            ([None, None, Some(DATE), Some("soon")], Verdict::NotModified),
        ];
        for (
            [
                if_match,
                if_none_match,
                if_modified_since,
                if_unmodified_since,
            ],
            expected,
        ) in cases
        {
            let conditions = Conditions {
                if_match,
                if_none_match,
                if_modified_since,
                if_unmodified_since,
            };
            assert_eq!(conditions.evaluate(CURRENT), expected, "{conditions:?}");
        }
    }

    #[test]
    fn any_time_can_be_formatted() {
        assert_eq!(format_date(CURRENT.time_ms), DATE);
        assert_eq!(parse_date(&format_date(u64::MAX)), Some(253_402_300_799));
    }
}
