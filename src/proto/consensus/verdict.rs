//! Judges by the logs of all boards whether any of them can still lead, and which is the best.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::strong::Voter;
use roundel_wire::peer::strong::Outline;

use super::voters::Quorum;

/// The logs of one epoch, by their boards.
#[derive(Debug)]
pub struct Logs<'a>(pub BTreeMap<Id, &'a Outline>);

impl Logs<'_> {
    /// Boards that would win an election in which all of these logs vote.
    pub fn electable(&self) -> impl Iterator<Item = Id> {
        let wins = |log: &Outline| {
            let agrees = |voter: &Voter| self.of(voter).is_some_and(|it| it.end <= log.end);
            log.name.is_some() && log.voters.is_quorum(agrees)
        };
        let logs = self.0.iter().filter(move |(_, log)| wins(log));
        logs.map(|(board, _)| *board)
    }

    /// The board's log names itself among the latest voters, so clients make it stand for election.
    pub fn votes(&self, board: &Id) -> bool {
        let voters = self.0.get(board).into_iter();
        let mut voters = voters.flat_map(|log| &log.voters.now);
        voters.any(|voter| voter.board == *board && self.of(voter).is_some())
    }

    /// The board with the log that ends latest.
    ///
    /// A damaged log may lack keys of any age, so it counts only if none of its voters has a whole
    /// one. Of equal logs the last leader's wins: it may still add entries, and boards that ask at
    /// different times have to name the same one.
    pub fn best(&self) -> Option<Id> {
        let has_whole = |log: &Outline| log.voters.now.iter().any(|it| self.of(it).is_some());
        let logs = self.0.iter();
        let logs = logs.filter(|(_, log)| log.name.is_some() || !has_whole(log));
        let logs = logs.filter(|(_, log)| !log.voters.now.is_empty());
        let rank = |(board, log): &(&Id, &&Outline)| {
            let has_led = log.end.ballot.board == **board;
            (log.end, log.name.is_some(), has_led, **board)
        };
        logs.max_by_key(rank).map(|(board, _)| *board)
    }

    /// The boards that vote by this board's log, before and after a change that is under way.
    pub fn named_by(&self, board: &Id) -> impl Iterator<Item = Id> {
        let log = self.0.get(board).into_iter();
        log.flat_map(|log| log.voters.boards())
    }

    fn of(&self, voter: &Voter) -> Option<&Outline> {
        let log = self.0.get(&voter.board).copied();
        log.filter(|log| log.name == Some(voter.log))
    }
}

#[cfg(test)]
mod tests {
    use roundel_base::strong::{Ballot, End, LogId, Voters};

    use super::*;

    fn id(board: u8) -> Id {
        Id::from_bytes([board; Id::BYTES])
    }

    /// A log that board 1 has led. Voters are named by the number of their board.
    fn log(name: Option<u8>, place: u64, before: &[u8], now: &[u8]) -> Outline {
        let voter = |board: &u8| Voter {
            board: id(*board),
            log: LogId([*board; 8]),
        };
        let (round, board) = (1, id(1));
        let ballot = Ballot { round, board };
        Outline {
            name: name.map(|name| LogId([name; 8])),
            end: End { ballot, place },
            voters: Voters {
                before: before.iter().map(voter).collect(),
                now: now.iter().map(voter).collect(),
            },
        }
    }

    /// Who can be elected, and whose log is the best, of boards 1, 2 and so on.
    fn judged(logs: &[Outline]) -> (Vec<u8>, Option<u8>) {
        let logs = Logs((1..=5).map(id).zip(logs).collect());
        let number = |id: Id| id.as_bytes()[0];
        let electable = logs.electable().map(number).collect();
        (electable, logs.best().map(number))
    }

    #[test]
    fn a_log_that_began_anew_has_no_vote() {
        let of = |name, place| log(Some(name), place, &[], &[1, 2, 3]);
        assert_eq!(judged(&[of(1, 5), of(2, 6), of(9, 2)]), (vec![2], Some(2)));
        assert_eq!(judged(&[of(1, 6), of(8, 6), of(9, 6)]), (vec![], Some(1)));
    }

    #[test]
    fn a_change_under_way_needs_the_voters_of_before() {
        assert_eq!(judged(&[log(Some(1), 5, &[2, 1], &[1])]), (vec![], Some(1)));
    }

    #[test]
    fn a_shorter_log_may_lead_where_the_longest_cannot() {
        let short = |name| log(Some(name), 5, &[], &[1, 2, 3]);
        let long = log(Some(1), 6, &[1, 2, 3], &[1, 4, 5]);
        assert_eq!(judged(&[long, short(2), short(3)]).0, [2, 3]);
    }

    #[test]
    fn a_damaged_log_is_the_last_resort() {
        let of = |name, place| log(name, place, &[], &[1, 2]);
        assert_eq!(judged(&[of(None, 6), of(Some(2), 5)]), (vec![], Some(2)));
        assert_eq!(judged(&[of(None, 6), of(None, 5)]), (vec![], Some(1)));
        let former = log(Some(3), 2, &[1, 2, 3], &[1, 2]);
        assert_eq!(judged(&[of(None, 6), of(None, 7), former]).1, Some(2));
    }
}
