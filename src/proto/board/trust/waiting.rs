//! Boards that wait for the owner to accept them, as both sides see it.
//!
//! A waiting board connects to each board of the other ring whenever discovery reports it. Both
//! sides learn of each other from those hellos, and forget each other when they stop. A hello is
//! not authenticated, so it opens nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::board::Board;
use crate::board::context::Context;
use crate::keyring::JoinRequest;
use roundel_base::activity::Admission;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::peer::{Hello, PairingState};

/// A board is forgotten when it has sent no hello for this many of discovery's searches.
const SEARCHES_MISSED_MAX: u32 = 3;

/// The boards that have a key of their own and do not pair, with the time of their last hello.
#[derive(Debug, Default)]
pub(in crate::board) struct Waiting(BTreeMap<Id, Time>);

impl Board {
    /// Records the sender of a hello if it belongs to a ring that would have to accept this board.
    pub(in crate::board) fn note_closed_ring(&mut self, hello: &Hello) {
        let (id, current) = (hello.contact.id, self.keys.keyring().current.kid().0);
        if hello.cluster_name != self.cx.settings.cluster_name || id == self.cx.me {
            return;
        }
        if hello.door == PairingState::Shut && self.cx.is_member(&id) {
            // The ring was confirmed while this board was away, so its keys have an owner.
            self.keys.note_left_behind();
        }
        let is_closed = matches!(hello.door, PairingState::Closed | PairingState::Shut);
        if !is_closed || hello.kids.first() == Some(&current) || !self.asks_to_join() {
            self.waiting.0.remove(&id);
            return;
        }
        let boards = &mut self.waiting.0;
        if boards.len() >= limit::JOIN_REQUESTS_MAX && !boards.contains_key(&id) {
            let oldest = boards.iter().min_by_key(|it| *it.1).map(|it| *it.0);
            oldest.and_then(|id| boards.remove(&id));
        }
        boards.insert(id, self.cx.now.time);
    }

    /// Returns the boards that wait for this ring to accept them.
    pub(in crate::board) fn waiting_boards(&self) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        let requests = self.keys.join_requests();
        requests.filter(|(id, request)| self.still_asks(id, request))
    }

    /// Returns the boards that still ask to join, although the owner has refused them.
    pub(in crate::board) fn refused_boards(&self) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        let requests = self.keys.refused_requests();
        requests.filter(|(id, request)| self.still_asks(id, request))
    }

    fn still_asks(&self, id: &Id, request: &JoinRequest) -> bool {
        self.cx.is_recent(request.at) && !self.is_known_member(id)
    }

    /// Returns whether a board is a member that gets the cluster key without being accepted.
    pub(in crate::board) fn is_known_member(&self, id: &Id) -> bool {
        self.cx.is_member(id) && !self.keys.is_unknown(id)
    }

    /// Returns who waits, and who is kept out.
    pub(in crate::board) fn admission_status(&self) -> Admission {
        let mut closed = self.waiting.0.iter().filter(|(id, at)| {
            self.asks_to_join() && self.cx.is_recent(**at) && !self.cx.is_online(id)
        });
        Admission {
            is_asking: closed.clone().next().is_some(),
            is_released: self.keys.is_released(),
            has_pairing_key: self.keys.has_pairing_key(),
            is_left_behind: closed.any(|(id, _)| self.cx.is_member(id)),
            waiting_count: self.waiting_boards().count() + self.separated_boards().count(),
            excluded_count: self.running_outside_count(),
            other_ring_count: self.other_ring_count(),
        }
    }

    pub(in crate::board) fn asks_to_join(&self) -> bool {
        matches!(
            self.pairing_state(),
            PairingState::Window | PairingState::Asks
        )
    }
}

impl Context {
    pub(in crate::board) fn is_recent(&self, at: Time) -> bool {
        // Discovery searches less often in a large ring.
        let boards = self.roster.iter().flat_map(|it| it.members()).count();
        let interval = Duration::from_secs(boards as u64).max(limit::SSDP_SEARCH_INTERVAL_MIN);
        self.now.time.since(at) < interval * SEARCHES_MISSED_MAX
    }
}
