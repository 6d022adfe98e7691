//! Reads a time in the past as people type it.
//!
//! | Form | Examples |
//! |---|---|
//! | an age | `3d`, `90m`, `2 hours ago` |
//! | a day, with or without a time | `yesterday 18:00`, `last tuesday`, `2026-12-22`, `Dec 22` |
//! | a time of day, the last one that has passed | `18:00`, `6pm` |
//! | RFC 3339 | `2026-12-22T18:00:00+01:00` |
//! | as roundel prints it | `Tuesday 2026-12-22 18:00:00 Europe/Berlin` |
//!
//! A day without a time means its end; today means its beginning, and `until today` means now.
//! Seconds that are followed by the name of a zone mean their end too, so the time beside a listed
//! file includes that file.

use jiff::civil::Date;
use jiff::tz::TimeZone;

use roundel_base::time::{from_civil, to_civil};

use super::{DAY_SECONDS, offset, parse_zone, to_utc};

const TEXT_BYTES_MAX: usize = 96;
const DAY_MS: i64 = DAY_SECONDS * 1_000;
/// From Thursday, the weekday of 1 January 1970.
const WEEKDAYS: [&str; 7] = [
    "thursday",
    "friday",
    "saturday",
    "sunday",
    "monday",
    "tuesday",
    "wednesday",
];
const UNITS: [(&str, i64); 7] = [
    ("s sec secs second seconds", 1),
    ("m min mins minute minutes", 60),
    ("h hr hrs hour hours", 3_600),
    ("d day days", DAY_SECONDS),
    ("w week weeks", 7 * DAY_SECONDS),
    ("mo month months", 30 * DAY_SECONDS),
    ("y yr year years", 365 * DAY_SECONDS),
];
const MONTHS: &str =
    "january february march april may june july august september october november december";

/// The reason why a text is not a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MomentError {
    /// The order of day and month depends on the country.
    #[error(
        "this date is ambiguous, because the day or the month may come first; write it as \
         2026-12-22"
    )]
    Ambiguous,
    /// No form matches, or the date or time does not exist.
    #[error(
        "this is not a valid time; write it as in tuesday, \"yesterday 18:00\", 3d or \
         \"2026-12-22 18:00\""
    )]
    Invalid,
}

/// Returns the time that a text names in a zone. Both times are in milliseconds since 1970.
///
/// # Errors
/// Any [`MomentError`].
pub fn parse(text: &str, zone: &str, now_ms: u64) -> Result<u64, MomentError> {
    let words = text.split_whitespace().take(TEXT_BYTES_MAX);
    let mut words = Vec::from_iter(words.filter(|it| *it != "at"));
    let is_zone = |it: &&&str| it.contains('/') || **it == "UTC" || **it == zone;
    let named = words.last().filter(is_zone).and_then(|it| parse_zone(it));
    words.truncate(words.len() - usize::from(named.is_some()));
    let is_end = words.first() == Some(&"until");
    let mut text = words[usize::from(is_end)..].join(" ").to_ascii_lowercase();
    if named.is_some()
        && text.matches(':').count() == 2
        && !text.contains(['.', '+'])
        && text.ends_with(char::is_numeric)
    {
        text += ".999";
    }
    let zone = named.or_else(|| parse_zone(zone)).unwrap_or(TimeZone::UTC);
    let time_ms = i64::try_from(now_ms)
        .ok()
        .filter(|_| text.len() <= TEXT_BYTES_MAX)
        .and_then(|now_ms| match text.as_str() {
            "now" => Some(now_ms),
            text => age_ms(text)
                .map(|it| now_ms - it)
                .or_else(|| day_and_time(text, &zone, now_ms, is_end)),
        });
    let mut numbers = text.split([' ', '/', '.', '-']).take(2);
    let is_short = |it: &str| it.len() <= 2 && number(it).is_some();
    match time_ms.map(u64::try_from) {
        Some(time_ms) => time_ms.map_err(|_| MomentError::Invalid),
        None if text.contains(['/', '.', '-']) && numbers.all(is_short) => {
            Err(MomentError::Ambiguous)
        }
        None => Err(MomentError::Invalid),
    }
}

/// Returns the name of the weekday of a time, given in milliseconds since 1970.
pub fn weekday(time_ms: u64) -> String {
    let civil = to_civil(time_ms.try_into().unwrap_or(i64::MAX));
    civil.strftime("%A").to_string()
}

