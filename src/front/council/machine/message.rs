//! Checks the messages of other sites, keeps those within the limits, and passes new ones on.
//!
//! An honest site passes on only what it has verified. A message that fails a check is therefore
//! the fault of the link's sender, who is then ignored for a while. Single messages are kept for
//! the previous, the current and the next round; a later one needs more than a third of the sites.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use roundel_base::id::Id;
use roundel_base::site::SiteName;
use roundel_base::time::Time;

use super::record::EVIDENCE;
use super::verifier::witnesses;
use super::voting::signed_proposal;
use super::{Council, Ledger};
use crate::wire::{
    Block, Certified, Charter, Evidence, Kind, Message, Proposal, Signed, SignedChange, Statement,
    encode,
};

/// The sender has broken the protocol.
pub(super) struct Invalid;

pub(super) fn ensure(is_valid: bool) -> Result<(), Invalid> {
    is_valid.then_some(()).ok_or(Invalid)
}

impl Council {
    /// Handles a message from the link of a pairing.
    pub fn handle_message(&mut self, now: Time, from: Id, bytes: &[u8]) {
        self.now = now;
        if !self.accepts_from(from) {
            return;
        }
        let message = Message::decode(bytes).map_err(|_| Invalid);
        if message
            .and_then(|message| self.dispatch(from, message))
            .is_err()
        {
            self.mute(from);
        }
        self.settle();
    }

    fn dispatch(&mut self, from: Id, message: Message) -> Result<(), Invalid> {
        match message {
            Message::Hello(hello) => self.handle_hello(from, hello),
            Message::Status(status) => {
                self.handle_status(from, status);
                Ok(())
            }
            Message::Fetch(fetch) => {
                self.handle_fetch(from, fetch);
                Ok(())
            }
            Message::Part(offset, bytes) => self.handle_part(from, offset, &bytes),
            Message::Commit(commit) => self.handle_commit(from, *commit),
            Message::Change(height, change) => self.handle_change(from, height, change),
            Message::Propose(proposal) => self.handle_proposal(from, *proposal),
            Message::Votes(votes) => self.handle_votes(from, votes),
            Message::Lock(lock) => self.handle_lock(from, *lock),
            Message::Evidence(evidence) => {
                self.handle_evidence(from, *evidence);
                Ok(())
            }
        }
    }

    /// Returns the ledger if this site votes at that height. At a later height it is behind.
    fn voting_at(&mut self, from: Id, height: u64) -> Option<Arc<Ledger>> {
        let (ledger, _) = self.seated()?;
        if height > self.record.ballot.height {
            self.ask(from);
        }
        (height == self.record.ballot.height).then_some(ledger)
    }

    /// Returns the rounds of which single messages are kept.
    fn window(&self) -> RangeInclusive<u32> {
        let round = self.record.ballot.round;
        round.saturating_sub(1)..=round.saturating_add(1)
    }

    fn verify(&self, charter: &Charter, signed: &Signed) -> Result<(), Invalid> {
        let seat = charter.seats.get(usize::from(signed.seat));
        ensure((self.verifier).is_signed(seat, &signed.statement, &signed.signature))
    }

    fn verify_block(&self, ledger: &Ledger, block: &Block) -> Result<(), Invalid> {
        ensure(self.verifier.is_authentic(ledger.charter(), &block.change) && ledger.accepts(block))
    }

    fn handle_change(
        &mut self,
        from: Id,
        height: u64,
        signed: SignedChange,
    ) -> Result<(), Invalid> {
        let Some((ledger, _)) = self.seated() else {
            return Ok(());
        };
        if height > ledger.height() {
            self.ask(from);
        }
        // At another height the sender may know other keys, so a wrong signature proves nothing.
        let is_checkable = height == ledger.height() || self.has_budget(from);
        if self.pool.contains_key(&signed.change.site)
            || !ledger.state.is_next(&signed.change)
            || !is_checkable
        {
            return Ok(());
        }
        if !self.verifier.is_authentic(ledger.charter(), &signed) {
            self.charge_request(from);
            return ensure(height != ledger.height());
        }
        self.heard.insert(signed.change.site.clone(), self.now);
        self.add_change(Some(from), signed);
        Ok(())
    }

