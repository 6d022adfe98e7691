//! The files of the message log: lines go to disk in groups, and each file has a bounded size.
//!
//! A line waits for others for a few seconds, and nothing is synced: flash is spared, and a power
//! cut takes the last lines.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A file that is larger is put aside, in place of the one before.
const FILE_BYTES_MAX: u64 = 1_024 * 1_024;

/// Lines are written early once this many bytes of them wait.
const WAITING_BYTES_MAX: usize = 64 * 1_024;

/// One file.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    waiting: String,
}

impl LogFile {
    /// The file of that name in the data directory; it is made with its first line.
    pub(super) fn new(directory: &Path, name: &str) -> Self {
        LogFile {
            path: directory.join(name),
            waiting: String::new(),
        }
    }

    /// Adds a line.
    pub(super) fn add(&mut self, line: &str) {
        self.waiting.push_str(line);
        self.waiting.push('\n');
    }

    /// Returns whether the waiting lines must be written before more are added.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_BYTES_MAX
    }

    /// What is to be written, and where.
    pub(super) fn take(&mut self) -> Option<(PathBuf, String)> {
        let lines = std::mem::take(&mut self.waiting);
        (!lines.is_empty()).then(|| (self.path.clone(), lines))
    }
}

/// Writes lines at the end of a file.
///
/// # Errors
/// The medium's; the lines are lost.
pub(super) fn append(path: &Path, lines: &str) -> io::Result<()> {
    let mut file = open(path)?;
    if file.metadata()?.len() + lines.len() as u64 > FILE_BYTES_MAX {
        let mut older = path.as_os_str().to_owned();
        older.push(".1");
        std::fs::rename(path, older)?;
        file = open(path)?;
    }
    file.write_all(lines.as_bytes())
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_files_are_put_aside_once() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogFile::new(directory.path(), "access.log");
        assert!(log.take().is_none());
        let line = "x".repeat(999);
        for _ in 0..3 {
            for _ in 0..1_000 {
                log.add(&line);
            }
            let (path, lines) = log.take().unwrap();
            append(&path, &lines).unwrap();
        }
        let size = |name: &str| directory.path().join(name).metadata().unwrap().len();
        assert_eq!(
            (size("access.log"), size("access.log.1")),
            (1_000_000, 1_000_000)
        );
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
    }
}
