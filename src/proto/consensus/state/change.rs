//! The last changes, for those who watch.

use std::collections::{BTreeMap, VecDeque};

use roundel_base::item::Key;
use roundel_base::strong::request::Revision;

/// Changes that are kept. Who was away for longer is told everything.
const CHANGES_MAX: usize = 4_096;
/// Bytes of their keys.
const BYTES_MAX: usize = 1024 * 1_024;

/// The last changes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// Every change after this one is here.
    since: Revision,
    list: VecDeque<(Revision, Key)>,
    bytes: usize,
}

impl Changes {
    /// Nothing is known of what happened up to here.
    pub(super) fn new(since: Revision) -> Self {
        Changes {
            since,
            ..Changes::default()
        }
    }

    pub(super) fn note(&mut self, revision: Revision, key: &Key) {
        self.bytes += key.as_str().len();
        self.list.push_back((revision, key.clone()));
        while self.list.len() > CHANGES_MAX || self.bytes > BYTES_MAX {
            let Some((revision, key)) = self.list.pop_front() else {
                return;
            };
            (self.since, self.bytes) = (revision, self.bytes - key.as_str().len());
        }
    }

    /// The keys that have changed after a revision, with their last change. None: that is too long
    /// ago.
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
        let seen = changes.filter(|(_, key)| key.as_str().starts_with(prefix));
        Some(seen.map(|(at, key)| (key.clone(), *at)).collect())
    }
}

impl super::State {
    /// The keys that the entry with this revision has changed, if it is a recent one.
    pub fn changed_at(&self, revision: Revision) -> Vec<Key> {
        let list = &self.changes.list;
        let changes = list.range(list.partition_point(|(at, _)| *at < revision)..);
        let changes = changes.take_while(|(at, _)| *at == revision);
        changes.map(|(_, key)| key.clone()).collect()
    }
}
