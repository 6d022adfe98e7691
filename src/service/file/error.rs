//! The reasons why a transfer fails, with their HTTP statuses.

use roundel_base::call::CallError;
use roundel_base::site::SiteName;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::HistoryError;

use crate::Failure;
use crate::quota::Overload;
use crate::stream::BodyError;

/// The reason why a request for a file's content fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// A procedure failed. A read whose condition does not hold is [`FileError::Changed`].
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// The request's body ended early.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// A limit on work or memory is reached.
    #[error(transparent)]
    Overloaded(#[from] Overload),
    /// No transfer slot became free in time.
    #[error("too many files are being transferred; use fewer connections, or try again later")]
    Busy,
    /// The body exceeds this number of bytes.
    #[error("the body is larger than the limit of {0} bytes; split the data into several files")]
    TooLarge(u64),
    /// The range begins after the end of an object of this size.
    #[error("the range begins after the end of the file, which has {0} bytes; request less")]
    Range(u64),
    /// If-Match or If-Unmodified-Since of a read does not hold.
    #[error("the file has changed since the version that the request names; read it again")]
    Changed,
    /// A player asks for a time or a speed.
    #[error("files cannot be read from a time or at another speed; request a range of bytes")]
    TimeSeek,
    /// The bucket is that of `/cas/chunks`.
    #[error("the bucket 'cas' is written only at /cas/chunks; use that path, or another bucket")]
    ReadOnly,
    /// The bucket holds a copy of this site's data.
    #[error(
        "this bucket is a copy of site {0}'s data, which only the copy may change; use another \
         bucket, or end the copy with `roundel site keep {0} SHARE --stop`"
    )]
    Copied(SiteName),
    /// The bucket to which the client was writing has got this name in a join.
    #[error(
        "this board has joined another ring, in which your bucket is called {0}; use that name. \
         After `roundel check --dismiss renamed` the old name reaches that ring's bucket, whose \
         files a sync would remove"
    )]
    Renamed(String),
}

impl FileError {
    /// Returns the HTTP status at `/files`.
    pub fn status(&self) -> u16 {
        match self {
            FileError::Object(error) => status_of(error),
            FileError::Body(BodyError::TooSlow) => 408,
            FileError::Body(BodyError::Broken) => 400,
            FileError::Overloaded(_) | FileError::Busy => 503,
            FileError::TooLarge(_) => 413,
            FileError::Range(_) => 416,
            FileError::Changed => 412,
            FileError::TimeSeek => 406,
            FileError::ReadOnly | FileError::Copied(_) | FileError::Renamed(_) => 403,
        }
    }
}

fn status_of(error: &ObjectError) -> u16 {
    match error {
        ObjectError::NoSuchBucket | ObjectError::NoSuchKey | ObjectError::NoSuchUpload => 404,
        ObjectError::BucketNotEmpty | ObjectError::Conflict => 409,
        ObjectError::PreconditionFailed => 412,
        ObjectError::InvalidPart(_)
        | ObjectError::InvalidPartOrder
        | ObjectError::PartTooSmall(_)
        | ObjectError::MetadataTooLarge => 400,
        ObjectError::History(HistoryError::NoSuchVersion) => 404,
        ObjectError::History(HistoryError::Marker) => 405,
        ObjectError::History(HistoryError::NotRaised) => 501,
        ObjectError::History(_) => 400,
        ObjectError::ListIncomplete => 503,
        ObjectError::Full(_)
        | ObjectError::TrashFull(_)
        | ObjectError::Ring(CallError::Full | CallError::NoRoom(_)) => 507,
        ObjectError::BlockLost | ObjectError::Unreadable => 500,
        ObjectError::Ring(error) => Failure::from(error.clone()).status(),
    }
}
