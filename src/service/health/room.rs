//! The one rule for the room for files.
//!
//! Room becomes *low* under a tenth, and stays so until over an eighth is free. A ring whose room
//! is low is *full* once a board has refused an upload, or no board has room. The same marks apply
//! to the room for files with two replicas.

use roundel_base::capacity::with_at_least;
use roundel_base::id::Id;
use roundel_base::integrity::FileReplicas;
use roundel_base::object::Usage;

use super::purchase::Disks;
use roundel_base::health::{Fullness, Shortage, Trash};

/// A ring counts as holding at least this much. So under 32 MiB, which is two packs of a backup
/// program, room is always low.
const STORED_BYTES_MIN: u64 = 9 * (32 << 20);
/// During uploads, the last replica lags by up to this many bytes.
const LAG_BYTES_MAX: u64 = 32_000_000;

/// The last survey of the boards' space, and what follows from it.
#[derive(Clone, Default)]
pub(super) struct Space {
    /// `None` until the first survey has ended.
    files: Option<FileReplicas>,
    pub(super) is_low: bool,
    pub(super) is_full: bool,
    /// Every board has answered, and over an eighth is free.
    pub(super) is_ample: bool,
    /// Files lack a replica that the owner wants.
    pub(super) lacks_replicas: bool,
    /// The room for files with two replicas is low.
    is_short: bool,
    are_all_online: bool,
}

impl Space {
    /// Takes the result of a survey. A board that is offline may be the one with the least room.
    pub(super) fn update(&mut self, files: FileReplicas, are_all_online: bool) {
        let usage = &files.usage;
        if usage.is_raised && usage.limited_by.is_none() {
            return;
        }
        let (left, stored) = (usage.writable_bytes, stored_bytes(usage));
        self.is_ample = !usage.is_raised || (are_all_online && has_an_eighth(&files));
        // The boards that are left may be full ones, beside an offline board with ample room.
        let is_known = are_all_online || left > 0;
        self.is_low = !self.is_ample && (self.is_low || (is_known && is_room_low(stored, left)));
        self.is_full &= self.is_low;
        if are_all_online {
            let mark = if self.is_short { 7 } else { 9 };
            self.is_short = with_at_least(&files.room_by_replicas, 2) < stored / mark;
        }
        let is_steady = (self.files.as_ref()).is_some_and(|it| it.usage.bytes == usage.bytes);
        let lacking = match files.accepts_two {
            true => files.bytes_by_replicas.first().copied().unwrap_or(0),
            false => usage.under_replicated_bytes,
        };
        self.lacks_replicas = lacking > if is_steady { 0 } else { LAG_BYTES_MAX };
        (self.files, self.are_all_online) = (Some(files), are_all_online);
    }

    /// Records that every board has reported that it is full.
    pub(super) fn note_no_room(&mut self) {
        (self.is_low, self.is_full) = (true, true);
    }

    /// Returns the last survey, if the ring stores files.
    pub(super) fn files(&self) -> Option<&FileReplicas> {
        self.files.as_ref().filter(|it| it.usage.is_raised)
    }

    /// Returns whether the last survey covers every board.
    pub(super) fn has_all_answers(&self) -> bool {
        let has_all = |it: &FileReplicas| it.boards.iter().all(|it| it.usage.is_some());
        self.are_all_online && self.files.as_ref().is_some_and(has_all)
    }

    /// Returns the room for files, if the ring stores any.
    pub(super) fn bytes(&self) -> Option<u64> {
        self.files().map(|it| it.usage.room_bytes)
    }

    pub(super) fn two_replica_bytes(&self) -> u64 {
        (self.files()).map_or(0, |it| with_at_least(&it.room_by_replicas, 2))
    }

    /// Returns whether files are about to lose their second replica, long before uploads stop.
    pub(super) fn is_second_replica_short(&self) -> bool {
        self.is_short && self.has_all_answers() && self.files().is_some_and(has_an_eighth)
    }

