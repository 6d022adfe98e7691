//! Opens the database of a store that must not be written, in a scratch directory.
//!
//! The database writes when it opens. So its journals and lists are copied, and its tables are
//! linked. If that does not open, everything that is valid is copied (`recover`).

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::db::{Db, allocated_bytes};
use super::entry::PatchedFile;
use super::space::{FreeSpaceLevels, Space};
use super::{journal, manifest, recover};
use roundel_base::limit;

/// Opens the database for reading. With `is_thorough`, all of the result is readable.
pub(super) fn open(store: &Path, scratch: &Path, is_thorough: bool) -> io::Result<Db> {
    let (from, to) = (std::path::absolute(store.join("db"))?, scratch.join("db"));
    recover::remove(scratch)?;
    fs::create_dir_all(scratch)?;
    let free_bytes = Space::new(scratch.to_owned(), FreeSpaceLevels::default()).free_bytes();
    let fits = |bytes: u64| free_bytes >= Some(bytes + limit::MEMORY_DIRECTORY_BYTES_MIN);
    let (all, tables) = (
        allocated_bytes(&from),
        allocated_bytes(&from.join("keyspaces")),
    );
    let linked = fits(all.saturating_sub(tables)).then(|| open_linked(&from, &to));
    if let Some(db) = linked
        .and_then(Result::ok)
        .filter(|it| !is_thorough || it.find_unreadable().is_none())
    {
        return Ok(db);
    }
    recover::remove(&to)?;
    if !fits(3 * all) {
        return Err(ErrorKind::StorageFull.into());
    }
    let db = recover::create(&to)?;
    recover::copy(&from, &db, &scratch.join("index"), false)?;
    Ok(db)
}

fn open_linked(from: &Path, to: &Path) -> io::Result<Db> {
    link(from, to)?;
    manifest::restore_version(to)?;
    journal::repair(to, |_, _| Ok(()))?;
    if manifest::find_damage(to)?.is_some() {
        return Err(ErrorKind::InvalidData.into());
    }
    let db = Db::open_with(to, to, 0).map_err(io::Error::other)?;
    // The scratch directory may be in memory, and the journals have been read.
    journal::list(to)?
        .iter()
        .try_for_each(|it| fs::write(it, []))?;
    Ok(db)
}

fn link(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for path in manifest::entries(from)? {
        let target = to.join(path.file_name().unwrap_or_default());
        if from.ends_with("tables") {
            std::os::unix::fs::symlink(path, target)?;
        } else if path.is_dir() {
            link(&path, &target)?;
        } else {
            PatchedFile::open(&path)?.copy_to(&target)?;
        }
    }
    Ok(())
}
