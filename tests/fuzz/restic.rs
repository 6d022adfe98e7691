//! Fuzzes the files of a restic repository, after their decryption.

use roundel_restic::wire::compression::Decompressor;
use roundel_restic::wire::key::{KeyFile, parse_master};
use roundel_restic::wire::snapshot::Snapshot;
use roundel_restic::wire::tree::Tree;
use roundel_restic::wire::{FormatError, index};

const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// A key file, a master key, an index file, a snapshot or a tree.
pub fn document(bytes: &[u8]) {
    let _ = (index::parse(bytes), Snapshot::parse(bytes));
    if let Ok(key) = parse_master(bytes) {
        assert_eq!(key.open(&mut bytes.to_vec()), Err(FormatError::Unauthentic));
    }
    if let Some(file) = KeyFile::parse(bytes).ok().filter(|it| it.work <= 256) {
        assert!(file.unlock(b"").is_err());
    }
    for node in Tree::parse(bytes).map_or_else(|_| Vec::new(), |it| it.nodes) {
        let name = &node.name;
        let is_segment = !name.contains(['/', '\0']) && name.contains(|it| it != '.' && it != ' ');
        assert!(is_segment, "{name:?}");
    }
}

/// A compressed file. The decompressor must be usable after any input.
pub fn compressed(bytes: &[u8]) {
    let mut decompressor = Decompressor::default();
    let first = decompressor.document(bytes, OUTPUT_BYTES_MAX);
    assert_eq!(first, decompressor.document(bytes, OUTPUT_BYTES_MAX));
}
