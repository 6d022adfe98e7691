//! Which boards ought to vote.

use std::time::Duration;

use roundel_base::id::Id;

/// Of two voters the one that leads goes on alone after this: three seconds after the other's cable
/// is out, since two pass before it is held to be absent.
const ALONE_TIME: Duration = Duration::from_secs(1);
/// An absent voter gives way to a spare after this.
const SPARE_TIME: Duration = Duration::from_secs(60);

/// A board that keeps copies and stays.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) board: Id,
    /// How long it has been away; none: it is there.
    pub(super) away: Option<Duration>,
}

/// What ought to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    /// The voters. Of two the leader is the first.
    pub(super) voters: Vec<Id>,
    /// It may be another one after this time, though nothing happens.
    pub(super) again: Option<Duration>,
}

/// Voters of a ring of so many boards.
fn size(boards: usize) -> usize {
    match boards {
        0..=2 => boards,
        3 | 4 => 3,
        _ => 5,
    }
}

/// Chooses among `boards`, in the order of their ids, for the leader `me`, when these vote `now`.
pub(super) fn choose(me: Id, boards: &[Candidate], now: &[Id]) -> Choice {
    let away = |id: &Id| {
        let board = boards.iter().find(|it| it.board == *id);
        board.and_then(|it| it.away)
    };
    let mut voters: Vec<Id> = boards.iter().map(|it| it.board).collect();
    voters.retain(|id| now.contains(id));
    let mut spares: Vec<Id> = boards.iter().map(|it| it.board).collect();
    spares.retain(|id| !now.contains(id) && away(id).is_none());
    let wanted = size(boards.len());
    // Two voters decide nothing without both cards, however large their ring is.
    let is_pair = boards.len() == 2 || now.len() == 2;
    let patience = match is_pair {
        true => ALONE_TIME,
        false => SPARE_TIME,
    };
    let mut again = None;
    for voter in &mut voters {
        let Some(time) = away(voter) else {
            continue;
        };
        let can_go = is_pair || !spares.is_empty();
        if can_go && time < patience {
            let left = patience - time;
            again = Some(again.map_or(left, |soonest: Duration| soonest.min(left)));
        } else if boards.len() > 2 && !spares.is_empty() {
            *voter = spares.remove(0);
        }
    }
    if is_pair {
        voters.retain(|id| away(id).is_none_or(|time| time < patience));
    }
    let missing = wanted.saturating_sub(voters.len());
    voters.extend(spares.into_iter().take(missing));
    // Four decide no better than three.
    let most = if voters.len() == 4 { 3 } else { wanted };
    while voters.len() > most {
        let order = |id: &&Id| (**id != me, away(id).is_some(), **id);
        let last = voters.iter().max_by_key(order).copied();
        voters.retain(|id| Some(*id) != last);
    }
    voters.sort_by_key(|id| (*id != me, *id));
    Choice { voters, again }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(board: u8) -> Id {
        Id::from_bytes([board; Id::BYTES])
    }

    /// Boards with the seconds that they have been away (0: they are there), and who votes.
    fn chosen(boards: &[(u8, u64)], now: &[u8]) -> (Vec<u8>, Option<u64>) {
        let boards: Vec<_> = boards
            .iter()
            .map(|(board, away)| Candidate {
                board: id(*board),
                away: (*away > 0).then(|| Duration::from_secs(*away)),
            })
            .collect();
        let now: Vec<_> = now.iter().map(|board| id(*board)).collect();
        let choice = choose(id(now[0].as_bytes()[0]), &boards, &now);
        let voters = choice.voters.iter().map(|id| id.as_bytes()[0]).collect();
        (voters, choice.again.map(|time| time.as_secs()))
    }

    #[test]
    fn a_ring_has_one_two_three_or_five_voters() {
        assert_eq!(chosen(&[(1, 0)], &[1]), (vec![1], None));
        assert_eq!(chosen(&[(1, 0), (2, 0)], &[2]), (vec![2, 1], None));
        let three = [(1, 0), (2, 0), (3, 0)];
        assert_eq!(chosen(&three, &[2]), (vec![2, 1, 3], None));
        let four = [(1, 0), (2, 0), (3, 0), (4, 0)];
        assert_eq!(chosen(&four, &[2]), (vec![2, 1, 3], None));
        let six = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0)];
        assert_eq!(chosen(&six, &[6]), (vec![6, 1, 2, 3, 4], None));
        // The fifth is away: four would decide no better than three.
        let five = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 9)];
        assert_eq!(chosen(&five, &[1, 2, 3]), (vec![1, 2, 3], None));
    }

    #[test]
    fn of_two_the_leader_goes_on_alone_after_a_moment() {
        let both = [id(1), id(2)];
        let away = |board, away| Candidate { board, away };
        let boards = [away(both[0], None), away(both[1], Some(ALONE_TIME / 2))];
        let choice = choose(both[0], &boards, &both);
        assert_eq!(choice.voters, both, "it may just have been started anew");
        assert_eq!(choice.again, Some(ALONE_TIME / 2));
        assert_eq!(chosen(&[(1, 0), (2, 1)], &[1, 2]), (vec![1], None));
        assert_eq!(chosen(&[(1, 0), (2, 0)], &[1]), (vec![1, 2], None));
        assert_eq!(chosen(&[(1, 0), (2, 1), (3, 9)], &[1, 2]), (vec![1], None));
        assert_eq!(
            chosen(&[(1, 0), (2, 1), (3, 0)], &[1, 2]),
            (vec![1, 3], None)
        );
    }

    #[test]
    fn an_absent_voter_keeps_its_vote_while_none_is_spare() {
        let three = [(1, 0), (2, 0), (3, 600)];
        assert_eq!(chosen(&three, &[1, 2, 3]), (vec![1, 2, 3], None));
        let spare = [(1, 0), (2, 0), (3, 50), (4, 0)];
        assert_eq!(chosen(&spare, &[1, 2, 3]), (vec![1, 2, 3], Some(10)));
        let spare = [(1, 0), (2, 0), (3, 60), (4, 0)];
        assert_eq!(chosen(&spare, &[1, 2, 3]), (vec![1, 2, 4], None));
        // The roster has given it up.
        assert_eq!(
            chosen(&[(1, 0), (2, 0)], &[1, 2, 3]),
            (vec![1, 2], None),
            "the rest vote"
        );
    }
}
