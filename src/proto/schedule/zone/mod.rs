//! Time zones, and the next occurrence of a time of day in one.
//!
//! A zone is an IANA name (`Europe/Berlin`) or a rule as in POSIX's `TZ`, with the extensions of
//! RFC 9636 section 3.3.1 (`CET-1CEST,M3.5.0,M10.5.0/3`). A name stands for the rule that the zone
//! follows from now on, so its past and any changes that no rule can express are not known.

pub mod moment;

use tz::TimeZone;

use roundel_base::program::{TimeOfDay, Weekdays};
use roundel_base::time::WallTime;

const MINUTE_SECONDS: i64 = 60;
const DAY_SECONDS: i64 = 86_400;

/// Each line has a POSIX rule and the names of its zones. `zone/names.sh` renews the file.
const NAMES: &str = include_str!("names.txt");

/// Whether the text is an IANA name or a POSIX rule.
pub fn is_zone(text: &str) -> bool {
    parse_zone(text).is_some()
}

/// All IANA names, each with its POSIX rule.
pub fn names() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = NAMES.lines().filter(|line| !line.starts_with('#'));
    let lines = lines.filter_map(|line| line.split_once(' '));
    lines.flat_map(|(rule, names)| names.split(' ').map(move |name| (name, rule)))
}

/// The POSIX rule of an IANA name in any letter case. Other text is taken to be a rule already.
pub fn rule(text: &str) -> &str {
    let text = text.trim_ascii();
    let named = names().find(|(name, _)| name.eq_ignore_ascii_case(text));
    named.map_or(text, |(_, rule)| rule)
}

/// [`next_firing`] for a timer that fires every day.
pub fn next(minute: u16, zone: &str, after: u64) -> Option<u64> {
    let weekdays = Weekdays::ALL;
    let time = TimeOfDay {
        minute,
        zone,
        weekdays,
    };
    next_firing(time, after)
}

/// The first minute since 1970 after `after` at which the zone's clocks show this time of day.
///
/// If daylight saving time skips it, it comes as much later as the clocks are put forward. If it
/// occurs twice, the first counts. `None` if the zone is unknown or there is no weekday.
pub fn next_firing(time: TimeOfDay<'_>, after: u64) -> Option<u64> {
    let zone = parse_zone(time.zone)?;
    let after = i64::try_from(after).ok()?.checked_mul(MINUTE_SECONDS)?;
    let today = (after + offset(&zone, after)?).div_euclid(DAY_SECONDS);
    for day in (today - 1..=today + 8).filter(|day| time.weekdays.contains(*day)) {
        let shown = day * DAY_SECONDS + i64::from(time.minute) * MINUTE_SECONDS;
        let at = to_utc(&zone, shown)?;
        if at > after {
            return u64::try_from(at / MINUTE_SECONDS).ok();
        }
    }
    None
}

/// Returns the time that a zone's clocks show, as if it were UTC.
pub fn to_local(zone: &str, time: WallTime) -> Option<WallTime> {
    let seconds = offset(&parse_zone(zone)?, i64::try_from(time.0 / 1_000).ok()?)?;
    time.0.checked_add_signed(seconds * 1_000).map(WallTime)
}

/// Converts a local time, given in seconds since 1970 as if it were UTC, to UTC.
fn to_utc(zone: &TimeZone, shown: i64) -> Option<i64> {
    let before = offset(zone, shown - DAY_SECONDS)?;
    let later = offset(zone, shown + DAY_SECONDS)?;
    let is_right = |by: &i64| offset(zone, shown - by) == Some(*by);
    let by = [before.max(later), before.min(later)];
    let by = by.into_iter().find(is_right).unwrap_or(before);
    Some(shown - by)
}

/// Returns the seconds by which the zone is ahead of UTC.
fn offset(zone: &TimeZone, at: i64) -> Option<i64> {
    let kind = zone.find_local_time_type(at).ok()?;
    Some(i64::from(kind.ut_offset()))
}

