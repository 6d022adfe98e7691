//! Reads of etcd's API at the leader: ranges, leases and events.

use std::time::Duration;

use roundel_base::strong::bounds::WATCH_WAIT_S;
use roundel_base::strong::etcd::{EtcdCall, EtcdError, EtcdResult};
use roundel_base::strong::request::{Answer, Revision};
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use super::{Delivery, Leader, LeaderContext};
use crate::board::strong::request::{PendingRequest, RequestId};
use crate::consensus::state::State;

/// The longest time for which a watch waits for an event.
const EVENT_WAIT_MAX: Duration = Duration::from_secs(*WATCH_WAIT_S.end());

impl Leader {
    /// Returns the reply to a request that needs no confirmation of the leadership: a chunk of an
    /// earlier reply, or events that are already committed.
    pub(super) fn unconfirmed_reply(
        &mut self,
        lx: &LeaderContext,
        pending: &PendingRequest,
    ) -> Option<ClientReply> {
        let state = &lx.voter.state;
        match &pending.request.wish {
            &ClientOp::Chunk { reply, offset } => {
                let board = pending.request.board;
                Some(self.large_replies.chunk(lx.now(), board, reply, offset))
            }
            ClientOp::Etcd(EtcdCall::Events(query)) => {
                let page = state.events(query).ok();
                let result = EtcdResult::Events(page.filter(|page| !page.events.is_empty())?);
                self.large_replies
                    .start(lx.now(), pending.id(), state.revision(), result)
            }
            _ => None,
        }
    }

    /// Serves a read for which the leadership is confirmed, or a watch that has a result.
    pub(super) fn serve_etcd_read(&mut self, lx: &LeaderContext, pending: PendingRequest) {
        let (now, state) = (lx.now(), &lx.voter.state);
        let ClientOp::Etcd(call) = &pending.request.wish else {
            return;
        };
        let result = match call {
            EtcdCall::KeepAlive(_) => return self.renew(lx, pending),
            EtcdCall::Txn(txn) if !txn.is_write() => state.read_txn(txn),
            EtcdCall::Leases => Ok(EtcdResult::Leases(state.lease_ids())),
            EtcdCall::TimeToLive { id, keys } => {
                let status = state.find_lease(*id).map_or(Ok(None), |lease| {
                    let remaining_s = self.leases.remaining(now, &lease).as_secs() as u32;
                    state.lease_status(lease, remaining_s, *keys)
                });
                status.map(EtcdResult::TimeToLive)
            }
            EtcdCall::Events(query) => match state.events(query) {
                Ok(page) if page.events.is_empty() && !query.wait.is_zero() => {
                    let deadline = now + query.wait.min(EVENT_WAIT_MAX);
                    return self.reads.watch(pending, deadline);
                }
                result => result.map(EtcdResult::Events),
            },
            // No board sends a write as a read.
            EtcdCall::Txn(_) | EtcdCall::Grant { .. } | EtcdCall::Revoke(_) => return,
        };
        self.reply_to_read(lx, pending, result);
    }

    /// Answers the watches of etcd's API whose keys have changed.
    pub(super) fn trigger_event_watches(&mut self, lx: &LeaderContext) {
        for pending in self.reads.take_ready_event_watches(&lx.voter.state) {
            self.serve_etcd_read(lx, pending);
        }
    }

    /// Repeats the reads that were waiting for room for a large reply.
    pub(super) fn resume_large_reads(&mut self, lx: &LeaderContext) {
        while let Some(pending) = self.large_replies.next_waiting() {
            self.serve_etcd_read(lx, pending);
        }
    }

    fn reply_to_read(
        &mut self,
        lx: &LeaderContext,
        pending: PendingRequest,
        result: Result<EtcdResult, EtcdError>,
    ) {
        let (now, revision) = (lx.now(), lx.voter.state.revision());
        let reply = match result {
            Ok(result) => self
                .large_replies
                .start(now, pending.id(), revision, result),
            Err(error) => Some(ClientReply::Etcd(revision, Err(error))),
        };
        match reply {
            Some(reply) => self.reply(Delivery::of(&pending), reply),
            None => self.large_replies.wait(pending),
        }
    }
}

/// Returns whether the entry at `revision` was the first application of a call of etcd's API.
pub(super) fn is_applied_call(state: &State, id: RequestId, revision: Revision) -> bool {
    matches!(state.answer(id.board, id.number), Some(Answer::Etcd(at, _)) if *at == revision)
}