    /// Keeps the next change of a site, and passes it on.
    pub(super) fn add_change(&mut self, from: Option<Id>, signed: SignedChange) {
        self.pool.insert(signed.change.site.clone(), signed.clone());
        self.forward(
            from,
            &Message::Change(self.record.ballot.height - 1, signed),
        );
    }

    fn handle_proposal(&mut self, from: Id, proposal: Proposal) -> Result<(), Invalid> {
        let Some(ledger) = self.voting_at(from, proposal.block.header.height) else {
            return self.check_late(|seats| signed_proposal(&proposal, seats));
        };
        let (charter, header) = (ledger.charter(), &proposal.block.header);
        let signed = signed_proposal(&proposal, charter.seats.len());
        if !self.window().contains(&proposal.round) || !self.tally.has_room(&signed) {
            return Ok(());
        }
        self.verify(charter, &signed)?;
        let mut prevotes = proposal.prevotes.iter();
        ensure(prevotes.all(|certificate| {
            self.verifier
                .certifies(charter, Kind::PreVote, header, certificate)
        }))?;
        self.verify_block(&ledger, &proposal.block)?;
        self.forward(Some(from), &Message::Propose(Box::new(proposal.clone())));
        self.add_proposal(&ledger, proposal);
        Ok(())
    }

    /// Keeps a verified proposal, and gives it to the driver.
    pub(super) fn add_proposal(&mut self, ledger: &Ledger, proposal: Proposal) {
        let signed = signed_proposal(&proposal, ledger.charter().seats.len());
        let (earlier, block) = (proposal.prevotes.as_ref(), &proposal.block);
        let is_current = proposal.round == self.record.ballot.round;
        if let Some(round) = self.round.as_mut().filter(|_| is_current) {
            round.handle_proposal(
                signed.statement.hash,
                earlier.map(|certificate| certificate.round),
            );
        }
        let site = block.change.change.site.clone();
        self.pool.entry(site).or_insert(block.change.clone());
        if let Some(certificate) = earlier
            .filter(|certificate| self.tally.is_later(certificate.round))
            .cloned()
        {
            let block = block.clone();
            self.set_valid(Certified { block, certificate });
        }
        if self.add_statement(&signed) {
            self.tally.add_proposal(proposal);
        }
    }

    fn handle_votes(&mut self, from: Id, mut votes: Vec<Signed>) -> Result<(), Invalid> {
        let Statement { height, round, .. } = votes[0].statement;
        let Some(ledger) = self.voting_at(from, height) else {
            return (votes.iter()).try_for_each(|vote| self.check_late(|_| vote.clone()));
        };
        let seats: BTreeSet<u8> = votes.iter().map(|vote| vote.seat).collect();
        let is_opening = round > self.record.ballot.round
            && seats.len() >= witnesses(ledger.charter().seats.len());
        if !self.window().contains(&round) && !is_opening {
            return Ok(());
        }
        votes.retain(|vote| self.tally.has_room(vote));
        (votes.iter()).try_for_each(|vote| self.verify(ledger.charter(), vote))?;
        votes.retain(|vote| self.add_vote(vote));
        if !votes.is_empty() {
            self.forward(Some(from), &Message::Votes(votes));
        }
        Ok(())
    }

    /// Keeps a verified vote, and gives it to the driver. Returns whether it is new.
    pub(super) fn add_vote(&mut self, vote: &Signed) -> bool {
        let is_current = vote.statement.round >= self.record.ballot.round;
        if let Some(round) = self.round.as_mut().filter(|_| is_current) {
            round.handle_vote(vote);
        }
        self.add_statement(vote)
    }

    fn add_statement(&mut self, signed: &Signed) -> bool {
        let seats = self
            .ledger
            .iter()
            .flat_map(|ledger| &ledger.charter().seats);
        if let Some(site) = seats.map(|it| it.name.clone()).nth(signed.seat.into()) {
            self.heard.insert(site.clone(), self.now);
            if let Some(other) = self.tally.conflict(signed) {
                let signed =
                    [other, signed].map(|signed| (signed.statement, signed.signature.clone()));
                self.accuse(Evidence { site, signed });
            }
        }
        self.tally.add(signed)
    }

