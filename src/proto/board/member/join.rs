//! Joining: asking a member, being admitted, adopting its roster, and catching up until counted on.

use super::*;
use roundel_base::call::{JoinFailure, Unavailability};

/// A board whose place was taken asks there again after this, milliseconds.
const ASK_AGAIN_MS: (u64, u64) = (200, 500);

impl Member {
    /// Asks a member to be admitted, unless another is being asked.
    pub(in crate::board) fn ask_to_join(&mut self, cx: &mut Context, sponsor: &Id) {
        let busy = self
            .membership
            .joining
            .is_some_and(|(_, at)| cx.now.time.since(at) < JOIN_PATIENCE);
        let settling = self.membership.founding || cx.is_leaving() || cx.is_discarding;
        if cx.is_discarding && cx.phase == Phase::Alone {
            self.membership.again = Some((*sponsor, cx.now.time));
        }
        if self.meets_ring_in_doubt()
            || busy
            || settling
            || !matches!(cx.phase, Phase::Alone | Phase::Joined)
        {
            return;
        }
        if cx.is_linked(sponsor) && !cx.has_reached(sponsor) {
            // Its ring would be of no use: once it has taken a link, this comes up again.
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

    /// A board asks to be admitted, whose last membership was of this generation; in the ring of
    /// that id, if it belongs to one.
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
            return RingReply::Refused("this board is in no ring itself; ask again".into());
        };
        if roster.members().count() >= limit::ROSTER_MAX && !roster.has(&from) {
            let reason = format!("the ring has {} boards, more do not fit", limit::ROSTER_MAX);
            return RingReply::Refused(reason);
        }
        if let Some(reason) = self.why_not_diskless(cx, diskless) {
            return RingReply::Refused(reason);
        }
        if let Some(nearer) = nearer {
            return RingReply::Nearer(nearer);
        }
        let known = roster.entry(&from);
        let is_ours = known.is_some_and(|e| e.standing.belongs() && e.generation == generation);
        if is_ours && cluster == Some(roster.cluster().id) {
            // It asked while this board was in another ring, which the asker was about to join.
            return RingReply::Same;
        }
        if self.is_place_taken(cx, &from) {
            return RingReply::Same;
        }
        let standing = match diskless {
            true => Standing::Diskless,
            false => Standing::Joining,
        };
        // It asked before and has not heard the answer. A member that asks has lost what made it
        // one: it is admitted anew, and holds nothing until it has been told everything.
        let again = known.is_some_and(|e| e.standing == standing && e.generation > generation);
        if !again {
            let last = known.map_or(0, |entry| entry.generation);
            if known.is_none() && generation > 0 {
                self.note_strangers(cx, &[from]);
            }
            let generation = last.max(generation) + 1;
            self.change_entry(
                cx,
                Entry {
                    id: from,
                    generation,
                    standing,
                },
            );
        }
        let contact = cx.introduced(&from);
        if let (Some(roster), Some(contact)) = (cx.roster.as_mut(), contact) {
            roster.note_contact(contact);
        }
        self.watch_member(cx, &from);
        match &cx.roster {
            Some(roster) => RingReply::Roster(roster.state()),
            None => RingReply::Refused("this board is in no ring itself; ask again".into()),
        }
    }

    /// Mode `partial`: another board is joining where this one wants to, which is to ask again.
    /// A joiner takes its ranges from those that held them before, and knows its neighbourhood
    /// only: between any two members there is at most one joiner at a time, or so many could come
    /// at once that one knows nobody who holds what it is to have.
    fn is_place_taken(&self, cx: &Context, joiner: &Id) -> bool {
        let Some(roster) = cx.roster.as_ref().filter(|_| cx.is_partial()) else {
            return false;
        };
        let is_joining = |id: &Id| {
            let entry = roster.entry(id);
            entry.is_some_and(|entry| entry.standing == Standing::Joining)
        };
        let mut others = cx.holder_ids();
        let after = others.partition_point(|id| *id <= cx.me);
        others.rotate_left(after);
        let next = others.iter().find(|id| *id != joiner && **id != cx.me);
        !is_joining(joiner)
            && (is_joining(&cx.me) || next.is_some_and(|id| is_joining(id) && cx.is_present(id)))
    }

