//! Strong keys: the types that consensus, the wire format and storage share.
//!
//! A few boards, the voters, agree on one order of changes to the strong keys. Each voter stores
//! the log of that order. Log indexes start at 1.

pub mod bounds;
pub mod capacity;
pub mod etcd;
pub(crate) mod operation;
pub mod request;
mod revision;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::id::Id;
use super::item::Key;

/// The prefix of all strong keys.
pub const PREFIX: &str = "strong/";
/// The prefix of the keys of locks.
pub const LOCKS: &str = "strong/lock/";

/// Whether a key is strong, judged only by its name.
pub fn is_strong(key: &Key) -> bool {
    key.as_str().starts_with(PREFIX)
}

/// The behaviour of a candidate when another voter's log is more up to date than its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Election {
    /// The candidate adopts the other log.
    #[default]
    Paxos,
    /// The candidate withdraws and asks that voter to campaign.
    Raft,
}

impl Election {
    /// The mode's name in configurations and output.
    pub fn as_str(self) -> &'static str {
        match self {
            Election::Paxos => "paxos",
            Election::Raft => "raft",
        }
    }

    /// Parses the name that [`Election::as_str`] returns.
    pub fn from_word(word: &str) -> Option<Self> {
        [Election::Paxos, Election::Raft]
            .into_iter()
            .find(|election| election.as_str() == word)
    }
}

/// The best log available for recovery, once too many logs are lost for the voters to commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoverySource {
    /// An intact log, which may lack the latest writes.
    Whole,
    /// A damaged log, which may lack writes of any age.
    Damaged,
    /// No log.
    Nothing,
}

/// Identifies a stored log. The id of a lost or damaged log is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogId(pub [u8; 8]);

/// Identifies a period of leadership, like a term in Raft. No two boards ever share a ballot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// The round. Higher rounds supersede lower ones.
    pub round: u64,
    /// The board that leads with this ballot.
    pub board: Id,
}

impl Default for Ballot {
    /// The lowest ballot, which belongs to no board.
    fn default() -> Self {
        Ballot {
            round: 0,
            board: Id::ZERO,
        }
    }
}

/// The position of a log entry, usually the last one. Of two logs, the one with the later last
/// position has every committed entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// The ballot of the entry.
    pub ballot: Ballot,
    /// The log index of the entry; 0 for an empty log.
    pub place: u64,
}

/// A voter. The vote belongs to a log, not to a board, so a board whose log was lost has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// The board that stores the log.
    pub board: Id,
    /// The id of the log.
    pub log: LogId,
}

/// The voter configuration, in effect from its log entry on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The previous voters during a change (joint consensus), when both sets must agree. Empty if
    /// no change is in progress.
    pub before: Vec<Voter>,
    /// The current voters. If there are two, the first has the casting vote.
    pub now: Vec<Voter>,
}

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The no-op with which a new leader starts.
    Begin,
    /// A change of the voter configuration.
    Voters(Voters),
    /// A proposed change of the keys, opaque to consensus.
    Act(Bytes),
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The ballot of the leader that created the entry.
    pub ballot: Ballot,
    /// The entry's payload.
    pub command: Command,
}

/// The metadata of a snapshot, which replaces compacted entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The position of the last compacted entry.
    pub end: LogPosition,
    /// The voter configuration at that position.
    pub voters: Voters,
}
