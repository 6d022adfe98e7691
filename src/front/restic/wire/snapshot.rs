//! A snapshot: the root tree of one backup run.

use serde::Deserialize;

use super::{First, FormatError, Hash, parse_time_ms};

/// The characters of a host's name or of a path that are kept.
const LABEL_CHARS_MAX: usize = 100;

/// What a board keeps of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The start of the run by the computer's clock, in milliseconds since 1970.
    pub time_ms: i64,
    /// The root folder.
    pub tree: Hash,
    /// The computer's name.
    pub host: String,
    /// The first folder that was backed up.
    pub folder: String,
    /// The snapshot that this one has replaced, after a repair for example.
    pub original: Option<Hash>,
}

#[derive(Deserialize)]
struct Stored {
    time: String,
    tree: Hash,
    hostname: Option<String>,
    paths: Option<First<String, 1>>,
    original: Option<Hash>,
}

impl Snapshot {
    /// Reads its JSON.
    ///
    /// # Errors
    /// [`FormatError::Malformed`].
    pub fn parse(json: &[u8]) -> Result<Self, FormatError> {
        let stored: Stored = serde_json::from_slice(json)?;
        let label = |text: Option<String>| {
            String::from_iter(text.unwrap_or_default().chars().take(LABEL_CHARS_MAX))
        };
        Ok(Snapshot {
            time_ms: parse_time_ms(&stored.time).ok_or(FormatError::Malformed)?,
            tree: stored.tree,
            host: label(stored.hostname),
            folder: label(stored.paths.and_then(|mut it| it.elements.pop())),
            original: stored.original,
        })
    }
}
