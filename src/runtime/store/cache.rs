//! A cache of small records. A hit answers a load without a hand-over to the reader thread, and
//! saves the committer its read before a write, and the hash of the version that it replaces.
//!
//! Entries lie one after another in a single buffer, so they need no allocation of their own. When
//! the buffer is full, the cache starts empty again, and the keys in use return with their next
//! access. A board that stores little allocates little.
//!
//! A segment of readings grows with each write, so only its head is kept, for the committer.
//!
//! The cache holds only durable records: the committer updates it after a group's fsync and before
//! its replies. A record that the reader found in the database is added only if no group was
//! committed meanwhile, because it might be outdated ([`Generation`]).

use std::collections::HashMap;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use roundel_base::item::Key;
use roundel_base::merge;

use super::format::{self, Head};

/// Bytes of all entries.
const BYTES_MAX: usize = 2 * 1_024 * 1_024;
/// Bytes of one entry, which is a key and its encoded record.
const ENTRY_BYTES_MAX: usize = 1_024;
/// Bytes after each entry: its digest in the hash tree, or 0 if only the reader has seen it.
const DIGEST_BYTES: usize = size_of::<u128>();
/// A record takes a multiple of this, so that one of a similar length can take its place.
const RECORD_BYTES_STEP: usize = 16;
/// The segments whose heads are kept.
const SEGMENTS_MAX: usize = 448;

/// Identifies the contents of the database between two commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Generation(u64);

/// The position of an entry in the buffer.
#[derive(Clone, Copy)]
struct Entry {
    start: u32,
    key_bytes: u16,
    record_bytes: u16,
}

impl Entry {
    fn key(self) -> Range<usize> {
        self.start as usize..self.start as usize + usize::from(self.key_bytes)
    }

    fn record(self) -> Range<usize> {
        self.key().end..self.key().end + usize::from(self.record_bytes)
    }

    fn digest(self) -> Range<usize> {
        let start = self.key().end + self.record().len().next_multiple_of(RECORD_BYTES_STEP);
        start..start + DIGEST_BYTES
    }
}

/// Encoded records of clients' keys. Own keys, which belong to files, are never cached.
#[derive(Default)]
pub(super) struct Cache {
    /// Entries by the hash of their key. Keys with the same hash displace each other.
    entries: HashMap<u64, Entry>,
    buffer: Vec<u8>,
    segments: HashMap<Key, (Head, u128)>,
    generation: Generation,
}

impl Cache {
    /// Returns the encoded record of a key, if it is cached.
    pub fn get(&self, key: &Key) -> Option<&[u8]> {
        Some(self.get_with_digest(key)?.0)
    }

    /// Like [`Cache::get`], with the record's digest if that is known.
    pub fn get_with_digest(&self, key: &Key) -> Option<(&[u8], Option<u128>)> {
        let entry = *self.entries.get(&hash(key)?)?;
        let is_same_key = self.buffer[entry.key()] == *key.as_str().as_bytes();
        let digest = u128::from_ne_bytes(*self.buffer[entry.digest()].first_chunk()?);
        is_same_key.then(|| {
            (
                &self.buffer[entry.record()],
                (digest != 0).then_some(digest),
            )
        })
    }

    /// Returns the head and the digest of a segment that was written recently.
    pub fn segment(&self, key: &Key) -> Option<(Head, u128)> {
        key.client_key()?;
        self.segments.get(key).copied()
    }

    /// Returns the generation to pass to [`Cache::fill`] after a read of the database.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Adds a record that was read from the database in `generation`, unless that has ended.
    pub fn fill(&mut self, generation: Generation, key: &Key, record: &[u8]) {
        if generation == self.generation {
            self.set(key, Some(record), 0);
        }
    }

    /// Applies a durable write. `None` deletes the key.
    pub fn update(&mut self, key: &Key, record: Option<&[u8]>, digest: u128) {
        self.generation.0 += 1;
        if key.client_key().is_none() {
            return self.set(key, record, digest);
        } else if self.segments.len() >= SEGMENTS_MAX {
            self.segments.clear();
        }
        let head = record.and_then(|it| format::decode_head(it).ok());
        match head.filter(|it| merge::kind_of(&it.version).is_none()) {
            Some(head) => self.segments.insert(key.clone(), (head, digest)),
            None => self.segments.remove(key),
        };
    }

