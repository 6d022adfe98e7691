//! Group commit: applies several batches in memory on top of the database's contents, then writes
//! the result as one fjall batch.
//!
//! fjall gives all writes of a batch the same sequence number, so each key is written once per
//! group. The committer sends the replies and handles failures.

use std::collections::BTreeMap;

use bytes::Bytes;
use fjall::Slice;

use roundel_base::item::{Item, Key, Record};
use roundel_base::merge;
use roundel_base::object::key::is_block;
use roundel_base::store::{Batch, Change, META_OTHERS, Outcome, StoreError};
use roundel_base::sync::lock;
use roundel_base::tree::{Sum, item_digest};
use roundel_base::version::{Stamp, Version};

use super::db::Db;
use super::format::{Counts, FormatError};
use super::marker::Markers;
use super::space::Kind;
use super::{Shared, format, large};

/// Returns the number of writes and of bytes in a batch.
pub(super) fn size(batch: &Batch) -> (usize, usize) {
    let bytes = |change: &Change| match change {
        Change::Merge(Item { key, record }) => {
            key.as_str().len() + record.value.as_ref().map_or(0, |value| value.bytes().len())
        }
        Change::Drop { key, .. } | Change::SetAside { key, .. } | Change::Release { key, .. } => {
            key.as_str().len()
        }
        Change::Meta { value, .. } => value.as_ref().map_or(0, Bytes::len),
        Change::Row { name, value } => name.len() + value.as_ref().map_or(0, Bytes::len),
        Change::ClearRows => 0,
    };
    (batch.changes.len(), batch.changes.iter().map(bytes).sum())
}

/// Like [`size`], but counts only what goes into the journal: of a large block, its record.
pub(super) fn journal_size(batch: &Batch) -> (usize, usize) {
    let (writes, bytes) = size(batch);
    let files = batch.changes.iter().filter_map(large::merged_by);
    let file_bytes: usize = files.map(|(_, value)| value.len()).sum();
    (writes, bytes - file_bytes)
}

/// Classifies a batch by whether it stores values.
pub(super) fn kind(batch: &Batch) -> Kind {
    let puts =
        |change: &Change| matches!(change, Change::Merge(item) if item.record.value.is_some());
    // A large block was admitted before its file was written.
    let puts_small_block = |change: &Change| match change {
        Change::Merge(item) => is_block(&item.key) && large::value_of(item).is_none(),
        _ => false,
    };
    if batch.changes.iter().any(puts_small_block) {
        Kind::Block
    } else if batch.changes.iter().any(puts) {
        Kind::Put
    } else {
        Kind::Remove
    }
}

/// The state of a key, as far as comparisons and counts need it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyState {
    Nothing,
    /// Counts as an item, and any write may replace it.
    Unreadable,
    Record(format::Head),
}

impl KeyState {
    fn version(self) -> Option<Version> {
        match self {
            KeyState::Record(head) => Some(head.version),
            KeyState::Nothing | KeyState::Unreadable => None,
        }
    }

    /// Returns the size of the value, if the database holds one.
    fn value_bytes(self) -> Option<u64> {
        match self {
            KeyState::Record(it) if !it.tombstone && !it.is_large => Some(it.size as u64),
            _ => None,
        }
    }

    /// Returns the key's contribution to the digest of its cell.
    fn digest(self, key: &Key) -> u128 {
        self.version()
            .map_or(0, |version| item_digest(key, version))
    }

    /// Returns the key's contribution to the store's totals.
    fn counts(self, key: &Key) -> Counts {
        match self {
            KeyState::Nothing => Counts::default(),
            KeyState::Unreadable => Counts::of(key.is_own(), None),
            KeyState::Record(head) => Counts::of(key.is_own(), Some(head)),
        }
    }
}

