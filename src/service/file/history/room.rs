//! The one rule for a trash that takes much of the ring's room.
//!
//! A trash is *oversized* if the ring is nearly full, and the trash is larger than its bucket's
//! files or than the room that is left. The ring reports such a trash.
//!
//! If the owner has not chosen it, its bucket takes no more uploads, so the last tenth of the room
//! stays for the other buckets. The report then comes earlier: as soon as the rule would hold with
//! half of the room.

use roundel_base::object::{BucketName, INLINE_BYTES_MAX, Usage};
use roundel_base::sync::lock;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::History;

use super::Histories;
use crate::health::{Report, is_room_low, stored_bytes};
use roundel_base::health::{LargeTrash, Room, TRASH_KEY, TrashEffect};

/// The part of the ring's data below which a trash is never oversized, and by which that data
/// changes before a trash is counted again.
const SIGNIFICANT_PART: u64 = 100;

/// The freeing delays within which the blocks of an emptied trash are freed.
const FREEING_DELAYS: u32 = 3;

/// The sizes that decide about a trash, in bytes.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    trash: u64,
    files: u64,
    /// The data of the whole ring.
    stored: u64,
    left: u64,
}

impl Sizes {
    fn of(history: &History, usage: &Usage) -> Self {
        let files = history.totals.and_then(|it| it.file_bytes);
        Sizes {
            trash: history.trash_bytes(),
            files: files.unwrap_or(u64::MAX),
            stored: stored_bytes(usage),
            left: usage.writable_bytes,
        }
    }

    fn is_oversized_with(self, left: u64) -> bool {
        is_room_low(self.stored, left)
            && self.trash > self.files.min(left)
            && self.trash >= self.stored / SIGNIFICANT_PART
    }

    fn effect(self, is_unchosen: bool) -> Option<TrashEffect> {
        match (self.is_oversized_with(self.left), is_unchosen) {
            (true, true) => Some(TrashEffect::StopsBucket),
            (true, false) => Some(TrashEffect::FillsRing),
            (false, true) if self.is_oversized_with(self.left / 2) => {
                Some(TrashEffect::WillStopBucket)
            }
            (false, _) => None,
        }
    }
}

/// Old files also pile up in a bucket that keeps none, while a board is offline.
fn is_unchosen(history: &History) -> bool {
    history
        .settings
        .is_some_and(|it| it.is_default || it.keep_s == 0)
}

impl Histories<'_> {
    /// Checks that a bucket's trash leaves room for an upload of so many bytes.
    ///
    /// # Errors
    /// [`ObjectError::TrashFull`].
    pub(crate) async fn check_room(
        &self,
        bucket: &BucketName,
        bytes: u64,
    ) -> Result<(), ObjectError> {
        // A restore must still write its lock.
        if bytes <= INLINE_BYTES_MAX as u64 {
            return Ok(());
        }
        let usage = self.service.objects().recent_usage().await;
        let Some(usage) = usage.ok().filter(|it| it.limited_by.is_some()) else {
            return Ok(());
        };
        let (stored, left) = (
            stored_bytes(&usage),
            usage.writable_bytes.saturating_sub(bytes),
        );
        if !is_room_low(stored, left / 2) {
            lock(&self.state.refused).remove(bucket);
            return Ok(());
        }
        self.count_again(bucket, stored);
        self.refresh().await;
        let (now, freeing_time) = (self.service.now().time, self.delay().await * FREEING_DELAYS);
        let (known, mut refused) = (lock(&self.state.known), lock(&self.state.refused));
        let history = known.histories.get(bucket).filter(|it| is_unchosen(it));
        let is_oversized = history.is_some_and(|it| Sizes::of(it, &usage).is_oversized_with(left));
        // An emptied trash takes its room until the blocks are freed.
        let is_blocked = !usage.freeing_waits_for.is_empty();
        let last = refused
            .remove(bucket)
            .map(|at| if is_blocked { now } else { at });
        let last = last.filter(|at| now.since(*at) < freeing_time && is_room_low(stored, left));
        let Some(at) = is_oversized.then_some(now).or(last) else {
            return Ok(());
        };
        refused.insert(bucket.clone(), at);
        Err(ObjectError::TrashFull(bucket.clone()))
    }

    /// Has a bucket counted as the ring fills, which may take less than the hour between passes.
    fn count_again(&self, bucket: &BucketName, stored: u64) {
        let mut counted = lock(&self.state.counted_at_bytes);
        if (counted.get(bucket)).is_none_or(|it| it.abs_diff(stored) > stored / SIGNIFICANT_PART) {
            counted.insert(bucket.clone(), stored);
            self.request_pass(bucket);
        }
    }

    /// Adds a problem for each trash that is oversized, or soon will be.
    pub(super) fn add_room_problems(&self, report: &mut Report) {
        let (known, usage) = (lock(&self.state.known), report.file_usage().cloned());
        let Some(usage) = usage.filter(|_| known.is_read) else {
            return report.undecided.push(TRASH_KEY.to_owned());
        };
        for (bucket, history) in &known.histories {
            let sizes = Sizes::of(history, &usage);
            let is_copy = history.settings.is_some_and(|it| it.is_copy);
            if is_copy || !sizes.is_oversized_with(sizes.left / 3) {
                continue;
            }
            // A ring near one of the marks would otherwise send a notification at each crossing.
            report.undecided.push(format!("{TRASH_KEY}{bucket} "));
            report.add_all(sizes.effect(is_unchosen(history)).map(|effect| {
                Room::Trash(LargeTrash {
                    bucket: bucket.to_string(),
                    bytes: sizes.trash,
                    effect,
                })
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes are hundredths of the ring's room.
    fn effect(trash: u64, files: u64, left: u64, is_unchosen: bool) -> Option<TrashEffect> {
        let [trash, files, stored, left] = [trash, files, 100 - left, left].map(|it| it << 30);
        let sizes = Sizes {
            trash,
            files,
            stored,
            left,
        };
        sizes.effect(is_unchosen)
    }

    #[test]
    fn recorder_is_reported_and_then_refused_while_room_is_left_whatever_it_keeps() {
        for files in [1, 10, 50, 70, 85, 90] {
            let effects = (0..100 - files).map(|it| effect(it, files, 100 - files - it, true));
            let mut effects = Vec::from_iter(effects);
            effects.dedup();
            let expected = [TrashEffect::WillStopBucket, TrashEffect::StopsBucket].map(Some);
            assert_eq!(effects[1..], expected, "{files}");
        }
    }

    #[test]
    fn small_trash_and_chosen_trash_stop_no_bucket() {
        assert_eq!(effect(2, 30, 8, true), None);
        assert_eq!(effect(0, 0, 1, true), None);
        assert_eq!(effect(60, 10, 30, true), None);
        assert_eq!(effect(60, 10, 15, false), None);
        assert_eq!(effect(60, 10, 9, false), Some(TrashEffect::FillsRing));
    }
}
