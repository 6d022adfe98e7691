//! The file `committed`: a sequence number that the database has durably reached.
//!
//! A journal that has lost its end looks like one whose last write a power cut has torn. Only a
//! record outside it tells them apart. The file follows the commits by up to two seconds, without
//! a sync, since an older number is true as well. It holds the number and its complement.
//!
//! An old copy that is unpacked over the store replaces that file too, but removes no other. So an
//! empty file `committed.NUMBER` is renamed at the start, at the end, and when files have changed.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use super::db::Db;

const FILE: &str = "committed";

/// Returns the number, if there is one. No database reaches that of a mixture of two states.
pub(super) fn read(store: &Path) -> Option<u64> {
    match &named(store)[..] {
        [_, _, ..] => Some(u64::MAX),
        named => read_file(store).max(named.first().map(|it| it.0)),
    }
}

/// Lists the files that have a number in their name.
fn named(store: &Path) -> Vec<(u64, PathBuf)> {
    let paths = super::manifest::entries(store)
        .unwrap_or_default()
        .into_iter();
    let ours = paths.filter(|it| it.file_stem().is_some_and(|stem| stem == FILE));
    ours.filter_map(|it| Some((it.extension()?.to_str()?.parse().ok()?, it)))
        .collect()
}

pub(super) fn rename(store: &Path, number: u64) -> io::Result<()> {
    let new = store.join(format!("{FILE}.{number}"));
    match named(store).pop() {
        Some((_, old)) => fs::rename(old, new),
        None => File::create(new).map(drop),
    }
}

fn read_file(store: &Path) -> Option<u64> {
    let bytes = fs::read(store.join(FILE)).ok()?;
    let number = u64::from_be_bytes(*bytes.first_chunk()?);
    (bytes == encode(number)).then_some(number)
}

pub(super) fn write(store: &Path, number: u64) -> io::Result<()> {
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(false);
    options.open(store.join(FILE))?.write_all(&encode(number))
}

/// Creates the file if it is missing or damaged, as after a salvage or an upgrade. Otherwise all
/// stored data would be unprotected until the next commit.
pub(super) fn ensure(store: &Path, db: &Db) -> fjall::Result<()> {
    if let (None, Some(number)) = (read_file(store), db.last_seqno()) {
        // After a kill, the end of the journal may be only in the page cache.
        db.sync()?;
        crate::datadir::write_atomically(&store.join(FILE), &encode(number))?;
    }
    Ok(())
}

/// Removes the file, before the sequence numbers start again.
pub(super) fn clear(store: &Path) -> io::Result<()> {
    named(store)
        .iter()
        .try_for_each(|it| fs::remove_file(&it.1))?;
    match fs::remove_file(store.join(FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn encode(number: u64) -> Vec<u8> {
    [number.to_be_bytes(), (!number).to_be_bytes()].concat()
}
