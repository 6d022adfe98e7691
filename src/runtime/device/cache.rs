//! A small map with expiring entries, for data learned about devices.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use roundel_base::limit;
use roundel_base::sync::lock;

/// Holds at most one entry for each definition that a program can have.
pub(super) struct Cache<K, V>(Mutex<BTreeMap<K, (V, Instant)>>);

impl<K: Ord, V: Clone> Cache<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<V> {
        let entries = self.entries();
        let (value, expiry) = entries.get(key)?;
        (Instant::now() < *expiry).then(|| value.clone())
    }

    /// Caches a value for `ttl`. A full cache drops the entries that expire first.
    pub(super) fn insert(&self, key: K, value: V, ttl: Duration) {
        let mut entries = self.entries();
        if entries.len() >= limit::DEFINITIONS_MAX {
            let first = entries.values().map(|(_, expiry)| *expiry).min();
            entries.retain(|_, (_, expiry)| Some(*expiry) != first);
        }
        entries.insert(key, (value, Instant::now() + ttl));
    }

    pub(super) fn remove(&self, key: &K) {
        self.entries().remove(key);
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<K, (V, Instant)>> {
        lock(&self.0)
    }
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache(Mutex::default())
    }
}
