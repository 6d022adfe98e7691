//! A dead disk cannot say what it had. For example, one board of two stores a backup while the
//! other is off, and then gets a new disk.
//!
//! Markers: empty files in the data directory that mirror whether the store has a certain meta.
//! With a card image they are on the SD card, and outlive the store. A new store that finds a
//! marker reports that to the board with another meta.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::datadir::write_atomically;
use roundel_base::pair::{META_OTHERS_LOST, META_WRITTEN, META_WRITTEN_LOST};
use roundel_base::store::{META_OTHERS, META_ROSTER};

/// The file that exists while the store has one meta.
pub(super) struct Marker {
    /// `None` if the store is not that of a data directory.
    file: Option<PathBuf>,
    meta: &'static str,
    /// The meta with which a new store reports the marker.
    lost_meta: &'static str,
    is_set: bool,
}

impl Marker {
    /// Returns the marker for files that the other board of two may lack.
    pub fn lone_writes(store: &Path) -> Self {
        Marker::beside(store, "lone-writes", (META_WRITTEN, META_WRITTEN_LOST))
    }

    /// Returns the marker for other boards that store replicas.
    pub fn others(store: &Path) -> Self {
        Marker::beside(store, "others", (META_OTHERS, META_OTHERS_LOST))
    }

    fn beside(store: &Path, name: &str, (meta, lost_meta): (&'static str, &'static str)) -> Self {
        let is_of_board = store.with_file_name("identity.pk8").exists();
        let file = is_of_board.then(|| store.with_file_name(name));
        Marker {
            is_set: file.as_deref().is_some_and(Path::exists),
            file,
            meta,
            lost_meta,
        }
    }

    /// Compares the marker with the metas of the opened store. In a new store, it stays until the
    /// board writes its meta.
    pub fn on_opened(&mut self, metas: &mut Vec<(String, Bytes)>) {
        let has = |wanted: &str| metas.iter().any(|(name, _)| name == wanted);
        if self.is_set && !has(self.meta) && !has(META_ROSTER) {
            metas.push((self.lost_meta.to_owned(), Bytes::new()));
        } else {
            self.set(has(self.meta));
        }
    }

    /// Creates or removes the file, if that is a change. After an error, the next start retries.
    pub fn set(&mut self, is_set: bool) {
        let was_set = std::mem::replace(&mut self.is_set, is_set);
        let result = match &self.file {
            Some(file) if is_set && !was_set => write_atomically(file, b""),
            Some(file) if was_set && !is_set => remove_durably(file),
            _ => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(meta = self.meta, %error, "cannot update a marker file");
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

    #[test]
    fn only_a_new_store_reports_the_marker_of_the_one_before() {
        for open in [Marker::lone_writes, Marker::others] {
            let directory = tempfile::tempdir().unwrap();
            let store = directory.path().join("store");
            let meta = open(&store).meta;
            let is_reported = |names: &[&str]| {
                let metas = names.iter().map(|it| (it.to_string(), Bytes::new()));
                let (mut metas, mut marker) = (Vec::from_iter(metas), open(&store));
                marker.on_opened(&mut metas);
                metas.iter().any(|(name, _)| name == marker.lost_meta)
            };
            // Without an identity, the parent directory is not this store's to write to.
            open(&store).set(true);
            assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
            fs::write(store.with_file_name("identity.pk8"), "").unwrap();
            assert!(!is_reported(&[]));

            // An older release has left no marker. A damaged store may lack its roster.
            assert!(!is_reported(&[META_ROSTER, meta]) && !is_reported(&[meta]));
            assert!(is_reported(&[]) && is_reported(&[]));
            open(&store).set(false);
            assert!(!is_reported(&[]));

            // The power has failed between the removal of the meta and that of the marker.
            open(&store).set(true);
            assert!(!is_reported(&[META_ROSTER]) && !is_reported(&[]));
        }
    }
}
