//! Round's registry: an in-memory key-value map on each board, for scripts.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use roundel_base::limit;

/// A registry value and the time at which it was set.
#[derive(Clone, Debug)]
pub(super) struct RegistryEntry {
    /// The value, exactly as it was given.
    pub(super) value: Box<RawValue>,
    /// Milliseconds since 1970, if the clock is correct.
    pub(super) wall_ms: u64,
    /// Lamport time.
    pub(super) lamport: u64,
}

/// The memory overhead of an entry, besides its key and value.
const ENTRY_BYTES: usize = 64;

/// The registry's entries, limited to `REGISTRY_BYTES_MAX` in total.
#[derive(Clone, Debug, Default)]
pub(super) struct Registry {
    entries: BTreeMap<String, RegistryEntry>,
    bytes: usize,
}

impl Registry {
    /// Inserts or replaces an entry. Returns `false` if the registry would exceed its limit.
    pub(super) fn set(&mut self, key: &str, new: RegistryEntry) -> bool {
        let before = self.entries.get(key).map_or(0, |old| size(key, old));
        let bytes = self.bytes - before + size(key, &new);
        let fits = bytes <= limit::REGISTRY_BYTES_MAX;
        if fits {
            self.bytes = bytes;
            self.entries.insert(key.to_owned(), new);
        }
        fits
    }

    pub(super) fn get(&self, key: &str) -> Option<RegistryEntry> {
        self.entries.get(key).cloned()
    }

    pub(super) fn remove(&mut self, key: &str) -> bool {
        let old = self.entries.remove(key);
        old.inspect(|old| self.bytes -= size(key, old)).is_some()
    }
}

fn size(key: &str, entry: &RegistryEntry) -> usize {
    ENTRY_BYTES + key.len() + entry.value.get().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_count_towards_the_limit_and_free_it_on_removal() {
        let null = || RegistryEntry {
            value: RawValue::NULL.to_owned(),
            wall_ms: 0,
            lamport: 0,
        };
        let mut registry = Registry::default();
        let fitted = (10_000..99_999).filter(|n| registry.set(&n.to_string(), null()));
        assert_eq!(
            fitted.count(),
            limit::REGISTRY_BYTES_MAX / (ENTRY_BYTES + 9)
        );
        assert!(registry.set("10000", null()), "in the place of another");
        assert!(!registry.set("other", null()));
        assert!(registry.remove("10000") && registry.set("other", null()));
    }
}
