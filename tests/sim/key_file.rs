//! The keyring file on a simulated SD card, and what a power cut leaves of it.

use roundel_base::id::Id;
use roundel_proto::keyring::StoredKeyring;
use roundel_security::key::{ClusterKey, Kid};

use crate::rng::SimRng;

#[derive(Clone, Debug, Default)]
pub struct KeyFile {
    /// The keyring that a start reads, and the number of writes so far.
    pub stored: Option<StoredKeyring>,
    pub number: u64,
    /// The keyring that is sure to survive a power cut. It is older if the disk lied.
    durable: Option<StoredKeyring>,
    durable_number: u64,
    /// The `number` of the last keyring that the board acknowledged in a reply.
    pub acknowledged: u64,
}

impl KeyFile {
    pub fn write(&mut self, stored: StoredKeyring, lies: bool) {
        self.stored = Some(stored);
        self.number += 1;
        if !lies {
            self.durable.clone_from(&self.stored);
            self.durable_number = self.number;
        }
    }

    /// Simulates `roundel key import`.
    pub fn import(&mut self, key: Option<&ClusterKey>) {
        if let (Some(stored), Some(key)) = (self.stored.take(), key) {
            self.write(stored.imported(key.clone()), false);
        }
    }

    pub fn cut_power(&mut self, rng: &mut SimRng) {
        if self.number > self.durable_number && rng.coin() {
            self.stored.clone_from(&self.durable);
            self.number = self.durable_number;
        }
    }

    /// The file for a copy of the SD card, which is not bound by the original's acknowledgements.
    pub fn without_acks(mut self) -> KeyFile {
        self.acknowledged = 0;
        self
    }

    pub fn has(&self, kid: &Kid) -> bool {
        let stored = self.stored.as_ref();
        stored.is_some_and(|stored| stored.keyring.find(kid).is_some())
    }

    /// Whether `other` holds this file's current key.
    pub fn current_key_is_in(&self, other: &KeyFile) -> bool {
        let stored = self.stored.as_ref();
        stored.is_some_and(|stored| other.has(&stored.keyring.current.kid()))
    }

    pub fn has_revoked(&self, id: &Id) -> bool {
        let stored = self.stored.as_ref();
        stored.is_some_and(|stored| stored.revoked.contains(id))
    }
}
