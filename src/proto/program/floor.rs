//! The floor: a summary of collected tombstones, which still keeps their definitions from
//! returning.
//!
//! An entry is *covered* if it is no newer than the floor, its name is in the floor's Bloom filter,
//! and it is not one of the entries that the collecting board kept. Every version that a collected
//! tombstone had replaced is covered for good. The filter spares the old definitions of a ring that
//! merges later: it errs for under 1 in 1,000 names after 1,000 collected ones.
//!
//! Each board that has collected has one floor, which is an entry in a namespace of its own. So
//! every release stores and replicates it, in the same write as the entries that it replaces.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::version::Stamp;
use roundel_wire::peer::program::WireSlot;

/// The namespace of floors. The name of each is the id of its board.
pub(super) const SHELF: u8 = 4;
const FILTER_BYTES: usize = 4_096;

/// The tombstones that one board has collected.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Floor {
    /// The timestamp of the newest.
    pub(super) stamp: Stamp,
    filter: Vec<u8>,
    /// The timestamps of the kept entries that would be covered, by the hash of their slot.
    kept: BTreeMap<u64, Stamp>,
}

impl Floor {
    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }

    pub(super) fn encode(&self) -> Bytes {
        let bytes = postcard::to_allocvec(self);
        bytes.expect("postcard can encode numbers").into()
    }

    /// Adds a tombstone.
    pub(super) fn add(&mut self, slot: &WireSlot, stamp: Stamp) {
        self.stamp = self.stamp.max(stamp);
        self.filter.resize(FILTER_BYTES, 0);
        for (index, mask) in bits(hash(slot)) {
            self.filter[index] |= mask;
        }
    }

    /// Exempts exactly these entries, and later versions of them.
    pub(super) fn keep<'a>(&mut self, entries: impl Iterator<Item = (&'a WireSlot, Stamp)>) {
        self.kept.clear();
        let covered = entries.filter(|(slot, stamp)| self.covers(slot, *stamp));
        self.kept = covered.map(|(slot, stamp)| (hash(slot), stamp)).collect();
    }

    pub(super) fn covers(&self, slot: &WireSlot, stamp: Stamp) -> bool {
        if stamp > self.stamp || slot.shelf == SHELF {
            return false;
        }
        let hash = hash(slot);
        let is_set = |(at, mask): (usize, u8)| self.filter.get(at).is_some_and(|it| it & mask != 0);
        bits(hash).into_iter().all(is_set) && self.kept.get(&hash).is_none_or(|it| stamp < *it)
    }
}

fn hash(slot: &WireSlot) -> u64 {
    let digest = Id::of(&[&[slot.shelf], slot.name.as_bytes()].concat());
    u64::from_be_bytes(*digest.as_bytes().first_chunk().expect("it has 32 bytes"))
}

/// Returns the index and the mask of each of a name's bits in the filter.
fn bits(hash: u64) -> [(usize, u8); 3] {
    let positions = [0, 16, 32].map(|shift| usize::from((hash >> shift) as u16));
    positions.map(|it| (it / 8 % FILTER_BYTES, 1 << (it % 8)))
}