    pub(in crate::board) fn join_answered(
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
            Some(RingReply::Roster(state)) => self.adopt(cx, from, state),
            Some(RingReply::Nearer(contact)) => self.ask_nearer(cx, contact),
            Some(RingReply::Refused(reason)) => {
                self.membership.refused = Some((reason.clone(), cx.now.time));
                if let Some(call) = self.membership.join_call.take() {
                    cx.out.answer(call, Err(CallError::unavailable(reason)));
                }
            }
            // Another is joining at this board's place.
            Some(RingReply::Same) if cx.phase == Phase::Alone => {
                let wait = cx.jitter_ms(ASK_AGAIN_MS.0, ASK_AGAIN_MS.1);
                self.membership.again = Some((from, cx.now.time + wait));
            }
            // Of another ring: it asks again when it next hears of this one.
            Some(RingReply::Same) if cx.is_partial() => self.hurry_gossip(cx),
            _ => {}
        }
    }

    /// Asks the board again at whose place another was joining. True: there is such a board, and
    /// this one need not look for another ring or found its own.
    pub(in crate::board) fn asks_again(&mut self, cx: &mut Context) -> bool {
        match self.membership.again {
            Some((_, at)) if cx.now.time < at => true,
            Some((sponsor, _)) => {
                self.membership.again = None;
                let is_up = cx.is_linked(&sponsor);
                if is_up {
                    self.ask_to_join(cx, &sponsor);
                }
                is_up
            }
            None => false,
        }
    }

    /// Sent on to a board nearer to this one's place.
    fn ask_nearer(&mut self, cx: &mut Context, contact: Contact) {
        self.membership.join_hops += 1;
        if contact.id != cx.me && self.membership.join_hops <= limit::JOIN_HOPS_MAX {
            let sponsor = contact.id;
            cx.learn(contact);
            self.ask_to_join(cx, &sponsor);
        } else {
            self.membership.join_hops = 0;
        }
    }

    /// Admitted: the sponsor's roster is this board's from here on.
    pub(in crate::board) fn adopt(&mut self, cx: &mut Context, sponsor: Id, state: RosterState) {
        let admitted = Roster::from_state(state).around(cx.me);
        if !admitted.has(&cx.me) || admitted.cluster().name != cx.settings.cluster_name {
            return;
        }
        self.rise_above(cx, admitted.contact(&cx.me));
        let former = cx.roster.take().filter(|_| cx.phase == Phase::Joined);
        let cluster = admitted.cluster().id;
        let ended = former
            .as_ref()
            .map(|roster| roster.cluster().id)
            .filter(|id| *id != cluster);
        let changes = Changes {
            entries: admitted.state().entries,
            contacts: admitted.state().contacts,
        };
        cx.roster = Some(admitted);
        cx.view = None;
        cx.phase = Phase::Joined;
        self.membership.establish(cx.now);
        self.membership.join_address = None;
        self.membership.refused = None;
        cx.enter_ring(sponsor, ended.is_some());
        self.membership.answered.clear();
        self.membership.asked.clear();
        cx.out.events.push_back(match ended {
            Some(ended) => Event::Merged {
                survivor: cluster,
                ended,
            },
            None => Event::Joined(cluster),
        });
        cx.notify(Notice::OwnerJoined);
        self.roster_changed(cx, changes, false);
        self.contact_joined(cx);
        if let (Some(_), Some(former)) = (ended, former) {
            let strangers = cx.member_ids().into_iter().filter(|id| !former.has(id));
            let strangers: Vec<Id> = strangers.collect();
            self.note_strangers(cx, &strangers);
            self.apart_from_ring(cx, strangers);
            if cx.is_diskless() {
                // A ring follows a board that holds its data.
                return self.answer_join_call(cx);
            }
            // The others of the ring that ended follow.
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

    fn answer_join_call(&mut self, cx: &mut Context) {
        if let Some(call) = self.membership.join_call.take() {
            cx.notify(Notice::JoinEnds(call));
        }
    }

    pub(in crate::board) fn contact_joined(&mut self, cx: &mut Context) {
        let contact = cx.my_contact();
        if let Some(roster) = cx.roster.as_mut() {
            roster.note_contact(contact.clone());
            self.roster_changed(
                cx,
                Changes {
                    entries: vec![],
                    contacts: vec![contact],
                },
                true,
            );
        }
        cx.rearm(cx.now.time, Timer::Ask);
    }

    /// What this board's own entry in the roster asks of it.
    pub(in crate::board) fn own_standing(&mut self, cx: &mut Context) {
        let standing = cx.standing_of(&cx.me);
        if standing.is_some_and(Standing::belongs) {
            self.is_back(cx);
        }
        match standing {
            Some(Standing::Joining) => {
                // The roster changed, perhaps whom to ask as well.
                let soon = cx.now.time + ASK_DELAY;
                let is_soon = |(at, timer): &(Time, Timer)| *timer == Timer::Ask && *at <= soon;
                if !cx.timers.iter().any(is_soon) {
                    cx.rearm(soon, Timer::Ask);
                }
            }
            Some(Standing::Forgotten | Standing::Left) | None
                if cx.phase == Phase::Joined && cx.leaving == Leaving::No =>
            {
                self.come_back(cx);
            }
            Some(Standing::Leaving) if cx.phase == Phase::Joined && cx.leaving == Leaving::No => {
                self.take_back_leave(cx);
            }
            _ => {}
        }
    }

    /// Asks those who held this board's ranges so far for what it should have.
    pub(in crate::board) fn ask_holders(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined || cx.is_diskless() {
            return;
        }
        let Some(view) = cx.view() else { return };
        let standing = cx.standing_of(&cx.me);
        let joining = standing == Some(Standing::Joining);
        let mut open = false;
        for holder in view.old_boards().to_vec() {
            let heard = match joining {
                true => self.membership.answered.contains(&holder),
                false => !cx.unheard.contains(&holder),
            };
            if holder == cx.me || heard || !cx.is_present(&holder) {
                continue;
            }
            if self.membership.ask == 0 {
                self.membership.ask = cx.out.draw();
            }
            open = true;
            let last = self.membership.asked.insert(holder, cx.now.time);
            match last {
                // A holder that knows of this board refuses writers that do not.
                None => cx.push_roster(&holder, CallPurpose::Exchange),
                Some(last) if cx.now.time.since(last) < ASK_PERIOD => {
                    self.membership.asked.insert(holder, last);
                    continue;
                }
                Some(_) => {}
            }
            let ask = RangePage::Ask {
                operation: self.membership.ask,
            };
            cx.send(&holder, &Message::RangePage(ask));
        }
        self.check_coverage(cx);
        if open {
            cx.rearm(cx.now.time + ASK_PERIOD, Timer::Ask);
        }
    }

    /// A holder has confirmed everything this board should have of it.
    pub(in crate::board) fn holder_done(&mut self, cx: &mut Context, from: Id, operation: u64) {
        if operation == self.membership.ask {
            self.membership.answered.insert(from);
            cx.unheard.remove(&from);
            self.heard_enough(cx);
            self.end_apart(cx);
            self.check_coverage(cx);
        }
    }

    pub(in crate::board) fn check_coverage(&mut self, cx: &mut Context) {
        let Some(view) = cx.view() else { return };
        let mine = cx.roster_entry(&cx.me).cloned();
        let Some(mine) = mine.filter(|mine| mine.standing == Standing::Joining) else {
            return;
        };
        let mut heard = self.membership.answered.clone();
        heard.insert(cx.me);
        if view.is_covered_for(&cx.me, &heard) && cx.is_in_ring() {
            self.change_entry(
                cx,
                Entry {
                    standing: Standing::Member,
                    ..mine
                },
            );
        }
    }

    /// A link to an address that nobody was expected at could not be had.
    pub(in crate::board) fn probe_failed(&mut self, cx: &mut Context, remote: SocketAddr) {
        if self.nobody_is_elsewhere(cx, remote) {
            return;
        }
        if self.membership.clone_probe == Some(remote) {
            self.membership.clone_probe = None;
        }
        if self.membership.join_address == Some(remote) {
            self.join_failed(cx, JoinFailure::Unreachable);
        }
        let known = cx.roster_contact(&cx.me);
        let elsewhere = known.filter(|it| it.endpoint != cx.settings.endpoint);
        if let Some(clone) = elsewhere.filter(|it| it.endpoint == remote).cloned() {
            // It has ended, and the others would go on looking for this board there.
            self.outlast_clone(cx, &clone);
        }
        self.hint_failed(cx, None);
    }

    /// A call to join comes to nothing.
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

    /// The call to join.
    pub(in crate::board) fn join(
        &mut self,
        cx: &mut Context,
        call: CallId,
        sponsor: SocketAddr,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_store()?;
        if cx.phase == Phase::Departed {
            self.membership.since = cx.now.time;
            self.renew_detector(cx, cx.detector.me().renewal + 1);
            match std::mem::replace(&mut cx.leaving, Leaving::No) {
                Leaving::Done => {
                    cx.phase = Phase::Alone;
                    cx.discard();
                    self.catch_up(cx);
                }
                // It left at once and nobody was told: as after a new start, its ring says whether
                // it was given up meanwhile, and what it holds is then its past.
                _ => self.resume(cx),
            }
        }
        if sponsor == cx.settings.endpoint || self.is_with(cx, &sponsor) {
            cx.notify(Notice::JoinEnds(call));
            return Ok(None);
        }
        if self.membership.join_call.is_some() {
            return Err(Unavailability::JoinInProgress.into());
        }
        self.membership.join_call = Some(call);
        self.membership.join_address = Some(sponsor);
        self.membership.join_until = cx.now.time + JOIN_TIME_MAX;
        cx.open_link(sponsor, None);
        cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
        Ok(None)
    }

    /// The board there is in this one's ring, and present.
    fn is_with(&self, cx: &Context, address: &SocketAddr) -> bool {
        let belongs = cx.phase == Phase::Joined && !cx.is_returning();
        let contacts = cx.roster.iter().flat_map(|r| r.state().contacts);
        let mut there = contacts.filter(|contact| contact.endpoint == *address);
        belongs && there.any(|contact| cx.is_present(&contact.id))
    }

    /// A call to join ends in time, whatever this board belongs to.
    pub(in crate::board) fn look_after_join(&mut self, cx: &mut Context) {
        let Some(address) = self.membership.join_address else {
            return;
        };
        if self.is_with(cx, &address) {
            self.membership.join_address = None;
            self.answer_join_call(cx);
        } else if cx.is_discarding || cx.is_returning() {
            // What it held is dropped first, which takes as long as it takes.
            self.membership.join_until = cx.now.time + JOIN_TIME_MAX;
            cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
        } else if cx.now.time >= self.membership.join_until {
            self.join_failed(cx, JoinFailure::NoRing);
        } else {
            if let Some(there) = cx.peer_at(&address).filter(|_| cx.is_partial()) {
                // Its place may be far from here, so that no roster has both.
                cx.compare_rosters(&there);
            }
            cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
        }
    }

    /// A board of this one's ring has answered, perhaps the one that the call to join names.
    pub(in crate::board) fn met_in_ring(&mut self, cx: &mut Context, board: &Id) {
        let Some(address) = self.membership.join_address else {
            return;
        };
        let belongs = cx.phase == Phase::Joined && !cx.is_returning();
        if belongs && cx.peer_at(&address) == Some(*board) {
            self.membership.join_address = None;
            self.answer_join_call(cx);
        }
    }
}