fn number(text: &str) -> Option<i64> {
    let is_digits = text.len() <= 9 && text.bytes().all(|it| it.is_ascii_digit());
    text.parse().ok().filter(|_| is_digits)
}

fn age_ms(text: &str) -> Option<i64> {
    let text = text.strip_suffix(" ago").unwrap_or(text);
    let (count, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit())?);
    let (_, seconds) = UNITS
        .iter()
        .find(|it| it.0.split(' ').any(|it| it == unit.trim()))?;
    Some(number(count)? * seconds * 1_000)
}

fn day_and_time(text: &str, zone: &TimeZone, now_ms: i64, is_end: bool) -> Option<i64> {
    let local_ms = now_ms + offset(zone, now_ms / 1_000)? * 1_000;
    let (today, text) = (
        local_ms.div_euclid(DAY_MS),
        text.strip_prefix("last ").unwrap_or(text),
    );
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    let weekday = WEEKDAYS
        .iter()
        .position(|it| word.len() >= 3 && it.starts_with(word));
    let date_text = weekday.map_or(text, |_| rest);
    let dated = date_text
        .split_at_checked(10)
        .and_then(|(day, rest)| Some((date(day)?, rest.strip_prefix('t').unwrap_or(rest))))
        .or_else(|| date_with_month(date_text, today));
    let (day, time) = match (dated, word, weekday) {
        (Some((day, time)), ..) => (Some(day), time.trim()),
        (_, "today", _) => (Some(today), rest),
        (_, "yesterday", _) => (Some(today - 1), rest),
        (.., Some(weekday)) => (
            Some(today - 1 - (today - 1 - weekday as i64).rem_euclid(7)),
            rest,
        ),
        _ => (None, text),
    };
    let (time, suffix) = time.split_at(time.find(['z', 'u', '+', '-']).unwrap_or(time.len()));
    let shown_ms = match (day, time.trim()) {
        (Some(day), "") if day == today && is_end => return Some(now_ms),
        (Some(day), "") if day == today => day * DAY_MS,
        (Some(day), "") => (day + 1) * DAY_MS - 1,
        (Some(day), time) => day * DAY_MS + time_of_day_ms(time)?,
        (None, time) => local_ms - (local_ms - time_of_day_ms(time)?).rem_euclid(DAY_MS),
    };
    match suffix {
        "" => Some(to_utc(zone, shown_ms.div_euclid(1_000))? * 1_000 + shown_ms.rem_euclid(1_000)),
        _ if dated.is_none() => None,
        "z" | "utc" => Some(shown_ms),
        _ => {
            let ahead_ms = time_of_day_ms(suffix.strip_prefix(['+', '-'])?)?;
            Some(
                shown_ms
                    + if suffix.starts_with('-') {
                        ahead_ms
                    } else {
                        -ahead_ms
                    },
            )
        }
    }
}

/// Returns the days since 1970 of `2026-12-22`.
fn date(text: &str) -> Option<i64> {
    let parts = Vec::from_iter(text.split('-'));
    let [year, month, day] = parts[..] else {
        return None;
    };
    let [month, day] = [month, day].map(|it| i8::try_from(number(it)?).ok());
    let year = number(year).filter(|_| year.len() == 4)? as i16;
    Some(from_civil(Date::new(year, month?, day?).ok()?.into()) / DAY_MS)
}

/// Reads `dec 22`, `22 december` or `dec 22, 2026`. Returns the days since 1970, and the rest of
/// the text. Without a year it is the last such day.
fn date_with_month(text: &str, today: i64) -> Option<(i64, &str)> {
    fn word(text: &str) -> (&str, &str) {
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        (word.trim_end_matches([',', '.']), rest)
    }
    let month = |word: &str| {
        MONTHS
            .split(' ')
            .position(|it| word.len() >= 3 && it.starts_with(word))
    };
    let ((first, _), (second, rest)) = (word(text), word(word(text).1));
    let (month, day) = month(first)
        .zip(number(second))
        .or(month(second).zip(number(first)))?;
    let in_year = |year: i64| date(&format!("{year}-{}-{day}", month + 1));
    let now = i64::from(to_civil(today * DAY_MS).year());
    match number(word(rest).0).filter(|it| *it > 999) {
        Some(year) => Some((in_year(year)?, word(rest).1)),
        None => Some((
            (now - 4..=now)
                .filter_map(in_year)
                .rfind(|it| *it <= today)?,
            rest,
        )),
    }
}

