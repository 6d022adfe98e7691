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

use super::Trust;
use crate::board::context::{Context, StorePurpose};
use crate::board::link::Links;
use crate::session::refusal::Refusal;
use roundel_base::activity::{ExcludedBoard, Exclusion};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::pair::META_LOCKED_OUT;
use roundel_base::store::Batch;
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
pub(super) struct Exclusions {
    /// The board that has signed this one's revocation.
    revoked_by: Option<Id>,
    /// The member that has last refused to admit this board, and when.
    refused_by: Option<(Id, Time)>,
    /// Only for reports. The roster and the revoked boards bound it.
    attempts: BTreeMap<Id, Attempts>,
}

impl Trust {
    /// Restores the revocation. The lock of an older release names no signer, and is dropped.
    /// Returns whether the owner has made this board a new ring.
    pub(in crate::board) fn open_exclusions(
        &mut self,
        cx: &mut Context,
        metas: &BTreeMap<String, Bytes>,
    ) -> bool {
        let stored = metas.get(META_LOCKED_OUT);
        match stored.map(|bytes| postcard::from_bytes::<(Id, Id)>(bytes)) {
            Some(Ok((board, signer))) if board == cx.me => {
                self.exclusions.revoked_by = Some(signer);
                false
            }
            Some(other) => {
                self.store_revocation(cx, None);
                other.is_ok() && self.keys.is_confirmed()
            }
            None => false,
        }
    }

    /// Returns the signer of this board's revocation, while that counts.
    pub(super) fn revoked_by(&self) -> Option<Id> {
        (self.exclusions.revoked_by).filter(|signer| !self.keys.is_revoked(signer))
    }

    pub(in crate::board) fn is_out(&self) -> bool {
        self.revoked_by().is_some()
    }

    pub(in crate::board) fn awaits_acceptance(&self, cx: &Context) -> bool {
        self.exclusions.refused_by.is_some_and(|(member, at)| {
            let is_cut_off = cx.is_member(&member) && cx.linked.is_empty();
            is_cut_off && cx.is_recent(at) && !self.asks_to_join(cx)
        })
    }

    /// Returns whether another board is or was a member of this ring.
    pub(super) fn knows_board(&self, cx: &Context, id: &Id) -> bool {
        *id != cx.me && (cx.roster_entry(id).is_some() || self.keys.is_revoked(id))
    }

    /// Returns whether a hello comes from a former member that still has a key of its own.
    pub(super) fn is_returning(&self, cx: &Context, hello: &Hello) -> bool {
        matches!(hello.door, PairingState::Closed | PairingState::Shut)
            && self.knows_board(cx, &hello.contact.id)
            && (hello.cluster.as_ref()).is_none_or(|ring| cx.is_own_ring(&ring.id))
    }

    /// Returns what a board that is not admitted is told.
    pub(super) fn refusal_for(&self, cx: &Context, id: &Id) -> Option<Refusal> {
        self.knows_board(cx, id)
            .then(|| match self.keys.is_revoked(id) {
                true => Refusal::Revoked,
                false => Refusal::NotAdmitted,
            })
    }

    /// Returns whether a board's refusals count. To remove all members does not silence them, but
    /// a board that a confirmation has left out has no say.
    pub(super) fn believes(&self, cx: &Context, signer: &Id) -> bool {
        let is_former = cx.is_alone() && !self.keys.is_unknown(signer);
        (cx.is_member(signer) || is_former)
            && self.knows_board(cx, signer)
            && !self.keys.is_revoked(signer)
    }

    /// Handles a refusal whose signature is verified. Returns whether it puts this board out.
    pub(super) fn handle_refusal(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        signer: Id,
        refusal: Refusal,
    ) -> bool {
        match refusal {
            Refusal::NotAdmitted => self.exclusions.refused_by = Some((signer, cx.now.time)),
            Refusal::Revoked if self.is_out() => {}
            Refusal::Revoked => {
                self.store_revocation(cx, Some(signer));
                links.drop_links(cx);
                return true;
            }
        }
        false
    }

    fn store_revocation(&mut self, cx: &mut Context, signer: Option<Id>) {
        self.exclusions.revoked_by = signer;
        let value = signer.and_then(|signer| postcard::to_vec(&(cx.me, signer)).ok());
        let batch = Batch::meta(META_LOCKED_OUT, value.map(Bytes::from));
        cx.store(batch, StorePurpose::Identity(None));
    }

    /// Records the hello of a known board that is revoked or has another cluster key.
    pub(super) fn note_attempt(&mut self, cx: &Context, hello: &Hello) {
        let (id, now) = (hello.contact.id, cx.now.time);
        // A board that was reset has another id.
        let (endpoint, attempts) = (hello.contact.endpoint, &mut self.exclusions.attempts);
        attempts.retain(|board, it| *board == id || it.endpoint != endpoint);
        let has_key = hello.kids.contains(&self.keys.keyring().current.kid().0);
        if self.knows_board(cx, &id) && (!has_key || self.keys.is_revoked(&id)) {
            let first = self.recent_attempts(cx, &id).map_or(now, |it| it.first);
            let attempts = Attempts {
                first,
                last: now,
                endpoint,
            };
            self.exclusions.attempts.insert(id, attempts);
        }
    }

    /// Handles a link that is up, which ends every report about its two boards.
    pub(super) fn clear_exclusions(&mut self, cx: &mut Context, peer: &Id) {
        self.exclusions.attempts.remove(peer);
        self.exclusions.refused_by = None;
        if self.exclusions.revoked_by.is_some() {
            self.store_revocation(cx, None);
        }
    }

    fn recent_attempts(&self, cx: &Context, id: &Id) -> Option<&Attempts> {
        (self.exclusions.attempts.get(id)).filter(|it| cx.is_recent(it.last))
    }

    fn is_running_outside(&self, cx: &Context, id: &Id) -> bool {
        let attempts = self.recent_attempts(cx, id);
        attempts.is_some_and(|it| it.last.since(it.first) >= REPORT_DELAY) && !cx.is_online(id)
    }

    /// Returns the number of known boards that keep failing to connect.
    pub(super) fn running_outside_count(&self, cx: &Context) -> usize {
        let boards = self.exclusions.attempts.keys();
        boards.filter(|id| self.is_running_outside(cx, id)).count()
    }

    /// Lists the former members, and the members with another cluster key.
    pub(in crate::board) fn excluded_boards(&self, cx: &Context) -> Vec<ExcludedBoard> {
        let entries = cx.roster.iter().flat_map(|it| it.state().entries);
        let ids = entries
            .map(|entry| entry.id)
            .chain(self.keys.revoked().copied());
        let describe = |id: Id| {
            let is_running = self.is_running_outside(cx, &id);
            let exclusion = match cx.is_member(&id) {
                _ if self.keys.is_revoked(&id) => Exclusion::Revoked,
                false => Exclusion::Removed,
                true => is_running.then_some(Exclusion::OtherKey)?,
            };
            let contact = cx.roster_contact(&id);
            let entry = cx.roster.as_ref().and_then(|it| it.entry(&id));
            Some(ExcludedBoard {
                id,
                name: contact.map(|it| it.name.clone()),
                endpoint: contact.map(|it| it.endpoint),
                generation: entry.map_or(0, |it| it.generation),
                has_left: cx.standing_of(&id) == Some(Standing::Left),
                exclusion,
                is_running,
            })
        };
        let others = BTreeSet::from_iter(ids.filter(|id| *id != cx.me));
        others.into_iter().filter_map(describe).collect()
    }
}
