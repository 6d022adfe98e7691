//! The lineage of a cluster key: which board generated it, and which keys it replaced.
//!
//! A revoked board still has its old key and can generate new keys with any epoch. A board that was
//! offline during the revocation accepts them and brings them back to the ring. A board that knows
//! of a revocation therefore accepts a key from another member only
//!
//! - over a link that is authenticated with a valid key, or
//! - if the sender's ring held this board's key before, as a digest of that key proves, or
//! - if a member that is not revoked generated it, as that member's signature proves.
//!
//! Such a board also gives its own key to a member that missed the rotation only if that member
//! belonged to the ring before the revocation, or has held a valid key since. A board that was
//! offline may have admitted others with the key that the revoked board holds. The same holds after
//! a confirmation, because a board that was offline may have paired with others.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_security::identity::{self, Signer};
use roundel_security::key::{ClusterKey, Kid};

/// The number of replaced keys whose digests are remembered. A board that missed more rotations
/// must be given the key manually.
const PAST_MAX: usize = 32;
/// The limit on known boards; larger than any ring.
const KNOWN_MAX: usize = 2 * limit::ROSTER_MAX;

/// A board's signed statement that it generated a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySignature {
    /// The key id.
    pub kid: [u8; 8],
    /// The board's public key.
    pub public_key: Vec<u8>,
    /// The board's signature over the key's epoch and a value derived from the key.
    pub signature: Vec<u8>,
}

/// A board's knowledge of where its keys come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The signatures of the boards that generated the keys, where known.
    pub drawn: Vec<KeySignature>,
    /// Digests of the earlier keys, oldest first.
    pub past: Vec<[u8; 32]>,
    /// Set after a confirmation or a revocation: the members at that time, and the boards that have
    /// proved a valid key since.
    pub known: Option<BTreeSet<Id>>,
}

impl Lineage {
    /// Signs a key that this board generated or vouches for.
    pub fn sign(&mut self, key: &ClusterKey, signer: &dyn Signer) {
        let drawn = KeySignature {
            kid: key.kid().0,
            public_key: signer.public_key().to_vec(),
            signature: signer.sign(&statement(key)),
        };
        self.drawn.retain(|it| it.kid != drawn.kid);
        self.drawn.push(drawn);
    }

    /// Returns the board that generated the key, if its signature is valid.
    pub fn creator(&self, key: &ClusterKey) -> Option<Id> {
        let drawn = self.signature_of(key)?;
        identity::verify(&drawn.public_key, &statement(key), &drawn.signature)
            .then(|| Id::of(&drawn.public_key))
    }

    fn signature_of(&self, key: &ClusterKey) -> Option<&KeySignature> {
        self.drawn.iter().find(|it| it.kid == key.kid().0)
    }

    /// Returns whether the ring held this key before.
    pub fn replaced(&self, key: &ClusterKey) -> bool {
        self.past.contains(&digest(key))
    }

    /// Returns whether the lineage is complete, and the ring has never held this key.
    pub(super) fn rules_out(&self, key: &ClusterKey) -> bool {
        !self.drawn.is_empty() && self.past.len() < PAST_MAX && !self.replaced(key)
    }

    /// Records that this board no longer signs with the key.
    pub fn note_replaced(&mut self, key: &ClusterKey) {
        self.add_digests(&[digest(key)]);
    }

    /// Records that this board signs with a replaced key again.
    pub(super) fn note_restored(&mut self, key: &ClusterKey) {
        let restored = digest(key);
        self.past.retain(|it| *it != restored);
    }

    /// Returns the lineage to send to another board together with the key.
    pub fn for_offer(&self, key: &ClusterKey) -> Lineage {
        Lineage {
            drawn: self.signature_of(key).cloned().into_iter().collect(),
            past: self.past.clone(),
            known: self.known.clone(),
        }
    }

    /// Records that a board has proved a valid key. Returns whether the board was added.
    pub fn note_known(&mut self, board: &Id) -> bool {
        let known = self.known.as_mut();
        let known = known.filter(|known| known.len() < KNOWN_MAX);
        known.is_some_and(|known| known.insert(*board))
    }

    /// Merges the known boards of a trusted peer. With `missed_revocation`, the peer's list
    /// replaces this board's.
    pub fn merge_known(&mut self, theirs: &Lineage, missed_revocation: bool) {
        match (&mut self.known, &theirs.known) {
            (Some(known), Some(theirs)) if !missed_revocation => {
                known.extend(theirs.iter().take(KNOWN_MAX.saturating_sub(known.len())));
            }
            (known, theirs) if missed_revocation || known.is_none() => known.clone_from(theirs),
            _ => {}
        }
    }

    /// Records an adopted key, with the lineage that its sender supplied.
    pub fn take(&mut self, key: &ClusterKey, theirs: &Lineage) {
        self.drawn.retain(|it| it.kid != key.kid().0);
        if theirs.creator(key).is_some() {
            self.drawn.extend(theirs.signature_of(key).cloned());
        }
        self.add_digests(&theirs.past);
    }

    fn add_digests(&mut self, digests: &[[u8; 32]]) {
        for digest in digests {
            if !self.past.contains(digest) {
                self.past.push(*digest);
            }
        }
        let surplus = self.past.len().saturating_sub(PAST_MAX);
        self.past.drain(..surplus);
    }

    /// Drops the signatures of all keys other than `keys`.
    pub fn keep<'a>(&mut self, keys: impl Iterator<Item = &'a ClusterKey>) {
        let kids: Vec<Kid> = keys.map(ClusterKey::kid).collect();
        self.drawn.retain(|it| kids.contains(&Kid(it.kid)));
    }
}

/// Returns the message that the creator of a key signs.
fn statement(key: &ClusterKey) -> Vec<u8> {
    let mark = key.derive(&[b"roundel drawn 1"]);
    [b"roundel drawn 1", &key.epoch().to_be_bytes()[..], &mark].concat()
}

/// Returns the digest of a replaced key, which identifies the key but cannot be used in its place.
fn digest(key: &ClusterKey) -> [u8; 32] {
    key.derive(&[b"roundel past 1"])
}
