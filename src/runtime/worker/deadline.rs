//! The deadline of a run. Its clock is paused while it waits for a device, up to a limit on the
//! run's total duration.

use std::time::Duration;

use tokio::time::Instant;

use roundel_script::Fault;

/// The deadline of one run.
#[derive(Debug)]
pub(super) struct Deadline {
    /// The run's own time limit.
    time: Duration,
    /// The current deadline. During a pause, it is the limit on the total duration.
    end: Instant,
    pause: Option<Pause>,
    /// The limit on the total duration, if that determines `end`.
    cap: Option<Duration>,
}

#[derive(Debug)]
struct Pause {
    since: Instant,
    end_before: Instant,
}

impl Deadline {
    pub(super) fn new(time: Duration, end: Instant) -> Self {
        Deadline {
            time,
            end,
            pause: None,
            cap: None,
        }
    }

    pub(super) fn end(&self) -> Instant {
        self.end
    }

    /// Pauses the clock, at most until `total_max` after `began`. A later deadline is unchanged.
    pub(super) fn pause(&mut self, now: Instant, began: Instant, total_max: Duration) {
        let limit = began + total_max;
        if self.pause.is_none() && now < self.end && self.end < limit {
            self.pause = Some(Pause {
                since: now,
                end_before: std::mem::replace(&mut self.end, limit),
            });
            self.cap = Some(total_max);
        }
    }

    /// Ends a pause, and returns by how much it has extended the deadline.
    pub(super) fn resume(&mut self) -> Option<Duration> {
        let pause = self.pause.take()?;
        let end = pause.end_before + pause.since.elapsed();
        if end < self.end {
            (self.end, self.cap) = (end, None);
        }
        Some(self.end - pause.end_before)
    }

    /// Returns whether the deadline comes from the limit on the total duration, and not from the
    /// run's own time limit.
    pub(super) fn is_capped(&self) -> bool {
        self.cap.is_some()
    }

    /// Returns the fault of a run that has missed this deadline.
    pub(super) fn fault(&self) -> Fault {
        self.cap.map_or(Fault::Late(self.time), Fault::Waited)
    }
}
