//! A revoked board must stop taking backups that its ring never gets. But a board that merely sees
//! an unknown cluster key cannot tell a revocation from a missed rotation, or from a forgery.
//!
//! So a ring answers the hello of a former board with a signed [`Refusal`]. The board believes that
//! of a member that it has not revoked itself:
//!
//! ```text
//! serves ──"not admitted"──▶ waits ──the owner accepts it──▶ gets the key, and rejoins
//!    ╰─────"revoked"───────▶ out ───the owner resets it────▶ a new identity and key (`reset`)
//!                             ╰─────the signer turns out to be revoked──▶ serves
//! ```
//!
//! Only *out* is stored. Such a board sends no datagram and no key, and none of its links comes up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use crate::board::Board;
use crate::board::context::StorePurpose;
use crate::session::refusal::Refusal;
use roundel_base::activity::{ExcludedBoard, Exclusion};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::pair::META_LOCKED_OUT;
use roundel_base::store::{Batch, Change};
use roundel_base::time::Time;
use roundel_wire::peer::{Hello, PairingState};

/// A board that has only missed a rotation has its link by then.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// The first and the latest of a board's hellos since its last link.
#[derive(Clone, Copy, Debug)]
struct Attempts {
    first: Time,
    last: Time,
    endpoint: SocketAddr,
}

/// What this board knows of its own exclusion, and of boards that fail to connect.
#[derive(Debug, Default)]
pub(in crate::board) struct Exclusions {
    /// The board that has signed this one's revocation.
    revoked_by: Option<Id>,
    /// The member that has last refused to admit this board, and when.
    refused_by: Option<(Id, Time)>,
    /// Only for reports. The roster and the revoked boards bound it.
    attempts: BTreeMap<Id, Attempts>,
}

impl Board {
    /// Restores the revocation. The lock of an older release names no signer, and is dropped.
    pub(in crate::board) fn open_exclusions(&mut self, metas: &BTreeMap<String, Bytes>) {
        let stored = metas.get(META_LOCKED_OUT);
        match stored.map(|bytes| postcard::from_bytes::<(Id, Id)>(bytes)) {
            Some(Ok((board, signer))) if board == self.cx.me => {
                self.exclusions.revoked_by = Some(signer);
            }
            Some(other) => {
                self.member.membership.wants_own_ring = other.is_ok() && self.keys.is_confirmed();
                self.store_revocation(None);
            }
            None => {}
        }
    }

    /// Returns the signer of this board's revocation, while that counts.
    pub(in crate::board) fn revoked_by(&self) -> Option<Id> {
        (self.exclusions.revoked_by).filter(|signer| !self.keys.is_revoked(signer))
    }

    pub(in crate::board) fn is_out(&self) -> bool {
        self.revoked_by().is_some()
    }

    pub(in crate::board) fn awaits_acceptance(&self) -> bool {
        self.exclusions.refused_by.is_some_and(|(member, at)| {
            let is_cut_off = self.cx.is_member(&member) && self.cx.linked.is_empty();
            is_cut_off && self.cx.is_recent(at) && !self.asks_to_join()
        })
    }

    /// Returns whether another board is or was a member of this ring.
    pub(in crate::board) fn knows_board(&self, id: &Id) -> bool {
        *id != self.cx.me && (self.cx.roster_entry(id).is_some() || self.keys.is_revoked(id))
    }

    /// Returns whether a hello comes from a former member that still has a key of its own.
    pub(in crate::board) fn is_returning(&self, hello: &Hello) -> bool {
        matches!(hello.door, PairingState::Closed | PairingState::Shut)
            && self.knows_board(&hello.contact.id)
            && (hello.cluster.as_ref()).is_none_or(|ring| self.cx.is_own_ring(&ring.id))
    }

    /// Returns what a board that is not admitted is told.
    pub(in crate::board) fn refusal_for(&self, id: &Id) -> Option<Refusal> {
        self.knows_board(id)
            .then(|| match self.keys.is_revoked(id) {
                true => Refusal::Revoked,
                false => Refusal::NotAdmitted,
            })
    }

    /// Returns whether a board's refusals count. To remove all members does not silence them, but
    /// a board that a confirmation has left out has no say.
    pub(in crate::board) fn believes(&self, signer: &Id) -> bool {
        let is_former = self.cx.is_alone() && !self.keys.is_unknown(signer);
        (self.cx.is_member(signer) || is_former)
            && self.knows_board(signer)
            && !self.keys.is_revoked(signer)
    }

