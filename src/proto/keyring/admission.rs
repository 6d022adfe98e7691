//! Admission of boards: which links the hellos permit, which boards request to join, and which a
//! member has admitted.

use super::{Guard, Keys};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::peer::{Hello, PairingState};

/// The reason why a board is admitted to a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The peer holds a key of this ring, or missed a rotation and is in the roster.
    Member,
    /// Both boards pair.
    Window,
    /// This board is requesting to join the peer's ring.
    Asked,
    /// A member of this ring admitted the peer.
    Accepted,
    /// One side must prove a one-time code. No key is sent in either direction before that.
    Code,
    /// The peer was removed by hand, and holds the previous key. The boards only compare their
    /// sides, and send no key before the owner has chosen.
    Separated,
}

/// A board's pending request to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The name that the board reports; unverified.
    pub name: Name,
    /// The board's address.
    pub endpoint: SocketAddr,
    /// The time of its last request.
    pub at: Time,
}

impl Keys {
    /// Returns the pairing state: how this board treats boards that hold none of its keys. `alone`
    /// means that its ring has no other board.
    pub fn pairing_state(&self, _now: Time, alone: bool) -> PairingState {
        if self.confirmed {
            PairingState::Shut
        } else if alone && self.codes.is_entered() {
            PairingState::Code
        } else if self.guard == Guard::Closed || self.is_suspended && self.guard != Guard::Asking {
            PairingState::Closed
        } else if self.is_pairing() {
            PairingState::Window
        } else if alone && self.accepted.is_empty() && self.revoked.is_empty() {
            PairingState::Asks
        } else {
            PairingState::Closed
        }
    }

    /// Decides on what grounds the sender of this hello is admitted; `None` if it is refused. `key`
    /// is the newest common key and `mine` this board's pairing state. `is_member` means that the
    /// sender is in the roster.
    pub fn admission(
        &self,
        hello: &Hello,
        key: Option<&ClusterKey>,
        mine: PairingState,
        is_member: bool,
    ) -> Option<Admission> {
        let id = hello.contact.id;
        if self.revoked.contains(&id) {
            return None;
        }
        let replaced = |key: &ClusterKey| Some(key) == self.keyring.previous.as_ref();
        let is_valid = |key: &ClusterKey| !self.is_compromised(&key.kid());
        let is_known = || !self.is_unknown(&id) || key.is_some_and(is_valid);
        if key.is_some_and(|key| !replaced(key)) || (is_member && !self.open && is_known()) {
            return Some(Admission::Member);
        }
        match (mine, hello.door) {
            (PairingState::Code, PairingState::Code) => None,
            (PairingState::Code, _) if self.codes.proved() == Some(id) => Some(Admission::Asked),
            // With a replaced key in common, the link would carry all traffic.
            (PairingState::Code, _) => key.is_none().then_some(Admission::Code),
            (PairingState::Window, PairingState::Window) => Some(Admission::Window),
            (_, PairingState::Window | PairingState::Asks | PairingState::Code)
                if self.accepted.contains(&id) =>
            {
                Some(Admission::Accepted)
            }
            (_, PairingState::Code) if self.codes.is_open() && key.is_none() => {
                Some(Admission::Code)
            }
            (
                PairingState::Window | PairingState::Asks,
                PairingState::Closed | PairingState::Shut,
            ) => Some(Admission::Asked),
            _ => None,
        }
    }

    /// Records a join request from a board that was refused at the hello, if its pairing state asks
    /// to join.
    pub fn record_join_request(&mut self, now: Time, hello: &Hello, endpoint: SocketAddr) {
        let wants_to_join = matches!(
            hello.door,
            PairingState::Asks | PairingState::Window | PairingState::Code
        );
        if wants_to_join {
            self.list_as_waiting(now, hello, endpoint);
        }
    }

    /// Counts a former member that the owner has accepted among the known boards.
    pub(crate) fn readmit(&mut self, id: &Id) {
        self.is_dirty |= self.lineage.note_known(id);
    }

    /// Returns whether the ring was confirmed without this board, which has not had its key since.
    /// After a revocation or an import, a board may be unknown for other reasons.
    pub(crate) fn was_left_out(&self, id: &Id) -> bool {
        self.is_unknown(id) && self.revoked.is_empty() && !self.awaits_members()
    }

    /// Drops the join request of a board that no longer asks.
    pub(crate) fn withdraw_request(&mut self, id: &Id) {
        self.join_requests.remove(id);
    }

    /// Lists the sender of a hello for the owner to accept.
    pub(crate) fn list_as_waiting(&mut self, now: Time, hello: &Hello, endpoint: SocketAddr) {
        let id = hello.contact.id;
        if self.open || self.revoked.contains(&id) {
            return;
        }
        if self.join_requests.len() >= limit::JOIN_REQUESTS_MAX
            && !self.join_requests.contains_key(&id)
        {
            let oldest = self
                .join_requests
                .iter()
                .min_by_key(|(_, asking)| asking.at);
            if let Some(oldest) = oldest.map(|(id, _)| *id) {
                self.join_requests.remove(&oldest);
            }
        }
        let asking = JoinRequest {
            name: hello.contact.name.clone(),
            endpoint,
            at: now,
        };
        self.join_requests.insert(id, asking);
    }

    /// Stops asking the owner about a board's join requests.
    pub fn refuse(&mut self, id: Id) {
        self.accepted.remove(&id);
        if self.refused.len() >= limit::JOIN_REQUESTS_MAX {
            self.refused.pop_first();
        }
        self.refused.insert(id);
    }

    /// Returns the pending join requests, ordered by board id.
    pub fn join_requests(&self) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        (self.join_requests.iter()).filter(|(id, _)| !self.refused.contains(id))
    }

    /// Returns the join requests that the owner has refused, and may still accept.
    pub(crate) fn refused_requests(&self) -> impl Iterator<Item = (&Id, &JoinRequest)> {
        (self.join_requests.iter()).filter(|(id, _)| self.refused.contains(id))
    }

    /// Admits a board at a member's request. Returns the address of its join request, if it sent
    /// one.
    pub fn accept(&mut self, id: Id) -> Option<SocketAddr> {
        self.refused.remove(&id);
        if self.accepted.len() >= limit::ACCEPTED_MAX {
            self.accepted.pop_first();
        }
        self.accepted.insert(id);
        self.join_requests.get(&id).map(|asking| asking.endpoint)
    }

    /// Returns whether a member has admitted the board and it has not joined yet.
    pub fn is_accepted(&self, id: &Id) -> bool {
        self.accepted.contains(id)
    }

    /// Records that a board has joined and proved this key.
    pub fn record_joined(&mut self, id: &Id, kid: &Kid) {
        let is_valid = self.client_keyring().find(kid).is_some();
        // A board with only a replaced key may close the link before it has taken the new one.
        if is_valid {
            self.accepted.remove(id);
        }
        self.join_requests.remove(id);
        self.refused.remove(id);
        if self.is_unknown(id) && is_valid {
            self.is_dirty |= self.lineage.note_known(id);
        }
    }
}
