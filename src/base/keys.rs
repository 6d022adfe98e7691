//! Public information about a ring's cluster keys: ids and status, never the key material.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::access::Access;
use super::endpoint::{Name, SocketAddr};
use super::id::Id;

/// Identifies a cluster key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyName {
    /// The key id: 16 hex digits, unique to this key.
    pub kid: String,
    /// The sequence number of the key within its cluster.
    pub epoch: u32,
}

/// A board that requests to join and has no cluster key of this ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequestView {
    /// The board's id.
    pub id: Id,
    /// The name that the board reports.
    pub name: Name,
    /// The board's address.
    pub endpoint: SocketAddr,
    /// The time since its last request.
    pub ago: Duration,
    /// Set if a removal by hand has separated it from this ring: the names of the S3 keys, tokens
    /// and webhooks that its acceptance ends.
    pub stops: Option<Vec<String>>,
}

/// The status of a one-time code that this board generated, without the code itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodeView {
    /// The time until the code expires.
    pub left: Duration,
    /// The remaining attempts; 0 if the code is used up.
    pub attempts: u8,
}

/// A six-digit fingerprint. All boards of a ring show the same one unless there is a man in the
/// middle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digits(u32);

impl Digits {
    /// The first eight bytes of a hash, big-endian, modulo a million.
    pub fn of(hash: &[u8; 32]) -> Self {
        let first = hash
            .first_chunk()
            .expect("a hash has more than eight bytes");
        Digits((u64::from_be_bytes(*first) % 1_000_000) as u32)
    }

    /// Parses six digits, ignoring whitespace. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let digits: String = text.split_whitespace().collect();
        let six = digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_digit());
        six.then(|| digits.parse().ok().map(Digits)).flatten()
    }

    /// Formats the digits without a space, for programs: `123456`.
    pub fn plain(self) -> String {
        format!("{:06}", self.0)
    }
}

/// Formats the digits for people: `123 456`.
impl fmt::Display for Digits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:03} {:03}", self.0 / 1_000, self.0 % 1_000)
    }
}

/// The status of a ring's fingerprint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fingerprint {
    /// No fingerprint is needed: the owner supplied or confirmed the key, the ring is open, or it
    /// has one board.
    Unneeded,
    /// No fingerprint is available, for this reason.
    Unavailable(&'static str),
    /// Waiting for the boards with these names. If the list is empty, the fingerprint is about to
    /// be computed.
    Waiting(Vec<String>),
    /// Every board shows these digits.
    Complete(Digits),
}

impl Fingerprint {
    /// The digits, if there are any.
    pub fn digits(&self) -> Option<Digits> {
        match self {
            Fingerprint::Complete(digits) => Some(*digits),
            _ => None,
        }
    }

    /// Explains why a fingerprint that is needed is missing.
    pub fn note(&self) -> Option<String> {
        match self {
            Fingerprint::Unneeded | Fingerprint::Complete(_) => None,
            Fingerprint::Unavailable(reason) => Some(format!("unavailable {reason}")),
            Fingerprint::Waiting(boards) if boards.is_empty() => Some("being computed".to_owned()),
            Fingerprint::Waiting(boards) => Some(format!("waiting for {}", boards.join(", "))),
        }
    }
}

/// The ring-wide setting "private". Of two values the greater one wins: the higher version, and
/// for equal versions the one that is on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Privacy {
    /// Increases with each change.
    pub version: u64,
    /// The ring serves only authenticated clients, and only over TLS or loopback.
    pub is_on: bool,
}

/// The status of a board's cluster keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyView {
    /// The access mode of the ring.
    pub access: Access,
    /// The ring is private.
    pub is_private: bool,
    /// The key that is used for signing.
    pub current: KeyName,
    /// The key before the current one, while it is still accepted.
    pub previous: Option<KeyName>,
    /// The key that will replace the current one.
    pub next: Option<KeyName>,
    /// Not zero while new boards join by themselves.
    pub window: Duration,
    /// The number of boards in the ring, including this one.
    pub members: usize,
    /// The fingerprint that all members show.
    pub fingerprint: Fingerprint,
    /// Boards that request to join.
    pub asking: Vec<JoinRequestView>,
    /// Boards that still request to join, although the owner has refused them.
    pub refused: Vec<JoinRequestView>,
    /// The one-time code that this board generated, while it is valid or known to be used up.
    pub code: Option<CodeView>,
    /// Boards that are never admitted again.
    pub revoked: Vec<Id>,
    /// Boards that have not yet acknowledged the next key, or a change of [`Privacy`].
    pub waiting: Vec<Id>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_round_trip() {
        let mut hash = [0; 32];
        for number in [0u64, 7, 999_999, 1_000_000, 12_345_678, u64::MAX] {
            hash[..8].copy_from_slice(&number.to_be_bytes());
            let digits = Digits::of(&hash);
            assert_eq!(Digits::parse(&digits.to_string()), Some(digits));
            assert_eq!(Digits::parse(&digits.plain()), Some(digits));
            assert_eq!(digits.plain().len(), 6);
        }
        hash[..8].copy_from_slice(&12_345_678u64.to_be_bytes());
        assert_eq!(Digits::of(&hash).to_string(), "345 678");
        for other in ["", "12345", "1234567", "12 34 5a", "+12345", "１２３４５６"] {
            assert_eq!(Digits::parse(other), None, "{other}");
        }
    }
}
