//! Reports a history of keys that takes much of a ring that is nearly full.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use roundel_base::call::CallError;
use roundel_base::health::Room;

use super::Segments;
use crate::Service;
use crate::health::{Report, is_room_low, stored_bytes};

/// The part of the ring's data below which a history is not reported.
const SIGNIFICANT_PART: u64 = 100;

/// The bytes of all segments. They are counted only while the room is short, and are 0 otherwise.
#[derive(Debug, Default)]
pub(crate) struct ReadingState(AtomicU64);

/// Counts the segments if half of the room that is left would be too little. `counted_at` is the
/// size of the ring's data at the last count, which holds until that has changed significantly.
pub(super) async fn count(service: &Service, counted_at: &mut u64) -> Result<(), CallError> {
    let Ok(usage) = service.objects().recent_usage().await else {
        return Ok(());
    };
    if !is_room_low(stored_bytes(&usage), usage.writable_bytes / 2) {
        *counted_at = 0;
        forget(service);
    } else if usage.bytes.abs_diff(*counted_at) > *counted_at / SIGNIFICANT_PART {
        let (mut walk, mut bytes) = (Segments::below(""), 0);
        while let Some(page) = walk.next(service.board()).await? {
            let sizes = page
                .iter()
                .map(|it| it.name.as_str().len() + it.bytes.len());
            bytes += sizes.sum::<usize>() as u64;
        }
        *counted_at = usage.bytes;
        service.shared.readings.0.store(bytes, Relaxed);
    }
    Ok(())
}

/// Forgets the count, because there is room or no history is kept any more.
pub(super) fn forget(service: &Service) {
    service.shared.readings.0.store(0, Relaxed);
}

impl ReadingState {
    /// Reports a history that is larger than the room that is left, by the rule for a trash.
    pub(crate) fn add_problems(&self, report: &mut Report) {
        let bytes = self.0.load(Relaxed);
        let is_oversized = report.file_usage().is_some_and(|usage| {
            let (stored, left) = (stored_bytes(usage), usage.writable_bytes);
            is_room_low(stored, left) && bytes > left && bytes >= stored / SIGNIFICANT_PART
        });
        report.add_all(is_oversized.then_some(Room::Readings(bytes)));
    }
}
