//! Begins heights and rounds, signs this site's messages, and applies decisions.

use std::sync::Arc;
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::pace::Pace;
use roundel_base::site::SiteName;
use roundel_base::time::Time;

use super::context::proposer;
use super::record::{Ballot, EVIDENCE};
use super::round::{Effect, Round};
use super::verifier::witnesses;
use super::{Council, Decision, Ledger, quorum};
use crate::wire::{
    Block, Certified, Change, Kind, Message, Proposal, Signed, SignedChange, Statement, encode,
};

/// The time that each change of a site counts: 600 an hour.
const CHANGE_TIME_S: usize = 6;
/// With this burst, a site can make 600 changes at once.
const CHANGE_BURST: Duration = Duration::from_secs(599 * CHANGE_TIME_S as u64);

impl Council {
    /// Returns the ledger and this site's seat, if the site takes part in the next height.
    pub(super) fn seated(&self) -> Option<(Arc<Ledger>, u8)> {
        let ledger = self.ledger.as_ref()?;
        let is_current = self.record.ballot.height - 1 == ledger.height();
        let seat = self
            .seat
            .filter(|_| is_current && self.record.fork.is_none())?;
        Some((ledger.clone(), seat))
    }

    /// Takes one step, and returns false if there is none.
    pub(super) fn advance(&mut self) -> bool {
        let Some((ledger, seat)) = self.seated() else {
            return false;
        };
        let (rounds, quorum) = (self.tally.rounds(), quorum(ledger.charter().seats.len()));
        let certified = |kind, round: &u32| self.tally.certified(kind, *round, quorum);
        let mut later = rounds.iter().filter(|round| self.tally.is_later(**round));
        if let Some(commit) = rounds.iter().find_map(|round| certified(Kind::Vote, round)) {
            self.commit(&ledger, commit);
        } else if let Some(valid) = later.find_map(|round| certified(Kind::PreVote, round)) {
            self.set_valid(valid);
        } else if let Some(effect) = self.round.as_mut().and_then(Round::poll_effect) {
            self.handle_effect(&ledger, seat, effect);
        } else if self.round.is_none() && self.should_begin(&ledger) {
            self.start_round(&ledger, seat);
        } else {
            return self.offer_block(&ledger) || self.sign_change();
        }
        true
    }

    /// A height begins for a change within its site's rate, or once an honest site has begun it.
    fn should_begin(&self, ledger: &Ledger) -> bool {
        let is_begun =
            |round| self.tally.voters(round, None).len() >= witnesses(ledger.charter().seats.len());
        self.begin_time().is_some_and(|at| at <= self.now)
            || self.record.ballot.round > 0
            || !self.record.ballot.votes.is_empty()
            || self.tally.rounds().into_iter().any(is_begun)
    }

    /// Returns the time at which a waiting change begins the height.
    pub(super) fn begin_time(&self) -> Option<Time> {
        let is_idle = self.round.is_none() && self.seated().is_some();
        let times = self.pool.keys().map(|site| self.ready_at(site));
        times.min().filter(|_| is_idle)
    }

    fn ready_at(&self, site: &SiteName) -> Time {
        self.paces.get(site).map_or(Time::ZERO, Pace::ready_at)
    }

    /// Returns the change of the site that was served longest ago, preferring one within the rate.
    fn next_change(&self) -> Option<&SignedChange> {
        let is_early = |change: &Change| self.ready_at(&change.site) > self.now;
        (self.pool.values()).min_by_key(|pooled| (is_early(&pooled.change), pooled.change.serial))
    }

    /// Signs the next change of a client, if this site has none under way.
    fn sign_change(&mut self) -> bool {
        let site = self.record.name.clone();
        let site = site.filter(|it| !self.pool.contains_key(it) && self.is_ledger_stored());
        let Some((site, (serial, next))) =
            site.and_then(|site| Some((site, self.queue.pop(self.now)?)))
        else {
            return false;
        };
        let change = Change {
            site,
            serial,
            ticket: next.ticket,
            action: next.action,
        };
        let signature = self.sign(&change.statement());
        self.add_change(None, SignedChange { change, signature });
        true
    }

    /// Creates the driver of the ballot's round, and gives it the messages that have arrived.
    fn start_round(&mut self, ledger: &Ledger, seat: u8) {
        let (ballot, seats) = (&self.record.ballot, ledger.charter().seats.len());
        let mut round = Round::new(seats, seat, ballot, self.tally.valid.as_ref());
        for (hash, proposal) in self.tally.proposals(ballot.round) {
            round.handle_proposal(*hash, proposal.prevotes.as_ref().map(|it| it.round));
        }
        self.round = Some(round);
        self.feed_valid();
        let votes = self
            .tally
            .votes()
            .filter(|vote| vote.statement.round >= self.record.ballot.round);
        if let Some(round) = &mut self.round {
            votes.for_each(|vote| round.handle_vote(vote));
        }
    }

