//! The messages of the service `etcdserverpb.KV`, and of the package `mvccpb`.

use bytes::Bytes;

use super::schema::{Container, Field, Kind, Message, Schema};
use super::schema::{enumerations, kind, messages, oneofs};

messages! {
    /// The first field of every response.
    ResponseHeader {
        /// Identifies the ring.
        1 cluster_id: u64 = uint64,
        /// Identifies the board that answers.
        2 member_id: u64 = uint64,
        /// The store's revision when the request was applied.
        3 revision: i64 = int64,
        /// A number that never decreases.
        4 raft_term: u64 = uint64,
    }

    /// A key with its value and revisions.
    KeyValue {
        /// Never empty.
        1 key: Bytes = bytes,
        /// The revision that created the key.
        2 create_revision: i64 = int64,
        /// The revision that last changed the key.
        3 mod_revision: i64 = int64,
        /// The number of puts since the key was created, counting the first.
        4 version: i64 = int64,
        /// Empty if only keys were requested.
        5 value: Bytes = bytes,
        /// The id of the key's lease, or 0.
        6 lease: i64 = int64,
    }

    /// Reads one key or a range of keys.
    RangeRequest {
        /// The first key of the range.
        1 key: Bytes = bytes,
        /// The exclusive end. Empty selects `key` alone, and one zero byte all keys from `key` on.
        2 range_end: Bytes = bytes,
        /// The maximum number of keys to return, or 0 for all.
        3 limit: i64 = int64,
        /// The revision to read at, or at most 0 for the newest.
        4 revision: i64 = int64,
        /// A [`SortOrder`].
        5 sort_order: i32 = enumeration(SortOrder),
        /// A [`SortTarget`].
        6 sort_target: i32 = enumeration(SortTarget),
        /// Whether a stale answer is acceptable.
        7 serializable: bool = bool,
        /// Omits the values.
        8 keys_only: bool = bool,
        /// Omits the keys and the values.
        9 count_only: bool = bool,
        /// Omits keys that last changed before this revision, unless it is 0.
        10 min_mod_revision: i64 = int64,
        /// Omits keys that last changed after this revision, unless it is 0.
        11 max_mod_revision: i64 = int64,
        /// Omits keys that were created before this revision, unless it is 0.
        12 min_create_revision: i64 = int64,
        /// Omits keys that were created after this revision, unless it is 0.
        13 max_create_revision: i64 = int64,
    }

    /// The answer to a [`RangeRequest`].
    RangeResponse {
        /// Names the store's current revision, also after a read at an older one.
        1 header: Option<ResponseHeader> = message,
        /// The selected keys, in the requested order.
        2 kvs: Vec<KeyValue> = message repeated,
        /// Whether `limit` cut the list short.
        3 more: bool = bool,
        /// The number of keys in the range, before the limit and the filters.
        4 count: i64 = int64,
    }

    /// Writes one key.
    PutRequest {
        /// Must not be empty.
        1 key: Bytes = bytes,
        /// May be empty.
        2 value: Bytes = bytes,
        /// The id of the lease to attach the key to, or 0.
        3 lease: i64 = int64,
        /// Requests the key's previous state.
        4 prev_kv: bool = bool,
        /// Keeps the current value. The key must exist.
        5 ignore_value: bool = bool,
        /// Keeps the current lease. The key must exist.
        6 ignore_lease: bool = bool,
    }

    /// The answer to a [`PutRequest`].
    PutResponse {
        /// Names the revision of the put.
        1 header: Option<ResponseHeader> = message,
        /// The previous state, if it was requested and the key existed.
        2 prev_kv: Option<KeyValue> = message,
    }

    /// Deletes one key or a range of keys.
    DeleteRangeRequest {
        /// The first key of the range.
        1 key: Bytes = bytes,
        /// As in [`RangeRequest`].
        2 range_end: Bytes = bytes,
        /// Requests the deleted keys with their values.
        3 prev_kv: bool = bool,
    }

    /// The answer to a [`DeleteRangeRequest`].
    DeleteRangeResponse {
        /// Names the revision of the deletion, or the current one if nothing was deleted.
        1 header: Option<ResponseHeader> = message,
        /// The number of deleted keys.
        2 deleted: i64 = int64,
        /// The deleted keys, if they were requested.
        3 prev_kvs: Vec<KeyValue> = message repeated,
    }

    /// One operation of a transaction.
    RequestOp {} + oneof request: Request = "1, 2, 3, 4"

    /// The result of one operation of a transaction.
    ResponseOp {} + oneof response: Response = "1, 2, 3, 4"

    /// A condition of a transaction, which must hold for every key of a range.
    Compare {
        /// A [`CompareResult`].
        1 result: i32 = enumeration(CompareResult),
        /// A [`CompareTarget`].
        2 target: i32 = enumeration(CompareTarget),
        /// The first key of the range.
        3 key: Bytes = bytes,
        /// As in [`RangeRequest`].
        64 range_end: Bytes = bytes,
    } + oneof target_union: TargetUnion = "4, 5, 6, 7, 8"

    /// Evaluates conditions and runs one of two lists of operations, atomically.
    TxnRequest {
        /// The conditions.
        1 compare: Vec<Compare> = message repeated,
        /// Runs if all conditions hold.
        2 success: Vec<RequestOp> = message repeated,
        /// Runs otherwise.
        3 failure: Vec<RequestOp> = message repeated,
    }

    /// The answer to a [`TxnRequest`].
    TxnResponse {
        /// Names the one revision of all the transaction's writes.
        1 header: Option<ResponseHeader> = message,
        /// Whether all conditions held.
        2 succeeded: bool = bool,
        /// One result for each operation that ran.
        3 responses: Vec<ResponseOp> = message repeated,
    }

    /// Allows the store to discard history.
    CompactionRequest {
        /// The oldest revision that is still needed.
        1 revision: i64 = int64,
        /// Requests an answer only after the space is freed.
        2 physical: bool = bool,
    }

    /// The answer to a [`CompactionRequest`].
    CompactionResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
    }
}

