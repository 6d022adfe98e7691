//! The hello of a board, and the steps by which a newcomer proves a one-time code.

use serde::{Deserialize, Serialize};

use super::Knowledge;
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
    /// The name of its cluster; a link between two names is closed.
    pub cluster_name: Name,
    /// The cluster it belongs to, if any.
    pub cluster: Option<Cluster>,
    /// Milliseconds that it has been in a ring since its start; 0: it was in none. Of two boards
    /// with clones of one card, the higher number stays.
    pub established_ms: u64,
    /// The highest stamp that it has drawn or seen. The receiver stamps above it: after a power cut
    /// it may have forgotten its own stamps, and its clock may not be set.
    pub high_water: Stamp,
    /// Its wall clock, for boards that have none: milliseconds since 1970.
    pub wall_ms: u64,
    /// What it knows of its roster; 0 without one.
    pub knowledge: Knowledge,
    /// Its log was damaged, so that its store is out of date. It is in no ring until that is
    /// settled.
    pub doubtful: bool,
    /// Names of the cluster keys it accepts, the one it signs with first; at most three.
    pub kids: Vec<[u8; 8]>,
    /// Its X25519 share, new at each start. Others seal keys for it with this.
    pub share: [u8; 32],
    /// How it treats boards that hold none of its keys.
    pub door: Door,
    /// Its address, name, boot, renewal and life.
    pub contact: Contact,
}

/// How a board treats another that shares no key with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Door {
    /// Its owner has confirmed its key. It takes no other key, and gives its own only to boards
    /// that a member let in.
    Shut,
    /// Its pairing window is over, and it belongs to a ring of several.
    Closed,
    /// It is alone and takes the key of a ring that lets it in.
    Asks,
    /// Its pairing window is open. Two such boards agree on one key.
    Window,
    /// It is alone, and a person entered a one-time code there. It takes the key of the board that
    /// made the code.
    Code,
}

/// A step of the proof of a one-time code, as `security/spake2` makes and reads it. The newcomer
/// sends first, its share and then its tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodeStep {
    /// The sender's share.
    Share([u8; 32]),
    /// Proves that the sender has the code.
    Tag([u8; 32]),
    /// The member does not let the newcomer in. This step carries no proof.
    Refused {
        /// Attempts that the code has left; 0: it is used up, or there is none.
        left: u8,
    },
}