    /// Checks whether a statement contradicts one of the last decided height. The closure gets the
    /// number of seats at that height.
    fn check_late(&mut self, signed: impl FnOnce(usize) -> Signed) -> Result<(), Invalid> {
        let Some(ledger) = self.ledger.clone() else {
            return Ok(());
        };
        let signed = signed(ledger.signers().seats.len());
        let other = self.last_tally.conflict(&signed);
        let other = other.filter(|other| other.statement.height == signed.statement.height);
        let seat = ledger.signers().seats.get(usize::from(signed.seat));
        if let Some((other, seat)) = other.zip(seat)
            && self.is_news(&seat.name, signed.statement.height)
        {
            self.verify(ledger.signers(), &signed)?;
            let signed =
                [other, &signed].map(|signed| (signed.statement, signed.signature.clone()));
            let site = seat.name.clone();
            self.accuse(Evidence { site, signed });
        }
        Ok(())
    }

    fn handle_lock(&mut self, from: Id, lock: Certified) -> Result<(), Invalid> {
        let (header, round) = (lock.block.header, lock.certificate.round);
        let ledger = self.voting_at(from, header.height);
        let Some(ledger) = ledger.filter(|_| self.tally.is_later(round)) else {
            return Ok(());
        };
        let charter = ledger.charter();
        ensure((self.verifier).certifies(charter, Kind::PreVote, &header, &lock.certificate))?;
        self.verify_block(&ledger, &lock.block)?;
        self.forward(Some(from), &Message::Lock(Box::new(lock.clone())));
        let statement = Statement {
            kind: Kind::PreVote,
            height: header.height,
            round,
            hash: header.hash(),
        };
        let is_kept = round >= *self.window().start();
        for vote in lock.certificate.votes.iter().filter(|_| is_kept) {
            let (seat, signature) = (vote.seat, vote.signature.clone());
            self.add_vote(&Signed {
                statement,
                seat,
                signature,
            });
        }
        let change = &lock.block.change;
        (self.pool.entry(change.change.site.clone())).or_insert(change.clone());
        self.set_valid(lock);
        Ok(())
    }

    fn handle_commit(&mut self, from: Id, commit: Certified) -> Result<(), Invalid> {
        let Some(ledger) = self.ledger.clone().filter(|_| self.record.fork.is_none()) else {
            return Ok(());
        };
        let (header, (height, hash)) = (commit.block.header, ledger.head());
        let is_certified =
            |charter| (self.verifier).certifies(charter, Kind::Vote, &header, &commit.certificate);
        match header.height.checked_sub(height) {
            Some(0) if header.hash() != hash => {
                ensure(is_certified(ledger.signers()))?;
                self.halt(commit);
            }
            Some(1) => {
                ensure(is_certified(ledger.charter()))?;
                self.note_height(from, header.height);
                self.commit(&ledger, commit);
            }
            Some(2..) => self.ask(from),
            _ => {}
        }
        Ok(())
    }

    fn handle_evidence(&mut self, from: Id, evidence: Evidence) {
        let Some(ledger) = self.ledger.clone() else {
            return;
        };
        let (first, _) = &evidence.signed[0];
        // The sender may know other keys of that site, so a wrong signature proves nothing.
        if self.is_news(&evidence.site, first.height) && self.charge_request(from) {
            let seat = ledger.charter().seat(&evidence.site);
            if (evidence.signed.iter())
                .all(|(statement, signature)| self.verifier.is_signed(seat, statement, signature))
            {
                self.accuse(evidence);
            }
        }
    }

    /// Returns whether evidence of this height would be the first against a member's boards.
    fn is_news(&self, site: &SiteName, height: u64) -> bool {
        let account =
            (self.ledger.as_ref()).and_then(|ledger| ledger.state.members.accounts.get(site));
        account.is_some_and(|it| it.admitted < height) && !self.evidence.contains_key(site)
    }

    /// Stores verified evidence and passes it on, once for each site.
    fn accuse(&mut self, evidence: Evidence) {
        let (first, _) = &evidence.signed[0];
        if !self.is_news(&evidence.site, first.height) {
            return;
        }
        let height = self.ledger.as_ref().map_or(0, |it| it.height());
        (self.evidence).insert(evidence.site.clone(), (height, evidence.clone()));
        (self.unsaved).insert(EVIDENCE.to_owned(), Some(encode(&self.evidence)));
        self.outbox.note_change();
        self.broadcast(&Message::Evidence(Box::new(evidence)));
    }
}
