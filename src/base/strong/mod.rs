//! Strong keys: the values that voters, the wire and flash share.
//!
//! A few boards, the voters, decide on strong keys in one order. Each of them keeps the log of that
//! order. A place in the log is a number from 1 on.

pub mod bounds;
pub mod capacity;
pub mod request;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::id::Id;
use super::item::Key;

/// How the names of strong keys begin.
pub const PREFIX: &str = "strong/";
/// The name of a lock's key follows this.
pub const LOCKS: &str = "strong/lock/";

/// The key is a strong one, by its name alone.
pub fn is_strong(key: &Key) -> bool {
    key.as_str().starts_with(PREFIX)
}

/// What a candidate does when another voter's log is better than its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Election {
    /// It takes that over.
    #[default]
    Paxos,
    /// It gives up, and asks that voter to stand.
    Raft,
}

impl Election {
    /// As it is written in configurations and shown to people.
    pub fn as_str(self) -> &'static str {
        match self {
            Election::Paxos => "paxos",
            Election::Raft => "raft",
        }
    }

    /// Reads what [`Election::as_str`] writes.
    pub fn from_word(word: &str) -> Option<Self> {
        [Election::Paxos, Election::Raft]
            .into_iter()
            .find(|election| election.as_str() == word)
    }
}

/// The best that the cards have, once too many logs are lost for the voters to decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Salvage {
    /// A whole log, which may lack the latest writes.
    Whole,
    /// A damaged log, which may lack writes of any age.
    Damaged,
    /// No log.
    Nothing,
}

/// Names a log on a card. A log that was lost or damaged never comes back under its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogId(pub [u8; 8]);

/// Numbers who leads. No two boards ever share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// Higher ones displace lower ones.
    pub round: u64,
    /// The board that leads by it.
    pub board: Id,
}

impl Default for Ballot {
    /// Nobody's.
    fn default() -> Self {
        Ballot {
            round: 0,
            board: Id::ZERO,
        }
    }
}

/// Where a log ends. Of two logs the one with the later end has everything that was decided.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct End {
    /// The ballot of its last entry.
    pub ballot: Ballot,
    /// The place of that; 0: the log is empty.
    pub place: u64,
}

/// A vote belongs to a log, not to a board: a board whose log was lost has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// Where the log lies.
    pub board: Id,
    /// The log.
    pub log: LogId,
}

/// Who votes, from a place in the log on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// Those of before, while they change: both have to agree then. Empty: no change is under way.
    pub before: Vec<Voter>,
    /// The voters. Of two, the first has the casting vote.
    pub now: Vec<Voter>,
}

/// What an entry does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A leader begins.
    Begin,
    /// Other voters.
    Voters(Voters),
    /// A change of the keys. Those who decide need not read it.
    Act(Bytes),
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Of the leader that made it.
    pub ballot: Ballot,
    /// What it does.
    pub command: Command,
}

/// What stands for the entries that are not kept any more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last of them.
    pub end: End,
    /// Who votes by them.
    pub voters: Voters,
}
