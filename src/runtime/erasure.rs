//! Erases a data directory, so that a power cut cannot leave half a board.
//!
//! [`begin`] creates the file `erasing`. No board starts while that exists, and [`finish`] removes
//! it last. Files are overwritten before they are deleted. The disk is not ours, so its free space
//! is left alone; on an SD card image, root overwrites that with [`crate::free_space`].
//!
//! The owner may have chosen a directory that has other files too, so only the names that roundel
//! writes are erased. The same holds for a store that is a link or a mount point.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use roundel_base::id::Id;

use crate::datadir::{DataDir, write_atomically};
pub use crate::overwrite::Remnant;
use crate::overwrite::{destroy, entries, percent, survey};
use crate::store::make_room;

const MARKER: &str = "erasing";
/// Records [`Outcome::Partial`], because a run after a power cut no longer finds the links.
const PARTIAL_MARKER: &str = "erasing.partial";
const STORE: &str = "store";
/// The entries of a data directory, besides the store, the lock and the marker.
const DATA_NAMES: &str = "identity.pk8 counters lone-writes loss others certificate.der keyring \
    cluster.key imported.key owner board notifications failing access.log error.log audit.log \
    certificates refused.log update update.ready store.moved";
/// The entries of a store.
const STORE_NAMES: &str = "db db.old db.index db.shadow db.damaged large names committed format \
    history unreadable reserve damage used others kept found previous probe board";

/// The result of an erasure. Either way the directory no longer holds a board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All of the board's files are overwritten.
    Complete,
    /// There is a [`Remnant`].
    Partial,
}

/// What [`finish`] reports while it runs.
#[derive(Debug)]
pub enum Event {
    /// This share of the remaining files is overwritten.
    Percent(u64),
    /// One of the first few remnants.
    Remnant(Remnant),
}

/// Returns whether a board has used this directory.
pub fn is_data_directory(data: &Path) -> bool {
    let signs = [MARKER, "identity.pk8", "store/format"];
    signs.iter().any(|it| data.join(it).exists())
}

/// Returns whether the store of this directory was last in a ring with other boards.
pub fn had_other_boards(data: &Path) -> bool {
    data.join("others").exists() || data.join("store/others").exists()
}

/// Returns whether an erasure has begun and is not finished.
pub fn is_pending(data: &Path) -> bool {
    data.join(MARKER).exists()
}

/// Returns the id of the board whose erasure is pending, if [`begin`] was given one.
pub fn pending_board(data: &Path) -> Option<Id> {
    fs::read_to_string(data.join(MARKER)).ok()?.parse().ok()
}

/// Durably records the owner's decision to erase the directory, with the id of its board.
///
/// # Errors
/// The directory cannot be written, or its store is a link to a disk that is not attached.
pub fn begin(data: &Path, board: Option<Id>) -> io::Result<()> {
    let store = data.join(STORE);
    if store.is_symlink() {
        fs::metadata(&store)?;
    }
    make_room(&store);
    if !is_pending(data) {
        let _absent = fs::remove_file(data.join(PARTIAL_MARKER));
    }
    write_atomically(&data.join(MARKER), b"")?;
    if let Some(id) = board {
        // A full disk has no block for this, and must still be erased.
        let marker = File::create(data.join(MARKER));
        let _ = marker.and_then(|mut it| write!(it, "{id}").and_then(|()| it.sync_all()));
    }
    Ok(())
}

/// Overwrites and deletes the board's files.
///
/// # Errors
/// [`begin`] was not called, or any I/O error. The erasure is then still pending.
pub fn finish(directory: &DataDir, on_event: &mut dyn FnMut(Event)) -> io::Result<Outcome> {
    let (data, store) = (directory.path(), directory.store_path());
    // The marker proves that an administrator has confirmed the erasure, and the lock that no
    // board uses these files.
    if !is_pending(data) {
        return Err(io::Error::other("the erasure was not confirmed"));
    }
    let (in_store, is_own_store) = match fs::symlink_metadata(&store) {
        Ok(found) if found.is_dir() && found.dev() == fs::metadata(data)?.dev() => {
            (entries(&store)?, true)
        }
        Ok(_) => (listed_entries(&store, STORE_NAMES)?, false),
        Err(error) if error.kind() == io::ErrorKind::NotFound => (Vec::new(), false),
        Err(error) => return Err(error),
    };
    // The keys go first.
    let trees = [listed_entries(data, DATA_NAMES)?, in_store].concat();
    let (found, partial) = (survey(&trees), data.join(PARTIAL_MARKER));
    if !found.remnants.is_empty() {
        write_atomically(&partial, b"")?;
    }
    (found.remnants.into_iter()).for_each(|it| on_event(Event::Remnant(it)));
    let mut done = 0;
    destroy(&trees, &mut |bytes| {
        done += bytes;
        on_event(Event::Percent(percent(done, found.bytes)));
    })?;
    if store.exists() {
        File::open(&store)?.sync_all()?;
    }
    if is_own_store {
        // It may be a bind mount, which cannot be removed.
        let _ = fs::remove_dir(&store);
    }
    File::open(data)?.sync_all()?;
    fs::remove_file(data.join(MARKER))?;
    let outcome = match partial.exists() {
        true => fs::remove_file(partial).map(|()| Outcome::Partial)?,
        false => Outcome::Complete,
    };
    File::open(data)?.sync_all().map(|()| outcome)
}

