//! Expiry of leases, by the leader's monotonic clock alone.
//!
//! The log records that a lease was granted and, for a long one, checkpoints of how many quarters
//! of its time have passed. A new leader restarts each lease from its last checkpoint, so a lease
//! may expire late but never early.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::strong::capacity::Limit;
use roundel_base::strong::request::Revision;
use roundel_base::time::Time;

use crate::consensus::state::{LeaseAge, State};

/// The expiry of a lease is proposed again after this time, if the lease still exists.
const EXPIRY_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The changes to leases that the leader has to propose.
#[derive(Debug, Default)]
pub(super) struct DueLeases {
    pub(super) expired: Vec<Revision>,
    /// Leases, each with the number of its quarters that have passed.
    pub(super) checkpoints: Vec<(Revision, u8)>,
}

/// One timer for each lease.
#[derive(Debug, Default)]
pub(super) struct LeaseTimers {
    /// The next deadline of each lease, and its age according to this leader's proposals.
    timers: BTreeMap<Revision, (Time, LeaseAge)>,
    /// The same timers, ordered by deadline.
    by_deadline: BTreeSet<(Time, Revision)>,
    /// Leases whose expiry is proposed. They cannot be renewed.
    expiring: BTreeSet<Revision>,
    /// The leases of earlier leaders have timers.
    has_taken_over: bool,
}

impl LeaseTimers {
    /// Starts timers for the leases of earlier leaders, once. All their entries must be applied.
    pub(super) fn take_over(&mut self, now: Time, state: &State) {
        if !std::mem::replace(&mut self.has_taken_over, true) {
            for (lease, age) in state.leases() {
                self.start(now, lease, age);
            }
        }
    }

    /// Sets the timer of a lease of this age to its next checkpoint, or to its expiry.
    pub(super) fn start(&mut self, now: Time, lease: Revision, age: LeaseAge) {
        self.set(now + age.step(), lease, age);
    }

    /// Drops the timers of leases that have ended early, once they are as many as the others.
    pub(super) fn drop_ended(&mut self, state: &State) {
        if self.timers.len() as u64 > 2 * Limit::Leases.max() {
            let exists = |lease: &Revision| state.lease(*lease).is_some();
            self.timers.retain(|lease, _| exists(lease));
            self.by_deadline.retain(|(_, lease)| exists(lease));
            self.expiring.retain(exists);
        }
    }

    /// Returns the time until a lease expires.
    pub(super) fn remaining(&self, now: Time, lease: &Revision) -> Duration {
        let timer = self.timers.get(lease).filter(|_| !self.is_expiring(lease));
        timer.map_or(Duration::ZERO, |(deadline, age)| {
            let later_steps = std::iter::successors(age.next(), |age| age.next()).count();
            deadline.since(now) + age.step() * later_steps as u32
        })
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    pub(super) fn is_expiring(&self, lease: &Revision) -> bool {
        self.expiring.contains(lease)
    }

    /// Returns whether the log records, or is about to, that part of the lease's time has passed.
    pub(super) fn has_checkpoint(&self, lease: &Revision) -> bool {
        self.timers
            .get(lease)
            .is_some_and(|(_, age)| age.passed > 0)
    }

    /// Fires the timers that are due, and drops those of leases that no longer exist.
    pub(super) fn take_due(&mut self, now: Time, state: &State) -> DueLeases {
        let mut due = DueLeases::default();
        while let Some((deadline, lease)) = self.by_deadline.first().copied()
            && deadline <= now
        {
            self.by_deadline.pop_first();
            let age = self.timers.remove(&lease).map(|(_, age)| age);
            let Some(age) = age.filter(|_| state.lease(lease).is_some()) else {
                self.expiring.remove(&lease);
                continue;
            };
            match age.next().filter(|_| !self.expiring.contains(&lease)) {
                Some(age) => {
                    due.checkpoints.push((lease, age.passed));
                    self.start(now, lease, age);
                }
                None => {
                    due.expired.push(lease);
                    self.expiring.insert(lease);
                    self.set(now + EXPIRY_RETRY_DELAY, lease, age);
                }
            }
        }
        due
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.timers.len(),
            self.by_deadline.len(),
            "each lease has one deadline"
        );
        assert!(
            self.expiring.len() <= self.timers.len(),
            "an expiry is retried until it is applied"
        );
    }

    fn set(&mut self, deadline: Time, lease: Revision, age: LeaseAge) {
        if let Some((previous, _)) = self.timers.insert(lease, (deadline, age)) {
            self.by_deadline.remove(&(previous, lease));
        }
        self.by_deadline.insert((deadline, lease));
    }
}
