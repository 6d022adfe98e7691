//! Strategies for the calls of etcd's API and their results, as they travel between boards.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use roundel_base::item::Value;
use roundel_base::strong::etcd::{
    Compare, CompareResult, CompareTarget, DEPTH_MAX, DeleteRange, EtcdCall, EtcdError, EtcdResult,
    KeyRange, KeyValue, LeaseId, Op, OpResult, Put, PutLease, Range, Txn,
};
use roundel_base::strong::request::Revision;

use super::{bytes, key};
use crate::peer::strong::LargeReply;

fn value() -> impl Strategy<Value = Value> {
    bytes(20).prop_map(Value::Binary)
}

fn keys() -> impl Strategy<Value = KeyRange> {
    (bytes(8), bytes(8)).prop_map(|(key, range_end)| KeyRange { key, range_end })
}

fn txn(depth: usize) -> BoxedStrategy<Txn> {
    let put = (key(), option::of(value()), any::<i64>()).prop_map(|(key, value, id)| Put {
        key,
        value,
        lease: PutLease::Attach(LeaseId(id)),
        prev_kv: id % 2 == 0,
    });
    let range = (keys(), any::<i64>()).prop_map(|(keys, limit)| Range {
        keys,
        limit,
        ..Range::default()
    });
    let delete = (keys(), any::<bool>()).prop_map(|(keys, prev_kv)| DeleteRange { keys, prev_kv });
    let mut op = prop_oneof![
        put.prop_map(Op::Put),
        range.prop_map(|range| Op::Range(Box::new(range))),
        delete.prop_map(Op::DeleteRange),
    ]
    .boxed();
    if depth > 1 {
        op = prop_oneof![op, txn(depth - 1).prop_map(Op::Txn)].boxed();
    }
    let compare = (keys(), bytes(8)).prop_map(|(keys, operand)| Compare {
        keys,
        target: CompareTarget::Value(operand),
        result: CompareResult::Less,
    });
    (vec(compare, 0..2), vec(op.clone(), 0..3), vec(op, 0..3))
        .prop_map(|(compare, success, failure)| Txn {
            compare,
            success,
            failure,
        })
        .boxed()
}

pub(super) fn call() -> impl Strategy<Value = EtcdCall> {
    let id = || any::<i64>().prop_map(LeaseId);
    prop_oneof![
        txn(DEPTH_MAX).prop_map(EtcdCall::Txn),
        (option::of(id()), any::<i64>()).prop_map(|(id, ttl_s)| EtcdCall::Grant { id, ttl_s }),
        id().prop_map(EtcdCall::Revoke),
    ]
}

pub(super) fn result() -> impl Strategy<Value = Result<EtcdResult, EtcdError>> {
    let kv = (key(), value(), any::<u64>()).prop_map(|(key, value, number)| KeyValue {
        key,
        value,
        create_revision: Revision(number / 2),
        mod_revision: Revision(number),
        version: number % 7,
        lease: None,
    });
    prop_oneof![
        option::of(kv).prop_map(|prev| Ok(EtcdResult::Txn(vec![OpResult::Put { prev }]))),
        any::<u64>().prop_map(|at| Err(EtcdError::Compacted(Revision(at)))),
    ]
}

pub(super) fn large_reply() -> impl Strategy<Value = LargeReply> {
    any::<(u64, u64, u32)>().prop_map(|(number, revision, length)| LargeReply {
        number,
        revision: Revision(revision),
        length,
    })
}
