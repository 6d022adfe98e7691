//! The service Lease: Grant, Revoke, KeepAlive, TimeToLive and Leases.

use roundel_base::access::Scope;
use roundel_base::strong::etcd::{EtcdCall, EtcdResult, LeaseId};

use super::error::RpcError;
use super::response::key_bytes;
use super::session::Session;
use crate::wire::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

impl Session {
    /// Implements LeaseGrant.
    pub(crate) async fn lease_grant(
        &self,
        request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, RpcError> {
        let grant = EtcdCall::Grant {
            id: (request.id != 0).then_some(LeaseId(request.id)),
            ttl_s: request.ttl,
        };
        let (header, EtcdResult::Granted { id, ttl_s }) = self.call(grant).await? else {
            return Err(RpcError::unexpected_reply());
        };
        Ok(LeaseGrantResponse {
            header: Some(header),
            id: id.0,
            ttl: ttl_s.into(),
            error: String::new(),
        })
    }

    /// Implements LeaseRevoke.
    pub(crate) async fn lease_revoke(
        &self,
        request: LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, RpcError> {
        let (header, _) = self.call(EtcdCall::Revoke(LeaseId(request.id))).await?;
        let header = Some(header);
        Ok(LeaseRevokeResponse { header })
    }

    /// Answers one message of a LeaseKeepAlive stream. A lease that has ended has the TTL 0.
    pub(crate) async fn lease_keep_alive(
        &self,
        request: LeaseKeepAliveRequest,
    ) -> Result<LeaseKeepAliveResponse, RpcError> {
        self.check_access(Scope::Write)?;
        let renewal = EtcdCall::KeepAlive(LeaseId(request.id));
        let (header, EtcdResult::KeptAlive(ttl_s)) = self.call(renewal).await? else {
            return Err(RpcError::unexpected_reply());
        };
        Ok(LeaseKeepAliveResponse {
            header: Some(header),
            id: request.id,
            ttl: ttl_s.map_or(0, i64::from),
        })
    }

    /// Implements LeaseTimeToLive. A lease that has ended has the TTL -1.
    pub(crate) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, RpcError> {
        let query = EtcdCall::TimeToLive {
            id: LeaseId(request.id),
            keys: request.keys,
        };
        let (header, EtcdResult::TimeToLive(status)) = self.call(query).await? else {
            return Err(RpcError::unexpected_reply());
        };
        let mut response = LeaseTimeToLiveResponse {
            header: Some(header),
            id: request.id,
            ttl: -1,
            ..Default::default()
        };
        if let Some(status) = status {
            response.ttl = status.remaining_s.into();
            response.granted_ttl = status.granted_s.into();
            response.keys = status
                .keys
                .iter()
                .map(|key| key_bytes(key).into())
                .collect();
        }
        Ok(response)
    }

    /// Implements LeaseLeases.
    pub(crate) async fn lease_leases(
        &self,
        _: LeaseLeasesRequest,
    ) -> Result<LeaseLeasesResponse, RpcError> {
        let (header, EtcdResult::Leases(ids)) = self.call(EtcdCall::Leases).await? else {
            return Err(RpcError::unexpected_reply());
        };
        Ok(LeaseLeasesResponse {
            header: Some(header),
            leases: ids.iter().map(|id| LeaseStatus { id: id.0 }).collect(),
        })
    }
}
