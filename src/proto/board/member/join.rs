//! A new board must not count as a replica before it has the data. For example, two empty boards
//! would form a quorum that finds no key.
//!
//! Joining: requesting admission from a member, adopting its roster, and catching up to become a
//! full member.
//!
//! In mode `partial`, a joining board is redirected until it reaches its predecessor. It enters the
//! roster before the pointers, or lookups would reach a board that its neighbours do not know. Only
//! one board at a time joins between two members. If thirty joined a ring of four at once, they
//! would know only each other, fetch no data, and return "not found" for existing keys.

use super::*;
use roundel_base::call::{JoinFailure, Unavailability};

/// Range of the delay before a retry when another board is joining at the same position, in
/// milliseconds.
const JOIN_RETRY_MS: (u64, u64) = (200, 500);
/// The wait for further admissions, for each joining board beyond two, and in all.
const ADMISSION_TIME: Duration = Duration::from_millis(25);
const ADMISSION_WAIT_MAX: Duration = Duration::from_millis(200);

impl Member {
    /// Sends a join request to a member, unless another request is pending.
    pub(in crate::board) fn request_join(&mut self, cx: &mut Context, sponsor: &Id) {
        let busy = self
            .membership
            .joining
            .is_some_and(|(_, at)| cx.now.time.since(at) < JOIN_REQUEST_TIMEOUT);
        let settling = self.membership.founding || cx.is_leaving() || cx.is_discarding;
        if cx.is_discarding && cx.phase == Phase::Alone {
            self.membership.join_retry = Some((*sponsor, cx.now.time));
        }
        if self.note_ring_found()
            || busy
            || settling
            || !matches!(cx.phase, Phase::Alone | Phase::Joined)
        {
            return;
        }
        if cx.is_linked(sponsor) && !cx.has_reached(sponsor) {
            // A ring that this board cannot reach is useless. The join is retried once the sponsor
            // accepts a link.
            return cx.notify(Notice::CallBack(*sponsor));
        }
        self.membership.joining = Some((*sponsor, cx.now.time));
        let mine = cx.roster_entry(&cx.me);
        let generation = mine.map_or(0, |entry| entry.generation);
        let roster = cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined);
        let body = RingCall::Join {
            generation,
            cluster: roster.map(|roster| roster.cluster().id),
            diskless: cx.is_diskless(),
        };
        cx.call(sponsor, body, CallPurpose::Join);
    }

    /// Handles a join request. `generation` is that of the joiner's last membership, and `cluster`
    /// is its current ring, if any.
    pub(in crate::board) fn admit(
        &mut self,
        cx: &mut Context,
        from: Id,
        (generation, cluster): (u32, Option<ClusterId>),
        diskless: bool,
        nearer: Option<Contact>,
    ) -> RingReply {
        if diskless {
            self.note_diskless(cx, &from);
        }
        let Some(roster) = cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined) else {
            return RingReply::Refused("this board has not joined a ring yet; try again".into());
        };
        if roster.members().count() >= limit::ROSTER_MAX && !roster.has(&from) {
            let max = limit::ROSTER_MAX;
            let reason = format!("the ring is full: it has the maximum of {max} boards");
            return RingReply::Refused(reason);
        }
        if let Some(reason) = self.diskless_refusal(cx, diskless) {
            return RingReply::Refused(reason);
        }
        if let Some(nearer) = nearer {
            return RingReply::Nearer(nearer);
        }
        let known = roster.entry(&from);
        let is_ours = known.is_some_and(|e| e.standing.belongs() && e.generation == generation);
        if is_ours && cluster == Some(roster.cluster().id) {
            // The request was sent while this board was in another ring, which the sender was about
            // to join.
            return RingReply::Same;
        }
        // The joiner saw the id that this ring had before it yielded.
        let is_by_id = !diskless && cx.is_partial();
        let has_yielded = is_by_id && bootstrap::yields_to(roster.cluster().id, cluster);
        if has_yielded || self.is_position_busy(cx, &from) {
            return RingReply::Same;
        }
        let standing = match diskless {
            true => Standing::Diskless,
            false => Standing::Joining,
        };
        // The joiner is repeating a request whose reply it missed. In contrast, a member that
        // requests to join has lost its state. It joins again, and counts as empty until it
        // has received all its items.
        let is_repeat = known.is_some_and(|e| e.standing == standing && e.generation > generation);
        if !is_repeat {
            let last = known.map_or(0, |entry| entry.generation);
            if known.is_none() && generation > 0 {
                self.note_merged_boards(cx, &[from]);
            }
            let generation = last.max(generation) + 1;
            let entry = Entry {
                id: from,
                generation,
                standing,
            };
            self.change_entry(cx, entry);
        }
        let contact = cx.linked_contact(&from);
        if let (Some(roster), Some(contact)) = (cx.roster.as_mut(), contact) {
            roster.note_contact(contact);
        }
        self.watch_member(cx, &from);
        match &cx.roster {
            Some(roster) => RingReply::Roster(roster.state()),
            None => RingReply::Refused("this board has not joined a ring yet; try again".into()),
        }
    }

    /// Mode `partial`: returns whether another board is joining at this position, so that `joiner`
    /// must retry. A joiner takes its ranges from their previous replicas, but knows only its
    /// neighbourhood. Only one board may therefore join between two members at a time. Otherwise a
    /// joiner might know none of the boards that hold its items.
    fn is_position_busy(&self, cx: &Context, joiner: &Id) -> bool {
        let Some(roster) = cx.roster.as_ref().filter(|_| cx.is_partial()) else {
            return false;
        };
        let is_joining = |id: &Id| {
            let entry = roster.entry(id);
            entry.is_some_and(|entry| entry.standing == Standing::Joining)
        };
        let mut others = cx.storage_member_ids();
        let after = others.partition_point(|id| *id <= cx.me);
        others.rotate_left(after);
        let next = others.iter().find(|id| *id != joiner && **id != cx.me);
        !is_joining(joiner)
            && (is_joining(&cx.me) || next.is_some_and(|id| is_joining(id) && cx.is_online(id)))
    }

    pub(in crate::board) fn on_join_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        reply: Option<RingReply>,
    ) {
        if self
            .membership
            .joining
            .is_none_or(|(sponsor, _)| sponsor != from)
        {
            return;
        }
        self.membership.joining = None;
        if !matches!(reply, Some(RingReply::Nearer(_))) {
            self.membership.join_hops = 0;
        }
        match reply {
            Some(RingReply::Roster(state)) => self.adopt_roster(cx, from, state),
            Some(RingReply::Nearer(contact)) => self.follow_redirect(cx, contact),
            Some(RingReply::Refused(reason)) => {
                self.membership.refused = Some((reason.clone(), cx.now.time));
                if let Some(call) = self.membership.join_call.take() {
                    cx.out.answer(call, Err(CallError::unavailable(reason)));
                }
            }
            // Another board is joining at this board's position.
            Some(RingReply::Same) if cx.phase == Phase::Alone => {
                let wait = cx.jitter_ms(JOIN_RETRY_MS.0, JOIN_RETRY_MS.1);
                self.membership.join_retry = Some((from, cx.now.time + wait));
            }
            // This board is in another ring. It retries after the next gossip with the sponsor's
            // ring.
            Some(RingReply::Same) if cx.is_partial() => self.hurry_gossip(cx),
            _ => {}
        }
    }

    /// Retries the join at a sponsor that was busy with another joiner. Returns true if there is
    /// such a sponsor, so that this board need not find or found another ring.
    pub(in crate::board) fn retry_join(&mut self, cx: &mut Context) -> bool {
        match self.membership.join_retry {
            Some((_, at)) if cx.now.time < at => true,
            Some((sponsor, _)) => {
                self.membership.join_retry = None;
                let is_up = cx.is_linked(&sponsor);
                if is_up {
                    self.request_join(cx, &sponsor);
                }
                is_up
            }
            None => false,
        }
    }

    /// Follows a redirect to a board nearer to this board's position.
    fn follow_redirect(&mut self, cx: &mut Context, contact: Contact) {
        self.membership.join_hops += 1;
        if contact.id != cx.me && self.membership.join_hops <= limit::JOIN_HOPS_MAX {
            let sponsor = contact.id;
            cx.learn(contact);
            self.request_join(cx, &sponsor);
        } else {
            self.membership.join_hops = 0;
        }
    }

    /// Adopts the sponsor's roster after admission.
    pub(in crate::board) fn adopt_roster(
        &mut self,
        cx: &mut Context,
        sponsor: Id,
        state: RosterState,
    ) {
        let admitted = Roster::from_state(state).around(cx.me);
        if !admitted.has(&cx.me) || admitted.cluster().name != cx.settings.cluster_name {
            return;
        }
        let cluster = admitted.cluster().id;
        if !self.may_enter(cx, &sponsor, cluster) {
            return;
        }
        self.raise_boot_above(cx, admitted.contact(&cx.me));
        let was_in_ring = self.end_yielding(cx, cluster) || cx.phase == Phase::Joined;
        let former = cx.roster.take().filter(|_| was_in_ring);
        let ended = former
            .as_ref()
            .map(|roster| roster.cluster().id)
            .filter(|id| *id != cluster);
        let changes = Changes {
            entries: admitted.state().entries,
            contacts: admitted.state().contacts,
        };
        cx.roster = Some(admitted);
        if let Some(former) = former.as_ref().filter(|_| ended.is_some()) {
            let others = former.holders().map(|it| it.id).filter(|id| *id != cx.me);
            cx.notify(Notice::RingAbandoned(others.collect()));
        }
        cx.view = None;
        cx.phase = Phase::Joined;
        self.membership.join_address = None;
        self.membership.refused = None;
        cx.enter_ring(sponsor, ended.is_some());
        self.membership.confirmed.clear();
        self.membership.requested.clear();
        cx.out.events.push_back(match ended {
            Some(ended) => Event::Merged {
                survivor: cluster,
                ended,
            },
            None => Event::Joined(cluster),
        });
        cx.notify(Notice::YieldCredential);
        self.roster_changed(cx, changes, false);
        self.publish_contact(cx);
        self.offer_brought_items(cx);
        if let (Some(_), Some(former)) = (ended, former) {
            let new_members = cx.member_ids().into_iter().filter(|id| !former.has(id));
            let new_members: Vec<Id> = new_members.collect();
            self.note_merged_boards(cx, &new_members);
            self.partition_from_ring(cx, new_members);
            if cx.is_diskless() {
                // Other boards follow only a board that holds their ring's data.
                return self.answer_join_call(cx);
            }
            // The other members of the ended ring follow.
            let others: Vec<Id> = former
                .members()
                .map(|e| e.id)
                .filter(|id| *id != cx.me)
                .collect();
            for other in others {
                cx.push_roster(&other, CallPurpose::Exchange);
            }
        }
        self.answer_join_call(cx);
    }

    fn offer_brought_items(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.membership.brings_items) {
            // The members take a new board to be empty, and request nothing from it.
            for id in cx.storage_member_ids() {
                if id != cx.me {
                    cx.notify(Notice::Compare(id));
                }
            }
        }
    }

    fn answer_join_call(&mut self, cx: &mut Context) {
        if let Some(call) = self.membership.join_call.take() {
            cx.notify(Notice::JoinDone(call));
        }
    }

    /// Broadcasts this board's contact after admission, unless the members learn it anyway: the
    /// sponsor broadcasts it with the new entry, and the range requests bring it to every storage
    /// member. A diskless board sends none, and in mode `partial` the sponsor has other neighbours.
    fn publish_contact(&mut self, cx: &mut Context) {
        let contact = cx.my_contact();
        let roster = cx.roster.as_mut();
        let is_new = roster.is_some_and(|roster| roster.note_contact(contact.clone()));
        if is_new || cx.is_diskless() || cx.is_partial() {
            let changes = Changes {
                entries: vec![],
                contacts: vec![contact],
            };
            self.roster_changed(cx, changes, true);
        }
        cx.rearm(cx.now.time, Timer::RequestRanges);
    }

    /// Acts on this board's own standing in the roster.
    pub(in crate::board) fn apply_own_standing(&mut self, cx: &mut Context) {
        let standing = cx.standing_of(&cx.me);
        if standing.is_some_and(Standing::belongs) {
            self.end_rejoin(cx);
        }
        // A board is not asked while it joins. An earlier request may have been lost, so it counts
        // only while the timer repeats it.
        let requested = &self.membership.requested;
        let is_asked = |id: &Id| requested.contains_key(id) && cx.is_armed(Timer::RequestRanges);
        let is_unasked = |id: &Id| cx.is_online(id) && !is_asked(id);
        match standing {
            Some(Standing::Member) if !cx.unsynced.iter().any(is_unasked) => {}
            Some(Standing::Joining | Standing::Member) => {
                // The roster has changed, and perhaps also the boards to request ranges from.
                let soon = cx.now.time + RANGE_REQUEST_DELAY;
                let is_soon =
                    |(at, timer): &(Time, Timer)| *timer == Timer::RequestRanges && *at <= soon;
                if !cx.timers.iter().any(is_soon) {
                    cx.rearm(soon, Timer::RequestRanges);
                }
            }
            Some(Standing::Forgotten | Standing::Left) | None
                if cx.phase == Phase::Joined && cx.leaving == Leaving::No =>
            {
                self.advance_rejoin(cx);
            }
            Some(Standing::Leaving) if cx.phase == Phase::Joined && cx.leaving == Leaving::No => {
                self.cancel_leave(cx);
            }
            _ => {}
        }
    }

    /// Requests this board's items from the previous replicas of its ranges.
    pub(in crate::board) fn request_ranges(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined || cx.is_diskless() {
            return;
        }
        let Some(view) = cx.view() else {
            return self.join_without_members(cx);
        };
        let standing = cx.standing_of(&cx.me);
        let joining = standing == Some(Standing::Joining);
        if joining && cx.data.is_taking_blocks {
            return cx.rearm(cx.now.time + RANGE_REQUEST_PERIOD, Timer::RequestRanges);
        }
        if let Some(end) = self.end_of_admissions(cx).filter(|_| joining) {
            return cx.rearm(end, Timer::RequestRanges);
        }
        let mut is_pending = false;
        for member in view.old_boards().to_vec() {
            let synced = match joining {
                true => self.membership.confirmed.contains(&member),
                false => !cx.unsynced.contains(&member),
            };
            if member == cx.me || synced || !cx.is_online(&member) {
                continue;
            }
            if self.membership.range_request == 0 {
                self.membership.range_request = cx.out.next_id();
            }
            is_pending = true;
            let last = self.membership.requested.insert(member, cx.now.time);
            match last {
                // Once a replica knows of this board, it refuses coordinators that do not.
                None => cx.push_roster(&member, CallPurpose::Exchange),
                Some(last) if cx.now.time.since(last) < RANGE_REQUEST_PERIOD => {
                    self.membership.requested.insert(member, last);
                    continue;
                }
                Some(_) => {}
            }
            let request = RangePage::Ask {
                operation: self.membership.range_request,
            };
            cx.send(&member, &Message::RangePage(request));
        }
        self.check_coverage(cx);
        if is_pending {
            cx.rearm(cx.now.time + RANGE_REQUEST_PERIOD, Timer::RequestRanges);
        }
    }

    /// Returns until when further boards are expected, if many are joining. They then all take
    /// their ranges from the same members in one pass. Otherwise each would also have to ask every
    /// board that has finished before it.
    fn end_of_admissions(&self, cx: &Context) -> Option<Time> {
        let members = cx.roster.as_ref()?.members();
        let joiners = members.filter(|entry| entry.standing == Standing::Joining);
        let wait = (ADMISSION_TIME * joiners.skip(2).count() as u32).min(ADMISSION_WAIT_MAX);
        Some(self.membership.last_admission + wait).filter(|end| cx.now.time < *end)
    }

    /// Ends the join if no full member is left to complete it. A clone may have asked to join in
    /// the name of the last one, or a confirmation may have removed it.
    fn join_without_members(&mut self, cx: &mut Context) {
        let mine = cx.roster_entry(&cx.me).filter(|_| !cx.is_partial());
        if let Some(mine) = mine.filter(|it| it.standing == Standing::Joining).cloned() {
            let standing = Standing::Member;
            self.change_entry(cx, Entry { standing, ..mine });
            cx.notify(Notice::CompareReplicas);
        }
    }

    /// Handles a storage member's confirmation that it has sent everything that this board should
    /// hold.
    pub(in crate::board) fn on_ranges_done(&mut self, cx: &mut Context, from: Id, operation: u64) {
        if operation == self.membership.range_request {
            self.membership.confirmed.insert(from);
            cx.unsynced.remove(&from);
            self.check_caught_up(cx);
            self.clear_partition(cx);
            cx.notify(Notice::Data(DataEvent::ReceivedAll));
            self.check_coverage(cx);
        }
    }

    pub(in crate::board) fn check_coverage(&mut self, cx: &mut Context) {
        let Some(view) = cx.view() else { return };
        let mine = cx.roster_entry(&cx.me).cloned();
        let Some(mine) = mine.filter(|mine| mine.standing == Standing::Joining) else {
            return;
        };
        let mut synced = self.membership.confirmed.clone();
        synced.insert(cx.me);
        if view.is_covered_for(&cx.me, &synced) && cx.is_in_pointer_ring() && !cx.data.is_importing
        {
            self.change_entry(
                cx,
                Entry {
                    standing: Standing::Member,
                    ..mine
                },
            );
        }
    }

    /// Handles a failed link to an address at which no particular board was expected.
    pub(in crate::board) fn on_connect_failed(&mut self, cx: &mut Context, remote: SocketAddr) {
        if self.rule_out_clone_at(cx, remote) {
            return;
        }
        if self.membership.join_address == Some(remote) {
            self.join_failed(cx, JoinFailure::Unreachable);
        }
        self.hint_failed(cx, None);
    }

    /// Fails the pending join call.
    pub(in crate::board) fn join_failed(&mut self, cx: &mut Context, cause: JoinFailure) {
        let address = self.membership.join_address.take();
        if let (Some(address), Some(call)) = (address, self.membership.join_call.take()) {
            let cluster = cx.settings.cluster_name.clone();
            let reason = Unavailability::JoinFailed {
                cluster,
                address,
                cause,
            };
            cx.out.answer(call, Err(reason.into()));
        }
    }

    /// Handles a client's call to join the ring at `sponsor`.
    pub(in crate::board) fn join(
        &mut self,
        cx: &mut Context,
        call: CallId,
        sponsor: SocketAddr,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_store()?;
        if cx.phase == Phase::Departed {
            self.membership.since = cx.now.time;
            self.reset_detector(cx, cx.detector.me().renewal + 1);
            match std::mem::replace(&mut cx.leaving, Leaving::No) {
                Leaving::Done => {
                    cx.phase = Phase::Alone;
                    cx.discard(AsideReason::Moved);
                    self.begin_catch_up(cx);
                }
                // The board left immediately, without notice. As after a restart, its ring reports
                // whether it was removed meanwhile, in which case its items are outdated.
                _ => self.resume(cx),
            }
        }
        if sponsor == cx.settings.endpoint || self.is_member_at(cx, &sponsor) {
            cx.notify(Notice::JoinDone(call));
            return Ok(None);
        }
        if self.membership.join_call.is_some() {
            return Err(Unavailability::JoinInProgress.into());
        }
        self.membership.join_call = Some(call);
        self.membership.join_address = Some(sponsor);
        self.membership.join_deadline = cx.now.time + JOIN_TIME_MAX;
        cx.open_link(sponsor, None);
        cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
        Ok(None)
    }

    /// Returns whether the board at an address is an online member of this board's ring.
    fn is_member_at(&self, cx: &Context, address: &SocketAddr) -> bool {
        let belongs = cx.phase == Phase::Joined && !cx.is_rejoining();
        let contacts = cx.roster.iter().flat_map(|r| r.state().contacts);
        let mut at_address = contacts.filter(|contact| contact.endpoint == *address);
        belongs && at_address.any(|contact| cx.is_online(&contact.id))
    }

    /// Advances the pending join call and enforces its deadline, in any phase.
    pub(in crate::board) fn advance_join_call(&mut self, cx: &mut Context) {
        let Some(address) = self.membership.join_address else {
            return;
        };
        if self.is_member_at(cx, &address) {
            self.membership.join_address = None;
            self.answer_join_call(cx);
        } else if cx.is_discarding || cx.is_rejoining() {
            // The old items are set aside first, and that time does not count towards the deadline.
            self.membership.join_deadline = cx.now.time + JOIN_TIME_MAX;
            cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
        } else if cx.now.time >= self.membership.join_deadline {
            self.join_failed(cx, JoinFailure::NoRing);
        } else {
            if let Some(at_address) = cx.peer_at(&address).filter(|_| cx.is_partial()) {
                // The board's position may be so distant that no roster contains both.
                cx.compare_rosters(&at_address);
            }
            cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
        }
    }

    /// Completes the join call if this member of the same ring is the board that the call names.
    pub(in crate::board) fn on_member_reply(&mut self, cx: &mut Context, board: &Id) {
        let Some(address) = self.membership.join_address else {
            return;
        };
        let belongs = cx.phase == Phase::Joined && !cx.is_rejoining();
        if belongs && cx.peer_at(&address) == Some(*board) {
            self.membership.join_address = None;
            self.answer_join_call(cx);
        }
    }
}