/// The state of one key before and after a group.
struct Slot {
    before: KeyState,
    /// The digest of `before`, if the cache had it.
    digest: Option<u128>,
    after: KeyState,
    /// The record to write. If `None` and `changed` is set, the key is deleted. Before a change,
    /// the stored record if that is merged.
    bytes: Option<Vec<u8>>,
    changed: bool,
}

impl Slot {
    fn new(state: KeyState) -> Self {
        Slot {
            before: state,
            digest: None,
            after: state,
            bytes: None,
            changed: false,
        }
    }

    /// Creates the slot of a stored record.
    fn of((record, digest): (&[u8], Option<u128>)) -> Result<Self, FormatError> {
        let head = format::decode_head(record)?;
        Ok(Slot {
            bytes: merge::kind_of(&head.version).map(|_| record.to_vec()),
            digest,
            ..Slot::new(KeyState::Record(head))
        })
    }
}

/// The combined effect of a group.
pub(super) struct GroupChange {
    /// There is something to write.
    pub dirty: bool,
    /// Bytes of keys and records written.
    pub bytes: u64,
    /// Bytes of the values that were removed from the database.
    pub removed_bytes: u64,
    /// The change of the store's totals.
    pub counts: Counts,
    /// The high-water timestamp to persist with the group.
    pub high_water: Option<Stamp>,
    /// The changed keys with their encoded records (`None` for a deleted key) and their digests.
    pub records: Vec<(Key, Option<Slice>, u128)>,
    /// The changed sums of the hash tree, with their new digests.
    pub sums: Vec<(Sum, u128)>,
    /// Whether other boards hold replicas, if a batch set this.
    pub others: Option<bool>,
    /// The changed metas that have a marker, in order.
    pub marked: Vec<(&'static str, Option<Bytes>)>,
    /// An unreadable record was replaced. Its share of the hash tree is unknown, so the tree must
    /// be rebuilt.
    pub tree_lost: bool,
}

/// The changes of one group, accumulated in memory.
pub(super) struct Group<'a> {
    db: &'a Db,
    shared: &'a Shared,
    slots: BTreeMap<Key, Slot>,
    metas: BTreeMap<&'static str, Option<Bytes>>,
    rows: BTreeMap<Bytes, Option<Bytes>>,
    /// The records that are set aside under the keys that the group moves or releases.
    aside: BTreeMap<Key, Option<Record>>,
    pub change: GroupChange,
}

impl<'a> Group<'a> {
    pub fn new(db: &'a Db, shared: &'a Shared, high_water: Option<Stamp>) -> Self {
        Group {
            db,
            shared,
            slots: BTreeMap::new(),
            metas: BTreeMap::new(),
            rows: BTreeMap::new(),
            aside: BTreeMap::new(),
            change: GroupChange {
                dirty: false,
                bytes: 0,
                removed_bytes: 0,
                counts: Counts::default(),
                high_water,
                records: Vec::new(),
                sums: Vec::new(),
                others: None,
                marked: Vec::new(),
                tree_lost: false,
            },
        }
    }

