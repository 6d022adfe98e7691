//! A board must know its peer's state before that peer fails. For example, it may serve alone only
//! if the peer has sent it everything.
//!
//! This module exchanges statuses with the other boards, and publishes the result to the other
//! parts.
//!
//! The peer gets every change. Other members get those that concern lone writes, and then send
//! their requests to the survivor. They also learn of a stop, so that the ring's address moves.

use std::collections::BTreeMap;

use super::{Pair, is_intact};
use crate::board::context::{ALONE_TIME, Context, DataEvent, Lone, Notice, Phase};
use roundel_base::id::Id;
use roundel_base::member::{IncarnationId, Standing};
use roundel_base::pair::{Front, PairState, PairStatus};
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::IntegrityMessage;

/// The other members that get a status. In a large ring, only the lowest ids are ever elected.
const INFORMED_MAX: usize = 16;

/// The last status from each other board, and this board's own.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    received: BTreeMap<Id, (IncarnationId, u64, PairStatus)>,
    own: PairStatus,
    /// Counts the statuses that were sent, because two links may deliver them out of order.
    number: u64,
}

impl Statuses {
    /// Returns a board's status, unless it has restarted or gone offline since.
    pub(super) fn of(&self, cx: &Context, id: &Id) -> Option<PairStatus> {
        let (life, _, status) = self.received.get(id)?;
        let contact = cx
            .linked
            .get(id)
            .map(|it| &it.contact)
            .or(cx.roster_contact(id));
        (contact?.life == *life).then_some(*status)
    }

    pub(super) fn send(&mut self, cx: &mut Context, to: &Id) {
        if cx.is_linked(to) || cx.is_online(to) {
            self.number += 1;
            let message = IntegrityMessage::Pair(cx.settings.life, self.number, Box::new(self.own));
            cx.send(to, &Message::Integrity(message));
        }
    }
}

impl Pair {
    /// Handles a status from another board.
    pub(in crate::board) fn handle_status(
        &mut self,
        cx: &mut Context,
        from: Id,
        (life, number, status): (IncarnationId, u64, PairStatus),
    ) {
        let is_current = cx
            .linked
            .get(&from)
            .is_some_and(|it| it.contact.life == life);
        let last = self
            .statuses
            .received
            .get(&from)
            .filter(|it| it.0 == life)
            .copied();
        if !is_current || last.is_some_and(|it| it.1 >= number) {
            return;
        }
        // A joiner may get a status before its roster.
        (self.statuses.received).retain(|id, _| cx.is_member(id) || cx.is_linked(id));
        self.statuses.received.insert(from, (life, number, status));
        self.note_heard(cx, &from);
        self.advance(cx);
        // The sender may have dropped this board's status, or is a removed board that needs one.
        let is_new = last.is_none_or(|it| it.2.round != status.round);
        if (is_new && self.peer == Some(from)) || (status.is_guarded && !cx.pair.is_guarded) {
            self.statuses.send(cx, &from);
        }
    }

    /// Records a sign of life.
    pub(in crate::board) fn note_heard(&mut self, cx: &Context, from: &Id) {
        if self.peer.as_ref() == Some(from) {
            self.watch.hear_peer(cx.now.time);
        }
    }

    /// Handles a new link or member. The link before it may have lost a status.
    pub(in crate::board) fn on_reachable(&mut self, cx: &mut Context, id: &Id) {
        if cx.is_linked(id) {
            self.watch.ask_again();
        }
        self.advance(cx);
        if self.peer.is_some() && cx.is_member(id) {
            self.statuses.send(cx, id);
        }
    }

    /// Repeats the status for a peer that has a second link.
    pub(in crate::board) fn on_link_closed(&mut self, cx: &mut Context) {
        if let Some(peer) = self.peer.filter(|it| cx.is_linked(it)) {
            self.statuses.send(cx, &peer);
        }
    }

    pub(in crate::board) fn on_offline(&mut self, cx: &mut Context, id: &Id) {
        self.statuses.received.remove(id);
        if self.peer == Some(*id) {
            // Whatever the peer has confirmed is void, but a paired board stays paired.
            self.round = self.round.wrapping_add(1);
        }
        self.advance(cx);
    }

    /// Returns the peer if this board writes without it.
    fn absent(&self, cx: &Context) -> Option<Id> {
        let is_absent = |peer: &Id| match cx.is_online(peer) {
            true => {
                !self.has_resigned && self.statuses.of(cx, peer).is_some_and(|it| it.has_resigned)
            }
            false => {
                self.stored.mandate.is_some()
                    || self.statuses.own.absent == Some(*peer)
                    || cx.counters.is_down_for(cx.now.time, peer, ALONE_TIME)
            }
        };
        let may_write = cx.settings.writes_alone && cx.phase == Phase::Joined;
        self.peer.filter(|it| may_write && is_absent(it))
    }

