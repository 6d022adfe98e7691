//! An unlocked part of an encrypted off-site copy, in the format of [`roundel_offsite`].
//!
//! Each root is a day, whether it is current or in the bucket's history. While a pass runs or is
//! held, the bucket has several current roots, and the newest day joins them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `object` | finds the keeper's objects, also in the history |
//! | `folder` | folders and files, from the names in the inventory |
//! | `path` | the paths that stand for unusual names |
//! | `content` | decrypts a file |

mod content;
mod folder;
mod object;
mod path;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use roundel_base::sync::lock;
use roundel_offsite::{
    Cipher, ContentId, CopyKey, DOCUMENT_BYTES_MAX, Entry, KEY_FILE_BYTES_MAX, KeyFile, KeyFiles,
    Name, PageRef, Root, layers, share_of,
};

use crate::day::Day;
use crate::error::Error;
use crate::store::Store;
use crate::wire::Hash;
use crate::wire::snapshot::Snapshot;
pub(crate) use content::OpenFile;
pub(crate) use folder::{CopyReader, folder_node};
use object::Document;
pub(crate) use path::path_of;

/// The newest roots of the history, which are all offered. Before them, the last of each day is.
const RECENT_ROOTS: usize = 48;
/// The roots of the history that are offered.
const OLD_ROOTS_MAX: usize = 400;
/// The days and the roots that are remembered.
const KNOWN_MAX: usize = 4 * OLD_ROOTS_MAX;
const KEY_FILES_MAX: usize = 20;
/// The pages that are kept: their number, and the size of their ciphertext.
const KEPT_PAGES_MAX: (usize, usize) = (64, 4 << 20);
const DAY_MS: u64 = 86_400_000;

/// A bucket with an encrypted copy, and its key.
pub(crate) struct EncryptedCopy {
    pub(crate) store: Store,
    cipher: Cipher,
    /// Each root that was opened, without its pages.
    heads: Mutex<BTreeMap<ContentId, Root>>,
    /// The days that were listed, each with its roots in the order of [`Root::sort`].
    days: Mutex<BTreeMap<Hash, (Day, Vec<ContentId>)>>,
    /// The most recently used one is last.
    pages: Mutex<VecDeque<(PageRef, Arc<[Entry]>)>>,
}

/// A root that the key opens.
struct Head {
    document: Document,
    root: Root,
}

