//! Leader election: which board may lead, and with which log.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Ballot, Command, Entry, LogPosition, Voter};
use roundel_wire::peer::strong::Consensus;

use super::leader::LeaderState;
use super::voters::Quorum;
use super::{Election, Event, Group, Role};

/// A vote that a candidate has received.
#[derive(Clone, Debug)]
pub(super) struct Vote {
    /// The last log position that the voter vouches for.
    pub(super) end: LogPosition,
    /// `tail` starts after this index.
    pub(super) from: u64,
    /// The entries that the candidate lacks.
    pub(super) tail: Vec<Entry>,
}

impl Vote {
    /// Returns the candidate's last position if it adopted the tail.
    fn offered_end(&self) -> LogPosition {
        let ballot = self.tail.last().map(|entry| entry.ballot);
        ballot.map_or(LogPosition::default(), |ballot| LogPosition {
            ballot,
            place: self.from + self.tail.len() as u64,
        })
    }
}

impl Group {
    /// Starts an election, because the caller sees no leader. Does nothing if this board has no
    /// vote or is still checking in.
    pub fn campaign(&mut self) {
        let voter = self.voter();
        if self.check_in.is_some() || !self.log.may_lead(&voter, self.commit_index) {
            return;
        }
        self.promise(Ballot {
            round: self.promised.round + 1,
            board: self.me,
        });
        self.role = Role::Candidate(BTreeMap::new());
        for board in self.others() {
            let message = Consensus::RequestVote {
                ballot: self.promised,
                voter,
                end: self.log.end(),
                decided: self.commit_index,
            };
            self.send_after_sync(board, message);
        }
    }

    pub(super) fn on_request_vote(
        &mut self,
        from: Id,
        ballot: Ballot,
        voter: Voter,
        end: LogPosition,
        commit_index: u64,
    ) {
        self.remember(voter, ballot, LogPosition::default());
        if ballot <= self.promised {
            return self.refuse(from, ballot);
        }
        self.promise(ballot);
        self.role = Role::Follower;
        let own = self.log.end();
        let lacks = own > end && own.place >= commit_index;
        let part = lacks.then(|| self.log.part(commit_index, limit::PAGE_BYTES_MAX));
        // A partial tail would not let the candidate lead. It then withdraws, and this board can
        // campaign.
        let tail = part.filter(|part| commit_index + part.len() as u64 == own.place);
        let message = Consensus::Vote {
            ballot,
            voter: self.voter(),
            end: own.max(self.floor),
            from: commit_index,
            tail: tail.unwrap_or_default(),
        };
        self.send_after_sync(from, message);
    }

    pub(super) fn on_vote(&mut self, ballot: Ballot, voter: Voter, vote: Vote) {
        if ballot != self.promised {
            return;
        }
        if let Role::Candidate(votes) = &mut self.role {
            // A board that was offline may lack more entries than a vote can carry.
            let is_adopted = self.election == Election::Paxos && vote.offered_end() >= vote.end;
            let is_ahead = vote.end > self.log.end() && !is_adopted;
            votes.insert(voter, vote);
            self.tally_votes();
            if is_ahead && matches!(self.role, Role::Candidate(_)) {
                self.events.push_back(Event::Ahead(voter.board));
            }
        }
    }

    pub(super) fn on_refused(&mut self, promised: Ballot) {
        if promised > self.promised {
            self.promise(promised);
            self.role = Role::Follower;
        }
    }

    /// Replies to a message with a stale ballot by sending the newer one.
    pub(super) fn refuse(&mut self, to: Id, ballot: Ballot) {
        let promised = self.promised;
        if ballot < promised {
            self.send(to, Consensus::Refused { promised });
        }
    }

    /// Becomes leader if the votes form a quorum of the log that this board would lead with.
    pub(super) fn tally_votes(&mut self) {
        let Role::Candidate(votes) = &self.role else {
            return;
        };
        let me = self.voter();
        // The candidate's own promise must be durable, like every other vote.
        if self.writes.promised() != self.promised {
            return;
        }
        let mine = self.log.end();
        let better = votes.values().filter(|vote| {
            let starts_at_commit = vote.from == self.commit_index;
            starts_at_commit
                && vote.offered_end() > mine
                && vote.offered_end().ballot < self.promised
        });
        // The one place where the two kinds of election differ.
        let chosen = match self.election {
            Election::Paxos => better.max_by_key(|vote| vote.offered_end()).cloned(),
            Election::Raft => None,
        };
        let mut log = self.log.clone();
        if let Some(vote) = &chosen {
            log.cut(vote.from);
            vote.tail.iter().for_each(|entry| log.push(entry.clone()));
        }
        let end = log.end();
        let counts = |voter: &Voter| {
            let vote = votes.get(voter);
            *voter == me || vote.is_some_and(|vote| vote.end <= end)
        };
        // The quorum is that of the log that it would lead with, not of the one that it had.
        if !log.voters().0.is_quorum(counts) || end < self.floor {
            return;
        }
        if let Some(vote) = chosen {
            self.truncate(vote.from);
            vote.tail.into_iter().for_each(|entry| self.push(entry));
        }
        self.role = Role::Leader(LeaderState::new(end.place));
        self.append_command(Command::Begin);
    }

    /// Returns all other boards that may have a replica of the log.
    pub(super) fn others(&self) -> Vec<Id> {
        let voters = self.log.voters().0.boards();
        let mut others: Vec<_> = voters.chain(self.learners.iter().copied()).collect();
        others.retain(|board| *board != self.me);
        others.sort_unstable();
        others.dedup();
        others
    }
}
