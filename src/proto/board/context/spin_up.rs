//! A hard disk that sleeps must not fail the first request of the day.
//!
//! This module estimates whether the ring's disks may be asleep. All boards get their share of the
//! writes, so the others are idle when this one is.

use std::time::Duration;

use roundel_base::time::Time;

/// No disk goes to sleep sooner than this after a write.
pub(in crate::board) const AWAKE_TIME_MIN: Duration = Duration::from_secs(30);
/// The time that a disk gets to spin up. It is less than that for which the command line waits.
const SPIN_UP_TIME_MAX: Duration = Duration::from_secs(18);

/// The times of this board's last write, and of the last request after an idle time.
#[derive(Debug)]
pub(in crate::board) struct SpinUp {
    last_write: Time,
    awake_at: Time,
}

impl SpinUp {
    pub(super) fn new(now: Time) -> Self {
        SpinUp {
            last_write: now,
            awake_at: now,
        }
    }

    /// Records a client's request. Returns the time by which every disk will be awake.
    pub(in crate::board) fn note_request(&mut self, now: Time) -> Time {
        if now.since(self.last_write) >= AWAKE_TIME_MIN {
            self.awake_at = now + SPIN_UP_TIME_MAX;
        }
        self.awake_at
    }

    pub(in crate::board) fn awake_at(&self) -> Time {
        self.awake_at
    }

    /// Records that this board has stored an item. An SD card does so while the disks spin up.
    pub(in crate::board) fn note_write(&mut self, now: Time) {
        self.note_request(now);
        self.last_write = now;
    }
}
