//! Parses durations on the command line: `15s`, `45m`, `12h`, `30d`.

use std::time::Duration;

use crate::output::out::counted;

pub(crate) const DAY_S: u64 = 86_400;
const KEEP_DAYS_MAX: u64 = 3_650;
const EXPECTED_FORMAT: &str =
    "expected a whole number followed by s, m, h or d, such as 15s, 45m, 12h or 30d";

/// Parses a non-zero duration.
///
/// # Errors
/// A description of the expected format.
pub fn parse(text: &str) -> Result<Duration, String> {
    let unit = match text.chars().last() {
        Some('s') => 1,
        Some('m') => 60,
        Some('h') => 3_600,
        Some('d') => 86_400,
        _ => return Err(EXPECTED_FORMAT.to_owned()),
    };
    let count = text[..text.len() - 1].parse::<u32>();
    match count {
        Ok(count @ 1..) => Ok(Duration::from_secs(u64::from(count) * unit)),
        _ => Err(EXPECTED_FORMAT.to_owned()),
    }
}

/// Parses the seconds for which something is kept. They may be 0, or months and years.
pub(crate) fn parse_keep(text: &str) -> Result<u64, String> {
    let (count, unit) = text.split_at(
        text.find(|it: char| !it.is_ascii_digit() && it != '+')
            .unwrap_or(text.len()),
    );
    let unit_s = match unit.trim() {
        "s" => Some(1),
        "m" => Some(60),
        "h" => Some(3_600),
        "d" | "day" | "days" => Some(DAY_S),
        "w" | "week" | "weeks" => Some(7 * DAY_S),
        "mo" | "month" | "months" => Some(31 * DAY_S),
        "y" | "year" | "years" => Some(365 * DAY_S),
        _ => (text == "0").then_some(0),
    };
    match count
        .parse::<u64>()
        .ok()
        .zip(unit_s)
        .map(|it| it.0.saturating_mul(it.1))
    {
        Some(seconds) if seconds <= KEEP_DAYS_MAX * DAY_S => Ok(seconds),
        Some(_) => Err(format!(
            "the longest time is {KEEP_DAYS_MAX}d; give that or less"
        )),
        None => Err("expected a whole number and a unit, such as 12h, 30d, 4w, 6mo or 1y".into()),
    }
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
        for wrong in ["", "s", "15", "0s", "-1s", "1.5h", "15 s", "1ä"] {
            assert_eq!(parse(wrong), Err(EXPECTED_FORMAT.to_owned()), "{wrong}");
        }
    }
}
