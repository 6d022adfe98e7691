//! An unlocked repository: its snapshots, and the index of its blobs.
//!
//! restic may write meanwhile. It stores packs, then their index file, and then the snapshot; a
//! prune removes a pack only after a new index file names the blobs that it has moved. So a reader
//! that misses something loads the index again, and only then calls it damage.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::{RwLock, RwLockReadGuard};

use roundel_base::sync::lock;

use crate::day::Day;
use crate::error::{Error, check_memory};
use crate::store::{Listed, Store};
use crate::table::Table;
use crate::unlock::read_format;
use crate::wire::cipher::Key;
use crate::wire::compression::Decompressor;
use crate::wire::snapshot::Snapshot;
use crate::wire::tree::Tree;
use crate::wire::{FormatError, Hash, index};

/// The largest blob or file after decompression. A folder of 300,000 files takes this much.
pub(crate) const CONTENT_BYTES_MAX: usize = 128 << 20;
/// restic keeps its files below this size, so that memory for more is rarely checked for.
const USUAL_FILE_BYTES_MAX: usize = 12 << 20;
/// The bytes that a blob takes in the index files of format 1, and in those of format 2.
const INDEX_BYTES_PER_BLOB: [u64; 2] = [110, 40];
/// Attempts to load an index whose files are being replaced.
const LOADS_MAX: usize = 3;
const DAYS_MAX: usize = 20_000;
/// The trees of recent paths that are kept: their number, and the size of their JSON.
const KEPT_TREES_MAX: (usize, usize) = (64, 16 << 20);

/// A repository, with its master key.
pub(crate) struct Repository {
    pub(crate) store: Store,
    pub(crate) key: Key,
    format: u32,
    index: RwLock<Index>,
    snapshots: Mutex<BTreeMap<Hash, Arc<Snapshot>>>,
    /// The most recently used one is last.
    trees: Mutex<VecDeque<(Hash, Arc<Tree>, usize)>>,
}

#[derive(Default)]
pub(crate) struct Index {
    pub(crate) table: Table,
    /// Increases with each load.
    pub(crate) generation: u64,
    /// The files that were loaded; `None` until a load has ended.
    files: Option<Vec<Listed>>,
    /// A file could not be read, so a blob that is not in the table may exist.
    pub(crate) is_partial: bool,
}

impl Repository {
    pub(crate) async fn open(store: Store, key: Key) -> Result<Self, Error> {
        let repository = Repository {
            format: read_format(&store, &key).await?,
            store,
            key,
            index: RwLock::default(),
            snapshots: Mutex::default(),
            trees: Mutex::default(),
        };
        repository.refresh_index(0).await?;
        Ok(repository)
    }

