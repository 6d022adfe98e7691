//! etcd's v3 API: its messages, gRPC's framing, and the JSON form that the gateway uses.
//!
//! Messages and fields have etcd's names, in Rust's spelling. As usual with prost, a field that
//! holds an enumeration is an `i32`, because a sender may use values that the receiver does not
//! know.
//!
//! A request passes [`FrameDecoder`] and then [`decode`]. The gateway first translates its body
//! with [`frames_from_json`]. A response is encoded as a [`Framed`], which has both forms.
//!
//! Sources: `rpc.proto` and `kv.proto` of etcd 3.5, "gRPC over HTTP2", and the JSON mapping of
//! proto3.

mod cluster;
mod error;
mod frame;
mod health;
mod json;
mod kv;
mod lease;
mod metadata;
mod method;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;
mod watch;

pub use cluster::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthenticateRequest,
    AuthenticateResponse, Member, MemberListRequest, MemberListResponse, StatusRequest,
    StatusResponse,
};
pub use error::{DEPTH_MAX, DecodeError, JSON_BYTES_MAX, MESSAGE_BYTES_MAX, PARTS_MAX};
pub use frame::{FrameDecoder, Framed};
pub use health::{HealthCheckRequest, HealthCheckResponse, ServingStatus};
pub use json::frames_from_json;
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
pub use metadata::{encode_status_message, is_grpc_content_type, parse_timeout};
pub use method::{Method, Unary, below_gateway, grpc_path_of};
pub use protobuf::decode;
pub use roundel_wire::etcd_value as value;
pub use roundel_wire::grpc::Code;
pub use schema::{Message, Schema};
pub use watch::{
    Event, EventType, FilterType, RequestUnion, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
