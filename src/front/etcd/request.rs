//! Converts the requests of the service KV to the board's transactions.
//!
//! Keys and values are copied. A decoded field shares the buffer of its whole message, and that
//! buffer is not charged while the call waits.

use bytes::Bytes;

use roundel_base::strong::etcd::{
    Compare, CompareResult, CompareTarget, DEPTH_MAX, DeleteRange, EtcdError, KEY_BYTES_MAX,
    KeyRange, LeaseId, Op, Put, PutLease, Range, SortTarget, Txn, strong_key,
};

use super::error::{KEY_NOT_FOUND, RpcError};
use crate::wire::{self as wire, Code, Request, TargetUnion, value};

/// The parts of a transaction that are needed to build its response from the flat list of results.
pub(super) enum Shape {
    /// A range or a delete.
    Step,
    /// A put, and whether the client wants the key's previous state.
    Put { prev_kv: bool },
    /// A transaction with its two branches.
    Txn {
        success: Vec<Shape>,
        failure: Vec<Shape>,
    },
}

/// Converts a request to a transaction. Any other request than Txn becomes its only step.
///
/// With `has_triggers`, a put that keeps its value also reads it, for the triggers.
pub(super) fn transaction(request: Request, has_triggers: bool) -> Result<(Txn, Shape), RpcError> {
    Ok(match step(request, has_triggers, 0)? {
        (Op::Txn(txn), shape) => (txn, shape),
        (op, shape) => {
            let (success, failure) = (vec![shape], Vec::new());
            (Txn::of(op), Shape::Txn { success, failure })
        }
    })
}

fn step(request: Request, has_triggers: bool, depth: usize) -> Result<(Op, Shape), RpcError> {
    Ok(match request {
        Request::RequestRange(request) => (Op::Range(Box::new(range(&request)?)), Shape::Step),
        Request::RequestPut(request) => {
            let prev_kv = request.prev_kv;
            (
                Op::Put(put(&request, has_triggers)?),
                Shape::Put { prev_kv },
            )
        }
        Request::RequestDeleteRange(request) => {
            let delete = DeleteRange {
                keys: named_range(&request.key, &request.range_end)?,
                prev_kv: request.prev_kv,
            };
            (Op::DeleteRange(delete), Shape::Step)
        }
        Request::RequestTxn(_) if depth >= DEPTH_MAX => return Err(EtcdError::TooDeep.into()),
        Request::RequestTxn(request) => {
            let compare = request.compare.iter().map(compare);
            let compare = compare.collect::<Result<_, _>>()?;
            let (success, success_shape) = branch(request.success, has_triggers, depth + 1)?;
            let (failure, failure_shape) = branch(request.failure, has_triggers, depth + 1)?;
            let txn = Txn {
                compare,
                success,
                failure,
            };
            let (success, failure) = (success_shape, failure_shape);
            (Op::Txn(txn), Shape::Txn { success, failure })
        }
    })
}

fn branch(
    requests: Vec<wire::RequestOp>,
    has_triggers: bool,
    depth: usize,
) -> Result<(Vec<Op>, Vec<Shape>), RpcError> {
    let (mut ops, mut shapes) = (Vec::new(), Vec::new());
    for wire::RequestOp { request } in requests {
        let reason = "a step of the transaction is empty; give it a range, put, delete or txn";
        let request = request.ok_or_else(|| invalid(KEY_NOT_FOUND, reason))?;
        let (op, shape) = step(request, has_triggers, depth)?;
        ops.push(op);
        shapes.push(shape);
    }
    Ok((ops, shapes))
}

fn range(request: &wire::RangeRequest) -> Result<Range, RpcError> {
    let unknown = |_| {
        let reason = "sort_order or sort_target is unknown; use a value of etcd 3.5";
        invalid("etcdserver: invalid sort option", reason)
    };
    let order = wire::SortOrder::try_from(request.sort_order).map_err(unknown)?;
    let sort_target = match wire::SortTarget::try_from(request.sort_target).map_err(unknown)? {
        wire::SortTarget::Key => SortTarget::Key,
        wire::SortTarget::Version => SortTarget::Version,
        wire::SortTarget::Create => SortTarget::Create,
        wire::SortTarget::Mod => SortTarget::Mod,
        wire::SortTarget::Value => SortTarget::Value,
    };
    Ok(Range {
        keys: named_range(&request.key, &request.range_end)?,
        revision: request.revision,
        limit: request.limit,
        sort_target,
        is_descending: order == wire::SortOrder::Descend,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    })
}

fn put(request: &wire::PutRequest, has_triggers: bool) -> Result<Put, RpcError> {
    let key = strong_key(&request.key)?;
    let value = match (request.ignore_value, request.value.is_empty()) {
        (false, _) => Some(value::from_bytes(Bytes::copy_from_slice(&request.value))),
        (true, true) => None,
        (true, false) => {
            let reason = "the put has both a value and ignore_value; leave one out";
            return Err(invalid("etcdserver: value is provided", reason));
        }
    };
    let lease = match (request.ignore_lease, request.lease) {
        (false, 0) => PutLease::None,
        (false, id) => PutLease::Attach(LeaseId(id)),
        (true, 0) => PutLease::Keep,
        (true, _) => {
            let reason = "the put has both a lease and ignore_lease; leave one out";
            return Err(invalid("etcdserver: lease is provided", reason));
        }
    };
    Ok(Put {
        key,
        value,
        lease,
        prev_kv: request.prev_kv || (request.ignore_value && has_triggers),
    })
}

