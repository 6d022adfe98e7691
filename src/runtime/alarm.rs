//! The timer of the driver's loop: one timerfd, re-armed only when the next deadline is earlier
//! than the armed one, or much later.
//!
//! A tokio timer wakes an idle board three times where this one wakes it once: tokio advances its
//! timer wheel on the way, and setting the earliest timer wakes the event loop. Source:
//! timerfd_create(2).

use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::time::{Duration, Instant};

use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A busy loop may be woken this much too early, to avoid re-arming the timer on every iteration.
const EARLY_MAX: Duration = Duration::from_millis(100);

/// A one-shot timer that wakes one task.
#[derive(Debug)]
pub struct Alarm {
    fd: AsyncFd<Timer>,
    armed: Option<Instant>,
}

#[derive(Debug)]
struct Timer(TimerFd);

impl AsRawFd for Timer {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl Alarm {
    /// Creates an unarmed timer. Needs a tokio runtime.
    ///
    /// # Errors
    /// Fails if the process has no file descriptor left.
    pub fn new() -> io::Result<Alarm> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        let timer = Timer(TimerFd::new(ClockId::CLOCK_MONOTONIC, flags)?);
        // SAFETY: the AsyncFd owns the timer, whose descriptor stays open until it is dropped.
        let fd = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) }?;
        Ok(Alarm { fd, armed: None })
    }

    /// Waits until `due`, or forever if it is `None`. May return early. Cancel-safe.
    pub async fn until(&mut self, due: Option<Instant>) {
        let Some(due) = due else {
            return std::future::pending().await;
        };
        let is_close_enough = |armed: Instant| armed <= due && due - armed < EARLY_MAX;
        if !self.armed.is_some_and(is_close_enough) {
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            self.arm(left);
            self.armed = Some(due);
        }
        match self.fd.readable().await {
            // Re-arming the timer clears this event, so the descriptor is never read.
            Ok(mut guard) => guard.clear_ready(),
            // The event loop is shutting down.
            Err(_) => std::future::pending().await,
        }
        self.armed = None;
    }

    fn arm(&self, left: Duration) {
        let once = Expiration::OneShot(TimeSpec::from_duration(left));
        let timer = &self.fd.get_ref().0;
        let set = timer.set(once, TimerSetTimeFlags::empty());
        set.expect("an open timerfd accepts any positive duration");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(ms: u64) -> Option<Instant> {
        Some(Instant::now() + Duration::from_millis(ms))
    }

    #[tokio::test]
    async fn wakes_at_each_deadline() {
        let mut alarm = Alarm::new().unwrap();
        for ms in [0, 1, 30, 5] {
            let due = now(ms);
            while Instant::now() < due.unwrap() {
                alarm.until(due).await;
            }
        }
    }

    #[tokio::test]
    #[ignore = "depends on real time: ./tests/run lab"]
    async fn rearms_only_for_earlier_or_much_later_deadlines() {
        let mut alarm = Alarm::new().unwrap();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        for (due, armed) in [
            (60_000, 60_000),
            (1_050, 1_050),
            (1_100, 1_050),
            (2_000, 2_000),
        ] {
            let timed_out = tokio::time::timeout(Duration::ZERO, alarm.until(Some(after(due))));
            assert!(timed_out.await.is_err());
            assert_eq!(alarm.armed, Some(after(armed)));
        }
        alarm.until(Some(after(1))).await;
        assert!(Instant::now() >= after(1));
    }
}