/// Reads `18:00`, `18:00:30.250` or `6:30 pm`.
fn time_of_day_ms(text: &str) -> Option<i64> {
    let half = ["am", "pm"].iter().position(|it| text.ends_with(it));
    let text = text[..text.len() - half.map_or(0, |_| 2)].trim();
    let (text, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let parts: Vec<i64> = text.split(':').map(number).collect::<Option<_>>()?;
    let (hour, minute, second) = match (&parts[..], number(fraction)?) {
        (&[hour], 0) if half.is_some() => (hour, 0, 0),
        (&[hour, minute], 0) => (hour, minute, 0),
        (&[hour, minute, second], _) => (hour, minute, second),
        _ => return None,
    };
    let hour = match half {
        Some(half) => Some(hour).filter(|it| (1..=12).contains(it))? % 12 + 12 * half as i64,
        None => hour,
    };
    let ms = number(&format!("{fraction:0<3.3}"))?;
    (hour < 24 && minute < 60 && second < 60)
        .then_some(((hour * 60 + minute) * 60 + second) * 1_000 + ms)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use roundel_base::time::WallTime;

    /// Tuesday 2026-10-27 11:00 UTC, two days after the end of summer time.
    const NOW_MS: u64 = 1_793_098_800_000;

    #[test]
    fn times_are_read_in_the_zone_and_lie_in_the_past() {
        for (text, utc) in [
            ("now", "10-27 11:00:00"),
            ("3d", "10-24 11:00:00"),
            ("2 Hours ago", "10-27 09:00:00"),
            ("today", "10-26 23:00:00"),
            ("until today", "10-27 11:00:00"),
            ("until 2026-10-27", "10-27 11:00:00"),
            ("until today 8:00", "10-27 07:00:00"),
            ("until yesterday", "10-26 22:59:59"),
            ("yesterday", "10-26 22:59:59"),
            (" Yesterday  at 18:00", "10-26 17:00:00"),
            ("tuesday", "10-20 21:59:59"),
            ("last Sat 6:30 pm", "10-24 16:30:00"),
            ("11:30", "10-27 10:30:00"),
            ("12:30", "10-26 11:30:00"),
            ("12am", "10-26 23:00:00"),
            ("Oct 22", "10-22 21:59:59"),
            ("22 October 2026 8:15", "10-22 06:15:00"),
            ("Oct 22, 6 pm", "10-22 16:00:00"),
            ("1mo", "09-27 11:00:00"),
            (
                "Thursday 2026-10-22 08:15:30.250 Asia/Tokyo",
                "10-21 23:15:30",
            ),
            ("2026-10-22", "10-22 21:59:59"),
            ("2026-10-22T08:15", "10-22 06:15:00"),
            ("2026-10-22 08:15:30 UTC", "10-22 08:15:30"),
            ("2026-10-22T08:15:30.5-03:30", "10-22 11:45:30"),
        ] {
            let time_ms = parse(text, "Europe/Berlin", NOW_MS).expect(text);
            assert_eq!(
                WallTime(time_ms).to_string(),
                format!("2026-{utc}"),
                "{text}"
            );
        }
        assert_eq!(parse("1970-01-01T00:00:01.0259Z", "", NOW_MS), Ok(1_025));
        assert_eq!(
            parse("1970-01-01 00:00:01 UTC", "Asia/Tokyo", NOW_MS),
            Ok(1_999)
        );
        assert_eq!(parse("Dec 22", "", NOW_MS), parse("2025-12-22", "", NOW_MS));
        assert_eq!(weekday(NOW_MS), "Tuesday");
    }

    #[test]
    fn ambiguous_and_impossible_times_are_refused() {
        for text in ["03/04", "03/04/2026", "3.4.2026", "03-04-26 18:00"] {
            assert_eq!(
                parse(text, "UTC", NOW_MS),
                Err(MomentError::Ambiguous),
                "{text}"
            );
        }
        let invalid = [
            "",
            "3",
            "t",
            "2026-02-30",
            "25:00",
            "13pm",
            "-3d",
            "99999w",
            "tomorrow",
            "Feb 30",
        ];
        for text in invalid {
            assert_eq!(
                parse(text, "UTC", NOW_MS),
                Err(MomentError::Invalid),
                "{text}"
            );
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(
            text in "([0-9]{1,10}|[-:./ tzé+]|am|pm|sun|dec| UTC|2026-10-22|w){0,8}",
            now_ms in 0..1_u64 << 48,
        ) {
            let _ = parse(&text, "Pacific/Auckland", now_ms);
        }
    }
}
