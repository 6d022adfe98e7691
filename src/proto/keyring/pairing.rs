//! Decides whether a ring pairs: whether boards of its cluster name join it by themselves.
//!
//! A ring pairs while its cluster key is a *pairing key*, which ends in a fixed marker. The state
//! therefore has no timer and no file of its own. It survives reboots, reaches every member with
//! the key, and ends when a confirmation or a revocation replaces the key. Keys of earlier releases
//! have no marker, so an update never reopens a ring.
//!
//! A board that has an owner's data without a confirmed key does not pair either ([`Guard`]).

use std::time::Duration;

use super::Keys;
use roundel_base::access::Access;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::key::ClusterKey;

/// The last bytes of a pairing key, which leave it 192 random bits.
const MARKER: [u8; 8] = *b"pairing1";

/// The protection of a board whose cluster key is not confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Guard {
    /// The board has no owner.
    #[default]
    None,
    /// Its ring was confirmed without it. It goes on pairing, since that is how it asks to join.
    LeftBehind,
    /// The board has an owner, and neither pairs nor asks to join.
    Closed,
    /// The owner has asked another ring to accept the board.
    Asking,
}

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
        let is_guarded = matches!(self.guard, Guard::Closed | Guard::Asking);
        let is_closed = self.confirmed || !self.revoked.is_empty() || is_guarded;
        self.may_pair && self.has_pairing_key() && !is_closed
    }

    /// Returns whether the members of this ring pair, unless they are closed themselves.
    pub(crate) fn has_pairing_key(&self) -> bool {
        is_pairing_key(&self.keyring.current)
    }

    /// Returns the access mode.
    pub fn access(&self) -> Access {
        match (self.open, self.confirmed, self.guard) {
            (true, ..) => Access::Open,
            (_, true, _) => Access::Keyed,
            (_, _, Guard::None) => Access::Provisional,
            (_, _, Guard::LeftBehind | Guard::Closed | Guard::Asking) => Access::Closed,
        }
    }

    /// Returns whether this board is closed only until another ring accepts it.
    pub(crate) fn is_released(&self) -> bool {
        self.access() == Access::Closed && self.guard != Guard::Closed
    }

    /// Records that the ring was confirmed without this board.
    pub(crate) fn note_left_behind(&mut self) {
        if self.access() == Access::Provisional {
            (self.guard, self.is_dirty) = (Guard::LeftBehind, true);
        }
    }

    /// Records that the ring has an owner, although it is not confirmed.
    pub fn close(&mut self) {
        if self.access() == Access::Provisional {
            (self.guard, self.is_dirty) = (Guard::Closed, true);
        }
    }

    /// Admits no board by itself and asks to join no ring, until this is undone or the board stops.
    pub(crate) fn suspend_pairing(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
    }

    /// Returns [`limit::PAIRING_TIME`] while this board pairs, and zero otherwise.
    pub fn window_left(&self, _now: Time) -> Duration {
        limit::PAIRING_TIME * u32::from(self.is_pairing())
    }
}
