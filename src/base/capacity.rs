//! The room and the replicas of a ring's files, computed from the space on each board.
//!
//! A new block goes to three of the boards that have room, or to all of them if there are fewer. So
//! those boards fill at the same rate, and drop out one by one, the smallest first. [`fill`]
//! follows that process. Applied to the bytes on each board it gives the replicas of the stored
//! files, to their room what still fits, and to the sizes of disks what the owner could buy.
//!
//! The result is exact for up to three boards of which at most one is full. Otherwise it is an
//! estimate: the boards' shares differ by about a tenth, and full boards may have different blocks.
//! It then counts a third replica only where the figures prove one.

use crate::integrity::{BoardSpace, FileReplicas};
use crate::limit::COPIES_MAX;
use crate::object::Usage;

/// Returns the bytes that get one replica, two, and so on up to `copies`, if each board takes the
/// given bytes.
pub fn fill(board_bytes: impl IntoIterator<Item = u64>, copies: usize) -> Vec<u64> {
    let mut levels = Vec::from_iter(board_bytes);
    levels.sort_unstable();
    let (mut by_replicas, mut reached) = (vec![0_u64; copies.max(1)], 0);
    for (index, level) in levels.iter().enumerate() {
        let boards = levels.len() - index;
        let replicas = boards.min(by_replicas.len());
        let bytes = scaled(level - reached, boards, replicas);
        by_replicas[replicas - 1] = by_replicas[replicas - 1].saturating_add(bytes);
        reached = *level;
    }
    by_replicas
}

/// Returns the bytes of a result of [`fill`] that have at least this many replicas.
pub fn with_at_least(by_replicas: &[u64], replicas: usize) -> u64 {
    sum(by_replicas.iter().skip(replicas - 1).copied())
}

/// Computes a ring's figures. A block is stored only if it gets `replicas_min`.
pub fn figures(boards: Vec<BoardSpace>, copies: usize, replicas_min: usize) -> FileReplicas {
    let copies = copies.min(boards.len()).max(1);
    let (bytes, mut bytes_by_replicas) = stored(&boards, copies);
    if let (Some(proved), Some(third)) = (proved_third(&boards), bytes_by_replicas.get(2).copied())
    {
        take_replica(&mut bytes_by_replicas, 3, third.saturating_sub(proved));
    }
    // A board counts as full until it has some room. If all do, each is still asked for a block.
    let are_all_full = boards.iter().all(|it| it.is_full);
    let replicas_min = if are_all_full { 2 } else { replicas_min };
    let mut rooms = Vec::from_iter(boards.iter().filter_map(|board| {
        let usage = board.usage?;
        // In a ring of up to three, a board first receives the files that it lacks.
        let lacking = bytes.saturating_sub(usage.bytes) * u64::from(boards.len() == copies);
        let room = usage.room_bytes.saturating_sub(lacking);
        Some((
            room * u64::from(!board.is_full || are_all_full),
            &board.name,
        ))
    }));
    rooms.sort_by_key(|it| std::cmp::Reverse(it.0));
    let room_by_replicas = fill(rooms.iter().map(|it| it.0), copies);
    let writable_bytes = with_at_least(&room_by_replicas, replicas_min.min(copies));
    let (room_bytes, limit) = match with_at_least(&room_by_replicas, 2) {
        0 if writable_bytes > 0 => (writable_bytes, rooms.first()),
        bytes => (bytes, rooms.get(1).or(rooms.first())),
    };
    let usage = Usage {
        is_raised: true,
        bytes,
        room_bytes,
        writable_bytes,
        limited_by: limit.map(|it| it.1.clone()),
        under_replicated_bytes: bytes.saturating_sub(bytes_by_replicas[copies - 1]),
        freeing_waits_for: Vec::new(),
    };
    FileReplicas {
        usage,
        bytes_by_replicas,
        room_by_replicas,
        boards,
        ..FileReplicas::default()
    }
}

