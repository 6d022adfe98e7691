//! A disk can fail by becoming slow. For example, each flush takes four seconds, and backups stall
//! although no write fails.
//!
//! This module notices a disk whose commits keep taking seconds.
//!
//! Each long wait for a commit raises a score, and the time of the other commits lowers it. So the
//! occasional pause of an SD card does not count. Nor does the first wait after an idle time, in
//! which the disk may have gone to sleep.

use std::time::Duration;

use crate::board::context::spin_up::AWAKE_TIME_MIN;
use roundel_base::time::Time;

/// A wait for the next commit is long from this on. One of a healthy disk takes milliseconds.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// A single wait counts at most this much, so that one stall makes no disk slow.
const COUNTED_WAIT_MAX: Duration = Duration::from_secs(5);
/// The disk is slow once the score has reached this, and until it is zero again.
const SLOW_SCORE: Duration = Duration::from_secs(12);
const SCORE_MAX: Duration = Duration::from_secs(30);
/// The weight of a quick commit that had the disk to itself. Three of them end the problem.
const QUICK_COMMIT: Duration = Duration::from_secs(10);

/// The waits for this board's commits.
#[derive(Debug, Default)]
pub(super) struct Latency {
    last_commit: Time,
    score: Duration,
    is_slow: bool,
}

impl Latency {
    /// Records a commit. The store has had pending commits since `busy_since`.
    pub(super) fn note_commit(&mut self, now: Time, busy_since: Time) {
        let last = std::mem::replace(&mut self.last_commit, now);
        let wait = now.since(last.max(busy_since));
        if wait < LONG_WAIT {
            let weight = if busy_since > last {
                QUICK_COMMIT
            } else {
                wait
            };
            self.score = self.score.saturating_sub(weight);
        } else if busy_since.since(last) < AWAKE_TIME_MIN {
            self.score = (self.score + wait.min(COUNTED_WAIT_MAX)).min(SCORE_MAX);
        }
        self.is_slow = self.score >= SLOW_SCORE || (self.is_slow && !self.score.is_zero());
    }

    pub(super) fn is_slow(&self) -> bool {
        self.is_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the disk is slow after each commit, given by its idle time and its wait.
    fn verdicts(commits: impl IntoIterator<Item = (u64, u64)>) -> Vec<bool> {
        let (mut latency, mut now) = (Latency::default(), Time::ZERO);
        let commit = |(idle_ms, wait_ms)| {
            let began = now + Duration::from_millis(idle_ms);
            now = began + Duration::from_millis(wait_ms);
            latency.note_commit(now, began);
            latency.is_slow()
        };
        commits.into_iter().map(commit).collect()
    }

    #[test]
    fn disk_is_slow_after_three_long_waits_and_until_commits_are_quick_again() {
        let commits = [(1, 4_000); 9].into_iter().chain([(1_000, 9); 3]);
        let expected = Vec::from_iter((0..12).map(|it| (2..11).contains(&it)));
        assert_eq!(verdicts(commits), expected);
    }

    #[test]
    fn spinning_up_and_occasional_pauses_make_no_disk_slow() {
        assert!(!verdicts([(300_000, 15_000); 100]).contains(&true));
        let upload = (0..10_000).map(|it| (0, if it % 100 == 0 { 6_000 } else { 100 }));
        assert!(!verdicts(upload).contains(&true));
    }
}
