//! Chord requests and replies between the boards of a ring in mode `partial`. Each request has one
//! reply. If it times out, the sender treats the other board as dead for that request only.

use serde::{Deserialize, Serialize};

use super::id::Id;

/// Matches a reply to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueryId(pub u64);

/// A Chord request from one board to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Checks that the receiver is alive.
    Ping,
    /// Requests the receiver's predecessor and successors.
    State,
    /// Requests the next step of a lookup of this point.
    Step(Id),
    /// Checks whether the receiver is the successor of this point.
    Confirm(Id),
    /// The sender believes that it is the receiver's predecessor.
    Notify,
    /// The sender is leaving gracefully and passes on its pointers.
    Leaving {
        /// The sender's predecessor.
        predecessor: Option<Id>,
        /// The sender's successors, nearest first.
        successors: Vec<Id>,
    },
}

/// The reply to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Acknowledges the request.
    Ok,
    /// The replying board belongs to no ring.
    NotMember,
    /// The replying board's pointers.
    State {
        /// The predecessor, if known.
        predecessor: Option<Id>,
        /// The successors, nearest first.
        successors: Vec<Id>,
    },
    /// The next step of a lookup.
    Step {
        /// Successors of the replying board at or after the point, nearest first.
        owners: Vec<Id>,
        /// Boards strictly between the replying board and the point, nearest to the point first.
        closer: Vec<Id>,
    },
    /// The replying board is the point's successor. Carries its predecessor.
    Mine(Option<Id>),
    /// This board is between the point and the replying board, so it is a nearer successor.
    Earlier(Id),
}

impl Reply {
    /// Iterates over the boards that the reply mentions.
    pub fn boards(&self) -> Box<dyn Iterator<Item = &Id> + '_> {
        match self {
            Reply::Ok | Reply::NotMember => Box::new(std::iter::empty()),
            Reply::State {
                predecessor,
                successors,
            } => Box::new(predecessor.iter().chain(successors)),
            Reply::Step { owners, closer } => Box::new(owners.iter().chain(closer)),
            Reply::Mine(predecessor) => Box::new(predecessor.iter()),
            Reply::Earlier(nearer) => Box::new(std::iter::once(nearer)),
        }
    }
}
