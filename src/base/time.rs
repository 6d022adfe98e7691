//! Time as the machines see it: a monotonic count and a wall clock that may be wrong.
//!
//! Nothing here reads a clock; the driver does and passes the values in.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use jiff::SignedDuration;
use jiff::civil::DateTime;

/// 2026-01-01: no board runs this software earlier, so a clock before it has not been set.
pub const UNSET_BELOW_MS: u64 = 1_767_225_600_000;
const EPOCH: DateTime = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// A monotonic instant: microseconds since the driver started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// The driver's start.
    pub const ZERO: Time = Time(0);

    /// Returns the time elapsed since `earlier`, or zero if this instant is not later.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, duration: Duration) -> Time {
        Time(
            self.0
                .saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)),
        )
    }
}

impl Sub<Time> for Time {
    type Output = Duration;
    fn sub(self, earlier: Time) -> Duration {
        self.since(earlier)
    }
}

/// The wall clock, in milliseconds since 1970. Boards have no battery, so it may show 1970 or 2038.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WallTime(pub u64);

impl fmt::Display for WallTime {
    /// In UTC, to the second: `2026-12-20 05:15:30`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let civil = to_civil(self.0.try_into().unwrap_or(i64::MAX));
        write!(f, "{}", civil.strftime("%F %T"))
    }
}

/// Returns the date and time in UTC, within the years -9999 to 9999.
pub fn to_civil(time_ms: i64) -> DateTime {
    EPOCH.saturating_add(SignedDuration::from_millis(time_ms))
}

/// Returns the milliseconds since 1970 of a date and time in UTC.
pub fn from_civil(civil: DateTime) -> i64 {
    civil.duration_since(EPOCH).as_millis() as i64
}

/// Both clocks at one instant. Every `handle_*` method of a machine receives this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic time.
    pub time: Time,
    /// The wall-clock time.
    pub wall: WallTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_time_is_written_in_utc() {
        for (seconds, text) in [
            (0, "1970-01-01 00:00:00"),
            (951_782_400, "2000-02-29 00:00:00"),
            (1_766_207_730, "2025-12-20 05:15:30"),
            (4_107_542_399, "2100-02-28 23:59:59"),
            (4_107_542_400, "2100-03-01 00:00:00"),
        ] {
            assert_eq!(WallTime(seconds * 1_000).to_string(), text);
        }
    }
}