/// `tz` accepts the extensions only in the footer of a TZif file of version 3, so the rule is
/// wrapped in such a file: no transitions, and one local time type that is never used.
fn parse_zone(text: &str) -> Option<TimeZone> {
    let mut block = b"TZif3".to_vec();
    block.extend([0; 15]);
    // Counts: UT indicators, standard indicators, leap seconds, transitions, types, characters.
    block.extend([0u32, 0, 0, 0, 1, 4].into_iter().flat_map(u32::to_be_bytes));
    block.extend(b"\0\0\0\0\0\0UTC\0");
    let rule = Some(rule(text)).filter(|rule| !rule.is_empty())?;
    let file = [&block, &block, &b"\n"[..], rule.as_bytes(), b"\n"].concat();
    TimeZone::from_tz_data(&file).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::time::WallTime;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    /// Returns the next firings, in UTC, after a time in 2026.
    fn times(minute: u16, zone: &str, mut after: u64, count: usize) -> Vec<String> {
        let next = |_| {
            after = next(minute, zone, after).unwrap();
            WallTime(after * 60_000).to_string()[5..16].to_owned()
        };
        (0..count).map(next).collect()
    }

    /// 2026-03-27 12:00 UTC.
    const MARCH: u64 = 1_774_612_800 / 60;
    /// 2026-10-23 12:00 UTC.
    const OCTOBER: u64 = 1_792_756_800 / 60;

    #[test]
    fn times_of_day_follow_the_clocks_of_their_zone() {
        let half_past_seven = 7 * 60 + 30;
        let spring = times(half_past_seven, BERLIN, MARCH, 3);
        assert_eq!(spring, ["03-28 06:30", "03-29 05:30", "03-30 05:30"]);
        let autumn = times(half_past_seven, BERLIN, OCTOBER, 3);
        assert_eq!(autumn, ["10-24 05:30", "10-25 06:30", "10-26 06:30"]);
        assert_eq!(times(0, "UTC0", MARCH, 1), ["03-28 00:00"]);
        assert_eq!(times(1_439, "<+1245>-12:45", MARCH, 1), ["03-28 11:14"]);
    }

    #[test]
    fn skipped_or_repeated_time_fires_once() {
        let half_past_two = 2 * 60 + 30;
        let spring = times(half_past_two, BERLIN, MARCH, 3);
        assert_eq!(spring, ["03-28 01:30", "03-29 01:30", "03-30 00:30"]);
        let autumn = times(half_past_two, BERLIN, OCTOBER, 3);
        assert_eq!(autumn, ["10-24 00:30", "10-25 00:30", "10-26 01:30"]);
    }

    #[test]
    fn every_iana_name_and_its_rule_is_a_zone() {
        assert!(names().count() > 550);
        for (name, rule) in names() {
            let by_name = next(450, name, MARCH);
            assert!(by_name.is_some(), "{name}");
            assert_eq!(by_name, next(450, rule, MARCH), "{name}");
        }
        assert_eq!(rule("europe/berlin"), BERLIN);
    }

    #[test]
    fn rules_with_extensions_change_at_the_right_hour() {
        // Israel changes on the Friday before the last Sunday of March, at 02:00.
        let israel = "IST-2IDT,M3.4.4/26,M10.5.0";
        let noon = times(12 * 60, israel, MARCH - 2 * 1_440, 2);
        assert_eq!(noon, ["03-26 10:00", "03-27 09:00"]);
    }

    #[test]
    fn weekdays_are_those_of_the_zone() {
        let on = |days, zone, after| {
            let time = TimeOfDay {
                minute: 30,
                zone,
                weekdays: Weekdays(days),
            };
            next_firing(time, after)
        };
        let shown = |at: Option<u64>| WallTime(at.unwrap() * 60_000).to_string()[5..16].to_owned();
        // 27 March is a Friday. Monday at 00:30 in Auckland is Sunday in UTC.
        let monday = on(1, "Pacific/Auckland", MARCH);
        assert_eq!(shown(monday), "03-29 11:30");
        let week_later = on(1, "Pacific/Auckland", monday.unwrap());
        assert_eq!(shown(week_later), "04-05 12:30");
        assert_eq!(shown(on(1 << 4, "UTC", MARCH)), "04-03 00:30");
        assert_eq!(on(0, "UTC", MARCH), None);
    }

    #[test]
    fn invalid_zones_are_refused() {
        let files = ["/etc/localtime", "localtime", ":UTC", "Europe/Atlantis"];
        for text in files
            .into_iter()
            .chain(["", " ", "CEST", "UTC0\nx", "UTC0\0"])
        {
            assert!(!is_zone(text), "{text}");
        }
    }
}
