//! The messages of the service `etcdserverpb.Lease`.

use super::kv::ResponseHeader;
use super::schema::{Container, Field, Kind, Message, Schema, kind, messages};

messages! {
    /// Creates a lease without keys.
    LeaseGrantRequest {
        /// The requested lifetime in seconds.
        1 ttl "TTL": i64 = int64,
        /// The id that the lease shall have, or 0 to let the server choose.
        2 id "ID": i64 = int64,
    }

    /// The answer to a [`LeaseGrantRequest`].
    LeaseGrantResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
        /// The id of the new lease.
        2 id "ID": i64 = int64,
        /// The granted lifetime in seconds.
        3 ttl "TTL": i64 = int64,
        /// Always empty: errors are reported in the call's status.
        4 error: String = string,
    }

    /// Ends a lease and deletes its keys.
    LeaseRevokeRequest {
        /// The lease's id.
        1 id "ID": i64 = int64,
    }

    /// The answer to a [`LeaseRevokeRequest`].
    LeaseRevokeResponse {
        /// Names the revision after the deletions.
        1 header: Option<ResponseHeader> = message,
    }

    /// Renews a lease for its full lifetime.
    LeaseKeepAliveRequest {
        /// The lease's id.
        1 id "ID": i64 = int64,
    }

    /// The answer to a [`LeaseKeepAliveRequest`].
    LeaseKeepAliveResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
        /// The id from the request.
        2 id "ID": i64 = int64,
        /// The remaining seconds, or 0 if there is no such lease.
        3 ttl "TTL": i64 = int64,
    }

    /// Reads the state of a lease.
    LeaseTimeToLiveRequest {
        /// The lease's id.
        1 id "ID": i64 = int64,
        /// Requests the attached keys.
        2 keys: bool = bool,
    }

    /// The answer to a [`LeaseTimeToLiveRequest`].
    LeaseTimeToLiveResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
        /// The id from the request.
        2 id "ID": i64 = int64,
        /// The remaining seconds, or -1 if there is no such lease.
        3 ttl "TTL": i64 = int64,
        /// The full lifetime in seconds.
        4 granted_ttl "grantedTTL": i64 = int64,
        /// The attached keys, if they were requested.
        5 keys: Vec<Vec<u8>> = bytes repeated,
    }

    /// Lists the leases.
    LeaseLeasesRequest {}

    /// One entry of a [`LeaseLeasesResponse`].
    LeaseStatus {
        /// The lease's id.
        1 id "ID": i64 = int64,
    }

    /// The answer to a [`LeaseLeasesRequest`].
    LeaseLeasesResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
        /// In no specified order.
        2 leases: Vec<LeaseStatus> = message repeated,
    }
}
