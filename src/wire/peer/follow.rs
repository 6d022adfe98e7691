//! Messages with which a board learns of the keys that another one commits. `proto/board/follow`
//! describes the protocol.

use serde::{Deserialize, Serialize};

use roundel_base::item::Key;
use roundel_base::version::Version;

/// A message between a subscriber and a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FollowMessage {
    /// Begins or renews a subscription. One without prefixes ends it.
    Subscribe {
        /// Identifies this list of prefixes.
        generation: u64,
        /// The texts that the keys begin with.
        prefixes: Vec<String>,
    },
    /// The reply to [`FollowMessage::Subscribe`].
    Subscribed {
        /// The generation of the request.
        generation: u64,
        /// The number of the last [`FollowMessage::Committed`].
        number: u64,
    },
    /// The sender has committed these keys.
    Committed {
        /// Counts these messages, from a random start for each subscription.
        number: u64,
        /// The keys, in the order of their commit.
        commits: Vec<Commit>,
    },
}

/// A record that a board has stored under a client's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The key.
    pub key: Key,
    /// The version of the record.
    pub version: Version,
    /// The record is a tombstone.
    pub is_removal: bool,
}