/// Returns the stored bytes, and those bytes by their replicas on the boards that have answered.
fn stored(boards: &[BoardSpace], copies: usize) -> (u64, Vec<u64>) {
    let answered = boards.iter().filter_map(|it| Some((it.usage?.bytes, it)));
    if boards.len() == copies {
        let by_replicas = fill(answered.map(|it| it.0), copies);
        return (with_at_least(&by_replicas, 1), by_replicas);
    }
    // Chance makes the shares of the boards with room unequal, and may let a full one have more.
    let mut levels = Vec::from_iter(answered.map(|(bytes, it)| (!it.is_full, bytes)));
    levels.sort_unstable_by(|one, other| other.cmp(one));
    let (mut total, mut count) = (0_u64, 0);
    for (has_room, bytes) in &levels {
        if !has_room && count > 0 && *bytes < total / count as u64 {
            break;
        }
        (total, count) = (total.saturating_add(*bytes), count + 1);
    }
    let share = total / count.max(1) as u64;
    let silent_full = boards.iter().filter_map(|it| it.last_full_bytes);
    let silent_full = Vec::from_iter(silent_full.filter(|it| *it < share));
    let silent = boards.len() - levels.len() - silent_full.len();
    let smaller = levels[count..]
        .iter()
        .map(|it| it.1)
        .chain(silent_full.clone());
    let all = smaller.chain(std::iter::repeat_n(share, count + silent));
    let mut by_replicas = fill(all, copies);
    let bytes = with_at_least(&by_replicas, 1);
    // A full board has the files with the most replicas.
    for mut lacking in silent_full {
        for replicas in (1..=copies).rev() {
            lacking -= take_replica(&mut by_replicas, replicas, lacking);
        }
    }
    // Any other silent board has a replica of its share of each kind.
    for boards_left in (count + 1..=count + silent).rev() {
        for replicas in 1..=copies {
            let holders = boards_left + (levels.len() - count) * usize::from(replicas == copies);
            let lacking = scaled(by_replicas[replicas - 1], replicas.min(holders), holders);
            take_replica(&mut by_replicas, replicas, lacking);
        }
    }
    (bytes, by_replicas)
}

/// Returns the bytes that have three replicas whichever blocks the full boards hold, if the ring
/// depends on several of those.
fn proved_third(boards: &[BoardSpace]) -> Option<u64> {
    let answered = boards
        .iter()
        .filter_map(|it| Some((!it.is_full, it.usage?.bytes)));
    let mut levels = Vec::from_iter(answered);
    levels.sort_unstable_by(|one, other| other.cmp(one));
    let with_room = levels.iter().filter(|it| it.0).count();
    let full = levels.get(with_room.max(1)..).filter(|it| it.len() > 1)?;
    let (total, count) = (sum(full.iter().map(|it| it.1)), full.len() as u64);
    match with_room {
        // The full boards may each have other blocks of the largest.
        0 | 1 => Some(total.saturating_sub(levels[0].1) / if count > 2 { 3 } else { 1 }),
        // They may all have the same blocks.
        2 => Some(total / count.min(3)),
        _ => None,
    }
}

/// Returns whether the replicas of these boards' files are only estimated.
pub fn is_estimate(boards: &[BoardSpace]) -> bool {
    boards.len() > COPIES_MAX || boards.iter().filter(|it| it.is_full).count() > 1
}

/// Takes one replica from up to `bytes` of those with this many. Returns from how many bytes.
fn take_replica(by_replicas: &mut [u64], replicas: usize, bytes: u64) -> u64 {
    let bytes = bytes.min(by_replicas[replicas - 1]);
    by_replicas[replicas - 1] -= bytes;
    if let Some(fewer) = by_replicas[..replicas - 1].last_mut() {
        *fewer = fewer.saturating_add(bytes);
    }
    bytes
}

