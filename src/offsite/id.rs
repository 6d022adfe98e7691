//! The keyed hashes that stand for content and for names.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The identity of some content under one key. Its text form is hex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ContentId(pub [u8; 16]);

impl fmt::Display for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// A keyed hash of a file's name. Its text form is hex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Tag(pub [u8; 6]);

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Truncates a digest.
pub(crate) fn start_of<const N: usize>(digest: &[u8]) -> [u8; N] {
    *digest.first_chunk().expect("a digest has 32 bytes")
}
