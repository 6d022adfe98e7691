//! Messages about the integrity of data.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::integrity::{Action, Checkpoint, DamagedFile, DataState};
use roundel_base::member::{ClusterId, Entry, IncarnationId};
use roundel_base::pair::PairStatus;
use roundel_base::program::CredentialState;
use roundel_base::version::Stamp;

/// A message about integrity. `proto/board/integrity` describes the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntegrityMessage {
    /// Requests a report.
    Ask {
        /// Returned in [`Report::request`].
        request: u64,
        /// What the receiver does first.
        action: Action,
    },
    /// The sender's state, on request or because it has changed.
    Report(Box<Report>),
    /// The sender's state as one of two boards, with its incarnation and a number that rises within
    /// that.
    Pair(IncarnationId, u64, Box<PairStatus>),
    /// The owner tells the receiver to take the mandate.
    CarryOn,
    /// The sender's store has reached this checkpoint.
    Reached(Checkpoint),
    /// The last checkpoint that the sender has of the receiver.
    Seen(Checkpoint),
    /// The weight of the sender's ring, for a board of another ring.
    Weight(Box<Weight>),
    /// The first message on a link between two boards that may have been separated.
    Side(Box<Side>),
}

/// The evidence by which two boards with one ring id decide whether they are in two rings, and
/// which of those goes on serving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    /// The sender.
    pub board: Id,
    /// The other members that are online there.
    pub others: Vec<Id>,
    /// The sender's roster.
    pub entries: Vec<Entry>,
    /// The sender has accepted the receiver.
    pub accepts: bool,
    /// The sender has lost its last comparison.
    pub was_outranked: bool,
    /// The sender serves the files alone, as one board of two.
    pub is_mandated: bool,
    /// The time since the sender started.
    pub uptime_ms: u64,
    /// The sender's ring has an owner, who has to choose.
    pub has_owner: bool,
    /// The credentials of the sender's ring.
    pub credentials: Vec<CredentialState>,
    /// The timestamp up to which the sender has received the receiver's records.
    pub horizon: Option<Stamp>,
}

/// The evidence by which two rings decide which of them stays in a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weight {
    /// The sender's ring.
    pub ring: ClusterId,
    /// False if the sender has left the receiver's ring before, or has no storage.
    pub may_stay: bool,
    /// The board that has generated the sender's confirmed key, and whether it was in that ring.
    pub creator: Option<(Id, bool)>,
    /// The size of the ring's keys, files and scripts.
    pub bytes: u64,
    /// The message answers that of the receiver.
    pub is_reply: bool,
}

/// One board's report to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The number of the request that this answers, or 0.
    pub request: u64,
    /// The state of the sender's data.
    pub state: DataState,
    /// The sender has records set aside that it may still restore, so it is no witness.
    pub is_undecided: bool,
    /// The sender has received all of the receiver's records up to this timestamp.
    pub horizon: Option<Stamp>,
    /// The sender has been running since it was last in sync with the receiver.
    pub has_stayed_up: bool,
    /// Present if the receiver now has all of the sender's records: the sender's horizons for other
    /// boards, which then hold for the receiver too.
    pub synced: Option<Vec<(Id, Stamp)>>,
    /// The sender's damaged files, for [`Action::List`].
    pub files: Vec<DamagedFile>,
}
