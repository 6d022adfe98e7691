//! Pipelining of runs: while a short run executes, the next runs of the same definition are already
//! queued in the worker, which proceeds from one to the next without waiting for the board.
//!
//! For the board these runs have not started, and a worker that reports on one before its turn is
//! broken. If the current run takes longer than expected, they are moved to other processes. A
//! worker that is waiting for a reply is told to drop them. A worker that is executing reads no
//! messages, so it is terminated after the current run. No job waits for another job's endless
//! loop.
//!
//! Without pipelining, switching between processes would take most of the time. A long run drops to
//! idle priority: at a fixed low priority, an endless loop still cost a quarter of the reads.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::pending::Start;

/// Runs are pipelined after a run that was shorter than this.
pub(super) const SHORT_TIME: Duration = Duration::from_micros(500);
/// Maximum number of runs queued in a worker, besides the one in progress.
pub(super) const PIPELINE_MAX: usize = 8;
/// Pipelined runs are recalled from behind a run that takes longer than this.
const RECALL_TIMEOUT: Duration = Duration::from_millis(5);
/// A run whose parameters and event are larger than this is not pipelined, so that it cannot fill
/// the pipe.
pub(super) const INPUT_BYTES_MAX: usize = 4_096;

/// The runs that are queued in a worker.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    pub(super) starts: VecDeque<Start>,
    /// The worker still holds runs that were moved to other processes.
    pub(super) is_stale: bool,
}

impl Pipeline {
    /// Takes all queued runs.
    pub(super) fn take(&mut self) -> VecDeque<Start> {
        std::mem::take(&mut self.starts)
    }

    /// Returns when to recall the queued runs from behind a run that started at `began`.
    pub(super) fn due(&self, began: Instant) -> Option<Instant> {
        (!self.starts.is_empty()).then(|| began + RECALL_TIMEOUT)
    }
}
