//! Keeps the files and folders that the command line writes from other accounts.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::sys::stat::{Mode, umask};

/// Makes every file and folder that this process creates accessible only to its owner.
pub(crate) fn restrict_new_files() {
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
}

/// Takes all permissions from other accounts, if this is a regular file.
pub(crate) fn restrict(file: impl AsFd) {
    let restricted = file.as_fd().try_clone_to_owned().map(File::from);
    // FAT has no permissions, and those of another account's file are that account's decision.
    let _unsupported = restricted.and_then(|file| match file.metadata()? {
        found if found.is_file() => {
            file.set_permissions(Permissions::from_mode(found.permissions().mode() & 0o700))
        }
        _ => Ok(()),
    });
}

/// Like [`std::fs::write`], which by itself would keep the permissions of an existing file.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    restrict(&file);
    file.write_all(text.as_bytes())
}
