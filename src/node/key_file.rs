//! Reads the cluster key file, and defines its errors.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use roundel_base::problem::StartupProblem;
use roundel_base::text;
use roundel_security::key::{ClusterKey, KeyError};

/// The maximum size of a key file: the key's line, and room for comments.
const KEY_FILE_BYTES_MAX: u64 = 64 * 1_024;
/// The reason given for a malformed line of a key file.
const NO_KEY_LINE: &str = "expected 'roundel-key-1 <epoch> <64 hex digits>'";
const KEY_REMEDY: &str = "copy the cluster key file from another board to this path and restart \
    the board; until then it admits no new boards";

/// The reason why a key file cannot be used. Nothing was started.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("cannot read the key file {}: {source}", .path.display())]
    Io {
        /// The key file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file does not hold exactly one valid key.
    #[error("{}: {source}; create a cluster key with `roundel key new`", .path.display())]
    Form {
        /// The key file.
        path: PathBuf,
        /// The parse error.
        source: KeyError,
    },
    /// A key file exists although the ring is configured as open.
    #[error(
        "open = true conflicts with the key file {}: remove either the open setting, or the file \
         and the key_file setting",
        .0.display()
    )]
    Open(PathBuf),
}

/// Reads a key file.
///
/// # Errors
/// [`KeyFileError`].
pub fn read_key(path: &Path) -> Result<ClusterKey, KeyFileError> {
    let unreadable = |source| KeyFileError::Io {
        path: path.to_owned(),
        source,
    };
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(unreadable)?;
    let text = text::read(&bytes)
        .map_err(|error| unreadable(io::Error::new(io::ErrorKind::InvalidData, error)))?;
    ClusterKey::from_text(text).map_err(|source| KeyFileError::Form {
        path: path.to_owned(),
        source,
    })
}

impl KeyFileError {
    /// Returns the problem to report if the board starts despite this error.
    pub(super) fn problem(&self) -> StartupProblem {
        let of = |path: &Path, line, reason: &str, remedy| {
            StartupProblem::of_file(&path.display().to_string(), line, reason, remedy)
        };
        match self {
            KeyFileError::Io { path, source } => {
                let reason = format!("cannot read the key file: {source}");
                of(path, None, &reason, KEY_REMEDY)
            }
            KeyFileError::Form { path, source } => {
                let (line, reason) = match source {
                    KeyError::Empty => (None, source.to_string()),
                    KeyError::Form { line } => (Some(*line), NO_KEY_LINE.to_owned()),
                    KeyError::Second { line } => (
                        Some(*line),
                        "this line is a second key; the file must contain only one".to_owned(),
                    ),
                };
                of(path, line, &reason, KEY_REMEDY)
            }
            KeyFileError::Open(path) => of(
                path,
                None,
                "open = true conflicts with this key file; the board uses the key",
                "remove either the file or open = true, then restart the board",
            ),
        }
    }
}
