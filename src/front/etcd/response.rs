//! Converts the board's results to etcd's messages.

use bytes::Bytes;

use roundel_base::call::Overview;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::strong::etcd::{Event, KeyValue, OpResult, etcd_key};
use roundel_base::strong::request::Revision;

use super::request::Shape;
use crate::wire::{self as wire, EventType, Response, ResponseHeader, value};

/// Returns the header of a response. The epoch stands for Raft's term, since it never falls.
pub(super) fn header(ring: ClusterId, member_id: u64, revision: Revision) -> ResponseHeader {
    ResponseHeader {
        cluster_id: leading_number(&ring.0),
        member_id,
        revision: revision.0.cast_signed(),
        raft_term: revision.epoch().into(),
    }
}

/// Returns the header of a response that does not involve the leader. It has no revision.
pub(super) fn ring_header(overview: &Overview) -> ResponseHeader {
    let ring = overview.cluster.as_ref();
    ResponseHeader {
        cluster_id: ring.map_or(0, |ring| leading_number(&ring.id.0)),
        member_id: member_id(overview.id),
        revision: 0,
        raft_term: overview.strong.epoch.into(),
    }
}

/// Returns the number by which etcd's clients know a board: the first 8 bytes of its id.
pub(super) fn member_id(board: Id) -> u64 {
    leading_number(board.as_bytes())
}

/// Returns the bytes of the etcd key for a strong key.
pub(super) fn key_bytes(key: &Key) -> Bytes {
    Bytes::copy_from_slice(etcd_key(key).unwrap_or_default().as_bytes())
}

/// Converts a change. As in etcd, a removal has only the key and the revision.
pub(super) fn event(event: Event) -> wire::Event {
    let (kind, kv) = match event.current {
        Some(current) => (EventType::Put, key_value(current)),
        None => {
            let removed = wire::KeyValue {
                key: key_bytes(&event.key),
                mod_revision: event.revision.0.cast_signed(),
                ..Default::default()
            };
            (EventType::Delete, removed)
        }
    };
    wire::Event {
        r#type: kind.into(),
        kv: Some(kv),
        prev_kv: event.prev.map(key_value),
    }
}

/// Builds the response to a step from the next results, which are in pre-order. Returns `None` if
/// they do not fit the shape.
///
/// As in etcd, the header of a step has only a revision: `before` until a step has changed a key,
/// and `after` from then on.
pub(super) fn step(
    shape: &Shape,
    results: &mut std::vec::IntoIter<OpResult>,
    before: &mut i64,
    after: i64,
) -> Option<Response> {
    let result = results.next()?;
    if is_change(&result) {
        *before = after;
    }
    let header = Some(ResponseHeader {
        revision: *before,
        ..Default::default()
    });
    Some(match (shape, result) {
        (Shape::Step, OpResult::Range { kvs, more, count }) => {
            Response::ResponseRange(wire::RangeResponse {
                header,
                kvs: key_values(kvs),
                more,
                count: count.cast_signed(),
            })
        }
        (Shape::Step, OpResult::DeleteRange { deleted, prev }) => {
            Response::ResponseDeleteRange(wire::DeleteRangeResponse {
                header,
                deleted: deleted.cast_signed(),
                prev_kvs: key_values(prev),
            })
        }
        (Shape::Put { prev_kv }, OpResult::Put { prev }) => {
            let prev_kv = prev.filter(|_| *prev_kv).map(key_value);
            Response::ResponsePut(wire::PutResponse { header, prev_kv })
        }
        (Shape::Txn { success, failure }, OpResult::Txn { succeeded }) => {
            let mut responses = Vec::new();
            for shape in if succeeded { success } else { failure } {
                let response = Some(step(shape, results, before, after)?);
                responses.push(wire::ResponseOp { response });
            }
            Response::ResponseTxn(wire::TxnResponse {
                header: Some(ResponseHeader::default()),
                succeeded,
                responses,
            })
        }
        _ => return None,
    })
}

/// Returns whether a step has changed a key.
pub(super) fn is_change(result: &OpResult) -> bool {
    matches!(
        result,
        OpResult::Put { .. } | OpResult::DeleteRange { deleted: 1.., .. }
    )
}

fn key_values(items: Vec<KeyValue>) -> Vec<wire::KeyValue> {
    items.into_iter().map(key_value).collect()
}

fn key_value(item: KeyValue) -> wire::KeyValue {
    wire::KeyValue {
        key: key_bytes(&item.key),
        create_revision: item.create_revision.0.cast_signed(),
        mod_revision: item.mod_revision.0.cast_signed(),
        version: item.version.cast_signed(),
        value: value::to_bytes(&item.value),
        lease: item.lease.map_or(0, |lease| lease.0),
    }
}

fn leading_number(id: &[u8]) -> u64 {
    id.first_chunk().copied().map_or(0, u64::from_be_bytes)
}
