//! Dispatches messages from other boards to the parts that handle them.

use crate::board::Board;
use crate::board::call::{FORWARDED_BYTES_MAX, FinishedCall};
use crate::board::context::{CallPurpose, Context, DataEvent, PeerPage, Phase};
use crate::board::link::is_routable;
use crate::board::member::Member;
use roundel_base::call::{CallError, PageRequest, Reply, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::time::Now;
use roundel_wire::peer::block::BlockMessage;
use roundel_wire::peer::integrity::IntegrityMessage;
use roundel_wire::peer::program::{Body, Program};
use roundel_wire::peer::{Message, RangePage, RingCall, RingReply};

fn page(prefix: String, after: Option<Key>, limit: u32) -> PageRequest {
    PageRequest {
        prefix,
        after,
        limit: limit as usize,
        ..PageRequest::default()
    }
}

impl Board {
    /// Handles a message from an authenticated peer.
    pub(super) fn handle_message(&mut self, from: Id, message: Message) {
        let cx = &mut self.cx;
        match message {
            Message::RingCall { call, body } => self.handle_ring_call(from, call, body),
            Message::RingReply { call, body } => {
                let finished = self.calls.handle_reply(cx, from, call, body);
                self.on_call_finished(finished);
            }
            Message::ReplicaWrite(write) => {
                let is_full = self.repair.handoff.is_full_of_hints();
                self.bucket.handle_write(cx, from, write, is_full);
            }
            Message::WriteAck { operation, result } => {
                let repair = &mut self.repair;
                if !repair.on_handoff_ack(cx, from, operation, &result) {
                    self.bucket.on_write_reply(cx, from, operation, result);
                }
            }
            Message::Read {
                operation,
                agreement,
                key,
                whole,
            } => {
                self.bucket
                    .handle_read(cx, from, operation, agreement, key, whole);
            }
            Message::ReadReply { operation, result } if self.integrity.awaits_read(operation) => {
                self.integrity.on_read_reply(cx, from, operation, result);
            }
            Message::ReadReply { operation, result } => {
                self.bucket.on_read_reply(cx, from, operation, result);
            }
            Message::RangePage(page) => self.handle_range_page(from, page),
            Message::SyncRequest { operation, body } => {
                self.repair.handle_sync_request(cx, from, operation, body)
            }
            Message::Block(message) => self.handle_block_message(from, message),
            Message::SyncResponse { operation, body } => {
                self.repair.on_sync_response(cx, from, operation, body);
            }
            Message::Error { kind, text } => self.on_frame_refused(from, kind, &text),
            // Its log may be outdated, and must not replace this board's before it has noticed.
            Message::Strong(_) if is_rolled_back(cx, &self.member, &from) => {}
            Message::Strong(message) => self.strong.handle_message(cx, from, message),
            Message::File(message) => self.files.handle(cx, from, message),
            Message::Follow(message) => self.follow.handle(cx, from, message),
            Message::Integrity(message) => self.handle_integrity_message(from, message),
            Message::Program(message) => self.handle_program_message(from, message),
            Message::Code(_) => self.trust.cancel_code(),
            Message::Swim { .. }
            | Message::Suspect(_)
            | Message::Mark(_)
            | Message::Hello(_)
            | Message::HelloAck { .. }
            | Message::Rekey { .. }
            | Message::Rekeyed { .. }
            | Message::Privacy { .. }
            | Message::Owner { .. } => {
                cx.counters.count("frames_misplaced");
            }
        }
    }

    fn handle_block_message(&mut self, from: Id, message: BlockMessage) {
        let cx = &mut self.cx;
        match message {
            BlockMessage::Compare { operation, request } => {
                self.repair
                    .handle_comparing(cx, (from, operation, true), request)
            }
            BlockMessage::Differ {
                operation,
                cells,
                ranges,
            } => self
                .repair
                .on_cells_differ(cx, (from, operation), cells, ranges),
            BlockMessage::Freeing(cycle, step) => self.files.handle_step(cx, from, cycle, step),
        }
    }

    fn handle_integrity_message(&mut self, from: Id, message: IntegrityMessage) {
        let cx = &mut self.cx;
        match message {
            IntegrityMessage::Pair(life, number, status) => {
                self.pair.handle_status(cx, from, (life, number, *status))
            }
            // The sender learns the result from the next status.
            IntegrityMessage::CarryOn if cx.is_member(&from) => _ = self.pair.carry_on(cx),
            IntegrityMessage::Reached(it) => self.member.lineage.on_reached(cx, from, it),
            IntegrityMessage::Seen(it) => self.member.check_lineage(cx, from, it),
            IntegrityMessage::Weight(it) => self.compare_weights(from, it.ring, Some(*it)),
            IntegrityMessage::Side(_) => cx.counters.count("frames_misplaced"),
            message => self.integrity.handle(cx, from, message),
        }
    }

    pub(in crate::board) fn handle_data_event(&mut self, event: DataEvent) {
        match &event {
            DataEvent::Equal(id) => self.member.membership.end_resync_of(id),
            DataEvent::Damaged => {
                self.pair.on_damage(&mut self.cx);
                self.member.lineage.on_loss(&mut self.cx);
            }
            DataEvent::TakenFrom(_) => self.program.prepare_for_ring(&mut self.cx),
            DataEvent::Accepted(..) | DataEvent::Yielding(_) => {
                self.bucket.fail_file_operations(&mut self.cx)
            }
            DataEvent::RolledBack => self.strong.handle_rollback(&mut self.cx),
            _ => {}
        }
        self.integrity.handle_event(&mut self.cx, event);
    }

    fn on_frame_refused(&mut self, from: Id, kind: u8, text: &str) {
        tracing::debug!(peer = %from.short(), kind, text, "frame refused by its receiver");
        self.cx.counters.count("frames_refused");
    }

    fn handle_program_message(&mut self, from: Id, message: Program) {
        let is_ours = self.cx.is_member(&from) && self.cx.is_own_ring(&message.ring);
        match message.body {
            _ if !is_ours || self.cx.is_partial() => {}
            Body::Duty(duty) => self.scheduler.handle_message(&mut self.cx, from, *duty),
            body => self.program.handle(&mut self.cx, from, body),
        }
    }

    fn handle_range_page(&mut self, from: Id, page: RangePage) {
        let cx = &mut self.cx;
        match page {
            RangePage::Ask { operation } => self.repair.handle_range_request(cx, from, operation),
            RangePage::Versions {
                operation,
                agreement,
                items,
            } => {
                self.bucket
                    .check_versions(cx, from, operation, agreement, false, items);
            }
            RangePage::Tombstones {
                operation,
                agreement,
                items,
            } => {
                self.bucket
                    .check_versions(cx, from, operation, agreement, true, items);
            }
            RangePage::Collect { agreement, items } => {
                self.repair.handle_collect(cx, &from, agreement, items)
            }
            RangePage::Missing {
                operation,
                positions,
            } => {
                let (repair, held) = (&mut self.repair, positions.as_deref());
                if !repair.on_tombstone_reply(cx, from, operation, held) {
                    repair.on_offer_reply(cx, from, operation, positions);
                }
            }
            RangePage::Done { operation } => self.member.on_ranges_done(cx, from, operation),
        }
    }

    /// Calls another board. [`Board::on_call_finished`] receives the reply, failure or timeout.
    pub(super) fn ring_call(&mut self, to: &Id, body: RingCall, purpose: CallPurpose) {
        self.calls.begin(&mut self.cx, to, body, purpose);
    }

    /// Passes the reply to a call, or its absence, to the part that made the call.
    pub(super) fn on_call_finished(&mut self, finished: Option<FinishedCall>) {
        let cx = &mut self.cx;
        let Some((from, purpose, reply)) = finished else {
            return;
        };
        match (purpose, reply) {
            (CallPurpose::Join, reply) => self.member.on_join_reply(cx, from, reply),
            (CallPurpose::Exchange, Some(RingReply::Roster(state))) => {
                self.member.on_roster_reply(cx, &from, state);
            }
            (CallPurpose::Exchange, Some(RingReply::Refused(reason))) => {
                self.member.membership.refused = Some((reason, cx.now.time));
            }
            (CallPurpose::ExchangeFor(operation), reply) => {
                if let Some(RingReply::Roster(state)) = reply {
                    self.member.on_roster_reply(cx, &from, state);
                }
                self.bucket.retry_operation(cx, operation);
            }
            (CallPurpose::List { scan }, reply) => {
                self.bucket.on_remote_page(cx, from, scan, reply)
            }
            (
                CallPurpose::Forward(call) | CallPurpose::ForwardToSite(call),
                Some(RingReply::Relayed(response)),
            ) => {
                cx.out.answer(call, Ok(Reply::Relayed(response)));
            }
            (
                CallPurpose::Forward(call) | CallPurpose::ForwardToSite(call),
                Some(RingReply::Refused(reason)),
            ) => {
                cx.out.answer(call, Err(CallError::unavailable(reason)));
            }
            (CallPurpose::Forward(call) | CallPurpose::ForwardToSite(call), _) => {
                let reason = Unavailability::NoAnswer(from);
                cx.out.answer(call, Err(reason.into()));
            }
            (CallPurpose::Walk { scan }, reply) => {
                if let Some(output) = self.chord.on_walk_reply(cx, from, scan, reply) {
                    self.handle_chord_output(output);
                }
            }
            (CallPurpose::Pointers(query), reply) => self.chord.on_pointer_reply(cx, query, reply),
            (CallPurpose::Delegate(operation), reply) => {
                self.bucket.on_delegated_reply(cx, operation, reply)
            }
            (CallPurpose::Rescue(number), reply) => self.pair.rescue.on_listed(cx, number, reply),
            (CallPurpose::Census, reply) => self.member.on_census_reply(cx, from, reply),
            (CallPurpose::Exchange | CallPurpose::RemovalVote, _) => {}
        }
    }

    /// Handles a call from another board.
    // Long function: one arm for each call.
    pub(super) fn handle_ring_call(&mut self, from: Id, call: u64, body: RingCall) {
        let cx = &mut self.cx;
        let reply = match body {
            RingCall::Join {
                generation,
                cluster,
                diskless,
            } => {
                let membership = (generation, cluster);
                if cx.is_linked(&from) && !cx.has_reached(&from) {
                    return self.links.defer_join(cx, from, call, membership, diskless);
                }
                self.admit(from, membership, diskless)
            }
            RingCall::Roster { state, digest } => {
                self.member.handle_roster(cx, &from, &state, digest, false);
                match self
                    .member
                    .roster_if_different(cx, digest, Some(&state.cluster))
                {
                    // The sender expects this board to join it, and must learn why it does not.
                    RingReply::Same if !cx.is_member(&from) => {
                        let refusal = self.links.refuse_unreached(cx, &from);
                        refusal.unwrap_or(RingReply::Same)
                    }
                    reply => reply,
                }
            }
            RingCall::Digest(digest) => {
                // The sender may wait for the weight of this ring, and must learn why none comes.
                let refusal = self.links.refuse_unreached(cx, &from);
                let is_waiting = !cx.is_member(&from) && !cx.is_partial();
                (refusal.filter(|_| is_waiting))
                    .unwrap_or_else(|| self.member.roster_if_different(cx, digest, None))
            }
            RingCall::GiveUp { board, generation } => {
                self.member.handle_removal_vote(cx, from, board, generation)
            }
            RingCall::List {
                prefix,
                after,
                limit,
            } => {
                let page = page(prefix, after, limit);
                self.bucket.load_list(cx, from, call, &page);
                return;
            }
            RingCall::ListReverse {
                prefix,
                after,
                before,
                limit,
            } => {
                let page = PageRequest {
                    before,
                    is_reverse: true,
                    ..page(prefix, after, limit)
                };
                self.bucket.load_list(cx, from, call, &page);
                return;
            }
            RingCall::Differing {
                prefix,
                after,
                until,
                limit,
                held,
            } => {
                let (page, held) = (
                    page(prefix, after, limit),
                    PeerPage {
                        until,
                        digests: held,
                    },
                );
                self.bucket.load_differing(cx, from, call, page, held);
                return;
            }
            RingCall::Relay(request) => {
                self.calls.handle_forwarded(cx, from, call, request);
                return;
            }
            RingCall::Ask { cluster, request } => self
                .chord
                .handle_pointer_request(cx, &from, cluster, request),
            RingCall::Count { cluster } => self.member.handle_census_request(cx, cluster),
            RingCall::Operate(operate) => {
                match self.bucket.handle_delegated(cx, from, call, operate) {
                    Some(refused) => RingReply::Operated(refused),
                    None => return,
                }
            }
        };
        let after = self.cx.roster_storing;
        self.cx
            .send_after(&from, &Message::RingReply { call, body: reply }, after);
    }

    /// Handles a join request. In mode `partial` it may be redirected to a nearer board.
    pub(super) fn admit(
        &mut self,
        from: Id,
        membership: (u32, Option<ClusterId>),
        diskless: bool,
    ) -> RingReply {
        let nearer = self.chord.nearer_to(&self.cx, &from);
        let member = &mut self.member;
        member.admit(&mut self.cx, from, membership, diskless, nearer)
    }

    /// Returns the best known address of a board.
    pub(super) fn endpoint_of(&self, id: &Id) -> Option<SocketAddr> {
        let announced = self.chord.contact(&self.cx, id).map(|it| it.endpoint);
        let hinted = self.member.membership.hinted(id);
        let announced = announced.filter(|endpoint| hinted.is_none() || is_routable(endpoint));
        announced
            .map(|address| self.links.routes.resolve(id, address))
            .or(hinted)
    }

    /// Opens links to members without queuing messages for them.
    pub(super) fn connect(&mut self, boards: impl IntoIterator<Item = Id>) {
        for id in boards {
            if let Some(endpoint) = self.endpoint_of(&id) {
                self.links.open_link(&mut self.cx, endpoint, Some(id));
            }
        }
    }

    /// Fails everything that waits for an unreachable board.
    pub(super) fn on_peer_failed(&mut self, peer: &Id) {
        self.abort_exchanges(peer, false);
    }

    /// Like [`Board::on_peer_failed`], but the reads and writes of clients get a new link.
    pub(super) fn on_link_lost(&mut self, peer: &Id) {
        let may_resend = self.cx.phase == Phase::Joined && self.cx.is_online(peer);
        self.abort_exchanges(peer, may_resend);
    }

    fn abort_exchanges(&mut self, peer: &Id, may_resend: bool) {
        self.member.hint_failed(&mut self.cx, Some(peer));
        for call in self.calls.pending_to(peer) {
            let finished = self.calls.abort(call);
            self.on_call_finished(finished);
        }
        self.repair.fail_comparisons(&mut self.cx, peer);
        self.repair.on_handoff_peer_failed(&mut self.cx, peer);
        self.bucket.on_peer_failed(&mut self.cx, peer, may_resend);
        self.strong.handle_offline(&mut self.cx, peer);
        self.program.on_peer_failed(peer);
        self.follow.on_boards_changed(&mut self.cx);
        self.files.on_peer_failed(&mut self.cx, peer);
        self.integrity.on_peer_failed(&mut self.cx, peer);
    }

    /// Forwards a request to another board's service.
    pub(super) fn forward(
        &mut self,
        purpose: CallPurpose,
        dest: Id,
        request: bytes::Bytes,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let beyond = self.cx.is_partial() && self.chord.has_learnt(&dest);
        if !self.cx.is_member(&dest) && !beyond {
            return Err(CallError::UnknownNode(dest));
        }
        let room = FORWARDED_BYTES_MAX;
        if request.len() > room {
            return Err(CallError::TooLarge {
                what: "the request",
                got: request.len(),
                max: room,
            });
        }
        if self.cx.is_member(&dest) && !self.cx.is_online(&dest) {
            let name = self.cx.name_of(&dest);
            return Err(Unavailability::BoardOffline(name).into());
        }
        self.ring_call(&dest, RingCall::Relay(request), purpose);
        Ok(None)
    }

    /// Handles the service's response to a request that another board forwarded.
    pub fn handle_relayed(&mut self, now: Now, token: u64, response: Option<bytes::Bytes>) {
        self.cx.now = now;
        self.calls.reply_to_forwarded(&mut self.cx, token, response);
        self.settle();
    }
}

fn is_rolled_back(cx: &Context, member: &Member, peer: &Id) -> bool {
    let contact = cx.linked.get(peer).map(|it| &it.contact);
    contact.is_some_and(|it| member.has_lost_start(cx, it))
}
