//! The reference model of the strong keys under etcd's API. It shares no logic with the product,
//! and favours clarity: a transaction works on a copy of everything.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use roundel_base::item::{Key, Value};
use roundel_base::strong::PREFIX;
use roundel_base::strong::etcd::{
    Compare, CompareResult, CompareTarget, EtcdCall, EtcdError, EtcdResult, Event, KeyRange,
    KeyValue, LeaseId, LeaseStatus, Op, OpResult, Put, PutLease, READ_REPLY_BYTES_MAX, Range,
    SortTarget, Txn, WRITE_REPLY_BYTES_MAX,
};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome, Request, Revision, Step, Transaction,
};

#[derive(Clone, Debug)]
pub struct Lease {
    pub id: LeaseId,
    pub ttl_s: u32,
    /// The key whose put granted the lease, which ends when that key leaves it.
    key: Option<Key>,
}

/// The keys and leases after one log entry.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub revision: Revision,
    pub items: BTreeMap<Key, KeyValue>,
    /// By the revision that granted them.
    pub leases: BTreeMap<Revision, Lease>,
    /// The changes that the entry made.
    pub events: Vec<Event>,
    pub is_raised: bool,
}

pub fn contains(keys: &KeyRange, key: &Key) -> bool {
    let name = &key.as_str().as_bytes()[PREFIX.len()..];
    match &keys.range_end[..] {
        [] => name == keys.key,
        [0] => name >= &keys.key[..],
        end => name >= &keys.key[..] && name < end,
    }
}

/// The keys in the results of a transaction.
pub fn key_values(results: &mut [OpResult]) -> impl Iterator<Item = &mut KeyValue> {
    results.iter_mut().flat_map(|result| match result {
        OpResult::Range { kvs, .. } | OpResult::DeleteRange { prev: kvs, .. } => kvs,
        OpResult::Put { prev } => prev.as_mut_slice(),
        OpResult::Txn { .. } => &mut [],
    })
}

impl Model {
    /// Applies the request of a log entry.
    pub fn apply(&mut self, revision: Revision, request: &Request) -> Answer {
        self.revision = revision;
        self.events.clear();
        match request {
            Request::Etcd(call) => {
                assert!(self.is_raised, "a write of etcd's API precedes the raise");
                return Answer::Etcd(revision, self.write(call));
            }
            Request::Transact(transaction) => return self.transact(transaction),
            Request::End(leases) => leases.iter().for_each(|lease| self.end_lease(*lease)),
            Request::Raise => self.is_raised = true,
            Request::Adopt { items, .. } => assert!(items.is_empty(), "there are none to adopt"),
            Request::Inherit(_) => panic!("no ring has merged into this one"),
            Request::Pass(_) => {}
        }
        Answer::Ended(0)
    }

    /// Answers a call that does not write. A lease always has 0 seconds remaining.
    pub fn read(&self, call: &EtcdCall) -> Result<EtcdResult, EtcdError> {
        let lease = |id| self.granted_at(id).map(|at| &self.leases[&at]);
        Ok(match call {
            EtcdCall::Txn(txn) => return self.clone().txn(txn, READ_REPLY_BYTES_MAX),
            EtcdCall::KeepAlive(id) => EtcdResult::KeptAlive(lease(*id).map(|it| it.ttl_s)),
            EtcdCall::TimeToLive { id, keys } => {
                EtcdResult::TimeToLive(lease(*id).map(|lease| LeaseStatus {
                    remaining_s: 0,
                    granted_s: lease.ttl_s,
                    keys: if *keys { self.keys_of(*id) } else { Vec::new() },
                }))
            }
            EtcdCall::Leases => {
                let mut ids = Vec::from_iter(self.leases.values().map(|lease| lease.id));
                ids.sort();
                EtcdResult::Leases(ids)
            }
            other => panic!("{other:?} is no read"),
        })
    }

    /// The revision that granted the lease with this id.
    pub fn granted_at(&self, id: LeaseId) -> Option<Revision> {
        let mut leases = self.leases.iter();
        leases.find_map(|(at, lease)| (lease.id == id).then_some(*at))
    }

    fn write(&mut self, call: &EtcdCall) -> Result<EtcdResult, EtcdError> {
        match call {
            EtcdCall::Txn(txn) => {
                let mut after = self.clone();
                let result = after.txn(txn, WRITE_REPLY_BYTES_MAX)?;
                *self = after;
                self.end_orphaned_leases();
                Ok(result)
            }
            EtcdCall::Grant { id, ttl_s } => {
                let id = id.unwrap_or(LeaseId(self.revision.0 as i64));
                if self.granted_at(id).is_some() {
                    return Err(EtcdError::LeaseExists);
                }
                let (ttl_s, key) = (*ttl_s.max(&2) as u32, None);
                self.leases.insert(self.revision, Lease { id, ttl_s, key });
                Ok(EtcdResult::Granted { id, ttl_s })
            }
            EtcdCall::Revoke(id) => {
                self.end_lease(self.granted_at(*id).ok_or(EtcdError::LeaseNotFound)?);
                Ok(EtcdResult::Revoked)
            }
            other => panic!("the log has the read {other:?}"),
        }
    }

