//! Boards that wait for the owner to accept them, as both sides see it.
//!
//! A waiting board connects to each board of the other ring whenever discovery reports it. Both
//! sides learn of each other from those hellos, and forget each other when they stop. A hello is
//! not authenticated, so it opens nothing.

use std::collections::BTreeMap;

use super::Trust;
use crate::board::context::Context;
use crate::keyring::JoinRequest;
use roundel_base::activity::Admission;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::peer::{Hello, PairingState};

/// The boards that have a key of their own and do not pair, with the time of their last hello.
#[derive(Debug, Default)]
pub(super) struct Waiting(BTreeMap<Id, Time>);

impl Trust {
    /// Records the sender of a hello if it belongs to a ring that would have to accept this board.
    pub(super) fn note_closed_ring(&mut self, cx: &Context, hello: &Hello) {
        let (id, current) = (hello.contact.id, self.keys.keyring().current.kid().0);
        if hello.cluster_name != cx.settings.cluster_name || id == cx.me {
            return;
        }
        if hello.door == PairingState::Shut && cx.is_member(&id) {
            // The ring was confirmed while this board was away, so its keys have an owner.
            self.keys.note_left_behind();
        }
        let is_closed = matches!(hello.door, PairingState::Closed | PairingState::Shut);
        if !is_closed || hello.kids.first() == Some(&current) || !self.asks_to_join(cx) {
            self.waiting.0.remove(&id);
            return;
        }
        let boards = &mut self.waiting.0;
        if boards.len() >= limit::JOIN_REQUESTS_MAX && !boards.contains_key(&id) {
            let oldest = boards.iter().min_by_key(|it| *it.1).map(|it| *it.0);
            oldest.and_then(|id| boards.remove(&id));
        }
        boards.insert(id, cx.now.time);
    }

    /// Returns the boards that wait for this ring to accept them.
    pub(super) fn waiting_boards(&self, cx: &Context) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        let requests = self.keys.join_requests();
        requests.filter(move |(id, request)| self.still_asks(cx, id, request))
    }

    /// Returns the boards that still ask to join, although the owner has refused them.
    pub(super) fn refused_boards(&self, cx: &Context) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        let requests = self.keys.refused_requests();
        requests.filter(move |(id, request)| self.still_asks(cx, id, request))
    }

    fn still_asks(&self, cx: &Context, id: &Id, request: &JoinRequest) -> bool {
        cx.is_recent(request.at) && !self.is_known_member(cx, id)
    }

    /// Returns whether a board is a member that gets the cluster key without being accepted.
    pub(super) fn is_known_member(&self, cx: &Context, id: &Id) -> bool {
        cx.is_member(id) && !self.keys.is_unknown(id)
    }

    /// Returns who waits, and who is kept out.
    pub(in crate::board) fn admission_status(&self, cx: &Context) -> Admission {
        let mut closed =
            self.waiting.0.iter().filter(|(id, at)| {
                self.asks_to_join(cx) && cx.is_recent(**at) && !cx.is_online(id)
            });
        Admission {
            is_asking: closed.clone().next().is_some(),
            is_released: self.keys.is_released(),
            has_pairing_key: self.keys.has_pairing_key(),
            is_left_behind: closed.any(|(id, _)| cx.is_member(id)),
            waiting_count: self.waiting_boards(cx).count() + self.separated_boards(cx).count(),
            excluded_count: self.running_outside_count(cx),
            other_ring_count: self.other_ring_count(cx),
        }
    }

    pub(super) fn asks_to_join(&self, cx: &Context) -> bool {
        matches!(
            self.pairing_state(cx),
            PairingState::Window | PairingState::Asks
        )
    }
}
