//! A dead disk cannot say what it had. For example, one board of two stores a backup while the
//! other is off, and then gets a new disk.
//!
//! This module mirrors [`META_WRITTEN`] in a file of the data directory. With a card image, that is
//! on the SD card and outlives the store. A new store that finds the file reports [`META_LOST`].

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::datadir::write_atomically;
use roundel_base::pair::{META_LOST, META_WRITTEN};
use roundel_base::store::META_ROSTER;

/// The file that exists while the store has writes that the other board of two may lack.
pub(super) struct LoneWrites {
    /// `None` if the store is not that of a data directory.
    file: Option<PathBuf>,
    is_marked: bool,
}

impl LoneWrites {
    pub fn beside(store: &Path) -> Self {
        let is_of_board = store.with_file_name("identity.pk8").exists();
        let file = is_of_board.then(|| store.with_file_name("lone-writes"));
        let is_marked = file.as_deref().is_some_and(Path::exists);
        LoneWrites { file, is_marked }
    }

    /// Compares the file with the metas of the opened store. After a loss the file stays until the
    /// board has recorded that, and clears [`META_WRITTEN`].
    pub fn on_opened(&mut self, metas: &mut Vec<(String, Bytes)>) {
        let has = |wanted: &str| metas.iter().any(|(name, _)| name == wanted);
        if self.is_marked && !has(META_ROSTER) {
            metas.push((META_LOST.to_owned(), Bytes::new()));
        } else {
            self.mark(has(META_WRITTEN));
        }
    }

    /// Creates or removes the file, if that is a change. After an error, the next start tries again.
    pub fn mark(&mut self, has_writes: bool) {
        let was_marked = std::mem::replace(&mut self.is_marked, has_writes);
        let result = match &self.file {
            Some(file) if has_writes && !was_marked => write_atomically(file, b""),
            Some(file) if was_marked && !has_writes => remove_durably(file),
            _ => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "cannot record whether this board alone has some files");
        }
    }
}

fn remove_durably(file: &Path) -> io::Result<()> {
    fs::remove_file(file)?;
    File::open(file.with_file_name("."))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Opens a store with these metas, and returns whether it reports a loss.
    fn reports_loss(store: &Path, names: &[&str]) -> bool {
        let mut metas = Vec::from_iter(names.iter().map(|it| (it.to_string(), Bytes::new())));
        LoneWrites::beside(store).on_opened(&mut metas);
        metas.iter().any(|(name, _)| name == META_LOST)
    }

    #[test]
    fn only_a_new_store_after_one_with_lone_writes_reports_a_loss() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("store");
        // Without an identity, the parent directory is not this store's to write to.
        LoneWrites::beside(&store).mark(true);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        fs::write(store.with_file_name("identity.pk8"), "").unwrap();
        assert!(!reports_loss(&store, &[]));

        // An older release has written alone. The loss is reported until the board has stored it.
        assert!(!reports_loss(&store, &[META_ROSTER, META_WRITTEN]));
        assert!(reports_loss(&store, &[]) && reports_loss(&store, &[]));
        LoneWrites::beside(&store).mark(false);
        assert!(!reports_loss(&store, &[]));

        // The peer has caught up, and the power has failed before the file was removed.
        LoneWrites::beside(&store).mark(true);
        assert!(!reports_loss(&store, &[META_ROSTER]));
        assert!(!reports_loss(&store, &[]));
    }
}
