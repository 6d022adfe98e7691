//! Imports the strong keys of rings that were merged into this one.
//!
//! Each voter of such a ring sends what it has stored, whenever it comes online. The state
//! therefore records which keys were imported, and the position of the log that they came from. A
//! later log may overwrite what an earlier one supplied. Writes that clients have made since then
//! win, and keys that they removed do not come back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::strong::request::{
    EpochPosition, LeaseBinding, MergeChunk, MergeConflict, Revision, Step,
};

use super::State;
use super::row_name::RowName;

/// The number of merged rings that are tracked. The voters of an evicted one can bring back removed
/// keys.
const RINGS_MAX: usize = 8;
/// The maximum number of conflicts that a result lists.
const CONFLICTS_MAX: usize = 64;

/// The import progress of a merged ring: for each key range, the latest log position imported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MergedRing {
    /// The revision at which the first chunk of the ring arrived.
    since: Revision,
    /// The ranges, each starting after its key.
    parts: BTreeMap<Option<Key>, EpochPosition>,
}

impl MergedRing {
    /// Returns the position imported for the keys that directly follow `key`.
    fn position_after(&self, key: Option<&Key>) -> EpochPosition {
        let parts = self.parts.range(..=key.cloned());
        parts
            .last()
            .map_or(EpochPosition::default(), |(_, end)| *end)
    }

    /// Returns the position imported for the range that contains `key`.
    fn position_of(&self, key: &Key) -> EpochPosition {
        let parts = self.parts.range(..Some(key.clone()));
        parts
            .last()
            .map_or(EpochPosition::default(), |(_, end)| *end)
    }

    /// The number of distinct ranges.
    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.parts.len()
    }

    /// Records that the chunk's key range was imported up to the chunk's log position.
    fn record(&mut self, chunk: &MergeChunk) {
        let (first, last) = (chunk.after.clone(), chunk.until.clone());
        if let Some(last) = last.clone() {
            let next = self.position_after(Some(&last));
            self.parts.insert(Some(last), next);
        }
        let here = self.position_after(first.as_ref());
        self.parts.insert(first.clone(), here);
        for (key, end) in self.parts.range_mut(first..) {
            if last.is_some() && *key >= last {
                break;
            }
            *end = chunk.end.max(*end);
        }
        let mut before = None;
        self.parts
            .retain(|_, end| before.replace(*end) != Some(*end));
    }
}

/// The import state of all merged rings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Merges {
    pub(super) rings: BTreeMap<ClusterId, MergedRing>,
    /// The keys that were processed, each with the revision of its import, or the default revision
    /// if this ring had its own value.
    pub(super) keys: BTreeMap<(ClusterId, Key), Revision>,
}

impl State {
    /// Imports a chunk of a merged ring's keys, and returns the keys for which this ring has
    /// different values. Returns `None` and imports nothing if the chunk does not fit.
    pub fn inherit(&mut self, chunk: MergeChunk) -> Option<Vec<MergeConflict>> {
        let ring = chunk.ring;
        let merged = self.merges.rings.get(&ring).cloned().unwrap_or_default();
        let first = chunk.after.clone();
        let is_within = |key: &Key| {
            Some(key) > first.as_ref() && chunk.until.as_ref().is_none_or(|until| key <= until)
        };
        let mut values: BTreeMap<Key, Option<Value>> = BTreeMap::new();
        // A key that an earlier log had and this one lacks was removed in the merged ring.
        let known = self.merges.keys.keys().filter(|(of, _)| *of == ring);
        values.extend(known.map(|(_, key)| (key.clone(), None)));
        let items = chunk.items.iter().cloned();
        values.extend(items.map(|(key, value)| (key, Some(value))));
        values.retain(|key, _| is_within(key) && merged.position_of(key) < chunk.end);
        let free = values
            .iter()
            .filter(|(key, _)| self.is_untouched(ring, (*key).clone()));
        let steps = free.map(|(key, value)| match value {
            Some(value) => Step::Put(key.clone(), value.clone(), LeaseBinding::Free),
            None => Step::Remove(key.clone()),
        });
        let steps: Vec<Step> = steps.collect();
        if !self.has_room(&steps) {
            return None;
        }
        self.track_ring(ring);
        let mut conflicts = Vec::new();
        for (key, value) in values {
            conflicts.extend(self.inherit_key(ring, key, value));
        }
        if let Some(merged) = self.merges.rings.get_mut(&ring) {
            merged.record(&chunk);
        }
        self.unsaved.mark_changed(RowName::MergedRing(ring));
        conflicts.truncate(CONFLICTS_MAX);
        Some(conflicts)
    }

    /// Whether no client of this ring has written or removed the key, apart from the import.
    fn is_untouched(&self, ring: ClusterId, key: Key) -> bool {
        let now = self.version(&key);
        match self.merges.keys.get(&(ring, key)) {
            // The key is unchanged since its import.
            Some(imported) => now == Some(*imported),
            None => now.is_none(),
        }
    }

    fn inherit_key(
        &mut self,
        ring: ClusterId,
        key: Key,
        value: Option<Value>,
    ) -> Option<MergeConflict> {
        let name = (ring, key.clone());
        let is_untouched = self.is_untouched(ring, key.clone());
        self.unsaved
            .mark_changed(RowName::MergedKey(ring, key.clone()));
        let Some(value) = value else {
            if is_untouched {
                self.remove(&key);
                // An even later log may have the key again.
                self.merges.keys.remove(&name);
            }
            return None;
        };
        if is_untouched {
            self.run_step(Step::Put(key, value, LeaseBinding::Free));
            self.merges.keys.insert(name, self.revision);
            return None;
        }
        let is_same = self.get(&key).is_some_and(|(now, _)| *now == value);
        let now = self.version(&key).map(|at| (at, is_same));
        let is_known = self.merges.keys.contains_key(&name);
        self.merges.keys.entry(name).or_default();
        let other = now.filter(|(_, is_same)| !is_known && !is_same);
        other.map(|(kept, _)| MergeConflict { key, kept })
    }

    /// Starts tracking a ring. If there are too many, the oldest is evicted.
    fn track_ring(&mut self, ring: ClusterId) {
        let rings = &mut self.merges.rings;
        if rings.contains_key(&ring) {
            return;
        }
        let oldest = rings.iter().min_by_key(|(_, merged)| merged.since);
        let oldest = oldest
            .map(|(ring, _)| *ring)
            .filter(|_| rings.len() >= RINGS_MAX);
        if let Some(oldest) = oldest {
            rings.remove(&oldest);
            self.unsaved.mark_removed(RowName::MergedRing(oldest));
            let unsaved = &mut self.unsaved;
            self.merges.keys.retain(|(ring, key), _| {
                let is_evicted = *ring == oldest;
                if is_evicted {
                    unsaved.mark_removed(RowName::MergedKey(*ring, key.clone()));
                }
                !is_evicted
            });
        }
        let merged = MergedRing {
            since: self.revision,
            ..MergedRing::default()
        };
        self.merges.rings.insert(ring, merged);
    }
}
