//! A summary of the changes that have left the history. It shows that a watch of other keys has
//! missed nothing.

use std::collections::BTreeMap;

use roundel_base::item::Key;
use roundel_base::strong::etcd::KeyRange;
use roundel_base::strong::request::Revision;

/// Above this number of intervals, the most similar neighbours are merged.
const INTERVALS_MAX: usize = 256;

/// Disjoint intervals of keys, by their last key. Each has its first key and its latest change.
#[derive(Clone, Debug, Default)]
pub(super) struct Dropped(BTreeMap<Key, (Key, Revision)>);

impl Dropped {
    /// Adds a change. Revisions come in ascending order.
    pub(super) fn add(&mut self, key: Key, revision: Revision) {
        match self.0.range_mut(&key..).next() {
            Some((_, (first, latest))) if *first <= key => *latest = revision,
            _ => drop(self.0.insert(key.clone(), (key, revision))),
        }
        if self.0.len() > INTERVALS_MAX {
            self.halve();
        }
    }

    /// Returns whether one of these keys may have changed after a revision.
    pub(super) fn may_have(&self, keys: &KeyRange, after: Revision) -> bool {
        let intervals = self.0.range(keys.search_start()..).map(|it| it.1);
        let mut overlapping = intervals.take_while(|(first, _)| !keys.ends_before(first));
        overlapping.any(|(_, latest)| *latest > after)
    }

    fn halve(&mut self) {
        let neighbours = self.0.keys().zip(self.0.values().skip(1));
        let mut gaps = Vec::from_iter(neighbours.map(|(last, (next, _))| {
            let pairs = last.as_str().bytes().zip(next.as_str().bytes());
            (pairs.take_while(|(a, b)| a == b).count(), last.clone())
        }));
        gaps.sort_unstable();
        for (_, last) in gaps.drain(INTERVALS_MAX / 2..) {
            if let Some((first, latest)) = self.0.remove(&last)
                && let Some((_, next)) = self.0.range_mut(&last..).next()
            {
                *next = (first, latest.max(next.1));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_every_change_and_spares_other_prefixes() {
        let name = |n: u64| format!("{}/{}", ["a", "z"][n as usize % 2], n * 7_919 % 10_007);
        let mut dropped = Dropped::default();
        for n in 1..5_000 {
            dropped.add(
                Key::new(&format!("strong/{}", name(n))).unwrap(),
                Revision(n),
            );
        }
        assert!(dropped.0.len() <= INTERVALS_MAX);
        assert!((1..5_000).all(|n| dropped.may_have(&KeyRange::single(name(n)), Revision(n - 1))));
        assert!(!dropped.may_have(&KeyRange::single("m/1"), Revision(0)));
        assert!(!dropped.may_have(&KeyRange::all(), Revision(4_999)));
    }
}
