//! Folder listings: paging by index, and a cache.
//!
//! Browse addresses entries by their index and must report their total, whereas the ring lists by
//! key. So a folder is listed once in full, and its first entries are kept for the following pages.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use roundel_base::time::Time;

use super::didl::{Entry, Path};

/// How long a listing is reused, and so how late a change may appear.
pub(super) const CACHE_TIME: Duration = Duration::from_secs(30);
/// Entries of one response.
const PAGE_ENTRIES_MAX: usize = 200;
/// Entries that are kept of one folder.
const FOLDER_ENTRIES_MAX: usize = 10_000;
/// Bytes that are kept of one folder. Only names of over 160 bytes reach this first.
const FOLDER_BYTES_MAX: usize = 2 * 1_024 * 1_024;
/// Folders in the cache: a few players, each with the parents of the folder that it shows.
const CACHE_FOLDERS_MAX: usize = 16;
/// Bytes of all entries in the cache.
const CACHE_BYTES_MAX: usize = 2 * FOLDER_BYTES_MAX;

/// The entries that a request asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    start: usize,
    /// 1 to [`PAGE_ENTRIES_MAX`].
    count: usize,
}

impl Window {
    /// Takes StartingIndex and RequestedCount, where 0 requests all entries.
    pub(super) fn new(start: u32, count: u32) -> Self {
        Window {
            start: start as usize,
            count: match count {
                0 => PAGE_ENTRIES_MAX,
                _ => PAGE_ENTRIES_MAX.min(count as usize),
            },
        }
    }

    pub(super) fn of<T>(self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.start).take(self.count)
    }
}

/// The first entries of a folder, and the number of all.
#[derive(Debug, Default)]
pub(super) struct Folder {
    first: Vec<Entry>,
    /// The memory of `first`.
    bytes: usize,
    total: usize,
}

impl Folder {
    /// Adds the next entry of the listing.
    pub(super) fn push(&mut self, entry: Entry) {
        if self.first.len() < FOLDER_ENTRIES_MAX && self.bytes < FOLDER_BYTES_MAX {
            self.bytes += size_of::<Entry>() + entry.name.len();
            self.first.push(entry);
        }
        self.total += 1;
    }

    pub(super) fn total(&self) -> usize {
        self.total
    }

    /// Returns the name of the last entry that is kept.
    pub(super) fn last_name(&self) -> Option<&str> {
        self.first.last().map(|entry| entry.name.as_str())
    }

    /// Returns a page, or `None` if it has entries that are not kept.
    pub(super) fn page(&self, window: Window) -> Option<Vec<Entry>> {
        let end = window.start.saturating_add(window.count).min(self.total);
        let is_kept = end <= self.first.len() || window.start >= self.total;
        is_kept.then(|| window.of(self.first.iter()).cloned().collect())
    }

    /// Starts a page that is completed from a listing of the entries after [`Folder::last_name`].
    pub(super) fn uncached_page(&self, window: Window) -> Page {
        Page {
            entries: window.of(self.first.iter()).cloned().collect(),
            to_skip: window.start.saturating_sub(self.first.len()),
            count: window.count,
        }
    }
}

/// A page that is being filled from a listing.
pub(super) struct Page {
    entries: Vec<Entry>,
    to_skip: usize,
    count: usize,
}

impl Page {
    /// Takes the next entry of the listing. Returns whether more are needed.
    pub(super) fn push(&mut self, entry: Entry) -> bool {
        match self.to_skip {
            0 => self.entries.push(entry),
            _ => self.to_skip -= 1,
        }
        self.entries.len() < self.count
    }

    pub(super) fn finish(self) -> Vec<Entry> {
        self.entries
    }
}

/// The folders that were listed last, oldest first. The cache knows nothing about access: a caller
/// checks for each request that the bucket is still public.
#[derive(Default)]
pub(super) struct Cache(VecDeque<Cached>);

struct Cached {
    path: Path,
    folder: Arc<Folder>,
    listed_at: Time,
}