impl EncryptedCopy {
    /// Opens the copy with its key, or with a password of the source's owner.
    pub(crate) async fn unlock(store: Store, typed: &str) -> Result<Self, Error> {
        let (mut listed, mut files) = (object::list(&store, Name::KEYS).await?, Vec::new());
        listed.sort_by_key(|it| (!it.is_current, Reverse(it.time_ms)));
        for Document { id, .. } in listed.into_iter().take(KEY_FILES_MAX) {
            match object::read(&store, Name::Key(id), KEY_FILE_BYTES_MAX).await {
                Ok(bytes) => files.extend(KeyFile::decode(&bytes)),
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        let files = KeyFiles(files);
        if let Some(key) = files.typed_key(typed) {
            return Ok(EncryptedCopy::new(store, &key));
        }
        for settings in files.password_settings() {
            let owner = store.service.env().owner.clone();
            let hash = owner.rehash(typed.to_owned(), settings.to_owned()).await;
            if let Some(key) = hash.and_then(|it| files.unwrap_key(&it)) {
                return Ok(EncryptedCopy::new(store, &key));
            }
        }
        if files.0.is_empty() && object::list(&store, Name::ROOTS).await?.is_empty() {
            return Err(Error::NoCopy);
        }
        // The key does not need its file, since a root proves it too.
        let copy = EncryptedCopy::new(store, &CopyKey::parse(typed).ok_or(Error::WrongSecret)?);
        match copy.days().await?.0.is_empty() {
            true => Err(Error::WrongSecret),
            false => Ok(copy),
        }
    }

    fn new(store: Store, key: &CopyKey) -> Self {
        EncryptedCopy {
            store,
            cipher: Cipher::new(key),
            heads: Mutex::default(),
            days: Mutex::default(),
            pages: Mutex::default(),
        }
    }

    /// Returns the days, the newest first, and the number of those that cannot be read.
    pub(crate) async fn days(&self) -> Result<(Vec<Day>, usize), Error> {
        let documents = offered(object::list(&self.store, Name::ROOTS).await?);
        let mut heads = Vec::new();
        for &document in &documents {
            let root = self.head(document.id).await;
            heads.extend(root.map(|root| Head { document, root }));
        }
        let shares = heads.iter().map(|it| it.root.share.as_str());
        let share = share_of(self.store.place.bucket.as_str(), shares).map(str::to_owned);
        heads.retain(|it| Some(&it.root.share) == share.as_ref());
        let days = days_of(&heads);
        let mut known = lock(&self.days);
        // A page that is open may still use a day that is no longer listed.
        if known.len() > KNOWN_MAX {
            known.clear();
        }
        known.extend(days.iter().map(|it| (it.0.id, it.clone())));
        let days = days.into_iter().map(|(day, _)| day).collect();
        Ok((days, documents.len() - heads.len()))
    }

    pub(crate) async fn day(&self, id: Hash) -> Result<Day, Error> {
        Ok(self.find_day(id).await?.0)
    }

    async fn find_day(&self, id: Hash) -> Result<(Day, Vec<ContentId>), Error> {
        if !lock(&self.days).contains_key(&id) {
            self.days().await?;
        }
        lock(&self.days).get(&id).cloned().ok_or(Error::NoSuchDay)
    }

    /// Returns the roots of a day, in the order in which files are taken from them.
    pub(crate) async fn roots(&self, day: Hash) -> Result<Vec<Arc<Root>>, Error> {
        let mut roots = Vec::new();
        for id in self.find_day(day).await?.1 {
            roots.push(Arc::new(self.root(id).await?));
        }
        Ok(roots)
    }

    async fn root(&self, id: ContentId) -> Result<Root, Error> {
        match object::read(&self.store, Name::Root(id), DOCUMENT_BYTES_MAX).await {
            Err(Error::NotArrived) => Err(Error::NoSuchDay),
            bytes => Ok(Root::open(&self.cipher, id, &bytes?)?),
        }
    }

    async fn head(&self, id: ContentId) -> Result<Root, Error> {
        if let Some(head) = lock(&self.heads).get(&id) {
            return Ok(head.clone());
        }
        let head = Root {
            pages: Vec::new(),
            ..self.root(id).await?
        };
        let mut heads = lock(&self.heads);
        if heads.len() > KNOWN_MAX {
            heads.clear();
        }
        heads.insert(id, head.clone());
        Ok(head)
    }

    /// Returns the entries of a page, and keeps them, because each picture is a request of its own.
    pub(crate) async fn page(&self, page: &PageRef) -> Result<Arc<[Entry]>, Error> {
        let kept = {
            let mut pages = lock(&self.pages);
            let at = pages.iter().position(|it| it.0 == *page);
            at.and_then(|at| pages.remove(at))
        };
        let entries = match kept {
            Some((_, entries)) => entries,
            None => {
                let bytes = object::read(&self.store, page.name(), DOCUMENT_BYTES_MAX).await?;
                page.open(&self.cipher, &bytes)?.into()
            }
        };
        let mut pages = lock(&self.pages);
        pages.push_back((*page, entries.clone()));
        while pages.len() > KEPT_PAGES_MAX.0
            || pages.iter().map(|it| it.0.bytes as usize).sum::<usize>() > KEPT_PAGES_MAX.1
        {
            pages.pop_front();
        }
        Ok(entries)
    }
}

/// Chooses the roots to open: those of the current state, and then the others from the newest.
fn offered(mut all: Vec<Document>) -> Vec<Document> {
    let current = Vec::from_iter(all.iter().copied().filter(|it| it.is_current));
    let current = layers(current, |it| it.time_ms);
    all.retain(|it| !current.contains(it));
    all.sort_by_key(|it| Reverse(it.time_ms));
    let mut older = all.split_off(all.len().min(RECENT_ROOTS));
    older.dedup_by_key(|it| it.time_ms / DAY_MS);
    let others = all.into_iter().chain(older).take(OLD_ROOTS_MAX);
    let others = others.map(|document| Document {
        is_current: false,
        ..document
    });
    current.into_iter().chain(others).collect()
}

/// Returns the days with their roots. The first one joins the current roots.
fn days_of(heads: &[Head]) -> Vec<(Day, Vec<ContentId>)> {
    let mut current = Vec::from_iter(heads.iter().filter(|it| it.document.is_current));
    current.sort_by_key(|it| it.root.rank());
    let is_first = |head: &Head| {
        current
            .first()
            .is_some_and(|it| it.document == head.document)
    };
    let mut others = Vec::from_iter(heads.iter().filter(|it| !is_first(it)));
    others.sort_by_key(|it| Reverse(it.root.time_ms));
    let states = [&current[..]].into_iter().chain(others.chunks(1));
    let days = states.filter_map(|state| {
        let roots = Vec::from_iter(state.iter().map(|it| it.document.id));
        let id = Hash::of(&Vec::from_iter(roots.iter().flat_map(|it| it.0)));
        let time_ms = state.iter().map(|it| it.root.time_ms).max()?;
        let snapshot = Arc::new(Snapshot {
            time_ms: i64::try_from(time_ms).unwrap_or(i64::MAX),
            tree: id,
            host: String::new(),
            folder: state[0].root.title().to_owned(),
            original: None,
        });
        Some((Day { id, snapshot }, roots))
    });
    days.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(hour: u64, is_current: bool) -> Document {
        Document {
            id: ContentId(u128::from(hour).to_be_bytes()),
            time_ms: hour * 3_600_000,
            is_current,
        }
    }

    #[test]
    fn hourly_roots_of_years_become_two_days_of_hours_and_then_days() {
        let all = Vec::from_iter((0..=24_000).map(|it| document(it, it == 24_000)));
        let hours = Vec::from_iter(offered(all).iter().map(|it| it.time_ms / 3_600_000));
        assert_eq!(hours.len(), 1 + OLD_ROOTS_MAX);
        assert_eq!(hours[..2], [24_000, 23_999]);
        assert_eq!(hours[48..51], [23_952, 23_951, 23_927]);
    }

    #[test]
    fn newest_day_joins_the_current_roots_and_prefers_those_that_are_not_outdated() {
        let head = |(hour, is_current, is_outdated)| Head {
            document: document(hour, is_current),
            root: Root {
                time_ms: hour,
                is_outdated,
                ..Root::default()
            },
        };
        let heads = [(4, true, true), (3, true, false), (2, true, false)];
        let heads = Vec::from_iter(heads.into_iter().chain([(1, false, false)]).map(head));
        let days = days_of(&heads).into_iter().map(|(day, roots)| {
            let hours = Vec::from_iter(roots.iter().map(|it| it.0[15]));
            (day.snapshot.time_ms, hours)
        });
        let expected = [(4, vec![3, 2, 4]), (4, vec![4]), (2, vec![2]), (1, vec![1])];
        assert_eq!(Vec::from_iter(days), expected);
    }
}
