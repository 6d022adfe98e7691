//! Repairs hide a disk that is failing. For example, it grows more unreadable sectors each week,
//! and its USB enclosure provides no SMART data.
//!
//! This module counts the damage that is found on the current disk.
//!
//! A store that has moved to another disk may have brought its damage along. That disk is
//! therefore judged only after the next pass of the scrub.

use serde::{Deserialize, Serialize};

/// This many damaged blocks or databases mean that the disk is wearing out.
const FINDS_MIN: u32 = 3;
/// The count ends after this many hours of running time without damage: three passes of the scrub.
const QUIET_HOURS: u32 = 90 * 24;

/// The stored count of the damage on one disk.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Wear {
    finds: u32,
    /// The hour of the last find.
    last_hour: u32,
    /// The file system on which the damage was found; 0 until a probe has named it.
    disk: u64,
    /// The damage that is found now may be that of an earlier disk.
    is_inherited: bool,
}

impl Wear {
    pub(super) fn note_damage(&mut self, hours: u32) {
        if !self.is_inherited {
            (self.finds, self.last_hour) = (self.finds(hours).saturating_add(1), hours);
        }
    }

    /// Records the disk that holds the store. Returns whether a damaged store has moved to it.
    pub(super) fn note_disk(&mut self, disk: u64) -> bool {
        let earlier = std::mem::replace(&mut self.disk, disk);
        let has_moved = ![0, disk].contains(&earlier) && std::mem::take(&mut self.finds) > 0;
        self.is_inherited |= has_moved;
        has_moved
    }

    pub(super) fn note_scrubbed(&mut self) {
        self.is_inherited = false;
    }

    /// Returns the number of finds, if the disk is wearing out.
    pub(super) fn symptom(&self, hours: u32) -> Option<u32> {
        Some(self.finds(hours)).filter(|it| *it >= FINDS_MIN)
    }

    fn finds(&self, hours: u32) -> u32 {
        self.finds * u32::from(hours.saturating_sub(self.last_hour) < QUIET_HOURS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_damage_is_wear_until_the_disk_has_been_quiet_for_long() {
        let mut wear = Wear::default();
        (0..5).for_each(|year| wear.note_damage(year * 365 * 24));
        let now = 4 * 365 * 24;
        wear.note_damage(now + 700);
        assert_eq!(wear.symptom(now + 700), None);
        wear.note_damage(now + 1_400);
        assert_eq!(wear.symptom(now + 1_400), Some(3));
        assert_eq!(wear.symptom(now + 1_400 + QUIET_HOURS), None);
    }

    #[test]
    fn new_disk_is_not_blamed_for_the_damage_of_the_old_one() {
        let mut wear = Wear::default();
        (0..3).for_each(|_| wear.note_damage(0));
        assert!(!wear.note_disk(7) && !wear.note_disk(7) && wear.symptom(0).is_some());
        assert!(wear.note_disk(8));
        (0..3).for_each(|_| wear.note_damage(0));
        assert_eq!(wear.symptom(0), None);
        wear.note_scrubbed();
        (0..3).for_each(|_| wear.note_damage(0));
        assert_eq!(wear.symptom(0), Some(3));
    }
}
