//! A file's own date, as rclone and s3fs store it: decimal seconds since 1970.

use crate::time::to_civil;

/// The header field with that date.
pub const FIELD: &str = "x-amz-meta-mtime";
const NANOS: i128 = 1_000_000_000;
/// The distance from 1970 to the year 9999, which every date format can show.
const SECONDS_MAX: u64 = 253_370_764_800;

/// The beginning of 1601, before which Windows has no dates, in milliseconds since 1970.
pub const EARLIEST_MS: i64 = -11_644_473_600_000;

/// Returns a date in UTC, as `1965-03-04 05:06:07`.
pub fn show(time_ms: i64) -> String {
    to_civil(time_ms.max(EARLIEST_MS))
        .strftime("%F %T")
        .to_string()
}

/// Returns the field's value for a number of nanoseconds since 1970.
pub fn format(nanos: i128) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let text = format!("{sign}{}.{:09}", nanos.abs() / NANOS, nanos.abs() % NANOS);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Returns the nanoseconds since 1970 in a value, if it is a date.
pub fn parse(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let seconds = seconds.parse().ok().filter(|it: &u64| *it <= SECONDS_MAX)?;
    let fraction: u32 = format!("{fraction:0<9.9}").parse().ok()?;
    Some(sign * (i128::from(seconds) * NANOS + i128::from(fraction)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_before_1970_are_shown() {
        assert_eq!(show(0), "1970-01-01 00:00:00");
        assert_eq!(show(-1), "1969-12-31 23:59:59");
        assert_eq!(show(-2_203_891_200_000), "1900-03-01 00:00:00");
        assert_eq!(show(i64::MIN), "1601-01-01 00:00:00");
    }

    #[test]
    fn dates_round_trip_and_other_text_is_none() {
        for text in ["0", "1557100800", "1557100800.05", "1.000000001", "-0.5"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
        assert_eq!(parse("1.0000000019"), Some(NANOS + 1));
        for text in ["", "1e9", "1.é", "2019-05-06", "999999999999"] {
            assert_eq!(parse(text), None);
        }
    }
}
