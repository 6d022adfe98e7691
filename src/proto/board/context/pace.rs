//! Rate limit for handoff. Items are sent at full speed while there are no clients, and at a
//! bounded byte rate otherwise, so that repair never starves clients. Uploads likewise yield
//! to small writes.
//!
//! An item larger than the burst is paid for by waiting afterwards, so every item is sent.

use std::time::Duration;

use roundel_base::limit;
use roundel_base::pace::Pace;
use roundel_base::time::Time;

/// A sync of a small write waits for the blocks that the disk is writing. So uploads write fewer at
/// once for this long after each. It is short, so that a sensor does not slow down a backup.
const SMALL_WRITE_TIME: Duration = Duration::from_millis(50);
const BLOCK_WRITES_SHARED_MAX: usize = 2;
/// A client that writes at longer intervals than this may wait for one large group of blocks.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// Rate limiter for the bytes that a board sends in handoffs.
#[derive(Debug, Default)]
pub(in crate::board) struct Pacer {
    /// `None` while there are no clients.
    pace: Option<Pace>,
    last_client: Option<Time>,
    last_record: Option<Time>,
    last_small_write: Option<Time>,
}

impl Pacer {
    /// Records that a client operation has used this board.
    pub(in crate::board) fn note_client(&mut self, now: Time) {
        self.last_client = Some(now);
    }

    /// Returns whether clients were served recently.
    pub(in crate::board) fn has_clients(&self, now: Time) -> bool {
        let recent = |at: Time| now.since(at) < limit::HANDOVER_CLIENT_TIME;
        self.last_client.is_some_and(recent)
    }

    /// Returns whether nothing was written since `start`, or for a long time. Reads do not count
    /// once they have ended: they wait for no sync, and the board's own upkeep makes some.
    pub(in crate::board) fn is_idle_since(&self, now: Time, start: Time) -> bool {
        let last = self.last_record.max(self.last_small_write);
        last.is_none_or(|at| at < start || now.since(at) >= IDLE_TIME) && !self.has_clients(now)
    }

    /// Records the write of a file's record, with which an upload ends.
    pub(in crate::board) fn note_record(&mut self, now: Time) {
        self.last_record = Some(now);
    }

    /// Records a write that is no part of an upload.
    pub(in crate::board) fn note_small_write(&mut self, now: Time) {
        self.last_small_write = Some(now);
    }

    /// Returns the number of blocks that uploads may write at the same time.
    pub(in crate::board) fn block_writes_max(&self, now: Time) -> usize {
        match self
            .last_small_write
            .is_some_and(|at| now.since(at) < SMALL_WRITE_TIME)
        {
            true => BLOCK_WRITES_SHARED_MAX,
            false => limit::BLOCK_WRITES_MAX,
        }
    }

    /// Takes `bytes` from the bucket, or returns the time at which to try again.
    pub(in crate::board) fn take(&mut self, now: Time, bytes: usize) -> Result<(), Time> {
        if !self.has_clients(now) {
            self.pace = None;
            return Ok(());
        }
        let burst = time_of(limit::HANDOVER_BURST_BYTES);
        let pace = self.pace.get_or_insert(Pace::new(now, burst));
        if pace.ready_at() > now {
            return Err(pace.ready_at());
        }
        pace.add(now, bytes, limit::HANDOVER_BYTES_PER_SECOND);
        Ok(())
    }
}

fn time_of(bytes: u64) -> Duration {
    Duration::from_micros(bytes * 1_000_000 / limit::HANDOVER_BYTES_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_unlimited_without_clients() {
        let mut pace = Pacer::default();
        assert!((0..1_000).all(|_| pace.take(Time(5), 1_000_000).is_ok()));
    }

    #[test]
    fn rate_is_limited_after_a_burst_with_clients() {
        let mut pace = Pacer::default();
        let (item, seconds) = (10_000, 10);
        let (mut now, mut sent) = (Time(0), 0);
        while now < Time(seconds * 1_000_000) {
            pace.note_client(now);
            match pace.take(now, item) {
                Ok(()) => sent += item as u64,
                Err(at) => {
                    assert!(at > now);
                    now = at;
                }
            }
        }
        let rate = limit::HANDOVER_BYTES_PER_SECOND * seconds;
        assert!(sent >= rate, "{sent} bytes in {seconds} s");
        let slack = limit::HANDOVER_BURST_BYTES + 2 * item as u64;
        assert!(sent <= rate + slack, "{sent} bytes in {seconds} s");
    }

    #[test]
    fn largest_item_is_sent_and_paid_for_afterwards() {
        let mut pace = Pacer::default();
        pace.note_client(Time(0));
        assert!(pace.take(Time(0), limit::VALUE_BYTES_MAX).is_ok());
        let at = pace.take(Time(0), 1).unwrap_err();
        let waited = at.since(Time(0)) + time_of(limit::HANDOVER_BURST_BYTES);
        let due = time_of(limit::VALUE_BYTES_MAX as u64);
        assert!(waited >= due - Duration::from_millis(1), "{waited:?}");
        pace.note_client(at);
        assert!(pace.take(at, 1).is_ok());
    }

    #[test]
    fn uploads_yield_only_briefly_to_a_small_write() {
        let mut pace = Pacer::default();
        pace.note_small_write(Time(0));
        assert_eq!(pace.block_writes_max(Time(1)), BLOCK_WRITES_SHARED_MAX);
        assert_eq!(
            pace.block_writes_max(Time(0) + SMALL_WRITE_TIME),
            limit::BLOCK_WRITES_MAX
        );
    }

    #[test]
    fn a_write_keeps_a_refill_from_being_idle_and_a_past_read_does_not() {
        let (mut pace, start) = (Pacer::default(), Time(0));
        let later = start + 2 * limit::HANDOVER_CLIENT_TIME;
        pace.note_client(start);
        assert!(!pace.is_idle_since(start, start));
        assert!(pace.is_idle_since(later, start));
        pace.note_record(start);
        assert!(!pace.is_idle_since(later, start));
        assert!(pace.is_idle_since(start + IDLE_TIME, start));
    }

    #[test]
    fn limit_ends_after_clients_go_idle() {
        let mut pace = Pacer::default();
        pace.note_client(Time(0));
        assert!(pace.has_clients(Time(1)));
        assert!(!pace.has_clients(Time(0) + limit::HANDOVER_CLIENT_TIME));
    }
}