    fn enter_round(&mut self, ledger: &Ledger, seat: u8, round: u32) {
        let mut opening = self.tally.voters(round, None);
        if opening.len() < witnesses(ledger.charter().seats.len()) {
            opening = self.tally.voters(round - 1, Some(Kind::Vote));
        }
        if !opening.is_empty() {
            self.broadcast(&Message::Votes(opening.clone()));
        }
        let ballot = &mut self.record.ballot;
        (ballot.round, ballot.opening) = (round, opening);
        (ballot.proposal, ballot.votes) = (None, Vec::new());
        self.tally.prune(round - 1);
        self.start_round(ledger, seat);
    }

    /// Records a valid block with a later quorum of prevotes than any before.
    pub(super) fn set_valid(&mut self, valid: Certified) {
        self.tally.valid = Some(valid);
        self.feed_valid();
    }

    /// Gives the driver a quorum of prevotes of its round or a later one. The quorum implies a
    /// proposal, which this site may lack.
    fn feed_valid(&mut self) {
        let current = self.record.ballot.round;
        let valid =
            (self.tally.valid.as_ref()).filter(|prevoted| prevoted.certificate.round >= current);
        if let Some((valid, round)) = valid.zip(self.round.as_mut()) {
            let (hash, number) = (valid.block.header.hash(), valid.certificate.round);
            if number == current
                && self
                    .tally
                    .proposals(current)
                    .all(|(proposed_hash, _)| *proposed_hash != hash)
            {
                round.handle_proposal(hash, None);
            }
            round.handle_prevotes(number, hash);
        }
    }

    fn handle_effect(&mut self, ledger: &Ledger, seat: u8, effect: Effect) {
        match (effect, &mut self.round) {
            (Effect::Wait(timeout), Some(round)) => round.wait(self.now, timeout),
            (Effect::Enter(round), _) => self.enter_round(ledger, seat, round),
            _ if self.record.abstention > 0 => {}
            (Effect::Propose(hash, earlier), _) => self.propose(ledger, hash, earlier),
            (Effect::Vote(kind, hash), _) => self.vote(seat, kind, hash),
            (Effect::Wait(_), None) => {}
        }
    }

    fn new_block(&self, ledger: &Ledger) -> Option<Block> {
        let change = self.next_change()?.clone();
        let (header, _) = ledger.execute(&change.change)?;
        Some(Block { header, change })
    }

    /// Offers a new block to the driver, if it is waiting for one.
    fn offer_block(&mut self, ledger: &Ledger) -> bool {
        let is_needed = self.round.as_ref().is_some_and(|it| it.needs_value);
        let block = is_needed.then(|| self.new_block(ledger)).flatten();
        let offered = block.zip(self.round.as_mut());
        (offered.map(|(block, round)| round.handle_value(block.header.hash()))).is_some()
    }

    /// Returns the block with this hash and a quorum of prevotes in this round.
    fn prevoted(&self, hash: Id, round: u32) -> Option<Certified> {
        let mut known = self.tally.valid.iter().chain(&self.record.ballot.lock);
        (known.find(|prevoted| {
            (prevoted.certificate.round, prevoted.block.header.hash()) == (round, hash)
        }))
        .cloned()
    }

    fn propose(&mut self, ledger: &Ledger, hash: Id, earlier: Option<u32>) {
        let found = match earlier {
            Some(round) => (self.prevoted(hash, round))
                .map(|prevoted| (prevoted.block, Some(prevoted.certificate))),
            None => self.new_block(ledger).map(|block| (block, None)),
        };
        let Some((block, prevotes)) = found.filter(|_| self.record.ballot.proposal.is_none())
        else {
            return;
        };
        let mut proposal = Proposal {
            round: self.record.ballot.round,
            block,
            prevotes,
            signature: Default::default(),
        };
        proposal.signature = self.sign(&proposal.statement());
        self.record.ballot.proposal = Some(proposal.clone());
        self.note_signature();
        self.broadcast(&Message::Propose(Box::new(proposal.clone())));
        self.add_proposal(ledger, proposal);
    }

    fn vote(&mut self, seat: u8, kind: Kind, hash: Id) {
        let (height, round) = (self.record.ballot.height, self.record.ballot.round);
        if self.record.ballot.has_signed(kind) {
            return;
        } else if kind == Kind::Vote && hash != Id::ZERO {
            // Without the prevotes, a later round has a quorum and this one no longer matters.
            let Some(lock) = self.prevoted(hash, round) else {
                return;
            };
            self.record.ballot.lock = Some(lock);
        }
        let statement = Statement {
            kind,
            height,
            round,
            hash,
        };
        let signature = self.sign(&statement);
        let signed = Signed {
            statement,
            seat,
            signature,
        };
        self.record.ballot.votes.push(signed.clone());
        self.note_signature();
        self.broadcast(&Message::Votes(vec![signed.clone()]));
        self.add_vote(&signed);
    }

    /// Makes the record durable before the message that was just signed leaves.
    fn note_signature(&mut self) {
        self.record.ballot.change = self.next_change().cloned();
        self.outbox.note_change();
        self.hasten_repetition();
    }

