//! The dates of S3, all in UTC: ISO 8601 in its basic and extended format, and HTTP's.
//!
//! Times are milliseconds since 1970. Source: ISO 8601; RFC 9110 §5.6.7.

use jiff::civil::DateTime;

use roundel_base::time::{from_civil, to_civil};

use crate::conditional::parse_date;

const BASIC: &str = "%Y%m%dT%H%M%SZ";

/// Formats a time as `20130524T000000Z`, for signatures.
pub fn basic(time_ms: u64) -> String {
    format(time_ms, BASIC)
}

/// Formats a time as `2013-05-24T00:00:00.000Z`, for XML. The fraction is always zero, so that a
/// list agrees with `Last-Modified`.
pub fn extended(time_ms: u64) -> String {
    format(time_ms, "%FT%T.000Z")
}

fn format(time_ms: u64, pattern: &str) -> String {
    let civil = to_civil(time_ms.try_into().unwrap_or(i64::MAX));
    civil.strftime(pattern).to_string()
}

/// Parses the format of [`basic`].
pub fn parse_basic(text: &str) -> Option<u64> {
    let time_ms = from_civil(DateTime::strptime(BASIC, text).ok()?)
        .try_into()
        .ok()?;
    // A signature covers the text, so it has only one spelling.
    (basic(time_ms) == text).then_some(time_ms)
}

/// Parses `Fri, 24 May 2013 00:00:00 GMT`. Some clients write the zone as a number.
pub fn parse_http(text: &str) -> Option<u64> {
    let zones = ["UTC", "+0000", "-0000"];
    let start = zones.iter().find_map(|zone| text.strip_suffix(zone));
    let text = start.map_or(text.to_owned(), |start| format!("{start}GMT"));
    Some(parse_date(&text)? * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn formats_name_the_same_time() {
        let time_ms = 1_709_210_096_000;
        assert_eq!(basic(time_ms), "20240229T123456Z");
        assert_eq!(extended(time_ms + 999), "2024-02-29T12:34:56.000Z");
        assert_eq!(parse_http("Thu, 29 Feb 2024 12:34:56 +0000"), Some(time_ms));
    }

    #[test]
    fn impossible_dates_are_refused() {
        for text in [
            "20230229T000000Z",
            "20231301T000000Z",
            "20230100T000000Z",
            "20230101T240000Z",
            "19691231T235959Z",
            "00000101T000000Z",
            "20230101T000000",
            "202ü101T000000Z",
        ] {
            assert_eq!(parse_basic(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn basic_format_round_trips(seconds in 0..253_402_300_800_u64) {
            prop_assert_eq!(parse_basic(&basic(seconds * 1_000)), Some(seconds * 1_000));
        }
    }
}