    fn txn(&mut self, txn: &Txn, reply_bytes_max: usize) -> Result<EtcdResult, EtcdError> {
        let mut ops = Vec::new();
        self.choose_branches(txn, &mut ops);
        let mut results = Vec::new();
        for op in ops {
            results.push(match op {
                Op::Txn(txn) => OpResult::Txn {
                    succeeded: txn.compare.is_empty(),
                },
                Op::Range(range) => self.range(&range),
                Op::Put(put) => self.etcd_put(&put)?,
                Op::DeleteRange(delete) => {
                    let mut prev = self.find(&delete.keys);
                    let deleted = prev.iter().filter(|it| self.remove(&it.key)).count() as u64;
                    prev.retain(|_| delete.prev_kv);
                    OpResult::DeleteRange { deleted, prev }
                }
            });
            // The values are small, or so large that the bytes around them do not matter.
            let values = key_values(&mut results).map(|it| it.value.bytes().len());
            if values.sum::<usize>() > reply_bytes_max {
                return Err(EtcdError::ReplyTooLarge(reply_bytes_max as u64));
            }
        }
        Ok(EtcdResult::Txn(results))
    }

    /// Lists the steps that will run. Each transaction is listed with only its failed comparisons.
    fn choose_branches(&self, txn: &Txn, ops: &mut Vec<Op>) {
        let mut failed = Txn::default();
        let compares = txn.compare.iter().filter(|it| !self.holds(it));
        failed.compare.extend(compares.cloned());
        let branch = match failed.compare.is_empty() {
            true => &txn.success,
            false => &txn.failure,
        };
        ops.push(Op::Txn(failed));
        for op in branch {
            match op {
                Op::Txn(nested) => self.choose_branches(nested, ops),
                op => ops.push(op.clone()),
            }
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let holds_for = |item: Option<&KeyValue>| {
            let field = |of: fn(&KeyValue) -> i64| item.map_or(0, of);
            let order = match &compare.target {
                CompareTarget::Version(right) => field(|it| it.version as i64).cmp(right),
                CompareTarget::Create(right) => field(|it| it.create_revision.0 as i64).cmp(right),
                CompareTarget::Mod(right) => field(|it| it.mod_revision.0 as i64).cmp(right),
                CompareTarget::Lease(right) => field(|it| it.lease.map_or(0, |id| id.0)).cmp(right),
                CompareTarget::Value(right) => match item {
                    Some(item) => item.value.bytes()[..].cmp(right),
                    None => return false,
                },
            };
            match compare.result {
                CompareResult::Equal => order == Ordering::Equal,
                CompareResult::Greater => order == Ordering::Greater,
                CompareResult::Less => order == Ordering::Less,
                CompareResult::NotEqual => order != Ordering::Equal,
            }
        };
        match &self.find(&compare.keys)[..] {
            [] => holds_for(None),
            items => items.iter().all(|item| holds_for(Some(item))),
        }
    }

    fn find(&self, keys: &KeyRange) -> Vec<KeyValue> {
        let items = self.items.values().filter(|it| contains(keys, &it.key));
        items.cloned().collect()
    }

    fn range(&self, range: &Range) -> OpResult {
        let mut kvs = self.find(&range.keys);
        let count = kvs.len() as u64;
        let is_within = |at: Revision, min: i64, max: i64| {
            (min..=if max == 0 { i64::MAX } else { max }).contains(&(at.0 as i64))
        };
        let (min, max) = (range.min_mod_revision, range.max_mod_revision);
        kvs.retain(|it| !range.count_only && is_within(it.mod_revision, min, max));
        let (min, max) = (range.min_create_revision, range.max_create_revision);
        kvs.retain(|it| is_within(it.create_revision, min, max));
        kvs.sort_by(|one, other| {
            let order = match range.sort_target {
                SortTarget::Key => one.key.as_str().cmp(other.key.as_str()),
                SortTarget::Version => one.version.cmp(&other.version),
                SortTarget::Create => one.create_revision.cmp(&other.create_revision),
                SortTarget::Mod => one.mod_revision.cmp(&other.mod_revision),
                SortTarget::Value => one.value.bytes().cmp(other.value.bytes()),
            };
            match range.is_descending {
                true => order.reverse(),
                false => order,
            }
        });
        let more = range.limit > 0 && kvs.len() as i64 > range.limit;
        if more {
            kvs.truncate(range.limit as usize);
        }
        for item in kvs.iter_mut().filter(|_| range.keys_only) {
            item.value = Value::Binary(Bytes::new());
        }
        OpResult::Range { kvs, more, count }
    }

    fn etcd_put(&mut self, put: &Put) -> Result<OpResult, EtcdError> {
        let prev = self.items.get(&put.key).cloned();
        let kept = prev.as_ref().ok_or(EtcdError::KeyNotFound);
        let value = match &put.value {
            Some(value) => value.clone(),
            None => kept?.value.clone(),
        };
        let lease = match put.lease {
            PutLease::None => None,
            PutLease::Keep => kept?.lease,
            PutLease::Attach(id) if self.granted_at(id).is_some() => Some(id),
            PutLease::Attach(_) => return Err(EtcdError::LeaseNotFound),
        };
        self.put(&put.key, value, lease);
        let prev = prev.filter(|_| put.prev_kv);
        Ok(OpResult::Put { prev })
    }

    /// Runs a transaction of roundel's own API. Only one of a single step may name a lease.
    fn transact(&mut self, transaction: &Transaction) -> Answer {
        let unmet = transaction.conditions.iter().find_map(|condition| {
            let Condition::Version(key, wanted) = condition else {
                panic!("no client sends {condition:?}");
            };
            let found = self.items.get(key).map(|it| it.mod_revision);
            (found != *wanted).then(|| (condition.clone(), found))
        });
        let steps = match unmet {
            None => &transaction.then,
            Some(_) => &transaction.otherwise,
        };
        if let [Step::Put(_, _, LeaseBinding::Lease(lease))] = &steps[..]
            && !self.leases.contains_key(lease)
        {
            return Answer::Over(*lease);
        }
        Answer::Done {
            revision: self.revision,
            unmet,
            results: steps.iter().map(|step| self.run_step(step)).collect(),
        }
    }

    fn run_step(&mut self, step: &Step) -> Outcome {
        let outcome = match step {
            Step::Get(key) => {
                let item = self.items.get(key);
                Outcome::Found(item.map(|it| (it.value.clone(), it.mod_revision)))
            }
            Step::Remove(key) => Outcome::Removed(self.remove(key)),
            Step::Put(key, value, binding) => {
                let lease = match *binding {
                    LeaseBinding::Free => None,
                    LeaseBinding::Lease(at) => Some(self.leases[&at].id),
                    LeaseBinding::Granted(ttl_s) => {
                        let (id, key) = (LeaseId(self.revision.0 as i64), Some(key.clone()));
                        self.leases.insert(self.revision, Lease { id, ttl_s, key });
                        Some(id)
                    }
                };
                self.put(key, value.clone(), lease);
                Outcome::Put
            }
        };
        self.end_orphaned_leases();
        outcome
    }

    /// Before the raise, every put counts as creating its key.
    fn put(&mut self, key: &Key, value: Value, lease: Option<LeaseId>) {
        let continued = self.items.get(key).filter(|_| self.is_raised);
        let item = KeyValue {
            key: key.clone(),
            value,
            create_revision: continued.map_or(self.revision, |it| it.create_revision),
            mod_revision: self.revision,
            version: continued.map_or(0, |it| it.version) + 1,
            lease,
        };
        let prev = self.items.insert(key.clone(), item.clone());
        self.record(key, Some(item), prev);
    }

    fn remove(&mut self, key: &Key) -> bool {
        let prev = self.items.remove(key);
        let existed = prev.is_some();
        if existed {
            self.record(key, None, prev);
        }
        existed
    }

    fn record(&mut self, key: &Key, current: Option<KeyValue>, prev: Option<KeyValue>) {
        self.events.push(Event {
            key: key.clone(),
            revision: self.revision,
            current,
            prev,
        });
    }

    fn keys_of(&self, lease: LeaseId) -> Vec<Key> {
        let items = self.items.values().filter(|it| it.lease == Some(lease));
        items.map(|it| it.key.clone()).collect()
    }

    fn end_lease(&mut self, granted_at: Revision) {
        if let Some(lease) = self.leases.remove(&granted_at) {
            for key in self.keys_of(lease.id) {
                self.remove(&key);
            }
        }
    }

    fn end_orphaned_leases(&mut self) {
        for (at, lease) in self.leases.clone() {
            let keys = self.keys_of(lease.id);
            if lease.key.is_some_and(|key| !keys.contains(&key)) {
                self.end_lease(at);
            }
        }
    }
}
