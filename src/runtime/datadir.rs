//! The data directory: locked by one process, mode 0700, with files that are replaced atomically.
//!
//! Other modules own the contents: `identity`, `counters` and `store/`. Every file belongs to the
//! user who owns the directory, even if root writes it, so that one run with `sudo` does not lock
//! that user out. A new file must also be listed in `erasure`.
//!
//! ```text
//! lock             held by the running process
//! identity.pk8     the board's key
//! counters         number of starts so far
//! erasing          present while the board is being erased
//! lone-writes      present while the store has files that the other board of two lacks
//! loss             present while the store reports lost records
//! others           present while other boards store replicas
//! store/           the on-disk store
//! certificates     those presented to TLS clients; 583784b has certificate.der
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{
    DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, lchown,
};
use std::path::{Path, PathBuf};

use nix::libc::O_NOFOLLOW;
use nix::unistd::geteuid;

/// A data directory that this process has locked until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
}

/// The reason why a data directory cannot be used. Its contents are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "the data directory {} is in use by another roundel process; stop that process, or choose \
         another directory with --data",
        .0.display()
    )]
    InUse(PathBuf),
    /// The directory cannot be created or written.
    #[error("cannot use the data directory {}: {source}", .path.display())]
    Io {
        /// The path of the directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl DataDir {
    /// Creates the directory if needed, removes group and world permissions, and locks it.
    ///
    /// # Errors
    /// [`DataDirError`]: in use, or not writable.
    pub fn lock(path: &Path) -> Result<Self, DataDirError> {
        let fail = |source| DataDirError::Io {
            path: path.to_owned(),
            source,
        };
        make(path).map_err(fail)?;
        let mode = fs::metadata(path).map_err(fail)?.permissions().mode();
        if mode & 0o077 != 0 {
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(fail)?;
        }
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .custom_flags(O_NOFOLLOW)
            .open(path.join("lock"))
            .map_err(fail)?;
        chown_to_directory_owner(&lock, path).map_err(fail)?;
        match lock.try_lock() {
            Ok(()) => Ok(DataDir {
                path: path.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => Err(DataDirError::InUse(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(fail(error)),
        }
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the on-disk store.
    pub fn store_path(&self) -> PathBuf {
        self.path.join("store")
    }
}

/// A user id and a group id.
type Owner = (u32, u32);

/// Returns the directory's owner if this process is root and the directory is not root's.
fn other_owner(directory: &Path) -> Option<Owner> {
    let metadata = fs::metadata(directory).ok()?;
    (geteuid().is_root() && metadata.uid() != 0).then(|| (metadata.uid(), metadata.gid()))
}

/// Creates the directory and its parents, owned by the owner of the nearest existing ancestor.
///
/// # Errors
/// Any I/O error.
pub fn make(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|it| !it.exists()).collect();
    let above = missing.last().and_then(|top| top.parent());
    let above = above.map(|it| {
        if it.as_os_str().is_empty() {
            Path::new(".")
        } else {
            it
        }
    });
    let owner = above.and_then(other_owner);
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    missing.iter().try_for_each(|it| match owner {
        Some((user, group)) => lchown(it, Some(user), Some(group)),
        None => Ok(()),
    })
}

/// Changes the owner of a new file to the owner of its directory. A file with a second hard link is
/// skipped: it may be someone else's, planted there for root to give away.
fn chown_to_directory_owner(file: &File, directory: &Path) -> io::Result<()> {
    match other_owner(directory) {
        Some((user, group)) if file.metadata()?.nlink() == 1 => {
            fchown(file, Some(user), Some(group))
        }
        _ => Ok(()),
    }
}

/// Returns whether the error means that the storage device is gone or read-only, so that no other
/// directory on it would work either.
pub fn is_storage_failure(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ReadOnlyFilesystem
        || error.raw_os_error() == Some(nix::errno::Errno::EIO as i32)
}

/// Replaces a file (mode 0600) so that a power cut leaves either the old or the new contents.
///
/// # Errors
/// Any I/O error. The old file is still in place, unless only the directory's fsync failed.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let mut name = path
        .file_name()
        .ok_or(io::ErrorKind::InvalidInput)?
        .to_owned();
    name.push(".new");
    let new = directory.join(name);
    let mut options = OpenOptions::new();
    let mut file = options
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        // The directory may belong to a user while this process runs as root.
        .custom_flags(O_NOFOLLOW)
        .open(&new)?;
    // A leftover file that someone else created may be world-readable.
    file.set_permissions(Permissions::from_mode(0o600))?;
    chown_to_directory_owner(&file, directory)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(directory)?.sync_all()
}

/// As [`write_atomically`], and overwrites the old contents. They would otherwise stay in the
/// disk's free space, where erasing the board does not reach them.
///
/// # Errors
/// Any I/O error of the replacement.
pub fn write_secret(path: &Path, bytes: &[u8]) -> io::Result<()> {
    crate::overwrite::after(path, || write_atomically(path, bytes))
}

/// Durably removes a file, and overwrites its contents.
///
/// # Errors
/// Any I/O error of the removal.
pub fn remove_secret(path: &Path) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    crate::overwrite::after(path, || {
        fs::remove_file(path)?;
        File::open(directory)?.sync_all()
    })
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Simulates an atomic replacement that is interrupted after each of its steps. `check`
    /// receives whether the new contents should be visible, and a description of the step.
    pub(crate) fn interrupt_at_each_step(
        path: &Path,
        old: Option<&[u8]>,
        bytes: &[u8],
        mut check: impl FnMut(bool, &str),
    ) {
        let new = path.with_extension("new");
        let _ = fs::remove_file(path);
        if let Some(old) = old {
            write_atomically(path, old).expect("the directory is ours");
        }
        check(false, "nothing is done");
        for length in [0, 1, bytes.len() / 2, bytes.len() - 1, bytes.len()] {
            fs::write(&new, &bytes[..length]).expect("the directory is ours");
            check(false, &format!("{length} bytes are written"));
        }
        // The next start replaces the leftover temporary file.
        write_atomically(path, bytes).expect("the directory is ours");
        assert!(!new.exists());
        check(true, "it is renamed");
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn directory_is_created_with_mode_0700() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("a/b");
        let directory = DataDir::lock(&path).unwrap();
        assert_eq!(mode(&path), 0o700);
        assert_eq!(directory.store_path(), path.join("store"));
    }

    #[test]
    fn group_and_world_permissions_are_removed() {
        let temp = tempfile::tempdir().unwrap();
        fs::set_permissions(temp.path(), Permissions::from_mode(0o755)).unwrap();
        DataDir::lock(temp.path()).unwrap();
        assert_eq!(mode(temp.path()), 0o700);
    }

    /// Needs root: only root can change a file's owner, and only root locks other users out.
    #[test]
    #[ignore = "needs root: ./tests/run lab"]
    fn files_written_by_root_belong_to_directory_owner() {
        const OWNER: Owner = (4_321, 4_322);
        let temp = tempfile::tempdir().unwrap();
        lchown(temp.path(), Some(OWNER.0), Some(OWNER.1)).unwrap();
        let path = temp.path().join("a/b");
        drop(DataDir::lock(&path).unwrap());
        write_atomically(&path.join("keyring"), b"1").unwrap();
        for name in ["..", ".", "lock", "keyring"] {
            let metadata = fs::metadata(path.join(name)).unwrap();
            assert_eq!((metadata.uid(), metadata.gid()), OWNER, "{name}");
        }
        // A link that the user has planted is neither written through nor given away.
        let other = tempfile::NamedTempFile::new().unwrap();
        std::os::unix::fs::symlink(other.path(), path.join("counters.new")).unwrap();
        assert!(write_atomically(&path.join("counters"), b"1").is_err());
        let metadata = fs::metadata(other.path()).unwrap();
        assert_eq!((metadata.uid(), metadata.len()), (0, 0));
    }

    #[test]
    fn directory_in_use_is_refused_until_it_is_free() {
        let temp = tempfile::tempdir().unwrap();
        let first = DataDir::lock(temp.path()).unwrap();
        let error = DataDir::lock(temp.path()).unwrap_err().to_string();
        assert!(error.contains(temp.path().to_str().unwrap()), "{error}");
        assert!(error.contains("--data"), "{error}");
        drop(first);
        DataDir::lock(temp.path()).unwrap();
    }

    #[test]
    fn only_erofs_and_eio_are_storage_failures() {
        let error = |errno| io::Error::from_raw_os_error(errno as i32);
        use nix::errno::Errno;
        assert!(
            [Errno::EROFS, Errno::EIO]
                .map(error)
                .iter()
                .all(is_storage_failure)
        );
        let others = [Errno::EACCES, Errno::ENOTDIR, Errno::ENOSPC, Errno::EEXIST];
        assert!(!others.map(error).iter().any(is_storage_failure));
    }

    #[test]
    fn file_is_replaced_atomically_with_mode_0600() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("file");
        // A temporary file left by a power cut does no harm.
        fs::write(temp.path().join("file.new"), b"half").unwrap();
        write_atomically(&path, b"one").unwrap();
        write_atomically(&path, b"2").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"2");
        assert_eq!(mode(&path), 0o600);
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 1);
    }

    #[test]
    fn replaced_or_removed_secret_is_overwritten_unless_it_has_another_name() {
        let temp = tempfile::tempdir().unwrap();
        let (path, backup) = (temp.path().join("keyring"), temp.path().join("backup"));
        let contents = ["one", "two", "six"].map(|text| {
            write_secret(&path, text.as_bytes()).unwrap();
            if text == "two" {
                fs::hard_link(&path, &backup).unwrap();
            }
            File::open(&path).unwrap()
        });
        remove_secret(&path).unwrap();
        let contents = contents.map(|file| io::read_to_string(file).unwrap());
        assert_eq!(contents, ["\0\0\0", "two", "\0\0\0"]);
    }
}
