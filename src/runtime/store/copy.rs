//! Copies whatever is readable of a store that no board writes to, for the card's scripts.
//!
//! Unreadable sectors of the database become zeros, which the next start salvages. A block with one
//! is left out, so that repair replaces it. Every error is one of the target.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::db::{PREVIOUS, PREVIOUS_NEW, record_damage};
use super::entry::PatchedFile;
use super::space::RESERVE;
use super::{large, recover, shadow};
use roundel_base::object::key;

struct Copy<'a> {
    from: &'a Path,
    to: &'a Path,
    /// The store that will take the copy over. Its own blocks are left out, and files are linked.
    heir: Option<&'a Path>,
    unread: u64,
    /// A file or directory of the database is missing from the copy.
    has_gap: bool,
}

/// Adds the files that `to` lacks. Returns how many files and directories could not be read.
///
/// # Errors
/// Any I/O error of the target.
pub fn complete(from: &Path, to: &Path) -> io::Result<u64> {
    run(from, to, None)
}

/// Gives a store another one to take over, as [`complete`] does.
///
/// # Errors
/// Any I/O error of the target.
pub fn as_previous(from: &Path, store: &Path) -> io::Result<u64> {
    let (new, previous) = (store.join(PREVIOUS_NEW), store.join(PREVIOUS));
    recover::remove(&new)?;
    let unread = run(from, &new, Some(store)).inspect_err(|_| drop(recover::remove(&new)))?;
    recover::remove(&previous)?;
    fs::rename(new, previous)?;
    File::open(store)?.sync_all().map(|()| unread)
}

fn run(from: &Path, to: &Path, heir: Option<&Path>) -> io::Result<u64> {
    let mut copy = Copy {
        from,
        to,
        heir,
        unread: 0,
        has_gap: false,
    };
    copy.directory(Path::new(""))?;
    // A listing ends at a bad sector, but the names in the sectors after it can be looked up.
    let scratch = to.join("db.shadow");
    if let Ok(db) = shadow::open(to, &scratch, true) {
        for (block, _) in db
            .blocks_after(&key::before(key::BLOCKS))
            .filter(|it| it.1.is_large)
        {
            copy.file(&large::path(Path::new(""), &block))?;
        }
    }
    recover::remove(&scratch)?;
    if copy.has_gap {
        record_damage(to, "part of the previous disk could not be read")?;
    }
    nix::unistd::syncfs(File::open(to)?)?;
    Ok(copy.unread)
}

impl Copy<'_> {
    fn note_missing(&mut self, name: &Path) {
        self.unread += 1;
        self.has_gap |= name.starts_with("db") || name.as_os_str().is_empty();
    }

    fn directory(&mut self, name: &Path) -> io::Result<()> {
        fs::create_dir_all(self.to.join(name))?;
        let Ok(entries) = fs::read_dir(self.from.join(name)) else {
            self.note_missing(name);
            return Ok(());
        };
        for entry in entries {
            let Ok(entry) = entry.inspect_err(|_| self.note_missing(name)) else {
                break;
            };
            let inner = name.join(entry.file_name());
            match entry.file_type() {
                _ if [PREVIOUS, PREVIOUS_NEW, RESERVE]
                    .iter()
                    .any(|it| inner.starts_with(it)) => {}
                _ if inner.extension().is_some_and(|it| it == "bad") => {}
                Ok(kind) if kind.is_dir() => self.directory(&inner)?,
                Ok(kind) if kind.is_file() => self.file(&inner)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn file(&mut self, name: &Path) -> io::Result<()> {
        let (from, to, is_block) = (
            self.from.join(name),
            self.to.join(name),
            name.starts_with(large::DIRECTORY),
        );
        if to.exists() || (is_block && self.heir.is_some_and(|it| it.join(name).exists())) {
            return Ok(());
        }
        fs::create_dir_all(to.parent().unwrap_or(self.to))?;
        if self.heir.is_some() && fs::hard_link(&from, &to).is_ok() {
            return Ok(());
        }
        let Ok(mut file) = PatchedFile::open(&from) else {
            self.note_missing(name);
            return Ok(());
        };
        file.copy_to(&to)?;
        self.unread += u64::from(file.has_bad_sector);
        if file.has_bad_sector && is_block {
            fs::remove_file(to)
        } else {
            Ok(())
        }
    }
}
