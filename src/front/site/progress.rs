//! Notices that the copies over a link have work to do, and do not advance.

use std::time::Duration;

use roundel_base::site::{CopyProblem, CopyStatus};
use roundel_base::time::Time;

/// Longer than the comparison of a large share, which shows no progress.
const STALL_TIME: Duration = Duration::from_secs(30 * 60);

/// The totals of the copies in one direction, and since when they are the same in spite of work.
/// Copies take turns, so progress of one counts for all.
#[derive(Default)]
pub(super) struct Progress(Option<(Vec<[u64; 3]>, Time)>);

impl Progress {
    /// Records the statuses while the link is up.
    pub(super) fn observe(&mut self, statuses: &[&CopyStatus], now: Time) {
        let totals = statuses
            .iter()
            .map(|status| [status.objects, status.bytes, status.whole_at.unwrap_or(0)]);
        let totals = Vec::from_iter(totals);
        let has_work = statuses.iter().any(|status| match &status.problem {
            Some(problem) => CopyProblem::is_passing(problem),
            None => status.running || status.lacking > 0,
        });
        let same = self.0.take().filter(|(last, _)| *last == totals);
        self.0 = has_work.then(|| same.unwrap_or((totals, now)));
    }

    pub(super) fn is_stalled(&self, now: Time) -> bool {
        (self.0.as_ref()).is_some_and(|(_, since)| now.since(*since) >= STALL_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