impl Cache {
    pub(super) fn get(&mut self, path: &Path, now: Time) -> Option<Arc<Folder>> {
        self.0
            .retain(|cached| now.since(cached.listed_at) < CACHE_TIME);
        let found = self.0.iter().find(|cached| cached.path == *path);
        found.map(|cached| cached.folder.clone())
    }

    pub(super) fn insert(&mut self, path: Path, folder: Arc<Folder>, now: Time) {
        self.0.retain(|cached| cached.path != path);
        self.0.push_back(Cached {
            path,
            folder,
            listed_at: now,
        });
        while self.0.len() > CACHE_FOLDERS_MAX || self.bytes() > CACHE_BYTES_MAX {
            self.0.pop_front();
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    fn bytes(&self) -> usize {
        self.0.iter().map(|cached| cached.folder.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    fn entries(count: usize, name_bytes: usize) -> Vec<Entry> {
        let entry = |number| Entry::folder(format!("{number:0name_bytes$}/"));
        (0..count).map(entry).collect()
    }

    fn folder(entries: &[Entry]) -> Folder {
        let mut folder = Folder::default();
        entries.iter().for_each(|entry| folder.push(entry.clone()));
        folder
    }

    fn path(number: usize) -> Path {
        Path::from_id(&URL_SAFE_NO_PAD.encode(format!("films/{number}/"))).unwrap()
    }

    /// Reads a page as Browse does, with `all` in place of the ring.
    fn page(folder: &Folder, all: &[Entry], window: Window) -> Vec<Entry> {
        folder.page(window).unwrap_or_else(|| {
            let mut page = folder.uncached_page(window);
            let mut rest = all
                .iter()
                .filter(|it| Some(it.name.as_str()) > folder.last_name());
            rest.all(|entry| page.push(entry.clone()));
            page.finish()
        })
    }

    #[test]
    fn pages_add_up_to_the_folder_also_beyond_the_cached_entries() {
        for (count, name_bytes) in [(0, 5), (200, 5), (10_000, 5), (10_450, 5), (2_500, 1_000)] {
            let all = entries(count, name_bytes);
            let folder = folder(&all);
            assert_eq!(folder.total(), count);
            assert!(folder.first.len() <= FOLDER_ENTRIES_MAX);
            assert!(folder.bytes < FOLDER_BYTES_MAX + 2_048);
            for (requested, size) in [(0, 200), (5_000, 200), (33, 33)] {
                for (number, expected) in all.chunks(size).enumerate() {
                    let window = Window::new((number * size) as u32, requested);
                    assert_eq!(page(&folder, &all, window), expected);
                }
            }
        }
    }

    #[test]
    fn page_past_the_end_is_empty_without_a_listing() {
        let folder = folder(&entries(10_001, 5));
        for start in [10_001, u32::MAX] {
            assert_eq!(folder.page(Window::new(start, u32::MAX)), Some(Vec::new()));
        }
    }

    #[test]
    fn cached_folder_expires() {
        let mut cache = Cache::default();
        cache.insert(path(0), Arc::default(), Time::ZERO);
        assert!(cache.get(&path(1), Time::ZERO).is_none());
        assert!(cache.get(&path(0), Time::ZERO + CACHE_TIME / 2).is_some());
        assert!(cache.get(&path(0), Time::ZERO + CACHE_TIME).is_none());
    }

    #[test]
    fn cache_is_bounded_and_keeps_the_newest_folder() {
        for folder in [folder(&[]), folder(&entries(2_500, 1_000))].map(Arc::new) {
            let mut cache = Cache::default();
            for number in 0..100 {
                cache.insert(path(number), folder.clone(), Time::ZERO);
                assert!(cache.0.len() <= CACHE_FOLDERS_MAX && cache.bytes() <= CACHE_BYTES_MAX);
                assert!(cache.get(&path(number), Time::ZERO).is_some());
            }
        }
    }
}
