//! The names of the stored rows, and the set of those that have to be written.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::strong::request::Revision;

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
    /// This and the next exist only after the entry `Raise`.
    Raised,
    /// A lease of etcd's API.
    Grant(Revision),
}

/// The rows that differ from the stored ones, each with whether storage may have a row of that
/// name. A row that was created and removed since the last write costs no write.
#[derive(Clone, Debug, Default)]
pub(super) struct DirtyRows(BTreeMap<RowName, bool>);

impl DirtyRows {
    pub(super) fn names(&self) -> impl Iterator<Item = &RowName> {
        self.0.keys()
    }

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
