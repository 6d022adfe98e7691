//! The files of the message log. Lines are written in batches, and each file has a size limit.
//!
//! Lines are buffered for a few seconds and never synced. This spares the SD card, but a power cut
//! loses the last lines.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A file is rotated at this size, replacing the previous rotated file.
const FILE_BYTES_MAX: u64 = 1_024 * 1_024;

/// Buffered lines are written early once they reach this size.
const BUFFER_BYTES_MAX: usize = 64 * 1_024;

/// One log file and its buffered lines.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    buffer: String,
}

impl LogFile {
    /// Refers to the file of that name in `directory`. The file is created with its first line.
    pub(super) fn new(directory: &Path, name: &str) -> Self {
        LogFile {
            path: directory.join(name),
            buffer: String::new(),
        }
    }

    /// Buffers a line.
    pub(super) fn add(&mut self, line: &str) {
        self.buffer.push_str(line);
        self.buffer.push('\n');
    }

    /// Returns whether the buffered lines must be written before more are added.
    pub(super) fn is_full(&self) -> bool {
        self.buffer.len() >= BUFFER_BYTES_MAX
    }

    /// Takes the buffered lines, if any, together with the path to write them to.
    pub(super) fn take(&mut self) -> Option<(PathBuf, String)> {
        let lines = std::mem::take(&mut self.buffer);
        (!lines.is_empty()).then(|| (self.path.clone(), lines))
    }
}

/// Appends lines to a file, rotating it first if it would exceed its limit.
///
/// # Errors
/// Any I/O error. The lines are lost.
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
    fn rotation_keeps_one_older_file() {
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
