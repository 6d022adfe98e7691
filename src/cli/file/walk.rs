//! The files below a local folder with their keys, found one at a time.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::spelling::{PART, key_of, path_of};
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;

/// A depth-first walk that follows no symbolic link.
#[derive(Debug)]
pub(super) struct Walk {
    root: PathBuf,
    /// The open folders, outermost first.
    folders: Vec<Folder>,
    /// The keys of the files whose path is not the usual spelling of their key.
    unusual_keys: BTreeSet<String>,
}

#[derive(Debug)]
struct Folder {
    path: PathBuf,
    /// The remaining names, in order, so that a board can check neighbours together.
    names: std::vec::IntoIter<OsString>,
    is_empty: bool,
}

/// An entry of a local folder.
#[derive(Debug)]
pub(super) enum Found {
    /// A regular file, and its key relative to the root.
    File {
        path: PathBuf,
        key: String,
        size: u64,
    },
    /// Something that a ring cannot store, and what it is.
    Unsupported(PathBuf, &'static str),
}

impl Walk {
    pub(super) fn new(root: &Path) -> Result<Self, Failure> {
        let mut walk = Walk {
            root: root.to_owned(),
            folders: Vec::new(),
            unusual_keys: BTreeSet::new(),
        };
        walk.enter(root.to_owned())?;
        Ok(walk)
    }

    fn enter(&mut self, path: PathBuf) -> Result<(), Failure> {
        let names = fs::read_dir(&path).and_then(|entries| {
            let names = entries.map(|entry| Ok(entry?.file_name()));
            names.collect::<io::Result<Vec<_>>>()
        });
        let mut names = names.map_err(|error| unreadable(&path, &error))?;
        names.sort_unstable();
        self.folders.push(Folder {
            path,
            is_empty: names.is_empty(),
            names: names.into_iter(),
        });
        Ok(())
    }

    /// Returns the next entry, or `None` at the end. The walk continues after an error.
    pub(super) fn next(&mut self) -> Result<Option<Found>, Failure> {
        while let Some(mut folder) = self.folders.pop() {
            let path = match folder.names.next() {
                Some(name) => folder.path.join(name),
                None if folder.is_empty => {
                    return Ok(Some(Found::Unsupported(folder.path, "an empty folder")));
                }
                None => continue,
            };
            self.folders.push(folder);
            let found = fs::symlink_metadata(&path).map_err(|error| unreadable(&path, &error))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let kind = match found.file_type() {
                it if it.is_dir() => {
                    self.enter(path)?;
                    continue;
                }
                it if it.is_symlink() => "a symbolic link",
                it if !it.is_file() => "not a regular file",
                _ if name.starts_with(PART) => "an unfinished download",
                _ => {
                    let (key, size) = (self.key(&path)?, found.len());
                    return Ok(Some(Found::File { path, key, size }));
                }
            };
            return Ok(Some(Found::Unsupported(path, kind)));
        }
        Ok(None)
    }

    /// Returns the key of a file, unless another file has the same one.
    fn key(&mut self, path: &Path) -> Result<String, Failure> {
        let relative = text_of(path.strip_prefix(&self.root).unwrap_or(path))?;
        let key = key_of(relative);
        let usual = path_of(&key, false);
        let is_taken = usual != relative
            && (fs::symlink_metadata(self.root.join(usual)).is_ok_and(|it| it.is_file())
                || !self.unusual_keys.insert(key.clone()));
        if is_taken {
            let what = format!("another file also has the key '{}'", escaped(&key));
            let failure = Failure::new(Kind::Failed, what, "rename or remove one of them");
            return Err(failure.at(&shown(path)));
        }
        Ok(key)
    }
}

/// Returns a path as text, which a key must be.
pub(super) fn text_of(path: &Path) -> Result<&str, Failure> {
    let what = "the name is not UTF-8, so it cannot be a key";
    let failure = || Failure::new(Kind::Failed, what, "rename the file").at(&shown(path));
    path.to_str().ok_or_else(failure)
}

/// Returns a path for a message.
pub(crate) fn shown(path: &Path) -> String {
    escaped(&path.to_string_lossy())
}

/// Converts an error from looking at a local path.
pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    let what = format!("cannot read {}: {error}", shown(path));
    Failure::new(kind, what, "check the path and its permissions")
}
