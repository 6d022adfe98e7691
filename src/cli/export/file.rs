//! Writes an export to a file without destroying a better one.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// An export that is being written beside its destination. If it is dropped, it is removed.
#[derive(Debug)]
pub(super) struct Pending {
    destination: PathBuf,
    part: PathBuf,
    pub(super) writer: BufWriter<File>,
}

/// Where an export ended up.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Placed {
    /// At its destination.
    AsAsked,
    /// Here, because it is incomplete and the destination exists.
    Beside(PathBuf),
    /// At its destination. It has no items and the file before it had some, which is kept here.
    KeptPrevious(PathBuf),
}

impl Pending {
    /// Begins an export. A private one can be read by its owner only; any other gets the
    /// permissions of the file that it replaces.
    pub(super) fn create(path: &Path, is_private: bool) -> io::Result<Self> {
        // A symbolic link stays one.
        let dangling = |_| fs::read_link(path).map(|target| path.with_file_name(target));
        let destination = path.canonicalize().or_else(dangling);
        let destination = destination.unwrap_or_else(|_| path.to_owned());
        // Two exports to one file must not write into each other.
        let part = suffixed(&destination, &format!("{}.part", std::process::id()));
        let _stale = fs::remove_file(&part);
        let mode = if is_private { 0o600 } else { 0o666 };
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&part)?;
        if let Ok(old) = fs::metadata(&destination).map(|it| it.permissions())
            && !is_private
        {
            // FAT has no permissions and refuses this.
            let _unsupported = file.set_permissions(old);
        }
        Ok(Pending {
            destination,
            part,
            writer: BufWriter::new(file),
        })
    }

    /// Makes the export durable and gives it its name.
    pub(super) fn finish(mut self, items: u64, is_complete: bool) -> io::Result<Placed> {
        io::Write::flush(&mut self.writer)?;
        self.writer.get_ref().sync_all()?;
        let destination = &self.destination;
        if !is_complete && destination.exists() {
            let beside = suffixed(destination, "incomplete");
            fs::rename(&self.part, &beside)?;
            return Ok(Placed::Beside(beside));
        }
        let mut placed = Placed::AsAsked;
        // A nightly export of a board with a new SD card would wipe the only backup.
        if items == 0 && has_items(destination) {
            let previous = suffixed(destination, "previous");
            fs::rename(destination, &previous)?;
            placed = Placed::KeptPrevious(previous);
        }
        fs::rename(&self.part, destination)?;
        Ok(placed)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let _renamed_or_stuck = fs::remove_file(&self.part);
    }
}

/// Whether nothing can take the place of this path, as with a pipe, a device or an open file
/// descriptor.
pub(super) fn is_stream(path: &Path) -> bool {
    let descriptors = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc/self/fd"];
    descriptors.iter().any(|it| path.starts_with(it))
        || fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Whether the first or, after a backup's header, the second line of a file is an item.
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
