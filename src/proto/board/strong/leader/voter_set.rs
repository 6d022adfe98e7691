//! The policy for the voter set: which boards should vote.
//!
//! A ring has one, two, three or five voters. Current voters keep their votes where possible, and
//! an offline one is replaced only after a grace period.

use std::time::Duration;

use roundel_base::id::Id;

/// Of two voters, the leader continues alone once the other has been offline for this long. That is
/// three seconds after a cable is pulled, because the failure detector takes two.
const PAIR_GRACE: Duration = Duration::from_secs(1);
/// In a larger group, a voter that has been offline for this long is replaced by a spare board.
const REPLACE_GRACE: Duration = Duration::from_secs(60);

/// A board that stores replicas and may vote.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) board: Id,
    /// `None` if it is online.
    pub(super) offline_for: Option<Duration>,
}

/// The voters that the group should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VoterSet {
    /// The leader comes first, so that it has the casting vote in a pair.
    pub(super) voters: Vec<Id>,
    /// After this time a grace period ends, which may change the result.
    pub(super) recheck_after: Option<Duration>,
}

/// Returns the number of voters for a ring of this size.
fn target_size(boards: usize) -> usize {
    match boards {
        0..=2 => boards,
        3 | 4 => 3,
        _ => 5,
    }
}

/// Chooses the voters among `boards`, which are ordered by id. `me` is the leader.
pub(super) fn choose(me: Id, boards: &[Candidate], current: &[Id]) -> VoterSet {
    let offline_for = |id: &Id| {
        let board = boards.iter().find(|it| it.board == *id);
        board.and_then(|it| it.offline_for)
    };
    let mut voters: Vec<Id> = boards.iter().map(|it| it.board).collect();
    voters.retain(|id| current.contains(id));
    let mut spares: Vec<Id> = boards.iter().map(|it| it.board).collect();
    spares.retain(|id| !current.contains(id) && offline_for(id).is_none());
    let wanted = target_size(boards.len());
    // Two voters need both disks to commit, however large their ring is.
    let is_pair = boards.len() == 2 || current.len() == 2;
    let grace = match is_pair {
        true => PAIR_GRACE,
        false => REPLACE_GRACE,
    };
    let mut recheck_after = None;
    for voter in &mut voters {
        let Some(time) = offline_for(voter) else {
            continue;
        };
        let is_removable = is_pair || !spares.is_empty();
        if is_removable && time < grace {
            let remaining = grace - time;
            recheck_after =
                Some(recheck_after.map_or(remaining, |soonest: Duration| soonest.min(remaining)));
        } else if boards.len() > 2 && !spares.is_empty() {
            *voter = spares.remove(0);
        }
    }
    if is_pair {
        voters.retain(|id| offline_for(id).is_none_or(|time| time < grace));
    }
    let missing = wanted.saturating_sub(voters.len());
    voters.extend(spares.into_iter().take(missing));
    // Four voters tolerate no more failures than three.
    let size_max = if voters.len() == 4 { 3 } else { wanted };
    while voters.len() > size_max {
        let order = |id: &&Id| (**id != me, offline_for(id).is_some(), **id);
        let last = voters.iter().max_by_key(order).copied();
        voters.retain(|id| Some(*id) != last);
    }
    voters.sort_by_key(|id| (*id != me, *id));
    VoterSet {
        voters,
        recheck_after,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(board: u8) -> Id {
        Id::from_bytes([board; Id::BYTES])
    }

    /// `boards` has the seconds that each board has been offline, or 0. The first voter is the
    /// leader.
    fn chosen(boards: &[(u8, u64)], current: &[u8]) -> (Vec<u8>, Option<u64>) {
        let boards: Vec<_> = boards
            .iter()
            .map(|(board, seconds)| Candidate {
                board: id(*board),
                offline_for: (*seconds > 0).then(|| Duration::from_secs(*seconds)),
            })
            .collect();
        let current: Vec<_> = current.iter().map(|board| id(*board)).collect();
        let target = choose(id(current[0].as_bytes()[0]), &boards, &current);
        let voters = target.voters.iter().map(|id| id.as_bytes()[0]).collect();
        (voters, target.recheck_after.map(|time| time.as_secs()))
    }

    #[test]
    fn ring_has_one_two_three_or_five_voters() {
        assert_eq!(chosen(&[(1, 0)], &[1]), (vec![1], None));
        assert_eq!(chosen(&[(1, 0), (2, 0)], &[2]), (vec![2, 1], None));
        let three = [(1, 0), (2, 0), (3, 0)];
        assert_eq!(chosen(&three, &[2]), (vec![2, 1, 3], None));
        let four = [(1, 0), (2, 0), (3, 0), (4, 0)];
        assert_eq!(chosen(&four, &[2]), (vec![2, 1, 3], None));
        let six = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0)];
        assert_eq!(chosen(&six, &[6]), (vec![6, 1, 2, 3, 4], None));
        // The fifth board is offline, and four voters are no better than three.
        let five = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 9)];
        assert_eq!(chosen(&five, &[1, 2, 3]), (vec![1, 2, 3], None));
    }

    #[test]
    fn leader_of_a_pair_continues_alone_after_the_grace_period() {
        let both = [id(1), id(2)];
        let candidate = |board, offline_for| Candidate { board, offline_for };
        let boards = [
            candidate(both[0], None),
            candidate(both[1], Some(PAIR_GRACE / 2)),
        ];
        let target = choose(both[0], &boards, &both);
        assert_eq!(target.voters, both, "it may just have been started anew");
        assert_eq!(target.recheck_after, Some(PAIR_GRACE / 2));
        assert_eq!(chosen(&[(1, 0), (2, 1)], &[1, 2]), (vec![1], None));
        assert_eq!(chosen(&[(1, 0), (2, 0)], &[1]), (vec![1, 2], None));
        assert_eq!(chosen(&[(1, 0), (2, 1), (3, 9)], &[1, 2]), (vec![1], None));
        assert_eq!(
            chosen(&[(1, 0), (2, 1), (3, 0)], &[1, 2]),
            (vec![1, 3], None)
        );
    }

    #[test]
    fn offline_voter_keeps_its_vote_while_there_is_no_spare() {
        let three = [(1, 0), (2, 0), (3, 600)];
        assert_eq!(chosen(&three, &[1, 2, 3]), (vec![1, 2, 3], None));
        let spare = [(1, 0), (2, 0), (3, 50), (4, 0)];
        assert_eq!(chosen(&spare, &[1, 2, 3]), (vec![1, 2, 3], Some(10)));
        let spare = [(1, 0), (2, 0), (3, 60), (4, 0)];
        assert_eq!(chosen(&spare, &[1, 2, 3]), (vec![1, 2, 4], None));
        // The third voter was removed from the roster.
        assert_eq!(
            chosen(&[(1, 0), (2, 0)], &[1, 2, 3]),
            (vec![1, 2], None),
            "the rest vote"
        );
    }
}
