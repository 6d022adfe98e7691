//! Copies whatever is valid in the files of a database into another one, and only reads those
//! files. `salvage` and `extract` both use it.
//!
//! Of the entries of a key, the one with the highest sequence number wins. If that one is damaged,
//! an older one takes its place, so a result that is not whole may be outdated.

use std::io;
use std::path::Path;

use super::db::Db;
use super::entry::{Entry, ITEMS, METAS, PatchedFile};
use super::{format, journal, manifest, table};

/// Bytes of a key. The database panics on a much longer one, and the store writes none.
const KEY_BYTES_MAX: usize = 4_096;

/// What a recovery has found.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    /// The highest sequence number.
    pub last: Option<u64>,
    /// A journal, or a table of metas or rows, is damaged or missing. The items have the hash tree
    /// to prove that they are complete.
    pub has_gaps: bool,
}

struct Recovery<'a> {
    target: &'a Db,
    /// The sequence number of each entry in `target`. It is on disk, so that memory stays bounded.
    index: Db,
    found: Recovered,
}

/// Copies the database `source` into the empty `target`, using the directory `scratch`. With
/// `is_lenient` it also takes batches of a journal that may be the content of a value.
pub(super) fn copy(
    source: &Path,
    target: &Db,
    scratch: &Path,
    is_lenient: bool,
) -> io::Result<Recovered> {
    let mut recovery = Recovery {
        target,
        index: create(scratch)?,
        found: Recovered::default(),
    };
    let journals = journal::list(source).unwrap_or_default();
    let mut is_whole = !journals.is_empty() && source.join("keyspaces/2").is_dir();
    for path in &journals {
        let Ok(file) = PatchedFile::open(path) else {
            is_whole = false;
            continue;
        };
        is_whole &= journal::read(file, is_lenient, &mut |at, entry| recovery.apply(at, entry))?;
    }
    for keyspace in manifest::entries(&source.join("keyspaces")).unwrap_or_default() {
        if let Some(number) = manifest::number_of(&keyspace).filter(|it| *it >= ITEMS) {
            is_whole &= recovery.read_tables(&keyspace, number)? || number == ITEMS;
        }
    }
    drop(recovery.index);
    remove(scratch)?;
    Ok(Recovered {
        has_gaps: !is_whole,
        ..recovery.found
    })
}

impl Recovery<'_> {
    /// Reads the tables of a keyspace: those on its list or, if that is lost, all. Returns whether
    /// they were whole.
    fn read_tables(&mut self, keyspace: &Path, number: u64) -> io::Result<bool> {
        let listed = manifest::listed_tables(keyspace);
        let listed = listed.map(|tables| tables.into_iter().map(|(path, _)| path).collect());
        let paths = listed.or_else(|| manifest::entries(&keyspace.join("tables")).ok());
        let mut is_whole = paths.is_some();
        for path in paths.into_iter().flatten() {
            is_whole &= match PatchedFile::open(&path) {
                Ok(file) if path.is_file() => table::read(file, &mut |it| self.apply(number, it))?,
                _ => false,
            };
        }
        Ok(is_whole)
    }

    fn apply(&mut self, keyspace: u64, entry: Entry<'_>) -> io::Result<()> {
        self.found.last = self.found.last.max(Some(entry.sequence));
        match keyspace >= ITEMS && (1..=KEY_BYTES_MAX).contains(&entry.key.len()) {
            true => self.write(keyspace, entry).map_err(io::Error::other),
            false => Ok(()),
        }
    }

    fn write(&self, keyspace: u64, entry: Entry<'_>) -> fjall::Result<()> {
        let name = [&[keyspace.min(METAS + 1) as u8], entry.key].concat();
        let known = self.index.items.get(&name)?;
        if known.and_then(|it| format::decode_u64(&it)) >= Some(entry.sequence) {
            return Ok(());
        }
        self.index.wait_for_worker()?;
        self.index
            .items
            .insert(name, entry.sequence.to_be_bytes())?;
        let target = match keyspace {
            ITEMS => &self.target.items,
            METAS => &self.target.metas,
            _ => self.target.make_rows()?,
        };
        self.target.wait_for_worker()?;
        match entry.value {
            Some(value) => target.insert(entry.key, value),
            None => target.remove(entry.key),
        }
    }
}

/// Creates an empty database in place of whatever is in a temporary directory.
pub(super) fn create(directory: &Path) -> io::Result<Db> {
    remove(directory)?;
    Db::open_database(directory, directory).map_err(io::Error::other)
}

pub(super) fn remove(directory: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