    fn own_state(&self, cx: &Context, absent: Option<Id>) -> PairState {
        let Some(peer) = self.peer else {
            return if cx.pair.is_guarded {
                PairState::Comparing
            } else {
                PairState::Ordinary
            };
        };
        let may_take_over =
            self.stored.mandate.is_some() || (self.is_paired && self.watch.has_router());
        let is_silent = self.watch.is_silent(cx.now.time) || !cx.is_linked(&peer);
        match (absent, self.stored.durable()) {
            (Some(_), Some(mandate)) => PairState::Mandated(mandate.cause),
            (Some(_), None) if may_take_over || self.is_paired => PairState::Deciding,
            (Some(_), None) if self.is_enabled(cx) && is_intact(cx) => PairState::Waiting {
                synced_ms: cx.data.synced_ms,
            },
            (None, _) if cx.pair.is_guarded => PairState::Comparing,
            (None, _) if may_take_over && is_silent => PairState::Deciding,
            _ => PairState::Ordinary,
        }
    }

    /// Sends this board's status if it has changed, and sets the flags for the other parts.
    pub(super) fn publish(&mut self, cx: &mut Context) {
        let absent = self.absent(cx);
        let own = PairStatus {
            round: self.round,
            sent_for: self.sent_for(),
            is_paired: self.is_paired,
            has_mandate: self.stored.may_be_on_disk,
            has_written: self.peer.is_some() && cx.pair.written_without == self.peer,
            has_resigned: self.is_stopping || (self.has_resigned && self.peer.is_some()),
            is_guarded: cx.pair.is_guarded,
            is_intact: is_intact(cx) && cx.is_fully_replicated(),
            gateway: self.watch.gateway,
            absent,
            state: self.own_state(cx, absent),
        };
        let before = std::mem::replace(&mut self.statuses.own, own);
        if let Some(peer) = self.peer.filter(|_| before != own) {
            self.statuses.send(cx, &peer);
        }
        let public = |it: PairStatus| (it.absent, it.state, it.has_resigned);
        if public(before) != public(own) {
            if before.absent.or(own.absent).is_some() {
                cx.notify(Notice::Data(DataEvent::PairChanged));
            }
            let others = cx
                .online_peers()
                .into_iter()
                .filter(|it| Some(*it) != self.peer);
            for id in others.take(INFORMED_MAX) {
                self.statuses.send(cx, &id);
            }
        }
        let boards = cx.pair_boards().into_iter().flatten();
        let online = boards.clone().filter(|id| cx.is_online(id));
        let others = online.filter_map(|id| Some((id, self.statuses.of(cx, &id)?)));
        let all = std::iter::once((cx.me, own)).chain(others);
        let lone = all.clone().find_map(|(survivor, it)| {
            let absent = it.absent.filter(|id| boards.clone().any(|it| it == *id))?;
            // A peer that has yet to notice this board's return is not followed.
            (absent != cx.me || self.has_resigned).then_some((Lone { survivor, absent }, it.state))
        });
        let mut states = all.clone().map(|it| it.1.state);
        let pending = states.find(|it| matches!(it, PairState::Deciding | PairState::Comparing));
        let is_complete = |it: PairStatus| (it.is_paired || it.has_mandate) && it.is_intact;
        let has_complete_replica = self.peer.is_some() && all.map(|it| it.1).any(is_complete);
        cx.pair.has_complete_replica = has_complete_replica;
        cx.pair.is_absent_full = lone.is_some_and(|(it, _)| {
            let is_full = cx.pair.is_absent_full || cx.data.without_room.contains(&it.absent);
            is_full && cx.is_online(&it.absent)
        });
        cx.pair.state = lone.map(|it| it.1).or(pending).unwrap_or_default();
        if std::mem::replace(&mut cx.pair.lone, lone.map(|it| it.0)).is_some() != lone.is_some() {
            cx.notify(Notice::LoneChanged);
        }
        if cx.mandated_survivor().is_none() {
            self.claims.clear();
        }
    }

    /// Returns the router's missed probes, if it would not show that a silent peer is dead.
    pub(in crate::board) fn router_misses(&self, cx: &Context) -> Option<u64> {
        let is_watching = self.is_paired && cx.pair.state == PairState::Ordinary;
        (is_watching && !self.watch.can_judge()).then_some(self.watch.misses)
    }

    /// Elects the board for the ring's name and address: the survivor of two, or else the best kind
    /// of online member. Among those, the last holder comes first, and then the lowest id.
    pub(in crate::board) fn front(&self, cx: &Context) -> Front {
        let roster = cx.roster.iter().filter(|_| cx.phase == Phase::Joined);
        let online = roster
            .flat_map(|it| it.members())
            .filter(|it| cx.is_online(&it.id));
        let holder = self.holder;
        let best = online.min_by_key(|it| {
            let status = self.statuses.of(cx, &it.id);
            (
                status.map_or(it.id == cx.me && self.is_stopping, |it| it.has_resigned),
                it.standing != Standing::Member,
                cx.data.unwritable.contains(&it.id),
                holder != Some(it.id),
                it.id,
            )
        });
        let elected = cx.pair.lone.map(|it| it.survivor).or(best.map(|it| it.id));
        if elected.is_some_and(|it| it != cx.me) {
            return Front::Other;
        }
        let has_majority = cx.storage_members().count() > 2 * cx.offline_storage_peers().len();
        let is_taking_over = cx.pair.lone.is_some() && self.is_paired && self.watch.has_own_link();
        match cx.mandated_survivor().is_some()
            || is_taking_over
            || (elected.is_some() && has_majority && !cx.is_behind())
        {
            true => Front::Serving,
            false => Front::Yielding,
        }
    }
}
