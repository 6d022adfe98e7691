//! The file that holds the board's identity key, and the hardware on which that is used.
//!
//! The contents are opaque here: `security` generates and parses the key.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::datadir::{DataDir, write_atomically};
use roundel_base::id::Id;

const FILE: &str = "identity.pk8";
/// The serial number of a Raspberry Pi.
const SERIAL_NUMBER: &str = "/sys/firmware/devicetree/base/serial-number";

/// An upper bound on the size of a PKCS #8 document for a P-256 key.
const KEY_FILE_BYTES_MAX: u64 = 4_096;

/// The reason why the key cannot be loaded. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum IdentityFileError {
    /// Other users can read the file, so the key may have leaked.
    #[error(
        "{} has mode {mode:o}, so other users can access this board's private key; run `chmod 600` \
         on it, or, if the key may have leaked, delete it to start as a new board",
        .path.display()
    )]
    Exposed {
        /// The path of the file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The file is empty or far too large.
    #[error(
        "{} is not a valid key (file size: {got_bytes} B); restore it, or delete it to start as a \
         new board",
        .path.display()
    )]
    Damaged {
        /// The path of the file.
        path: PathBuf,
        /// The file's size.
        got_bytes: u64,
    },
    /// The file cannot be read or written.
    #[error("cannot use {}: {source}", .path.display())]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// Reads the key. On the first start, creates it with `generate` and stores it atomically with
/// mode 0600.
///
/// # Errors
/// [`IdentityFileError`]; an existing file is never changed.
pub fn read_or_create(
    directory: &DataDir,
    generate: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, IdentityFileError> {
    let path = directory.path().join(FILE);
    match fs::metadata(&path) {
        Ok(metadata) => read(&path, &metadata),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let bytes = generate();
            write_atomically(&path, &bytes).map_err(|source| io_error(&path, source))?;
            Ok(bytes)
        }
        Err(source) => Err(io_error(&path, source)),
    }
}

/// Replaces the key atomically.
///
/// # Errors
/// [`IdentityFileError::Io`].
pub fn replace(directory: &DataDir, document: &[u8]) -> Result<(), IdentityFileError> {
    let path = directory.path().join(FILE);
    write_atomically(&path, document).map_err(|source| io_error(&path, source))
}

/// Returns a digest that changes when the key is used on another machine, or is copied to another
/// directory. It covers the serial number, or else the first MAC address, and the file's inode.
pub fn hardware(directory: &DataDir) -> Id {
    let first_mac = || {
        let entries = nix::ifaddrs::getifaddrs().ok()?;
        let links = entries.filter_map(|it| it.address?.as_link_addr().copied());
        let macs = links.filter_map(|it| Some((it.ifindex(), it.addr()?)));
        Some(macs.filter(|it| it.1 != [0; 6]).min()?.1.to_vec())
    };
    let mut evidence = (fs::read(SERIAL_NUMBER).ok().or_else(first_mac)).unwrap_or_default();
    let inode = fs::metadata(directory.path().join(FILE)).map_or(0, |it| it.ino());
    evidence.extend(inode.to_be_bytes());
    Id::of(&evidence)
}

fn read(path: &Path, metadata: &fs::Metadata) -> Result<Vec<u8>, IdentityFileError> {
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(IdentityFileError::Exposed {
            path: path.to_owned(),
            mode,
        });
    }
    if metadata.size() == 0 || metadata.size() > KEY_FILE_BYTES_MAX {
        return Err(IdentityFileError::Damaged {
            path: path.to_owned(),
            got_bytes: metadata.size(),
        });
    }
    fs::read(path).map_err(|source| io_error(path, source))
}

fn io_error(path: &Path, source: io::Error) -> IdentityFileError {
    IdentityFileError::Io {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_created_once_and_read_back() {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        let created = read_or_create(&directory, || vec![1, 2, 3]).unwrap();
        let read = read_or_create(&directory, || panic!("there is a key")).unwrap();
        assert_eq!((created, read), (vec![1, 2, 3], vec![1, 2, 3]));
        let mode = fs::metadata(temp.path().join("identity.pk8"))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn key_readable_by_others_is_refused_and_unchanged() {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        let path = temp.path().join("identity.pk8");
        fs::write(&path, b"key").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let error = read_or_create(&directory, || panic!("there is a key")).unwrap_err();
        assert!(error.to_string().contains("mode 640"), "{error}");
        assert_eq!(fs::read(&path).unwrap(), b"key");
    }

    #[test]
    fn empty_key_file_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        write_atomically(&temp.path().join("identity.pk8"), b"").unwrap();
        let error = read_or_create(&directory, || panic!("there is a file")).unwrap_err();
        assert!(matches!(
            error,
            IdentityFileError::Damaged { got_bytes: 0, .. }
        ));
    }
}
