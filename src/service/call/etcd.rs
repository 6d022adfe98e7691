//! Classifies the calls of etcd's API for the rules of the typed entry.

use roundel_base::strong::etcd::{CompareTarget, EtcdCall, KeyRange, Op, Txn};

/// Bytes charged for each step or comparison besides its keys and value.
const STEP_OVERHEAD_BYTES: usize = 192;
/// The number of values of the largest size that a light work permit accounts for.
const LIGHT_VALUES_MAX: u64 = 2;

/// Returns the built-in method whose scope and counter a call has.
pub(super) fn method_name(call: &EtcdCall) -> &'static str {
    match call {
        EtcdCall::Txn(txn) if !txn.is_write() => "get",
        EtcdCall::Txn(txn) => match (&txn.compare[..], &txn.success[..], &txn.failure[..]) {
            ([], [Op::Put(_)], []) => "put",
            ([], [Op::DeleteRange(_)], []) => "remove",
            _ => "transact",
        },
        EtcdCall::Grant { .. } => "transact",
        EtcdCall::Revoke(_) => "end_lease",
        EtcdCall::KeepAlive(_) => "renew_lease",
        EtcdCall::TimeToLive { .. } | EtcdCall::Leases => "get_strong_state",
        EtcdCall::Events(_) => "watch_items",
    }
}

/// Returns the memory that a transaction takes.
pub(super) fn request_bytes(txn: &Txn) -> usize {
    let bounds = |keys: &KeyRange| keys.key.len() + keys.range_end.len();
    let comparisons = txn.compare.iter().map(|compare| match &compare.target {
        CompareTarget::Value(value) => bounds(&compare.keys) + value.len(),
        _ => bounds(&compare.keys),
    });
    let steps = txn.success.iter().chain(&txn.failure).map(|op| match op {
        Op::Range(range) => bounds(&range.keys),
        Op::DeleteRange(delete) => bounds(&delete.keys),
        Op::Put(put) => {
            put.key.as_str().len() + put.value.as_ref().map_or(0, |it| it.bytes().len())
        }
        Op::Txn(nested) => request_bytes(nested),
    });
    (comparisons
        .chain(steps)
        .map(|bytes| STEP_OVERHEAD_BYTES + bytes))
    .sum()
}

/// Returns whether the reply may take several MiB. The replies to writes have a lower limit, and
/// reads of events are limited by the slots of watches.
pub(super) fn has_large_reply(call: &EtcdCall) -> bool {
    match call {
        EtcdCall::Txn(txn) => !txn.is_write() && values_max(txn) > LIGHT_VALUES_MAX,
        EtcdCall::TimeToLive { keys, .. } => *keys,
        _ => false,
    }
}

/// Returns an upper bound on the number of values that a transaction reads.
fn values_max(txn: &Txn) -> u64 {
    let of_step = |op: &Op| match op {
        Op::Range(range) if range.count_only => 0,
        Op::Range(range) if range.keys.range_end.is_empty() => 1,
        Op::Range(range) if range.limit > 0 => range.limit.cast_unsigned(),
        Op::Range(_) => u64::MAX,
        Op::Txn(nested) => values_max(nested),
        Op::Put(_) | Op::DeleteRange(_) => 0,
    };
    let steps = txn.success.iter().chain(&txn.failure);
    steps.map(of_step).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use roundel_base::access::Scope;
    use roundel_base::strong::etcd::{DeleteRange, Range};

    use super::*;

    fn range(keys: KeyRange, limit: i64) -> Op {
        Op::Range(Box::new(Range {
            keys,
            limit,
            ..Range::default()
        }))
    }

    #[test]
    fn a_write_in_a_branch_that_may_not_run_needs_the_scope_write() {
        let scope = |txn| {
            let name = method_name(&EtcdCall::Txn(txn));
            crate::method_table(&Default::default())
                .find(name)
                .unwrap()
                .scope
        };
        let delete = Op::DeleteRange(DeleteRange {
            keys: KeyRange::all(),
            prev_kv: false,
        });
        let mut txn = Txn::of(range(KeyRange::all(), 0));
        assert_eq!(scope(txn.clone()), Scope::Read);
        txn.failure.push(Op::Txn(Txn::of(delete)));
        assert_eq!(scope(txn), Scope::Write);
    }

    #[test]
    fn only_reads_of_many_values_are_heavy() {
        let is_heavy = |success| {
            has_large_reply(&EtcdCall::Txn(Txn {
                success,
                ..Txn::default()
            }))
        };
        let one = range(KeyRange::single("a"), 0);
        assert!(!is_heavy(vec![one.clone(), range(KeyRange::all(), 1)]));
        assert!(is_heavy(vec![one; 3]));
        assert!(is_heavy(vec![
            Op::Txn(Txn::of(range(KeyRange::all(), -1)));
            2
        ]));
    }
}
