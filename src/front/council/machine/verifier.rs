//! Checks signatures and certificates, and follows the chain of charters.

use roundel_base::id::Id;

use crate::wire::{
    Amendment, Certificate, Charter, Charters, Header, Kind, SEATS_MAX, Seat, SignedChange,
    Statement,
};

/// Returns whether a signature is valid. The arguments are the key, the message and the signature.
pub type Verify = fn(&[u8], &[u8], &[u8]) -> bool;

/// Returns the number of sites that a decision needs: more than two thirds.
pub fn quorum(seats: usize) -> usize {
    seats * 2 / 3 + 1
}

/// Returns the number of sites whose votes make this one begin a height or skip to a round: more
/// than a third, so that one is honest. One site never suffices, so it cannot cause writes at will.
pub(super) fn witnesses(seats: usize) -> usize {
    (seats / 3 + 1).max(2)
}

/// Checks the signatures of one council.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verifier {
    pub(super) council: Id,
    pub(super) verify: Verify,
}

impl Verifier {
    /// Returns the bytes that are signed for a statement.
    pub(super) fn bytes(&self, statement: &Statement) -> Vec<u8> {
        statement.to_bytes(self.council)
    }

    /// Returns whether the seat exists, and one of its boards has signed the statement.
    pub(super) fn is_signed(
        &self,
        seat: Option<&Seat>,
        statement: &Statement,
        signature: &[u8],
    ) -> bool {
        let (bytes, mut keys) = (
            self.bytes(statement),
            seat.iter().flat_map(|seat| &seat.keys),
        );
        keys.any(|key| (self.verify)(key, &bytes, signature))
    }

    /// Returns whether a change is signed by its site.
    pub(super) fn is_authentic(&self, charter: &Charter, signed: &SignedChange) -> bool {
        let seat = charter.seat(&signed.change.site);
        self.is_signed(seat, &signed.change.statement(), &signed.signature)
    }

    /// Returns whether a quorum of the charter's seats has signed this kind of vote for a block.
    pub(super) fn certifies(
        &self,
        charter: &Charter,
        kind: Kind,
        block: &Header,
        certificate: &Certificate,
    ) -> bool {
        let votes = &certificate.votes;
        let statement = Statement {
            kind,
            height: block.height,
            round: certificate.round,
            hash: block.hash(),
        };
        let seat = |position: u8| charter.seats.get(usize::from(position));
        block.charter == charter.hash()
            && votes.len() >= quorum(charter.seats.len())
            && votes.is_sorted_by(|a, b| a.seat < b.seat)
            && (votes.iter())
                .all(|vote| self.is_signed(seat(vote.seat), &statement, &vote.signature))
    }
}

/// The charters of a council, each of which follows from the one before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) charters: Charters,
    pub(super) current: Charter,
    /// The charter under which the last amendment was decided.
    previous: Charter,
}

impl Chain {
    pub(super) fn new(first: Charter) -> Self {
        Chain {
            current: first.clone(),
            previous: first.clone(),
            charters: Charters {
                first,
                amendments: Vec::new(),
            },
        }
    }

    /// Returns the height of the last amendment, or 0.
    pub(super) fn height(&self) -> u64 {
        let last = self.charters.amendments.last();
        last.map_or(0, |amendment| amendment.block.height)
    }

    /// Appends an amendment, and returns false if it does not follow. Without a verifier its
    /// signatures are trusted.
    pub(super) fn extend(&mut self, amendment: Amendment, verifier: Option<&Verifier>) -> bool {
        let (next, block) = (self.current.amended(&amendment.seat), &amendment.block);
        let is_certified = |verifier: &Verifier| {
            verifier.certifies(&self.current, Kind::Vote, block, &amendment.certificate)
        };
        let follows = block.height > self.height()
            && (1..=SEATS_MAX).contains(&next.seats.len())
            && block.next_charter == next.hash()
            && verifier.is_none_or(is_certified);
        if follows {
            self.previous = std::mem::replace(&mut self.current, next);
            self.charters.amendments.push(amendment);
        }
        follows
    }

    /// Returns the charter that votes at a height, which is not below [`Chain::height`].
    pub(super) fn charter_at(&self, height: u64) -> &Charter {
        match height == self.height() {
            true => &self.previous,
            false => &self.current,
        }
    }
}
