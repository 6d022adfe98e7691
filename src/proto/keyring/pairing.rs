//! Decides whether a ring pairs: whether boards of its cluster name join it by themselves.
//!
//! A ring pairs while its cluster key is a *pairing key*, which ends in a fixed marker. The state
//! therefore has no timer and no file of its own. It survives reboots, reaches every member with
//! the key, and ends when a confirmation or a revocation replaces the key. Keys of earlier releases
//! have no marker, so an update never reopens a ring.

use std::time::Duration;

use super::Keys;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::key::ClusterKey;

/// The last bytes of a pairing key, which leave it 192 random bits.
const MARKER: [u8; 8] = *b"pairing1";

/// Creates a key from random bytes.
pub(super) fn new_key(epoch: u32, mut random: [u8; 32], pairs: bool) -> ClusterKey {
    if pairs {
        random[32 - MARKER.len()..].copy_from_slice(&MARKER);
    }
    ClusterKey::new(epoch, random)
}

fn is_pairing_key(key: &ClusterKey) -> bool {
    key.secret().ends_with(&MARKER)
}

impl Keys {
    /// Returns whether this board pairs. A revocation ends that too, because the revoked board
    /// could otherwise return with a new identity.
    pub(crate) fn is_pairing(&self) -> bool {
        let is_closed = self.confirmed || !self.revoked.is_empty();
        self.may_pair && is_pairing_key(&self.keyring.current) && !is_closed
    }

    /// Returns [`limit::PAIRING_TIME`] while this board pairs, and zero otherwise.
    pub fn window_left(&self, _now: Time) -> Duration {
        limit::PAIRING_TIME * u32::from(self.is_pairing())
    }
}
