//! Parses durations on the command line: `15s`, `45m`, `12h`, `30d`.

use std::time::Duration;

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
