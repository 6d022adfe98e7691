//! The loads and stores that await their result.

use std::collections::VecDeque;

/// A map whose keys are inserted in ascending order and usually removed in that order. Both then
/// take constant time and no allocation.
#[derive(Debug)]
pub(in crate::board) struct Pending<K, V>(VecDeque<(K, V)>);

impl<K: Ord, V> Pending<K, V> {
    pub(super) fn new() -> Self {
        Pending(VecDeque::new())
    }

    /// Adds an entry.
    ///
    /// # Panics
    /// If the key is not above all present ones.
    pub(super) fn push(&mut self, key: K, value: V) {
        let is_last = self.0.back().is_none_or(|(last, _)| *last < key);
        assert!(is_last, "ids are issued in ascending order");
        self.0.push_back((key, value));
    }

    pub(in crate::board) fn remove(&mut self, key: &K) -> Option<V> {
        let entry = match self.0.front()?.0 == *key {
            true => self.0.pop_front(),
            false => {
                let position = self.0.binary_search_by(|(it, _)| it.cmp(key)).ok()?;
                self.0.remove(position)
            }
        };
        entry.map(|(_, value)| value)
    }

    /// Iterates from the oldest entry on.
    pub(in crate::board) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.0.iter()
    }

    pub(in crate::board) fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_removed_once_in_any_order() {
        let mut pending = Pending::new();
        for key in [1, 3, 4, 8] {
            pending.push(key, key * 10);
        }
        let removed = [4, 4, 2, 1, 9].map(|key| pending.remove(&key));
        assert_eq!(removed, [Some(40), None, None, Some(10), None]);
        assert!(pending.values().eq(&[30, 80]));
    }
}
