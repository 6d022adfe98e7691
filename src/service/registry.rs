//! Round's registry: texts that a board keeps in its memory, for scripts.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use roundel_base::limit;

/// A value and its times.
#[derive(Clone, Debug)]
pub(super) struct Kept {
    /// As it was given.
    pub(super) value: Box<RawValue>,
    /// Milliseconds since 1970, as far as the clock is right.
    pub(super) wall_ms: u64,
    /// Lamport time.
    pub(super) lamport: u64,
}

/// The memory of an entry beside its key and its value.
const ENTRY_BYTES: usize = 64;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Registry {
    entries: BTreeMap<String, Kept>,
    bytes: usize,
}

impl Registry {
    /// False: there is no room.
    pub(super) fn set(&mut self, key: &str, new: Kept) -> bool {
        let before = self.entries.get(key).map_or(0, |old| size(key, old));
        let bytes = self.bytes - before + size(key, &new);
        let fits = bytes <= limit::REGISTRY_BYTES_MAX;
        if fits {
            self.bytes = bytes;
            self.entries.insert(key.to_owned(), new);
        }
        fits
    }

    pub(super) fn get(&self, key: &str) -> Option<Kept> {
        self.entries.get(key).cloned()
    }

    pub(super) fn remove(&mut self, key: &str) -> bool {
        let old = self.entries.remove(key);
        old.inspect(|old| self.bytes -= size(key, old)).is_some()
    }
}

fn size(key: &str, kept: &Kept) -> usize {
    ENTRY_BYTES + key.len() + kept.value.get().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_fill_it_too_and_give_their_room_back() {
        let null = || Kept {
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
