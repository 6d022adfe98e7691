//! The persistent form of the strong keys: rows of plain bytes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::strong::request::{Answer, Revision};

use super::result_cache::Caller;
use super::{Item, Lease, State};

/// The name of a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum RowName {
    Item(Key),
    Lease(Revision),
    Caller(Id),
    Answer(Id, u64),
    Adopted,
    MergedRing(ClusterId),
    MergedKey(ClusterId, Key),
    Ordinary(Key),
}

/// The rows that differ from the stored ones, each with whether storage may have a row of that
/// name. A row that was created and removed since the last write costs no write.
#[derive(Clone, Debug, Default)]
pub(super) struct DirtyRows(BTreeMap<RowName, bool>);

impl DirtyRows {
    /// Marks a new row. Unless it is already marked, storage has no row of that name.
    pub(super) fn mark_created(&mut self, name: RowName) {
        self.0.entry(name).or_insert(false);
    }

    pub(super) fn mark_changed(&mut self, name: RowName) {
        self.0.insert(name, true);
    }

    pub(super) fn mark_removed(&mut self, name: RowName) {
        match self.0.entry(name) {
            Entry::Occupied(entry) if !entry.get() => _ = entry.remove(),
            entry => _ = entry.or_insert(true),
        }
    }
}

/// A row's name and its new contents; `None` if the row was removed.
pub type Row = (Bytes, Option<Bytes>);

/// The rows are damaged, or were not written by this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored state of the strong keys is damaged")]
pub struct Damaged;

/// Encodes a row or its name. This cannot fail, since only our own types are encoded.
fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_allocvec(value)
        .map(Bytes::from)
        .expect("a row can be serialized")
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Damaged> {
    postcard::from_bytes(bytes).map_err(|_| Damaged)
}

impl State {
    /// Returns the rows that have changed since the last call.
    pub fn take_rows(&mut self) -> Vec<Row> {
        let names = std::mem::take(&mut self.unsaved);
        let rows = names.0.keys().map(|name| (encode(name), self.row(name)));
        rows.collect()
    }

    fn row(&self, name: &RowName) -> Option<Bytes> {
        match name {
            RowName::Item(key) => self
                .items
                .get(key)
                .map(|item| encode(&(&item.value, item.revision, item.lease))),
            RowName::Lease(lease) => self
                .leases
                .get(lease)
                .map(|lease| encode(&(lease.age, &lease.key))),
            RowName::Caller(board) => self.results.callers.get(board).map(encode),
            RowName::Answer(board, call) => self.results.cached.get(&(*board, *call)).map(encode),
            RowName::Adopted => self.has_adopted.then(Bytes::new),
            RowName::MergedRing(ring) => self.merges.rings.get(ring).map(encode),
            RowName::MergedKey(ring, key) => {
                let imported = self.merges.keys.get(&(*ring, key.clone()));
                imported.map(encode)
            }
            RowName::Ordinary(key) => self.ordinary.get(key).map(encode),
        }
    }

    /// Returns all rows, for storage that has none.
    pub fn rows(&self) -> Vec<(Bytes, Bytes)> {
        let items = self.items.keys().cloned().map(RowName::Item);
        let leases = self.leases.keys().copied().map(RowName::Lease);
        let callers = self.results.callers.keys().copied().map(RowName::Caller);
        let cached = self.results.cached.keys();
        let answers = cached.map(|(board, call)| RowName::Answer(*board, *call));
        let names = items.chain(leases).chain(callers).chain(answers);
        let rings = self.merges.rings.keys().copied().map(RowName::MergedRing);
        let keys = self.merges.keys.keys().cloned();
        let merges = rings.chain(keys.map(|(ring, key)| RowName::MergedKey(ring, key)));
        let ordinary = self.ordinary.keys().cloned().map(RowName::Ordinary);
        let rows = names
            .chain([RowName::Adopted])
            .chain(ordinary)
            .chain(merges)
            .filter_map(|name| Some((encode(&name), self.row(&name)?)));
        rows.collect()
    }

    /// Restores the state from rows that reflect all entries up to `revision`.
    ///
    /// # Errors
    /// [`Damaged`] if a row cannot be decoded or contradicts the others.
    pub fn load(
        revision: Revision,
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<Self, Damaged> {
        let mut state = State::new(revision);
        for (name, bytes) in rows {
            match decode(&name)? {
                RowName::Item(key) => {
                    let (value, revision, lease): (Value, _, _) = decode(&bytes)?;
                    let item = Item {
                        value,
                        revision,
                        lease,
                    };
                    state.bytes += item.bytes(&key);
                    state.items.insert(key, item);
                }
                RowName::Lease(lease) => {
                    let (age, key) = decode(&bytes)?;
                    let keys = BTreeSet::new();
                    state.leases.insert(lease, Lease { age, key, keys });
                }
                RowName::Caller(board) => {
                    let caller: Caller = decode(&bytes)?;
                    state.results.callers.insert(board, caller);
                }
                RowName::Adopted => state.has_adopted = true,
                RowName::MergedRing(ring) => {
                    state.merges.rings.insert(ring, decode(&bytes)?);
                }
                RowName::MergedKey(ring, key) => {
                    let imported = decode(&bytes)?;
                    state.merges.keys.insert((ring, key), imported);
                }
                RowName::Ordinary(key) => {
                    state.ordinary.insert(key, decode(&bytes)?);
                }
                RowName::Answer(board, call) => {
                    let answer: Answer = decode(&bytes)?;
                    state.results.cached.insert((board, call), answer);
                }
            }
        }
        for (key, item) in &state.items {
            if let Some(lease) = item.lease {
                let lease = state.leases.get_mut(&lease).ok_or(Damaged)?;
                lease.keys.insert(key.clone());
            }
        }
        let is_consistent = |lease: &Lease| lease.keys.contains(&lease.key);
        state
            .leases
            .values()
            .all(is_consistent)
            .then_some(state)
            .ok_or(Damaged)
    }
}
