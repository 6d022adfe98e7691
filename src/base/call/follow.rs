//! Types for following the keys below a prefix.

use std::time::Duration;

use crate::item::Item;

/// A request for the changes after a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowRequest {
    /// The text that the keys begin with.
    pub prefix: String,
    /// `prefix` is one complete key.
    pub is_exact: bool,
    /// The position from the previous reply.
    pub since: Option<u64>,
    /// The time to wait for a change.
    pub wait: Duration,
}

/// The reply to a [`FollowRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    /// The position for the next request. It is below 2^53.
    pub since: u64,
    /// The latest record of each changed key. `None` if the board cannot tell what has changed: the
    /// follower must then read all keys, and continue from `since`.
    pub changes: Option<Vec<Item>>,
}
