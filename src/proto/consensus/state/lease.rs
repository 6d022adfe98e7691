//! Leases: their replicated age, and the keys that end with them.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::item::Key;
use roundel_base::strong::etcd::LeaseId;
use roundel_base::strong::request::Revision;

use super::State;
use super::row_name::RowName;

/// For leases longer than this many seconds, the elapsed quarters are replicated. A new leader
/// knows no more than that about their age.
const SHORT_LEASE_S: u32 = 300;

/// The replicated age of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseAge {
    /// The time to live in seconds, as granted.
    pub ttl_s: u32,
    /// The quarters of the time to live that have elapsed since the last renewal.
    pub passed: u8,
}

impl LeaseAge {
    /// Creates the age of a lease that has just been granted or renewed.
    pub fn new(ttl_s: u32) -> Self {
        LeaseAge { ttl_s, passed: 0 }
    }

    /// Returns the time until the next check: a quarter of a long lease, or all of a short one.
    pub fn step(&self) -> Duration {
        let whole = Duration::from_secs(self.ttl_s.into());
        match self.ttl_s > SHORT_LEASE_S {
            true => whole / 4,
            false => whole,
        }
    }

    /// Returns the age after one step, or `None` if the lease has then expired.
    pub fn next(self) -> Option<Self> {
        let passed = self.passed + 1;
        let goes_on = self.ttl_s > SHORT_LEASE_S && passed < 4;
        goes_on.then_some(LeaseAge { passed, ..self })
    }
}

/// How a lease was granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeaseOwner {
    /// With a put of this key. Removing the key ends the lease.
    Key(Key),
    /// By etcd's API, under this id. The lease ends only when it expires or is revoked.
    Grant(LeaseId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) age: LeaseAge,
    pub(super) owner: LeaseOwner,
    /// All keys attached to the lease.
    pub(super) keys: BTreeSet<Key>,
}

impl Lease {
    pub(super) fn new(ttl_s: u32, owner: LeaseOwner) -> Self {
        Lease {
            age: LeaseAge::new(ttl_s),
            owner,
            keys: BTreeSet::new(),
        }
    }

    /// Returns the key that the lease was granted with, if any.
    pub(super) fn key(&self) -> Option<&Key> {
        match &self.owner {
            LeaseOwner::Key(key) => Some(key),
            LeaseOwner::Grant(_) => None,
        }
    }

    /// Returns the id of the lease in etcd's API.
    pub(super) fn id(&self, granted_at: Revision) -> LeaseId {
        match self.owner {
            LeaseOwner::Key(_) => LeaseId(granted_at.0 as i64),
            LeaseOwner::Grant(id) => id,
        }
    }

    pub(super) fn row_name(&self, granted_at: Revision) -> RowName {
        match self.owner {
            LeaseOwner::Key(_) => RowName::Lease(granted_at),
            LeaseOwner::Grant(_) => RowName::Grant(granted_at),
        }
    }
}

impl State {
    pub(super) fn set_elapsed_quarters(&mut self, lease: Revision, passed: u8) {
        if let Some(it) = self.leases.get_mut(&lease) {
            it.age.passed = passed.min(3);
            self.unsaved.mark_changed(it.row_name(lease));
        }
    }

    /// Ends a lease and removes its keys, apart from `except`, which the caller handles.
    pub(super) fn end_lease(&mut self, lease: Revision, except: Option<&Key>) -> bool {
        let Some(ended) = self.leases.remove(&lease) else {
            return false;
        };
        self.unsaved.mark_removed(ended.row_name(lease));
        if let LeaseOwner::Grant(id) = ended.owner {
            self.grants.remove(&id);
        }
        for key in ended.keys.iter().filter(|key| Some(*key) != except) {
            self.remove(key);
        }
        true
    }
}
