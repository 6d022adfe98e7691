//! etcd's v3 API: its messages, gRPC's framing, and the JSON form that the gateway uses.
//!
//! Messages and fields have etcd's names, in Rust's spelling. As usual with prost, a field that
//! holds an enumeration is an `i32`, because a sender may use values that the receiver does not
//! know.
//!
//! Sources: `rpc.proto` and `kv.proto` of etcd 3.5, "gRPC over HTTP2", and the JSON mapping of
//! proto3.

mod cluster;
mod code;
mod kv;
mod lease;
#[allow(dead_code)]
mod schema;
pub mod value;
mod watch;

pub use cluster::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthenticateRequest,
    AuthenticateResponse, Member, MemberListRequest, MemberListResponse, StatusRequest,
    StatusResponse,
};
pub use code::Code;
pub use kv::{
    CompactionRequest, CompactionResponse, Compare, CompareResult, CompareTarget,
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Request, RequestOp, Response, ResponseHeader, ResponseOp, SortOrder, SortTarget,
    TargetUnion, TxnRequest, TxnResponse,
};
pub use lease::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
pub use schema::{Message, Schema};
pub use watch::{
    Event, EventType, FilterType, RequestUnion, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
