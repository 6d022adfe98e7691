//! Reads stores that no board runs on, for `roundel extract`. Not part of the stable interface.
//!
//! Nothing is written below a store. The valid records of all its databases and of its dump are
//! merged by version into a temporary database, so memory does not grow with the data.

use std::fs;
use std::io::{self, Cursor};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fjall::Slice;

use super::db::Db;
use super::{committed, format, journal, large, manifest, names, recover, salvage, table};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::object::{Extent, key};
use roundel_base::store::{META_PROGRAM, META_ROSTER};
use roundel_base::version::{Stamp, Version};

/// What one database holds besides its items.
#[derive(Debug)]
pub struct Source {
    /// The database's directory.
    pub path: PathBuf,
    /// Nothing in it was damaged or missing.
    pub is_whole: bool,
    /// The stored roster.
    pub roster: Option<Bytes>,
    /// The stored program.
    pub program: Option<Bytes>,
    /// The rows of the strong keys.
    pub rows: Vec<(Bytes, Bytes)>,
}

/// The content of a block.
#[derive(Debug)]
pub enum Block {
    /// It matches its checksum.
    Valid(Bytes),
    /// What is left of it, which may be nothing.
    Damaged(Bytes),
}

/// The merged records of some stores.
pub struct Extraction {
    merged: Db,
    scratch: PathBuf,
    stores: Vec<PathBuf>,
}

/// Returns whether a directory holds any part of a store.
pub fn is_store(path: &Path) -> bool {
    let parts = [
        "db/keyspaces",
        "db/version",
        "db.old",
        salvage::DAMAGED,
        "large",
        "names",
    ];
    parts.iter().any(|it| path.join(it).exists())
}

/// Runs the parsers of tables and journals on any bytes, for fuzzing. Counts the entries.
pub fn parse_any(bytes: &[u8]) -> usize {
    let mut count = 0;
    let mut take = |entry: super::entry::Entry<'_>| {
        let _ = (Key::from_bytes(entry.key), entry.value.map(format::decode));
        count += 1;
        Ok(())
    };
    let _ = table::read(Cursor::new(bytes), &mut take);
    let _ = table::read_body(bytes, &mut take);
    let _ = journal::read_from(Cursor::new(bytes), u64::MAX, true, &mut |_, it| take(it));
    let _ = manifest::parse_levels(bytes);
    count
}

fn to_bytes(slice: Slice) -> Bytes {
    Bytes::copy_from_slice(&slice)
}

impl Extraction {
    /// Creates an empty one that keeps its files in the directory `scratch`.
    ///
    /// # Errors
    /// Like all methods: an I/O error in that directory.
    pub fn new(scratch: &Path) -> io::Result<Self> {
        Ok(Extraction {
            merged: recover::create(&scratch.join("merged"))?,
            scratch: scratch.to_owned(),
            stores: Vec::new(),
        })
    }

    /// Adds a store, and returns its databases. The first is the live one, even if it is missing.
    pub fn add(&mut self, store: &Path) -> io::Result<Vec<Source>> {
        self.stores.push(store.to_owned());
        let old = Some(store.join("db.old")).filter(|it| it.exists());
        let databases = [store.join("db")]
            .into_iter()
            .chain(old)
            .chain(salvage::damaged(store));
        let sources = databases.map(|it| self.add_database(it, committed::read(store)));
        let sources: fjall::Result<_> = sources.collect();
        names::read(store, &mut |it| {
            self.merged.merge_unhashed(&it).map_err(io::Error::other)
        })?;
        self.add_large_blocks(store)
            .and(sources)
            .map_err(io::Error::other)
    }

