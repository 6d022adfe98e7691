//! Keys of an older release for which there was no room. They stay ordinary ones, of which only the
//! names are known here, until a client puts or removes them.

use std::ops::Bound;

use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Revision, Seen, Step, Tie};

use super::State;
use super::row::Name;

/// Names that are remembered: each voter has them in memory.
const NAMES_MAX: usize = 65_536;
/// Names that are told with a page.
const PAGE_NAMES_MAX: usize = 1_000;
/// Bytes of those names: what a frame has left beside a full page of keys and their leases.
const PAGE_NAMES_BYTES_MAX: usize = 128 * 1_024;

impl State {
    /// Takes values of ordinary keys. Those of keys that are there already are passed over.
    pub(super) fn take_over(&mut self, items: Vec<(Key, Value)>) {
        for (key, value) in items {
            let step = Step::Put(key.clone(), value, Tie::Free);
            if self.items.contains_key(&key) {
                continue;
            }
            if self.has_room(std::slice::from_ref(&step)) {
                self.run(step);
            } else if self.ordinary.len() < NAMES_MAX {
                self.ordinary.insert(key.clone(), self.revision);
                self.unsaved.change(Name::Ordinary(key));
            }
        }
    }

    /// Names of the keys that had no room.
    pub fn ordinary(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.ordinary.keys()
    }

    /// The key had no room, and nobody has put or removed it since.
    pub fn is_ordinary(&self, key: &Key) -> bool {
        self.ordinary.contains_key(key)
    }

    /// What stands under a key, strong or not.
    pub(super) fn version(&self, key: &Key) -> Option<Revision> {
        let strong = self.items.get(key).map(|item| item.revision);
        strong.or_else(|| self.ordinary.get(key).copied())
    }

    /// The key is a strong one from now on, or gone. Whether it was an ordinary one.
    pub(super) fn end_ordinary(&mut self, key: &Key) -> bool {
        let was_there = self.ordinary.remove(key).is_some();
        if was_there {
            self.unsaved.change(Name::Ordinary(key.clone()));
        }
        was_there
    }

    /// Adds the names that belong to a page of strong keys. One with too many of them ends early.
    pub(super) fn add_ordinary(&self, seen: &mut Seen, prefix: &str, after: Option<&Key>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let to = seen.next.as_ref();
        let to = to.map_or(Bound::Unbounded, Bound::Included);
        let names = self.ordinary.range::<Key, _>((from, to));
        let names = names.map(|(key, _)| key);
        let names = names.filter(|key| key.as_str().starts_with(prefix));
        let mut bytes = 0;
        for name in names {
            bytes += name.as_str().len();
            if seen.ordinary.len() == PAGE_NAMES_MAX || bytes > PAGE_NAMES_BYTES_MAX {
                let last = seen.ordinary.last().cloned();
                seen.items.retain(|(key, ..)| Some(key) <= last.as_ref());
                seen.leased.retain(|key, _| Some(key) <= last.as_ref());
                seen.next = last;
                return;
            }
            seen.ordinary.push(name.clone());
        }
    }
}
