//! The requests of etcd's API. They are stored in log entries, so their layout must not change.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{DEPTH_MAX, KeyRange};
use crate::item::{Key, Value};
use crate::strong::revision::Revision;

/// A call of etcd's API. Each variant names its [`EtcdResult`](super::EtcdResult).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdCall {
    /// Runs a transaction; `Txn`. A single Range, Put or DeleteRange is a transaction of one step
    /// ([`Txn::of`]). One without any write is a read, so an empty one yields the current revision.
    Txn(Txn),
    /// Grants a lease; `Granted`.
    Grant {
        /// The id that the client has chosen, if any.
        id: Option<LeaseId>,
        /// The time to live in seconds. One below [`LEASE_TTL_S`](super::LEASE_TTL_S) is raised.
        ttl_s: i64,
    },
    /// Ends a lease and removes its keys; `Revoked`.
    Revoke(LeaseId),
    /// Renews a lease; `KeptAlive`.
    KeepAlive(LeaseId),
    /// Reports on a lease; `TimeToLive`.
    TimeToLive {
        /// The lease.
        id: LeaseId,
        /// Also list the keys that are attached to it.
        keys: bool,
    },
    /// Lists the leases; `Leases`.
    Leases,
    /// Reads the history of changes; `Events`.
    Events(EventQuery),
}

impl EtcdCall {
    /// Returns whether the call may change keys or leases, and so enters the log.
    pub fn is_write(&self) -> bool {
        match self {
            EtcdCall::Txn(txn) => txn.is_write(),
            EtcdCall::Grant { .. } | EtcdCall::Revoke(_) => true,
            EtcdCall::KeepAlive(_)
            | EtcdCall::TimeToLive { .. }
            | EtcdCall::Leases
            | EtcdCall::Events(_) => false,
        }
    }
}

/// The id of a lease; never 0. A lease from roundel's own API has its revision as its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId(pub i64);

/// A request for the changes of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventQuery {
    /// The keys to watch.
    pub keys: KeyRange,
    /// The first revision whose events are wanted. It may be in the future.
    pub start: Revision,
    /// Include the previous state of each key.
    pub prev_kv: bool,
    /// How long to wait if there is no event yet; at most a minute.
    pub wait: Duration,
}

/// Steps that run atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "FlatTxn", into = "FlatTxn")]
pub struct Txn {
    /// The comparisons. Those of nested transactions, too, see the keys as they were before the
    /// outermost one began.
    pub compare: Vec<Compare>,
    /// The steps that run if all comparisons hold.
    pub success: Vec<Op>,
    /// The steps that run otherwise.
    pub failure: Vec<Op>,
}

impl Txn {
    /// Creates a transaction of one step.
    pub fn of(op: Op) -> Self {
        Txn {
            success: vec![op],
            ..Txn::default()
        }
    }

    /// Returns whether any branch has a put or a delete.
    pub fn is_write(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(_) => false,
            Op::Put(_) | Op::DeleteRange(_) => true,
            Op::Txn(txn) => txn.is_write(),
        })
    }

    /// Returns whether any branch reads at a given revision.
    pub fn reads_past(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(range) => range.revision > 0,
            Op::Put(_) | Op::DeleteRange(_) => false,
            Op::Txn(txn) => txn.reads_past(),
        })
    }

    /// Returns the puts of all branches.
    pub fn puts(&self) -> Vec<&Put> {
        let mut puts = Vec::new();
        for op in self.success.iter().chain(&self.failure) {
            match op {
                Op::Put(put) => puts.push(put),
                Op::Txn(txn) => puts.extend(txn.puts()),
                Op::Range(_) | Op::DeleteRange(_) => {}
            }
        }
        puts
    }
}

/// One step of a transaction. It sees the writes of earlier steps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Reads keys.
    Range(Box<Range>),
    /// Writes a key.
    Put(Put),
    /// Removes keys.
    DeleteRange(DeleteRange),
    /// A nested transaction.
    Txn(Txn),
}

/// Reads a range of keys. In the numeric fields 0 means "not set", as in etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The keys to read.
    pub keys: KeyRange,
    /// Read the keys as they were at this revision.
    pub revision: i64,
    /// The maximum number of keys, applied after filtering and sorting.
    pub limit: i64,
    /// The field to sort by. Keys that are equal in it stay in ascending order of key.
    pub sort_target: SortTarget,
    /// Sort in descending order.
    pub is_descending: bool,
    /// Return empty values.
    pub keys_only: bool,
    /// Return only the count.
    pub count_only: bool,
    /// The lowest `mod_revision` to return.
    pub min_mod_revision: i64,
    /// The highest `mod_revision` to return.
    pub max_mod_revision: i64,
    /// The lowest `create_revision` to return.
    pub min_create_revision: i64,
    /// The highest `create_revision` to return.
    pub max_create_revision: i64,
}

