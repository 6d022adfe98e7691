//! The record of runs: why each began, what came of it, and what it printed.
//!
//! Kept in memory alone, bounded, and gone with the process: a run writes no flash for it.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use serde::Serialize;

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::{Now, Time, UNSET_BELOW_MS};
use roundel_script::line_bytes;

use crate::cause::RunCause;

/// Characters of a reason that the record keeps.
const REASON_CHARS: usize = 400;
/// Last runs that are kept: a timer has one of its method, and one of its own when it is skipped.
const EARLIER_MAX: usize = 2 * limit::DEFINITIONS_MAX;

/// A run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Run {
    /// Counts from 1 since the start.
    pub number: u64,
    /// The definition; `job` for code that was posted.
    pub name: String,
    /// Why it began: `call`, `route`, `timer`, `written`, `removed`, `sweep` or an event.
    pub(crate) cause: RunCause,
    /// The timer, trigger or route that has called it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// Milliseconds since 1970; none when the clock is not set.
    pub time_ms: Option<u64>,
    /// How long it took; none while it runs.
    pub ms: Option<u64>,
    /// Processor time.
    pub cpu_ms: u64,
    /// `runs`, `done`, `failed`, `skipped` (it was not begun), `interrupted` or `split`.
    pub outcome: RunOutcome,
    /// Why it failed or was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Changes that it has made.
    pub wrote: u32,
    #[serde(skip)]
    began: Time,
}

impl Run {
    fn is_of(&self, name: &str) -> bool {
        self.name == name || self.via.as_deref() == Some(name)
    }

    fn is_like(&self, other: &Run) -> bool {
        self.name == other.name && self.via == other.via
    }
}

/// The state of a run in the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum RunOutcome {
    /// The run has not ended yet.
    #[serde(rename = "runs")]
    Running,
    /// The run succeeded.
    Done,
    /// The run ended with an error.
    Failed,
    /// The run was due and was not started.
    Skipped,
    /// The run could not start yet and will be attempted again.
    Postponed,
    /// The board that started the run went offline.
    Interrupted,
    /// The run took place during a partition, possibly on both sides.
    Split,
}

/// A line that a run has printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    /// The run.
    pub run: u64,
    /// What it says.
    pub text: String,
}

/// The last runs, and their lines.
#[derive(Debug, Default)]
pub(super) struct Log(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    runs: VecDeque<Run>,
    /// Of those before `runs`, the last of each definition, oldest first: a busy method must not
    /// hide how the morning's timer went.
    earlier: VecDeque<Run>,
    lines: VecDeque<Line>,
    bytes: usize,
    noted: u64,
}

/// How a run ended.
#[derive(Clone, Debug, Default)]
pub(super) struct End {
    /// Why it failed; none: it did not.
    pub(super) failed: Option<String>,
    pub(super) cpu: Duration,
    pub(super) wrote: u32,
}

impl Log {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        lock(&self.0)
    }

    /// A run begins. Returns its number.
    pub(super) fn begin(&self, now: Now, name: &str, cause: RunCause, via: Option<String>) -> u64 {
        self.kept()
            .add(now, name, (cause, via), RunOutcome::Running, None)
    }

    /// A run that was due was not begun.
    pub(super) fn skip(&self, now: Now, name: &str, cause: RunCause, reason: &str) {
        self.note(now, name, (cause, None), RunOutcome::Skipped, reason);
    }

    /// Something else became of a run that was due, by that cause and via that definition.
    pub(super) fn note(
        &self,
        now: Now,
        name: &str,
        why: (RunCause, Option<String>),
        outcome: RunOutcome,
        reason: &str,
    ) {
        let reason = Some(reason.chars().take(REASON_CHARS).collect());
        self.kept().add(now, name, why, outcome, reason);
    }

    /// A run has ended.
    pub(super) fn end(&self, now: Now, number: u64, end: End) {
        let mut kept = self.kept();
        // They are numbered without a gap.
        let first = kept.runs.front().map_or(0, |run| run.number);
        let place = number.checked_sub(first).map(|place| place as usize);
        let run = match place {
            Some(place) => kept.runs.get_mut(place),
            None => kept.earlier.iter_mut().find(|run| run.number == number),
        };
        let Some(run) = run else {
            return;
        };
        run.ms = Some(now.time.since(run.began).as_millis() as u64);
        run.cpu_ms = end.cpu.as_millis() as u64;
        run.wrote = end.wrote;
        run.outcome = match end.failed {
            Some(_) => RunOutcome::Failed,
            None => RunOutcome::Done,
        };
        let reason = end.failed.as_ref();
        run.reason = reason.map(|reason| reason.chars().take(REASON_CHARS).collect());
    }

    /// A run has printed something. The engine holds a run to its own limit.
    pub(super) fn print(&self, run: u64, text: String) {
        let mut kept = self.kept();
        kept.bytes += line_bytes(&text);
        kept.lines.push_back(Line { run, text });
        while kept.bytes > limit::SCRIPT_LOG_BYTES_MAX {
            let Some(line) = kept.lines.pop_front() else {
                return;
            };
            kept.bytes -= line_bytes(&line.text);
        }
    }

    /// Runs of a definition, or all, after a number, with their lines; and the last number.
    pub(super) fn after(&self, name: Option<&str>, after: u64) -> (Vec<Run>, Vec<Line>, u64) {
        let kept = self.kept();
        let is_asked = |run: &&Run| run.number > after && name.is_none_or(|name| run.is_of(name));
        let runs: Vec<_> = kept.all().filter(is_asked).cloned().collect();
        let is_theirs = |line: &&Line| {
            let found = runs.binary_search_by_key(&line.run, |run| run.number);
            found.is_ok()
        };
        let lines = kept.lines.iter().filter(is_theirs).cloned().collect();
        (runs, lines, kept.noted)
    }

    /// The last run of a definition.
    pub(super) fn last(&self, name: &str) -> Option<Run> {
        let kept = self.kept();
        kept.all().rev().find(|run| run.is_of(name)).cloned()
    }
}

