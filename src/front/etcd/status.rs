//! The calls that describe the ring: MemberList, Status and Alarm, and the health check.

use roundel_base::access::Scope;
use roundel_base::call::{Call, MemberView, Reply, StrongCall, StrongReply};
use roundel_base::health::Board;
use roundel_service::health;

use super::error::{NO_LEADER, RpcError};
use super::response::{member_id, ring_header};
use super::session::Session;
use crate::wire::{
    AlarmAction, AlarmRequest, AlarmResponse, Code, Member, MemberListRequest, MemberListResponse,
    StatusRequest, StatusResponse,
};

/// The release of etcd that a board reports. Clients choose their features by it, and Kubernetes
/// trusts the progress notifications of watches from this one on.
pub(crate) const ETCD_VERSION: &str = "3.5.13";

impl Session {
    /// Implements MemberList. Clients use the list as their endpoints, so it has every board,
    /// whether it votes or not.
    pub(crate) async fn member_list(
        &self,
        request: MemberListRequest,
    ) -> Result<MemberListResponse, RpcError> {
        if request.linearizable {
            self.check_health().await?;
        }
        let overview = self.overview().await?;
        let members = overview.members.iter();
        let members = members.filter_map(|board| member(board, self.scheme()));
        Ok(MemberListResponse {
            header: Some(ring_header(&overview)),
            members: members.collect(),
        })
    }

    /// Implements Status. It lists what stops strong keys. Without a quorum it answers at once.
    pub(crate) async fn status(&self, _: StatusRequest) -> Result<StatusResponse, RpcError> {
        let overview = self.overview().await?;
        // The client's overview has the problems only as descriptions.
        let own = self.service.overview().await;
        let mut status = StatusResponse {
            version: ETCD_VERSION.into(),
            errors: own
                .map(|it| health::unwritable_voters(&it))
                .unwrap_or_default(),
            ..Default::default()
        };
        let header = if let Some(problem) = overview.strong.problem(Board::unnamed) {
            status.errors = vec![
                NO_LEADER.into(),
                health::describe(&problem, &Board::own(&overview)),
            ];
            ring_header(&overview)
        } else {
            let header = match self.current_header().await {
                Err(_) if !status.errors.is_empty() => {
                    let header = Some(ring_header(&overview));
                    return Ok(StatusResponse { header, ..status });
                }
                header => header?,
            };
            let state = self.execute(Call::Strong(StrongCall::State)).await?;
            let Reply::Strong(StrongReply::State(state)) = state else {
                return Err(RpcError::unexpected_reply());
            };
            status.leader = state.voters.leader.map_or(0, member_id);
            status.db_size = state.bytes.cast_signed();
            header
        };
        status.db_size_in_use = status.db_size;
        status.raft_term = header.raft_term;
        status.raft_index = header.revision.cast_unsigned();
        status.raft_applied_index = status.raft_index;
        status.header = Some(header);
        Ok(status)
    }

    /// Implements Alarm. A ring has no alarms: writes succeed again as soon as there is room.
    pub(crate) async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, RpcError> {
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => {}
            Ok(AlarmAction::Deactivate) => self.check_access(Scope::Write)?,
            Ok(AlarmAction::Activate) | Err(_) => {
                let message =
                    "a ring has no alarms to raise; see `roundel status` for its problems";
                return Err(RpcError::new(Code::Unimplemented, message));
            }
        }
        Ok(AlarmResponse {
            header: Some(ring_header(&*self.overview().await?)),
            alarms: Vec::new(),
        })
    }

    /// Checks that a linearizable read succeeds.
    pub(crate) async fn check_health(&self) -> Result<(), RpcError> {
        self.current_header().await.map(drop)
    }
}

fn member(board: &MemberView, scheme: &str) -> Option<Member> {
    let endpoint = board.endpoint?;
    let urls = vec![format!("{scheme}://{endpoint}")];
    let name = board.name.as_ref();
    Some(Member {
        id: member_id(board.id),
        name: name.map_or_else(|| board.id.short(), ToString::to_string),
        peer_urls: urls.clone(),
        client_urls: urls,
        is_learner: false,
    })
}
