//! Dispatches the notices between parts.

use crate::board::Board;
use crate::board::bucket::Form;
use crate::board::context::{AsideReason, DataEvent, Notice};
use crate::board::trust;
use roundel_base::call::Reply;

impl Board {
    /// Dispatches all queued notices.
    pub(in crate::board) fn dispatch_notices(&mut self) {
        while let Some(notice) = self.cx.notices.pop_front() {
            self.dispatch_notice(notice);
        }
    }

    // Long function: one arm for each notice.
    fn dispatch_notice(&mut self, notice: Notice) {
        let cx = &mut self.cx;
        match notice {
            Notice::Frame { to, bytes, after } => {
                let address = self.endpoint_of(&to);
                self.links
                    .send_when_linked(&mut self.cx, &to, bytes, after, address);
            }
            Notice::Unsent { to, reply } => self.handle_message(to, *reply),
            Notice::Unreachable(id) => self.on_peer_failed(&id),
            Notice::LinkLost(id) => self.on_link_lost(&id),
            Notice::ConnectFailed(remote) => self.member.on_connect_failed(cx, remote),
            Notice::LinkClosed(id) => {
                self.trust.on_code_link_closed(cx, id);
                self.pair.on_link_closed(cx);
            }
            Notice::Reached { id, request } => {
                let reply = self.admit(id, request.membership, request.diskless);
                self.links
                    .answer_request(&mut self.cx, &id, request.call, reply);
            }
            Notice::Call { to, body, purpose } => self.ring_call(&to, body, purpose),
            Notice::Open {
                remote,
                wanted,
                opening_max,
            } => {
                if self.links.opening_count() < opening_max {
                    self.links.open_link(cx, remote, wanted);
                }
            }
            Notice::CallBack(id) => self.links.call_back(cx, &id),
            Notice::CallBackAgain(id) => {
                if !self.links.routes.is_calling(&id) {
                    self.links.call_back(cx, &id);
                }
            }
            Notice::DropLinks => self.links.drop_links(cx),
            Notice::Raised => self.links.drop_links_to_outsiders(cx),
            Notice::Garbage => self.files.note_garbage(cx),
            Notice::UploadsExpired(records) => self.bucket.expire(records),
            Notice::RingAbandoned(boards) => self.files.await_former_ring(cx, boards),
            Notice::DropLinksTo(id) => self.links.drop_link_to(cx, &id),
            Notice::Acknowledged { by, stamp } => self.member.note_acknowledged(&by, stamp),
            Notice::VersionsDiffer { key, one, other } => {
                self.member.check_conflict(cx, &key, one, other)
            }
            Notice::ReplicaLags { replica, key } => {
                self.repair.on_replica_lag(cx, replica, &key);
            }
            Notice::HandoffWanted => self.repair.request_handoff(cx),
            Notice::HandoffUrgent => self.repair.hurry_handoff(cx),
            Notice::Restored => self.repair.abandon_comparisons(),
            Notice::HandoffAborted => self.repair.abandon_pass(),
            Notice::Lagging(id) => self.repair.handoff.note_lagging(id),
            Notice::CompareReplicas => {
                self.repair.compare_all_replicas(cx);
                self.repair.reset_collection();
            }
            Notice::ReplicaDown(id) => {
                self.bucket.on_replica_down(cx, &id);
                self.files.on_peer_down(cx, &id);
                self.integrity.handle_event(cx, DataEvent::PeerOffline(id));
                self.pair.on_offline(cx, &id);
                self.bucket.flush_readings(cx);
                self.on_peer_failed(&id);
                self.member.remove_former_identities(&mut self.cx);
            }
            Notice::Discard(reason) => {
                self.integrity
                    .handle_event(cx, DataEvent::SettingAside(reason));
                if reason == AsideReason::Removed {
                    self.program.prepare_for_ring(cx);
                }
                let has_left = matches!(reason, AsideReason::Left | AsideReason::Removed);
                if has_left && self.strong.is_founded() {
                    // Strong keys are outdated like records, so the board waits for its ring.
                    let event = DataEvent::SetAside(cx.clock.high_water());
                    self.integrity.handle_event(cx, event);
                }
                self.repair.discard_items(cx);
                self.bucket.find_deadlines(cx);
                self.follow.restart_followers();
            }
            Notice::Data(event) => self.handle_data_event(event),
            Notice::Compare(id) => self.repair.compare_soon(cx, id),
            // The board lacks blocks until its peer has sent everything again.
            Notice::HasRoom(id) if id == cx.me => {
                self.pair.start_waiting(cx);
                self.pair.advance(cx);
            }
            Notice::HasRoom(id) => self.repair.resync(cx, id),
            Notice::Resync(id) => {
                self.repair.resync(cx, id);
                self.pair.on_sync_started();
            }
            Notice::LoneChanged => self.strong.handle_membership_change(cx),
            Notice::Pair => self.pair.advance(cx),
            Notice::LookUp { operation, key } => {
                if !self.chord.look_up_coordinator(operation, &key) {
                    self.bucket.retry_lookup(cx, operation);
                }
            }
            Notice::FutureStamp(key) => self.bucket.start_restamp(cx, &key),
            Notice::Strays(strays) => self.bucket.resolve_strays(cx, strays),
            Notice::UpToDate(boards) => {
                self.member.on_handoff_confirmed(cx, &boards);
                for id in boards {
                    self.integrity.handle_event(cx, DataEvent::SentAll(id));
                    self.pair.on_sent_all(cx, id);
                }
            }
            Notice::EntriesChanged => {
                self.follow.on_boards_changed(cx);
                self.pair.advance(cx);
                self.strong.handle_membership_change(cx);
                self.program.members_changed(cx);
                self.files
                    .on_roster_changed(cx, self.trust.keys().revoked());
                self.bucket.retry_operations(cx);
                self.members_changed();
                self.integrity
                    .handle_event(&mut self.cx, DataEvent::MembersChanged);
            }
            Notice::NeighbourhoodChanged => self.watch_neighbourhood(),
            Notice::YieldCredential => self.trust.yield_credential(cx, &mut self.links),
            Notice::GossipWith(id) => {
                let unlinked = self.trust.gossip_credential(cx, &mut self.links, &id);
                self.connect(unlinked);
                self.program.compare_with(&mut self.cx, &id);
            }
            Notice::OtherRing(id, ring) => self.compare_weights(id, ring, None),
            Notice::RingChanged { has_parted: true } => self.program.keep_revocations(cx),
            Notice::RingChanged { .. } => self.program.prepare_for_ring(cx),
            Notice::ContactLearnt(contact) => self.chord.learn(*contact),
            Notice::PeerOnline(id) => {
                self.follow.on_boards_changed(cx);
                self.pair.on_reachable(cx, &id);
                self.strong.handle_membership_change(cx);
                self.files.note_garbage(cx);
                self.integrity.handle_event(cx, DataEvent::PeerOnline);
                self.member.remove_former_identities(cx);
                self.chord.note_alive(id)
            }
            Notice::RingFounded => {
                // A store that another board wrote holds the strong keys of another ring.
                self.strong.handle_membership_change(cx);
                self.chord.found_ring(cx);
                self.integrity.handle_event(cx, DataEvent::MembersChanged);
            }
            Notice::RingResumed => {
                trust::drop_uncompared_links(cx, &mut self.links, None);
                self.chord.resume_ring(cx);
                self.integrity.handle_event(cx, DataEvent::MembersChanged);
            }
            Notice::RingEntered { sponsor, anew } => {
                trust::drop_uncompared_links(cx, &mut self.links, Some(sponsor));
                self.chord.join_ring_at(cx, sponsor, anew);
            }
            Notice::RingLeft { orderly } => {
                self.strong.handle_left(cx);
                self.chord.leave(orderly)
            }
            Notice::JoinDone(call) => {
                let reply = self.chord.joined_reply(cx);
                cx.out.answer(call, Ok(reply));
            }
            Notice::LeaveStarted => {
                self.bucket.flush_readings(cx);
                self.integrity.check_receivers(cx);
            }
            Notice::ReceiversChecked(Ok(())) => self.repair.prepare_leave(cx),
            Notice::ReceiversChecked(Err(reason)) => self.member.refuse_leave(cx, reason),
            Notice::LeaveProgress => self.member.extend_leave(cx),
            Notice::DisklessLeave => self.repair.handoff.begin_counting(),
            Notice::LeaveCancelled => self.repair.handoff.cancel_leave(),
            Notice::LeaveDone(call) => {
                let (transferred, to) = self.repair.handoff.transferred();
                let left = Reply::Left { transferred, to };
                cx.out.answer(call, Ok(left));
            }
            Notice::ReadyToLeave => self.member.announce_leave(cx),
            Notice::HandoffDone => {
                if !self.strong.delays_leave(cx) {
                    self.member.on_handoff_done(cx);
                }
            }
            Notice::Scan { call, page } => {
                if let Err(error) = self.scan(call, page, Form::Shown) {
                    self.cx.out.answer(call, Err(error));
                }
            }
            Notice::StrongPageWanted { scan, page } => self.strong.scan_page(cx, scan, page),
            Notice::StrongPage { scan, page } => {
                self.bucket.on_strong_page(cx, scan, page);
            }
            Notice::Tell(remark) => self.program.tell(cx, &remark),
            Notice::TimerFinished { name, version } => {
                self.program.expire(cx, name, version);
            }
            Notice::KeysExpired { keys, version } => {
                self.scheduler.on_keys_expired(cx, keys, version);
            }
            Notice::DeadlinesPassed(removals) => self.follow.on_commits(cx, removals),
            Notice::KeysRemoved { keys, version } => {
                self.scheduler.on_keys_removed(cx, keys, version);
            }
            Notice::Resume { id, call } => self.run_call(id, *call),
            Notice::Ordinary { id, call } => match self.call_ordinary(id, *call) {
                Ok(Some(reply)) => self.cx.out.answer(id, Ok(reply)),
                Ok(None) => {}
                Err(error) => self.cx.out.answer(id, Err(error)),
            },
        }
    }
}
