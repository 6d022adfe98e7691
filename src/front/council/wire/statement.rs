//! The statements that sites sign, and certificates and evidence that consist of them.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::{Octets, ROUND_MAX, SEATS_MAX};

/// Separates these signatures from all others of a board's identity key.
const DOMAIN: &[u8] = b"roundel council 1";

/// The meaning of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Proposes a block, with the round of its earlier prevotes if it has any.
    Propose(Option<u32>),
    /// The first vote of a round.
    PreVote,
    /// The second vote of a round: Tendermint's precommit.
    Vote,
    /// Requests a change.
    Change,
    /// Identifies the sender on a link.
    Link,
}

impl Kind {
    /// Returns the byte that stands for the kind in the signed bytes.
    pub fn number(self) -> u8 {
        match self {
            Kind::Propose(_) => 1,
            Kind::PreVote => 2,
            Kind::Vote => 3,
            Kind::Change => 4,
            Kind::Link => 5,
        }
    }
}

/// The content of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Statement {
    /// The meaning.
    pub kind: Kind,
    /// The height of the block.
    pub height: u64,
    /// The round within that height.
    pub round: u32,
    /// The hash of the block. [`Id::ZERO`] is a vote for no block.
    pub hash: Id,
}

impl Statement {
    /// Returns the statement with which a site identifies itself on the link of a pairing.
    pub fn link(pairing: Id) -> Self {
        Statement {
            kind: Kind::Link,
            height: 0,
            round: 0,
            hash: pairing,
        }
    }

    /// Returns the height, round and kind. An honest site signs one statement for each.
    pub fn step(&self) -> (u64, u32, u8) {
        (self.height, self.round, self.kind.number())
    }

    /// Returns the bytes that are signed.
    pub fn to_bytes(&self, council: Id) -> Vec<u8> {
        let mut bytes = [DOMAIN, council.as_bytes(), &[self.kind.number()]].concat();
        bytes.extend(self.height.to_be_bytes());
        bytes.extend(self.round.to_be_bytes());
        bytes.extend(self.hash.as_bytes());
        if let Kind::Propose(earlier) = self.kind {
            bytes.extend(earlier.unwrap_or(u32::MAX).to_be_bytes());
        }
        bytes
    }
}

/// A statement of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed {
    /// The statement.
    pub statement: Statement,
    /// The site's position in the charter of that height.
    pub seat: u8,
    /// The signature by one of the seat's keys.
    pub signature: Octets,
}

/// One site's part of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vote {
    /// The site's position in the charter.
    pub seat: u8,
    /// The signature by one of the seat's keys.
    pub signature: Octets,
}

/// The signatures of a quorum for one block, kind and round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Certificate {
    /// The round.
    pub round: u32,
    /// The signatures, by ascending seat.
    pub votes: Vec<Vote>,
}

impl Certificate {
    pub(super) fn is_valid(&self) -> bool {
        self.round <= ROUND_MAX
            && self.votes.len() <= SEATS_MAX
            && self.votes.iter().all(|it| it.signature.is_signature())
    }
}

/// Two different statements that one site has signed for the same step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The site.
    pub site: SiteName,
    /// The statements, each with its signature.
    pub signed: [(Statement, Octets); 2],
}

impl Evidence {
    pub(super) fn is_valid(&self) -> bool {
        let [(one, _), (other, _)] = &self.signed;
        matches!(one.kind, Kind::Propose(_) | Kind::PreVote | Kind::Vote)
            && one.step() == other.step()
            && one.to_bytes(Id::ZERO) != other.to_bytes(Id::ZERO)
            && self
                .signed
                .iter()
                .all(|(_, signature)| signature.is_signature())
    }
}
