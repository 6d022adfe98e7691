//! When a run has to end. Its clock is paused while it waits for a device, up to a limit for the
//! whole run.

use std::time::Duration;

use tokio::time::Instant;

use roundel_script::Fault;

/// The end of one run.
#[derive(Debug)]
pub(super) struct Deadline {
    /// The time that the run has by itself.
    time: Duration,
    /// During a pause: the limit for the whole run.
    end: Instant,
    pause: Option<Pause>,
    /// The limit for the whole run, if that is what `end` is.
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

    /// Pauses the clock, at most until `total_max` after `began`. A later end stays as it is.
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

    /// Ends a pause, and returns how much later the run ends for it.
    pub(super) fn resume(&mut self) -> Option<Duration> {
        let pause = self.pause.take()?;
        let end = pause.end_before + pause.since.elapsed();
        if end < self.end {
            (self.end, self.cap) = (end, None);
        }
        Some(self.end - pause.end_before)
    }

    /// The run ends by the limit for the whole run, and not by its own time.
    pub(super) fn is_capped(&self) -> bool {
        self.cap.is_some()
    }

    /// The fault of a run that has passed this deadline.
    pub(super) fn fault(&self) -> Fault {
        self.cap.map_or(Fault::Late(self.time), Fault::Waited)
    }
}