    /// Forgets all records, because the database was closed or replaced.
    pub fn clear(&mut self) {
        *self = Cache {
            generation: Generation(self.generation.0 + 1),
            ..Cache::default()
        };
    }

    fn set(&mut self, key: &Key, record: Option<&[u8]>, digest: u128) {
        let (Some(hash), key) = (hash(key), key.as_str().as_bytes()) else {
            return;
        };
        let Some(record) = record.filter(|it| key.len() + it.len() <= ENTRY_BYTES_MAX) else {
            self.entries.remove(&hash);
            return;
        };
        let mut entry = Entry {
            start: 0,
            key_bytes: key.len() as u16,
            record_bytes: record.len() as u16,
        };
        let bytes = entry.digest().end;
        let fits = |it: &&mut Entry| {
            it.digest().end - it.key().start == bytes && self.buffer[it.key()] == *key
        };
        if let Some(former) = self.entries.get_mut(&hash).filter(fits) {
            entry.start = former.start;
            *former = entry;
        } else {
            if self.buffer.len() + bytes > BYTES_MAX {
                self.entries.clear();
                self.buffer.clear();
            }
            // The kernel provides the pages only when they are first written.
            self.buffer.reserve_exact(BYTES_MAX - self.buffer.len());
            entry.start = self.buffer.len() as u32;
            self.entries.insert(hash, entry);
            self.buffer.extend_from_slice(key);
            self.buffer.resize(entry.digest().end, 0);
        }
        self.buffer[entry.record()].copy_from_slice(record);
        self.buffer[entry.digest()].copy_from_slice(&digest.to_ne_bytes());
    }
}

fn hash(key: &Key) -> Option<u64> {
    (!key.is_own()).then(|| xxh3_64(key.as_str().as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn key(number: usize) -> Key {
        Key::new(&format!("key {number}")).unwrap()
    }

    #[test]
    fn read_that_a_commit_overtook_is_not_cached() {
        let mut cache = Cache::default();
        let before = cache.generation();
        cache.update(&key(1), None, 0);
        cache.fill(before, &key(1), b"deleted meanwhile");
        assert_eq!(cache.get(&key(1)), None);
        let before = cache.generation();
        cache.clear();
        cache.fill(before, &key(1), b"of another database");
        assert_eq!(cache.get(&key(1)), None);
        cache.fill(cache.generation(), &key(1), b"current");
        assert_eq!(
            cache.get_with_digest(&key(1)),
            Some((&b"current"[..], None))
        );
    }

    #[test]
    fn full_cache_starts_again_within_its_limit() {
        let mut cache = Cache::default();
        let record = [7; 900];
        for number in 0..3 * BYTES_MAX / record.len() {
            cache.update(&key(number), Some(&record), 1);
            assert_eq!(cache.get(&key(number)), Some(&record[..]));
            assert!(cache.buffer.capacity() <= BYTES_MAX);
        }
        assert_eq!(cache.get(&key(0)), None);
    }

    #[test]
    fn sensor_whose_values_vary_in_length_keeps_its_place() {
        let mut cache = Cache::default();
        (0..100).for_each(|number| cache.update(&key(1), Some(&[7; 48][number % 5..]), 1));
        assert_eq!(cache.buffer.len(), "key 1".len() + 48 + DIGEST_BYTES);
    }

    proptest! {
        #[test]
        fn cache_has_the_last_write_unless_that_is_large(
            writes in prop::collection::vec(
                (0..8_usize, prop::option::of((any::<u8>(), prop::sample::select(
                    vec![0, 42, 43, 49, 1_019, 1_020, 70_000],
                )))),
                0..64,
            ),
        ) {
            let (mut cache, mut model) = (Cache::default(), BTreeMap::new());
            for (digest, (number, record)) in (1..).zip(writes) {
                let record = record.map(|(byte, length)| vec![byte; length]);
                cache.update(&key(number), record.as_deref(), digest);
                model.insert(number, (record.filter(|it| it.len() <= 1_019), digest));
                for (number, (record, digest)) in &model {
                    let expected = record.as_deref().map(|it| (it, Some(*digest)));
                    prop_assert_eq!(cache.get_with_digest(&key(*number)), expected);
                }
            }
        }
    }
}
