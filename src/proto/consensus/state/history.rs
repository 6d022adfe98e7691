//! The history of recent changes, for watchers and for reads of older revisions. It is only in
//! memory, and differs between voters, so the result of a log entry must never depend on it.
//!
//! On disk it would wear the SD card, and the owner would have to compact it. etcd's clients
//! already handle the error for a compacted revision.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::dropped::Dropped;
use roundel_base::item::Key;
use roundel_base::strong::etcd::KeyRange;
use roundel_base::strong::request::Revision;

use super::Item;

/// The number of changes retained. A watcher that is further behind receives all keys.
const CHANGES_MAX: usize = 4_096;
/// The bytes of the keys of the retained changes.
const KEY_BYTES_MAX: usize = 1_024 * 1_024;
/// The bytes of the retained values that were replaced or removed. One burst of writes can replace
/// all 8 MiB of values before a watcher has had its turn.
const VALUE_BYTES_MAX: usize = 10 * 1_024 * 1_024;

/// One change of a key. Its items are dropped when the history has too many bytes of values.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) revision: Revision,
    pub(super) key: Key,
    pub(super) before: Option<Arc<Item>>,
    /// This is also the current item or the `before` of a later change, so it takes no memory.
    pub(super) after: Option<Arc<Item>>,
    is_removal: bool,
}

impl Change {
    fn value_bytes(&self) -> usize {
        let before = self.before.as_ref();
        before.map_or(0, |item| item.value.bytes().len())
    }
}

/// The recent changes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// The history has the key of every change after this revision.
    since: Revision,
    /// The history has the items of every change after this revision.
    items_since: Revision,
    list: VecDeque<Change>,
    /// All changes after this revision are in `list` or in `dropped`.
    began: Revision,
    dropped: Dropped,
    /// The number of changes at the front of `list` whose items were dropped.
    without_items: usize,
    key_bytes: usize,
    value_bytes: usize,
}

impl Changes {
    /// Creates an empty history that starts after `since`.
    pub(super) fn new(since: Revision) -> Self {
        Changes {
            since,
            items_since: since,
            began: since,
            ..Changes::default()
        }
    }

    /// Creates the history of keys that nothing has changed yet. In the first epoch that is known
    /// for all lower revisions too, so that a watch from revision 1 works as in a new etcd.
    pub(super) fn of_new_keys(since: Revision) -> Self {
        let mut changes = Changes::new(since);
        if since.epoch() == 1 {
            (changes.items_since, changes.began) = Default::default();
        }
        changes
    }

    /// Records a change, unless it is of an own key, which nobody watches.
    pub(super) fn record(
        &mut self,
        revision: Revision,
        key: &Key,
        before: Option<Arc<Item>>,
        after: Option<Arc<Item>>,
    ) {
        if key.is_own() {
            return;
        }
        let change = Change {
            revision,
            key: key.clone(),
            is_removal: after.is_none(),
            before,
            after,
        };
        self.key_bytes += key.as_str().len();
        self.value_bytes += change.value_bytes();
        // Making room first keeps the list within its allocation.
        while self.list.len() >= CHANGES_MAX || self.key_bytes > KEY_BYTES_MAX {
            self.drop_oldest();
        }
        self.list.push_back(change);
        while self.value_bytes > VALUE_BYTES_MAX {
            self.drop_oldest_items();
        }
    }

    /// Returns the keys that changed after a revision, each with its last change. Returns `None` if
    /// the history does not reach back that far.
    pub(super) fn after(
        &self,
        revision: Revision,
        prefix: &str,
    ) -> Option<BTreeMap<Key, Revision>> {
        let changes = self.list_after(revision);
        let matching = changes.filter(|it| it.key.as_str().starts_with(prefix));
        (revision >= self.since).then(|| matching.map(|it| (it.key.clone(), it.revision)).collect())
    }

    /// Returns the changes after a revision with their items.
    ///
    /// # Errors
    /// The first revision of which all changes are known, if the history does not reach back.
    pub(super) fn with_items_after(
        &self,
        revision: Revision,
    ) -> Result<impl DoubleEndedIterator<Item = &Change> + ExactSizeIterator, Revision> {
        match revision >= self.items_since {
            true => Ok(self.list_after(revision)),
            false => Err(self.first_complete()),
        }
    }

    /// Like [`Changes::with_items_after`], for some keys. The others may have left the history.
    pub(super) fn of_keys_after<'a>(
        &'a self,
        keys: &'a KeyRange,
        revision: Revision,
    ) -> Result<impl Iterator<Item = &'a Change>, Revision> {
        let changes = self
            .list_after(revision)
            .filter(|it| keys.contains(&it.key));
        let has_items = |it: &Change| it.before.is_some() || it.after.is_some();
        let is_complete = revision >= self.items_since
            || revision >= self.began
                && !self.dropped.may_have(keys, revision)
                && changes.clone().next().is_none_or(has_items);
        is_complete.then_some(changes).ok_or(self.first_complete())
    }

    /// Returns the first revision of which all changes are known with their items.
    pub(super) fn first_complete(&self) -> Revision {
        Revision(self.items_since.0 + 1)
    }

    fn list_after(&self, revision: Revision) -> std::collections::vec_deque::Iter<'_, Change> {
        let first = self.list.partition_point(|it| it.revision <= revision);
        self.list.range(first..)
    }

    fn at(&self, revision: Revision) -> impl Iterator<Item = &Change> {
        let changes = self.list_after(Revision(revision.0.saturating_sub(1)));
        changes.take_while(move |it| it.revision == revision)
    }

    fn drop_oldest(&mut self) {
        if self.without_items == 0 {
            self.drop_oldest_items();
        }
        let oldest = self.list.pop_front().expect("one key is within the limits");
        self.without_items -= 1;
        self.key_bytes -= oldest.key.as_str().len();
        self.since = oldest.revision;
        self.dropped.add(oldest.key, oldest.revision);
    }

    fn drop_oldest_items(&mut self) {
        let oldest = &mut self.list[self.without_items];
        self.value_bytes -= oldest.value_bytes();
        (oldest.before, oldest.after) = (None, None);
        self.items_since = oldest.revision;
        self.without_items += 1;
    }
}

impl super::State {
    /// Returns the keys that the entry with this revision changed, if it is a recent one.
    pub fn changed_at(&self, revision: Revision) -> Vec<Key> {
        let changes = self.changes.at(revision);
        changes.map(|it| it.key.clone()).collect()
    }

    /// Returns the keys that the entry with this revision removed, if it is a recent one.
    pub fn removed_at(&self, revision: Revision) -> Vec<Key> {
        let removals = self.changes.at(revision).filter(|it| it.is_removal);
        removals.map(|it| it.key.clone()).collect()
    }
}
