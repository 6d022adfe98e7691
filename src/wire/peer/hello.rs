//! The hello that opens a link, and the steps by which a new board proves a one-time code.

use serde::{Deserialize, Serialize};

use super::RosterDigest;
use roundel_base::endpoint::Name;
use roundel_base::member::{Cluster, Contact};
use roundel_base::version::Stamp;

/// The first message of each side of a link. A signature over both hellos follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The set of protocols that the board speaks, lowest first. Numbers from 128 on name features
    /// of its hardware (`proto/session`).
    pub versions: Vec<u8>,
    /// Fresh for each link.
    pub nonce: [u8; 32],
    /// DER SubjectPublicKeyInfo; its SHA-256 is the id.
    pub public_key: Vec<u8>,
    /// The sender's cluster name. A link between different names is closed.
    pub cluster_name: Name,
    /// The cluster that the sender belongs to, if any.
    pub cluster: Option<Cluster>,
    /// Of two boards with cloned SD cards, the one with the higher number keeps the identity
    /// (`proto/board/trust/identity`).
    pub established_ms: u64,
    /// The highest timestamp that the sender has issued or seen. The receiver issues only higher
    /// ones, because after a power cut it may have lost its own timestamps and its clock may not be
    /// set.
    pub high_water: Stamp,
    /// The sender's wall clock in milliseconds since 1970, for boards that have none.
    pub wall_ms: u64,
    /// The digest of the sender's roster; 0 if it has none.
    pub knowledge: RosterDigest,
    /// The sender is quarantined: its log was damaged, so its store is stale. It is in no ring
    /// until that is resolved.
    pub doubtful: bool,
    /// The ids of the cluster keys that the sender accepts, its signing key first; at most three.
    pub kids: Vec<[u8; 8]>,
    /// The sender's X25519 share, new at each start. Other boards use it to encrypt keys for the
    /// sender.
    pub share: [u8; 32],
    /// The sender's pairing state: how it treats boards that hold none of its keys.
    pub door: PairingState,
    /// The sender's address, name, boot count, renewal and incarnation id.
    pub contact: Contact,
}

/// How a board treats another that shares no key with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PairingState {
    /// The owner has confirmed the key. The board accepts no other key, and gives its own only to
    /// boards that a member admitted.
    Shut,
    /// The ring is unconfirmed, but does not pair, and has several boards.
    Closed,
    /// The board is alone and accepts the key of a ring that admits it.
    Asks,
    /// The board pairs. Two such boards agree on one key.
    Window,
    /// The board is alone, and a person entered a one-time code on it. It accepts the key of the
    /// board that generated the code.
    Code,
}

/// A step of the proof of a one-time code (`security/spake2`). The new board sends first: its share
/// and then its tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodeStep {
    /// The sender's share.
    Share([u8; 32]),
    /// Proves that the sender has the code.
    Tag([u8; 32]),
    /// The member does not admit the new board. This step carries no proof.
    Refused {
        /// The remaining attempts for the code; 0 if it is used up or there is none.
        left: u8,
    },
}