    /// Applies a certified block of the next height. If it does not follow from the ledger, a third
    /// of the sites or more have lied.
    pub(super) fn commit(&mut self, ledger: &Ledger, commit: Certified) {
        self.outbox.note_change();
        let Some((next, outcome)) = ledger.next(&commit) else {
            return self.halt(commit);
        };
        let (change, now) = (&commit.block.change.change, self.now);
        let pace = self.paces.entry(change.site.clone());
        (pace.or_insert(Pace::new(now, CHANGE_BURST))).add(now, CHANGE_TIME_S, 1);
        if self.seat.is_some() && self.record.name.as_ref() == Some(&change.site) {
            let (votes, seats) = (commit.certificate.votes.len(), ledger.charter().seats.len());
            let decision = Decision {
                height: next.height(),
                outcome,
                signers: Some((votes as u8, seats as u8)),
            };
            self.queue.record(change.serial, change.ticket, decision);
        }
        self.record.abstention = self.record.abstention.saturating_sub(1);
        self.announce(commit);
        let tally = std::mem::take(&mut self.tally);
        self.adopt(Arc::new(next));
        self.last_tally = tally;
        self.send_status_to_all();
    }

    /// Stops taking part, because a quorum has signed a block that contradicts the ledger.
    pub(super) fn halt(&mut self, fork: Certified) {
        self.record.fork = Some(fork);
        self.round = None;
        self.outbox.note_change();
    }

    /// Goes on to the height after a ledger.
    pub(super) fn adopt(&mut self, ledger: Arc<Ledger>) {
        let (old, charter) = (self.ledger.replace(ledger.clone()), ledger.charter());
        (self.chain, self.round, self.repetition) = (Some(ledger.chain.clone()), None, None);
        (self.tally, self.last_tally) = Default::default();
        if self.record.ballot.height <= ledger.height() {
            self.record.ballot = Ballot {
                height: ledger.height().saturating_add(1),
                ..Ballot::default()
            };
        }
        let accounts = &ledger.state.members.accounts;
        let is_same_seat = |site| {
            old.as_ref()
                .is_some_and(|old| old.charter().seat(site) == charter.seat(site))
        };
        let pool = std::mem::take(&mut self.pool);
        let waiting = (pool.iter())
            .filter(|(site, pooled)| ledger.state.is_next(&pooled.change) && is_same_seat(site));
        self.pool = waiting
            .map(|(site, pooled)| (site.clone(), pooled.clone()))
            .collect();
        self.paces.retain(|site, _| accounts.contains_key(site));
        self.heard.retain(|site, _| accounts.contains_key(site));
        let count = self.evidence.len();
        let is_current = |site: &_, found: u64| {
            accounts
                .get(site)
                .is_some_and(|account| account.admitted <= found)
        };
        self.evidence
            .retain(|site, (found, _)| is_current(site, *found));
        if self.evidence.len() != count {
            (self.unsaved).insert(EVIDENCE.to_owned(), Some(encode(&self.evidence)));
        }
        self.find_seat(&ledger);
        self.identify_peers();
        match self.seated() {
            Some(_) => self.restore_ballot(&ledger),
            None => self.pool.clear(),
        }
    }

    /// Finds this site's seat. Any site may list any key, so a newcomer accepts only a seat that
    /// has got its keys by a motion.
    fn find_seat(&mut self, ledger: &Ledger) {
        let (accounts, record) = (&ledger.state.members.accounts, &self.record);
        let is_name_lost = record.name.is_none() && record.abstention > 0;
        let rank = |name: &SiteName| match accounts.get(name)?.own_amendments {
            _ if record.name.as_ref() == Some(name) => Some(0),
            0 => Some(1),
            _ => is_name_lost.then_some(2),
        };
        let seats = ledger.charter().seats.iter().enumerate();
        let own = seats.filter(|(_, seat)| {
            seat.keys
                .iter()
                .any(|key| **key == *self.signer.public_key())
        });
        let found = own
            .filter_map(|(position, seat)| Some((rank(&seat.name)?, position, &seat.name)))
            .min();
        self.seat = found.map(|(_, position, _)| position as u8);
        if let Some((.., name)) = found {
            self.record.name = Some(name.clone());
        }
        self.queue
            .follow(found.and_then(|(.., name)| accounts.get(name)));
    }

    /// Puts the stored messages of this height back into the tally.
    fn restore_ballot(&mut self, ledger: &Ledger) {
        let ballot = self.record.ballot.clone();
        self.tally.valid = ballot.lock;
        for vote in ballot.opening.iter().chain(&ballot.votes) {
            self.tally.add(vote);
        }
        if let Some(proposal) = ballot.proposal {
            self.add_proposal(ledger, proposal);
        }
        if let Some(change) = ballot.change {
            self.pool.insert(change.change.site.clone(), change);
        }
    }
}

/// Returns a proposal's statement as that of the round's proposer.
pub(super) fn signed_proposal(proposal: &Proposal, seats: usize) -> Signed {
    Signed {
        statement: proposal.statement(),
        seat: proposer(proposal.block.header.height, proposal.round, seats),
        signature: proposal.signature.clone(),
    }
}
