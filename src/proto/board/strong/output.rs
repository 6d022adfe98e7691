//! Runs the client, the leader and the forwarder, and carries out their outputs.
//!
//! Outputs are carried out in order, directly after the step that produced them.

use roundel_base::call::{CallError, Reply};
use roundel_base::id::Id;
use roundel_base::strong::request::Request;
use roundel_wire::peer::strong::Body;

use super::Strong;
use super::client::{self, Client, Recipient, ReplyKind, Submission};
use super::forward;
use super::leader::{self, Leader, LeaderContext};
use super::request::PendingRequest;
use super::status::timeout_error;
use crate::board::context::{Context, Notice};

/// The client.
impl Strong {
    /// Runs one step of the client, which is given the voters that it can send to.
    pub(super) fn with_client<T>(
        &mut self,
        cx: &mut Context,
        step: impl FnOnce(&mut Client, &Context, &[Id]) -> T,
    ) -> T {
        let targets = self.request_targets(cx);
        let result = step(&mut self.client, cx, &targets);
        while let Some(output) = self.client.poll_output() {
            self.handle_client_output(cx, output);
        }
        result
    }

    pub(super) fn submit(
        &mut self,
        cx: &mut Context,
        submission: Submission,
    ) -> Result<(), CallError> {
        self.with_client(cx, |client, cx, targets| {
            client.submit(cx, targets, submission)
        })
    }

    /// Resends the requests that were last sent to `board`.
    pub(super) fn redirect_requests(&mut self, cx: &mut Context, board: &Id) {
        self.with_client(cx, |client, cx, targets| {
            client.redirect(cx, targets, board)
        });
    }

    fn handle_client_output(&mut self, cx: &mut Context, output: client::Output) {
        use client::Output;
        match output {
            Output::Send { to, request } => self.send(cx, to, Body::Ask(request)),
            Output::DiscoverVoters => self.discover_voters(cx),
            Output::Overdue => self.suspect_lost_quorum(cx),
            Output::QuorumResponded => self.recovery.clear_missing(),
            Output::RunAsOrdinary { id, call } => cx.notify(Notice::Ordinary { id, call }),
            Output::StrayReply(reply) => {
                let next = self.strays.handle_reply(cx, reply);
                self.submit_stray_op(cx, next);
            }
            Output::Stats(recipient, stats) => {
                let reply = self.state_reply(cx, stats);
                self.deliver(cx, recipient, Ok(reply));
            }
            Output::TimedOut(recipient, outcome) => {
                let is_founded = self.storage.meta.is_founded;
                let error = timeout_error(cx, self.voters_view(cx), is_founded, outcome);
                self.deliver(cx, recipient, Err(error));
            }
            Output::Finished(recipient, result) => self.deliver(cx, recipient, result),
        }
    }

    fn deliver(
        &mut self,
        cx: &mut Context,
        recipient: Recipient,
        result: Result<Reply, CallError>,
    ) {
        match (recipient.kind, recipient.call) {
            (ReplyKind::Merge, _) => self.handle_merge_result(cx, result),
            (ReplyKind::Stray, _) => self.strays.retry_later(cx.now.time),
            (ReplyKind::Scan(scan), _) => {
                let page = result.ok().and_then(client::scan_page_of);
                cx.notify(Notice::StrongPage { scan, page });
            }
            (_, Some(call)) => cx.out.answer(call, result),
            (_, None) => {}
        }
    }
}

/// The leader.
impl Strong {
    /// Runs one step of the leader. Returns the default value if this board is not the leader.
    pub(super) fn with_leader<T: Default>(
        &mut self,
        cx: &mut Context,
        step: impl FnOnce(&mut Leader, &mut LeaderContext) -> T,
    ) -> T {
        let (Some(voter), Some(leader)) = (&mut self.voter, &mut self.leader) else {
            return T::default();
        };
        let shutdown = &self.shutdown;
        let result = step(
            leader,
            &mut LeaderContext {
                cx,
                voter,
                shutdown,
            },
        );
        while let Some(output) = self.leader.as_mut().and_then(Leader::poll_output) {
            self.handle_leader_output(cx, output);
        }
        result
    }

    /// Proposes a request that has no client, and returns its number if this board is the leader.
    pub(super) fn propose(&mut self, cx: &Context, request: Request) -> Option<u64> {
        let call = self.client.number_proposal(cx, request);
        self.voter.as_mut()?.propose(&call).map(|_| call.number)
    }

    fn handle_leader_output(&mut self, cx: &mut Context, output: leader::Output) {
        use leader::Output;
        match output {
            Output::Ack { to, id } => self.send(cx, to, id.ack()),
            Output::Reply { to, id, reply } => self.send_reply(cx, to, id, reply),
            Output::Propose(request, purpose) => {
                if let (Some(number), Some(leader)) = (self.propose(cx, request), &mut self.leader)
                {
                    leader.track_proposal(number, purpose);
                }
            }
            Output::KeysExpired { keys, version } => {
                cx.notify(Notice::KeysExpired { keys, version })
            }
            Output::KeysRemoved { keys, version } => {
                cx.notify(Notice::KeysRemoved { keys, version })
            }
            Output::AnnounceVoters(board) => self.send_known_voters(cx, board),
            Output::ReportUsage(boards, usage) => {
                // Voters have the keys, and compute the usage themselves.
                let voters = self.known_voters().boards;
                for id in boards {
                    if !voters.contains(&id) {
                        self.send(cx, id, Body::Usage(usage));
                    }
                }
            }
            Output::StartAdoption => self.scan_for_adoption(cx, None),
        }
    }
}

/// The forwarder.
impl Strong {
    pub(super) fn forward(&mut self, cx: &mut Context, pending: PendingRequest) {
        match self.forwarder.forward(cx, self.current_leader(), pending) {
            Some(forward::Output::Send { to, body }) => self.send(cx, to, body),
            Some(forward::Output::Campaign) => self.campaign(cx),
            None => {}
        }
    }

    /// Starts an election, unless the backoff after the last one is still running.
    pub(super) fn campaign(&mut self, cx: &mut Context) {
        if self.forwarder.try_campaign(cx)
            && let Some(voter) = self.voter.as_mut().filter(|it| !it.group.is_leading())
        {
            voter.group.campaign();
        }
    }
}
