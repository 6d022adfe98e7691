//! The protocol of a council: its messages, its charters and blocks, and proofs.
//!
//! A [`Message`] is the payload of a site link's council frame, in postcard. Everything that a
//! proof hashes or signs has a fixed big-endian layout instead, which `docs/reference/council.md`
//! defines. This module checks sizes only; `src/front/council/machine` checks signatures.

mod amendment;
mod block;
mod charter;
mod octets;
mod proof;
mod statement;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use amendment::{Amendment, Charters};
pub use block::{Action, Block, Certified, Change, Entry, Header, SignedChange, Subject};
pub use charter::{Charter, Seat};
pub use octets::Octets;
pub use proof::{PathStep, Proof};
pub use statement::{Certificate, Evidence, Kind, Signed, Statement, Vote};

use roundel_base::id::Id;
use roundel_base::site::SiteName;

/// Sites of a council.
pub const SEATS_MAX: usize = 13;
/// Boards that sign for one site.
pub const SEAT_KEYS_MAX: usize = 5;
/// Bytes of a value.
pub const VALUE_BYTES_MAX: usize = 4 * 1_024;
/// Keys that one site holds.
pub const ENTRIES_MAX: usize = 256;
/// Bytes of the keys and values that one site holds.
pub const ENTRY_BYTES_MAX: usize = 128 * 1_024;
/// Changes of a council's charter.
pub const AMENDMENTS_MAX: usize = 512;
/// Times that a site may replace its boards without a motion.
pub const OWN_AMENDMENTS_MAX: u8 = 16;
/// The last round of a height. It leaves room to count on, whatever round liars skip to.
pub const ROUND_MAX: u32 = u32::MAX / 2;
/// Bytes of each part of a snapshot but the last.
pub const PART_BYTES: usize = 32 * 1_024;
/// Bytes of a snapshot: all amendments and all entries.
pub const SNAPSHOT_BYTES_MAX: usize = 3 * 1_024 * 1_024;
/// Bytes of an encoded message.
pub const MESSAGE_BYTES_MAX: usize = PART_BYTES + 64;

/// The first message on a link. It proves which board signs for the sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The sender's public key.
    pub key: Octets,
    /// The signature of [`Statement::link`].
    pub signature: Octets,
    /// The keys that the sender wants for its seat, if it is admitted.
    pub keys: Vec<Octets>,
    /// The receiver answers with its own hello.
    pub wants_reply: bool,
}

/// The progress of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The height and hash of its last block; `None` if it has no state.
    pub head: Option<(u64, Id)>,
    /// The sender counts the receiver as a member.
    pub is_member: bool,
    /// The members to which the sender has links.
    pub links: Vec<SiteName>,
    /// The receiver answers with its status, and the messages that the sender may lack.
    pub wants_reply: bool,
}

/// A block that a site proposes for a round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The round.
    pub round: u32,
    /// The block.
    pub block: Block,
    /// A quorum of prevotes for the block in an earlier round, if it is proposed again.
    pub prevotes: Option<Certificate>,
    /// The signature of [`Proposal::statement`] by the round's proposer.
    pub signature: Octets,
}

impl Proposal {
    /// Returns the statement that the proposer signs.
    pub fn statement(&self) -> Statement {
        Statement {
            kind: Kind::Propose(self.prevotes.as_ref().map(|it| it.round)),
            height: self.block.header.height,
            round: self.round,
            hash: self.block.header.hash(),
        }
    }

    fn is_valid(&self) -> bool {
        let is_earlier =
            |certificate: &Certificate| certificate.round < self.round && certificate.is_valid();
        self.block.is_valid()
            && self.signature.is_signature()
            && self.round <= ROUND_MAX
            && self.prevotes.iter().all(is_earlier)
    }
}

/// A request for a part of a snapshot. Offset 0 begins a new snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    /// The requester has all entries up to this height.
    pub since: u64,
    /// The number of amendments that it has.
    pub amendments: u32,
    /// The position of the part's first byte.
    pub offset: u32,
}

/// A message between two sites of one council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// See [`Hello`].
    Hello(Hello),
    /// See [`Status`].
    Status(Status),
    /// A change that waits for a block, after the height of the sender's last block.
    Change(u64, SignedChange),
    /// See [`Proposal`].
    Propose(Box<Proposal>),
    /// Prevotes and votes of one height and round.
    Votes(Vec<Signed>),
    /// A block with a quorum of prevotes, on which a site may be locked.
    Lock(Box<Certified>),
    /// A decided block, with a quorum of votes.
    Commit(Box<Certified>),
    /// See [`Evidence`].
    Evidence(Box<Evidence>),
    /// See [`Fetch`].
    Fetch(Fetch),
    /// A part of a snapshot, after its offset. One below [`PART_BYTES`] is the last.
    Part(u32, Bytes),
}

/// The bytes are not a message, or it exceeds a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the message is malformed or too large")]
pub struct Malformed;

impl Message {
    /// Encodes the message.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let message = (bytes.len() <= MESSAGE_BYTES_MAX).then(|| decode(bytes));
        message.flatten().filter(Message::is_valid).ok_or(Malformed)
    }

    fn is_valid(&self) -> bool {
        match self {
            Message::Hello(hello) => {
                hello.key.is_key() && hello.signature.is_signature() && are_keys(&hello.keys)
            }
            Message::Status(status) => status.links.len() <= SEATS_MAX,
            Message::Change(_, change) => change.is_valid(),
            Message::Propose(proposal) => proposal.is_valid(),
            Message::Votes(votes) => {
                let step = |signed: &Signed| (signed.statement.height, signed.statement.round);
                (1..=4 * SEATS_MAX).contains(&votes.len())
                    && votes.iter().all(|vote| {
                        matches!(vote.statement.kind, Kind::PreVote | Kind::Vote)
                            && vote.signature.is_signature()
                            && vote.statement.round <= ROUND_MAX
                            && step(vote) == step(&votes[0])
                    })
            }
            Message::Lock(certified) | Message::Commit(certified) => certified.is_valid(),
            Message::Evidence(evidence) => evidence.is_valid(),
            Message::Fetch(_) => true,
            Message::Part(_, bytes) => bytes.len() <= PART_BYTES,
        }
    }
}

/// Encodes a value in postcard.
pub fn encode(value: &impl Serialize) -> Bytes {
    let bytes = postcard::to_vec(value);
    bytes.expect("postcard can encode every message").into()
}

/// Decodes a value in postcard. Bytes after it are ignored, so that a later release can add fields.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

/// Returns whether these can be the keys of a seat.
fn are_keys(keys: &[Octets]) -> bool {
    (1..=SEAT_KEYS_MAX).contains(&keys.len()) && keys.iter().all(Octets::is_key)
}

/// Appends the length of `bytes` as u32, and then the bytes.
fn put_sized(buffer: &mut Vec<u8>, bytes: &[u8]) {
    buffer.extend((bytes.len() as u32).to_be_bytes());
    buffer.extend(bytes);
}
