//! The calls that a board serves, and their paths in gRPC and in the gateway.

use super::schema::{Message, Schema};
use super::{cluster, kv, lease, watch};

/// A call of etcd's API that a board serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// One request and one response.
    Unary(Unary),
    /// `Watch.Watch`: a stream in each direction.
    Watch,
    /// `Lease.LeaseKeepAlive`: a stream of requests, and one response for each.
    LeaseKeepAlive,
}

/// A call with one request and one response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unary {
    /// `KV.Range`.
    Range,
    /// `KV.Put`.
    Put,
    /// `KV.DeleteRange`.
    DeleteRange,
    /// `KV.Txn`.
    Txn,
    /// `KV.Compact`.
    Compact,
    /// `Lease.LeaseGrant`.
    LeaseGrant,
    /// `Lease.LeaseRevoke`.
    LeaseRevoke,
    /// `Lease.LeaseTimeToLive`.
    LeaseTimeToLive,
    /// `Lease.LeaseLeases`.
    LeaseLeases,
    /// `Cluster.MemberList`.
    MemberList,
    /// `Maintenance.Status`.
    Status,
    /// `Maintenance.Alarm`.
    Alarm,
    /// `Auth.Authenticate`.
    Authenticate,
}

/// The gateway's paths below `/v3/`, and the gRPC paths of the same calls. A path that ends with a
/// slash stands for all calls below it that no earlier row names.
#[rustfmt::skip]
const GATEWAY_PATHS: &[(&str, &str)] = &[
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("watch", "/etcdserverpb.Watch/Watch"),
    ("lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    ("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    ("cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/status", "/etcdserverpb.Maintenance/Status"),
    ("maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    ("maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    ("maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    ("auth/", "/etcdserverpb.Auth/"),
    ("lock/", "/v3lockpb.Lock/"),
    ("election/", "/v3electionpb.Election/"),
];

impl Method {
    /// Returns the call at a gRPC path such as `/etcdserverpb.KV/Put`, if it is served.
    #[must_use]
    pub fn at(grpc_path: &str) -> Option<Self> {
        let unary = match grpc_path.strip_prefix("/etcdserverpb.")? {
            "KV/Range" => Unary::Range,
            "KV/Put" => Unary::Put,
            "KV/DeleteRange" => Unary::DeleteRange,
            "KV/Txn" => Unary::Txn,
            "KV/Compact" => Unary::Compact,
            "Watch/Watch" => return Some(Method::Watch),
            "Lease/LeaseKeepAlive" => return Some(Method::LeaseKeepAlive),
            "Lease/LeaseGrant" => Unary::LeaseGrant,
            "Lease/LeaseRevoke" => Unary::LeaseRevoke,
            "Lease/LeaseTimeToLive" => Unary::LeaseTimeToLive,
            "Lease/LeaseLeases" => Unary::LeaseLeases,
            "Cluster/MemberList" => Unary::MemberList,
            "Maintenance/Status" => Unary::Status,
            "Maintenance/Alarm" => Unary::Alarm,
            "Auth/Authenticate" => Unary::Authenticate,
            _ => return None,
        };
        Some(Method::Unary(unary))
    }

    /// Returns the description of the messages that a client sends.
    #[must_use]
    pub fn request_schema(self) -> &'static Schema {
        match self {
            Self::Watch => watch::WatchRequest::schema(),
            Self::LeaseKeepAlive => lease::LeaseKeepAliveRequest::schema(),
            Self::Unary(Unary::Range) => kv::RangeRequest::schema(),
            Self::Unary(Unary::Put) => kv::PutRequest::schema(),
            Self::Unary(Unary::DeleteRange) => kv::DeleteRangeRequest::schema(),
            Self::Unary(Unary::Txn) => kv::TxnRequest::schema(),
            Self::Unary(Unary::Compact) => kv::CompactionRequest::schema(),
            Self::Unary(Unary::LeaseGrant) => lease::LeaseGrantRequest::schema(),
            Self::Unary(Unary::LeaseRevoke) => lease::LeaseRevokeRequest::schema(),
            Self::Unary(Unary::LeaseTimeToLive) => lease::LeaseTimeToLiveRequest::schema(),
            Self::Unary(Unary::LeaseLeases) => lease::LeaseLeasesRequest::schema(),
            Self::Unary(Unary::MemberList) => cluster::MemberListRequest::schema(),
            Self::Unary(Unary::Status) => cluster::StatusRequest::schema(),
            Self::Unary(Unary::Alarm) => cluster::AlarmRequest::schema(),
            Self::Unary(Unary::Authenticate) => cluster::AuthenticateRequest::schema(),
        }
    }
}

/// Returns the part of a gateway's path after its version, which older clients call `v3beta`.
#[must_use]
pub fn below_gateway(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/").or(path.strip_prefix("/v3beta/"))
}

/// Translates a path of the gateway to gRPC's, also for calls that are not served. For users,
/// roles, locks and elections the result names only the service.
#[must_use]
pub fn grpc_path_of(gateway_path: &str) -> Option<&'static str> {
    let path = below_gateway(gateway_path)?;
    let matches = |known: &str| path == known || known.ends_with('/') && path.starts_with(known);
    let row = GATEWAY_PATHS.iter().find(|(known, _)| matches(known));
    row.map(|(_, grpc_path)| *grpc_path)
}
