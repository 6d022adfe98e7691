//! Messages that replicate the program of a ring. Definitions travel as bytes that a board need not
//! understand. `proto/program` resolves differences between boards.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::schedule::ScheduleMessage;
use roundel_base::member::ClusterId;
use roundel_base::version::Version;

/// A message about the program of a ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// The sender's ring. Messages from another ring are dropped.
    pub ring: ClusterId,
    /// The content of the message.
    pub body: Body,
}

/// The content of a [`Program`] message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// The digest of the sender's entries. A receiver with the same digest replies with
    /// [`Body::Heard`], and any other with [`Body::Held`].
    Compare([u8; 16]),
    /// The sender supports programs and has nothing to add.
    Heard,
    /// The slots and versions of the sender's entries, without the definitions.
    Held(Vec<(WireSlot, Version)>),
    /// Requests the entries in these slots.
    Want(Vec<WireSlot>),
    /// Entries with their definitions.
    Entries {
        /// Some of the sender's entries.
        entries: Vec<Entry>,
        /// The sender has sent these entries to every online board.
        told_all: bool,
        /// More entries follow.
        more: bool,
    },
    /// A message of the scheduler.
    Duty(Box<ScheduleMessage>),
}

/// The slot of a definition in its encoded form. A later release may have namespaces that this one
/// does not know.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WireSlot {
    /// The number of the namespace.
    pub shelf: u8,
    /// The name within the namespace.
    pub name: String,
}

/// A definition as it is sent and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The definition's slot.
    pub place: WireSlot,
    /// The version. The newer of two entries in a slot wins.
    pub version: Version,
    /// The definition as encoded by the release that wrote it, or `None` if the name was removed.
    pub body: Option<Bytes>,
}