    pub(crate) async fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().await
    }

    /// Loads the index again if its files have changed. Returns whether it is now newer than
    /// `generation`.
    pub(crate) async fn refresh_index(&self, generation: u64) -> Result<bool, Error> {
        let mut files = self.store.list("index").await?;
        let mut index = self.index.write().await;
        for _ in 0..LOADS_MAX {
            let is_loaded = index.files.as_ref() == Some(&files);
            if is_loaded || (index.files.is_some() && index.generation != generation) {
                break;
            }
            // Two tables would take twice the memory.
            *index = Index {
                generation: index.generation + 1,
                is_partial: true,
                ..Index::default()
            };
            (index.table, index.is_partial) = self.load(&files).await?;
            let loaded = std::mem::replace(&mut files, self.store.list("index").await?);
            index.files = Some(loaded).filter(|it| *it == files);
        }
        Ok(index.generation != generation)
    }

    /// Makes the next [`Repository::refresh_index`] load an index that lacks a file.
    pub(crate) async fn retry_partial_index(&self) {
        if self.index().await.is_partial {
            self.index.write().await.files = None;
        }
    }

    /// Returns the table, and whether a file was unavailable. A damaged file only spoils its blobs.
    async fn load(&self, files: &[Listed]) -> Result<(Table, bool), Error> {
        let (mut table, mut is_partial) = (Table::default(), false);
        let bytes = files.iter().map(|it| it.bytes).sum::<u64>();
        table.check_room(bytes / INDEX_BYTES_PER_BLOB[usize::from(self.format > 1)])?;
        let mut decompressor = Decompressor::default();
        for file in files {
            let path = format!("index/{}", file.id);
            match self.read(&path, &mut decompressor, index::parse).await {
                Ok(packs) => table.add(&packs)?,
                Err(Error::Unavailable) => is_partial = true,
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        table.sort();
        Ok((table, is_partial))
    }

    /// Reads an index file or a snapshot.
    async fn read<T>(
        &self,
        path: &str,
        decompressor: &mut Decompressor,
        parse: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<T, Error> {
        let mut sealed = self.store.read(path, CONTENT_BYTES_MAX as u64).await?;
        let plain = self.key.open(&mut sealed)?;
        let json: Cow<[u8]> = match decompressor.document(plain, USUAL_FILE_BYTES_MAX) {
            Err(FormatError::TooLarge) => {
                check_memory(2 * CONTENT_BYTES_MAX as u64)?;
                decompressor.document(plain, CONTENT_BYTES_MAX)?
            }
            json => json?,
        };
        Ok(parse(&json)?)
    }

    /// Returns the days, the newest first, and the number of those that cannot be read.
    pub(crate) async fn days(&self) -> Result<(Vec<Day>, usize), Error> {
        let files = self.store.list("snapshots").await?;
        if files.len() > DAYS_MAX {
            return Err(Error::TooLarge("the number of days in this backup"));
        }
        let is_listed = |id: &Hash| files.binary_search_by_key(id, |it| it.id).is_ok();
        lock(&self.snapshots).retain(|id, _| is_listed(id));
        let (mut days, mut unreadable) = (Vec::new(), 0);
        for file in &files {
            match self.day(file.id).await {
                Ok(day) => days.push(day),
                Err(Error::NoSuchDay) => {}
                Err(_) => unreadable += 1,
            }
        }
        days.sort_by_key(|it| std::cmp::Reverse(it.snapshot.time_ms));
        Ok((days, unreadable))
    }

    pub(crate) async fn day(&self, id: Hash) -> Result<Day, Error> {
        let known = lock(&self.snapshots).get(&id).cloned();
        if let Some(snapshot) = known {
            return Ok(Day { id, snapshot });
        }
        let (path, decompressor) = (format!("snapshots/{id}"), &mut Decompressor::default());
        let snapshot = match self.read(&path, decompressor, Snapshot::parse).await {
            Err(Error::Missing) => return Err(Error::NoSuchDay),
            snapshot => Arc::new(snapshot?),
        };
        lock(&self.snapshots).insert(id, snapshot.clone());
        Ok(Day { id, snapshot })
    }

    /// Returns whether restic has removed a day. What only that day had is then gone by design.
    pub(crate) async fn has_expired(&self, day: Hash) -> bool {
        self.store.find(&format!("snapshots/{day}")).await.err() == Some(Error::Missing)
    }

    pub(crate) fn kept_tree(&self, id: &Hash) -> Option<Arc<Tree>> {
        let mut trees = lock(&self.trees);
        let at = trees.iter().position(|it| it.0 == *id)?;
        let kept = trees.remove(at)?;
        trees.push_back(kept.clone());
        Some(kept.1)
    }

    /// Keeps a tree, because each picture of a folder is a request of its own. The largest is kept
    /// whatever its size.
    pub(crate) fn keep_tree(&self, id: Hash, tree: Arc<Tree>, bytes: usize) {
        let mut trees = lock(&self.trees);
        trees.push_back((id, tree, bytes));
        let sizes = |trees: &VecDeque<(Hash, Arc<Tree>, usize)>| {
            let sizes = trees.iter().map(|it| it.2);
            sizes.clone().sum::<usize>() - sizes.max().unwrap_or(0)
        };
        while trees.len() > KEPT_TREES_MAX.0 || sizes(&trees) > KEPT_TREES_MAX.1 {
            trees.pop_front();
        }
    }
}
