//! Evaluates a transaction without changing the state.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRange, EtcdError, KeyRange, KeyValue, Op,
    OpResult, Put, PutLease, Range, SortTarget, Txn,
};
use roundel_base::strong::request::{LeaseBinding, Revision, Step};
use roundel_wire::etcd_value as value;

use super::super::{BYTES_MAX, ITEMS_MAX, Item, State};
use super::{KEY_VALUE_OVERHEAD_BYTES, reply_bytes};

/// The work that one transaction may cause, in keys visited: about eight passes over full keys.
/// Every voter does it, and serves nothing else meanwhile.
const WORK_MAX: usize = 8 * ITEMS_MAX;
/// Comparing or sorting this many bytes of values counts like visiting one key.
const BYTES_PER_WORK: usize = BYTES_MAX / ITEMS_MAX;
/// The keys in one reply. A short key takes far more memory than [`reply_bytes`] counts. A write
/// reaches its limit of bytes first, so voters of all releases agree on its result.
const REPLY_KEYS_MAX: usize = 2 * ITEMS_MAX;

/// Keys that differ from the state; `None` for one that does not exist.
type Overlay = BTreeMap<Key, Option<Arc<Item>>>;
/// Keys with their items, in ascending order.
type Found = Vec<(Key, Arc<Item>)>;

/// The evaluation of a transaction.
pub(super) struct Plan<'a> {
    state: &'a State,
    /// The writes of the steps so far.
    written: Overlay,
    /// The puts and removals to apply.
    pub(super) steps: Vec<Step>,
    pub(super) results: Vec<OpResult>,
    work: usize,
    reply_keys: usize,
    reply_bytes: usize,
    reply_bytes_max: usize,
}

impl<'a> Plan<'a> {
    /// Evaluates a transaction. Its puts get the state's revision.
    pub(super) fn of(
        state: &'a State,
        txn: &Txn,
        reply_bytes_max: usize,
    ) -> Result<Self, EtcdError> {
        let mut plan = Plan {
            state,
            written: Overlay::new(),
            steps: Vec::new(),
            results: Vec::new(),
            work: 0,
            reply_keys: 0,
            reply_bytes: 0,
            reply_bytes_max,
        };
        plan.run(txn).map(|()| plan)
    }

