//! Collects the batches of the next group.
//!
//! The clients of a large group get their replies together, and send their next writes together. A
//! commit that began with the first of those would make all others wait for two syncs. So the
//! committer waits until as many batches have arrived as last time, or no more arrive.

use std::thread;
use std::time::{Duration, Instant};

use roundel_base::limit;
use roundel_base::store::{Batch, StoreId};
use roundel_base::sync::lock;

use super::Committer;
use crate::store::group;

/// The smallest group after which the committer waits. A few clients never wait.
const BATCHES_MIN: usize = 8;
/// Bytes of a group that nobody waits for. A refill then commits the short last blocks of several
/// files together. One value may be as large.
const PATIENT_BYTES_MAX: usize = 256 * 1_024;
/// Interval at which the queue is emptied. Waking for each batch would cost more processor time.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// A commit that takes longer has mostly waited for the disk. It is then worth waiting as long
/// again for the clients. After a shorter one, that would leave the processor idle.
const SLOW_COMMIT_TIME: Duration = Duration::from_millis(6);

/// The group that is worth waiting for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expected {
    batches: usize,
    /// The wait ends when no batch has arrived for this long.
    quiet_time: Duration,
    time_max: Duration,
}

impl Expected {
    /// Returns what to wait for after a group of this size and duration.
    pub(super) fn after(batches: usize, commit_time: Duration) -> Self {
        let quiet_time = (commit_time / 2).min(limit::COMMIT_WAIT_MAX);
        Expected {
            batches: if batches >= BATCHES_MIN { batches } else { 0 },
            quiet_time,
            time_max: quiet_time
                * if commit_time >= SLOW_COMMIT_TIME {
                    2
                } else {
                    1
                },
        }
    }
}

/// A group that is being collected.
#[derive(Default)]
struct Gathered {
    batches: Vec<(StoreId, Batch)>,
    writes: usize,
    bytes: usize,
    /// Somebody waits for one of the batches.
    is_urgent: bool,
}

impl Gathered {
    /// Adds a batch. Returns it if it does not fit.
    fn add(&mut self, next: (StoreId, Batch)) -> Option<(StoreId, Batch)> {
        let (writes, bytes) = group::journal_size(&next.1);
        let bytes_max = match self.is_urgent || !next.1.patient {
            true => limit::COMMIT_BYTES_MAX,
            false => PATIENT_BYTES_MAX,
        };
        let fits =
            self.writes + writes <= limit::COMMIT_WRITES_MAX && self.bytes + bytes <= bytes_max;
        if !fits && !self.batches.is_empty() {
            return Some(next);
        }
        (self.writes, self.bytes) = (self.writes + writes, self.bytes + bytes);
        self.is_urgent |= !next.1.patient;
        self.batches.push(next);
        None
    }
}

impl Committer {
    /// Waits for the next group. Returns `None` once the store is closed.
    pub(super) fn next_batches(&mut self) -> Option<Vec<(StoreId, Batch)>> {
        let mut group = Gathered::default();
        group.add(self.carried.take().or_else(|| self.next_batch())?);
        // The first block of a group wakes this thread before the others are queued.
        drop(lock(&self.shared.queueing_group));
        let (expected, began) = (std::mem::take(&mut self.expected), Instant::now());
        let mut last_arrival = began;
        loop {
            let count = group.batches.len();
            while self.carried.is_none()
                && let Ok(next) = self.queue.try_recv()
            {
                self.carried = group.add(self.dequeue(next));
            }
            let now = Instant::now();
            if group.batches.len() > count {
                last_arrival = now;
            }
            let until = match group.is_urgent {
                _ if self.carried.is_some() => now,
                false => began + limit::COMMIT_WAIT_MAX,
                true if group.batches.len() >= expected.batches => now,
                true => (began + expected.time_max).min(last_arrival + expected.quiet_time),
            };
            let left = until.saturating_duration_since(now);
            if left.is_zero() {
                return Some(group.batches);
            } else if expected.batches > 0 {
                thread::sleep(left.min(POLL_INTERVAL));
            } else if let Ok(next) = self.queue.recv_timeout(left) {
                self.carried = group.add(self.dequeue(next));
            } else {
                return Some(group.batches);
            }
        }
    }
}