    /// Returns the fewest replicas that files have on the online boards, if some board is full.
    pub(super) fn file_replicas(&self) -> Option<usize> {
        let files = self.files()?;
        files.boards.iter().find(|it| it.is_full)?;
        let online = files.boards.iter().filter(|it| it.usage.is_some());
        let copies = files.bytes_by_replicas.len();
        match online.filter(|it| !it.is_full).count() {
            0 if self.are_all_online => {
                let mut classes = files.bytes_by_replicas.iter();
                classes.position(|it| *it > 0).map(|index| index + 1)
            }
            with_room => Some(with_room.min(copies)),
        }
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

    pub(super) fn shortage(&self, trash: Option<Trash>, kept_bytes: u64) -> Option<Shortage> {
        let files = self.files.as_ref().filter(|_| self.is_low)?;
        let left_bytes = (!has_an_eighth(files)).then_some(files.usage.writable_bytes);
        Some(Shortage {
            fullness: match self.is_full {
                true if files.usage.writable_bytes >= STORED_BYTES_MIN / 9 => Fullness::Refused,
                true => Fullness::Full,
                false => Fullness::Low,
            },
            left_bytes,
            purchase: left_bytes
                .and(Disks::of(files))
                .map(|it| it.for_more_room()),
            trash,
            kept_bytes,
        })
    }
}

/// Returns the bytes that a ring counts as holding.
pub(crate) fn stored_bytes(usage: &Usage) -> u64 {
    usage.bytes.max(STORED_BYTES_MIN)
}

/// Returns whether under a tenth of the room is left.
pub(crate) fn is_room_low(stored_bytes: u64, left_bytes: u64) -> bool {
    left_bytes < stored_bytes / 9
}

/// Returns whether over an eighth of the room is free on the boards that have answered.
fn has_an_eighth(files: &FileReplicas) -> bool {
    files.usage.writable_bytes > stored_bytes(&files.usage) / 7
}

#[cfg(test)]
mod tests {
    use roundel_base::capacity::figures;
    use roundel_base::integrity::BoardSpace;
    use roundel_base::object::StoreUsage;

    use super::*;

    /// Each board is given by its stored and its free GiB, or is offline.
    fn update(room: &mut Space, boards: &[Option<(u64, u64)>]) {
        let space = |it: &Option<(u64, u64)>| BoardSpace {
            name: "attic".into(),
            usage: it.map(|(stored, free)| StoreUsage {
                bytes: stored << 30,
                room_bytes: free << 30,
            }),
            is_full: it.is_some_and(|it| it.1 == 0),
            last_full_bytes: None,
        };
        let files = figures(boards.iter().map(space).collect(), 3, 1);
        room.update(files, boards.iter().all(Option::is_some));
    }

    #[test]
    fn full_card_is_no_lack_of_room_even_while_the_disk_is_offline() {
        let mut room = Space::default();
        for disk in [Some((500, 500)), None] {
            update(&mut room, &[disk, Some((20, 0))]);
            assert!(room.shortage(None, 0).is_none());
            assert_eq!(room.file_replicas(), Some(disk.is_some().into()));
        }
    }

    #[test]
    fn second_replica_is_short_before_the_smaller_disk_is_full() {
        let mut room = Space::default();
        for (free, other_free, is_short) in [(20, 900, false), (9, 900, true), (9, 10, false)] {
            update(&mut room, &[Some((100, free)), Some((100, other_free))]);
            assert_eq!(room.is_second_replica_short(), is_short, "{free}");
        }
        assert!(room.shortage(None, 0).is_some());
    }

    #[test]
    fn room_is_low_under_a_tenth_until_all_boards_show_over_an_eighth() {
        let mut room = Space::default();
        for (percent, are_all_online, is_low) in [
            (11, true, false),
            (9, true, true),
            (12, true, true),
            (50, false, true),
            (13, true, false),
        ] {
            let board = Some((100 - percent, percent));
            update(&mut room, &[board, board.filter(|_| are_all_online)]);
            assert_eq!(room.shortage(None, 0).is_some(), is_low, "{percent}");
            let is_blamed = room
                .shortage(None, 0)
                .is_some_and(|it| it.purchase.is_some());
            assert_eq!(is_blamed, is_low && are_all_online, "{percent}");
        }
    }
}
