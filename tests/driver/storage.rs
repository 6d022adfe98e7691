//! A board's persistent state, in memory: items, metas, keyring and boot count.
//!
//! A batch is applied atomically, and is durable from then on. The driver decides when to apply it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use roundel_base::integrity::{DiskState, META_PREVIOUS, ScrubStep};
use roundel_base::item::{Head, Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::merge;
use roundel_base::object::StoreUsage;
use roundel_base::object::key::{self, is_block};
use roundel_base::owner::Credential;
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, Outcome};
use roundel_base::version::Stamp;
use roundel_proto::keyring::StoredKeyring;

use super::listing::{heads, page, rows, tree};

/// The contents of one SD card.
#[derive(Clone, Default)]
pub struct MemoryStore {
    pub items: BTreeMap<Key, Record>,
    pub aside: BTreeMap<Key, Record>,
    /// The blocks that only records need which are set aside.
    pub kept: BTreeMap<Key, Record>,
    /// A store to take over.
    pub previous: Option<Box<MemoryStore>>,
    /// Blocks that are damaged, which no read has noticed yet.
    pub bad_blocks: BTreeSet<Key>,
    pub metas: BTreeMap<&'static str, Bytes>,
    pub rows: BTreeMap<Bytes, Bytes>,
    pub high_water: Option<Stamp>,
    /// Number of starts so far.
    pub boot: u64,
    pub keyring: Option<StoredKeyring>,
    /// The credential of the board's owner.
    pub owner: Option<Credential>,
}

impl MemoryStore {
    // Long function: one arm for each kind of load.
    pub fn load(&self, load: Load) -> Loaded {
        match load {
            Load::Item(key) => Loaded::Item(self.items.get(&key).cloned()),
            Load::Head(key) => Loaded::Head(self.items.get(&key).map(|it| Head::of(it, 0))),
            Load::Page {
                after,
                prefix,
                which: filter,
                items_max,
                bytes_max,
            } => {
                let items = self
                    .matching(after, &prefix, &filter)
                    .inspect(|it| assert!(!is_block(it.0), "a real store has no page of blocks"))
                    .map(|(key, record)| Item {
                        key: key.clone(),
                        record: record.clone(),
                    });
                page(items, items_max, bytes_max)
            }
            Load::ReversePage {
                before,
                prefix,
                which,
                items_max,
                bytes_max,
            } => {
                let all = self.matching(None, &prefix, &which).rev();
                let rest = all.filter(|(key, _)| before.as_ref().is_none_or(|it| *key < it));
                let items = rest.map(|(key, record)| Item {
                    key: key.clone(),
                    record: record.clone(),
                });
                page(items, items_max, bytes_max)
            }
            Load::Heads {
                after,
                prefix,
                which: filter,
                items_max,
                whole_max,
            } => {
                let matching = self.matching(after, &prefix, &filter);
                let all = matching.map(|(key, record)| (key.clone(), Head::of(record, whole_max)));
                heads(all, items_max)
            }
            Load::Usage => {
                let own = self.items.iter().filter(|(key, _)| key.is_own());
                let sizes = own.filter_map(|(_, it)| Some(it.value.as_ref()?.bytes().len() as u64));
                Loaded::Usage(StoreUsage {
                    bytes: sizes.sum(),
                    room_bytes: 1 << 40,
                })
            }
            Load::Tree => {
                let records = self.items.iter();
                tree(records.map(|(key, record)| (key, record.version, record.value.is_none())))
            }
            Load::Rows { after, bytes_max } => rows(&self.rows, after, bytes_max),
            Load::Aside { after, items_max } => {
                let rest = self
                    .aside
                    .iter()
                    .filter(|(key, _)| Some(*key) > after.as_ref());
                let items = rest.map(|(key, record)| Item {
                    key: key.clone(),
                    record: record.clone(),
                });
                page(items, items_max, limit::PAGE_BYTES_MAX)
            }
            Load::Probe(_) => Loaded::Disk(Ok(DiskState::default())),
            Load::Scrub(step) => {
                let next = match step {
                    ScrubStep::Records => Some(key::before(key::BLOCKS)),
                    ScrubStep::Blocks(after) => self.block_after(&after),
                    _ => None,
                };
                let next = next.map(ScrubStep::Blocks);
                Loaded::Scrubbed { next, bytes: 1 }
            }
        }
    }