    /// Adds a batch, all or nothing.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if the disk cannot be read. Nothing of the batch was added.
    pub fn add(&mut self, batch: Batch) -> Result<Vec<Outcome>, StoreError> {
        for change in &batch.changes {
            match change {
                Change::Merge(Item { key, .. }) | Change::Drop { key, .. } => self.look_up(key)?,
                Change::SetAside { key, .. } => self.look_up_whole(key)?,
                Change::Release { key, .. } => self.look_up_aside(key)?,
                Change::Meta { .. } | Change::Row { .. } | Change::ClearRows => {}
            }
        }
        let stored = match batch.changes.contains(&Change::ClearRows) {
            true => self.row_names()?,
            false => Vec::new(),
        };
        let dirty_before = std::mem::replace(&mut self.change.dirty, batch.changes.is_empty());
        let mut outcomes = Vec::with_capacity(batch.changes.len());
        for change in batch.changes {
            if let Change::Meta { name, value } = &change
                && Markers::is_marked(name)
            {
                self.change.marked.push((name, value.clone()));
            }
            outcomes.push(match change {
                Change::Merge(item) => self.merge(item),
                Change::Drop { key, version } => self.drop_record(&key, version),
                Change::SetAside { key, version } => self.set_aside(key, version),
                Change::Release { key, version } => {
                    let kept = self.aside.entry(key).or_default();
                    self.change.dirty |= kept.take_if(|it| it.version == version).is_some();
                    Outcome::Stored
                }
                Change::Meta { name, value } if name == META_OTHERS => {
                    self.change.others = Some(value.is_some());
                    Outcome::Stored
                }
                Change::Meta { name, value } => self.set_meta(name, value),
                Change::Row { name, value } => self.set_row(name, value),
                Change::ClearRows => {
                    self.rows
                        .extend(stored.iter().map(|name| (name.clone(), None)));
                    self.rows.values_mut().for_each(|value| *value = None);
                    self.change.dirty = true;
                    Outcome::Stored
                }
            });
        }
        // A batch that changed nothing needs no fsync, not even for its high-water mark: the store
        // holds something newer, which came with a mark at least as high.
        if self.change.dirty && batch.high_water > self.change.high_water {
            self.change.high_water = batch.high_water;
        } else if outcomes.is_empty() {
            self.change.dirty = false;
        }
        self.change.dirty |= dirty_before;
        Ok(outcomes)
    }

    fn look_up(&mut self, key: &Key) -> Result<(), StoreError> {
        if self.slots.contains_key(key) {
            return Ok(());
        }
        let cache = lock(&self.shared.cache);
        let cached = match cache.segment(key) {
            Some((head, digest)) => Some(Ok(Slot {
                digest: Some(digest),
                ..Slot::new(KeyState::Record(head))
            })),
            None => cache.get_with_digest(key).map(Slot::of),
        };
        drop(cache);
        let found = match cached {
            Some(slot) => Ok(Some(slot)),
            None => {
                (self.db.items.get(key.to_bytes())).map(|it| it.map(|it| Slot::of((&it, None))))
            }
        };
        let slot = match found {
            Ok(None) => Slot::new(KeyState::Nothing),
            Ok(Some(Ok(slot))) => slot,
            Ok(Some(Err(error))) => {
                self.shared.report_corrupt(key, &error);
                Slot::new(KeyState::Unreadable)
            }
            Err(fjall::Error::Storage(fjall::LsmError::ChecksumMismatch { .. })) => {
                // Writing the key repairs it, because reads find the newer table first.
                self.shared.report_corrupt(key, &"block checksum mismatch");
                Slot::new(KeyState::Unreadable)
            }
            Err(error) => {
                self.shared.report_corrupt(key, &error);
                return Err(StoreError::Corrupt(error.to_string()));
            }
        };
        self.slots.insert(key.clone(), slot);
        Ok(())
    }

    /// Looks up a key's value too, and the record that is already set aside under it.
    fn look_up_whole(&mut self, key: &Key) -> Result<(), StoreError> {
        self.look_up(key)?;
        if let Some(slot) = self.slots.get_mut(key).filter(|it| !it.changed) {
            let stored = self.db.items.get(key.to_bytes());
            let stored = stored.map_err(|error| StoreError::Corrupt(error.to_string()))?;
            slot.bytes = stored.map(|it| it.to_vec());
        }
        self.look_up_aside(key)
    }

    fn look_up_aside(&mut self, key: &Key) -> Result<(), StoreError> {
        if !self.aside.contains_key(key) {
            let stored = self.db.metas.get(format::aside_name(key));
            let stored = stored.map_err(|error| StoreError::Corrupt(error.to_string()))?;
            self.aside
                .insert(key.clone(), stored.and_then(|it| format::decode(&it).ok()));
        }
        Ok(())
    }

