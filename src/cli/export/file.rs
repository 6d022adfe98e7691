//! Writes an export to a file without overwriting a more complete one.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::system::private;

/// An export that is being written to a temporary file next to its destination. Dropping it removes
/// that file.
#[derive(Debug)]
pub(super) struct PendingExport {
    destination: PathBuf,
    part: PathBuf,
    pub(super) writer: BufWriter<File>,
}

/// The location of a finished export.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SaveOutcome {
    /// At the requested destination.
    AtDestination,
    /// At this other path, because the export is incomplete and the destination exists.
    Beside(PathBuf),
    /// At the destination. The export is empty and the previous file was not, so that file was
    /// moved to this path.
    KeptPrevious(PathBuf),
}

impl PendingExport {
    /// Creates the temporary file. Only its owner may read it.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        // Write to the target of a symbolic link, so that the link is preserved.
        let dangling = |_| fs::read_link(path).map(|target| path.with_file_name(target));
        let destination = path.canonicalize().or_else(dangling);
        let destination = destination.unwrap_or_else(|_| path.to_owned());
        // The process id keeps concurrent exports to one file apart.
        let part = suffixed(&destination, &format!("{}.part", std::process::id()));
        let _stale = fs::remove_file(&part);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&part)?;
        Ok(PendingExport {
            destination,
            part,
            writer: BufWriter::new(file),
        })
    }

    /// Syncs the export and renames it to its final name.
    pub(super) fn finish(mut self, items: u64, is_complete: bool) -> io::Result<SaveOutcome> {
        io::Write::flush(&mut self.writer)?;
        self.writer.get_ref().sync_all()?;
        let destination = &self.destination;
        if !is_complete && destination.exists() {
            let beside = suffixed(destination, "incomplete");
            fs::rename(&self.part, &beside)?;
            return Ok(SaveOutcome::Beside(beside));
        }
        let mut outcome = SaveOutcome::AtDestination;
        // Keep the previous file. Otherwise a nightly export of a board with a new SD card would
        // wipe the only backup.
        if items == 0 && has_items(destination) {
            // An earlier file of that name may be the only complete one.
            let (mut previous, mut number) = (suffixed(destination, "previous"), 1);
            while previous.exists() {
                number += 1;
                previous = suffixed(destination, &format!("previous.{number}"));
            }
            private::restrict(File::open(destination)?);
            fs::rename(destination, &previous)?;
            outcome = SaveOutcome::KeptPrevious(previous);
        }
        fs::rename(&self.part, destination)?;
        Ok(outcome)
    }
}

impl Drop for PendingExport {
    fn drop(&mut self) {
        let _renamed_or_stuck = fs::remove_file(&self.part);
    }
}

/// Returns whether the file's first line, or the second after a backup header, is an item.
fn has_items(path: &Path) -> bool {
    let Ok(file) = File::open(path) else {
        return false;
    };
    let start = file.take(4 * roundel_base::limit::MESSAGE_BYTES_MAX as u64);
    let mut lines = BufReader::new(start).split(b'\n').take(2).flatten();
    lines.any(|line| line.starts_with(b"{\"key\""))
}

fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    PathBuf::from(name)
}
