//! Messages about files: the raise, the freeing of blocks, and usage.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::PlacementDigest;
use roundel_base::id::Id;
use roundel_base::object::StoreUsage;

/// A message about files. `proto/board/file` describes the protocols.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileMessage {
    /// Asks whether the receiver can be raised.
    Probe,
    /// The reply to [`FileMessage::Probe`].
    Ready(bool),
    /// The sender is raised, so the receiver must be too.
    Raised,
    /// The sender's list of the removed boards that may return with files.
    Awaited(Vec<(Id, Wait)>),
    /// Begins a freeing cycle. It is repeated until every board has scanned its records.
    Begin {
        /// The cycle's random number, which is also the salt of its filters.
        cycle: u64,
        /// The sender's placement digest. A board with another one does not take part.
        roster: PlacementDigest,
    },
    /// The sender has scanned its records for this cycle.
    Scanned(u64),
    /// Asks for the receiver's filter of this cycle.
    Collect(u64),
    /// The extents that the sender has seen in use since the cycle began.
    InUse {
        /// The cycle.
        cycle: u64,
        /// The bits of an `ExtentFilter`.
        filter: Bytes,
    },
    /// The receiver may drop the blocks of all other extents.
    Free {
        /// The cycle.
        cycle: u64,
        /// The union of the filters of all boards.
        filter: Bytes,
    },
    /// This cycle ends without freeing anything. Any board may send it.
    Abort(u64),
    /// Asks for the receiver's usage.
    AskUsage,
    /// The reply to [`FileMessage::AskUsage`].
    Usage(StoreUsage),
    /// Like [`FileMessage::Probe`], for store format 4.
    ProbeHistory,
    /// The reply to `ProbeHistory`.
    ReadyForHistory(bool),
    /// Like [`FileMessage::Raised`], for store format 4.
    RaisedForHistory,
    /// Like [`FileMessage::Probe`], for store format 5.
    ProbeReadings,
    /// The reply to `ProbeReadings`.
    ReadyForReadings(bool),
    /// Like [`FileMessage::Raised`], for store format 5.
    RaisedForReadings,
}

/// How long a removed board has been waited for. Of two values, the greater one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Wait {
    /// The generation in which the board was removed, or 0 if it was in another ring.
    pub generation: u32,
    /// The hours for which the ring has run since.
    pub hours: u16,
}