    fn block_after(&self, after: &Key) -> Option<Key> {
        let mut keys = self.items.keys();
        keys.find(|key| *key > after && is_block(key)).cloned()
    }

    /// Drops the damaged block that a load has read, if any.
    pub fn drop_bad_block(&mut self, load: &Load) -> bool {
        let read = match load {
            _ if self.bad_blocks.is_empty() => None,
            Load::Item(key) => Some(key.clone()),
            Load::Scrub(ScrubStep::Blocks(after)) => self.block_after(after),
            _ => None,
        };
        read.is_some_and(|key| self.bad_blocks.remove(&key) && self.items.remove(&key).is_some())
    }

    fn matching<'a>(
        &'a self,
        after: Option<Key>,
        prefix: &'a str,
        filter: &'a ItemFilter,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a Record)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.items.range((from, Bound::Unbounded));
        rest.filter(move |(key, record)| {
            key.as_str().starts_with(prefix) && filter.wants(key, record.value.is_none())
        })
    }

    pub fn commit(&mut self, batch: Batch) -> Vec<Outcome> {
        self.high_water = self.high_water.max(batch.high_water);
        let changes = batch.changes.into_iter();
        changes.map(|change| self.apply(change)).collect()
    }

    fn apply(&mut self, change: Change) -> Outcome {
        match change {
            Change::Merge(Item { key, record }) => match self.items.get(&key) {
                Some(stored) => {
                    let (joined, outcome) = merge::apply_to_stored(stored, &record);
                    self.items.extend(joined.map(|joined| (key, joined)));
                    return outcome;
                }
                None => drop(self.items.insert(key, record)),
            },
            Change::Drop { key, version } => {
                let stored = self.items.get(&key);
                if stored.is_some_and(|stored| stored.version == version) {
                    self.items.remove(&key);
                }
            }
            Change::Meta { name, value } => match value {
                Some(value) => drop(self.metas.insert(name, value)),
                None => drop(self.metas.remove(name)),
            },
            Change::Row { name, value } => match value {
                Some(value) => drop(self.rows.insert(name, value)),
                None => drop(self.rows.remove(&name)),
            },
            Change::ClearRows => self.rows.clear(),
            Change::SetAside { key, version } => {
                if let Some(record) = self.items.get(&key).filter(|it| it.version == version) {
                    let joined = merge::join(self.aside.get(&key).unwrap_or(record), record);
                    self.items.remove(&key);
                    self.aside.insert(key, joined);
                }
            }
            Change::Release { key, version } => {
                if self.aside.get(&key).is_some_and(|it| it.version == version) {
                    self.aside.remove(&key);
                }
            }
        }
        Outcome::Stored
    }

    /// The metas in the form in which an opened store reports them.
    pub fn stored_metas(&self) -> Vec<(String, Bytes)> {
        let metas = self.metas.iter();
        metas
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .chain(
                self.previous
                    .as_ref()
                    .map(|_| (META_PREVIOUS.to_owned(), Bytes::new())),
            )
            .collect()
    }

    /// Total size of the values in the result of a load.
    pub fn value_bytes(loaded: &Loaded) -> usize {
        let bytes = |value: &Option<Value>| value.as_ref().map_or(0, |it| it.bytes().len());
        match loaded {
            Loaded::Item(record) => record.as_ref().map_or(0, |it| bytes(&it.value)),
            Loaded::Page { items, .. } => items.iter().map(|it| bytes(&it.record.value)).sum(),
            Loaded::Heads { heads, .. } => heads.iter().map(|(_, it)| bytes(&it.value)).sum(),
            _ => 0,
        }
    }

    /// Total size of the values that a batch writes.
    pub fn bytes_written(batch: &Batch) -> usize {
        let bytes = batch.changes.iter().map(|change| match change {
            Change::Merge(item) => item.bytes(),
            Change::Row { value, .. } => value.as_ref().map_or(0, Bytes::len),
            _ => 0,
        });
        bytes.sum()
    }
}