    fn set_aside(&mut self, key: Key, version: Version) -> Outcome {
        let record = self.slots[&key]
            .bytes
            .as_ref()
            .and_then(|it| format::decode(it).ok());
        let Some(record) = record.filter(|it| it.version == version) else {
            return self.slots[&key]
                .after
                .version()
                .map_or(Outcome::Stored, Outcome::Newer);
        };
        let kept = self.aside.entry(key.clone()).or_default();
        *kept = Some(merge::join(kept.as_ref().unwrap_or(&record), &record));
        self.drop_record(&key, version)
    }

    fn merge(&mut self, mut item: Item) -> Outcome {
        let slot = self
            .slots
            .get_mut(&item.key)
            .expect("every key was looked up");
        let (version, mut outcome) = (item.record.version, Outcome::Stored);
        let is_merged = |version: &Version| merge::kind_of(version).is_some();
        match slot.after.version() {
            Some(stored) if is_merged(&stored) || is_merged(&version) => {
                let bytes = slot.bytes.as_ref().filter(|_| is_merged(&stored));
                let stored = Record {
                    version: stored,
                    value: bytes.and_then(|bytes| format::decode(bytes).ok()?.value),
                };
                match merge::apply_to_stored(&stored, &item.record) {
                    (Some(joined), result) => (item.record, outcome) = (joined, result),
                    (None, result) => return result,
                }
            }
            Some(stored) if stored > version => return Outcome::Newer(stored),
            Some(stored) if stored == version => return Outcome::Stored,
            _ => {}
        }
        let version = item.record.version;
        // The file of a large block was written before its batch was queued.
        let is_large = large::value_of(&item).is_some();
        let size = item.record.value.as_ref().map_or(0, |it| it.bytes().len());
        slot.after = KeyState::Record(format::Head {
            version,
            tombstone: item.record.value.is_none(),
            size,
            is_large,
        });
        slot.bytes = Some(match is_large {
            true => format::encode_large(version, size),
            false => format::encode(&item.record),
        });
        slot.changed = true;
        self.change.dirty = true;
        outcome
    }

    fn drop_record(&mut self, key: &Key, version: Version) -> Outcome {
        let slot = self.slots.get_mut(key).expect("every key was looked up");
        match slot.after.version() {
            Some(stored) if stored != version => return Outcome::Newer(stored),
            None => return Outcome::Stored,
            Some(_) => {}
        }
        slot.after = KeyState::Nothing;
        slot.bytes = None;
        slot.changed = true;
        self.change.dirty = true;
        Outcome::Stored
    }

    fn set_meta(&mut self, name: &'static str, value: Option<Bytes>) -> Outcome {
        assert!(
            !name.starts_with(format::INTERNAL_PREFIX),
            "a meta's name does not begin with a dot, got {name}"
        );
        let same = match self.metas.get(name) {
            Some(stored) => *stored == value,
            None => match self.db.meta(name) {
                Ok(stored) => stored.as_deref() == value.as_deref(),
                // An unreadable meta is overwritten.
                Err(_) => false,
            },
        };
        if !same {
            self.metas.insert(name, value);
            self.change.dirty = true;
        }
        Outcome::Stored
    }

    fn row_names(&self) -> Result<Vec<Bytes>, StoreError> {
        let rows = self.db.rows().into_iter().flat_map(|rows| rows.iter());
        let names = rows.map(|row| row.key().map(|name| Bytes::copy_from_slice(&name)));
        names.collect::<fjall::Result<_>>().map_err(|error| {
            self.shared.report_corrupt(&"the name of a row", &error);
            StoreError::Corrupt(error.to_string())
        })
    }

    fn set_row(&mut self, name: Bytes, value: Option<Bytes>) -> Outcome {
        self.rows.insert(name, value);
        self.change.dirty = true;
        Outcome::Stored
    }