fn scaled(bytes: u64, numerator: usize, denominator: usize) -> u64 {
    u64::try_from(u128::from(bytes) * numerator as u128 / denominator as u128).unwrap_or(u64::MAX)
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::object::StoreUsage;

    /// Each board is given by its bytes and its room, or is silent.
    fn of(boards: &[Option<(u64, u64)>]) -> FileReplicas {
        let space = |(index, it): (usize, &Option<(u64, u64)>)| BoardSpace {
            name: index.to_string(),
            usage: it.map(|(bytes, room_bytes)| StoreUsage { bytes, room_bytes }),
            is_full: it.is_some_and(|it| it.1 == 0),
            last_full_bytes: None,
        };
        figures(boards.iter().enumerate().map(space).collect(), 3, 1)
    }

    #[test]
    fn boards_drop_out_from_the_smallest_on() {
        assert_eq!(fill([100], 3), [100, 0, 0]);
        assert_eq!(fill([100, 30], 3), [70, 30, 0]);
        assert_eq!(fill([200, 100, 200], 3), [0, 100, 100]);
        assert_eq!(fill([300, 300, 1_200, 1_200], 3), [0, 900, 400]);
        assert_eq!(fill([100, 100, 40], 2), [0, 120]);
    }

    #[test]
    fn card_beside_two_disks_limits_no_room() {
        let files = of(&[Some((100, 119)), Some((10, 0)), Some((100, 150))]);
        assert_eq!(files.bytes_by_replicas, [0, 90, 10]);
        assert_eq!(
            (files.usage.room_bytes, files.usage.writable_bytes),
            (119, 150)
        );
        assert_eq!(files.usage.limited_by.unwrap(), "0");
    }

    #[test]
    fn room_of_a_new_board_goes_to_the_stored_files_first() {
        let files = of(&[Some((100, 300)), Some((0, 20))]);
        assert_eq!(files.room_by_replicas, [300, 0]);
        assert_eq!(files.usage.room_bytes, 300);
    }

    #[test]
    fn unequal_shares_are_not_taken_for_missing_replicas() {
        let files = of(&[(110, 0), (90, 9), (95, 9), (105, 9)].map(Some));
        assert_eq!(files.bytes_by_replicas, [0, 0, 133]);
        let files = of(&[(30, 0), (30, 0), (62, 9), (58, 9)].map(Some));
        assert_eq!(
            (files.usage.bytes, files.bytes_by_replicas),
            (70, vec![0, 40, 30])
        );
    }

    #[test]
    fn full_cards_that_may_have_different_blocks_prove_no_third_replica() {
        for (cards, third) in [
            (&[20, 20][..], 0),
            (&[20, 20, 20], 0),
            (&[70, 70], 40),
            (&[100, 100], 100),
        ] {
            let cards = cards.iter().map(|it| Some((*it, 0)));
            let files = of(&Vec::from_iter(cards.chain([Some((100, 50))])));
            assert_eq!(files.bytes_by_replicas[2], third);
            assert!(is_estimate(&files.boards));
        }
    }

    #[test]
    fn silent_board_counts_as_a_missing_replica() {
        let files = of(&[Some((90, 9)), Some((90, 9)), Some((90, 9)), None]);
        assert_eq!(
            (files.usage.bytes, files.bytes_by_replicas),
            (120, vec![0, 90, 30])
        );
        assert_eq!(of(&[Some((90, 9)), None]).bytes_by_replicas, [90, 0]);
    }

    #[test]
    fn silent_card_is_not_taken_for_a_disk() {
        let mut boards = of(&[Some((35, 9)), Some((35, 9)), None, None]).boards;
        (boards[2].last_full_bytes, boards[3].last_full_bytes) = (Some(0), Some(5));
        let files = figures(boards, 3, 1);
        assert_eq!(files.usage.bytes, 35);
        assert_eq!(files.bytes_by_replicas, [0, 35, 0]);
    }

    proptest! {
        #[test]
        fn another_board_never_costs_room_or_replicas(
            sizes in prop::collection::vec(0..500_u64, 1..7),
        ) {
            // The factor avoids rounding.
            let sizes = || sizes.iter().map(|it| it * 6);
            let (with, without) = (fill(sizes(), 3), fill(sizes().skip(1), 3));
            for replicas in 1..=3 {
                prop_assert!(with_at_least(&with, replicas) >= with_at_least(&without, replicas));
            }
        }

        #[test]
        fn any_answers_give_figures(
            boards in prop::collection::vec(any::<Option<(u64, u64)>>(), 0..7),
        ) {
            let usage = of(&boards).usage;
            prop_assert!(usage.under_replicated_bytes <= usage.bytes);
        }
    }
}
