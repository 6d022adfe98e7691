//! The log index at which a new history of the strong keys starts.
//!
//! Clients keep revisions as versions, leases and watch cursors, and may use them after the ring
//! was replaced and restored from a backup. Each history therefore has its own range of revisions,
//! so that such a number matches nothing. Every release accepts a log that starts with a snapshot
//! at any index.
//!
//! The index grows with the wall clock, so that fencing tokens keep rising from one history to the
//! next. It also has a random part, because new SD cards of one image start with the same clock.

use roundel_base::strong::LogId;
use roundel_base::time::{UNSET_BELOW_MS, WallTime};

/// The lowest start of a board whose clock is set. Logs of earlier releases start at 0.
const DATED_MIN: u64 = 1 << 32;
/// The highest start without its random part. It leaves half of a revision's 40 bits to the log.
const DATED_MAX: u64 = 1 << 39;
/// Indexes for each second of the wall clock: more than a ring on SD cards commits on average.
const INDEXES_PER_SECOND: u64 = 256;
/// The range of the random part, which equals 18 hours of the wall clock.
const RANDOM_RANGE: u64 = 1 << 24;

/// Returns the index of the snapshot that a new history starts with. `log` is random.
pub(super) fn first_index(wall: WallTime, log: LogId) -> u64 {
    let random = u64::from_be_bytes(log.0);
    let Some(elapsed_ms) = wall.0.checked_sub(UNSET_BELOW_MS) else {
        // Below every history that has a date.
        return DATED_MIN / 2 + random % (DATED_MIN / 4);
    };
    let dated = DATED_MIN + elapsed_ms / 1_000 * INDEXES_PER_SECOND;
    dated.min(DATED_MAX) + random % RANDOM_RANGE
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOWEST: LogId = LogId([0; 8]);
    const HIGHEST: LogId = LogId([0xff; 8]);

    #[test]
    fn a_history_that_starts_a_day_later_has_higher_revisions() {
        let day = |days: u64| WallTime(UNSET_BELOW_MS + days * 86_400_000);
        assert!(first_index(WallTime(0), HIGHEST) < first_index(day(0), LOWEST));
        for days in [0, 1, 400, 20_000] {
            assert!(first_index(day(days), HIGHEST) < first_index(day(days + 1), LOWEST));
        }
    }

    #[test]
    fn any_clock_leaves_room_for_the_log() {
        for wall in [0, UNSET_BELOW_MS, u64::MAX].map(WallTime) {
            let range = first_index(wall, LOWEST)..first_index(wall, HIGHEST);
            assert!(range.start >= 1 << 31 && range.end - range.start >= RANDOM_RANGE - 1);
            assert!(range.end < DATED_MAX + RANDOM_RANGE);
        }
    }
}
