//! The files that hold cluster keys: the keyring, and a key supplied in a file.
//!
//! Neither is parsed here. `keyring` is replaced atomically (mode 0600) whenever the board requests
//! it, so a power cut leaves the old or the new one.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::mpsc;
use zeroize::Zeroizing;

use super::datadir::{DataDir, write_secret};
use super::owner::Keeper;
use roundel_base::limit;

/// The reason why a key file cannot be used. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum KeyringFileError {
    /// Other users can read the file, so the cluster key may have leaked.
    #[error(
        "{} has mode {mode:o}, so other users can access the cluster key; if nobody has read it, \
         run `chmod 600` on it",
        .path.display()
    )]
    Exposed {
        /// The path of the file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The file is far too large, or is not text.
    #[error(
        "{} is not a valid keyring; restore it, or delete it and give the board the cluster key \
         again",
        .0.display()
    )]
    Damaged(PathBuf),
    /// The file cannot be read or written.
    #[error("cannot use {}: {source}", .path.display())]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// Returns the path of the keyring file.
pub fn path(directory: &DataDir) -> PathBuf {
    directory.path().join("keyring")
}

/// Reads the keyring's text. Returns `None` if there is no file.
///
/// # Errors
/// [`KeyringFileError`].
pub fn read(directory: &DataDir) -> Result<Option<Zeroizing<String>>, KeyringFileError> {
    let path = path(directory);
    let text = read_text(&path)?;
    if text.is_some() {
        let mode = fs::metadata(&path).map_err(|source| io_error(&path, source))?;
        let mode = mode.permissions().mode() & 0o777;
        if mode & 0o077 != 0 {
            return Err(KeyringFileError::Exposed { path, mode });
        }
    }
    Ok(text)
}

/// Reads a small secret file. Returns `None` if there is no such file.
///
/// # Errors
/// [`KeyringFileError`], but never `Exposed`: a boot partition has no file permissions.
pub fn read_text(path: &Path) -> Result<Option<Zeroizing<String>>, KeyringFileError> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(io_error(path, source)),
        Ok(found) if found.size() > limit::KEYRING_BYTES_MAX => {
            return Err(KeyringFileError::Damaged(path.to_owned()));
        }
        Ok(_) => {}
    }
    let bytes = fs::read(path).map_err(|source| io_error(path, source))?;
    match String::from_utf8(bytes) {
        Ok(text) => Ok(Some(Zeroizing::new(text))),
        Err(_) => Err(KeyringFileError::Damaged(path.to_owned())),
    }
}

/// Starts a task that writes keyrings in order, off the event loop. If several are queued, only the
/// last is written, but each gets a result.
pub fn writer(path: PathBuf) -> Writer {
    writer_with_owner(path, None)
}

/// The channels of a [`writer`]: one to send keyring texts, one to receive the results.
pub type Writer = (
    mpsc::UnboundedSender<Zeroizing<String>>,
    mpsc::UnboundedReceiver<Result<(), String>>,
);

/// Like [`writer`], but deletes an invalidated owner password before each keyring is written.
pub(crate) fn writer_with_owner(path: PathBuf, owner: Option<Arc<Keeper>>) -> Writer {
    let (texts, mut waiting) = mpsc::unbounded_channel::<Zeroizing<String>>();
    let (results_in, results) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(mut text) = waiting.recv().await {
            let mut count = 1;
            while let Ok(later) = waiting.try_recv() {
                text = later;
                count += 1;
            }
            let (path, owner) = (path.clone(), owner.clone());
            let write = move || {
                owner.map_or(Ok(()), |owner| owner.remove_stale_file())?;
                replace(&path, &text)
            };
            let result = match tokio::task::spawn_blocking(write).await {
                Ok(written) => written.map_err(|error| error.to_string()),
                Err(_) => Err("the write was cancelled".to_owned()),
            };
            for _ in 0..count {
                if results_in.send(result.clone()).is_err() {
                    return;
                }
            }
        }
    });
    (texts, results)
}

/// Writes a keyring. The day of a replaced key counts from the file's date, so that stays while the
/// replaced key does.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let previous = text.lines().find(|line| line.starts_with("previous "));
    let old = read_text(path).ok().flatten();
    let stays = previous
        .zip(old)
        .is_some_and(|(line, old)| old.contains(line));
    let date = fs::metadata(path).and_then(|it| it.modified()).ok();
    write_secret(path, text.as_bytes())?;
    match date.filter(|_| stays) {
        Some(date) => fs::File::open(path)?.set_modified(date),
        None => Ok(()),
    }
}

fn io_error(path: &Path, source: io::Error) -> KeyringFileError {
    KeyringFileError::Io {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> (tempfile::TempDir, DataDir) {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        (temp, directory)
    }

    #[tokio::test]
    async fn last_keyring_is_stored_with_mode_0600() {
        let (_temp, directory) = directory();
        assert!(read(&directory).unwrap().is_none());
        let (texts, mut results) = writer(path(&directory));
        for number in 0..5 {
            texts.send(Zeroizing::new(format!("{number}"))).unwrap();
        }
        drop(texts);
        while let Some(result) = results.recv().await {
            result.unwrap();
        }
        assert_eq!(read(&directory).unwrap().unwrap().as_str(), "4");
        let mode = |mode| {
            fs::set_permissions(path(&directory), fs::Permissions::from_mode(mode)).unwrap();
        };
        mode(0o640);
        let error = read(&directory).unwrap_err().to_string();
        assert!(error.contains("mode 640"), "{error}");
        mode(0o600);
        fs::write(path(&directory), [0xff, 0xfe]).unwrap();
        assert!(matches!(
            read(&directory),
            Err(KeyringFileError::Damaged(_))
        ));
    }

    #[test]
    fn interrupted_keyring_write_leaves_old_or_new() {
        use roundel_proto::keyring::StoredKeyring;
        use roundel_security::key::{ClusterKey, Keyring};
        let (_temp, at) = directory();
        let [old, new] = [1, 2].map(|epoch| StoredKeyring {
            guard: Default::default(),
            keyring: Keyring::new(ClusterKey::new(epoch, [epoch as u8; 32])),
            confirmed: epoch == 2,
            revoked: vec![],
            lineage: None,
            privacy: Default::default(),
        });
        let texts = [old.to_text(), new.to_text()];
        for before in [None, Some(&old)] {
            let bytes = before.map(|_| texts[0].as_bytes());
            crate::datadir::tests::interrupt_at_each_step(
                &path(&at),
                bytes,
                texts[1].as_bytes(),
                |is_new, what| {
                    let read = read(&at)
                        .unwrap()
                        .map(|text| StoredKeyring::from_text(&text).unwrap());
                    let expected = if is_new { Some(&new) } else { before };
                    assert_eq!(read.as_ref(), expected, "{what}");
                },
            );
        }
    }
}
