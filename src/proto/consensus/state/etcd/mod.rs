//! etcd's calls on the state of the strong keys.
//!
//! A transaction is first evaluated on an overlay (`plan`), which yields its results and a list of
//! puts and removals. Those are applied only if nothing failed and all of them fit.
//!
//! The calls are not translated into the other calls on strong keys, because ranges would then not
//! be atomic, and watches would skip events.

mod event;
mod lease;
mod plan;
#[cfg(test)]
mod tests;

use roundel_base::item::Key;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::etcd::{self, EtcdCall, EtcdError, EtcdResult, KeyValue, Txn};
use roundel_base::strong::request::{LeaseBinding, Step};

use self::plan::Plan;
use super::{Item, State};

/// The bytes that a key takes in a reply besides its name and value: revisions, lease and lengths.
const KEY_VALUE_OVERHEAD_BYTES: usize = 48;

impl Item {
    fn key_value(&self, key: &Key) -> KeyValue {
        KeyValue {
            key: key.clone(),
            value: self.value.clone(),
            create_revision: self.created,
            mod_revision: self.revision,
            version: self.version,
            lease: self.lease_id,
        }
    }
}

/// Returns an upper bound of the bytes that a key takes in a reply.
fn reply_bytes(kv: &KeyValue) -> usize {
    super::size(&kv.key, &kv.value) + KEY_VALUE_OVERHEAD_BYTES
}

impl State {
    /// Evaluates a transaction that does not write.
    ///
    /// # Errors
    /// If a revision is not available, or the work or the reply exceeds its limit.
    pub fn read_txn(&self, txn: &Txn) -> Result<EtcdResult, EtcdError> {
        let plan = Plan::of(self, txn, etcd::READ_REPLY_BYTES_MAX)?;
        Ok(EtcdResult::Txn(plan.results))
    }

    /// Returns how much a call would add now. One that would fail adds nothing.
    pub fn etcd_growth(&self, call: &EtcdCall) -> Usage {
        match call {
            EtcdCall::Txn(txn) => Plan::of(self, txn, etcd::WRITE_REPLY_BYTES_MAX)
                .map_or(Usage::default(), |plan| self.growth(&plan.steps)),
            EtcdCall::Grant { .. } => Usage {
                leases: 1,
                ..Usage::default()
            },
            _ => Usage::default(),
        }
    }

    /// Executes a call from the log.
    pub(super) fn execute_etcd(&mut self, call: &EtcdCall) -> Result<EtcdResult, EtcdError> {
        match call {
            EtcdCall::Txn(txn) if txn.reads_past() => Err(EtcdError::PastReadInWrite),
            EtcdCall::Txn(txn) => self.write_txn(txn),
            EtcdCall::Grant { id, ttl_s } => self.grant(*id, *ttl_s),
            EtcdCall::Revoke(id) => self.revoke(*id),
            // No board proposes a read.
            _ => Ok(EtcdResult::Txn(Vec::new())),
        }
    }

    fn write_txn(&mut self, txn: &Txn) -> Result<EtcdResult, EtcdError> {
        let Plan { results, steps, .. } = Plan::of(self, txn, etcd::WRITE_REPLY_BYTES_MAX)?;
        if let Some(limit) = self.lacks_room(&steps) {
            return Err(EtcdError::NoRoom(limit));
        }
        // The end of a lease removes further keys, which the other steps must not notice.
        let (last, first): (Vec<_>, Vec<_>) =
            steps.into_iter().partition(|it| self.ends_a_lease(it));
        for step in first.into_iter().chain(last) {
            self.run_step(step);
        }
        Ok(EtcdResult::Txn(results))
    }

    fn lacks_room(&self, steps: &[Step]) -> Option<Limit> {
        if self.has_room(steps) {
            return None;
        }
        let keys = self.usage().plus(self.growth(steps)).keys;
        Some(match keys > Limit::Keys.max() {
            true => Limit::Keys,
            false => Limit::Bytes,
        })
    }

    /// Returns whether a step detaches the key with which a lease was granted.
    fn ends_a_lease(&self, step: &Step) -> bool {
        let (key, binding) = match step {
            Step::Put(key, _, binding) => (key, *binding),
            Step::Remove(key) | Step::Get(key) => (key, LeaseBinding::Free),
        };
        let lease = self.items.get(key).and_then(|item| item.lease);
        let left = lease.filter(|lease| binding != LeaseBinding::Lease(*lease));
        left.and_then(|lease| self.leases.get(&lease))
            .is_some_and(|lease| lease.key() == Some(key))
    }
}
