//! The files below a local folder with their keys, found one at a time.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::iter::Peekable;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

use super::spelling::{PART, key_of, path_of};
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;

/// A depth-first walk that follows no symbolic link.
#[derive(Debug)]
pub(super) struct Walk {
    root: PathBuf,
    entries: Peekable<walkdir::IntoIter>,
    /// The keys of the files whose path is not the usual spelling of their key.
    unusual_keys: BTreeSet<String>,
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
        fs::read_dir(root).map_err(|error| unreadable(root, &error))?;
        // In order, so that a board can check neighbours together.
        let entries = WalkDir::new(root).sort_by_file_name();
        Ok(Walk {
            root: root.to_owned(),
            entries: entries.into_iter().peekable(),
            unusual_keys: BTreeSet::new(),
        })
    }

    /// Returns the next entry, or `None` at the end. The walk continues after an error.
    pub(super) fn next(&mut self) -> Result<Option<Found>, Failure> {
        while let Some(entry) = self.entries.next() {
            let entry = entry.map_err(|error| self.failure(&error))?;
            let name = entry.file_name().to_string_lossy();
            let kind = match entry.file_type() {
                it if it.is_dir() || entry.depth() == 0 => match self.entries.peek() {
                    Some(Ok(next)) if next.depth() > entry.depth() => continue,
                    Some(Err(next))
                        if next.path().is_none_or(|it| it.starts_with(entry.path())) =>
                    {
                        continue;
                    }
                    _ => "an empty folder",
                },
                it if it.is_symlink() => "a symbolic link",
                it if !it.is_file() => "not a regular file",
                _ if name.starts_with(PART) => "an unfinished download",
                _ => {
                    let size = entry.metadata().map_err(|it| self.failure(&it))?.len();
                    let (key, path) = (self.key(entry.path())?, entry.into_path());
                    return Ok(Some(Found::File { path, key, size }));
                }
            };
            return Ok(Some(Found::Unsupported(entry.into_path(), kind)));
        }
        Ok(None)
    }

    fn failure(&self, error: &walkdir::Error) -> Failure {
        let cause = error
            .io_error()
            .expect("only a walk that follows links meets a loop");
        unreadable(error.path().unwrap_or(&self.root), cause)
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
