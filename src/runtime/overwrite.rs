//! Overwrites trees of files with zeros, and deletes them.
//!
//! A file is deleted only once its zeros are durable, so a run after a power cut finds exactly the
//! files that remain to be done. Nothing outside the trees is changed: symbolic links are not
//! followed, and a file with several names is overwritten when its last name is deleted.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc::{O_NOFOLLOW, O_NONBLOCK};
use nix::unistd::{Whence, geteuid, lseek64};

/// The size of one write.
const WRITE_BYTES: u64 = 256 * 1_024;
/// Zeros are synced in steps of this size. A longer queue would stall other writers of an SD card,
/// and with them the heartbeat of the watchdog.
const SYNC_BYTES: u64 = 16 * 1_024 * 1_024;
/// A survey lists at most this many remnants.
const REMNANTS_MAX: usize = 10;

/// Data that an erasure does not overwrite.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Remnant {
    /// The target of a symbolic link that leads out of the trees.
    #[error("{} keeps its data, because the board had only a symbolic link to it", .0.display())]
    LinkTarget(PathBuf),
    /// The inode of a file that also has a name outside the trees.
    #[error("a file keeps its data under another name; `find / -inum {0}` shows it")]
    HardLink(u64),
    /// A file of another account.
    #[error("{} is deleted but not overwritten, because another account owns it", .0.display())]
    OtherOwner(PathBuf),
}

/// What [`destroy`] would do.
pub(crate) struct Survey {
    /// The bytes that it writes, approximately.
    pub(crate) bytes: u64,
    /// The first few remnants.
    pub(crate) remnants: Vec<Remnant>,
}

/// Examines the trees, and changes nothing. What cannot be read is left for [`destroy`] to report.
pub(crate) fn survey(trees: &[PathBuf]) -> Survey {
    let own = trees.iter().filter(|it| !it.is_symlink());
    let own = Vec::from_iter(own.flat_map(fs::canonicalize));
    let (mut bytes, mut remnants) = (0, Vec::new());
    // For each file with several names, the number of those that have not been seen.
    let mut unseen = BTreeMap::new();
    let _ = walk(trees, &mut |path, found| {
        if found.is_symlink() {
            let target = path.canonicalize().ok();
            let outside = target.filter(|target| !own.iter().any(|it| target.starts_with(it)));
            remnants.extend(outside.map(Remnant::LinkTarget));
        } else if found.is_file() && !is_own(found) {
            remnants.push(Remnant::OtherOwner(path.to_owned()));
        } else if found.is_file() {
            bytes += found.len().min(found.blocks() * 512) / found.nlink().max(1);
            if found.nlink() > 1 {
                let names = unseen.entry(identity(found)).or_insert(found.nlink());
                *names = names.saturating_sub(1);
            }
        }
        remnants.truncate(REMNANTS_MAX);
        Ok(())
    });
    let shared = unseen.into_iter().filter(|(_, names)| *names > 0);
    let shared = shared.map(|((_, inode), _)| Remnant::HardLink(inode));
    remnants.extend(shared.take(REMNANTS_MAX - remnants.len()));
    Survey { bytes, remnants }
}

/// Overwrites and deletes the trees, and passes the bytes of each step to `on_written`. The caller
/// must have proof that the owner wants them destroyed.
///
/// # Errors
/// The first I/O error, after all other files are done.
pub(crate) fn destroy(trees: &[PathBuf], on_written: &mut dyn FnMut(u64)) -> io::Result<()> {
    walk(trees, &mut |path, found| {
        if found.is_dir() {
            return fs::remove_dir(path);
        } else if found.is_file() && found.nlink() == 1 && is_own(found) {
            overwrite(&open(path, found)?, on_written)?;
        }
        fs::remove_file(path)
    })
}

/// Runs `unlink`, which durably replaces or removes a file, and then overwrites the old file unless
/// it has another name. The change has succeeded by then, so a failure to overwrite is no error.
pub(crate) fn after(path: &Path, unlink: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let found = fs::symlink_metadata(path).ok().filter(Metadata::is_file);
    let old = found.and_then(|it| open(path, &it).ok());
    unlink()?;
    if let Some(old) = old.filter(|it| it.metadata().is_ok_and(|it| it.nlink() == 0)) {
        let _ = overwrite(&old, &mut |_| {});
    }
    Ok(())
}

/// Durably writes zeros to a range of a file, and passes the bytes of each step to `on_written`.
pub(crate) fn write_zeros(
    file: &File,
    range: Range<u64>,
    on_written: &mut dyn FnMut(u64),
) -> io::Result<()> {
    let zeros = vec![0; WRITE_BYTES.min(range.end.saturating_sub(range.start)) as usize];
    for start in range.clone().step_by(SYNC_BYTES as usize) {
        let end = range.end.min(start + SYNC_BYTES);
        for offset in (start..end).step_by(WRITE_BYTES as usize) {
            file.write_all_at(&zeros[..WRITE_BYTES.min(end - offset) as usize], offset)?;
        }
        file.sync_data()?;
        on_written(end - start);
    }
    Ok(())
}

