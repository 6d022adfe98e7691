//! Determines from the logs of all boards whether any of them can still lead, and which log is
//! best.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::strong::Voter;
use roundel_wire::peer::strong::LogSummary;

use super::voters::Quorum;

/// The log summaries of one epoch, by board.
#[derive(Debug)]
pub struct Logs<'a>(pub BTreeMap<Id, &'a LogSummary>);

impl Logs<'_> {
    /// Boards that would win an election in which all of these logs vote.
    pub fn electable(&self) -> impl Iterator<Item = Id> {
        let wins = |log: &LogSummary| {
            let agrees = |voter: &Voter| self.log_of(voter).is_some_and(|it| it.end <= log.end);
            log.name.is_some() && log.voters.is_quorum(agrees)
        };
        let logs = self.0.iter().filter(move |(_, log)| wins(log));
        logs.map(|(board, _)| *board)
    }

    /// Whether the board's log lists itself among the latest voters, so that client requests make
    /// it campaign.
    pub fn votes(&self, board: &Id) -> bool {
        let voters = self.0.get(board).into_iter();
        let mut voters = voters.flat_map(|log| &log.voters.now);
        voters.any(|voter| voter.board == *board && self.log_of(voter).is_some())
    }

    /// Returns the board with the most up-to-date log.
    ///
    /// A damaged log may lack keys of any age, so it counts only if none of its voters has an
    /// intact one. Among equal logs the last leader's wins: it may still append entries, and boards
    /// that query at different times must choose the same log.
    pub fn best(&self) -> Option<Id> {
        let has_intact =
            |log: &LogSummary| log.voters.now.iter().any(|it| self.log_of(it).is_some());
        let logs = self.0.iter();
        let logs = logs.filter(|(_, log)| log.name.is_some() || !has_intact(log));
        let logs = logs.filter(|(_, log)| !log.voters.now.is_empty());
        let rank = |(board, log): &(&Id, &&LogSummary)| {
            let has_led = log.end.ballot.board == **board;
            (log.end, log.name.is_some(), has_led, **board)
        };
        logs.max_by_key(rank).map(|(board, _)| *board)
    }

    /// Returns the voters according to this board's log, both old and new during a change.
    pub fn named_by(&self, board: &Id) -> impl Iterator<Item = Id> {
        let log = self.0.get(board).into_iter();
        log.flat_map(|log| log.voters.boards())
    }

    fn log_of(&self, voter: &Voter) -> Option<&LogSummary> {
        let log = self.0.get(&voter.board).copied();
        log.filter(|log| log.name == Some(voter.log))
    }
}

#[cfg(test)]
mod tests {
    use roundel_base::strong::{Ballot, LogId, LogPosition, Voters};

    use super::*;

    fn id(board: u8) -> Id {
        Id::from_bytes([board; Id::BYTES])
    }

    /// Creates a log that board 1 has led. Voters are identified by the number of their board.
    fn log(name: Option<u8>, index: u64, before: &[u8], now: &[u8]) -> LogSummary {
        let voter = |board: &u8| Voter {
            board: id(*board),
            log: LogId([*board; 8]),
        };
        let (round, board) = (1, id(1));
        let ballot = Ballot { round, board };
        LogSummary {
            name: name.map(|name| LogId([name; 8])),
            end: LogPosition {
                ballot,
                place: index,
            },
            voters: Voters {
                before: before.iter().map(voter).collect(),
                now: now.iter().map(voter).collect(),
            },
        }
    }

    /// Returns the electable boards and the board with the best log. Boards are numbered from 1.
    fn evaluate(logs: &[LogSummary]) -> (Vec<u8>, Option<u8>) {
        let logs = Logs((1..=5).map(id).zip(logs).collect());
        let number = |id: Id| id.as_bytes()[0];
        let electable = logs.electable().map(number).collect();
        (electable, logs.best().map(number))
    }

    #[test]
    fn new_log_has_no_vote() {
        let of = |name, index| log(Some(name), index, &[], &[1, 2, 3]);
        assert_eq!(
            evaluate(&[of(1, 5), of(2, 6), of(9, 2)]),
            (vec![2], Some(2))
        );
        assert_eq!(evaluate(&[of(1, 6), of(8, 6), of(9, 6)]), (vec![], Some(1)));
    }

    #[test]
    fn change_in_progress_needs_the_old_voters() {
        assert_eq!(
            evaluate(&[log(Some(1), 5, &[2, 1], &[1])]),
            (vec![], Some(1))
        );
    }

    #[test]
    fn a_shorter_log_may_lead_where_the_longest_cannot() {
        let short = |name| log(Some(name), 5, &[], &[1, 2, 3]);
        let long = log(Some(1), 6, &[1, 2, 3], &[1, 4, 5]);
        assert_eq!(evaluate(&[long, short(2), short(3)]).0, [2, 3]);
    }

    #[test]
    fn a_damaged_log_is_the_last_resort() {
        let of = |name, index| log(name, index, &[], &[1, 2]);
        assert_eq!(evaluate(&[of(None, 6), of(Some(2), 5)]), (vec![], Some(2)));
        assert_eq!(evaluate(&[of(None, 6), of(None, 5)]), (vec![], Some(1)));
        let former = log(Some(3), 2, &[1, 2, 3], &[1, 2]);
        assert_eq!(evaluate(&[of(None, 6), of(None, 7), former]).1, Some(2));
    }
}