/// The field by which a range is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The number of writes since the key was created.
    Version,
    /// The revision that created the key.
    Create,
    /// The revision of the last write.
    Mod,
    /// The bytes of the value.
    Value,
}

/// Writes a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The key, from [`strong_key`](super::strong_key).
    pub key: Key,
    /// The new value, or `None` to keep the current one (`ignore_value`).
    pub value: Option<Value>,
    /// The lease to attach the key to.
    pub lease: PutLease,
    /// Return the key's previous state.
    pub prev_kv: bool,
}

/// The lease of a key after a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutLease {
    /// No lease.
    None,
    /// The current lease, if any (`ignore_lease`).
    Keep,
    /// This lease.
    Attach(LeaseId),
}

/// Removes a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRange {
    /// The keys to remove.
    pub keys: KeyRange,
    /// Return the removed keys with their values.
    pub prev_kv: bool,
}

/// A comparison that must hold for each key of a range. If the range has no key, a comparison of
/// the value fails, and the other fields count as 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The keys to compare.
    pub keys: KeyRange,
    /// The field, and the operand on the right.
    pub target: CompareTarget,
    /// The operator.
    pub result: CompareResult,
}

/// The field of a comparison, with its operand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareTarget {
    /// The number of writes since the key was created.
    Version(i64),
    /// The revision that created the key.
    Create(i64),
    /// The revision of the last write.
    Mod(i64),
    /// The value, as the bytes that etcd's clients see.
    Value(Bytes),
    /// The id of the lease, or 0.
    Lease(i64),
}

/// The operator of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareResult {
    /// The field equals the operand.
    Equal,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
    /// The field differs from the operand.
    NotEqual,
}

/// The stored form of a transaction: itself and its steps in pre-order. The list is flat so that
/// decoding never recurses without a bound.
#[derive(Serialize, Deserialize)]
struct FlatTxn(Vec<FlatOp>);

#[derive(Serialize, Deserialize)]
enum FlatOp {
    Range(Box<Range>),
    Put(Put),
    DeleteRange(DeleteRange),
    /// Followed by the steps of both branches.
    Txn {
        compare: Vec<Compare>,
        success: usize,
        failure: usize,
    },
}

impl From<Txn> for FlatTxn {
    fn from(txn: Txn) -> Self {
        let mut ops = Vec::new();
        flatten(Op::Txn(txn), &mut ops);
        FlatTxn(ops)
    }
}

impl TryFrom<FlatTxn> for Txn {
    type Error = &'static str;

    fn try_from(flat: FlatTxn) -> Result<Self, Self::Error> {
        let mut ops = flat.0.into_iter();
        match (nest(&mut ops, 0), ops.next()) {
            (Some(Op::Txn(txn)), None) => Ok(txn),
            _ => Err("not a transaction"),
        }
    }
}

fn flatten(op: Op, ops: &mut Vec<FlatOp>) {
    match op {
        Op::Range(range) => ops.push(FlatOp::Range(range)),
        Op::Put(put) => ops.push(FlatOp::Put(put)),
        Op::DeleteRange(delete) => ops.push(FlatOp::DeleteRange(delete)),
        Op::Txn(txn) => {
            ops.push(FlatOp::Txn {
                compare: txn.compare,
                success: txn.success.len(),
                failure: txn.failure.len(),
            });
            for op in txn.success.into_iter().chain(txn.failure) {
                flatten(op, ops);
            }
        }
    }
}

fn nest(ops: &mut std::vec::IntoIter<FlatOp>, depth: usize) -> Option<Op> {
    Some(match ops.next()? {
        FlatOp::Range(range) => Op::Range(range),
        FlatOp::Put(put) => Op::Put(put),
        FlatOp::DeleteRange(delete) => Op::DeleteRange(delete),
        FlatOp::Txn { .. } if depth >= DEPTH_MAX => return None,
        FlatOp::Txn {
            compare,
            success,
            failure,
        } => {
            let mut branch = |steps| (0..steps).map(|_| nest(ops, depth + 1)).collect();
            let (success, failure): (Option<_>, Option<_>) = (branch(success), branch(failure));
            Op::Txn(Txn {
                compare,
                success: success?,
                failure: failure?,
            })
        }
    })
}
