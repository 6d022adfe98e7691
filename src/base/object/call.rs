//! The calls that files need beyond puts, gets, removes and scans of own keys.

use serde::{Deserialize, Serialize};

use super::history::{HistoryCall, Role};
use super::name::Extent;
use crate::id::Id;
use crate::item::{Item, Key, Record};
use crate::time::Time;
use crate::version::Version;

/// A call on behalf of files. Unless noted, it is answered by `Reply::Done`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileCall {
    /// Raises the ring to store format 3, which own keys need. Does nothing if the
    /// ring is raised.
    Raise,
    /// Keeps extents from being freed although no record refers to them. Fails if `last` has
    /// expired. Answered by [`FileReply::Held`].
    Hold {
        /// The extents in use.
        extents: Vec<Extent>,
        /// The previous hold of the same transfer.
        last: Option<Hold>,
    },
    /// Reports that some blocks are probably no longer in use, so that they are freed soon.
    NoteGarbage,
    /// Reads a record from a majority of its replicas, or fails. Answered by [`FileReply::Record`].
    ReadStrictly(Key),
    /// Issues a version that is higher than the given one. Answered by [`FileReply::Version`].
    NextVersion(Option<Version>),
    /// Writes exactly this version to a majority of the replicas, without hints. Answered by
    /// `Reply::Written`.
    WriteStrictly(Item),
    /// Asks every online board for its usage. Answered by [`FileReply::Usage`].
    Usage,
    /// Answered by [`FileReply::PeerTime`].
    PeerTime,
    /// A call on behalf of file history.
    History(HistoryCall),
}

/// The reply to a [`FileCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileReply {
    /// The extents are protected until the hold expires.
    Held(Hold),
    /// The newest record, which may be a tombstone.
    Record(Option<Record>),
    /// A version that no write has used.
    Version(Version),
    /// The space that files take, and the space that is left.
    Usage(Box<Usage>),
    /// The median of the other boards' clocks in milliseconds since 1970, if any is set.
    PeerTime(Option<u64>),
    /// The reply to `HistoryCall::Role`.
    Role(Role),
}

/// Proof that a transfer was running at some time. It expires after half the freeing delay, and
/// when the board's membership changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The time at which it was granted.
    pub at: Time,
    /// Counts the changes of the board's membership.
    pub membership: u64,
}

/// The space for files on one board.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreUsage {
    /// Bytes of blocks and of the records of objects.
    pub bytes: u64,
    /// Bytes that may still be written before blocks are refused.
    pub room_bytes: u64,
}

/// The space for files in the ring. All figures count each byte once, however many replicas it has.
/// In a ring with more boards than replicas they are estimates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Whether the ring is raised. If not, it has no files and all other fields are empty.
    pub is_raised: bool,
    /// Bytes stored, including those of deleted files that are not freed yet.
    pub bytes: u64,
    /// Bytes that can still be stored with two replicas or more. If there are none, as in a ring of
    /// one, this equals `writable_bytes`.
    pub room_bytes: u64,
    /// Bytes that can still be stored at all. A larger upload fails.
    pub writable_bytes: u64,
    /// The name of the board whose room determines `room_bytes`.
    pub limited_by: Option<String>,
    /// Bytes that lack a replica.
    pub under_replicated_bytes: u64,
    /// The boards without which no space is freed, with their names: offline members, and removed
    /// boards that may return.
    pub freeing_waits_for: Vec<(Id, String)>,
}
