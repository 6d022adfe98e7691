//! Identifies the parts of a store that e2fsck has put into `lost+found`, where they have no name.
//!
//! The card's scripts move them to the directory `found` of the store. A block has its version in
//! its head and its key in its checksum, so the database tells which one it is. Whatever is not
//! identified stays there.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::db::{Db, FOUND, record_damage};
use super::entry::PatchedFile;
use super::{journal, large, manifest, salvage};
use roundel_base::item::Key;
use roundel_base::object::key;

const REASON: &str = "the file system has lost a directory of the store";

/// Passes each regular file below a directory to `take`, and skips what cannot be listed.
fn each_file(directory: &Path, take: &mut dyn FnMut(PathBuf) -> io::Result<()>) -> io::Result<()> {
    for entry in fs::read_dir(directory)
        .into_iter()
        .flatten()
        .map_while(Result::ok)
    {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => each_file(&entry.path(), take)?,
            Ok(kind) if kind.is_file() => take(entry.path())?,
            _ => {}
        }
    }
    Ok(())
}

/// Passes each file of a block below a directory to `take`, with its key.
pub(super) fn each_block(
    db: &Db,
    directory: &Path,
    mut take: impl FnMut(Key, PathBuf) -> io::Result<()>,
) -> io::Result<()> {
    let mut nameless = BTreeMap::new();
    each_file(directory, &mut |path| {
        match path.file_name().and_then(|it| large::key_of(it.to_str()?)) {
            Some(block) => take(block, path)?,
            None => nameless.extend(large::version_of(&path).map(|it| (it, path))),
        }
        Ok(())
    })?;
    for (block, head) in db.blocks_after(&key::before(key::BLOCKS)) {
        match nameless.remove(&head.version) {
            Some(path) if large::read_file(&path, &block).is_ok() => take(block, path)?,
            _ if nameless.is_empty() => break,
            _ => {}
        }
    }
    Ok(())
}

/// Moves the blocks that a store lacks back to their places.
pub(super) fn restore_blocks(db: &Db, store: &Path) -> io::Result<()> {
    each_block(db, &store.join(FOUND), |block, from| {
        let to = large::path(store, &block);
        fs::create_dir_all(to.parent().unwrap_or(store))?;
        if to.exists() {
            Ok(())
        } else {
            fs::rename(from, to)
        }
    })
}

fn is_journal(path: &Path) -> bool {
    let mut has_entry = false;
    let mut take = |_, _: super::entry::Entry<'_>| {
        has_entry = true;
        Ok(())
    };
    let _ = PatchedFile::open(path).and_then(|it| journal::read(it, false, &mut take));
    has_entry
}

/// Moves the parts that a store's database lacks back to their places.
pub(super) fn restore_database(store: &Path) -> io::Result<()> {
    let (found, db) = (manifest::entries(&store.join(FOUND))?, store.join("db"));
    if found.is_empty() {
        return Ok(());
    }
    for (place, sign) in [
        (db.clone(), "keyspaces"),
        (db.join("keyspaces"), "1/current"),
    ] {
        match found.iter().find(|it| it.join(sign).exists()) {
            _ if place.exists() => {}
            Some(path) => fs::rename(path, place)?,
            None => record_damage(store, REASON).and_then(|()| fs::create_dir(place))?,
        }
    }
    if journal::list(&db)?.is_empty() {
        // The salvage needs the journals in no order.
        let _ = salvage::request(store, &REASON);
        for (number, path) in found
            .iter()
            .filter(|it| it.is_file() && is_journal(it))
            .enumerate()
        {
            fs::rename(path, db.join(format!("{number}.jnl")))?;
        }
    }
    Ok(())
}
