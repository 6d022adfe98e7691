//! Types for calls on strong keys.

use std::time::Duration;

use crate::id::Id;
use crate::item::Key;
use crate::strong::etcd::EtcdReply;
pub use crate::strong::operation::StrongCall;
use crate::strong::request::{Answer, Revision, WatchPage};

use super::Coverage;
use crate::health::{Board, Problem, Strong};

/// The reply to a [`StrongCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrongReply {
    /// The log entry was committed.
    Done {
        /// The result of applying the entry.
        answer: Answer,
        /// The boards that have persisted the entry.
        coverage: Coverage,
    },
    /// The result of a watch.
    Seen(WatchPage),
    /// A lease was granted or renewed.
    Lease {
        /// The lease id, which is higher than that of every earlier lease.
        lease: Revision,
        /// The seconds from now until the lease expires.
        ttl_s: u32,
    },
    /// The state of the strong keys.
    State(Box<StrongView>),
    /// The reply to a call of etcd's API.
    Etcd(Box<EtcdReply>),
    /// The reply to `Call::StrongTimes`.
    Times {
        /// The current leader.
        leader: Option<Id>,
        /// The keys that exist. Empty unless this board is the leader.
        keys: Vec<KeyTimes>,
    },
}

/// The times of a strong key, by the leader's monotonic clock. The log itself has no times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyTimes {
    pub key: Key,
    /// The revision of its last write.
    pub revision: Revision,
    /// The time since that write, to a second.
    pub age: Duration,
    /// Whether the write precedes the current leader's term. `age` is then a lower bound.
    pub is_older: bool,
    /// The key's lease, and the time until the lease expires.
    pub lease: Option<(Revision, Duration)>,
}

/// The voters of the strong keys, as far as a board knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VotersView {
    /// The boards that vote. Empty until the first request for a strong key.
    pub voters: Vec<Id>,
    /// The voters that are offline. With `lacks_logs`: the boards that are waited for.
    pub absent: Vec<Id>,
    /// The number of boards that must be online.
    pub needed: usize,
    /// Whether enough voters are online to commit.
    pub can_decide: bool,
    /// The available logs cannot elect a leader, and offline voters alone do not explain that.
    pub lacks_logs: bool,
    /// The current leader.
    pub leader: Option<Id>,
    /// Incremented each time a new consensus group starts.
    pub epoch: u16,
}

impl VotersView {
    /// Returns a problem if offline boards prevent the strong keys from committing.
    pub fn problem(&self, name: impl Fn(&Id) -> Board) -> Option<Problem> {
        let offline = self.absent.iter().map(name).collect();
        let problem = match self.lacks_logs {
            true => Strong::LogsOffline(offline),
            false => Strong::VotersOffline {
                offline,
                voter_count: self.voters.len(),
                needed: self.needed,
            },
        };
        (!self.can_decide && !self.absent.is_empty()).then(|| problem.into())
    }
}

/// The state of the strong keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StrongView {
    /// The voters and their leader.
    pub voters: VotersView,
    /// The election mode, which decides what a candidate does when it meets a more up-to-date log.
    pub election: &'static str,
    /// The revision of the last change.
    pub revision: Revision,
    /// The number of keys.
    pub items: u64,
    /// The bytes of all keys and values.
    pub bytes: u64,
    /// The number of leases.
    pub leases: u64,
}
