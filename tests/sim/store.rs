//! A small log-structured store on a simulated disk. It implements the contract of `base/store.rs`.
//!
//! A group of batches becomes one log entry, which starts on a new sector. Its header has the
//! magic, sequence number, lengths and checksum, then the keys, versions and value extents. The
//! values follow from the next sector, each with its own checksum. One flush makes the group
//! durable; only then is it acknowledged or visible to reads.
//!
//! Opening scans the log up to the first invalid header, and cuts off a last group whose values are
//! torn. A valid header beyond that point means that the log is damaged rather than torn, and sets
//! the damage flag. A value that fails its checksum is never served: reading it restarts the
//! process, which discards the value and marks the store as incomplete. There is no compaction,
//! since a run is short.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use roundel_base::integrity::DiskState;
use roundel_base::item::{Item, Key, Record};
use roundel_base::merge;
use roundel_base::object::StoreUsage;
use roundel_base::store::{
    Batch, Change, DAMAGE_EMPTIED, ItemFilter, Load, Loaded, META_DAMAGE, META_OTHERS, Outcome,
    StoreError, StoreId,
};
use roundel_base::version::{Stamp, Version};

use crate::aside;
use crate::disk::{Disk, SECTOR_BYTES};
use crate::entry::{
    Entry, Extent, HEAD_BYTES, Head, MAGIC, StoredItem, head, head_at, read, read_or_mark, record,
};
use crate::listing;
use crate::mutant::Mutant;
use crate::rng::{SimRng, mix_bytes};

/// Maximum number of batches in one group commit.
pub const GROUP_BATCHES_MAX: usize = 64;

/// The state that opening finds, apart from the items.
#[derive(Debug)]
pub struct Opened {
    pub metas: BTreeMap<String, Bytes>,
    pub high_water: Option<Stamp>,
}

/// The results of the batches in one group.
pub type Results = Vec<(StoreId, Result<Vec<Outcome>, StoreError>)>;

/// A group commit in progress.
#[derive(Debug, Default)]
struct Group {
    head: Head,
    staged: BTreeMap<Key, Option<StoredItem>>,
    metas: BTreeMap<String, Option<Bytes>>,
    rows: BTreeMap<Bytes, Option<Bytes>>,
    others: Option<bool>,
    body: Vec<u8>,
    results: Results,
}

/// An open store.
#[derive(Debug)]
pub struct Store {
    index: BTreeMap<Key, StoredItem>,
    metas: BTreeMap<String, Bytes>,
    rows: BTreeMap<Bytes, Extent>,
    high_water: Option<Stamp>,
    sequence: u64,
    /// Checksum of the last header. The next header's checksum covers it, so that leftovers of an
    /// earlier incarnation are never taken for the continuation of the log.
    chain: u64,
    next_sector: usize,
    in_flight: Option<Group>,
    /// When reopened after an error, the store had lost flushed data, so the process must restart
    /// as well.
    pub rolled_back: bool,
    mutant: Mutant,
}

