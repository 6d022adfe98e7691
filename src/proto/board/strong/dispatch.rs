//! Messages about strong keys: sends them, and routes each received one to its handler.

use roundel_base::id::Id;
use roundel_base::store::StoreId;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{self as base, Ballot, LogPosition};
use roundel_wire::peer::Message;
use roundel_wire::peer::strong::{
    Body, ClientOp, ClientReply, Consensus, Part, Strong as Envelope,
};

use super::Strong;
use super::request::{PendingRequest, RequestId};
use super::storage::Voter;
use crate::board::context::Context;

/// Receiving.
impl Strong {
    /// Handles a message from another board.
    pub(in crate::board) fn handle_message(
        &mut self,
        cx: &mut Context,
        from: Id,
        message: Envelope,
    ) {
        let is_from_ring = cx.ring_id() == Some(message.ring) && cx.is_member(&from);
        if is_from_ring && !self.needs_update && !cx.is_partial() {
            self.follow_ring(cx);
            self.dispatch(cx, from, message.epoch, message.body);
            self.process(cx);
        }
    }

    pub(super) fn dispatch(&mut self, cx: &mut Context, from: Id, epoch: u16, body: Body) {
        match body {
            Body::Consensus(_) | Body::Part(_) if self.retirement.has_keys() => {
                self.retirement.decline_vote(from);
                self.send(cx, from, Body::Votes(false));
            }
            Body::Consensus(message) => self.handle_consensus(cx, from, epoch, *message),
            Body::Part(chunk) => self.handle_chunk(cx, from, epoch, &chunk),
            Body::Taken {
                number,
                from: offset,
            } => {
                if let Some(chunk) = self.snapshots.handle_ack(cx.now.time, from, number, offset) {
                    self.send(cx, from, chunk);
                }
            }
            Body::Who => self.send_known_voters(cx, from),
            Body::Voters(voters) => self.handle_voters(cx, from, epoch, voters),
            Body::Begin { with } => self.handle_grant_request(cx, from, &with),
            Body::Granted(grantee) => self.handle_grant(cx, from, grantee),
            Body::Found => self.discover_voters(cx),
            Body::Recover => self.query_logs(cx),
            Body::Inquire(number) => self.report_log(cx, from, number),
            Body::Account(report) => self.handle_log_report(cx, from, (epoch, *report)),
            Body::Usage(usage) => self.bootstrap.set_usage(usage),
            Body::Pauses => self.handle_peer_stopping(cx, from),
            Body::Lead => {
                self.forwarder.accept_leadership_transfer(cx.now.time);
                self.campaign(cx);
            }
            Body::Votes(is_eligible) => {
                if let Some(leader) = &mut self.leader {
                    leader.set_eligible(cx.now.time, from, is_eligible);
                }
            }
            Body::Ask(request) => {
                let request = *request;
                self.handle_request(cx, PendingRequest { from, request });
            }
            Body::Heard { board, number } => self.handle_ack(cx, RequestId { board, number }),
            Body::Told {
                board,
                number,
                told: reply,
            } => {
                self.handle_reply(cx, RequestId { board, number }, *reply);
            }
        }
    }

    /// Serves a client request as the leader, or forwards it. A board without a vote redirects it.
    pub(super) fn handle_request(&mut self, cx: &mut Context, pending: PendingRequest) {
        let has_vote = self.has_vote(cx);
        let Some(voter) = self.voter.as_ref().filter(|_| has_vote) else {
            return self.send_known_voters(cx, pending.from);
        };
        if let ClientOp::Read {
            key,
            may_be_old: true,
        } = &pending.request.wish
        {
            let reply = voter.read(key, 1);
            return self.reply(cx, pending.from, pending.id(), reply);
        }
        match self.leader.is_some() {
            true => self.with_leader(cx, |leader, lx| leader.handle_request(lx, pending)),
            false => self.forward(cx, pending),
        }
    }

    /// Passes the leader's acknowledgement one hop towards the client.
    fn handle_ack(&mut self, cx: &mut Context, id: RequestId) {
        match self.forwarder.handle_ack(id).filter(|hop| *hop != cx.me) {
            Some(hop) => self.send(cx, hop, id.ack()),
            None if id.board == cx.me => self.client.handle_ack(cx.now.time, id.number),
            None => {}
        }
    }

