//! Image updates: the requests to the installer, and its errors.
//!
//! An update is uploaded in parts over JSON-RPC, so that all authentication methods and request
//! limits apply to it too. This module trusts none of its bytes. The runtime verifies the signature
//! before it stores the first byte, and the system verifies it again before it boots the update.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_wire::jsonrpc::Code;
use roundel_wire::update::{Unfit, UpdateError};

use super::Failure;

/// A request to the installer. The order is one `Begin`, a `Write` for each part, and one `Finish`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateRequest {
    /// Starts an update with this header.
    Begin {
        /// The first 4,096 bytes of the update file.
        head: Bytes,
        /// Whether the update may be older than the running image.
        downgrade: bool,
    },
    /// Stores a part of the update's root file system.
    Write {
        /// The offset of the part in the root file system, in bytes.
        offset: u64,
        /// The part.
        bytes: Bytes,
    },
    /// Ends the upload: verifies the update and schedules a trial boot.
    Finish,
}

/// The progress of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Default, Deserialize, JsonSchema)]
pub struct UploadProgress {
    /// Bytes of the root file system stored so far.
    pub written: u64,
    /// The total size of the root file system in bytes.
    pub length: u64,
}

/// The image from which a board was booted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Image {
    /// The board type, as passed to `image/build.sh`.
    pub board: String,
    /// The image's version.
    pub version: String,
    /// The commit from which the image was built.
    pub commit: String,
    /// The image's kernel.
    pub kernel: String,
    /// The boot slot, `a` or `b`.
    pub slot: String,
    /// The image is on a trial boot, and not yet confirmed as good.
    pub trial: bool,
    /// The outcome of the last update.
    pub last_update: Option<LastUpdate>,
}

/// The outcome of an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Default, Deserialize, JsonSchema)]
pub struct LastUpdate {
    /// One of `waiting` (for the system to pick it up), `trying`, `good`, `back` (rolled back to
    /// the previous image) and `refused` (never booted).
    pub outcome: String,
    /// The update's version.
    pub version: String,
    /// The reason why the update was refused or rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl LastUpdate {
    /// Parses a line of the form `OUTCOME VERSION [REASON]`.
    pub fn parse(line: &str) -> Option<Self> {
        let mut words = line.trim_end().splitn(3, ' ').map(str::to_owned);
        let (outcome, version) = (words.next()?, words.next()?);
        let known = ["waiting", "trying", "good", "back", "refused"];
        known.contains(&outcome.as_str()).then(|| LastUpdate {
            outcome,
            version,
            reason: words.next(),
        })
    }
}

/// The reason why an update is refused. The running slot is unchanged in every case.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// The program was not installed from an image.
    #[error("this board was not started from an image; update its package")]
    NoImage,
    /// The image has no public key.
    #[error(
        "this board has no update key, so it accepts no updates; choose Allow updates under Boards \
         on the web page, or copy update.pub to its boot partition and restart it"
    )]
    NoKey,
    /// The board has no data partition to store the update on.
    #[error("this board has no data partition to store an update on; flash its SD card again")]
    Diskless,
    /// The header is invalid.
    #[error("this is not an update file: {0}; use a signed file, which ends in .update")]
    Head(#[from] UpdateError),
    /// The signature is invalid.
    #[error("the update is not signed with this board's update key; nothing was written")]
    Signature,
    /// The update is not suitable for this board.
    #[error(transparent)]
    Unfit(#[from] Unfit),
    /// Another upload is in progress, or an update is pending or on a trial boot.
    #[error("{0}; try again in a minute")]
    Busy(&'static str),
    /// No update was begun, or it was abandoned.
    #[error("no update is in progress; start one with begin_update")]
    NotBegun,
    /// A part does not follow the previous one.
    #[error("the next part begins at byte {expected}, not {got}; continue from there")]
    Offset {
        /// The offset at which the next part must begin.
        expected: u64,
        /// The offset in the request.
        got: u64,
    },
    /// The upload is longer than the header declares.
    #[error("the update has only {length} bytes; do not send more")]
    TooLong {
        /// The length in the header, in bytes.
        length: u64,
    },
    /// The upload is shorter than the header declares.
    #[error("only {written} of {length} bytes were received; send the rest first")]
    Incomplete {
        /// Bytes received.
        written: u64,
        /// The length in the header, in bytes.
        length: u64,
    },
    /// The uploaded bytes do not match the signed ones.
    #[error("the update file is corrupt or was damaged in transit; copy the file again and retry")]
    Damaged,
    /// The update could not be stored.
    #[error("the update could not be saved ({0}); free some space or check the SD card")]
    Storage(std::io::ErrorKind),
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        let code = match refused {
            Refused::Busy(_) | Refused::Storage(_) => Code::Unavailable,
            Refused::Signature => Code::Unauthorized,
            Refused::TooLong { .. } => Code::TooLarge,
            _ => Code::InvalidParams,
        };
        Failure::new(code, refused.to_string())
    }
}

/// Resolves to the progress once the request's effect is on disk.
pub type ProgressFuture = Pin<Box<dyn Future<Output = Result<UploadProgress, Refused>> + Send>>;

/// Installs updates on the SD card. The runtime implements it, since it needs files and threads.
pub trait Installer: Send + Sync {
    /// Returns the running image, or `None` if the board was not booted from one.
    fn image(&self) -> Option<Image>;
    /// Performs the next step of an update. Dropping the future does not undo it.
    fn ask(self: Arc<Self>, ask: UpdateRequest) -> ProgressFuture;
    /// Returns the computer that runs the image, or `None` if the board was not booted from one.
    fn machine(&self) -> Option<&dyn crate::machine::Machine> {
        None
    }
}
