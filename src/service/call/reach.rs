//! The calls that a token may make if it is limited to a key prefix, a bucket, or both.
//!
//! `Service::authorize` refuses such a token, so it reaches only the code that asks this module.

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::object::BucketName;
use roundel_base::strong::PREFIX;
use roundel_base::strong::etcd::{EtcdCall, EtcdResult, KeyRange, LeaseId, Op, Txn};
use roundel_base::strong::request::{Condition, Step};

use super::{Denial, ExecuteError};
use crate::method::Method;
use crate::program::Reach;

impl Reach {
    pub(crate) fn has_bucket(&self, bucket: &BucketName) -> bool {
        (self.bucket.as_deref()).is_some_and(|it| it == bucket.as_str() || it == Self::ALL_BUCKETS)
    }

    /// Returns whether a range of etcd's keys is entirely below the prefix.
    pub fn has_range(&self, range: &KeyRange) -> bool {
        self.prefix
            .as_ref()
            .is_some_and(|it| covers_range(it, range))
    }

    /// Checks a call that `method` makes. A lease is within reach if all its keys are.
    pub(super) async fn check(
        &self,
        board: &crate::BoardHandle,
        method: &Method,
        call: &Call,
    ) -> Result<(), ExecuteError> {
        let has_all = |keys: Vec<Key>| keys.iter().all(|key| self.has_key(key));
        let is_allowed = match call {
            // Clients find the other boards with these, and `roundel status` shows them.
            Call::Overview | Call::Survey(_) => matches!(
                method.name,
                "get_node_state" | "get_cluster_state" | "get_node_stats" | "get_data_state"
            ),
            Call::Put { key, .. }
            | Call::Get { key, .. }
            | Call::Remove { key, .. }
            | Call::Mutate { key, .. } => self.has_key(key),
            Call::ListItems(page) | Call::ScanItems(page) | Call::ScanRecords(page) => {
                self.has_prefix(&page.prefix)
            }
            Call::Follow(request) => self.has_prefix(&request.prefix),
            Call::StrongTimes(keys) => keys.iter().all(|key| self.has_key(key)),
            Call::Strong(_) if !self.has_strong_keys() => false,
            Call::Strong(StrongCall::Renew(lease) | StrongCall::End(lease)) => {
                let keys = leased_keys(board, LeaseId(lease.0.cast_signed())).await?;
                !keys.is_empty() && has_all(keys)
            }
            Call::Strong(StrongCall::Etcd(
                EtcdCall::Revoke(id) | EtcdCall::KeepAlive(id) | EtcdCall::TimeToLive { id, .. },
            )) => has_all(leased_keys(board, *id).await?),
            Call::Strong(call) => self.has_strong_call(call),
            _ => false,
        };
        Ok(is_allowed.then_some(()).ok_or(Denial::Limited)?)
    }

    fn has_prefix(&self, prefix: &str) -> bool {
        (self.prefix.as_ref()).is_some_and(|own| prefix.starts_with(own))
    }

    pub(crate) fn has_key(&self, key: &Key) -> bool {
        self.has_prefix(key.as_str())
    }

    fn has_strong_keys(&self) -> bool {
        self.has_prefix(PREFIX) || (self.prefix.as_ref()).is_some_and(|it| it.starts_with(PREFIX))
    }

    fn has_strong_call(&self, call: &StrongCall) -> bool {
        let has_step = |step: &Step| {
            let (Step::Put(key, ..) | Step::Get(key) | Step::Remove(key)) = step;
            self.has_key(key)
        };
        let has_condition = |condition: &Condition| match condition {
            Condition::Version(key, _) => self.has_key(key),
            Condition::Held(_) => true,
        };
        match call {
            StrongCall::Write { conditions, step } => {
                conditions.iter().all(has_condition) && has_step(step)
            }
            StrongCall::Transact(it) => {
                it.conditions.iter().all(has_condition)
                    && it.then.iter().chain(&it.otherwise).all(has_step)
            }
            StrongCall::Watch { prefix, .. } => self.has_prefix(prefix),
            StrongCall::Lock { key, .. } => self.has_key(key),
            StrongCall::Etcd(EtcdCall::Txn(txn)) => self.has_txn(txn),
            // Events reach a client only through its watches, which are checked when they begin.
            StrongCall::State | StrongCall::Etcd(EtcdCall::Grant { .. } | EtcdCall::Events(_)) => {
                true
            }
            _ => false,
        }
    }

    fn has_txn(&self, txn: &Txn) -> bool {
        txn.compare.iter().all(|it| self.has_range(&it.keys))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                Op::Range(range) => self.has_range(&range.keys),
                Op::DeleteRange(delete) => self.has_range(&delete.keys),
                Op::Put(put) => self.has_key(&put.key),
                Op::Txn(nested) => self.has_txn(nested),
            })
    }
}

/// Returns whether all keys in a range of etcd's begin with a prefix of the ring's keys.
pub(crate) fn covers_range(prefix: &str, range: &KeyRange) -> bool {
    let below = prefix.strip_prefix(PREFIX);
    let Some((last, head)) = below.and_then(|it| it.as_bytes().split_last()) else {
        return PREFIX.starts_with(prefix);
    };
    // No byte of UTF-8 is 0xff.
    let [first, end] = [*last, last + 1].map(|byte| [head, &[byte]].concat());
    range.key.starts_with(&first) && range.range_end[..] != [0] && range.range_end <= end
}

async fn leased_keys(board: &crate::BoardHandle, id: LeaseId) -> Result<Vec<Key>, ExecuteError> {
    let call = StrongCall::Etcd(EtcdCall::TimeToLive { id, keys: true });
    if let Reply::Strong(StrongReply::Etcd(reply)) = board.call(Call::Strong(call)).await?
        && let Ok(EtcdResult::TimeToLive(status)) = reply.result
    {
        return Ok(status.map(|it| it.keys).unwrap_or_default());
    }
    Err(Denial::Limited.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_must_begin_and_end_below_the_prefix() {
        for (prefix, key, end, expected) in [
            ("strong/a/", "a/x", "", true),
            ("strong/a/", "a/", "a0", true),
            ("strong/a/", "a/", "a0\0", false),
            ("strong/a/", "a/", "\0", false),
            ("strong/a/", "a", "a0", false),
            ("strong/", "\0", "\0", true),
            ("a/", "a/x", "", false),
        ] {
            let (prefix, bucket) = (Some(prefix.to_owned()), None);
            let (key, range_end) = (key.into(), end.into());
            let range = KeyRange { key, range_end };
            assert_eq!(
                Reach { prefix, bucket }.has_range(&range),
                expected,
                "{range:?}"
            );
        }
    }
}
