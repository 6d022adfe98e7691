//! Measures how fast the copies over a link advance, and notices when they do not.

use std::collections::VecDeque;
use std::time::Duration;

use roundel_base::site::{CopyProblem, CopyStatus};
use roundel_base::time::Time;

/// Longer than the comparison of a large share, which shows no progress.
const STALL_TIME: Duration = Duration::from_secs(30 * 60);

/// The speed is the average over this time, once it has been observed for the minimum.
const WINDOW_MAX: Duration = Duration::from_secs(600);
const WINDOW_MIN: Duration = Duration::from_secs(20);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The copies in one direction. They take turns, so progress of one counts for all.
#[derive(Default)]
pub(super) struct Progress {
    /// The totals, and since when they are the same in spite of work.
    unchanged: Option<(Vec<[u64; 4]>, Time)>,
    /// The lacking bytes at recent times, since they last grew.
    samples: VecDeque<(Time, u64)>,
}

impl Progress {
    /// Records the statuses while the link is up.
    pub(super) fn observe(&mut self, statuses: &[&CopyStatus], now: Time) {
        let totals = statuses.iter().map(|status| {
            [
                status.objects,
                status.bytes,
                status.lacking_bytes,
                status.whole_at.unwrap_or(0),
            ]
        });
        let totals = Vec::from_iter(totals);
        let has_work = statuses.iter().any(|status| match &status.problem {
            Some(problem) => CopyProblem::is_passing(problem),
            None => status.running || status.lacking > 0,
        });
        let same = self.unchanged.take().filter(|(last, _)| *last == totals);
        self.unchanged = has_work.then(|| same.unwrap_or((totals, now)));
        let lacking = statuses.iter().map(|status| status.lacking_bytes);
        let lacking = lacking.fold(0, u64::saturating_add);
        (self.samples)
            .retain(|(at, then)| now.since(*at) <= WINDOW_MAX && *then >= lacking && lacking > 0);
        // A wait, as at a size limit, is no part of the speed.
        if !has_work && !statuses.iter().any(|status| status.running) {
            self.samples.clear();
        } else if (self.samples.back()).is_none_or(|(at, _)| now.since(*at) >= SAMPLE_INTERVAL) {
            self.samples.push_back((now, lacking));
        }
    }

    /// Returns the recent speed, if the copies have advanced.
    pub(super) fn bytes_per_s(&self) -> Option<u64> {
        let (first, last) = self.samples.front().zip(self.samples.back())?;
        let elapsed = Some(last.0.since(first.0)).filter(|it| *it >= WINDOW_MIN)?;
        Some(first.1.saturating_sub(last.1) / elapsed.as_secs()).filter(|speed| *speed > 0)
    }

    pub(super) fn is_stalled(&self, now: Time) -> bool {
        (self.unchanged.as_ref()).is_some_and(|(_, since)| now.since(*since) >= STALL_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speed_is_known_after_a_while_and_starts_anew_with_more_work() {
        let mut progress = Progress::default();
        let mut observe = |seconds, lacking_bytes| {
            let status = CopyStatus {
                lacking_bytes,
                running: !(100..=500).contains(&seconds),
                ..CopyStatus::default()
            };
            progress.observe(&[&status], Time::ZERO + Duration::from_secs(seconds));
            progress.bytes_per_s()
        };
        assert_eq!([observe(0, 9_000), observe(10, 8_000)], [None, None]);
        assert_eq!(observe(30, 6_000), Some(100));
        assert_eq!([observe(40, 50_000), observe(60, 49_000)], [None, Some(50)]);
        let after_a_wait = [(100, 40_000), (500, 40_000), (505, 40_000), (525, 20_000)];
        assert_eq!(
            after_a_wait.map(|(at, bytes)| observe(at, bytes))[3],
            Some(1_000)
        );
    }

    #[test]
    fn only_work_without_any_progress_is_a_stall() {
        let status = |bytes, lacking, problem| CopyStatus {
            bytes,
            lacking,
            problem,
            ..CopyStatus::default()
        };
        let is_stalled = |first: &CopyStatus, second: &CopyStatus| {
            let mut progress = Progress::default();
            progress.observe(&[first], Time::ZERO);
            progress.observe(&[second], Time::ZERO + STALL_TIME);
            progress.is_stalled(Time::ZERO + STALL_TIME)
        };
        let (busy, whole) = (status(5, 1, None), status(5, 0, None));
        assert!(is_stalled(&busy, &busy));
        assert!(is_stalled(
            &busy,
            &status(5, 0, Some(CopyProblem::Remote("no".into())))
        ));
        assert!(!is_stalled(&busy, &status(6, 1, None)));
        assert!(!is_stalled(
            &busy,
            &status(5, 1, Some(CopyProblem::Held(1)))
        ));
        assert!(!is_stalled(&whole, &whole) && !is_stalled(&whole, &busy));
    }
}
