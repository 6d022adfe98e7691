//! The reasons why a request for a backup fails, with their HTTP statuses.

use roundel_offsite::Unauthentic;
use roundel_proto::object::ObjectError;
use roundel_runtime::background::available_memory_bytes;
use roundel_service::file::zip::UnknownSystem;

use crate::wire::FormatError;

/// Smaller buffers are allocated without a look at the free memory.
const UNCHECKED_BYTES_MAX: u64 = 256 * 1_024;
/// The memory that must remain for the board's own work.
const RESERVE_BYTES: u64 = 64 << 20;

/// The reason why a request fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("the request is invalid; {0}")]
    Invalid(&'static str),
    #[error(transparent)]
    System(#[from] UnknownSystem),
    #[error("this backup is not open, or has closed by itself; open it under Backups")]
    NotOpen,
    #[error(
        "there is no backup here that a password could open; if its files were removed, choose \
         Undo damage under Files"
    )]
    NoRepository,
    #[error(
        "this password does not open the backup; type the one on its recovery sheet, not the one \
         that you log in with"
    )]
    WrongPassword,
    #[error("this bucket has no encrypted copy yet; see under Sites what has arrived")]
    NoCopy,
    #[error(
        "this does not open the copy; type the key from the recovery sheet of the ring that made \
         it, or the password of that ring's owner"
    )]
    WrongSecret,
    #[error("too many wrong passwords were tried; wait {wait_s} seconds")]
    TooManyAttempts { wait_s: u64 },
    #[error("this backup has format {0}, which is too new; update the boards, or {SHEET}")]
    Unsupported(u32),
    #[error("{0} is too large for a board to read; {SHEET}")]
    TooLarge(&'static str),
    #[error(
        "this board has too little free memory for this; close other backups, open the page of \
         another board, or {SHEET}"
    )]
    NoMemory,
    #[error("the backup no longer has this day; choose another")]
    NoSuchDay,
    #[error("the backup of this day has no such file or folder; choose another day, or search")]
    NoSuchPath,
    /// A file of the repository does not exist, or a blob is in no index file.
    #[error("this part of the backup is missing; {REPAIR}")]
    Missing,
    #[error("this part of the backup is damaged; {REPAIR}")]
    Damaged,
    #[error("this file has not arrived in the copy, or has expired; try another day")]
    NotArrived,
    #[error("this part of the copy is damaged, or was changed without its key; try another day")]
    Unauthentic,
    #[error("this part of the backup cannot be read now; switch all boards on, and try again")]
    Unavailable,
    #[error("this link has the name of a folder beside it; make it again by hand")]
    LinkNamedLikeFolder,
    #[error("the board is busy with other requests for backups; try again when one has ended")]
    Busy,
    #[error("a download is still running; wait until it ends, or close the backup anyway")]
    Downloading,
    #[error("the range begins after the end of the file, which has {0} bytes; request less")]
    Range(u64),
}

const SHEET: &str = "use the commands on the recovery sheet";
const REPAIR: &str = "try another day. Then choose Repair under Backups, or run restic check if \
                      this page has not set the backup up";

impl Error {
    pub(crate) fn status(&self) -> u16 {
        match self {
            Error::Invalid(_) | Error::System(_) => 400,
            Error::WrongPassword | Error::WrongSecret => 403,
            Error::NoRepository | Error::NoSuchDay | Error::NoSuchPath => 404,
            Error::NoCopy | Error::NotArrived => 404,
            Error::Downloading | Error::LinkNamedLikeFolder => 409,
            Error::TooLarge(_) => 413,
            Error::Range(_) => 416,
            Error::NotOpen => 423,
            Error::TooManyAttempts { .. } => 429,
            Error::Missing | Error::Damaged | Error::Unauthentic => 500,
            Error::Unsupported(_) => 501,
            Error::NoMemory | Error::Unavailable | Error::Busy => 503,
        }
    }

    /// Returns whether the backup itself has a fault.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(
            self,
            Error::Missing | Error::Damaged | Error::NotArrived | Error::Unauthentic
        )
    }
}

impl From<ObjectError> for Error {
    fn from(error: ObjectError) -> Self {
        match error {
            ObjectError::NoSuchKey | ObjectError::NoSuchBucket => Error::Missing,
            ObjectError::BlockLost | ObjectError::Unreadable => Error::Damaged,
            _ => Error::Unavailable,
        }
    }
}

impl From<Unauthentic> for Error {
    fn from(_: Unauthentic) -> Self {
        Error::Unauthentic
    }
}

impl From<FormatError> for Error {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::TooLarge => Error::TooLarge("this part of the backup"),
            FormatError::Unauthentic | FormatError::Malformed => Error::Damaged,
        }
    }
}

/// Checks that the board can spare this much memory. Linux would grant it, and then end the board.
pub(crate) fn check_memory(bytes: u64) -> Result<(), Error> {
    let is_spare = |available: u64| available.saturating_sub(RESERVE_BYTES) >= bytes;
    match bytes <= UNCHECKED_BYTES_MAX || available_memory_bytes().is_none_or(is_spare) {
        true => Ok(()),
        false => Err(Error::NoMemory),
    }
}
