//! The record of notifications. Every board has a copy, so that any can take over as the sender.
//!
//! The record is a file outside the store, because notifications must work without a quorum, a
//! disk or a clock. During a network split, both sides may therefore send the same notification.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::outbox::Outbox;

/// While a problem is open, the clock is saved this often, so that restarts delay no reminder.
const CLOCK_SAVE_MS: u64 = 6 * 3_600_000;

/// The state that boards exchange and save, as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// The time for which some board has been the sender.
    pub(super) clock_ms: u64,
    /// The number of delivered messages and of tests.
    pub(super) deliveries: u64,
    /// Each step adds the number of boards that took part, so the larger side of a split leads.
    pub(super) weight: u64,
    /// The number of changes that must survive a restart.
    pub(super) changes: u64,
    /// The number of failed deliveries. Each makes the next board the sender, since the fault may
    /// be in one board's route or clock.
    pub(super) turn: u64,
    /// The outboxes, by the id of their target.
    pub(super) outboxes: BTreeMap<String, Outbox>,
    /// The buckets that lack an expected write, with the time of their last one.
    pub(super) stale: BTreeMap<String, u64>,
}

impl Ledger {
    pub(super) fn now_s(&self) -> u64 {
        self.clock_ms / 1_000
    }

    pub(super) fn outbox(&mut self, id: &str) -> &mut Outbox {
        self.outboxes.entry(id.to_owned()).or_default()
    }

    pub(super) fn note_change(&mut self) {
        self.changes = self.changes.wrapping_add(1);
        self.weight = self.weight.saturating_add(1);
    }

    /// Records the result of a test. After a success, whatever is waiting is sent at once.
    pub(super) fn note_test(&mut self, id: &str, wall_ms: u64, error: Option<String>) {
        self.deliveries = self.deliveries.saturating_add(1);
        let outbox = self.outbox(id);
        if error.is_none() {
            (outbox.delivered_ms, outbox.next_s) = (Some(wall_ms), 0);
        }
        outbox.error = error;
    }

    /// Returns a value that changes whenever the ledger should be saved.
    pub(super) fn version(&self) -> [u64; 3] {
        let is_counting = self.outboxes.values().any(Outbox::has_open_problem);
        let period = u64::from(is_counting) * (self.clock_ms / CLOCK_SAVE_MS);
        [self.deliveries, self.changes, period]
    }

    /// Keeps the ledger that has got further, and adds what only the other has sent or must send.
    pub(super) fn merge(&mut self, mut other: Ledger) {
        let rank = |it: &Ledger| (it.deliveries, it.weight, it.turn, it.clock_ms);
        if rank(&other) > rank(self) {
            std::mem::swap(self, &mut other);
        }
        self.clock_ms = self.clock_ms.max(other.clock_ms);
        for (id, outbox) in other.outboxes {
            if let Some(own) = self.outboxes.get_mut(&id) {
                own.absorb(outbox);
            }
        }
    }
}
