//! Strategies for the messages about followed keys.

use proptest::collection::vec;
use proptest::prelude::*;

use super::{key, text, version};
use crate::peer::follow::{Commit, FollowMessage};

pub(super) fn message() -> impl Strategy<Value = FollowMessage> {
    let commit = (key(), version(), any::<bool>()).prop_map(|(key, version, is_removal)| Commit {
        key,
        version,
        is_removal,
    });
    prop_oneof![
        (any::<u64>(), vec(text(20), 0..4)).prop_map(|(generation, prefixes)| {
            FollowMessage::Subscribe {
                generation,
                prefixes,
            }
        }),
        any::<(u64, u64)>()
            .prop_map(|(generation, number)| FollowMessage::Subscribed { generation, number }),
        (any::<u64>(), vec(commit, 0..4))
            .prop_map(|(number, commits)| FollowMessage::Committed { number, commits }),
    ]
}
