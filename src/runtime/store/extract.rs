//! Reads stores that no board runs on, for `roundel extract`.
//!
//! Nothing is written below a store. The valid records of all its databases and of its dump are
//! merged by version into a temporary database, so memory does not grow with the data.
//!
//! A database that is whole, and has lost nothing before, decides which files existed up to its
//! last write. All other finds are kept apart, since they include removed files.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Cursor};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fjall::Slice;

use super::db::{DAMAGE, Db, FOUND, KEPT};
use super::{committed, format, found, journal, large, manifest, names, recover, salvage, table};
use roundel_base::id::Id;
use roundel_base::integrity::{META_INTEGRITY, shown_name};
use roundel_base::item::{Item, Key};
use roundel_base::object::{Extent, extents_of, key};
use roundel_base::store::{META_DAMAGE, META_PROGRAM, META_ROSTER};
use roundel_base::version::{Stamp, Version};
use roundel_proto::board::has_all_records;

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
    /// The other finds. Its metas have the file of each block that is out of place.
    other: Db,
    shows_other: bool,
    /// The newest timestamp of the databases that decide, if there are any.
    decided_until: Option<Stamp>,
    scratch: PathBuf,
    stores: Vec<PathBuf>,
}

pub use super::manifest::listed_tables;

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
            other: recover::create(&scratch.join("other"))?,
            shows_other: false,
            decided_until: None,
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
        let sources = databases.map(|it| self.add_database(it, store));
        let sources: fjall::Result<_> = sources.collect();
        names::read(store, &mut |it| {
            self.other.merge_unhashed(&it).map_err(io::Error::other)
        })?;
        self.add_large_blocks(store)
            .and(sources)
            .map_err(io::Error::other)
    }

    /// Ends the adding. Returns whether there are other finds of which any content is left.
    pub fn decide(&self) -> io::Result<bool> {
        let mut has_other = false;
        for guard in self.other.items.iter() {
            has_other |= guard
                .into_inner()
                .and_then(|it| self.sort_find(&it.0, &it.1))
                .map_err(io::Error::other)?;
        }
        Ok(has_other)
    }

    /// Merges or drops a find, unless it stays apart. Returns whether it does.
    fn sort_find(&self, name: &[u8], bytes: &[u8]) -> fjall::Result<bool> {
        if let (Some(key), Ok(record)) = (Key::from_bytes(name), format::decode(bytes)) {
            let current = self
                .merged
                .items
                .get(name)?
                .and_then(|it| format::decode(&it).ok());
            let is_newer = current.as_ref().map(|it| record.version > it.version);
            if is_newer.unwrap_or(Some(record.version.stamp) > self.decided_until)
                || self.decided_until.is_none()
            {
                self.merged.merge_unhashed(&Item { key, record })?;
            } else if let Some(value) = record
                .value
                .filter(|_| current.is_none_or(|it| it.value.is_none()))
            {
                let first =
                    extents_of(&key, &value).and_then(|it| Some(key::block(*it.first()?, 0)));
                if first.map_or(Ok(true), |it| self.merged.items.contains_key(it.to_bytes()))? {
                    return Ok(shown_name(&key).is_some());
                }
            }
        }
        self.other.wait_for_worker()?;
        self.other.items.remove(name).map(|()| false)
    }

    /// Returns whether the stored key of any other find starts with `prefix`.
    pub fn has_other_with(&self, prefix: &[u8]) -> bool {
        self.other.items.prefix(prefix).next().is_some()
    }

    /// Makes [`Extraction::items`] return the other finds from now on.
    pub fn show_other(&mut self) {
        self.shows_other = true;
    }

    /// Notes the blocks that are kept for a recovery, or that e2fsck has found.
    fn add_misplaced_blocks(&self, db: &Db, store: &Path) -> io::Result<()> {
        let lost = store.ancestors().take(3).map(|it| it.join("lost+found"));
        for directory in lost.chain([KEPT, FOUND].map(|it| store.join(it))) {
            found::each_block(db, &directory, |block, file| {
                let noted = self
                    .other
                    .metas
                    .insert(&*block.to_bytes(), file.as_os_str().as_bytes());
                noted
                    .and_then(|()| self.add_block(&block))
                    .map_err(io::Error::other)
            })?;
        }
        Ok(())
    }

    fn add_block(&self, block: &Key) -> fjall::Result<()> {
        let (stamp, node) = (Stamp(0), Id::ZERO);
        self.merged.wait_for_worker()?;
        match self.merged.items.contains_key(block.to_bytes())? {
            true => Ok(()),
            false => self.merged.items.insert(
                &*block.to_bytes(),
                format::encode_large(Version { stamp, node }, 0),
            ),
        }
    }

    fn add_database(&mut self, path: PathBuf, store: &Path) -> fjall::Result<Source> {
        let copy = recover::create(&self.scratch.join("copy"))?;
        let found = recover::copy(&path, &copy, &self.scratch.join("index"), true)?;
        let is_whole = !found.has_gaps
            && found.last >= committed::read(store)
            && copy.tree()? == copy.scan_tree();
        let decides = is_whole
            && path == store.join("db")
            && !store.join(DAMAGE).exists()
            && copy.meta(META_DAMAGE)?.is_none()
            && copy
                .meta(META_INTEGRITY)?
                .is_none_or(|it| has_all_records(&it));
        if decides {
            self.decided_until = self.decided_until.max(Some(Stamp(copy.newest_stamp()?)));
        }
        self.add_misplaced_blocks(&copy, store)?;
        let live = copy.items.iter().map(|it| (0, it));
        let aside = copy.metas.prefix(format::ASIDE_PREFIX);
        for (skipped, guard) in live.chain(aside.map(|it| (format::ASIDE_PREFIX.len(), it))) {
            let (name, bytes) = guard.into_inner()?;
            if let (Some(key), Ok(record)) =
                (Key::from_bytes(&name[skipped..]), format::decode(&bytes))
            {
                let is_certain = (decides && skipped == 0) || key::is_block(&key);
                let target = if is_certain {
                    &self.merged
                } else {
                    &self.other
                };
                target.merge_unhashed(&Item { key, record })?;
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
            is_whole,
            roster: copy.meta(META_ROSTER)?.map(to_bytes),
            program: copy.meta(META_PROGRAM)?.map(to_bytes),
            rows,
        })
    }

    /// Adds a record for each file of a block, so that [`Extraction::keys`] finds them all.
    fn add_large_blocks(&self, store: &Path) -> fjall::Result<()> {
        let directories = manifest::entries(&store.join(large::DIRECTORY)).unwrap_or_default();
        let listings = directories.iter().filter_map(|it| fs::read_dir(it).ok());
        for entry in listings.flat_map(|it| it.map_while(Result::ok)) {
            if let Some(block) = entry.file_name().to_str().and_then(large::key_of) {
                self.add_block(&block)?;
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
        let source = if self.shows_other {
            &self.other
        } else {
            &self.merged
        };
        let pairs = source.items.prefix(prefix).map(fjall::Guard::into_inner);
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
        let misplaced = || {
            let file = self.other.metas.get(block.to_bytes()).ok()??;
            large::read_file(Path::new(OsStr::from_bytes(&file)), block).ok()
        };
        Ok(
            match small
                .or_else(large)
                .or_else(misplaced)
                .and_then(|record| record.value)
            {
                Some(value) => Block::Valid(value.bytes().clone()),
                None => {
                    let remains = self
                        .stores
                        .iter()
                        .map(|it| large::read_unverified(it, block));
                    Block::Damaged(remains.max_by_key(Bytes::len).unwrap_or_default())
                }
            },
        )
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
