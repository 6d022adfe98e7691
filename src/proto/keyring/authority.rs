//! The authority that a board loses when it leaves the control of whoever administered it.
//!
//! Anybody on the LAN can claim a board with a fresh SD card, and a stolen board can administer a
//! board that was offline when the theft was reported. Nothing that they granted may enter the
//! owner's ring. The owner's password, sessions, invitations and join codes therefore become void
//! when a board
//!
//! - takes the key of another ring, from a board of that ring or from a board it had paired with,
//! - is accepted by the other side of its ring, after a removal by hand,
//! - starts with a key file that differs from its stored key, or
//! - learns of a confirmation or a revocation that it missed.

use super::{Admission, Keys, Lineage, OfferSender};
use roundel_base::keys::Privacy;
use roundel_security::key::{ClusterKey, Kid};

impl Keys {
    /// Counts how often this board's authority has become void since the start.
    ///
    /// When it changes, the driver must end the owner's sessions at once, and delete the stored
    /// password before it writes the next keyring. A power cut then cannot leave the old password
    /// beside the new key.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns whether this key was replaced in order to exclude somebody who has it.
    pub fn is_compromised(&self, kid: &Kid) -> bool {
        let previous = self.keyring.previous.as_ref();
        self.previous_compromised && previous.is_some_and(|key| key.kid() == *kid)
    }

    /// Returns whether an offered key belongs to another ring than this board's.
    ///
    /// A board that this one had paired with counts as a member, and may pass on such a key. The
    /// key's signature then shows that no member generated it.
    pub(super) fn is_foreign(
        &self,
        key: &ClusterKey,
        lineage: &Lineage,
        sender: &OfferSender<'_>,
    ) -> bool {
        let is_from_member = || {
            lineage
                .creator(key)
                .is_some_and(|id| (sender.is_member)(&id))
        };
        sender.how != Admission::Member || !(self.confirmed || is_from_member())
    }

    /// Voids what was granted on this board. A private board stays private until its ring sends
    /// the ring's own value.
    pub(crate) fn void_authority(&mut self) {
        self.generation += 1;
        self.accepted.clear();
        self.refused.clear();
        self.codes.cancel_made();
        self.privacy.version = 0;
        self.is_dirty = true;
    }

    /// Returns whether this is the previous key, and an ordinary rotation has replaced it. A key
    /// file with the current key would undo the return at the next start.
    pub(crate) fn can_return_to(&self, kid: &Kid) -> bool {
        let keyring = &self.keyring;
        (keyring.previous.as_ref()).is_some_and(|it| it.kid() == *kid)
            && !self.previous_compromised
            && keyring.next.is_none()
            && self.key_file != Some(keyring.current.kid())
    }

    /// Undoes the last rotation if [`Keys::can_return_to`] allows it, so that the ring which has
    /// accepted this board keeps its key, and with it its tokens.
    pub(crate) fn return_to(&mut self, kid: &Kid) {
        let is_allowed = self.can_return_to(kid);
        if let Some(key) = self.keyring.previous.take_if(|_| is_allowed) {
            self.lineage.note_restored(&key);
            self.keyring.current = key;
            self.earlier.clear();
            self.is_dirty = true;
        }
    }

    /// Forgets the former ring, after this board has adopted the key of another.
    pub(super) fn leave_former_ring(&mut self, how: Admission, lineage: &Lineage) {
        self.void_authority();
        self.privacy = Privacy::default();
        self.keyring.next = None;
        self.revoking = false;
        self.previous_compromised = true;
        if how != Admission::Member {
            self.revoked.clear();
            self.lineage.known.clone_from(&lineage.known);
        }
        if how == Admission::Asked {
            // That key would let in the boards that this one had paired with.
            self.keyring.previous = None;
        }
    }
}