    fn add_database(&self, path: PathBuf, committed: Option<u64>) -> fjall::Result<Source> {
        let copy = recover::create(&self.scratch.join("copy"))?;
        let found = recover::copy(&path, &copy, &self.scratch.join("index"), true)?;
        let live = copy.items.iter().map(|it| (0, it));
        let aside = copy.metas.prefix(format::ASIDE_PREFIX);
        for (skipped, guard) in live.chain(aside.map(|it| (format::ASIDE_PREFIX.len(), it))) {
            let (name, bytes) = guard.into_inner()?;
            if let (Some(key), Ok(record)) =
                (Key::from_bytes(&name[skipped..]), format::decode(&bytes))
            {
                self.merged.merge_unhashed(&Item { key, record })?;
            }
        }
        let rows = copy.rows().into_iter().flat_map(|rows| rows.iter());
        let rows = rows.map(|it| {
            it.into_inner()
                .map(|(name, row)| (to_bytes(name), to_bytes(row)))
        });
        let rows = rows.collect::<fjall::Result<_>>()?;
        Ok(Source {
            path,
            is_whole: !found.has_gaps
                && found.last >= committed
                && copy.tree()? == copy.scan_tree(),
            roster: copy.meta(META_ROSTER)?.map(to_bytes),
            program: copy.meta(META_PROGRAM)?.map(to_bytes),
            rows,
        })
    }

    /// Adds a record for each file of a block, so that [`Extraction::keys`] finds them all.
    fn add_large_blocks(&self, store: &Path) -> fjall::Result<()> {
        let (stamp, node) = (Stamp(0), Id::ZERO);
        let record = format::encode_large(Version { stamp, node }, 0);
        let directories = manifest::entries(&store.join(large::DIRECTORY)).unwrap_or_default();
        let listings = directories.iter().filter_map(|it| fs::read_dir(it).ok());
        for entry in listings.flat_map(|it| it.map_while(Result::ok)) {
            if let Some(block) = entry.file_name().to_str().and_then(large::key_of) {
                self.merged.wait_for_worker()?;
                self.merged.items.insert(&*block.to_bytes(), &record[..])?;
            }
        }
        Ok(())
    }

    /// Iterates over the items whose stored keys start with `prefix`, without removed ones.
    pub fn items(&self, prefix: &[u8]) -> impl Iterator<Item = io::Result<Item>> + use<> {
        let decode = |(name, bytes): (Slice, Slice)| {
            let (key, record) = (Key::from_bytes(&name)?, format::decode(&bytes).ok()?);
            record.value.is_some().then_some(Item { key, record })
        };
        let pairs = self
            .merged
            .items
            .prefix(prefix)
            .map(fjall::Guard::into_inner);
        pairs.filter_map(move |it| it.map(decode).map_err(io::Error::other).transpose())
    }

    /// Iterates over the stored keys that start with `prefix`.
    pub fn keys(&self, prefix: &[u8]) -> impl Iterator<Item = io::Result<Key>> + use<> {
        let names = self.merged.items.prefix(prefix).map(fjall::Guard::key);
        names.filter_map(|it| {
            it.map(|it| Key::from_bytes(&it))
                .map_err(io::Error::other)
                .transpose()
        })
    }

    /// Reads a block from any of the stores.
    pub fn block(&self, block: &Key) -> io::Result<Block> {
        let small = self.merged.items.get(block.to_bytes());
        let small = small
            .map_err(io::Error::other)?
            .and_then(|it| format::decode(&it).ok());
        let large = || {
            self.stores
                .iter()
                .find_map(|it| large::read(it, block).ok())
        };
        Ok(match small.or_else(large).and_then(|record| record.value) {
            Some(value) => Block::Valid(value.bytes().clone()),
            None => {
                let remains = self
                    .stores
                    .iter()
                    .map(|it| large::read_unverified(it, block));
                Block::Damaged(remains.max_by_key(Bytes::len).unwrap_or_default())
            }
        })
    }

    /// Records that a file refers to an extent.
    pub fn mark_named(&self, extent: Extent) -> io::Result<()> {
        let ready = self.merged.wait_for_worker();
        let marked = ready.and_then(|()| self.merged.metas.insert(extent.to_string(), []));
        marked.map_err(io::Error::other)
    }

    /// Returns whether [`Extraction::mark_named`] was called for the extent of a block.
    pub fn is_named(&self, block: &Key) -> io::Result<bool> {
        let is_marked = |extent: Extent| self.merged.metas.contains_key(extent.to_string());
        key::extent_of(block)
            .map_or(Ok(true), is_marked)
            .map_err(io::Error::other)
    }
}
