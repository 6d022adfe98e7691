//! Times in RFC 3339 with nanoseconds, such as `2026-12-22T18:00:00.123456789+01:00`.

use tz::UtcDateTime;

/// Returns the milliseconds since 1970.
pub(super) fn parse_ms(text: &str) -> Option<i64> {
    let field = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
    let (year, month, day) = (text.get(..4)?.parse().ok()?, field(5)?, field(8)?);
    let local = UtcDateTime::new(year, month, day, field(11)?, field(14)?, field(17)?, 0).ok()?;
    let zone_at = 19 + text.get(19..)?.find(['Z', '+', '-'])?;
    let minutes = || Some(60 * i64::from(field(zone_at + 1)?) + i64::from(field(zone_at + 4)?));
    let offset_minutes = match text.as_bytes()[zone_at] {
        b'+' => minutes()?,
        b'-' => -minutes()?,
        _ => 0,
    };
    let digits = text[19..zone_at].chars().skip(1).chain(['0'; 3]);
    let ms = (digits.take(3)).try_fold(0, |sum, digit| Some(10 * sum + digit.to_digit(10)?))?;
    Some((local.unix_time() - 60 * offset_minutes) * 1_000 + i64::from(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_and_fractions_are_read() {
        for (text, expected) in [
            ("1970-01-01T00:00:01Z", Some(1_000)),
            ("1970-01-01T05:30:00.5+05:30", Some(500)),
            ("1969-12-31T22:00:00.123456789-01:00", Some(-3_599_877)),
            ("0001-01-01T00:00:00Z", Some(-62_135_596_800_000)),
            ("2026-02-30T00:00:00Z", None),
            ("2026-02-01T00:00:00+1", None),
            ("2026-02-01T00:00:0ä", None),
        ] {
            assert_eq!(parse_ms(text), expected, "{text}");
        }
    }
}