/// Returns the paths of the entries with these names.
fn listed_entries(directory: &Path, names: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = entries(directory)?;
    paths.retain(|it| is_listed(&it.file_name().unwrap_or_default().to_string_lossy(), names));
    Ok(paths)
}

/// Returns whether a name is listed, or is the temporary or a numbered form of one that is.
fn is_listed(name: &str, names: &str) -> bool {
    let stem = match name.rsplit_once('.') {
        Some((stem, end)) if end == "new" || end.parse::<u64>().is_ok() => stem,
        _ => name,
    };
    names.split(' ').any(|it| it == stem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(root: &Path, files: &str) {
        for file in files.split_whitespace().map(|it| root.join(it)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, b"secret").unwrap();
        }
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names =
            Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    #[test]
    fn only_the_boards_files_are_deleted_and_only_after_begin() {
        let temp = tempfile::tempdir().unwrap();
        let (data, directory) = (temp.path(), DataDir::lock(temp.path()).unwrap());
        create(
            data,
            "identity.pk8 keyring.new audit.log.1 update.new store/db.damaged.2/0.jnl \
             store/previous/large/00/a store/unknown board.txt photos/owner",
        );
        assert!(finish(&directory, &mut drop).is_err() && is_data_directory(data));
        begin(data, Some(Id::ZERO)).unwrap();
        assert_eq!(pending_board(data), Some(Id::ZERO));
        assert_eq!(finish(&directory, &mut drop).unwrap(), Outcome::Complete);
        assert_eq!(names(data), ["board.txt", "lock", "photos"]);
        assert_eq!(names(&data.join("photos")), ["owner"]);
        assert!(!is_data_directory(data));
    }

    #[test]
    fn store_on_another_disk_is_emptied_once_that_is_attached() {
        let temp = tempfile::tempdir().unwrap();
        let (data, disk) = (temp.path().join("data"), temp.path().join("disk"));
        let directory = DataDir::lock(&data).unwrap();
        std::os::unix::fs::symlink(&disk, data.join(STORE)).unwrap();
        assert!(begin(&data, None).is_err() && !is_pending(&data));
        create(
            &disk,
            "db/0.jnl db.damaged.2/0.jnl kept/a previous.new/names letter.txt",
        );
        begin(&data, None).unwrap();
        fs::rename(&disk, temp.path().join("unplugged")).unwrap();
        assert!(finish(&directory, &mut drop).is_err() && is_pending(&data));
        fs::rename(temp.path().join("unplugged"), &disk).unwrap();
        assert_eq!(finish(&directory, &mut drop).unwrap(), Outcome::Complete);
        assert_eq!(names(&disk), ["letter.txt"]);
    }

    #[test]
    fn remnant_is_remembered_when_its_link_is_gone_after_an_interruption() {
        let temp = tempfile::tempdir().unwrap();
        let (data, snapshot) = (temp.path().join("data"), temp.path().join("snapshot"));
        let directory = DataDir::lock(&data).unwrap();
        create(&data, "keyring owner");
        fs::hard_link(data.join("keyring"), snapshot).unwrap();
        begin(&data, None).unwrap();
        // This makes the first run fail after it has deleted the link.
        let mut interrupt = |_| drop(fs::remove_file(data.join("owner")));
        assert!(finish(&directory, &mut interrupt).is_err());
        assert!(!data.join("keyring").exists());
        assert_eq!(finish(&directory, &mut drop).unwrap(), Outcome::Partial);
        assert_eq!(names(&data), ["lock"]);
    }
}