oneofs! {
    /// The content of a [`RequestOp`].
    Request {
        /// A read.
        1 "request_range" RequestRange(RangeRequest) = message,
        /// A write.
        2 "request_put" RequestPut(PutRequest) = message,
        /// A deletion.
        3 "request_delete_range" RequestDeleteRange(DeleteRangeRequest) = message,
        /// A nested transaction.
        4 "request_txn" RequestTxn(TxnRequest) = message,
    }

    /// The content of a [`ResponseOp`].
    Response {
        /// The result of a read.
        1 "response_range" ResponseRange(RangeResponse) = message,
        /// The result of a write.
        2 "response_put" ResponsePut(PutResponse) = message,
        /// The result of a deletion.
        3 "response_delete_range" ResponseDeleteRange(DeleteRangeResponse) = message,
        /// The result of a nested transaction.
        4 "response_txn" ResponseTxn(TxnResponse) = message,
    }

    /// The right-hand side of a [`Compare`].
    TargetUnion {
        /// For [`CompareTarget::Version`].
        4 "version" Version(i64) = int64,
        /// For [`CompareTarget::Create`].
        5 "create_revision" CreateRevision(i64) = int64,
        /// For [`CompareTarget::Mod`].
        6 "mod_revision" ModRevision(i64) = int64,
        /// For [`CompareTarget::Value`].
        7 "value" Value(Bytes) = bytes,
        /// For [`CompareTarget::Lease`].
        8 "lease" Lease(i64) = int64,
    }
}

enumerations! {
    /// The direction in which a range is sorted.
    SortOrder {
        /// Unspecified, which means ascending.
        0 "NONE" None,
        /// Smallest first.
        1 "ASCEND" Ascend,
        /// Largest first.
        2 "DESCEND" Descend,
    }

    /// The field of [`KeyValue`] by which a range is sorted.
    SortTarget {
        /// `key`.
        0 "KEY" Key,
        /// `version`.
        1 "VERSION" Version,
        /// `create_revision`.
        2 "CREATE" Create,
        /// `mod_revision`.
        3 "MOD" Mod,
        /// `value`.
        4 "VALUE" Value,
    }

    /// The operator of a [`Compare`]. The stored key is its left-hand side.
    CompareResult {
        /// `==`.
        0 "EQUAL" Equal,
        /// `>`.
        1 "GREATER" Greater,
        /// `<`.
        2 "LESS" Less,
        /// `!=`.
        3 "NOT_EQUAL" NotEqual,
    }

    /// The field of [`KeyValue`] that a [`Compare`] reads.
    CompareTarget {
        /// `version`.
        0 "VERSION" Version,
        /// `create_revision`.
        1 "CREATE" Create,
        /// `mod_revision`.
        2 "MOD" Mod,
        /// `value`.
        3 "VALUE" Value,
        /// `lease`.
        4 "LEASE" Lease,
    }
}