    fn run(&mut self, txn: &Txn) -> Result<(), EtcdError> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded = succeeded && self.holds(compare)?;
        }
        self.results.push(OpResult::Txn { succeeded });
        for op in if succeeded {
            &txn.success
        } else {
            &txn.failure
        } {
            let result = match op {
                Op::Range(range) => self.range(range)?,
                Op::Put(put) => self.put(put)?,
                Op::DeleteRange(delete) => self.delete(delete)?,
                Op::Txn(nested) => {
                    self.run(nested)?;
                    continue;
                }
            };
            self.results.push(result);
        }
        Ok(())
    }

    fn holds(&mut self, compare: &Compare) -> Result<bool, EtcdError> {
        let found = find(self.state, &Overlay::new(), &compare.keys);
        self.charge(found.len())?;
        let accepts = |order: Ordering| match compare.result {
            CompareResult::Equal => order.is_eq(),
            CompareResult::Greater => order.is_gt(),
            CompareResult::Less => order.is_lt(),
            CompareResult::NotEqual => order.is_ne(),
        };
        let (field, operand): (fn(&Item) -> i64, _) = match &compare.target {
            CompareTarget::Version(operand) => (|item| item.version as i64, operand),
            CompareTarget::Create(operand) => (|item| item.created.0 as i64, operand),
            CompareTarget::Mod(operand) => (|item| item.revision.0 as i64, operand),
            CompareTarget::Lease(operand) => (|item| item.lease_id.map_or(0, |id| id.0), operand),
            CompareTarget::Value(operand) => {
                self.charge_values(&found)?;
                let mut orders = found
                    .iter()
                    .map(|(_, it)| value::to_bytes(&it.value).cmp(operand));
                return Ok(!found.is_empty() && orders.all(accepts));
            }
        };
        Ok(match found.is_empty() {
            true => accepts(0.cmp(operand)),
            false => found
                .iter()
                .all(|(_, item)| accepts(field(item).cmp(operand))),
        })
    }

    fn range(&mut self, range: &Range) -> Result<OpResult, EtcdError> {
        let mut found = match u64::try_from(range.revision) {
            Ok(revision @ 1..) => {
                let undone = self.undo(Revision(revision), &range.keys)?;
                find(self.state, &undone, &range.keys)
            }
            _ => find(self.state, &self.written, &range.keys),
        };
        let count = found.len();
        self.charge(count)?;
        let is_within = |at: Revision, min: i64, max: i64| {
            (min == 0 || at.0 as i64 >= min) && (max == 0 || at.0 as i64 <= max)
        };
        found.retain(|(_, item)| {
            !range.count_only
                && is_within(
                    item.revision,
                    range.min_mod_revision,
                    range.max_mod_revision,
                )
                && is_within(
                    item.created,
                    range.min_create_revision,
                    range.max_create_revision,
                )
        });
        self.sort(&mut found, range)?;
        let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
        let more = limit.is_some_and(|limit| found.len() > limit);
        let kvs = found.iter().take(limit.unwrap_or(usize::MAX));
        let kvs = kvs.map(|(key, item)| {
            let mut kv = item.key_value(key);
            if range.keys_only {
                kv.value = Value::Binary(Bytes::new());
            }
            self.add_to_reply(kv)
        });
        Ok(OpResult::Range {
            kvs: kvs.collect::<Result<_, _>>()?,
            more,
            count: count as u64,
        })
    }

    /// Returns the overlay that takes a range of keys back to a revision.
    fn undo(&mut self, revision: Revision, keys: &KeyRange) -> Result<Overlay, EtcdError> {
        if revision > self.state.revision {
            return Err(EtcdError::FutureRevision);
        }
        let state = self.state;
        let changes = state.changes.with_items_after(revision);
        let changes = changes.map_err(EtcdError::Compacted)?;
        // Skipping a change costs much less than visiting a key.
        self.charge(changes.len() / 8)?;
        let mut undone = Overlay::new();
        for change in changes.rev().filter(|change| keys.contains(&change.key)) {
            undone.insert(change.key.clone(), change.before.clone());
        }
        Ok(undone)
    }

    /// Sorts the keys. The sort is stable, so equal fields stay in ascending order of key.
    fn sort(&mut self, found: &mut Found, range: &Range) -> Result<(), EtcdError> {
        let field: fn(&Item) -> (u64, Bytes) = match range.sort_target {
            SortTarget::Key => {
                if range.is_descending {
                    found.reverse();
                }
                return Ok(());
            }
            SortTarget::Version => |item| (item.version, Bytes::new()),
            SortTarget::Create => |item| (item.created.0, Bytes::new()),
            SortTarget::Mod => |item| (item.revision.0, Bytes::new()),
            SortTarget::Value => {
                self.charge_values(found)?;
                |item| (0, value::to_bytes(&item.value))
            }
        };
        let mut sorted: Vec<_> = found.drain(..).map(|it| (field(&it.1), it)).collect();
        sorted.sort_by(|(one, _), (other, _)| match range.is_descending {
            true => other.cmp(one),
            false => one.cmp(other),
        });
        found.extend(sorted.into_iter().map(|(_, it)| it));
        Ok(())
    }

    fn put(&mut self, put: &Put) -> Result<OpResult, EtcdError> {
        let before = match self.written.get(&put.key) {
            Some(written) => written.clone(),
            None => self.state.items.get(&put.key).cloned(),
        };
        let existing = || before.as_deref().ok_or(EtcdError::KeyNotFound);
        let value = match &put.value {
            Some(value) => value.clone(),
            None => existing()?.value.clone(),
        };
        let lease = match put.lease {
            PutLease::None => None,
            PutLease::Keep => existing()?.lease,
            PutLease::Attach(id) => {
                Some(self.state.find_lease(id).ok_or(EtcdError::LeaseNotFound)?)
            }
        };
        let item = self
            .state
            .next_item(before.as_deref(), value.clone(), lease);
        self.written.insert(put.key.clone(), Some(Arc::new(item)));
        let binding = lease.map_or(LeaseBinding::Free, LeaseBinding::Lease);
        self.steps.push(Step::Put(put.key.clone(), value, binding));
        let prev = before.filter(|_| put.prev_kv);
        let prev = prev.map(|item| self.add_to_reply(item.key_value(&put.key)));
        Ok(OpResult::Put {
            prev: prev.transpose()?,
        })
    }

    fn delete(&mut self, delete: &DeleteRange) -> Result<OpResult, EtcdError> {
        let found = find(self.state, &self.written, &delete.keys);
        let deleted = found.len();
        self.charge(deleted)?;
        let mut prev = Vec::new();
        for (key, item) in found {
            if delete.prev_kv {
                prev.push(self.add_to_reply(item.key_value(&key))?);
            }
            self.written.insert(key.clone(), None);
            self.steps.push(Step::Remove(key));
        }
        Ok(OpResult::DeleteRange {
            deleted: deleted as u64,
            prev,
        })
    }

    /// Counts a key towards the limit of the reply, which always has room for one.
    fn add_to_reply(&mut self, kv: KeyValue) -> Result<KeyValue, EtcdError> {
        self.reply_keys += 1;
        if self.reply_keys > REPLY_KEYS_MAX {
            return Err(EtcdError::TooManyKeys);
        }
        self.reply_bytes += reply_bytes(&kv);
        let slack = limit::KEY_BYTES_MAX + KEY_VALUE_OVERHEAD_BYTES;
        match self.reply_bytes > self.reply_bytes_max + slack {
            true => Err(EtcdError::ReplyTooLarge(self.reply_bytes_max as u64)),
            false => Ok(kv),
        }
    }

    fn charge_values(&mut self, found: &Found) -> Result<(), EtcdError> {
        let bytes = found.iter().map(|(_, item)| item.value.bytes().len());
        self.charge(bytes.sum::<usize>() / BYTES_PER_WORK)
    }

    fn charge(&mut self, work: usize) -> Result<(), EtcdError> {
        // Each search also passes over the keys that earlier steps have written.
        self.work += work + self.written.len() / 8;
        match self.work > WORK_MAX {
            true => Err(EtcdError::TooManyKeys),
            false => Ok(()),
        }
    }
}

/// Returns the keys of a range as they are with an overlay.
fn find(state: &State, overlay: &Overlay, keys: &KeyRange) -> Found {
    let start = keys.search_start();
    let stored = state.items.range(&start..);
    let stored = stored.take_while(|(key, _)| !keys.ends_before(key));
    let stored = stored.filter(|(key, _)| keys.contains(key) && !overlay.contains_key(key));
    let mut found: Found = stored.map(|(key, it)| (key.clone(), it.clone())).collect();
    let changed = overlay.range(&start..);
    let changed = changed.take_while(|(key, _)| !keys.ends_before(key));
    let changed = changed.filter(|(key, _)| keys.contains(key));
    let stored_count = found.len();
    found.extend(changed.filter_map(|(key, item)| Some((key.clone(), item.clone()?))));
    if found.len() > stored_count {
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
    }
    found
}