fn compare(request: &wire::Compare) -> Result<Compare, RpcError> {
    use wire::CompareTarget as Field;
    let unknown = |_| {
        let message = "a comparison has an unknown result or target; use a value of etcd 3.5";
        RpcError::new(Code::InvalidArgument, message)
    };
    let field = Field::try_from(request.target).map_err(unknown)?;
    // As in etcd, an operand that is missing or belongs to another field counts as zero or empty.
    let number = match (field, &request.target_union) {
        (Field::Version, Some(TargetUnion::Version(number)))
        | (Field::Create, Some(TargetUnion::CreateRevision(number)))
        | (Field::Mod, Some(TargetUnion::ModRevision(number)))
        | (Field::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    };
    let target = match (field, &request.target_union) {
        (Field::Version, _) => CompareTarget::Version(number),
        (Field::Create, _) => CompareTarget::Create(number),
        (Field::Mod, _) => CompareTarget::Mod(number),
        (Field::Lease, _) => CompareTarget::Lease(number),
        (Field::Value, Some(TargetUnion::Value(value))) => {
            CompareTarget::Value(Bytes::copy_from_slice(value))
        }
        (Field::Value, _) => CompareTarget::Value(Bytes::new()),
    };
    let result = match wire::CompareResult::try_from(request.result).map_err(unknown)? {
        wire::CompareResult::Equal => CompareResult::Equal,
        wire::CompareResult::Greater => CompareResult::Greater,
        wire::CompareResult::Less => CompareResult::Less,
        wire::CompareResult::NotEqual => CompareResult::NotEqual,
    };
    Ok(Compare {
        keys: named_range(&request.key, &request.range_end)?,
        target,
        result,
    })
}

/// Refuses an empty key here, so that the first fault of a request is reported, as in etcd.
fn named_range(key: &[u8], range_end: &[u8]) -> Result<KeyRange, EtcdError> {
    match key.is_empty() {
        true => Err(EtcdError::EmptyKey),
        false => Ok(key_range(key, range_end)),
    }
}

/// Copies the bounds of a range. One byte more than the longest key decides every comparison with
/// a key, so the rest is left out.
pub(super) fn key_range(key: &[u8], range_end: &[u8]) -> KeyRange {
    let bound = |bytes: &[u8]| Bytes::copy_from_slice(&bytes[..bytes.len().min(KEY_BYTES_MAX + 1)]);
    KeyRange {
        key: bound(key),
        range_end: bound(range_end),
    }
}

fn invalid(text: &'static str, reason: &str) -> RpcError {
    RpcError::standard(Code::InvalidArgument, text, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn_of(request: Request) -> Request {
        let request = Some(request);
        Request::RequestTxn(wire::TxnRequest {
            success: vec![wire::RequestOp { request }],
            ..Default::default()
        })
    }

    fn message_for(request: Request) -> String {
        let error = transaction(request, false).err().unwrap();
        assert_eq!(error.code, Code::InvalidArgument);
        error.message.into()
    }

    #[test]
    fn contradictory_requests_get_the_texts_of_etcd() {
        let put = |value: &'static str, lease| {
            Request::RequestPut(wire::PutRequest {
                key: "a".into(),
                value: value.into(),
                lease,
                ignore_value: true,
                ignore_lease: true,
                prev_kv: false,
            })
        };
        assert_eq!(message_for(put("1", 0)), "etcdserver: value is provided");
        assert_eq!(message_for(put("", 7)), "etcdserver: lease is provided");
        let sorted = Request::RequestRange(wire::RangeRequest {
            sort_target: 9,
            ..Default::default()
        });
        assert_eq!(message_for(sorted), "etcdserver: invalid sort option");
        let empty_step = Request::RequestTxn(wire::TxnRequest {
            failure: vec![wire::RequestOp::default()],
            ..Default::default()
        });
        assert_eq!(message_for(empty_step), KEY_NOT_FOUND);
    }

    #[test]
    fn nesting_is_refused_beyond_the_limit() {
        let range = Request::RequestRange(wire::RangeRequest {
            key: "a".into(),
            ..Default::default()
        });
        let deepest = (0..DEPTH_MAX).fold(range, |inner, _| txn_of(inner));
        assert!(transaction(deepest.clone(), false).is_ok());
        assert_eq!(message_for(txn_of(deepest)), EtcdError::TooDeep.to_string());
    }

    #[test]
    fn a_shortened_bound_selects_the_same_keys() {
        let longest = strong_key(&[b'k'; KEY_BYTES_MAX]).unwrap();
        let bound = [b'k'; 5_000];
        assert!(key_range(b"a", &bound).contains(&longest));
        assert!(!key_range(&bound, b"").contains(&longest));
        assert!(!key_range(&bound, b"z").contains(&longest));
    }
}