    /// Passes a reply one hop towards the client.
    fn handle_reply(&mut self, cx: &mut Context, id: RequestId, reply: ClientReply) {
        match self.forwarder.handle_reply(id).filter(|hop| *hop != cx.me) {
            Some(hop) => self.reply(cx, hop, id, reply),
            None if id.board == cx.me => {
                let leader = self.known_voters().leader.unwrap_or(cx.me);
                self.with_client(cx, |client, cx, targets| {
                    client.handle_reply(cx, targets, id.number, reply, leader);
                });
            }
            None => {}
        }
    }

    fn handle_chunk(&mut self, cx: &mut Context, from: Id, epoch: u16, chunk: &Part) {
        if let Some(receipt) = self.snapshots.handle_chunk(from, chunk) {
            self.send(cx, from, receipt.ack);
            if let Some(message) = receipt.message {
                self.handle_consensus(cx, from, epoch, message);
            }
        }
    }

    /// Hands a message to consensus. A board without a log starts an empty one for it.
    fn handle_consensus(&mut self, cx: &mut Context, from: Id, epoch: u16, message: Consensus) {
        if !self.loader.is_loaded() {
            return self.loader.start(cx);
        }
        if cx.is_diskless() || self.bootstrap.is_founding() {
            return;
        }
        if epoch < self.storage.meta.epoch {
            return self.send_known_voters(cx, from);
        }
        if let Consensus::Install {
            snapshot, state, ..
        } = &message
            && Voter::decode_snapshot(Revision::new(epoch, snapshot.end.place), state).is_none()
        {
            // Installing it would replace the keys. Without a reply, the leader sends it again.
            return cx.counters.count("snapshots_unreadable");
        }
        if epoch > self.storage.meta.epoch {
            self.enter_epoch(cx, epoch);
        }
        if self.storage.damaged_log.is_some() {
            match message {
                Consensus::Append { .. } | Consensus::Install { .. } => self.storage.clear(cx),
                Consensus::CheckIn { voter } => {
                    return self.send(cx, from, empty_check_in_reply(voter));
                }
                _ => return,
            }
        }
        let voter = self.voter.get_or_insert_with(|| {
            self.storage.meta.is_founded = true;
            Box::new(Voter::empty(cx, epoch))
        });
        voter.group.handle(from, message);
    }
}

/// Sending.
impl Strong {
    pub(super) fn send(&mut self, cx: &mut Context, to: Id, body: Body) {
        self.send_after(cx, to, body, None);
    }

    /// Sends a message once the write `after` is durable. A message to this board does not wait.
    pub(super) fn send_after(
        &mut self,
        cx: &mut Context,
        to: Id,
        body: Body,
        after: Option<StoreId>,
    ) {
        if to == cx.me {
            self.loopback.push_back(body);
        } else if let Some(ring) = cx.ring_id() {
            let epoch = self.storage.meta.epoch;
            cx.send_after(&to, &Message::Strong(Envelope { ring, epoch, body }), after);
        }
    }

    pub(super) fn send_known_voters(&mut self, cx: &mut Context, to: Id) {
        self.send(cx, to, Body::Voters(self.known_voters()));
    }

    pub(super) fn send_reply(
        &mut self,
        cx: &mut Context,
        to: Id,
        id: RequestId,
        reply: ClientReply,
    ) {
        let body = Body::Told {
            board: id.board,
            number: id.number,
            told: Box::new(reply),
        };
        self.send(cx, to, body);
    }

    /// Sends a reply that does not come from this board's [`Leader`](super::Leader).
    fn reply(&mut self, cx: &mut Context, to: Id, id: RequestId, reply: ClientReply) {
        if let Some(leader) = &mut self.leader {
            leader.cancel_ack(id, to);
        }
        self.send_reply(cx, to, id, reply);
    }
}

/// Returns the reply to a check-in from a board that has no record of that voter.
fn empty_check_in_reply(voter: base::Voter) -> Body {
    Body::Consensus(Box::new(Consensus::Known {
        voter,
        promised: Ballot::default(),
        acked: LogPosition::default(),
        end: LogPosition::default(),
    }))
}
