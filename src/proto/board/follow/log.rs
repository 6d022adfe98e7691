//! The latest record of each key that has changed recently, in the order of the changes.

use std::collections::BTreeMap;

use crate::board::context::Context;
use roundel_base::item::{Item, Key, Record};
use roundel_base::limit;
use roundel_base::rng::RngExt;

/// Beyond either size, the oldest change is dropped. A follower that lacks it reads all keys again.
const ITEMS_MAX: usize = 4_096;
const BYTES_MAX: usize = 2 << 20;

/// The log of changes. A position is the number of the last change that a follower has.
#[derive(Debug, Default)]
pub(super) struct Log {
    items: BTreeMap<u64, Item>,
    numbers: BTreeMap<Key, u64>,
    bytes: usize,
    /// The lowest position after which no change is missing.
    first: u64,
    last: u64,
    /// The position of the last follower that began by reading all keys.
    listed: u64,
}

impl Log {
    /// Creates a log at a random position, so that it takes none of another log for its own.
    pub(super) fn new(cx: &mut Context) -> Self {
        let start = cx.rng.random_range(1 << 40..1 << 52);
        Log {
            first: start,
            last: start,
            ..Log::default()
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.last
    }

    /// Returns the position for a follower that is about to read all keys.
    pub(super) fn begin_listing(&mut self) -> u64 {
        self.listed = self.last;
        self.last
    }

    /// Returns a position that no follower has yet.
    pub(super) fn new_position(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Returns whether the log has all changes after a position.
    pub(super) fn has(&self, position: u64) -> bool {
        (self.first..=self.last).contains(&position)
    }

    /// Makes every position invalid.
    pub(super) fn clear(&mut self) {
        self.items.clear();
        self.numbers.clear();
        (self.first, self.bytes) = (self.new_position(), 0);
    }

    /// Returns the last record of a key, unless a follower has listed all keys since. That listing
    /// may have missed the record while only one replica had it, so it must be logged again.
    pub(super) fn record_of(&self, key: &Key) -> Option<&Record> {
        let number = self.numbers.get(key).filter(|it| **it > self.listed)?;
        Some(&self.items.get(number)?.record)
    }

    /// Appends a key's record, unless that is its last one.
    pub(super) fn push(&mut self, key: Key, mut record: Record) {
        if self.record_of(&key) == Some(&record) {
            return;
        }
        record.value = record.value.map(|it| it.detached());
        let (number, item) = (self.new_position(), Item { key, record });
        let replaced = self.numbers.insert(item.key.clone(), number);
        let replaced = replaced.and_then(|it| self.items.remove(&it));
        self.bytes = self.bytes + item.bytes() - replaced.map_or(0, |it| it.bytes());
        self.items.insert(number, item);
        while (self.items.len() > ITEMS_MAX || self.bytes > BYTES_MAX)
            && let Some((number, oldest)) = self.items.pop_first()
        {
            self.numbers.remove(&oldest.key);
            (self.first, self.bytes) = (number, self.bytes - oldest.bytes());
        }
    }

    /// Returns a page of the changes after a position, and the position after that page.
    pub(super) fn after(&self, position: u64, prefix: &str, is_exact: bool) -> (Vec<Item>, u64) {
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (number, item) in self.items.range(position + 1..) {
            let rest = item.key.as_str().strip_prefix(prefix);
            if rest.is_some_and(|it| it.is_empty() || !is_exact) {
                bytes += item.bytes();
                let is_full = page.len() >= limit::PAGE_ITEMS_MAX || bytes > limit::PAGE_BYTES_MAX;
                if is_full && !page.is_empty() {
                    return (page, number - 1);
                }
                page.push(item.clone());
            }
        }
        (page, self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;
    use roundel_base::version::{Stamp, Version};

    #[test]
    fn record_is_repeated_only_after_a_listing() {
        let (stamp, node) = (Stamp(1), Id::ZERO);
        let record = Record {
            version: Version { stamp, node },
            value: None,
        };
        let mut log = Log::default();
        let count_after = |log: &mut Log, position| {
            log.push(Key::new("a").unwrap(), record.clone());
            log.after(position, "", false).0.len()
        };
        assert_eq!((count_after(&mut log, 0), count_after(&mut log, 1)), (1, 0));
        let position = log.begin_listing();
        assert_eq!(count_after(&mut log, position), 1);
    }
}
