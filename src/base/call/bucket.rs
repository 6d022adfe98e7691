//! Types for calls on items: consistency levels, pages, and the replicas behind a result.

use serde::{Deserialize, Serialize};

use crate::item::Key;

/// The number of replicas that must agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// One replica.
    One,
    /// ⌊N/2⌋+1 of the replicas in the roster. A durable hint may substitute for an offline one.
    #[default]
    Quorum,
    /// Every replica; hints do not count.
    All,
}

/// A request for a page of items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest {
    /// Keys start with this; may be empty.
    pub prefix: String,
    /// Keys come after this one. The page lists own keys if this is one, and otherwise none.
    pub after: Option<Key>,
    /// The largest number of items, 1 to 1,000.
    pub limit: usize,
}

/// The replicas behind the result of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// Replicas that have the write on stable storage, or that replied to a read.
    pub acks: usize,
    /// Durable hints stored on other boards for offline replicas.
    pub hinted: usize,
    /// At least one replica was offline.
    pub degraded: bool,
    /// The write is only in the coordinator's memory so far. Such a reply never leaves that board.
    #[serde(skip)]
    pub is_buffered: bool,
}

/// The outcome of a write that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    /// Nothing was written anywhere.
    NotWritten,
    /// A replica may have stored the write, so it may still take effect.
    Unknown,
}
