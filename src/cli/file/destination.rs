//! Creates downloaded files without leaving the target folder or damaging what is in it.
//!
//! The path that the user typed may lead through symbolic links. Below it, where keys choose the
//! names, no link is followed or replaced. A file is written under a temporary name, and renamed
//! when it is complete and synced.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::download::unwritable;
use super::spelling::PART;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;

/// The place of a downloaded file.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    /// The file or folder that the user named.
    pub(super) root: PathBuf,
    /// The path below `root`, from [`super::spelling::path_of`]; empty if `root` is the file.
    pub(super) relative: String,
}

/// A file under its temporary name. Dropping it removes the file.
#[derive(Debug)]
pub(super) struct PartFile {
    path: PathBuf,
    pub(super) file: File,
}

impl Destination {
    pub(super) fn path(&self) -> PathBuf {
        match self.relative.is_empty() {
            true => self.root.clone(),
            false => self.root.join(&self.relative),
        }
    }

    /// Creates the folders that lead to the file, and returns the path to rename it to.
    pub(super) fn prepare(&self) -> Result<PathBuf, Failure> {
        let mut path = self.root.clone();
        if self.relative.is_empty() {
            let dangling = |_| fs::read_link(&path).map(|target| path.with_file_name(target));
            return Ok(path.canonicalize().or_else(dangling).unwrap_or(path));
        }
        fs::create_dir_all(&path).map_err(unwritable)?;
        let mut names = self.relative.split('/').peekable();
        while let Some(name) = names.next() {
            path.push(name);
            let is_file = names.peek().is_none();
            let found = match fs::symlink_metadata(&path) {
                Ok(found) => found,
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(unwritable(error));
                }
                Err(_) if is_file => break,
                Err(_) => {
                    fs::create_dir(&path).map_err(unwritable)?;
                    continue;
                }
            };
            let obstacle = match is_file {
                _ if found.is_symlink() => "is a symbolic link, which is not followed",
                true if !found.is_file() => "exists and is not a regular file",
                false if !found.is_dir() => "exists and is not a folder",
                _ if has_other_case(&path, name) => {
                    "exists with other capitals, which this file system does not distinguish"
                }
                _ => continue,
            };
            let what = format!("{} {obstacle}", escaped(&path.to_string_lossy()));
            let next = "move it away, or copy to another folder";
            return Err(Failure::new(Kind::Failed, what, next));
        }
        Ok(path)
    }
}

/// Returns whether an existing path was found only because its file system ignores case, as those
/// of USB sticks do.
fn has_other_case(path: &Path, name: &str) -> bool {
    let (upper, lower) = (name.to_uppercase(), name.to_lowercase());
    let variant = if upper == name { lower } else { upper };
    if variant == name || fs::symlink_metadata(path.with_file_name(variant)).is_err() {
        return false;
    }
    let entries = path.parent().and_then(|folder| fs::read_dir(folder).ok());
    entries.is_some_and(|entries| entries.flatten().all(|entry| entry.file_name() != name))
}

impl PartFile {
    /// Creates an empty file beside `target` that only its owner may read. It gets the owner's
    /// permissions of the file that it replaces.
    pub(super) fn create(target: &Path) -> io::Result<Self> {
        let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let path = target.with_file_name(format!("{PART}{random:016x}"));
        let old = fs::metadata(target).ok();
        let mut options = File::options();
        let file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        if let Some(old) = old {
            use std::os::unix::fs::PermissionsExt;
            // New content does not inherit set-user-ID. FAT has no permissions and refuses this.
            let permissions = fs::Permissions::from_mode(old.permissions().mode() & 0o700);
            let _unsupported = file.set_permissions(permissions);
        }
        Ok(PartFile { path, file })
    }

    pub(super) fn set_date(&self, nanos: i128) {
        set_date(&self.file, nanos);
    }

    /// Syncs the file and gives it its name.
    pub(super) async fn finish(self, destination: &Destination) -> Result<(), Failure> {
        let file = self.file.try_clone().map_err(unwritable)?;
        let synced = tokio::task::spawn_blocking(move || file.sync_data()).await;
        synced
            .expect("syncing does not panic")
            .map_err(unwritable)?;
        // Another download may have taken the name in the meantime.
        fs::rename(&self.path, destination.prepare()?).map_err(unwritable)
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        let _renamed_or_stuck = fs::remove_file(&self.path);
    }
}

/// Sets a file's date, in nanoseconds since 1970, if its file system can.
pub(crate) fn set_date(file: &File, nanos: i128) {
    let distance = u64::try_from(nanos.abs()).map(Duration::from_nanos);
    let date = distance.map(|it| {
        if nanos < 0 {
            UNIX_EPOCH - it
        } else {
            UNIX_EPOCH + it
        }
    });
    let _unsupported = date.map(|it| file.set_modified(it));
}
