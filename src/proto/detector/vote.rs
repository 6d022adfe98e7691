//! Failure votes, an idea from the Round project: a board becomes suspect only when enough boards
//! vote against it.
//!
//! Any board may vote against another or against itself. In a healthy ring there are no votes and
//! no state. With [`needed`] votes the suspicion counts for the whole ring. Votes end when a newer
//! incarnation of the suspect refutes them, or when they expire.
//!
//! The threshold (k of n) is two votes, or a majority if fewer than three boards can vote. The
//! eligible voters are the online boards that this board does not itself suspect. A board that
//! receives nothing therefore decides alone and only for itself, and a board that is the only one
//! to miss another decides nothing. This module knows neither how suspicions arise (`strategy.rs`)
//! nor what follows from them.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Incarnation;
use roundel_base::time::Time;

/// Returns the votes needed for a suspicion among `voters` eligible boards, including the board
/// that counts.
pub fn needed(voters: usize) -> usize {
    limit::SUSPECT_VOTES.min(voters / 2 + 1)
}

/// The incarnation that a vote refers to. A higher one supersedes a lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The persisted boot count.
    pub boot: u64,
    /// The renewal count within that boot; held in memory only.
    pub renewal: u32,
    /// The number of suspicions refuted within that renewal: SWIM's incarnation number.
    pub refuted: u16,
}

impl Subject {
    /// Builds the subject from the fields of a message.
    pub fn of(incarnation: &Incarnation, refuted: u16) -> Self {
        Subject {
            boot: incarnation.boot,
            renewal: incarnation.renewal,
            refuted,
        }
    }
}

#[derive(Debug)]
struct Ballot {
    subject: Subject,
    votes: BTreeMap<Id, Time>,
    /// The suspicion timeout of one of the votes has passed without a refutation.
    timed_out: bool,
    is_reported: bool,
}

/// The votes known to one board.
#[derive(Debug, Default)]
pub struct Votes {
    ballots: BTreeMap<Id, Ballot>,
}

impl Votes {
    /// Returns whether there are no votes.
    pub fn is_empty(&self) -> bool {
        self.ballots.is_empty()
    }

    /// Returns the boards with at least one vote against them.
    pub fn suspects(&self) -> Vec<Id> {
        self.ballots.keys().copied().collect()
    }

    /// Records a vote. A vote on an older incarnation than the existing votes is ignored, and one
    /// on a newer incarnation replaces them. Returns whether the vote is new and counts.
    pub fn cast(&mut self, now: Time, suspect: Id, subject: Subject, voter: Id) -> bool {
        if self.ballots.len() >= limit::ROSTER_MAX && !self.ballots.contains_key(&suspect) {
            return false;
        }
        let ballot = self.ballots.entry(suspect).or_insert_with(|| Ballot {
            subject,
            votes: BTreeMap::new(),
            timed_out: false,
            is_reported: false,
        });
        if ballot.subject < subject {
            *ballot = Ballot {
                subject,
                votes: BTreeMap::new(),
                timed_out: false,
                is_reported: false,
            };
        }
        ballot.subject == subject && ballot.votes.insert(voter, now).is_none()
    }

    /// Records that the suspicion timeout of a vote on this incarnation has passed.
    pub fn mark_timed_out(&mut self, suspect: &Id, subject: Subject) {
        if let Some(ballot) = self.ballots.get_mut(suspect) {
            ballot.timed_out |= ballot.subject == subject;
        }
    }

    /// Drops the votes on incarnations older than the board's current one.
    pub fn refute(&mut self, suspect: &Id, current: Subject) {
        if self
            .ballots
            .get(suspect)
            .is_some_and(|ballot| ballot.subject < current)
        {
            self.ballots.remove(suspect);
        }
    }

    /// Drops all votes on a board that is down or no longer a member.
    pub fn close(&mut self, suspect: &Id) {
        self.ballots.remove(suspect);
    }

    /// Drops votes older than [`limit::SUSPECT_VOTE_TIME_MAX`].
    pub fn expire(&mut self, now: Time) {
        for ballot in self.ballots.values_mut() {
            ballot
                .votes
                .retain(|_, at| now.since(*at) < limit::SUSPECT_VOTE_TIME_MAX);
        }
        self.ballots.retain(|_, ballot| !ballot.votes.is_empty());
    }

    /// Returns when the next vote expires.
    pub fn poll_timeout(&self) -> Option<Time> {
        let votes = self
            .ballots
            .values()
            .flat_map(|ballot| ballot.votes.values());
        votes.min().map(|at| *at + limit::SUSPECT_VOTE_TIME_MAX)
    }

    /// Returns the incarnation that the votes against the board refer to.
    pub fn subject(&self, suspect: &Id) -> Option<Subject> {
        self.ballots.get(suspect).map(|ballot| ballot.subject)
    }

    /// Returns the number of votes against the board.
    pub fn count(&self, suspect: &Id) -> usize {
        self.ballots
            .get(suspect)
            .map_or(0, |ballot| ballot.votes.len())
    }

