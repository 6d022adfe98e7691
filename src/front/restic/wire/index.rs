//! An index file: the blobs of some packs, and their positions.

use serde::Deserialize;

use super::{FormatError, Hash};

/// A file of the folder `data`.
#[derive(Debug, Deserialize)]
pub struct Pack {
    /// Its name.
    pub id: Hash,
    blobs: Option<Vec<Blob>>,
}

/// A part of a file, or a tree. Both are found by the hash of their content, so the kind is unused.
#[derive(Debug, Deserialize)]
pub struct Blob {
    /// The hash of its content.
    pub id: Hash,
    /// Its position in the pack.
    pub offset: u32,
    /// Its length in the pack.
    pub length: u32,
    /// The length of its content, if it is compressed.
    pub uncompressed_length: Option<u32>,
}

#[derive(Deserialize)]
struct Stored {
    packs: Option<Vec<Pack>>,
}

impl Pack {
    /// Returns its blobs.
    pub fn blobs(&self) -> &[Blob] {
        self.blobs.as_deref().unwrap_or_default()
    }
}

/// Reads the JSON of an index file. Like restic, it ignores `supersedes`.
///
/// # Errors
/// [`FormatError::Malformed`].
pub fn parse(json: &[u8]) -> Result<Vec<Pack>, FormatError> {
    let stored: Stored = serde_json::from_slice(json)?;
    Ok(stored.packs.unwrap_or_default())
}
