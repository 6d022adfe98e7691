//! Detects a dead link: a silent one is pinged, and is dead if that stays unanswered.
//!
//! An idle link is pinged rarely, which keeps a router's address translation alive at little cost.
//! While a request is open, a dead link is noticed sooner.

use std::time::Duration;

use roundel_base::time::Time;

/// Silence after which an idle link is pinged, and the timeout of that ping.
const IDLE_TIMES: (Duration, Duration) = (Duration::from_secs(50), Duration::from_secs(70));
/// The same while a request is open.
const BUSY_TIMES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(25));
/// The side that did not dial pings this much later, so that only one side does.
const PING_DELAY: Duration = Duration::from_secs(3);

/// The result of a timeout.
pub(super) enum Check {
    Alive,
    Ping,
    Dead,
}

#[derive(Debug)]
pub(super) struct Liveness {
    delay: Duration,
    last_received: Time,
    /// The time of the ping that is unanswered.
    pinged: Option<Time>,
}

impl Liveness {
    pub(super) fn new(now: Time, has_dialled: bool) -> Self {
        Liveness {
            delay: if has_dialled {
                Duration::ZERO
            } else {
                PING_DELAY
            },
            last_received: now,
            pinged: None,
        }
    }

    pub(super) fn handle_received(&mut self, now: Time) {
        (self.last_received, self.pinged) = (now, None);
    }

    pub(super) fn handle_timeout(&mut self, now: Time, is_busy: bool) -> Check {
        match self.pinged {
            _ if now < self.poll_timeout(is_busy) => Check::Alive,
            Some(_) => Check::Dead,
            None => {
                self.pinged = Some(now);
                Check::Ping
            }
        }
    }

    pub(super) fn poll_timeout(&self, is_busy: bool) -> Time {
        let (silence, timeout) = if is_busy { BUSY_TIMES } else { IDLE_TIMES };
        match self.pinged {
            Some(at) => at + timeout,
            None => self.last_received + silence + self.delay,
        }
    }
}
