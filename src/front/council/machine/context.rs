//! The types with which Malachite's driver is instantiated.
//!
//! The driver checks no signature and reads no block. So a value is a block's hash, an address is
//! the position of a seat, and keys and signatures are empty.

use std::convert::Infallible;
use std::fmt;

use malachite_types::{self as types, NilOrVal, Round, SignedExtension, VoteType};

use roundel_base::id::Id;

/// Malachite's context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Context;

/// The position of a seat. Each seat is one validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(pub(super) u8);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seats(pub(super) Vec<Position>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Height(pub(super) u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Value(pub(super) Id);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Proposal {
    pub(super) height: Height,
    pub(super) round: Round,
    pub(super) value: Value,
    /// The round of the value's earlier prevotes.
    pub(super) earlier: Round,
    pub(super) seat: Position,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Vote {
    pub(super) kind: VoteType,
    pub(super) height: Height,
    pub(super) round: Round,
    pub(super) value: NilOrVal<Id>,
    pub(super) seat: Position,
}

/// Returns the position of the seat that proposes in a round.
pub(super) fn proposer(height: u64, round: u32, seats: usize) -> u8 {
    (height.wrapping_add(round.into()) % seats as u64) as u8
}

impl types::Context for Context {
    type Address = Position;
    type Height = Height;
    type ProposalPart = Value;
    type Proposal = Proposal;
    type Validator = Position;
    type ValidatorSet = Seats;
    type Timeouts = types::LinearTimeouts;
    type Value = Value;
    type Vote = Vote;
    type Extension = ();
    type SigningScheme = Context;

    fn select_proposer<'a>(&self, seats: &'a Seats, height: Height, round: Round) -> &'a Position {
        let position = proposer(height.0, round.as_u32().unwrap_or(0), seats.0.len());
        &seats.0[usize::from(position)]
    }

    fn new_proposal(
        &self,
        height: Height,
        round: Round,
        value: Value,
        earlier: Round,
        seat: Position,
    ) -> Proposal {
        Proposal {
            height,
            round,
            value,
            earlier,
            seat,
        }
    }

    fn new_prevote(
        &self,
        height: Height,
        round: Round,
        value: NilOrVal<Id>,
        seat: Position,
    ) -> Vote {
        Vote {
            kind: VoteType::Prevote,
            height,
            round,
            value,
            seat,
        }
    }

    fn new_precommit(
        &self,
        height: Height,
        round: Round,
        value: NilOrVal<Id>,
        seat: Position,
    ) -> Vote {
        Vote {
            kind: VoteType::Precommit,
            ..self.new_prevote(height, round, value, seat)
        }
    }
}

impl types::SigningScheme for Context {
    type DecodingError = Infallible;
    type Signature = ();
    type PublicKey = ();
    type PrivateKey = ();

    fn decode_signature(_: &[u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn encode_signature((): &()) -> Vec<u8> {
        Vec::new()
    }

    fn decode_public_key(_: &[u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn encode_public_key((): &()) -> Vec<u8> {
        Vec::new()
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl types::Address for Position {}

impl types::Validator<Context> for Position {
    fn address(&self) -> &Position {
        self
    }

    fn public_key(&self) -> &() {
        &()
    }

    fn voting_power(&self) -> u64 {
        1
    }
}

impl types::ValidatorSet<Context> for Seats {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn total_voting_power(&self) -> u64 {
        self.0.len() as u64
    }

    fn get_by_address(&self, address: &Position) -> Option<&Position> {
        self.0.get(usize::from(address.0))
    }

    fn get_by_index(&self, index: usize) -> Option<&Position> {
        self.0.get(index)
    }
}

impl fmt::Display for Height {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl types::Height for Height {
    const ZERO: Self = Height(0);
    const INITIAL: Self = Height(1);

    fn increment_by(&self, count: u64) -> Self {
        Height(self.0.saturating_add(count))
    }

    fn decrement_by(&self, count: u64) -> Option<Self> {
        self.0.checked_sub(count).map(Height)
    }

    fn as_u64(&self) -> u64 {
        self.0
    }
}

impl types::Value for Value {
    type Id = Id;

    fn id(&self) -> Id {
        self.0
    }
}

impl types::ProposalPart<Context> for Value {
    fn is_first(&self) -> bool {
        true
    }

    fn is_last(&self) -> bool {
        true
    }
}

impl types::Proposal<Context> for Proposal {
    fn height(&self) -> Height {
        self.height
    }

    fn round(&self) -> Round {
        self.round
    }

    fn value(&self) -> &Value {
        &self.value
    }

    fn take_value(self) -> Value {
        self.value
    }

    fn pol_round(&self) -> Round {
        self.earlier
    }

    fn validator_address(&self) -> &Position {
        &self.seat
    }
}

impl types::Vote<Context> for Vote {
    fn height(&self) -> Height {
        self.height
    }

    fn round(&self) -> Round {
        self.round
    }

    fn value(&self) -> &NilOrVal<Id> {
        &self.value
    }

    fn take_value(self) -> NilOrVal<Id> {
        self.value
    }

    fn vote_type(&self) -> VoteType {
        self.kind
    }

    fn validator_address(&self) -> &Position {
        &self.seat
    }

    fn extension(&self) -> Option<&SignedExtension<Context>> {
        None
    }

    fn take_extension(&mut self) -> Option<SignedExtension<Context>> {
        None
    }

    fn extend(self, _: SignedExtension<Context>) -> Self {
        self
    }
}
