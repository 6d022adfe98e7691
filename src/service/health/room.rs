//! The one rule for the room for files.
//!
//! Room becomes *low* under a tenth, and stays so until over an eighth is free. A ring whose room
//! is low is *full* once a board has refused an upload.

use roundel_base::id::Id;
use roundel_base::integrity::FileReplicas;

use super::alert::{Alert, AlertKind, Subject};

/// Older releases sent this warning for rings with history, under this key.
pub(super) const LOW_KEY: &str = "history";
pub(super) const FULL_KEY: &str = "ring full";
/// A ring counts as holding at least this much. So under 32 MiB, which is two packs of a backup
/// program, room is always low.
const STORED_BYTES_MIN: u64 = 9 * (32 << 20);
/// During uploads, the last replica lags by up to this many bytes.
const LAG_BYTES_MAX: u64 = 32_000_000;

/// The last survey of the boards' space, and what follows from it.
#[derive(Clone, Default)]
pub(super) struct Room {
    /// `None` until the first survey has ended.
    files: Option<FileReplicas>,
    pub(super) is_low: bool,
    pub(super) is_full: bool,
    /// Every board has answered, and over an eighth is free.
    pub(super) is_ample: bool,
    /// Files lack a replica that the owner wants.
    pub(super) lacks_replicas: bool,
}

impl Room {
    /// Takes the result of a survey. A board that is offline may be the one with the least room.
    pub(super) fn update(&mut self, files: FileReplicas, are_all_online: bool) {
        let usage = &files.usage;
        if usage.is_raised && usage.limited_by.is_none() {
            return;
        }
        let (left, stored) = (left_bytes(&files), usage.bytes.max(STORED_BYTES_MIN));
        self.is_ample = !usage.is_raised || (are_all_online && has_an_eighth(&files));
        self.is_low = !self.is_ample && (self.is_low || left < stored / 9);
        self.is_full &= self.is_low;
        let is_steady = (self.files.as_ref()).is_some_and(|it| it.usage.bytes == usage.bytes);
        let is_accepted = files.accepts_two && files.bytes_by_replicas.first() == Some(&0);
        let lag_bytes = if is_steady { 0 } else { LAG_BYTES_MAX };
        self.lacks_replicas = usage.under_replicated_bytes > lag_bytes && !is_accepted;
        self.files = Some(files);
    }

    /// Returns the room with all replicas, if the ring stores files.
    pub(super) fn bytes(&self) -> Option<u64> {
        let usage = &self.files.as_ref()?.usage;
        usage.is_raised.then_some(usage.room_bytes)
    }

    /// Returns whether some files have one replica, in a ring that should have more.
    pub(super) fn has_single_replicas(&self) -> bool {
        let bytes = self.files.as_ref().map(|it| &it.bytes_by_replicas[..]);
        self.lacks_replicas && matches!(bytes, Some([single, _, ..]) if *single > 0)
    }

    /// Returns the boards without which no space is freed.
    pub(super) fn awaited(&self) -> &[(Id, String)] {
        self.files
            .as_ref()
            .map_or(&[], |it| &it.usage.freeing_waits_for)
    }

    pub(super) fn alert(&self, history_advice: Option<&str>) -> Option<Alert> {
        let files = self.files.as_ref().filter(|_| self.is_low)?;
        let (kind, key, fact) = match self.is_full {
            true if left_bytes(files) >= STORED_BYTES_MIN / 9 => (
                AlertKind::RingFull,
                FULL_KEY,
                "The ring is nearly full, and has refused an upload",
            ),
            true => (
                AlertKind::RingFull,
                FULL_KEY,
                "The ring is full, and refuses uploads",
            ),
            false => (AlertKind::RoomLow, LOW_KEY, "The ring is nearly full"),
        };
        if has_an_eighth(files) {
            let text = format!(
                "{fact}. The board that is offline or lacks its disk may still be short of room. \
                 Repair it first, or replace it by one with a larger disk."
            );
            return Some(Alert {
                fact_sentences: 2,
                ..Alert::new(kind, Subject::Ring, key.into(), text)
            });
        }
        let disks = match (files.accepts_two, files.usage.limited_by.as_deref()?) {
            (true, _) => "each board that has all files".to_owned(),
            (false, name) => format!("{name}, and in any other board that is as full"),
        };
        let mut text = format!(
            "{fact}. Only {} MB are left for files. Remove files or old backups, or use a larger \
             disk in {disks}.",
            left_bytes(files) / 1_000_000,
        );
        text.extend(history_advice.map(|it| format!(" {it}.")));
        text += " Room comes back about 20 minutes later.";
        Some(Alert {
            fact_sentences: 2,
            ..Alert::new(kind, Subject::Ring, key.into(), text)
        })
    }
}

/// Returns whether over an eighth of the room is free on the boards that have answered.
fn has_an_eighth(files: &FileReplicas) -> bool {
    left_bytes(files) > files.usage.bytes.max(STORED_BYTES_MIN) / 7
}

/// Returns the bytes that can be stored with the replicas that the owner wants.
fn left_bytes(files: &FileReplicas) -> u64 {
    let accepted = u64::from(files.accepts_two) * files.usage.writable_bytes;
    files.usage.room_bytes.max(accepted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_follows_the_room_and_does_not_blame_an_accepted_small_disk() {
        let (mut room, mut files) = (Room::default(), FileReplicas::default());
        (files.usage.is_raised, files.usage.limited_by) = (true, Some("attic".into()));
        (files.usage.bytes, room.is_full) = (1 << 40, true);
        for (accepts_two, writable_bytes) in [(false, 0), (true, 0), (true, 1 << 30)] {
            (files.accepts_two, files.usage.writable_bytes) = (accepts_two, writable_bytes);
            room.update(files.clone(), true);
            let text = room.alert(None).unwrap().text;
            assert_eq!(text.contains("attic"), !accepts_two, "{text}");
            assert_eq!(text.contains("refuses"), writable_bytes == 0, "{text}");
        }
        (files.usage.under_replicated_bytes, files.bytes_by_replicas) = (9, vec![9, 1]);
        assert!(!room.has_single_replicas());
        room.update(files, true);
        assert!(room.has_single_replicas());
    }

    #[test]
    fn room_is_low_under_a_tenth_until_all_boards_show_over_an_eighth() {
        let mut room = Room::default();
        for (percent, are_all_online, is_low) in [
            (11, true, false),
            (9, true, true),
            (12, true, true),
            (50, false, true),
            (13, true, false),
        ] {
            let mut files = FileReplicas::default();
            (files.usage.is_raised, files.usage.limited_by) = (true, Some("attic".into()));
            (files.usage.bytes, files.usage.room_bytes) = ((100 - percent) << 30, percent << 30);
            room.update(files, are_all_online);
            assert_eq!(room.alert(None).is_some(), is_low, "{percent}");
            let is_blamed = room.alert(None).is_some_and(|it| it.text.contains("attic"));
            assert_eq!(is_blamed, is_low && are_all_online, "{percent}");
        }
    }
}