impl Store {
    /// Recovers the store from the disk.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when a meta value cannot be read.
    pub fn open(disk: &mut Disk, mutant: Mutant) -> Result<(Store, Opened), StoreError> {
        let mut store = Store {
            index: BTreeMap::new(),
            metas: BTreeMap::new(),
            rows: BTreeMap::new(),
            high_water: None,
            sequence: 0,
            chain: 0,
            next_sector: 0,
            in_flight: None,
            rolled_back: false,
            mutant,
        };
        let mut metas = BTreeMap::new();
        let discards = disk.is_unreadable.take();
        let (mut lost, mut lost_rows) = (BTreeSet::new(), BTreeSet::new());
        while let Some((head, end, chain)) = store.next_head(disk) {
            let is_last = end >= disk.sectors();
            let torn = head.entries.iter().any(|entry| entry.is_torn(disk));
            if torn && is_last {
                break;
            }
            for entry in head.entries {
                match entry {
                    Entry::Item(key, stored) => {
                        match store.recover_item(disk, key.clone(), stored, discards) {
                            true => lost.insert(key),
                            false => lost.remove(&key),
                        };
                    }
                    Entry::Drop(key) => {
                        lost.remove(&key);
                        store.index.remove(&key);
                    }
                    Entry::Meta(name, extent) => drop(metas.insert(name, extent)),
                    Entry::Row(name, extent) => {
                        match store.recover_row(disk, name.clone(), extent, discards) {
                            true => lost_rows.insert(name),
                            false => lost_rows.remove(&name),
                        };
                    }
                }
            }
            store.high_water = store.high_water.max(head.high_water);
            store.sequence += 1;
            store.next_sector = end;
            store.chain = chain;
        }
        if !lost.is_empty() || !lost_rows.is_empty() {
            disk.damage.get_or_insert(DAMAGE_EMPTIED);
        }
        if store.is_damaged(disk) {
            disk.damage = Some(b"log");
        }
        disk.truncate(store.next_sector);
        for (name, extent) in metas {
            if let Some(extent) = extent {
                let bytes = read(disk, &extent)
                    .ok_or_else(|| StoreError::Corrupt(format!("meta '{name}'")))?;
                store.metas.insert(name, Bytes::copy_from_slice(bytes));
            }
        }
        store.metas.extend(disk.marks());
        let opened = Opened {
            metas: store.metas.clone(),
            high_water: store.high_water,
        };
        Ok((store, opened))
    }

    /// Indexes an item of the log, unless it was discarded. Returns true if it is discarded now,
    /// because it is unreadable.
    fn recover_item(
        &mut self,
        disk: &mut Disk,
        key: Key,
        stored: StoredItem,
        discards: bool,
    ) -> bool {
        let extent = stored.value.as_ref();
        let bad = extent.filter(|extent| discards && read(disk, extent).is_none());
        disk.discarded.extend(bad.map(|extent| extent.at));
        let is_lost = bad.is_some();
        match extent.is_some_and(|extent| disk.discarded.contains(&extent.at)) {
            // An older version must not take its place.
            true => drop(self.index.remove(&key)),
            false => drop(self.index.insert(key, stored)),
        }
        is_lost
    }

    /// Like `recover_item`, for a row.
    fn recover_row(
        &mut self,
        disk: &mut Disk,
        name: Vec<u8>,
        extent: Option<Extent>,
        discards: bool,
    ) -> bool {
        let is_bad = |extent: &&Extent| discards && read(disk, extent).is_none();
        let bad = extent.as_ref().filter(is_bad).map(|extent| extent.at);
        disk.discarded.extend(bad);
        let kept = extent.filter(|extent| !disk.discarded.contains(&extent.at));
        self.set_row(name, kept);
        bad.is_some()
    }

    fn set_row(&mut self, name: Vec<u8>, extent: Option<Extent>) {
        match extent {
            Some(extent) => drop(self.rows.insert(name.into(), extent)),
            None => drop(self.rows.remove(&name[..])),
        }
    }

    fn next_head(&self, disk: &Disk) -> Option<(Head, usize, u64)> {
        let found = head_at(disk, self.next_sector)?;
        if found.sequence != self.sequence + 1 || found.previous_sum != self.chain {
            return None;
        }
        let head = postcard::from_bytes(found.bytes).ok()?;
        Some((head, found.end, found.sum))
    }

    /// Whether a valid, later header lies beyond the end of the log.
    fn is_damaged(&self, disk: &Disk) -> bool {
        let behind = self.next_sector + 1..disk.sectors();
        let mut found = behind.filter_map(|sector| head_at(disk, sector));
        found.any(|head| head.sequence > self.sequence + 1)
    }

