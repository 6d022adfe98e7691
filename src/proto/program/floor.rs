//! A floor: the summary of some collected tombstones, which still keeps their definitions from
//! returning.
//!
//! An entry is *covered* if it is no newer than the floor, and the floor has the hash of its name.
//! A board drops covered entries, so a removed definition cannot return. The hashes protect the
//! old definitions of a board or a ring that arrives later. They take 4 bytes for each name, and
//! match another one by mistake once in 400,000 times after 10,000 names.
//!
//! A floor never changes. It is an entry in a namespace of its own, so every release stores and
//! replicates it, in the same write that drops the tombstones.
//!
//! Floors count towards the program's 512 KiB, which is enough for about 100,000 names. A filter of
//! a fixed size would fill up, and then delete the older scripts of a ring that merges later.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::version::Stamp;
use roundel_wire::peer::program::WireSlot;

/// The namespace of floors. The name of each is the hash of its bytes.
pub(super) const SHELF: u8 = 4;

/// The tombstones of one collection.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Floor {
    /// The timestamp of the newest.
    pub(super) stamp: Stamp,
    names: BTreeSet<[u8; 4]>,
}

impl Floor {
    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }

    pub(super) fn encode(&self) -> Bytes {
        let bytes = postcard::to_vec(self);
        bytes.expect("postcard can encode numbers").into()
    }

    /// Adds a tombstone.
    pub(super) fn add(&mut self, slot: &WireSlot, stamp: Stamp) {
        self.stamp = self.stamp.max(stamp);
        self.names.insert(hash(slot));
    }

    /// Leaves out any tombstone whose hash is that of a definition which stays.
    pub(super) fn spare(&mut self, slot: &WireSlot) {
        self.names.remove(&hash(slot));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub(super) fn covers(&self, slot: &WireSlot, stamp: Stamp) -> bool {
        stamp <= self.stamp && slot.shelf != SHELF && self.names.contains(&hash(slot))
    }
}

fn hash(slot: &WireSlot) -> [u8; 4] {
    let digest = Id::of(&[&[slot.shelf], slot.name.as_bytes()].concat());
    *digest.as_bytes().first_chunk().expect("it has 32 bytes")
}