    /// Makes the group durable with one fsync. Does nothing if the group changes nothing.
    pub fn write(&mut self) -> fjall::Result<()> {
        if !self.change.dirty {
            return Ok(());
        }
        let db = self.db;
        db.wait_for_worker()?;
        // Each item comes with its cell, and each group with a range, its timestamp and the counts.
        let mut batch = db.batch_with_capacity(2 * self.slots.len() + self.rows.len() + 3);
        self.change.records.reserve(self.slots.len());
        let mut sums = Vec::with_capacity(2 * self.slots.len());
        for (key, slot) in std::mem::take(&mut self.slots) {
            if !slot.changed {
                continue;
            }
            self.change.counts.add(slot.after.counts(&key), 1);
            self.change.counts.add(slot.before.counts(&key), -1);
            self.change.bytes += key.as_str().len() as u64;
            if slot.after.value_bytes().is_none() {
                self.change.removed_bytes += slot.before.value_bytes().unwrap_or(0);
            }
            self.change.tree_lost |= slot.before == KeyState::Unreadable;
            let digest = slot.after.digest(&key);
            let replaced = slot.digest.unwrap_or_else(|| slot.before.digest(&key));
            let difference = digest.wrapping_sub(replaced);
            sums.extend(Sum::of(&key).map(|sum| (sum, difference)));
            let record = slot.bytes.map(Slice::from);
            match &record {
                Some(bytes) => {
                    self.change.bytes += bytes.len() as u64;
                    batch.insert(&db.items, &*key.to_bytes(), bytes.clone());
                }
                None => batch.remove(&db.items, &*key.to_bytes()),
            }
            self.change.records.push((key, record, digest));
        }
        for (name, value) in std::mem::take(&mut self.metas) {
            match value {
                Some(value) => batch.insert(&db.metas, name, &value[..]),
                None => batch.remove(&db.metas, name),
            }
        }
        self.write_aside(&mut batch);
        if !self.rows.is_empty() {
            let rows = db.make_rows()?;
            for (name, value) in std::mem::take(&mut self.rows) {
                self.change.bytes += name.len() as u64;
                match value {
                    Some(value) => {
                        self.change.bytes += value.len() as u64;
                        batch.insert(rows, &name[..], &value[..]);
                    }
                    None => batch.remove(rows, &name[..]),
                }
            }
        }
        self.change.sums = self.new_digests(sums);
        for (sum, digest) in &self.change.sums {
            db.write_sum(&mut batch, *sum, *digest);
        }
        if let Some(high_water) = self.change.high_water {
            batch.insert(&db.metas, format::HIGH_WATER, high_water.0.to_be_bytes());
        }
        if self.change.counts != Counts::default() {
            let mut totals = *lock(&self.shared.counts);
            totals.add(self.change.counts, 1);
            batch.insert(&db.metas, format::COUNTS, totals.encode());
        }
        batch.commit()
    }

    fn write_aside(&mut self, batch: &mut fjall::OwnedWriteBatch) {
        while let Some((key, record)) = self.aside.pop_first() {
            match record.as_ref().map(format::encode) {
                Some(bytes) => {
                    self.change.bytes += bytes.len() as u64;
                    batch.insert(&self.db.metas, format::aside_name(&key), bytes);
                }
                None => batch.remove(&self.db.metas, format::aside_name(&key)),
            }
        }
    }

    /// Turns differences of digests into the new digest of each changed sum.
    fn new_digests(&self, mut sums: Vec<(Sum, u128)>) -> Vec<(Sum, u128)> {
        sums.sort_unstable_by_key(|(sum, _)| *sum);
        sums.dedup_by(|(sum, difference), (kept, total)| {
            if sum == kept {
                *total = total.wrapping_add(*difference);
            }
            sum == kept
        });
        let tree = self.shared.tree();
        for (sum, digest) in &mut sums {
            *digest = digest.wrapping_add(tree.sum(*sum));
        }
        sums
    }
}
