//! Ballots: who may lead, and with which log.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Ballot, Command, End, Entry, Voter};
use roundel_wire::peer::strong::Consensus;

use super::lead::Lead;
use super::rule::{Rule, holds};
use super::voters::Quorum;
use super::{Election, Event, Group, Role};

/// What a voter has said to a candidate.
#[derive(Clone, Debug)]
pub(super) struct Vote {
    /// Where the log ends that it speaks for.
    pub(super) end: End,
    /// `tail` begins after this place.
    pub(super) from: u64,
    /// What the candidate lacks.
    pub(super) tail: Vec<Entry>,
}

impl Vote {
    /// Where a candidate's log would end that takes the tail over.
    fn offer(&self) -> End {
        let ballot = self.tail.last().map(|entry| entry.ballot);
        ballot.map_or(End::default(), |ballot| End {
            ballot,
            place: self.from + self.tail.len() as u64,
        })
    }
}

impl Group {
    /// Nobody leads, as far as the caller can tell: this board asks whether it may. One without a
    /// vote does not.
    pub fn campaign(&mut self) {
        let voter = self.voter();
        if self.asking.is_some() || !self.log.may_lead(&voter, self.decided) {
            return;
        }
        self.promise(Ballot {
            round: self.promised.round + 1,
            board: self.me,
        });
        self.role = Role::Standing(BTreeMap::new());
        for board in self.others() {
            let message = Consensus::RequestVote {
                ballot: self.promised,
                voter,
                end: self.log.end(),
                decided: self.decided,
            };
            self.send_kept(board, message);
        }
    }

    pub(super) fn on_request(
        &mut self,
        from: Id,
        ballot: Ballot,
        voter: Voter,
        end: End,
        decided: u64,
    ) {
        self.note(voter, ballot, End::default());
        if ballot <= self.promised {
            return self.refuse(from, ballot);
        }
        self.promise(ballot);
        self.role = Role::Following;
        let own = self.log.end();
        let lacks = own > end && own.place >= decided;
        let part = lacks.then(|| self.log.part(decided, limit::PAGE_BYTES_MAX));
        // With a part of it nobody leads. The candidate gives up then, and this board can stand.
        let tail = part.filter(|part| decided + part.len() as u64 == own.place);
        let message = Consensus::Vote {
            ballot,
            voter: self.voter(),
            end: own.max(self.floor),
            from: decided,
            tail: tail.unwrap_or_default(),
        };
        self.send_kept(from, message);
    }

    pub(super) fn on_vote(&mut self, ballot: Ballot, voter: Voter, vote: Vote) {
        if ballot != self.promised {
            return;
        }
        if let Role::Standing(votes) = &mut self.role {
            // A board that was away may lack more of a better log than it can be sent.
            let is_taken = self.election == Election::Paxos && vote.offer() >= vote.end;
            let is_ahead = vote.end > self.log.end() && !is_taken;
            votes.insert(voter, vote);
            self.count();
            if is_ahead && matches!(self.role, Role::Standing(_)) {
                self.events.push_back(Event::Ahead(voter.board));
            }
        }
    }

    pub(super) fn on_refused(&mut self, promised: Ballot) {
        if promised > self.promised {
            self.promise(promised);
            self.role = Role::Following;
        }
    }

    /// Tells whoever asks by an old ballot of the newer one.
    pub(super) fn refuse(&mut self, to: Id, ballot: Ballot) {
        let promised = self.promised;
        if ballot < promised {
            self.send(to, Consensus::Refused { promised });
        }
    }

    /// Leads, if the votes are a quorum of the log that it would lead with.
    pub(super) fn count(&mut self) {
        let Role::Standing(votes) = &self.role else {
            return;
        };
        let me = self.voter();
        // Its own promise has to be on its card like that of everybody else.
        if self.card.promised() != self.promised {
            return;
        }
        let mine = self.log.end();
        let better = votes.values().filter(|vote| {
            let is_asked = vote.from == self.decided;
            is_asked && vote.offer() > mine && vote.offer().ballot < self.promised
        });
        // The one place where the two kinds of election differ.
        let chosen = match self.election {
            Election::Paxos => better.max_by_key(|vote| vote.offer()).cloned(),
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
            *voter == me || vote.is_some_and(|vote| vote.end <= end || !holds(Rule::NoneAhead))
        };
        // Those who vote by the log that it leads with, not by the one that it had.
        if !log.voters().0.is_quorum(counts) || end < self.floor {
            return;
        }
        if let Some(vote) = chosen {
            self.cut(vote.from);
            vote.tail.into_iter().for_each(|entry| self.push(entry));
        }
        self.role = Role::Leading(Lead::new(end.place));
        self.propose(Command::Begin);
    }

    /// Everybody who may have a copy of the log.
    pub(super) fn others(&self) -> Vec<Id> {
        let voters = self.log.voters().0.boards();
        let mut others: Vec<_> = voters.chain(self.boards.iter().copied()).collect();
        others.retain(|board| *board != self.me);
        others.sort_unstable();
        others.dedup();
        others
    }
}
