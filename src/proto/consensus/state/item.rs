//! A strong key's item, and the puts and removals that change it.

use std::sync::Arc;

use roundel_base::item::{Key, Value};
use roundel_base::strong::etcd::LeaseId;
use roundel_base::strong::request::Revision;

use super::row_name::RowName;
use super::{State, size};

/// The value of a strong key and its metadata. The history shares items with the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) value: Value,
    /// The revision of the last put.
    pub(super) revision: Revision,
    /// The revision of the put that created the key.
    pub(super) created: Revision,
    /// The number of puts since then, including that one.
    pub(super) version: u64,
    pub(super) lease: Option<Revision>,
    /// The id of `lease`, which the history still needs when the lease has ended.
    pub(super) lease_id: Option<LeaseId>,
}

impl Item {
    pub(super) fn bytes(&self, key: &Key) -> usize {
        size(key, &self.value)
    }
}

impl State {
    /// Returns the item that a put at the current revision makes of `before`.
    ///
    /// Until the entry `Raise`, every put counts as creating its key. Older releases store neither
    /// field, so voters would otherwise disagree.
    pub(super) fn next_item(
        &self,
        before: Option<&Item>,
        value: Value,
        lease: Option<Revision>,
    ) -> Item {
        let before = before.filter(|_| self.is_raised);
        Item {
            value,
            revision: self.revision,
            created: before.map_or(self.revision, |item| item.created),
            version: before.map_or(1, |item| item.version + 1),
            lease,
            lease_id: lease.and_then(|at| Some(self.leases.get(&at)?.id(at))),
        }
    }

    pub(super) fn put(&mut self, key: Key, value: Value, lease: Option<Revision>) {
        self.remove_ordinary(&key);
        let before = self.detach(&key, lease);
        if let Some(lease) = lease {
            // An earlier step may have ended the lease. The key is then removed at once.
            let Some(lease) = self.leases.get_mut(&lease) else {
                if before.is_some() {
                    self.changes.record(self.revision, &key, before, None);
                }
                return;
            };
            lease.keys.insert(key.clone());
        }
        let item = Arc::new(self.next_item(before.as_deref(), value, lease));
        self.changes
            .record(self.revision, &key, before, Some(item.clone()));
        self.bytes += item.bytes(&key);
        self.items.insert(key, item);
    }

    /// Removes a key. Returns whether it existed.
    pub(super) fn remove(&mut self, key: &Key) -> bool {
        let before = self.detach(key, None);
        let existed = before.is_some();
        if existed {
            self.changes.record(self.revision, key, before, None);
        }
        self.remove_ordinary(key) || existed
    }

    /// Takes a key's item. A lease that was granted with the key ends, unless it is `kept_lease`.
    fn detach(&mut self, key: &Key, kept_lease: Option<Revision>) -> Option<Arc<Item>> {
        self.unsaved.mark_changed(RowName::Item(key.clone()));
        let item = self.items.remove(key)?;
        self.bytes -= item.bytes(key);
        if let Some(lease) = item.lease.filter(|lease| Some(*lease) != kept_lease) {
            let is_first = self.leases.get_mut(&lease).is_some_and(|lease| {
                lease.keys.remove(key);
                lease.key() == Some(key)
            });
            if is_first {
                self.end_lease(lease, Some(key));
            }
        }
        Some(item)
    }
}
