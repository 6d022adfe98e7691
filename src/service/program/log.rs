//! The run log: why each run started, how it ended, and what it printed.
//!
//! The log is bounded and held only in memory, so it causes no disk writes and is lost when the
//! process exits.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::{Now, Time, UNSET_BELOW_MS};
use roundel_script::line_bytes;

use crate::cause::RunCause;

/// The number of characters of a reason that the log retains.
const REASON_CHARS: usize = 400;
/// The maximum number of entries in `LogState::earlier`. A timer can have two: its method's last
/// run, and its own if it was skipped.
const EARLIER_MAX: usize = 2 * limit::DEFINITIONS_MAX;

/// A run log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Run {
    /// The sequence number, counted from 1 since the board started.
    pub number: u64,
    /// The definition's name; `job` for posted code.
    pub name: String,
    /// The cause: `call`, `route`, `timer`, `delay`, `written`, `removed`, `sweep`, `expired` or an
    /// event.
    pub cause: String,
    /// The timer, trigger or route that started the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// Milliseconds since 1970; `None` if the clock is not set.
    pub time_ms: Option<u64>,
    /// The duration in milliseconds; `None` while the run is in progress.
    pub ms: Option<u64>,
    /// Processor time in milliseconds.
    pub cpu_ms: u64,
    /// `runs`, `done`, `failed`, `skipped` (never started), `postponed`, `interrupted` or `split`.
    pub outcome: RunStatus,
    /// The reason why the run failed or was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of writes that the run made.
    pub wrote: u32,
    #[serde(skip)]
    began: Time,
}

impl Run {
    fn belongs_to(&self, name: &str) -> bool {
        self.name == name || self.via.as_deref() == Some(name)
    }

    fn has_same_origin(&self, other: &Run) -> bool {
        self.name == other.name && self.via == other.via
    }
}

/// The state of a run in the run log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunStatus {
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Line {
    /// The number of the run.
    pub run: u64,
    /// The printed text.
    pub text: String,
}

/// The most recent runs, and their output.
#[derive(Debug, Default)]
pub(super) struct Log(Mutex<LogState>);

#[derive(Debug, Default)]
struct LogState {
    runs: VecDeque<Run>,
    /// The last run of each definition among those evicted from `runs`, oldest first. A busy method
    /// must not hide the outcome of a daily timer.
    earlier: VecDeque<Run>,
    lines: VecDeque<Line>,
    bytes: usize,
    last_number: u64,
}

/// The outcome of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct RunEnd {
    /// The reason for the failure; `None` on success.
    pub(super) failed: Option<String>,
    pub(super) cpu: Duration,
    pub(super) wrote: u32,
}

impl Log {
    fn state(&self) -> MutexGuard<'_, LogState> {
        lock(&self.0)
    }

    /// Logs the start of a run, and returns its number.
    pub(super) fn begin(&self, now: Now, name: &str, cause: RunCause, via: Option<String>) -> u64 {
        self.state()
            .add(now, name, (cause, via), RunStatus::Running, None)
    }

    /// Logs that a due run was skipped.
    pub(super) fn skip(&self, now: Now, name: &str, cause: RunCause, reason: &str) {
        self.record(now, name, (cause, None), RunStatus::Skipped, reason);
    }

    /// Logs another outcome of a due run. `why` holds its cause, and the definition that started
    /// it.
    pub(super) fn record(
        &self,
        now: Now,
        name: &str,
        why: (RunCause, Option<String>),
        outcome: RunStatus,
        reason: &str,
    ) {
        let reason = Some(reason.chars().take(REASON_CHARS).collect());
        self.state().add(now, name, why, outcome, reason);
    }

    /// Logs the end of a run.
    pub(super) fn end(&self, now: Now, number: u64, end: RunEnd) {
        let mut state = self.state();
        // The numbers in `runs` are consecutive.
        let first = state.runs.front().map_or(0, |run| run.number);
        let index = number.checked_sub(first).map(|index| index as usize);
        let run = match index {
            Some(index) => state.runs.get_mut(index),
            None => state.earlier.iter_mut().find(|run| run.number == number),
        };
        let Some(run) = run else {
            return;
        };
        run.ms = Some(now.time.since(run.began).as_millis() as u64);
        run.cpu_ms = end.cpu.as_millis() as u64;
        run.wrote = end.wrote;
        run.outcome = match end.failed {
            Some(_) => RunStatus::Failed,
            None => RunStatus::Done,
        };
        let reason = end.failed.as_ref();
        run.reason = reason.map(|reason| reason.chars().take(REASON_CHARS).collect());
    }

    /// Logs a line that a run printed. The engine enforces the per-run limit.
    pub(super) fn print(&self, run: u64, text: String) {
        let mut state = self.state();
        state.bytes += line_bytes(&text);
        state.lines.push_back(Line { run, text });
        while state.bytes > limit::SCRIPT_LOG_BYTES_MAX {
            let Some(line) = state.lines.pop_front() else {
                return;
            };
            state.bytes -= line_bytes(&line.text);
        }
    }

    /// Returns the runs after number `after`, of one definition or of all, with their lines and the
    /// latest run number.
    pub(super) fn after(&self, name: Option<&str>, after: u64) -> (Vec<Run>, Vec<Line>, u64) {
        let state = self.state();
        let is_selected =
            |run: &&Run| run.number > after && name.is_none_or(|name| run.belongs_to(name));
        let runs: Vec<_> = state.all().filter(is_selected).cloned().collect();
        let is_theirs = |line: &&Line| {
            let found = runs.binary_search_by_key(&line.run, |run| run.number);
            found.is_ok()
        };
        let lines = state.lines.iter().filter(is_theirs).cloned().collect();
        (runs, lines, state.last_number)
    }

    /// Returns the last run of a definition.
    pub(super) fn last(&self, name: &str) -> Option<Run> {
        let state = self.state();
        state.all().rev().find(|run| run.belongs_to(name)).cloned()
    }
}

