//! Decides how many blocks share their syncs, and how long a group waits for the next.
//!
//! A client waits for the blocks of an upload, so those groups are small. The blocks of a refill
//! are *patient*, and fill a group that is as large as the disk can sync in a short time.

use std::time::Duration;

use super::large;
use roundel_base::limit;
use roundel_base::object::{BLOCK_BYTES, key};
use roundel_base::store::{Batch, Change};

/// Batches of a group, if a client waits for one of them or the disk is slow.
const BATCHES_MAX: usize = 16;
/// The same in a refill. The rest of the sender's window arrives during the syncs.
const PATIENT_BATCHES_MAX: usize = 40;
/// A larger group than [`BATCHES_MAX`] should be synced within this time.
const SYNC_TIME_MAX: Duration = Duration::from_millis(500);
/// A group waits this long for each further block of an upload. A block takes 9 ms to reach two
/// replicas through a gigabit port.
const BLOCK_WAIT_MAX: Duration = Duration::from_millis(15);
/// The same in a refill, whose sender continues only once the previous group has been committed.
const PATIENT_WAIT_MAX: Duration = Duration::from_millis(50);

/// Returns whether a batch joins a group: it needs a file, or is a small block of a refill.
pub(super) fn is_grouped(batch: &Batch) -> bool {
    batch.changes.iter().any(|change| {
        let is_block = matches!(change, Change::Merge(item) if key::is_block(&item.key));
        large::merged_by(change).is_some() || (is_block && batch.patient)
    })
}

/// The current group, and the speed of the disk.
#[derive(Debug, Default)]
pub(super) struct Grouping {
    count: usize,
    /// A client waits for a block of the group.
    has_client: bool,
    /// The time that the syncs of the last large group took for each of its batches.
    batch_time: Duration,
}

impl Grouping {
    pub(super) fn begin(&mut self) {
        (self.count, self.has_client) = (0, false);
    }

    /// Adds a batch, and returns how long the group waits for another.
    pub(super) fn add(&mut self, batch: &Batch) -> Duration {
        let mut blocks = batch.changes.iter().filter_map(large::merged_by);
        let is_full = blocks.any(|(_, value)| value.len() == BLOCK_BYTES);
        self.count += 1;
        self.has_client |= !batch.patient;
        if self.is_patient() {
            PATIENT_WAIT_MAX
        } else if is_full && self.count < limit::BLOCK_WRITES_MAX / 2 {
            // Only a full block may have a successor, and its sender is about to wait once half its
            // window is here.
            BLOCK_WAIT_MAX
        } else {
            Duration::ZERO
        }
    }

    pub(super) fn is_patient(&self) -> bool {
        !self.has_client
    }

    pub(super) fn has_room(&self) -> bool {
        let is_quick = self.batch_time * (self.count as u32) < SYNC_TIME_MAX;
        self.count < BATCHES_MAX
            || (self.is_patient() && is_quick && self.count < PATIENT_BATCHES_MAX)
    }

    /// Records the time that the syncs of the group have taken.
    pub(super) fn note_synced(&mut self, time: Duration) {
        if self.count >= BATCHES_MAX {
            self.batch_time = time / self.count as u32;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of a group of such batches.
    fn size(grouping: &mut Grouping, is_patient: impl Fn(usize) -> bool) -> usize {
        grouping.begin();
        while grouping.has_room() {
            grouping.add(&Batch {
                patient: is_patient(grouping.count),
                ..Batch::default()
            });
        }
        grouping.count
    }

    #[test]
    fn group_is_large_only_without_a_client_and_on_a_quick_disk() {
        let mut grouping = Grouping::default();
        assert_eq!(size(&mut grouping, |it| it != 3), BATCHES_MAX);
        assert_eq!(size(&mut grouping, |_| true), PATIENT_BATCHES_MAX);
        grouping.note_synced(Duration::from_secs(4));
        assert_eq!(size(&mut grouping, |_| true), BATCHES_MAX);
        grouping.note_synced(Duration::from_millis(100));
        assert_eq!(size(&mut grouping, |_| true), PATIENT_BATCHES_MAX);
    }
}
