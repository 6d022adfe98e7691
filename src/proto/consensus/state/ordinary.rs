//! Keys of an older release that did not fit into the strong keys. They stay ordinary items until a
//! client puts or removes them, and only their names are recorded here.

use roundel_base::call::{PageRequest, directed};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{LeaseBinding, Revision, Step, WatchPage};

use super::State;
use super::row_name::RowName;

/// The number of names recorded. Each voter holds them in memory.
const NAMES_MAX: usize = 65_536;
/// The number of names sent with one page.
const PAGE_NAMES_MAX: usize = 1_000;
/// The bytes of those names: the room in a frame besides a full page of keys and their leases.
const PAGE_NAMES_BYTES_MAX: usize = 128 * 1_024;

impl State {
    /// Adopts the values of ordinary keys. Keys that already exist are skipped.
    pub(super) fn adopt(&mut self, items: Vec<(Key, Value)>) {
        for (key, value) in items {
            let step = Step::Put(key.clone(), value, LeaseBinding::Free);
            if self.items.contains_key(&key) {
                continue;
            }
            if self.has_room(std::slice::from_ref(&step)) {
                self.run_step(step);
            } else if self.ordinary.len() < NAMES_MAX {
                self.ordinary.insert(key.clone(), self.revision);
                self.unsaved.mark_changed(RowName::Ordinary(key));
            }
        }
    }

    /// The keys that could not be adopted for lack of room.
    pub fn ordinary(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.ordinary.keys()
    }

    /// Whether the key could not be adopted, and no client has put or removed it since.
    pub fn is_ordinary(&self, key: &Key) -> bool {
        self.ordinary.contains_key(key)
    }

    /// Returns the revision of a key, whether strong or ordinary.
    pub(super) fn version(&self, key: &Key) -> Option<Revision> {
        let strong = self.items.get(key).map(|item| item.revision);
        strong.or_else(|| self.ordinary.get(key).copied())
    }

    /// Stops treating a key as ordinary, because it was put or removed. Returns whether it was
    /// ordinary.
    pub(super) fn remove_ordinary(&mut self, key: &Key) -> bool {
        let existed = self.ordinary.remove(key).is_some();
        if existed {
            self.unsaved.mark_changed(RowName::Ordinary(key.clone()));
        }
        existed
    }

    /// Adds the ordinary keys in a page's range to the page. If there are too many, the page ends
    /// early.
    pub(super) fn add_ordinary(&self, page: &mut WatchPage, request: &PageRequest) {
        let is_within = |key: &Key, last: &Option<Key>| {
            last.as_ref()
                .is_none_or(|last| request.compare(key, last).is_le())
        };
        let end = page.next.clone();
        let names = self.ordinary.range::<Key, _>(super::remaining(request));
        let names = directed(names, request.is_reverse).map(|(key, _)| key);
        let names = names.take_while(|key| is_within(key, &end));
        let names = names.filter(|key| key.as_str().starts_with(&request.prefix));
        let mut bytes = 0;
        for name in names {
            bytes += name.as_str().len();
            if page.ordinary.len() == PAGE_NAMES_MAX || bytes > PAGE_NAMES_BYTES_MAX {
                let last = page.ordinary.last().cloned();
                page.items.retain(|(key, ..)| is_within(key, &last));
                page.leased.retain(|key, _| is_within(key, &last));
                page.next = last;
                return;
            }
            page.ordinary.push(name.clone());
        }
    }
}