/// Reduces `runs` to the last run of each definition, for each way in which it is called.
pub(super) fn lasts(runs: Vec<Run>) -> Vec<Run> {
    let mut lasts = VecDeque::new();
    runs.into_iter().for_each(|run| keep_last(&mut lasts, run));
    lasts.into()
}

fn keep_last(lasts: &mut VecDeque<Run>, run: Run) {
    let before = lasts.iter().rposition(|it| it.has_same_origin(&run));
    if let Some(index) = before.or((lasts.len() >= EARLIER_MAX).then_some(0)) {
        lasts.remove(index);
    }
    lasts.push_back(run);
}

impl LogState {
    fn all(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.earlier.iter().chain(&self.runs)
    }

    fn add(
        &mut self,
        now: Now,
        name: &str,
        (cause, via): (RunCause, Option<String>),
        outcome: RunStatus,
        reason: Option<String>,
    ) -> u64 {
        self.last_number += 1;
        if self.runs.len() >= limit::SCRIPT_RUNS_KEPT_MAX
            && let Some(oldest) = self.runs.pop_front()
        {
            keep_last(&mut self.earlier, oldest);
        }
        self.runs.push_back(Run {
            number: self.last_number,
            name: name.to_owned(),
            cause: cause.as_str().to_owned(),
            via,
            time_ms: Some(now.wall.0).filter(|ms| *ms >= UNSET_BELOW_MS),
            ms: None,
            cpu_ms: 0,
            outcome,
            reason,
            wrote: 0,
            began: now.time,
        });
        self.last_number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_is_returned_with_its_lines_and_outcome() {
        let log = Log::default();
        let first = log.begin(Now::default(), "wake", RunCause::Timer, None);
        log.print(first, "good morning".into());
        let other = log.begin(Now::default(), "other", RunCause::Call, None);
        let failed = Some("no lamp".to_owned());
        let end = RunEnd {
            failed,
            ..RunEnd::default()
        };
        log.end(Now::default(), first, end);
        let (runs, lines, next) = log.after(Some("wake"), 0);
        assert_eq!((runs.len(), lines.len(), next), (1, 1, other));
        assert_eq!(
            (runs[0].outcome, runs[0].reason.as_deref()),
            (RunStatus::Failed, Some("no lamp"))
        );
        assert!(log.after(None, other).0.is_empty());
    }

    #[test]
    fn outcomes_keep_their_json_names() {
        use RunStatus::{Done, Failed, Interrupted, Postponed, Running, Skipped, Split};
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
    fn log_is_bounded_even_with_short_lines() {
        for length in [0, 1, 1_024] {
            let log = Log::default();
            for _ in 0..2 * limit::SCRIPT_RUNS_KEPT_MAX {
                let run = log.begin(Now::default(), "chatty", RunCause::Call, None);
                (0..64).for_each(|_| log.print(run, "x".repeat(length)));
            }
            let state = log.state();
            assert_eq!(state.all().count(), limit::SCRIPT_RUNS_KEPT_MAX + 1);
            assert_eq!(
                state.lines.len(),
                limit::SCRIPT_LOG_BYTES_MAX / length.max(32)
            );
        }
    }

    #[test]
    fn last_run_of_a_timer_survives_eviction() {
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
        log.end(Now::default(), woken, RunEnd::default());
        assert_eq!(log.last("morning").unwrap().outcome, RunStatus::Done);
        assert_eq!(log.after(Some("morning"), 0).0.len(), 1);
        let lasts = lasts(log.after(None, 0).0);
        assert_eq!(
            lasts.iter().map(|it| it.number).collect::<Vec<_>>(),
            [1, 1_001]
        );
    }
}