    /// Executes a load.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`].
    // Long function: one arm for each kind of load.
    pub fn load(&self, disk: &Disk, load: &Load) -> Result<Loaded, StoreError> {
        match load {
            Load::Item(key) => {
                let stored = self.index.get(key).map(|it| record(disk, it));
                stored.transpose().map(Loaded::Item)
            }
            Load::Head(key) => {
                let stored = self.index.get(key);
                Ok(Loaded::Head(stored.map(|stored| head(disk, stored, 0))))
            }
            Load::Page {
                after,
                prefix,
                which: filter,
                items_max,
                bytes_max,
            } => {
                // Skip unreadable values: the process is about to restart anyway.
                let matching = self.matching(after.as_ref(), prefix, filter);
                let items = matching.filter_map(|(key, stored)| {
                    let record = record(disk, stored).ok()?;
                    let key = key.clone();
                    Some(Item { key, record })
                });
                Ok(listing::page(items, *items_max, *bytes_max))
            }
            Load::ReversePage { .. } => unreachable!("no simulated client scans in reverse"),
            Load::Heads {
                after,
                prefix,
                which: filter,
                items_max,
                whole_max,
            } => {
                let matching = self.matching(after.as_ref(), prefix, filter);
                let all =
                    matching.map(|(key, stored)| (key.clone(), head(disk, stored, *whole_max)));
                Ok(listing::heads(all, *items_max))
            }
            Load::Usage => Ok(Loaded::Usage(StoreUsage {
                bytes: 0,
                room_bytes: if disk.full { 0 } else { u32::MAX.into() },
            })),
            Load::Tree => {
                let stored = self.index.iter();
                let keys =
                    stored.map(|(key, stored)| (key, stored.version, stored.value.is_none()));
                Ok(listing::tree(keys))
            }
            Load::Rows { after, bytes_max } => {
                let rows = self.rows.iter().filter(|(name, _)| !aside::is_row(name));
                let stored = rows.map(|(name, extent)| {
                    let bytes = read_or_mark(disk, extent)?;
                    Ok((name.clone(), Bytes::copy_from_slice(bytes)))
                });
                let stored = stored.collect::<Result<_, StoreError>>()?;
                Ok(listing::rows(&stored, after.clone(), *bytes_max))
            }
            Load::Aside { after, items_max } => {
                Ok(aside::page(&self.rows, disk, after.as_ref(), *items_max))
            }
            Load::Probe(_) => Ok(Loaded::Disk(Ok(DiskState {
                is_full: disk.full,
                ..DiskState::default()
            }))),
            Load::Scrub(_) => Ok(Loaded::Scrubbed {
                next: None,
                bytes: 0,
            }),
        }
    }

