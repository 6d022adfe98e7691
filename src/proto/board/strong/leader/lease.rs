//! How long leases still run, by the leader's clock.
//!
//! No other clock counts. A new leader knows of a short lease that it was granted, and of a long
//! one how many quarters have passed. So it gives the rest, or all of it, anew: a lease may end
//! late and never ends early.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::strong::request::Revision;
use roundel_base::time::Time;

use crate::consensus::state::{State, Term};

/// An entry that ends a lease is tried again after this, if it came to nothing.
const END_TIME: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Terms {
    /// When each lease is looked at again, and how it stands by the entries of this leader.
    running: BTreeMap<Revision, (Time, Term)>,
    order: BTreeSet<(Time, Revision)>,
    /// An entry is on its way that ends it.
    ending: BTreeSet<Revision>,
    /// Those that were granted before this leader began are among them.
    has_old: bool,
}

impl Terms {
    /// Takes over what ran before. The leader knows by now all that was decided then.
    pub(super) fn take_over(&mut self, now: Time, state: &State) {
        if !std::mem::replace(&mut self.has_old, true) {
            for (lease, term) in state.leases() {
                self.run(now, lease, term);
            }
        }
    }

    /// A lease has this much of its time left.
    pub(super) fn run(&mut self, now: Time, lease: Revision, term: Term) {
        self.wait(now + term.step(), lease, term);
    }

    fn wait(&mut self, until: Time, lease: Revision, term: Term) {
        if let Some((before, _)) = self.running.insert(lease, (until, term)) {
            self.order.remove(&(before, lease));
        }
        self.order.insert((until, lease));
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.order.first().map(|(until, _)| *until)
    }

    pub(super) fn is_ending(&self, lease: &Revision) -> bool {
        self.ending.contains(lease)
    }

    /// The log says, or will, that a part of its time has passed.
    pub(super) fn has_passed(&self, lease: &Revision) -> bool {
        let running = self.running.get(lease);
        running.is_some_and(|(_, term)| term.passed > 0)
    }

    /// What the log has to be told: leases that are over, and quarters of others that have passed.
    pub(super) fn late(
        &mut self,
        now: Time,
        state: &State,
    ) -> (Vec<Revision>, Vec<(Revision, u8)>) {
        let (mut over, mut passed) = (Vec::new(), Vec::new());
        while let Some((until, lease)) = self.order.first().copied()
            && until <= now
        {
            self.order.pop_first();
            let term = self.running.remove(&lease).map(|(_, term)| term);
            let Some(term) = term.filter(|_| state.lease(lease).is_some()) else {
                self.ending.remove(&lease);
                continue;
            };
            match term.next().filter(|_| !self.ending.contains(&lease)) {
                Some(term) => {
                    passed.push((lease, term.passed));
                    self.run(now, lease, term);
                }
                None => {
                    over.push(lease);
                    self.ending.insert(lease);
                    self.wait(now + END_TIME, lease, term);
                }
            }
        }
        (over, passed)
    }
}
