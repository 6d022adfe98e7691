//! Erases a data directory, so that a power cut cannot leave half a board.
//!
//! [`begin`] creates the file `erasing`. No board starts while that exists, and [`finish`] removes
//! it last. Files are deleted, not overwritten.
//!
//! The owner may have chosen a directory that has other files too, so only the names that roundel
//! writes are deleted. The same holds for a store that is a link or a mount point.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::datadir::{DataDir, write_atomically};
use crate::store::make_room;

const MARKER: &str = "erasing";
const STORE: &str = "store";
/// The entries of a data directory, besides the store, the lock and the marker.
const DATA_NAMES: &str = "identity.pk8 counters lone-writes loss others certificate.der keyring \
    cluster.key imported.key owner board notifications failing access.log error.log audit.log \
    refused.log update update.ready";
/// The entries of a store.
const STORE_NAMES: &str = "db db.old db.index db.shadow db.damaged large names committed format \
    history unreadable reserve damage used others kept found previous probe board";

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

/// Durably records the owner's decision to erase the directory.
///
/// # Errors
/// The directory cannot be written, or its store is a link to a disk that is not attached.
pub fn begin(data: &Path) -> io::Result<()> {
    let store = data.join(STORE);
    if store.is_symlink() {
        fs::metadata(&store)?;
    }
    make_room(&store);
    write_atomically(&data.join(MARKER), b"")
}

/// Deletes the board's files, if [`begin`] was called.
///
/// # Errors
/// Any I/O error. The erasure is then still pending.
pub fn finish(directory: &DataDir) -> io::Result<()> {
    let (data, store) = (directory.path(), directory.store_path());
    // The marker proves that an administrator has confirmed the erasure, and the lock that no
    // board uses these files.
    if !is_pending(data) {
        return Ok(());
    }
    match fs::symlink_metadata(&store) {
        Ok(found) if found.is_dir() && found.dev() == fs::metadata(data)?.dev() => {
            // It may be a bind mount, which cannot be removed.
            remove_entries(&store, None)?;
            let _ = fs::remove_dir(&store);
        }
        Ok(_) => remove_entries(&store, Some(STORE_NAMES))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    remove_entries(data, Some(DATA_NAMES))?;
    fs::remove_file(data.join(MARKER))?;
    File::open(data)?.sync_all()
}

/// Durably removes the entries with these names, or all. Links are not followed.
fn remove_entries(directory: &Path, names: Option<&str>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if names.is_none_or(|names| is_listed(&entry.file_name().to_string_lossy(), names)) {
            match entry.file_type()?.is_dir() {
                true => fs::remove_dir_all(entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
    }
    File::open(directory)?.sync_all()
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
        finish(&directory).unwrap();
        assert!(is_data_directory(data));
        begin(data).unwrap();
        finish(&directory).unwrap();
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
        assert!(begin(&data).is_err() && !is_pending(&data));
        create(
            &disk,
            "db/0.jnl db.damaged.2/0.jnl kept/a previous.new/names letter.txt",
        );
        begin(&data).unwrap();
        fs::rename(&disk, temp.path().join("unplugged")).unwrap();
        assert!(finish(&directory).is_err() && is_pending(&data));
        fs::rename(temp.path().join("unplugged"), &disk).unwrap();
        finish(&directory).unwrap();
        assert_eq!(names(&disk), ["letter.txt"]);
    }
}
