//! The reasons why a procedure on files fails.

use roundel_base::call::CallError;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::object::{METADATA_BYTES_MAX, PARTS_MAX};
use roundel_base::time::WallTime;

/// Why a procedure on files failed. Front ends translate it to codes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The bucket does not exist.
    #[error("this bucket does not exist; list the buckets with `roundel ls`")]
    NoSuchBucket,
    /// The object does not exist.
    #[error("this file does not exist; list the bucket with `roundel ls`")]
    NoSuchKey,
    /// The multipart upload does not exist.
    #[error("this upload was completed, aborted or never begun; begin a new one")]
    NoSuchUpload,
    /// The bucket to delete has objects.
    #[error(
        "this bucket is not empty; remove its files first. With S3 versioning, also drop its old \
         versions: `roundel history ring:BUCKET --purge --versions`"
    )]
    BucketNotEmpty,
    /// The condition of a write does not hold. Nothing was written.
    #[error("the file exists or has changed, so nothing was written; read it and try again")]
    PreconditionFailed,
    /// Other conditional writes of the same object kept this one waiting. Nothing was written.
    #[error("other clients are writing this file, so nothing was written; try again")]
    Conflict,
    /// The part with this number is missing, or has another entity tag.
    #[error("part {0} was not uploaded, or has another ETag; upload it again")]
    InvalidPart(u16),
    /// The list of parts is empty or not ascending, or a number is out of range.
    #[error("part numbers must be 1 to {PARTS_MAX}, in ascending order; list at least one")]
    InvalidPartOrder,
    /// The part with this number is too small, and is not the last.
    #[error("part {0} is smaller than 5 MiB, which only the last part may be; use larger parts")]
    PartTooSmall(u16),
    /// The metadata is too large.
    #[error("the file's metadata exceeds {METADATA_BYTES_MAX} bytes; send fewer header fields")]
    MetadataTooLarge,
    /// A list could miss acknowledged objects. The client may retry.
    #[error(
        "too few boards answered to list every file; reconnect the offline boards, or see \
         `roundel status` for how to carry on without them (in a ring of two: `roundel nodes \
         --carry-on`)"
    )]
    ListIncomplete,
    /// Too few boards have room. Holds the name of the board with the least.
    #[error(
        "the ring has no room for this file: {0} is full, and perhaps others (files leave at least \
         {mib} MiB of each disk free); remove files, empty their trash and wait 20 minutes, or \
         see `roundel status` for the disks to replace by larger ones. After damage, `roundel \
         check --accept` frees the space that was kept for a recovery",
        mib = (limit::FREE_BYTES_PUT_MIN + limit::FREE_BYTES_BLOCK_EXTRA) >> 20
    )]
    Full(String),
    /// The ring is nearly full, and keeps the room that is left for the other buckets.
    #[error(
        "the ring is nearly full, and the trash of the bucket {0} takes much of it, so this \
         bucket takes no uploads; choose Trash on the web page to empty it or to keep none there, \
         or run `roundel history ring:{0}` with --purge or --keep 0. Uploads resume once the \
         room is back, which takes 20 minutes with all boards online"
    )]
    TrashFull(BucketName),
    /// Every board answered, and none has a valid replica of a block.
    #[error(
        "a part of this file is damaged or missing on every board, or the file was deleted while \
         it was read; if you have the original, remove the file and upload it again"
    )]
    BlockLost,
    /// A record cannot be decoded.
    #[error("a newer release wrote this file's record; update this board")]
    Unreadable,
    /// The board could not serve a call, usually for lack of replicas. A write may have happened.
    #[error(transparent)]
    Ring(#[from] CallError),
    /// A procedure on history failed.
    #[error(transparent)]
    History(#[from] HistoryError),
}

/// The reason why a procedure on history fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// The bucket logs no writes.
    #[error(
        "the bucket {0} has no trash; `roundel history ring:{0} --keep 30d` keeps the files that \
         are removed or replaced from now on"
    )]
    Off(BucketName),
    /// The ring lacks store format 4.
    #[error(
        "versioning works once every board is online and has finished its update; see `roundel \
         nodes`"
    )]
    NotRaised,
    /// The file has no version with this id.
    #[error("this version does not exist; list the versions with `roundel ls --versions`")]
    NoSuchVersion,
    /// The version is a delete marker.
    #[error("this version records a removal and has no content; choose an earlier one")]
    Marker,
    /// The time lies after the present. Both are in milliseconds since 1970.
    #[error(
        "this time is in the future; choose one from {} to {} UTC",
        WallTime(*oldest_ms), WallTime(*now_ms)
    )]
    Future {
        /// The oldest complete state.
        oldest_ms: u64,
        /// The present.
        now_ms: u64,
    },
    /// The time lies before the oldest complete state.
    #[error(
        "the history is complete only from {} to {} UTC; choose such a time, or add --partial to \
         get what is left",
        WallTime(oldest_ms + 999), WallTime(*now_ms)
    )]
    TooOld {
        /// The oldest complete state.
        oldest_ms: u64,
        /// The present.
        now_ms: u64,
    },
}
