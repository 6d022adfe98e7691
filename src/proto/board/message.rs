//! Who is told what: messages of other boards go to the part that they are for, and so does what
//! one part has to tell another.

use super::Board;
use super::call::{Ended, RELAYED_BYTES_MAX};
use super::context::{CallPurpose, Held, Notice};
use super::link::is_of_use;
use roundel_base::call::{CallError, CallId, PageRequest, Reply, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::time::Now;
use roundel_wire::peer::program::{Body, Program};
use roundel_wire::peer::{Message, RangePage, RingCall, RingReply};

fn page(prefix: String, after: Option<Key>, limit: u32) -> PageRequest {
    PageRequest {
        prefix,
        after,
        limit: limit as usize,
    }
}

impl Board {
    /// Hands on what the parts have to tell each other.
    pub(super) fn hand_on_notices(&mut self) {
        while let Some(notice) = self.cx.notices.pop_front() {
            self.hand_on(notice);
        }
    }

    // Long function: one arm for each thing that parts tell each other.
    fn hand_on(&mut self, notice: Notice) {
        match notice {
            Notice::Frame { to, bytes, after } => {
                let there = self.endpoint_of(&to);
                let links = &mut self.links;
                links.send_when_linked(&mut self.cx, &to, bytes, after, there);
            }
            Notice::Unsent { to, reply } => self.handle_message(to, *reply),
            Notice::Unreachable(id) => self.peer_failed(&id),
            Notice::NobodyAt(remote) => self.member.probe_failed(&mut self.cx, remote),
            Notice::LinkGone(id) => self.code_link_gone(id),
            Notice::Reached { id, request } => {
                let reply = self.admit(id, request.membership, request.diskless);
                let links = &mut self.links;
                links.answer_request(&mut self.cx, &id, request.call, reply);
            }
            Notice::Call { to, body, purpose } => self.ring_call(&to, body, purpose),
            Notice::Open {
                remote,
                wanted,
                opening_max,
            } => {
                if self.links.opening() < opening_max {
                    self.links.open_link(&mut self.cx, remote, wanted);
                }
            }
            Notice::CallBack(id) => self.links.call_back(&mut self.cx, &id),
            Notice::CallBackAgain(id) => {
                if !self.links.ways.is_calling(&id) {
                    self.links.call_back(&mut self.cx, &id);
                }
            }
            Notice::DropLinks => self.links.drop_links(&mut self.cx),
            Notice::DropLinksTo(id) => self.links.drop_link_to(&mut self.cx, &id),
            Notice::Acknowledged { by, stamp } => self.member.note_acknowledged(&by, stamp),
            Notice::VersionsMet { key, one, other } => {
                self.member.note_versions(&mut self.cx, &key, one, other)
            }
            Notice::CopyLags { copy, key } => {
                self.repair.copy_lags(&mut self.cx, copy, &key);
            }
            Notice::HandoverWanted => self.repair.want_handover(&mut self.cx),
            Notice::HandoverHurried => self.repair.hurry_handover(&mut self.cx),
            Notice::HandoverAbandoned => self.repair.abandon_pass(),
            Notice::Lagging(id) => self.repair.handover.note_lagging(id),
            Notice::CopiesInDoubt => {
                self.repair.suspect_copies(&mut self.cx);
                self.repair.collect_anew();
            }
            Notice::CopyGone(id) => {
                self.bucket.copy_gone(&mut self.cx, &id);
                self.peer_failed(&id);
            }
            Notice::Discard => self.repair.discard_items(&mut self.cx),
            Notice::LookUp { operation, key } => {
                if !self.look_up_for(operation, &key) {
                    self.bucket.look_again(&mut self.cx, operation);
                }
            }
            Notice::StampAhead(key) => self.bucket.renew(&mut self.cx, &key),
            Notice::Strays(strays) => self.bucket.look_after_strays(&mut self.cx, strays),
            Notice::UpToDate(boards) => self.member.pass_confirmed(&mut self.cx, &boards),
            Notice::EntriesChanged => {
                self.strong.handle_membership_change(&mut self.cx);
                self.program.members_changed(&mut self.cx);
                self.bucket.operations_again(&mut self.cx);
                self.members_changed();
            }
            Notice::NeighbourhoodChanged => self.watch_neighbourhood(),
            Notice::OwnerJoined => self.owner_joined(),
            Notice::TellOwner(id) => {
                self.remind_of_owner(&id);
                self.program.remind(&mut self.cx, &id);
            }
            Notice::Learnt(contact) => self.routing.learn(*contact),
            Notice::HeardOf(id) => {
                self.strong.handle_membership_change(&mut self.cx);
                self.routing.heard_of(id)
            }
            Notice::RingFounded => self.found_ring(),
            Notice::RingResumed => self.resume_ring(),
            Notice::RingEntered { sponsor, anew } => self.join_ring_at(sponsor, anew),
            Notice::RingLeft { orderly } => {
                self.strong.handle_left(&mut self.cx);
                self.routing.leave(orderly)
            }
            Notice::JoinEnds(call) => {
                let reply = self.joined_reply();
                self.cx.out.answer(call, Ok(reply));
            }
            Notice::LeaveBegins => self.repair.begin_farewell(&mut self.cx),
            Notice::LeavesWithNothing => self.repair.handover.begin_counting(),
            Notice::LeaveReverts => self.repair.handover.stay(),
            Notice::LeaveEnds(call) => {
                let (transferred, to) = self.repair.handover.transferred();
                let left = Reply::Left { transferred, to };
                self.cx.out.answer(call, Ok(left));
            }
            Notice::ReadyToLeave => self.member.begin_to_leave(&mut self.cx),
            Notice::HandedOver => {
                if !self.strong.delays_leave(&mut self.cx) {
                    self.member.handed_over(&mut self.cx);
                }
            }
            Notice::Scan { call, page } => {
                if let Err(error) = self.scan(call, page) {
                    self.cx.out.answer(call, Err(error));
                }
            }
            Notice::StrongPage { scan, page } => {
                self.bucket.scanned_strong(&mut self.cx, scan, page);
            }
            Notice::TimerOver { name, version } => {
                self.program.expire(&mut self.cx, name, version);
            }
            Notice::KeysExpired { keys, version } => {
                self.duty.expired(&mut self.cx, keys, version);
            }
            Notice::Ordinary { id, call } => match self.ordinary(id, *call) {
                Ok(Some(reply)) => self.cx.out.answer(id, Ok(reply)),
                Ok(None) => {}
                Err(error) => self.cx.out.answer(id, Err(error)),
            },
        }
    }

    /// A message of a board whose hello was believed.
    pub(super) fn handle_message(&mut self, from: Id, message: Message) {
        match message {
            Message::RingCall { call, body } => self.answer_call(from, call, body),
            Message::RingReply { call, body } => {
                let ended = self.calls.answered(&mut self.cx, from, call, body);
                self.call_ended(ended);
            }
            Message::ReplicaWrite(write) => {
                let is_full = self.repair.handover.is_full_of_hints();
                self.bucket.write_for(&mut self.cx, from, write, is_full);
            }
            Message::WriteAck { operation, result } => {
                let repair = &mut self.repair;
                if !repair.handover_written(&mut self.cx, from, operation, &result) {
                    self.bucket
                        .write_answered(&mut self.cx, from, operation, result);
                }
            }
            Message::Read {
                operation,
                agreement,
                key,
                whole,
            } => {
                self.bucket
                    .read_for(&mut self.cx, from, operation, agreement, key, whole);
            }
            Message::ReadReply { operation, result } => {
                self.bucket
                    .read_answered(&mut self.cx, from, operation, result);
            }
            Message::RangePage(page) => self.handle_range_page(from, page),
            Message::SyncRequest { operation, body } => {
                self.repair.sync_asked(&mut self.cx, from, operation, body)
            }
            Message::SyncResponse { operation, body } => {
                self.repair
                    .sync_answered(&mut self.cx, from, operation, body);
            }
            Message::Error { kind, text } => {
                tracing::debug!(peer = %from.short(), kind, text, "frame refused by its receiver");
                self.cx.counters.count("frames_refused");
                if kind == Message::STRONG {
                    self.strong.handle_unsupported(&mut self.cx, from);
                }
                if kind == Message::PROGRAM {
                    self.program.refused_by(&mut self.cx, from);
                }
            }
            Message::Strong(message) => self.strong.handle_message(&mut self.cx, from, message),
            Message::Program(message) => self.program_message(from, message),
            Message::Swim { .. }
            | Message::Suspect(_)
            | Message::Mark(_)
            | Message::Hello(_)
            | Message::HelloAck { .. }
            | Message::Rekey { .. }
            | Message::Rekeyed { .. }
            | Message::Code(_)
            | Message::Privacy { .. }
            | Message::Owner { .. } => {
                self.cx.counters.count("frames_misplaced");
            }
        }
    }

    fn program_message(&mut self, from: Id, message: Program) {
        let is_ours = self.cx.is_member(&from) && self.cx.is_ring(&message.ring);
        match message.body {
            _ if !is_ours || self.cx.is_partial() => {}
            Body::Duty(duty) => self.duty.handle(&mut self.cx, from, *duty),
            body => self.program.handle(&mut self.cx, from, body),
        }
    }

    fn handle_range_page(&mut self, from: Id, page: RangePage) {
        let cx = &mut self.cx;
        match page {
            RangePage::Ask { operation } => self.repair.asked(cx, from, operation),
            RangePage::Versions {
                operation,
                agreement,
                items,
            } => {
                self.bucket
                    .compare(cx, from, operation, agreement, false, items);
            }
            RangePage::Tombstones {
                operation,
                agreement,
                items,
            } => {
                self.bucket
                    .compare(cx, from, operation, agreement, true, items);
            }
            RangePage::Collect { agreement, items } => {
                self.repair.collect_told(cx, &from, agreement, items)
            }
            RangePage::Missing {
                operation,
                positions,
            } => {
                let (repair, held) = (&mut self.repair, positions.as_deref());
                if !repair.tombstones_answered(cx, from, operation, held) {
                    repair.compared_there(cx, from, operation, positions);
                }
            }
            RangePage::Done { operation } => self.member.holder_done(cx, from, operation),
        }
    }

    /// Calls another board; its reply, failure or lateness comes to [`Board::call_ended`].
    pub(super) fn ring_call(&mut self, to: &Id, body: RingCall, purpose: CallPurpose) {
        self.calls.begin(&mut self.cx, to, body, purpose);
    }

    /// What a call was made for goes on with its answer, or without.
    pub(super) fn call_ended(&mut self, ended: Option<Ended>) {
        let Some((from, purpose, reply)) = ended else {
            return;
        };
        match (purpose, reply) {
            (CallPurpose::Join, reply) => self.member.join_answered(&mut self.cx, from, reply),
            (CallPurpose::Exchange, Some(RingReply::Roster(state))) => {
                self.member.roster_answered(&mut self.cx, &from, state);
            }
            (CallPurpose::ExchangeFor(operation), reply) => {
                if let Some(RingReply::Roster(state)) = reply {
                    self.member.roster_answered(&mut self.cx, &from, state);
                }
                self.bucket.operation_again(&mut self.cx, operation);
            }
            (CallPurpose::List { scan }, reply) => {
                self.bucket.scanned_there(&mut self.cx, from, scan, reply)
            }
            (CallPurpose::Relay(call), Some(RingReply::Relayed(answer))) => {
                self.cx
                    .out
                    .answer(call, Ok(roundel_base::call::Reply::Relayed(answer)));
            }
            (CallPurpose::Relay(call), Some(RingReply::Refused(reason))) => {
                self.cx
                    .out
                    .answer(call, Err(CallError::unavailable(reason)));
            }
            (CallPurpose::Relay(call), _) => {
                let reason = Unavailability::NoAnswer(from);
                self.cx.out.answer(call, Err(reason.into()));
            }
            (CallPurpose::Walk { scan }, reply) => self.walked(from, scan, reply),
            (CallPurpose::Ask(ask), reply) => self.told(ask, reply),
            (CallPurpose::Operate(operation), reply) => {
                self.bucket.operated(&mut self.cx, operation, reply)
            }
            (CallPurpose::Count, reply) => self.member.counted(&mut self.cx, from, reply),
            (CallPurpose::Exchange | CallPurpose::GiveUp, _) => {}
        }
    }

    /// A call of another board.
    // Long function: one arm for each call.
    pub(super) fn answer_call(&mut self, from: Id, call: u64, body: RingCall) {
        let reply = match body {
            RingCall::Join {
                generation,
                cluster,
                diskless,
            } => {
                let membership = (generation, cluster);
                if self.cx.is_linked(&from) && !self.cx.has_reached(&from) {
                    return self
                        .links
                        .wait_for_way(&mut self.cx, from, call, membership, diskless);
                }
                self.admit(from, membership, diskless)
            }
            RingCall::Roster { state, digest } => {
                self.member
                    .roster_heard(&mut self.cx, &from, &state, digest, false);
                self.member
                    .state_unless(&self.cx, digest, Some(&state.cluster))
            }
            RingCall::Digest(digest) => self.member.state_unless(&self.cx, digest, None),
            RingCall::GiveUp { board, generation } => {
                self.member
                    .give_up_voted(&mut self.cx, from, board, generation)
            }
            RingCall::List {
                prefix,
                after,
                limit,
            } => {
                let page = page(prefix, after, limit);
                self.bucket.load_list(&mut self.cx, from, call, &page);
                return;
            }
            RingCall::Differing {
                prefix,
                after,
                until,
                limit,
                held,
            } => {
                let (page, held) = (page(prefix, after, limit), Held { until, marks: held });
                self.bucket
                    .load_differing(&mut self.cx, from, call, page, held);
                return;
            }
            RingCall::Relay(request) => {
                self.calls.relay(&mut self.cx, from, call, request);
                return;
            }
            RingCall::Ask { cluster, request } => self.answer_ask(&from, cluster, request),
            RingCall::Count { cluster } => self.member.answer_count(&self.cx, cluster),
            RingCall::Operate(operate) => {
                match self.bucket.operate_for(&mut self.cx, from, call, operate) {
                    Some(refused) => RingReply::Operated(refused),
                    None => return,
                }
            }
        };
        let after = self.cx.roster_storing;
        self.cx
            .send_after(&from, &Message::RingReply { call, body: reply }, after);
    }

    /// A board asks to be admitted; in mode `partial` it may be sent on to a nearer one.
    pub(super) fn admit(
        &mut self,
        from: Id,
        membership: (u32, Option<ClusterId>),
        diskless: bool,
    ) -> RingReply {
        let nearer = self.nearer_to(&from);
        let member = &mut self.member;
        member.admit(&mut self.cx, from, membership, diskless, nearer)
    }

    /// Where a board is reached, as far as anybody has said.
    pub(super) fn endpoint_of(&self, id: &Id) -> Option<SocketAddr> {
        let contact = self.cx.roster_contact(id);
        let says = contact
            .or_else(|| self.routing.contact(id))
            .map(|contact| contact.endpoint);
        let hinted = self.member.membership.hinted(id);
        let says = says.filter(|endpoint| hinted.is_none() || is_of_use(endpoint));
        says.map(|there| self.links.ways.to(id, there)).or(hinted)
    }

    /// Connects to a member that has nothing to be sent yet.
    pub(super) fn connect(&mut self, id: &Id) {
        if let Some(endpoint) = self.endpoint_of(id) {
            self.links.open_link(&mut self.cx, endpoint, Some(*id));
        }
    }

    /// The board cannot be reached: whatever waits for it goes on without.
    pub(super) fn peer_failed(&mut self, peer: &Id) {
        self.member.hint_failed(&mut self.cx, Some(peer));
        for call in self.calls.to(peer) {
            let ended = self.calls.late(call);
            self.call_ended(ended);
        }
        self.repair.fail_comparisons(&mut self.cx, peer);
        self.repair.handover_failed(&mut self.cx, peer);
        self.bucket.peer_failed(&mut self.cx, peer);
        self.strong.handle_offline(&mut self.cx, peer);
        self.program.gone(&mut self.cx, peer);
    }

    /// A request for another board's service.
    pub(super) fn relay(
        &mut self,
        call: CallId,
        dest: Id,
        request: bytes::Bytes,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let beyond = self.cx.is_partial() && self.routing.contact(&dest).is_some();
        if !self.cx.is_member(&dest) && !beyond {
            return Err(CallError::UnknownNode(dest));
        }
        let room = RELAYED_BYTES_MAX;
        if request.len() > room {
            return Err(CallError::TooLarge {
                what: "the request",
                got: request.len(),
                max: room,
            });
        }
        if self.cx.is_member(&dest) && !self.cx.is_present(&dest) {
            let name = self.cx.name_of(&dest);
            return Err(Unavailability::BoardOffline(name).into());
        }
        self.ring_call(&dest, RingCall::Relay(request), CallPurpose::Relay(call));
        Ok(None)
    }

    /// This board's service answered a request another board relayed.
    pub fn handle_relayed(&mut self, now: Now, token: u64, answer: Option<bytes::Bytes>) {
        self.cx.now = now;
        self.calls.relayed(&mut self.cx, token, answer);
        self.settle();
    }
}
