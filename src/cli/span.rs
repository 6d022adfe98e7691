//! Parses durations on the command line: `15s`, `45m`, `12h`, `30d`.

use std::time::Duration;

use crate::output::out::counted;

pub(crate) const DAY_S: u64 = 86_400;
const KEEP_DAYS_MAX: u64 = 3_650;
const EXPECTED_FORMAT: &str =
    "expected a whole number and a unit, such as 15s, 45m, 12h, 30d, 4w, 6mo or 1y";

/// Parses a non-zero duration.
///
/// # Errors
/// A description of the expected format.
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = seconds(text).filter(|it| *it > 0).map(Duration::from_secs);
    duration.ok_or_else(|| EXPECTED_FORMAT.to_owned())
}

/// Parses the seconds for which something is kept. They may be 0.
pub(crate) fn parse_keep(text: &str) -> Result<u64, String> {
    match seconds(text).ok_or(EXPECTED_FORMAT)? {
        seconds if seconds <= KEEP_DAYS_MAX * DAY_S => Ok(seconds),
        _ => Err(format!(
            "the longest time is {KEEP_DAYS_MAX}d; give that or less"
        )),
    }
}

fn seconds(text: &str) -> Option<u64> {
    let unit = text.trim_start_matches(|it: char| it.is_ascii_digit() || it == '+');
    let unit_s = match unit.trim() {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" | "day" | "days" => DAY_S,
        "w" | "week" | "weeks" => 7 * DAY_S,
        "mo" | "month" | "months" => 31 * DAY_S,
        "y" | "year" | "years" => 365 * DAY_S,
        _ => return (text == "0").then_some(0),
    };
    let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
    // Callers convert it to milliseconds.
    Some(u64::from(count) * unit_s).filter(|it| it / DAY_S <= u32::MAX.into())
}

/// Formats seconds in the largest unit that divides them.
pub(crate) fn format_keep(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let unit = units.into_iter().find(|it| seconds.is_multiple_of(it.0));
    let (length, name) = unit.unwrap_or((1, "second"));
    counted(seconds / length, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_whole_positive_durations_only() {
        assert_eq!(parse("15s"), Ok(Duration::from_secs(15)));
        assert_eq!(parse("30d"), Ok(Duration::from_secs(30 * 86_400)));
        assert_eq!(parse("1 week"), parse("7d"));
        for wrong in ["", "s", "15", "0s", "-1s", "1.5h", "0", "1ä"] {
            assert_eq!(parse(wrong), Err(EXPECTED_FORMAT.to_owned()), "{wrong}");
        }
    }
}
