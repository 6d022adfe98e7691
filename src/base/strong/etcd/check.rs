//! The checks of a call of etcd's API that do not depend on the stored keys.

use std::collections::BTreeSet;

use super::limit::{
    ALL_STEPS_MAX, DEPTH_MAX, KEYS_BYTES_MAX, LEASE_TTL_S, REQUEST_BYTES_MAX, STEPS_MAX,
};
use super::{CompareTarget, EtcdCall, EtcdError, KeyRange, Op, Txn, etcd_key};
use crate::item::Key;

impl EtcdCall {
    /// Checks the call against the limits of one request.
    ///
    /// # Errors
    /// If a key is invalid or written twice, or the call is too large.
    pub fn check(&self) -> Result<(), EtcdError> {
        let mut size = Size::default();
        match self {
            EtcdCall::Txn(txn) => {
                size.add_txn(txn, STEPS_MAX, 1)?;
                writes_of(&txn.success)?;
                writes_of(&txn.failure)?;
                match txn.reads_past() && txn.is_write() {
                    true => Err(EtcdError::PastReadInWrite),
                    false => Ok(()),
                }
            }
            EtcdCall::Grant { ttl_s, .. } if ttl_s > LEASE_TTL_S.end() => {
                Err(EtcdError::LeaseTooLong)
            }
            // An empty key is valid for a watch.
            EtcdCall::Events(query) => {
                size.add(query.keys.key.len() + query.keys.range_end.len(), 0)
            }
            _ => Ok(()),
        }
    }
}

/// The size of a request so far.
#[derive(Default)]
struct Size {
    steps: usize,
    key_bytes: usize,
    value_bytes: usize,
}

impl Size {
    fn add_txn(&mut self, txn: &Txn, steps_max: usize, depth: usize) -> Result<(), EtcdError> {
        let steps = txn.compare.len().max(txn.success.len());
        let steps = steps.max(txn.failure.len());
        self.steps += txn.compare.len() + txn.success.len() + txn.failure.len();
        if steps > steps_max || self.steps > ALL_STEPS_MAX {
            return Err(EtcdError::TooManySteps);
        }
        if depth > DEPTH_MAX {
            return Err(EtcdError::TooDeep);
        }
        for compare in &txn.compare {
            self.add_range(&compare.keys)?;
            if let CompareTarget::Value(value) = &compare.target {
                self.add(0, value.len())?;
            }
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Range(range) => self.add_range(&range.keys)?,
                Op::DeleteRange(delete) => self.add_range(&delete.keys)?,
                Op::Put(put) => {
                    let name = etcd_key(&put.key).ok_or(EtcdError::EmptyKey)?;
                    let value = put.value.as_ref();
                    self.add(name.len(), value.map_or(0, |value| value.bytes().len()))?;
                }
                Op::Txn(nested) => self.add_txn(nested, steps_max - steps, depth + 1)?,
            }
        }
        Ok(())
    }

    fn add_range(&mut self, keys: &KeyRange) -> Result<(), EtcdError> {
        match keys.key.is_empty() {
            true => Err(EtcdError::EmptyKey),
            false => self.add(keys.key.len() + keys.range_end.len(), 0),
        }
    }

    fn add(&mut self, key_bytes: usize, value_bytes: usize) -> Result<(), EtcdError> {
        self.key_bytes += key_bytes;
        self.value_bytes += value_bytes;
        match self.key_bytes > KEYS_BYTES_MAX || self.value_bytes > REQUEST_BYTES_MAX {
            true => Err(EtcdError::RequestTooLarge),
            false => Ok(()),
        }
    }
}

/// The keys that some steps may write.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Key>,
    deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    fn deletes_a_put_of(&self, other: &Writes) -> bool {
        let is_deleted = |key: &&Key| self.deletes.iter().any(|keys| keys.contains(key));
        other.puts.iter().any(is_deleted)
    }

    fn extend(&mut self, other: Writes<'a>) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }
}

/// Collects the writes of a branch, and refuses a key that it may put twice, or put and delete.
fn writes_of(ops: &[Op]) -> Result<Writes<'_>, EtcdError> {
    let mut all = Writes::default();
    for op in ops {
        let mut own = Writes::default();
        match op {
            Op::Range(_) => continue,
            Op::Put(put) => _ = own.puts.insert(&put.key),
            Op::DeleteRange(delete) => own.deletes.push(&delete.keys),
            // Only one of the branches runs, so they may overlap.
            Op::Txn(txn) => {
                own = writes_of(&txn.success)?;
                own.extend(writes_of(&txn.failure)?);
            }
        }
        let overlaps = all.deletes_a_put_of(&own) || own.deletes_a_put_of(&all);
        if overlaps || !all.puts.is_disjoint(&own.puts) {
            return Err(EtcdError::DuplicateKey);
        }
        all.extend(own);
    }
    Ok(all)
}
