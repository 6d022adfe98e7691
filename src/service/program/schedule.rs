//! Parses the schedule of a timer, and the time zone of the ring.

use roundel_base::program::{Kind, Program, Weekdays, When};
use roundel_proto::schedule::zone;
use roundel_wire::jsonrpc::{Json, nearest};

use super::catalog::{RingZone, Rule, read, ring_zone};
use crate::Failure;

/// The shortest and the longest `duration`, in milliseconds.
const DURATION_MS: (u64, u64) = (100, 366 * 86_400_000);
/// The maximum length of a zone in bytes. The longest rule of a real zone has 44.
const ZONE_BYTES_MAX: usize = 256;
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];

/// Parses when a timer fires, and completes `rule`, which has `at`, `zone` and `again` already.
pub(super) fn timer(
    duration: Option<Json<'_>>,
    days: Option<Json<'_>>,
    rule: &mut Rule,
) -> Result<When, Failure> {
    let weekdays = weekdays(days)?;
    rule.weekdays = weekdays.map(names_of);
    let again = rule.again;

    match (duration, &rule.at) {
        (Some(value), None) if rule.zone.is_none() && weekdays.is_none() => {
            let ms = value.as_u64();
            let ms = ms.filter(|ms| (DURATION_MS.0..=DURATION_MS.1).contains(ms));
            let ms = ms.ok_or_else(|| {
                Failure::params(
                    "parameter 'duration' must be a whole number of milliseconds, from 100 to a \
                     year; for a second write 1000",
                )
            })?;
            rule.duration = Some(ms);
            Ok(When::After { ms, again })
        }
        (None, Some(at)) => {
            let minute = minute(at).ok_or_else(|| {
                Failure::params("parameter 'at' must be a time of day like \"07:30\"")
            })?;
            let zone = rule.zone.clone().unwrap_or_else(|| "UTC0".into());
            check_zone(&zone)?;
            Ok(When::Weekly {
                minute,
                zone,
                weekdays: weekdays.unwrap_or(Weekdays::ALL),
                again,
            })
        }
        _ => Err(Failure::params(
            "a timer needs either 'duration' in milliseconds, or 'at' (\"07:30\") with optional \
             'zone' (\"Europe/Berlin\") and 'weekdays'; give one of them",
        )),
    }
}

/// Warns about a zone that is probably not what the author of a definition means.
pub(super) fn warning(kind: Kind, text: &str, program: &Program) -> Option<String> {
    let zone = match kind {
        Kind::Zone => Some(read::<RingZone>(text)?.zone),
        Kind::Timer => read::<Rule>(text).filter(|rule| rule.at.is_some())?.zone,
        _ => return None,
    };
    match zone {
        Some(zone) => inverted_sign(&zone),
        None => ring_zone(program).map(|zone| {
            format!("a timer without 'zone' runs in UTC; for local time add \"zone\": \"{zone}\"")
        }),
    }
}

/// Returns a warning for a zone like `UTC+1`: users mean one hour ahead of UTC, but POSIX reads it
/// as one hour behind.
fn inverted_sign(zone: &str) -> Option<String> {
    let upper = zone.trim_ascii().to_ascii_uppercase();
    let name = upper.strip_prefix("ETC/").unwrap_or(&upper);
    let offset = name.strip_prefix("UTC").or(name.strip_prefix("GMT"))?;
    let hours = offset.trim_start_matches(['+', '-']);
    let is_offset = hours.bytes().all(|b| b.is_ascii_digit() || b == b':');
    let side = if offset.starts_with('-') {
        "ahead of"
    } else {
        "behind"
    };
    (is_offset && hours.bytes().any(|b| (b'1'..=b'9').contains(&b))).then(|| {
        format!(
            "\"{zone}\" is {hours} h {side} UTC, because POSIX reverses the sign; a name like \
             \"Europe/Berlin\" avoids that and follows daylight saving time"
        )
    })
}