/// Returns a share in percent. It stays below 100, which only the end of the work may claim.
pub(crate) fn percent(done: u64, total: u64) -> u64 {
    (done.saturating_mul(100) / total.max(1)).min(99)
}

/// Skips the holes of a sparse file: they hold no data, and a full disk has no room to fill them.
fn overwrite(file: &File, on_written: &mut dyn FnMut(u64)) -> io::Result<()> {
    let mut end = 0;
    loop {
        let start = match lseek64(file, end, Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(()),
            start => start?,
        };
        end = lseek64(file, start, Whence::SeekHole)?;
        write_zeros(file, start.unsigned_abs()..end.unsigned_abs(), on_written)?;
    }
}

/// Opens the file that `found` describes for writing, even if it is read-only.
fn open(path: &Path, found: &Metadata) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).custom_flags(O_NOFOLLOW | O_NONBLOCK);
    let file = match options.open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
            options.open(path)?
        }
        file => file?,
    };
    match identity(&file.metadata()?) == identity(found) {
        true => Ok(file),
        false => Err(io::Error::other("another program has replaced the file")),
    }
}

fn identity(found: &Metadata) -> (u64, u64) {
    (found.dev(), found.ino())
}

/// After `sudo`, the process is the directory's owner, but may still write to anyone's files. That
/// owner must not be able to direct it to them.
fn is_own(found: &Metadata) -> bool {
    found.uid() == geteuid().as_raw()
}

type Visitor<'a> = dyn FnMut(&Path, &Metadata) -> io::Result<()> + 'a;

/// Visits everything in the trees, each directory after its entries. Returns the first error.
fn walk(trees: &[PathBuf], visit: &mut Visitor<'_>) -> io::Result<()> {
    let mut result = Ok(());
    for path in trees {
        let named = |it: io::Error| io::Error::new(it.kind(), format!("{}: {it}", path.display()));
        result = result.and(fs::symlink_metadata(path).map_err(named).and_then(|found| {
            if found.is_dir() {
                walk(&entries(path).map_err(named)?, visit)?;
            }
            visit(path, &found).map_err(named)
        }));
    }
    result
}

/// Returns the paths of a directory's entries.
pub(crate) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|it| Ok(it?.path())).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::fs::symlink;

    use super::*;

    /// Creates a file, and returns a handle that still reads its blocks after it is deleted.
    fn plant(path: &Path, bytes: &[u8]) -> File {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
        File::open(path).unwrap()
    }

    fn is_zero(mut file: File) -> bool {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        !bytes.is_empty() && bytes.iter().all(|it| *it == 0)
    }

    #[test]
    fn linked_read_only_and_sparse_files_are_overwritten_and_holes_stay() {
        let temp = tempfile::tempdir().unwrap();
        let trees = [temp.path().join("tree")];
        let at = |name| trees[0].join(name);
        let files = [("a/linked", 300_001), ("key", 6), ("sparse", 6)]
            .map(|(name, bytes)| plant(&at(name), &vec![7; bytes]));
        fs::hard_link(at("a/linked"), at("twin")).unwrap();
        symlink(at("key"), at("a/inside")).unwrap();
        fs::set_permissions(at("key"), Permissions::from_mode(0o400)).unwrap();
        let sparse = File::options().write(true).open(at("sparse")).unwrap();
        sparse.write_all_at(b"secret", 8 << 20).unwrap();

        assert_eq!(survey(&trees).remnants, []);
        let mut written = 0;
        destroy(&trees, &mut |bytes| written += bytes).unwrap();
        assert!((300_013..5 << 20).contains(&written), "{written}");
        assert!(files.into_iter().all(is_zero) && !trees[0].exists());
    }

    #[test]
    fn links_that_lead_outside_are_reported_and_their_data_stays() {
        let temp = tempfile::tempdir().unwrap();
        let at = |name| temp.path().canonicalize().unwrap().join(name);
        let shared = plant(&at("tree/shared"), b"mine").metadata().unwrap();
        plant(&at("folder/letter"), b"mine");
        fs::hard_link(at("tree/shared"), at("snapshot")).unwrap();
        symlink(at("folder"), at("tree/large")).unwrap();
        symlink(at("folder/letter"), at("link")).unwrap();

        let trees = [at("tree"), at("link")];
        let expected = [
            Remnant::LinkTarget(at("folder")),
            Remnant::LinkTarget(at("folder/letter")),
            Remnant::HardLink(shared.ino()),
        ];
        assert_eq!(survey(&trees).remnants, expected);
        destroy(&trees, &mut |_| {}).unwrap();
        assert!(!at("tree").exists() && !at("link").is_symlink());
        for name in ["snapshot", "folder/letter"] {
            assert_eq!(fs::read(at(name)).unwrap(), b"mine");
        }
    }

    #[test]
    fn failure_names_its_file_and_spares_no_other() {
        let temp = tempfile::tempdir().unwrap();
        let trees = ["missing", "photo"].map(|it| temp.path().join(it));
        let photo = plant(&trees[1], b"photo");
        let error = destroy(&trees, &mut |_| {}).unwrap_err();
        assert!(error.to_string().contains("missing") && is_zero(photo));
    }
}
