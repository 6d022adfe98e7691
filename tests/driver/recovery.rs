//! The steps with which a store keeps blocks for a recovery, and takes over a previous store.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::integrity::TakeoverStep;
use roundel_base::item::{Key, Record};
use roundel_base::merge;
use roundel_base::object::key::{extent_of, is_block};
use roundel_base::object::{Extent, extents_of};
use roundel_base::store::Loaded;

use super::storage::MemoryStore;

fn used_by(records: &BTreeMap<Key, Record>) -> BTreeSet<Option<Extent>> {
    let records = records.iter().filter(|it| !is_block(it.0));
    let extents = records.filter_map(|(key, it)| extents_of(key, it.value.as_ref()?));
    extents.flatten().map(Some).collect()
}

impl MemoryStore {
    pub(super) fn sort_kept(&mut self, separates: bool) -> Loaded {
        let (live, aside) = (used_by(&self.items), used_by(&self.aside));
        let is_kept =
            |key: &Key| aside.contains(&extent_of(key)) && !live.contains(&extent_of(key));
        self.items.retain(|key, it| {
            !(separates && is_kept(key) && self.kept.insert(key.clone(), it.clone()).is_none())
        });
        let needed = self
            .kept
            .iter()
            .filter(|it| live.contains(&extent_of(it.0)));
        self.items
            .extend(needed.map(|(key, it)| (key.clone(), it.clone())));
        self.kept.retain(|key, _| is_kept(key));
        let values = self.kept.values().flat_map(|it| &it.value);
        Loaded::Scrubbed {
            next: None,
            bytes: values.map(|it| it.bytes().len() as u64).sum(),
        }
    }

    pub(super) fn take_over(&mut self, step: &TakeoverStep) -> Loaded {
        let (previous, mut newest) = (self.previous.clone().unwrap_or_default(), 0);
        let all = previous.items.into_iter().chain(previous.aside);
        match step {
            TakeoverStep::Identify => {
                let rows = previous
                    .metas
                    .into_iter()
                    .map(|it| (it.0.into(), it.1))
                    .collect();
                return Loaded::Rows { rows, more: false };
            }
            TakeoverStep::Blocks(_) => self.items.extend(all.filter(|it| is_block(&it.0))),
            TakeoverStep::Records => {
                for (key, record) in all.filter(|it| !is_block(&it.0)) {
                    if !self
                        .items
                        .get(&key)
                        .is_some_and(|it| merge::includes(&it.version, &record.version))
                    {
                        newest = newest.max(record.version.stamp.0);
                        let joined = merge::join(self.aside.get(&key).unwrap_or(&record), &record);
                        self.aside.insert(key, joined);
                    }
                }
            }
            TakeoverStep::Delete => self.previous = None,
        }
        Loaded::Scrubbed {
            next: None,
            bytes: newest,
        }
    }
}