/// Leaves the last run of each definition, for each way in which it is called.
pub(super) fn lasts(runs: Vec<Run>) -> Vec<Run> {
    let mut lasts = VecDeque::new();
    runs.into_iter().for_each(|run| keep_last(&mut lasts, run));
    lasts.into()
}

fn keep_last(lasts: &mut VecDeque<Run>, run: Run) {
    let before = lasts.iter().rposition(|it| it.is_like(&run));
    if let Some(place) = before.or((lasts.len() >= EARLIER_MAX).then_some(0)) {
        lasts.remove(place);
    }
    lasts.push_back(run);
}

impl Kept {
    fn all(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.earlier.iter().chain(&self.runs)
    }

    fn add(
        &mut self,
        now: Now,
        name: &str,
        (cause, via): (RunCause, Option<String>),
        outcome: RunOutcome,
        reason: Option<String>,
    ) -> u64 {
        self.noted += 1;
        if self.runs.len() >= limit::SCRIPT_RUNS_KEPT_MAX
            && let Some(oldest) = self.runs.pop_front()
        {
            keep_last(&mut self.earlier, oldest);
        }
        self.runs.push_back(Run {
            number: self.noted,
            name: name.to_owned(),
            cause,
            via,
            time_ms: Some(now.wall.0).filter(|ms| *ms >= UNSET_BELOW_MS),
            ms: None,
            cpu_ms: 0,
            outcome,
            reason,
            wrote: 0,
            began: now.time,
        });
        self.noted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_told_with_its_lines_and_its_end() {
        let log = Log::default();
        let first = log.begin(Now::default(), "wake", RunCause::Timer, None);
        log.print(first, "good morning".into());
        let other = log.begin(Now::default(), "other", RunCause::Call, None);
        let failed = Some("no lamp".to_owned());
        let end = End {
            failed,
            ..End::default()
        };
        log.end(Now::default(), first, end);
        let (runs, lines, next) = log.after(Some("wake"), 0);
        assert_eq!((runs.len(), lines.len(), next), (1, 1, other));
        assert_eq!(
            (runs[0].outcome, runs[0].reason.as_deref()),
            (RunOutcome::Failed, Some("no lamp"))
        );
        assert!(log.after(None, other).0.is_empty());
    }

    #[test]
    fn outcomes_keep_their_json_names() {
        use RunOutcome::{Done, Failed, Interrupted, Postponed, Running, Skipped, Split};
        let all = [
            Running,
            Done,
            Failed,
            Skipped,
            Postponed,
            Interrupted,
            Split,
        ];
        let names = r#"["runs","done","failed","skipped","postponed","interrupted","split"]"#;
        assert_eq!(serde_json::to_string(&all).unwrap(), names);
    }

    #[test]
    fn what_is_kept_is_bounded_however_short_the_lines_are() {
        for length in [0, 1, 1_024] {
            let log = Log::default();
            for _ in 0..2 * limit::SCRIPT_RUNS_KEPT_MAX {
                let run = log.begin(Now::default(), "chatty", RunCause::Call, None);
                (0..64).for_each(|_| log.print(run, "x".repeat(length)));
            }
            let kept = log.kept();
            assert_eq!(kept.all().count(), limit::SCRIPT_RUNS_KEPT_MAX + 1);
            assert_eq!(
                kept.lines.len(),
                limit::SCRIPT_LOG_BYTES_MAX / length.max(32)
            );
        }
    }

    #[test]
    fn the_last_run_of_a_timer_outlasts_any_number_of_others() {
        let log = Log::default();
        let woken = log.begin(
            Now::default(),
            "wake",
            RunCause::Timer,
            Some("morning".into()),
        );
        for _ in 0..1_000 {
            log.begin(Now::default(), "wake", RunCause::Call, None);
        }
        log.end(Now::default(), woken, End::default());
        assert_eq!(log.last("morning").unwrap().outcome, RunOutcome::Done);
        assert_eq!(log.after(Some("morning"), 0).0.len(), 1);
        let lasts = lasts(log.after(None, 0).0);
        assert_eq!(
            lasts.iter().map(|it| it.number).collect::<Vec<_>>(),
            [1, 1_001]
        );
    }
}