    fn matching<'a>(
        &'a self,
        after: Option<&Key>,
        prefix: &'a str,
        filter: &'a ItemFilter,
    ) -> impl Iterator<Item = (&'a Key, &'a StoredItem)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let range = self.index.range::<Key, _>((start, Bound::Unbounded));
        range.filter(move |(key, stored)| {
            key.as_str().starts_with(prefix) && filter.wants(key, stored.value.is_none())
        })
    }

    /// The durable, readable version of a key.
    pub fn version(&self, disk: &Disk, key: &Key) -> Option<Version> {
        let stored = self.index.get(key)?;
        stored.is_readable(disk).then_some(stored.version)
    }

    /// The version of a key in the index, whether or not the disk still has its value.
    pub fn indexed(&self, key: &Key) -> Option<Version> {
        self.index.get(key).map(|stored| stored.version)
    }

    /// All stored keys, including tombstones.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.index.keys()
    }

    pub fn meta(&self, name: &str) -> Option<&Bytes> {
        self.metas.get(name)
    }

    pub fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Writes a group into the disk's cache. [`Store::finish`] flushes it and returns the results.
    pub fn begin(&mut self, disk: &mut Disk, batches: Vec<(StoreId, Batch)>) {
        let mut group = Group::default();
        for (id, batch) in batches {
            let answer = match disk.full && stores_value(&batch) {
                true => Err(StoreError::Full {
                    free_bytes: 1,
                    needed_bytes: 2,
                }),
                false => Ok(self.stage(disk, &mut group, batch)),
            };
            group.results.push((id, answer));
        }
        group.head.high_water = group.head.high_water.max(self.high_water);
        self.lay_out(&mut group);
        self.write(disk, &group);
        self.in_flight = Some(group);
    }

    fn stage(&self, disk: &Disk, group: &mut Group, batch: Batch) -> Vec<Outcome> {
        group.head.high_water = group.head.high_water.max(batch.high_water);
        let mut outcomes = Vec::with_capacity(batch.changes.len());
        for change in batch.changes {
            outcomes.push(match change {
                Change::Merge(item) => self.stage_item(disk, group, item),
                Change::Drop { key, version } => {
                    let stored = group.staged.get(&key).cloned();
                    let stored = stored.unwrap_or_else(|| self.index.get(&key).cloned());
                    if stored.is_some_and(|stored| stored.version == version) {
                        group.staged.insert(key, None);
                    }
                    Outcome::Stored
                }
                Change::Meta { name, value } if name == META_OTHERS => {
                    group.others = Some(value.is_some());
                    Outcome::Stored
                }
                Change::Meta { name, value } => {
                    group.metas.insert(name.to_owned(), value);
                    Outcome::Stored
                }
                Change::Row { name, value } => {
                    group.rows.insert(name, value);
                    Outcome::Stored
                }
                Change::ClearRows => {
                    let names = self.rows.keys().chain(group.rows.keys()).cloned();
                    let names = Vec::from_iter(names.filter(|name| !aside::is_row(name)));
                    group
                        .rows
                        .extend(names.into_iter().map(|name| (name, None)));
                    Outcome::Stored
                }
                Change::SetAside { key, version } => {
                    let stored = self.index.get(&key).filter(|it| it.version == version);
                    if let Some(stored) = stored.filter(|_| !group.staged.contains_key(&key))
                        && let Ok(record) = record(disk, stored)
                    {
                        group
                            .rows
                            .extend([aside::merged(&self.rows, disk, &key, &record)]);
                        group.staged.insert(key, None);
                    }
                    Outcome::Stored
                }
                Change::Release { key, version } => {
                    group
                        .rows
                        .extend(aside::released(&self.rows, disk, &key, version));
                    Outcome::Stored
                }
            });
        }
        outcomes
    }

    fn stage_item(&self, disk: &Disk, group: &mut Group, item: Item) -> Outcome {
        let Item { key, mut record } = item;
        let mut outcome = Outcome::Stored;
        let staged = group.staged.get(&key);
        let stored = staged.map_or_else(|| self.index.get(&key), Option::as_ref);
        if let Some(stored) = stored {
            let readable = staged.is_some() || stored.is_readable(disk);
            let is_merged = |version| merge::kind_of(version).is_some();
            if readable && (is_merged(&stored.version) || is_merged(&record.version)) {
                let value = stored.value.as_ref().and_then(|extent| {
                    let bytes = match staged {
                        Some(_) => &group.body[extent.at..][..extent.length],
                        None => read(disk, extent)?,
                    };
                    postcard::from_bytes(bytes).ok()
                });
                let stored = Record {
                    version: stored.version,
                    value,
                };
                match merge::apply_to_stored(&stored, &record) {
                    (Some(joined), result) => (record, outcome) = (joined, result),
                    (None, result) => return result,
                }
            } else if stored.version > record.version
                && readable
                && self.mutant != Mutant::WallClock
            {
                return Outcome::Newer(stored.version);
            } else if stored.version == record.version && readable {
                return Outcome::Stored;
            }
        }
        if record.value.is_none() && self.mutant == Mutant::TombstonesDropped {
            group.staged.insert(key, None);
            return Outcome::Stored;
        }
        let value = record.value.map(|value| {
            let bytes = postcard::to_vec(&value).expect("a value has a layout");
            let extent = Extent {
                at: group.body.len(),
                length: bytes.len(),
                sum: mix_bytes(0, &bytes),
            };
            group.body.extend(bytes);
            extent
        });
        let version = record.version;
        group
            .staged
            .insert(key, Some(StoredItem { version, value }));
        outcome
    }

    /// Turns the staged changes into header entries, with offsets relative to the body. `write`
    /// makes them absolute once it knows the header's length.
    fn lay_out(&mut self, group: &mut Group) {
        let body = &mut group.body;
        let mut place = |value: &Option<Bytes>| {
            value.as_ref().map(|bytes| {
                let at = body.len();
                body.extend_from_slice(bytes);
                Extent {
                    at,
                    length: bytes.len(),
                    sum: mix_bytes(0, bytes),
                }
            })
        };
        let mut notes = Vec::new();
        for (name, value) in &group.metas {
            notes.push(Entry::Meta(name.clone(), place(value)));
        }
        for (name, value) in &group.rows {
            notes.push(Entry::Row(name.to_vec(), place(value)));
        }
        let items = group.staged.iter().map(|(key, stored)| match stored {
            Some(stored) => Entry::Item(key.clone(), stored.clone()),
            None => Entry::Drop(key.clone()),
        });
        group.head.entries = items.chain(notes).collect();
    }

    fn write(&mut self, disk: &mut Disk, group: &Group) {
        if group.head.entries.is_empty() && group.head.high_water == self.high_water {
            return;
        }
        let sized = postcard::to_vec(&group.head).expect("a head has a layout");
        // An absolute offset takes at most five bytes more than a relative one.
        let room = HEAD_BYTES + sized.len() + 5 * group.head.entries.len();
        let body_sector = self.next_sector + room.div_ceil(SECTOR_BYTES);
        let base = body_sector * SECTOR_BYTES;
        let placed = Head {
            high_water: group.head.high_water,
            entries: group.head.entries.iter().map(|e| e.rebased(base)).collect(),
        };
        let mut head = postcard::to_vec(&placed).expect("a head has a layout");
        head.resize(room - HEAD_BYTES, 0);
        let lengths = (head.len() as u64) << 32 | group.body.len() as u64;
        let sum = mix_bytes(self.chain ^ (self.sequence + 1) ^ lengths, &head);
        let mut bytes = Vec::with_capacity(room);
        for word in [MAGIC, self.sequence + 1, lengths, self.chain, sum] {
            bytes.extend(word.to_le_bytes());
        }
        bytes.extend(head);
        disk.write(self.next_sector, &bytes);
        disk.write(body_sector, &group.body);
    }

    /// Flushes the group in progress and returns its results. After an error the store is reopened,
    /// like the real one, and it is unknown whether the group is durable.
    pub fn finish(&mut self, disk: &mut Disk, rng: &mut SimRng) -> Results {
        let Some(mut group) = self.in_flight.take() else {
            return Vec::new();
        };
        if disk.flush(rng).is_err() {
            if let Ok((mut reopened, _)) = Store::open(disk, self.mutant) {
                reopened.rolled_back = reopened.sequence < self.sequence;
                *self = reopened;
            }
            let unknown = |_| Err(StoreError::Indeterminate("EIO".into()));
            return group
                .results
                .into_iter()
                .map(|(id, answer)| (id, answer.and_then(unknown)))
                .collect();
        }
        let start = self.next_sector;
        if let Some((head, end, chain)) = self.next_head(disk) {
            for entry in head.entries {
                match entry {
                    Entry::Item(key, stored) => drop(self.index.insert(key, stored)),
                    Entry::Drop(key) => drop(self.index.remove(&key)),
                    Entry::Row(name, extent) => self.set_row(name, extent),
                    Entry::Meta(..) => {}
                }
            }
            self.sequence += 1;
            self.next_sector = end;
            self.chain = chain;
        }
        assert!(self.next_sector > start || group.staged.is_empty());
        self.high_water = group.head.high_water;
        disk.others = group.others.unwrap_or(disk.others);
        for (name, value) in std::mem::take(&mut group.metas) {
            if name == META_DAMAGE {
                disk.damage = None;
            }
            match value {
                Some(bytes) => drop(self.metas.insert(name, bytes)),
                None => drop(self.metas.remove(&name)),
            }
        }
        group.results
    }
}

fn stores_value(batch: &Batch) -> bool {
    let stores = |c: &Change| matches!(c, Change::Merge(item) if item.record.value.is_some());
    batch.changes.iter().any(stores)
}