    /// Returns the boards that voted against the board.
    pub fn voters(&self, suspect: &Id) -> Vec<Id> {
        self.ballots
            .get(suspect)
            .map(|ballot| ballot.votes.keys().copied().collect())
            .unwrap_or_default()
    }

    /// Returns whether `voter` has voted against `suspect`.
    pub fn has_voted(&self, voter: &Id, suspect: &Id) -> bool {
        self.ballots
            .get(suspect)
            .is_some_and(|ballot| ballot.votes.contains_key(voter))
    }

    /// Returns the suspected incarnation, once the suspicion timeout of a vote on it has passed.
    pub fn timed_out(&self, suspect: &Id) -> Option<Subject> {
        let ballot = self.ballots.get(suspect)?;
        ballot.timed_out.then_some(ballot.subject)
    }

    /// Returns true once per ballot, on the first call after it has reached `needed` votes.
    pub fn is_news(&mut self, suspect: &Id, needed: usize) -> bool {
        let Some(ballot) = self.ballots.get_mut(suspect) else {
            return false;
        };
        ballot.votes.len() >= needed && !std::mem::replace(&mut ballot.is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> Id {
        Id::of(name.as_bytes())
    }

    fn subject(boot: u64, renewal: u32, refuted: u16) -> Subject {
        Subject {
            boot,
            renewal,
            refuted,
        }
    }

    #[test]
    fn two_votes_are_needed_or_a_majority_of_fewer() {
        let needs: Vec<usize> = (1..=6).map(needed).collect();
        assert_eq!(needs, [1, 2, 2, 2, 2, 2]);
    }

    #[test]
    fn a_voter_counts_once_and_may_be_the_suspect_itself() {
        let mut votes = Votes::default();
        let (suspect, first) = (id("suspect"), subject(1, 0, 0));
        assert!(votes.cast(Time(0), suspect, first, id("a")));
        assert!(!votes.cast(Time(1), suspect, first, id("a")));
        assert_eq!(votes.count(&suspect), 1);
        assert!(!votes.is_news(&suspect, 2));
        assert!(votes.cast(Time(2), suspect, first, suspect));
        assert_eq!(votes.count(&suspect), 2);
        assert!(votes.is_news(&suspect, 2));
        assert!(!votes.is_news(&suspect, 2), "it is told once");
        assert!(votes.has_voted(&id("a"), &suspect));
        assert!(!votes.has_voted(&id("b"), &suspect));
    }

    #[test]
    fn newer_incarnation_refutes_every_vote_on_the_older() {
        let newer = [subject(2, 0, 0), subject(1, 1, 0), subject(1, 0, 4)];
        for newer in newer {
            let mut votes = Votes::default();
            let (suspect, first) = (id("suspect"), subject(1, 0, 3));
            votes.cast(Time(0), suspect, first, id("a"));
            votes.cast(Time(0), suspect, first, id("b"));
            votes.refute(&suspect, first);
            assert_eq!(
                votes.count(&suspect),
                2,
                "the suspected one refutes nothing"
            );
            votes.refute(&suspect, newer);
            assert_eq!(votes.count(&suspect), 0, "{newer:?}");

            votes.cast(Time(0), suspect, first, id("a"));
            assert!(votes.cast(Time(1), suspect, newer, id("b")));
            assert_eq!(votes.voters(&suspect), [id("b")]);
            assert!(
                !votes.cast(Time(2), suspect, first, id("a")),
                "an old rumour"
            );
            assert_eq!(votes.count(&suspect), 1);
        }
    }

    #[test]
    fn votes_expire() {
        let mut votes = Votes::default();
        let (suspect, first) = (id("suspect"), subject(1, 0, 0));
        let late = Time(1_000_000);
        votes.cast(Time(0), suspect, first, id("a"));
        votes.cast(late, suspect, first, id("b"));
        assert_eq!(
            votes.poll_timeout(),
            Some(Time(0) + limit::SUSPECT_VOTE_TIME_MAX)
        );
        votes.expire(Time(0) + limit::SUSPECT_VOTE_TIME_MAX);
        assert_eq!(votes.voters(&suspect), [id("b")]);
        votes.expire(late + limit::SUSPECT_VOTE_TIME_MAX);
        assert!(votes.is_empty());
        assert_eq!(votes.poll_timeout(), None);
    }

    #[test]
    fn timeout_applies_only_to_the_suspected_incarnation() {
        let mut votes = Votes::default();
        let (suspect, first) = (id("suspect"), subject(1, 0, 0));
        votes.cast(Time(0), suspect, first, id("a"));
        assert_eq!(votes.timed_out(&suspect), None);
        votes.mark_timed_out(&suspect, subject(1, 0, 1));
        assert_eq!(votes.timed_out(&suspect), None);
        votes.mark_timed_out(&suspect, first);
        assert_eq!(votes.timed_out(&suspect), Some(first));
        votes.cast(Time(0), suspect, subject(1, 1, 0), id("a"));
        assert_eq!(votes.timed_out(&suspect), None);
    }
}
