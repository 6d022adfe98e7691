//! A dead disk cannot say what it had. For example, one board of two stores a backup while the
//! other is off, and then gets a new disk.
//!
//! Markers: empty files in the data directory that each mirror one fact of the store's metas.
//! With a card image they are on the SD card, and outlive the store. A new store that finds a
//! marker reports that to the board with another meta.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::datadir::write_atomically;
use roundel_base::integrity::META_INTEGRITY;
use roundel_base::pair::{META_OTHERS_LOST, META_WRITTEN, META_WRITTEN_LOST};
use roundel_base::store::{META_OTHERS, META_ROSTER};
use roundel_proto::board::reports_loss;

/// A fact that must outlive the store.
struct Fact {
    file: &'static str,
    meta: &'static str,
    /// Returns whether the fact holds for this value of the meta.
    holds: fn(&[u8]) -> bool,
    /// The meta with which a new store reports the marker.
    lost_meta: &'static str,
}

static FACTS: [Fact; 3] = [
    // The other board of two may lack files.
    Fact {
        file: "lone-writes",
        meta: META_WRITTEN,
        holds: |_| true,
        lost_meta: META_WRITTEN_LOST,
    },
    // The owner has not dismissed a report of lost records.
    Fact {
        file: "loss",
        meta: META_INTEGRITY,
        holds: reports_loss,
        lost_meta: META_WRITTEN_LOST,
    },
    // Other boards store replicas.
    Fact {
        file: "others",
        meta: META_OTHERS,
        holds: |_| true,
        lost_meta: META_OTHERS_LOST,
    },
];

/// The markers of a store. There are none if the store is not that of a data directory.
pub(super) struct Markers(Vec<Marker>);

/// The file that exists while a fact holds.
struct Marker {
    fact: &'static Fact,
    file: PathBuf,
    is_set: bool,
}

impl Markers {
    pub fn beside(store: &Path) -> Self {
        let is_of_board = store.with_file_name("identity.pk8").exists();
        let markers = FACTS.iter().filter(|_| is_of_board).map(|fact| {
            let file = store.with_file_name(fact.file);
            let is_set = file.exists();
            Marker { fact, file, is_set }
        });
        Markers(markers.collect())
    }

    /// Returns whether a marker depends on the meta with this name.
    pub fn is_marked(name: &str) -> bool {
        FACTS.iter().any(|it| it.meta == name)
    }

    /// Compares the markers with the metas of the opened store. In a new store, a marker stays
    /// until the board writes its meta.
    pub fn on_opened(&mut self, metas: &mut Vec<(String, Bytes)>) {
        let is_new = !metas.iter().any(|(name, _)| name == META_ROSTER);
        for marker in &mut self.0 {
            let fact = marker.fact;
            let meta = metas.iter().find(|(name, _)| name == fact.meta);
            match meta.map(|(_, value)| value) {
                None if marker.is_set && is_new => {
                    metas.push((fact.lost_meta.to_owned(), Bytes::new()));
                }
                value => marker.update(value.map(Bytes::as_ref)),
            }
        }
    }

    /// Handles the new value of a meta, once that is durable.
    pub fn on_stored(&mut self, name: &str, value: Option<&[u8]>) {
        let markers = self.0.iter_mut().filter(|it| it.fact.meta == name);
        markers.for_each(|it| it.update(value));
    }
}

impl Marker {
    /// Creates or removes the file, if that is a change. After an error, the next start retries.
    fn update(&mut self, value: Option<&[u8]>) {
        let is_set = value.is_some_and(self.fact.holds);
        let result = match (std::mem::replace(&mut self.is_set, is_set), is_set) {
            (false, true) => write_atomically(&self.file, b""),
            (true, false) => remove_durably(&self.file),
            _ => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(file = self.fact.file, %error, "cannot update a marker file");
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
        for (meta, lost) in [
            (META_WRITTEN, META_WRITTEN_LOST),
            (META_OTHERS, META_OTHERS_LOST),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let store = directory.path().join("store");
            let set = |it: bool| Markers::beside(&store).on_stored(meta, it.then_some(&[]));
            let is_reported = |names: &[&str]| {
                let metas = names.iter().map(|it| (it.to_string(), Bytes::new()));
                let mut metas = Vec::from_iter(metas);
                Markers::beside(&store).on_opened(&mut metas);
                metas.iter().any(|(name, _)| name == lost)
            };
            // Without an identity, the parent directory is not this store's to write to.
            set(true);
            assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
            fs::write(store.with_file_name("identity.pk8"), "").unwrap();
            assert!(!is_reported(&[]));

            // An older release has left no marker. A damaged store may lack its roster.
            assert!(!is_reported(&[META_ROSTER, meta]) && !is_reported(&[meta]));
            assert!(is_reported(&[]) && is_reported(&[]));
            set(false);
            assert!(!is_reported(&[]));

            // The power has failed between the removal of the meta and that of the marker.
            set(true);
            assert!(!is_reported(&[META_ROSTER]) && !is_reported(&[]));
        }
    }
}