/// Refuses text that is not a zone, and suggests the one that is probably meant.
pub(super) fn check_zone(text: &str) -> Result<(), Failure> {
    if text.len() <= ZONE_BYTES_MAX && zone::is_zone(text) {
        return Ok(());
    }
    let city = text.replace(' ', "_");
    let is_city = |name: &&str| {
        name.rsplit('/')
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case(&city))
    };
    let meant = (zone::names().find(is_city)).or_else(|| nearest(text, zone::names()));
    Err(Failure::params(format!(
        "parameter 'zone' must be an IANA name like \"Europe/Berlin\" or a POSIX rule like \
         \"CET-1CEST,M3.5.0,M10.5.0/3\"; {}",
        match meant {
            Some(name) => format!("did you mean \"{name}\"?"),
            None => "`timedatectl` prints the name of your computer's zone".to_owned(),
        }
    )))
}

/// Parses `HH:MM` into minutes after midnight.
fn minute(text: &str) -> Option<u16> {
    let (hour, minute) = text.split_once(':')?;
    let part = |text: &str, below: u16| -> Option<u16> {
        let is_number = (1..=2).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit());
        let number = text.parse().ok().filter(|number| *number < below);
        number.filter(|_| is_number)
    };
    Some(part(hour, 24)? * 60 + part(minute, 60).filter(|_| minute.len() == 2)?)
}

/// Parses `["sat", "sun"]` or `"mon-fri, sun"`.
fn weekdays(days: Option<Json<'_>>) -> Result<Option<Weekdays>, Failure> {
    let Some(value) = days else {
        return Ok(None);
    };
    let list = || {
        Some(
            serde_json::from_str::<Vec<String>>(value.text())
                .ok()?
                .join(","),
        )
    };
    let text = value.as_string().map(Into::into).or_else(list);
    let days = text.and_then(|text| parse_weekdays(&text));
    days.map(Some).ok_or_else(|| {
        Failure::params(
            "parameter 'weekdays' must name days in English, like \"mon-fri\" or [\"sat\", \
             \"sun\"]",
        )
    })
}

fn parse_weekdays(text: &str) -> Option<Weekdays> {
    let day = |name: &str| {
        let name = Some(name.trim().to_ascii_lowercase()).filter(|name| name.len() >= 3)?;
        WEEKDAYS.iter().position(|day| day.starts_with(&name))
    };
    let mut days = 0;
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (day(first)?, day(last)?);
        // A range may wrap around, as "fri-mon" does.
        for step in 0..=(last + 7 - first) % 7 {
            days |= 1 << ((first + step) % 7);
        }
    }
    Some(Weekdays(days))
}

fn names_of(days: Weekdays) -> Vec<String> {
    let chosen = (0..7).filter(|day| days.0 & (1 << day) != 0);
    chosen.map(|day| WEEKDAYS[day][..3].to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_day_are_read_to_the_minute() {
        assert_eq!(minute("07:30"), Some(450));
        assert_eq!(minute("7:05"), Some(425));
        for wrong in ["24:00", "7", "07:60", "7:5", "+7:30", "07:30:00", ""] {
            assert_eq!(minute(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn weekdays_are_names_and_ranges() {
        let days = |text| parse_weekdays(text).map(|days| names_of(days).join(" "));
        assert_eq!(days("Mon-Wed, sunday").unwrap(), "mon tue wed sun");
        assert_eq!(days("sat-mon").unwrap(), "mon sat sun");
        for wrong in ["", "1", "s", "mon,", "mon-", "montag", "mon-tue-wed"] {
            assert_eq!(days(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn offset_from_utc_causes_a_warning() {
        assert!(inverted_sign("UTC+1").unwrap().contains("1 h behind"));
        assert!(inverted_sign("gmt-5:30").unwrap().contains("ahead of"));
        assert!(inverted_sign("Etc/GMT+2").is_some());
        for clear in ["UTC", "UTC0", "GMT+0", "GMT0BST,M3.5.0/1,M10.5.0", "CET-1"] {
            assert_eq!(inverted_sign(clear), None, "{clear}");
        }
    }

    #[test]
    fn unknown_zone_suggests_the_likely_one() {
        for (given, meant) in [
            ("Europe/Berln", "Europe/Berlin"),
            ("new york", "America/New_York"),
        ] {
            let reason = check_zone(given).unwrap_err().reason();
            assert!(reason.ends_with(&format!("\"{meant}\"?")), "{reason}");
        }
    }
}
