//! The keyring's file on a simulated card, and what a power cut leaves of it.

use roundel_base::id::Id;
use roundel_proto::keyring::Kept;
use roundel_security::key::{ClusterKey, Kid};

use crate::dice::Dice;

/// The keyring's file on a card.
#[derive(Clone, Debug, Default)]
pub struct KeyFile {
    /// What a start reads, and how many were written before it.
    pub kept: Option<Kept>,
    pub number: u64,
    /// What a power cut leaves: older where the medium lied.
    durable: Option<Kept>,
    durable_number: u64,
    /// Somebody was told what this one holds.
    pub promised: u64,
}

impl KeyFile {
    pub fn write(&mut self, kept: Kept, lies: bool) {
        self.kept = Some(kept);
        self.number += 1;
        if !lies {
            self.durable.clone_from(&self.kept);
            self.durable_number = self.number;
        }
    }

    /// `roundel key import`.
    pub fn import(&mut self, key: Option<&ClusterKey>) {
        if let (Some(kept), Some(key)) = (self.kept.take(), key) {
            self.write(kept.imported(key.clone()), false);
        }
    }

    pub fn cut_power(&mut self, dice: &mut Dice) {
        if self.number > self.durable_number && dice.coin() {
            self.kept.clone_from(&self.durable);
            self.number = self.durable_number;
        }
    }

    /// A copy of the card lives on elsewhere: what was promised here binds nobody there.
    pub fn unbound(mut self) -> KeyFile {
        self.promised = 0;
        self
    }

    pub fn has(&self, kid: &Kid) -> bool {
        let kept = self.kept.as_ref();
        kept.is_some_and(|kept| kept.keyring.find(kid).is_some())
    }

    /// Its current key is one that the other holds.
    pub fn signs_as_one_of(&self, other: &KeyFile) -> bool {
        let kept = self.kept.as_ref();
        kept.is_some_and(|kept| other.has(&kept.keyring.current.kid()))
    }

    pub fn has_revoked(&self, id: &Id) -> bool {
        let kept = self.kept.as_ref();
        kept.is_some_and(|kept| kept.revoked.contains(id))
    }
}
