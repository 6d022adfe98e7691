//! Messages for computing the common fingerprint of automatically paired boards
//! (`proto/fingerprint`).

use serde::{Deserialize, Serialize};

/// A board's random contribution to the fingerprint, secret until all commitments have arrived.
pub type Mark = [u8; 16];

/// Payload of frame type 0x1d, a datagram between members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// Digest of the ids of the members that the sender counts.
    pub set: [u8; 32],
    /// The id of their cluster key.
    pub kid: [u8; 8],
    /// The number of the attempt for this set and key, from 0.
    pub round: u32,
    /// The commitment to the sender's nonce.
    pub commitment: [u8; 32],
    /// The nonce, once it is revealed.
    pub mark: Option<Mark>,
    /// The hash over all nonces, once they have all arrived.
    pub outcome: Option<[u8; 32]>,
    /// Requests the receiver's own note in reply.
    pub want: bool,
}