    /// Handles a refusal whose signature is verified.
    pub(in crate::board) fn handle_refusal(&mut self, signer: Id, refusal: Refusal) {
        match refusal {
            Refusal::NotAdmitted => self.exclusions.refused_by = Some((signer, self.cx.now.time)),
            Refusal::Revoked if self.is_out() => {}
            Refusal::Revoked => {
                self.store_revocation(Some(signer));
                self.links.drop_links(&mut self.cx);
                self.pair.start_waiting(&mut self.cx);
            }
        }
    }

    fn store_revocation(&mut self, signer: Option<Id>) {
        self.exclusions.revoked_by = signer;
        let value = signer.and_then(|signer| postcard::to_vec(&(self.cx.me, signer)).ok());
        let (name, value) = (META_LOCKED_OUT, value.map(Bytes::from));
        let batch = Batch {
            changes: vec![Change::Meta { name, value }],
            ..Batch::default()
        };
        self.cx.store(batch, StorePurpose::Identity(None));
    }

    /// Records the hello of a known board that is revoked or has another cluster key.
    pub(in crate::board) fn note_attempt(&mut self, hello: &Hello) {
        let (id, now) = (hello.contact.id, self.cx.now.time);
        // A board that was reset has another id.
        let (endpoint, attempts) = (hello.contact.endpoint, &mut self.exclusions.attempts);
        attempts.retain(|board, it| *board == id || it.endpoint != endpoint);
        let has_key = hello.kids.contains(&self.keys.keyring().current.kid().0);
        if self.knows_board(&id) && (!has_key || self.keys.is_revoked(&id)) {
            let first = self.recent_attempts(&id).map_or(now, |it| it.first);
            self.exclusions.attempts.insert(
                id,
                Attempts {
                    first,
                    last: now,
                    endpoint,
                },
            );
        }
    }

    /// Handles a link that is up, which ends every report about its two boards.
    pub(in crate::board) fn clear_exclusions(&mut self, peer: &Id) {
        self.exclusions.attempts.remove(peer);
        self.exclusions.refused_by = None;
        if self.exclusions.revoked_by.is_some() {
            self.store_revocation(None);
        }
    }

    fn recent_attempts(&self, id: &Id) -> Option<&Attempts> {
        (self.exclusions.attempts.get(id)).filter(|it| self.cx.is_recent(it.last))
    }

    fn is_running_outside(&self, id: &Id) -> bool {
        let attempts = self.recent_attempts(id);
        attempts.is_some_and(|it| it.last.since(it.first) >= REPORT_DELAY) && !self.cx.is_online(id)
    }

    /// Returns the number of known boards that keep failing to connect.
    pub(in crate::board) fn running_outside_count(&self) -> usize {
        let boards = self.exclusions.attempts.keys();
        boards.filter(|id| self.is_running_outside(id)).count()
    }

    /// Lists the former members, and the members with another cluster key.
    pub(in crate::board) fn excluded_boards(&self) -> Vec<ExcludedBoard> {
        let entries = self.cx.roster.iter().flat_map(|it| it.state().entries);
        let ids = entries
            .map(|entry| entry.id)
            .chain(self.keys.revoked().copied());
        let describe = |id: Id| {
            let is_running = self.is_running_outside(&id);
            let exclusion = match self.cx.is_member(&id) {
                _ if self.keys.is_revoked(&id) => Exclusion::Revoked,
                false => Exclusion::Removed,
                true => is_running.then_some(Exclusion::OtherKey)?,
            };
            let contact = self.cx.roster_contact(&id);
            let entry = self.cx.roster.as_ref().and_then(|it| it.entry(&id));
            Some(ExcludedBoard {
                id,
                name: contact.map(|it| it.name.clone()),
                endpoint: contact.map(|it| it.endpoint),
                generation: entry.map_or(0, |it| it.generation),
                has_left: self.cx.standing_of(&id) == Some(Standing::Left),
                exclusion,
                is_running,
            })
        };
        let others = BTreeSet::from_iter(ids.filter(|id| *id != self.cx.me));
        others.into_iter().filter_map(describe).collect()
    }
}
