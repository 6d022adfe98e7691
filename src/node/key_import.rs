//! Installs an imported cluster key, which takes three files.
//!
//! A power cut can come between them, and a running board writes its own keyring again. So the key
//! is first stored as `PENDING`, and the board's next start repeats the installation.

use std::io;
use std::path::Path;

use roundel_proto::keyring::StoredKeyring;
use roundel_runtime::datadir::{DataDir, make, remove_secret, write_secret};
use roundel_runtime::keyring::read_text;
use roundel_runtime::owner::remove_password;
use roundel_security::key::ClusterKey;

use super::key_file::read_key;

const PENDING: &str = "imported.key";

/// Returns the keyring of a data directory, if it can be read.
pub fn stored_keyring(data: &Path) -> Option<StoredKeyring> {
    StoredKeyring::from_text(&read_text(&data.join("keyring")).ok()??).ok()
}

/// Makes this the cluster key from the board's next start on.
///
/// # Errors
/// A file of the data directory cannot be written.
pub fn import(data: &Path, key: &ClusterKey) -> io::Result<()> {
    make(data)?;
    let changes_key = data.join(PENDING).exists()
        || stored_keyring(data).is_some_and(|stored| stored.keyring.current != *key);
    if !changes_key {
        return install(data, key);
    }
    write_secret(&data.join(PENDING), key.to_text().as_bytes())?;
    match DataDir::lock(data) {
        Ok(directory) => finish(&directory),
        // The running board may be an older release, which does not know the pending file.
        Err(_) => install(data, key),
    }
}

/// Finishes a pending import.
pub(super) fn finish(directory: &DataDir) -> io::Result<()> {
    let (data, pending) = (directory.path(), directory.path().join(PENDING));
    let Ok(key) = read_key(&pending) else {
        return Ok(());
    };
    install(data, &key)?;
    remove_secret(&pending)
}

fn install(data: &Path, key: &ClusterKey) -> io::Result<()> {
    write_secret(&data.join("cluster.key"), key.to_text().as_bytes())?;
    // At startup a key file older than the current key is ignored, so update the keyring too.
    let Some(stored) = stored_keyring(data).filter(|it| it.keyring.current != *key) else {
        return Ok(());
    };
    remove_password(data)?;
    let text = stored.imported(key.clone()).to_text();
    write_secret(&data.join("keyring"), text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_outlasts_a_keyring_that_the_running_board_writes() {
        let temp = tempfile::tempdir().unwrap();
        let (data, directory) = (temp.path(), DataDir::lock(temp.path()).unwrap());
        let (old, new) = (ClusterKey::new(3, [1; 32]), ClusterKey::new(0, [2; 32]));
        let text = StoredKeyring::given(old, vec![]).to_text();
        std::fs::write(data.join("keyring"), &text).unwrap();
        import(data, &new).unwrap();
        std::fs::write(data.join("keyring"), &text).unwrap();
        finish(&directory).unwrap();
        assert_eq!(stored_keyring(data).unwrap().keyring.current, new);
        assert!(!data.join(PENDING).exists());
    }
}
