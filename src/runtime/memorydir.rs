//! A fallback working directory in memory, for a board whose data directory is on read-only or
//! failing storage.
//!
//! The directory has the same contents as a data directory and is lost at power-off. Its name is
//! derived from the data directory's path, so a restarted process finds it again and two boards on
//! one machine get one each. The node decides which errors lead here and how the board runs without
//! storage.
//!
//! In-memory file systems such as `/dev/shm` are world-writable. An existing entry is therefore
//! trusted only if it is a real directory, owned by this user and inaccessible to others.

use std::env;
use std::fmt;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{self, Path, PathBuf};

use nix::sys::statfs::{TMPFS_MAGIC, statfs};

use roundel_base::id::Id;
use roundel_base::limit;

/// No usable directory in memory was found.
#[derive(Debug, thiserror::Error)]
#[error("{}", describe(.tried))]
pub struct MemoryDirError {
    /// Each directory that was tried, and why it was rejected.
    tried: Vec<(PathBuf, Unfit)>,
}

/// The reason why one location is unusable.
#[derive(Debug, thiserror::Error)]
pub enum Unfit {
    /// The location is not on a tmpfs.
    #[error("not an in-memory file system (tmpfs)")]
    NotInMemory,
    /// The file system has too little free space.
    #[error(
        "{free_bytes} bytes free, {} needed",
        limit::MEMORY_DIRECTORY_BYTES_MIN
    )]
    Small {
        /// The free space that was found.
        free_bytes: u64,
    },
    /// The entry exists and may have been planted by another user.
    #[error("exists and is not a private directory of this user")]
    Foreign,
    /// The directory cannot be created or inspected.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Creates the directory (mode 0700) that replaces `data`, or finds the one from an earlier start.
/// Tries `$XDG_RUNTIME_DIR`, `/run` and `/dev/shm`, in this order.
///
/// # Errors
/// [`MemoryDirError`]; nothing was created.
pub fn make(data: &Path) -> Result<PathBuf, MemoryDirError> {
    let name = name_of(data);
    let own = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let own = own.filter(|path| path.is_absolute());
    let shared = ["/run", "/dev/shm"].map(PathBuf::from);
    let mut tried = Vec::new();
    for location in own.into_iter().chain(shared) {
        let directory = location.join(&name);
        match check_location(&location).and_then(|()| make_private(&directory)) {
            Ok(()) => return Ok(directory),
            Err(unfit) => tried.push((directory, unfit)),
        }
    }
    Err(MemoryDirError { tried })
}

/// Returns a directory name that is unique to the data directory and the user.
fn name_of(data: &Path) -> String {
    let absolute = path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let digest = Id::of(absolute.as_os_str().as_bytes()).to_string();
    format!("roundel-{}-{}", nix::unistd::geteuid(), &digest[..16])
}

fn check_location(location: &Path) -> Result<(), Unfit> {
    let found = statfs(location).map_err(io::Error::from)?;
    if found.filesystem_type() != TMPFS_MAGIC {
        return Err(Unfit::NotInMemory);
    }
    // The widths of both differ between 32- and 64-bit systems.
    let block_bytes = u64::try_from(found.block_size()).unwrap_or(0);
    #[allow(clippy::useless_conversion)]
    let free_bytes = u64::from(found.blocks_available()).saturating_mul(block_bytes);
    match free_bytes >= limit::MEMORY_DIRECTORY_BYTES_MIN {
        true => Ok(()),
        false => Err(Unfit::Small { free_bytes }),
    }
}

fn make_private(directory: &Path) -> Result<(), Unfit> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
        _ => {}
    }
    // In a world-writable directory others cannot rename our entries, so this check stays valid.
    let found = fs::symlink_metadata(directory)?;
    let private = found.is_dir()
        && found.uid() == nix::unistd::geteuid().as_raw()
        && found.mode() & 0o077 == 0;
    match private {
        true => Ok(()),
        false => Err(Unfit::Foreign),
    }
}

fn describe(tried: &[(PathBuf, Unfit)]) -> impl fmt::Display {
    let each = tried
        .iter()
        .map(|(path, unfit)| format!("{}: {unfit}", path.display()));
    each.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn names_differ_by_data_directory_and_stay_the_same() {
        let name = name_of(Path::new("/var/lib/roundel"));
        assert_eq!(name, name_of(Path::new("/var/lib/roundel")));
        assert_ne!(name, name_of(Path::new("/var/lib/roundel2")));
        let here = env::current_dir().unwrap().join("data");
        assert_eq!(name_of(Path::new("data")), name_of(&here));
    }

    #[test]
    fn directory_is_private_and_found_again() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("a");
        make_private(&directory).unwrap();
        fs::write(directory.join("file"), b"kept").unwrap();
        make_private(&directory).unwrap();
        let mode = fs::metadata(&directory).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        assert_eq!(fs::read(directory.join("file")).unwrap(), b"kept");
    }

    #[test]
    fn entry_planted_by_another_user_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let target = temp.path().join("target");
        make_private(&target).unwrap();
        let link = temp.path().join("link");
        symlink(&target, &link).unwrap();
        assert!(matches!(make_private(&link), Err(Unfit::Foreign)));
        let dangling = temp.path().join("dangling");
        symlink(temp.path().join("nowhere"), &dangling).unwrap();
        assert!(matches!(make_private(&dangling), Err(Unfit::Foreign)));
        assert!(!temp.path().join("nowhere").exists());
        let file = temp.path().join("file");
        fs::write(&file, b"").unwrap();
        assert!(matches!(make_private(&file), Err(Unfit::Foreign)));
        let open = temp.path().join("open");
        fs::create_dir(&open).unwrap();
        fs::set_permissions(&open, Permissions::from_mode(0o755)).unwrap();
        assert!(matches!(make_private(&open), Err(Unfit::Foreign)));
    }

    #[test]
    #[ignore = "needs root: ./tests/run lab"]
    fn directory_of_another_user_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let foreign = temp.path().join("foreign");
        make_private(&foreign).unwrap();
        std::os::unix::fs::chown(&foreign, Some(12_345), None).unwrap();
        assert!(matches!(make_private(&foreign), Err(Unfit::Foreign)));
    }

    #[test]
    fn location_outside_tmpfs_is_refused() {
        assert!(matches!(
            check_location(Path::new("/proc")),
            Err(Unfit::NotInMemory)
        ));
        assert!(matches!(
            check_location(Path::new("/nowhere")),
            Err(Unfit::Io(_))
        ));
    }
}
