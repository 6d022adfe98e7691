//! The verified proposals and votes of one height, and the quorums among them.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::id::Id;

use crate::wire::{Block, Certificate, Certified, Kind, Proposal, Signed, Vote};

/// Statements that are kept of one site for one step. The second one proves that it lies.
const STATEMENTS_MAX: usize = 2;

/// The messages of one height. The caller limits the rounds.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The statements by round, kind and seat, including those of proposals.
    signed: BTreeMap<(u32, u8, u8), Vec<Signed>>,
    /// The proposals, with the hashes of their blocks.
    proposals: Vec<(Id, Proposal)>,
    /// The valid block with the latest quorum of prevotes.
    pub(super) valid: Option<Certified>,
}

fn slot(signed: &Signed) -> (u32, u8, u8) {
    let statement = &signed.statement;
    (statement.round, statement.kind.number(), signed.seat)
}

impl Tally {
    /// Returns whether a statement is new, and its site has not filled the step.
    pub(super) fn has_room(&self, signed: &Signed) -> bool {
        self.signed.get(&slot(signed)).is_none_or(|known| {
            known.len() < STATEMENTS_MAX
                && known
                    .iter()
                    .all(|other| other.statement != signed.statement)
        })
    }

    /// Returns another statement of the same site for the same step.
    pub(super) fn conflict(&self, signed: &Signed) -> Option<&Signed> {
        let mut known = self.signed.get(&slot(signed))?.iter();
        known.find(|other| other.statement != signed.statement)
    }

    /// Adds a statement, and returns false if there is no room for it.
    pub(super) fn add(&mut self, signed: &Signed) -> bool {
        let has_room = self.has_room(signed);
        if has_room {
            let known = self.signed.entry(slot(signed)).or_default();
            known.push(signed.clone());
        }
        has_room
    }

    /// Keeps a proposal whose statement was added.
    pub(super) fn add_proposal(&mut self, proposal: Proposal) {
        self.proposals
            .push((proposal.block.header.hash(), proposal));
    }

    /// Drops the messages of rounds below `round`.
    pub(super) fn prune(&mut self, round: u32) {
        self.signed
            .retain(|(signed_round, ..), _| *signed_round >= round);
        self.proposals
            .retain(|(_, proposal)| proposal.round >= round);
    }

    pub(super) fn proposals(&self, round: u32) -> impl Iterator<Item = &(Id, Proposal)> {
        self.proposals
            .iter()
            .filter(move |(_, proposal)| proposal.round == round)
    }

    /// Iterates over the prevotes and votes, by ascending round.
    pub(super) fn votes(&self) -> impl Iterator<Item = &Signed> {
        let signed = self.signed.values().flatten();
        signed.filter(|signed| matches!(signed.statement.kind, Kind::PreVote | Kind::Vote))
    }

    /// Returns one vote of each site that has voted in a round, of any kind or of the given one.
    pub(super) fn voters(&self, round: u32, kind: Option<Kind>) -> Vec<Signed> {
        let mut seats = BTreeSet::new();
        let votes = self.votes().filter(|vote| vote.statement.round == round);
        let votes = votes.filter(|vote| kind.is_none_or(|kind| vote.statement.kind == kind));
        votes
            .filter(|vote| seats.insert(vote.seat))
            .cloned()
            .collect()
    }

    /// Returns the rounds that have messages.
    pub(super) fn rounds(&self) -> BTreeSet<u32> {
        self.signed.keys().map(|(round, ..)| *round).collect()
    }

    /// Returns whether prevotes of this round would be the latest quorum.
    pub(super) fn is_later(&self, round: u32) -> bool {
        (self.valid.as_ref()).is_none_or(|prevoted| prevoted.certificate.round < round)
    }

    /// Returns a known block for which `quorum` sites have signed this kind of vote in a round.
    pub(super) fn certified(&self, kind: Kind, round: u32, quorum: usize) -> Option<Certified> {
        let slots = (round, kind.number(), 0)..=(round, kind.number(), u8::MAX);
        let signed = self.signed.range(slots).flat_map(|(_, signed)| signed);
        let for_block = |hash: Id| {
            signed
                .clone()
                .filter(move |vote| vote.statement.hash == hash)
        };
        let mut hashes = signed.clone().map(|vote| vote.statement.hash);
        let hash = hashes.find(|hash| *hash != Id::ZERO && for_block(*hash).count() >= quorum)?;
        let votes = for_block(hash).take(quorum).map(|vote| Vote {
            seat: vote.seat,
            signature: vote.signature.clone(),
        });
        let votes = votes.collect();
        Some(Certified {
            block: self.block(hash)?.clone(),
            certificate: Certificate { round, votes },
        })
    }

    fn block(&self, hash: Id) -> Option<&Block> {
        let proposed = self
            .proposals
            .iter()
            .find(|(proposed_hash, _)| *proposed_hash == hash);
        let valid = self.valid.as_ref().map(|it| &it.block);
        (proposed.map(|(_, proposal)| &proposal.block))
            .or_else(|| valid.filter(|block| block.header.hash() == hash))
    }

    /// Returns the number of statements.
    pub(super) fn len(&self) -> usize {
        self.signed.values().map(Vec::len).sum()
    }
}
