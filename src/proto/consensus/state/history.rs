//! The history of recent changes, for watchers.

use std::collections::{BTreeMap, VecDeque};

use roundel_base::item::Key;
use roundel_base::strong::request::Revision;

/// The number of changes retained. A watcher that is further behind receives all keys.
const CHANGES_MAX: usize = 4_096;
/// The bytes of the keys of the retained changes.
const BYTES_MAX: usize = 1024 * 1_024;

/// The recent changes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// The history has every change after this revision.
    since: Revision,
    list: VecDeque<(Revision, Key)>,
    bytes: usize,
}

impl Changes {
    /// Creates an empty history that starts after `since`.
    pub(super) fn new(since: Revision) -> Self {
        Changes {
            since,
            ..Changes::default()
        }
    }

    /// Records a change, unless it is of an own key, which nobody watches.
    pub(super) fn record(&mut self, revision: Revision, key: &Key) {
        if key.is_own() {
            return;
        }
        self.bytes += key.as_str().len();
        self.list.push_back((revision, key.clone()));
        while self.list.len() > CHANGES_MAX || self.bytes > BYTES_MAX {
            let Some((revision, key)) = self.list.pop_front() else {
                return;
            };
            (self.since, self.bytes) = (revision, self.bytes - key.as_str().len());
        }
    }

    /// Returns the keys that changed after a revision, each with its last change. Returns `None` if
    /// the history does not reach back that far.
    pub(super) fn after(
        &self,
        revision: Revision,
        prefix: &str,
    ) -> Option<BTreeMap<Key, Revision>> {
        if revision < self.since {
            return None;
        }
        let first = self.list.partition_point(|(at, _)| *at <= revision);
        let changes = self.list.range(first..);
        let matching = changes.filter(|(_, key)| key.as_str().starts_with(prefix));
        Some(matching.map(|(at, key)| (key.clone(), *at)).collect())
    }
}

impl super::State {
    /// Returns the keys that the entry with this revision changed, if it is a recent one.
    pub fn changed_at(&self, revision: Revision) -> Vec<Key> {
        let list = &self.changes.list;
        let changes = list.range(list.partition_point(|(at, _)| *at < revision)..);
        let changes = changes.take_while(|(at, _)| *at == revision);
        changes.map(|(_, key)| key.clone()).collect()
    }
}
