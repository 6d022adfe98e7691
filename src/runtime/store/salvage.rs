//! Replaces a damaged database by a copy of everything in it that is valid (`recover`).
//!
//! If an SD card loses a bit or a block, reads of other blocks still work. But the database can
//! never compact that table, and it accepts no writes after a failed compaction, so one bad block
//! eventually stops the board. A board that finds one therefore restarts, and salvages the database
//! during that start. It does the same with a database that does not open.
//!
//! ```text
//! unreadable    marker file with the reason; written when the damage was found
//! db.new/       the copy, with db.index/ beside it while it is written
//! db.old/       the old database, while the copy replaces it
//! db.damaged*/  the same afterwards, for `roundel extract`, unless the copy is provably complete
//! ```
//!
//! A copy that is not provably complete is marked as damaged, and other boards refill it. A power
//! cut leaves the old database or the copy, along with the marker, so the salvage is repeated.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::db::{self, OpenError};
use super::recover::{create, remove};
use super::space::{FreeSpaceLevels, Kind, Space};
use super::{committed, format, manifest, recover};

/// The marker file that requests a salvage.
pub(super) const UNREADABLE: &str = "unreadable";
/// The start of the names of the damaged databases that are kept.
pub(super) const DAMAGED: &str = "db.damaged";

/// Requests a salvage at the next start, and returns the error that makes the board restart.
/// Returns `None` if an earlier request could not be fulfilled or the marker cannot be written; the
/// board then continues as it is.
pub(super) fn request(path: &Path, error: &dyn std::fmt::Display) -> Option<OpenError> {
    let file = path.join(UNREADABLE);
    let reason = error.to_string();
    let is_new = !file.exists();
    let written = is_new && crate::datadir::write_atomically(&file, reason.as_bytes()).is_ok();
    written.then(|| OpenError::Unreadable {
        path: path.to_owned(),
        reason,
    })
}

/// Completes or undoes a [`swap`] that a power cut has interrupted.
///
/// # Errors
/// Any I/O error.
pub(super) fn restore_old(path: &Path) -> io::Result<()> {
    let (live, old) = (path.join("db"), path.join("db.old"));
    match (old.exists(), live.exists()) {
        (true, false) => fs::rename(&old, &live),
        (true, true) => fs::rename(&old, next_damaged(path)),
        (false, _) => Ok(()),
    }
}

/// Salvages the database below `path`, and returns whether that succeeded. If it fails, usually for
/// lack of space, the database stays as it is.
pub(super) fn run(path: &Path, reason: &str) -> bool {
    match copy(path, reason) {
        Ok(lost) => {
            let _ = fs::remove_file(path.join(UNREADABLE));
            tracing::warn!(
                reason,
                lost,
                "part of the store was unreadable, so it was rebuilt from the rest; replace its \
                 device if this happens again"
            );
            true
        }
        Err(error) => {
            // The partial copy uses space that is needed.
            let _ = restore_old(path).and_then(|()| remove(&path.join("db.new")));
            let _ = remove(&path.join("db.index"));
            tracing::warn!(
                reason,
                %error,
                "part of the store is unreadable and rebuilding it failed; free some space or \
                 replace its device, then restart this board"
            );
            false
        }
    }
}

/// Copies the database and swaps the copy in. Returns whether data may be lost.
fn copy(path: &Path, reason: &str) -> fjall::Result<bool> {
    let (live, new) = (path.join("db"), path.join("db.new"));
    remove(&new)?;
    let mut space = Space::new(path.to_owned(), FreeSpaceLevels::default());
    let free_bytes = space.free_bytes().unwrap_or(0);
    if space.admit(Kind::Remove).is_err() || free_bytes < 2 * db::allocated_bytes(&live) {
        return Err(io::Error::from(ErrorKind::StorageFull).into());
    }
    let copy = create(&new)?;
    let found = recover::copy(&live, &copy, &path.join("db.index"), false)?;
    let is_lost =
        found.has_gaps || found.last < committed::read(path) || copy.tree()? != copy.scan_tree();
    // This commit makes the earlier writes durable too.
    let mut batch = copy.batch();
    batch.remove(&copy.metas, format::COUNTS);
    batch.commit()?;
    drop(copy);
    if is_lost {
        db::record_damage(path, reason)?;
    }
    let old = swap(path)?;
    if !is_lost {
        // Every write up to the last was read, and the items match their hash tree.
        remove(&old)?;
    }
    Ok(is_lost)
}

/// Replaces `db` by `db.new`, and returns where the old database is kept.
pub(super) fn swap(path: &Path) -> io::Result<PathBuf> {
    let (live, old, kept) = (path.join("db"), path.join("db.old"), next_damaged(path));
    committed::clear(path)?;
    fs::rename(&live, &old)?;
    fs::rename(path.join("db.new"), &live)?;
    fs::rename(&old, &kept)?;
    fs::File::open(path)?.sync_all()?;
    Ok(kept)
}

/// Returns an unused name for a damaged database.
pub(super) fn next_damaged(path: &Path) -> PathBuf {
    let numbered = (2_u32..).map(|number| path.join(format!("{DAMAGED}.{number}")));
    let mut names = std::iter::once(path.join(DAMAGED)).chain(numbered);
    names.find(|it| !it.exists()).expect("the names do not end")
}

/// Lists the damaged databases that are kept.
pub(super) fn damaged(path: &Path) -> Vec<PathBuf> {
    let mut all = manifest::entries(path).unwrap_or_default();
    all.retain(|it| {
        (it.file_name().and_then(|it| it.to_str())).is_some_and(|it| it.starts_with(DAMAGED))
    });
    all
}

/// Deletes the damaged databases, and returns whether there were any. What was valid in them is in
/// the live one; they are kept only for a recovery by hand.
pub(super) fn remove_damaged(path: &Path) -> bool {
    damaged(path).iter().filter(|it| remove(it).is_ok()).count() > 0
}
