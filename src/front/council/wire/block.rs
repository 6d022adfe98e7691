//! Changes, the blocks that decide them, and the entries that result.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::site::SiteName;

use super::{Certificate, Kind, Octets, Seat, Statement};
use super::{VALUE_BYTES_MAX, are_keys, encode, put_sized};

/// A key of the council with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The site that holds the key.
    pub by: SiteName,
    /// The height of the last change.
    pub version: u64,
    /// The site has put the value as JSON. A site that lies may have put invalid JSON.
    pub is_json: bool,
    /// The value.
    #[serde(rename = "value_base64")]
    pub value: Octets,
}

impl Entry {
    /// Returns the entry's hash in the Merkle tree (RFC 6962 §2.1).
    pub fn leaf(&self) -> Id {
        let mut bytes = vec![0, 0];
        put_sized(&mut bytes, self.key.as_bytes());
        put_sized(&mut bytes, self.by.as_str().as_bytes());
        bytes.extend(self.version.to_be_bytes());
        bytes.push(self.is_json.into());
        put_sized(&mut bytes, &self.value);
        Id::of(&bytes)
    }
}

/// The subject of a motion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// Adds a seat, or gives an existing one these keys.
    Admit(Seat),
    /// Removes a seat.
    Dismiss(SiteName),
}

/// The effect that a site requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Changes nothing. Once it is decided, the site has seen all earlier decisions.
    Nothing,
    /// Puts or removes a key.
    Write {
        /// The key.
        key: String,
        /// Whether the new value is JSON, and its bytes; `None` removes the key.
        value: Option<(bool, Octets)>,
        /// The version that the key must have; 0 if it must not exist.
        expect: Option<u64>,
    },
    /// Opens a motion, or agrees to an open one with the same subject.
    Move(Subject),
    /// Agrees to the motion with this number.
    Agree(u64),
    /// Replaces the keys of the site's own seat.
    SetKeys(Vec<Octets>),
    /// Removes the site's own seat.
    Leave,
}

impl Action {
    /// Returns whether the action is within the limits.
    pub fn is_valid(&self) -> bool {
        match self {
            Action::Write { key, value, .. } => {
                Key::new(key).is_ok()
                    && value
                        .iter()
                        .all(|(_, bytes)| bytes.len() <= VALUE_BYTES_MAX)
            }
            Action::Move(Subject::Admit(Seat { keys, .. })) | Action::SetKeys(keys) => {
                are_keys(keys)
            }
            Action::Nothing | Action::Move(_) | Action::Agree(_) | Action::Leave => true,
        }
    }
}

/// A request of a site to the council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The site.
    pub site: SiteName,
    /// The height of the site's previous change, or of its admission. So a change runs once.
    pub serial: u64,
    /// A random number, by which the site recognises the outcome.
    pub ticket: u64,
    /// The requested effect.
    pub action: Action,
}

impl Change {
    /// Returns the hash that a block's header has of its change.
    pub fn hash(&self) -> Id {
        Id::of(&encode(self))
    }

    /// Returns the statement that the site signs.
    pub fn statement(&self) -> Statement {
        Statement {
            kind: Kind::Change,
            height: self.serial,
            round: 0,
            hash: self.hash(),
        }
    }
}

/// A change with the signature of its site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedChange {
    /// The change.
    pub change: Change,
    /// The signature of [`Change::statement`].
    pub signature: Octets,
}

impl SignedChange {
    pub(super) fn is_valid(&self) -> bool {
        self.change.action.is_valid() && self.signature.is_signature()
    }
}

/// The part of a block that votes and proofs refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The number of the decision, from 1.
    pub height: u64,
    /// The hash of the charter whose seats vote for the block.
    pub charter: Id,
    /// The hash of the charter of the next height.
    pub next_charter: Id,
    /// The hash of the change.
    pub change: Id,
    /// The root of the Merkle tree of the state after the change.
    pub root: Id,
}

impl Header {
    /// Returns the block's hash.
    pub fn hash(&self) -> Id {
        let mut bytes = self.height.to_be_bytes().to_vec();
        for hash in [self.charter, self.next_charter, self.change, self.root] {
            bytes.extend(hash.as_bytes());
        }
        Id::of(&bytes)
    }
}

/// One change, and the state that results from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    /// The header.
    pub header: Header,
    /// The change whose hash the header has.
    pub change: SignedChange,
}

impl Block {
    pub(super) fn is_valid(&self) -> bool {
        self.change.is_valid() && self.header.change == self.change.change.hash()
    }
}

/// A block with the prevotes or the votes of a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certified {
    /// The block.
    pub block: Block,
    /// The signatures.
    pub certificate: Certificate,
}

impl Certified {
    /// Returns whether all parts are within their limits, and the header matches the change.
    pub fn is_valid(&self) -> bool {
        self.block.is_valid() && self.certificate.is_valid()
    }
}
