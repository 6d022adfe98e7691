//! Rotation: the cluster's key is replaced while everybody goes on, and a board is kept out.
//!
//! Start: the board that was asked draws the next key, keeps it, and gives it, sealed, to each
//! member that is there; members keep it, accept it from then on, and say so. Steady state: once
//! all have said so, or [`ROTATION_TIME_MAX`] has passed, the next key is the current one, and
//! whoever is linked is told; the replaced key is accepted for a day. A member that was away is
//! given the current key on its next link. Distress: should this board stop halfway, the members
//! hold a next key that nobody signs with, and another rotation replaces it.
//!
//! The owner's word for a ring that paired is a rotation, too: whoever was let in while boards
//! paired, or stood between two of them, may hold the key they agreed on. The next one is sealed
//! for the identities that belong at this moment, which are those that the fingerprint covers.
//!
//! A revocation is a rotation that leaves a board out: it is struck from the roster, its links end
//! at once, no hello of it is answered, and the replaced key goes after half a minute.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Board, LinkId, Phase, Timer};
use roundel_base::access::Access;
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::keys::{AskingView, Digits, KeyName, KeyView};
use roundel_base::member::{Entry, Standing};
use roundel_base::rng::RngExt;
use roundel_security::key::{ClusterKey, Kid};

/// Members that nobody knows are met again after this, so often, before they are struck off.
const QUESTION_TIME: Duration = Duration::from_millis(500);
const QUESTIONS_MAX: u32 = 5;
/// Members that are there have this long to say that they hold the next key.
pub(super) const ROTATION_TIME_MAX: Duration = Duration::from_secs(4);

/// A rotation under way.
#[derive(Debug)]
pub(super) struct Rotation {
    /// The next key.
    kid: Kid,
    /// Members that have not said that they hold it.
    waiting: BTreeSet<Id>,
    call: CallId,
    purpose: Purpose,
}

/// What a rotation is for.
#[derive(Debug)]
enum Purpose {
    /// A fresh key, for the same boards.
    Renews,
    /// Somebody is left out, who may know any other key.
    Revokes,
    /// Pairing ends, for these members; others may know any other key.
    Confirms(Vec<Id>),
}

fn name(key: &ClusterKey) -> KeyName {
    KeyName {
        kid: key.kid().to_string(),
        epoch: key.epoch(),
    }
}

impl Board {
    /// The call that shows the keys.
    pub(super) fn key_state(&self) -> Reply {
        let keyring = self.keys.keyring();
        let asking = self.keys.asking().map(|(id, asking)| AskingView {
            id: *id,
            name: asking.name.clone(),
            endpoint: asking.endpoint,
            ago: self.cx.now.time.since(asking.at),
        });
        let waiting = self.rotation.iter().flat_map(|it| it.waiting.iter());
        Reply::Keys(Box::new(KeyView {
            access: match (self.keys.is_open(), self.keys.is_confirmed()) {
                (true, _) => Access::Open,
                (false, true) => Access::Keyed,
                (false, false) => Access::Provisional,
            },
            is_private: self.keys.is_private(),
            current: name(&keyring.current),
            previous: keyring.previous.as_ref().map(name),
            next: keyring.next.as_ref().map(name),
            window: self.keys.window_left(self.cx.now.time),
            members: self.cx.member_ids().len(),
            fingerprint: self.fingerprint_view(),
            asking: asking.collect(),
            code: self.keys.codes.view(self.cx.now.time),
            revoked: self.keys.revoked().copied().collect(),
            waiting: waiting.copied().collect(),
        }))
    }

    /// The owner lets a board in that asks, or will.
    pub(super) fn accept(&mut self, id: Id) -> Result<Reply, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::OpenClusterAcceptsAll.into());
        }
        if self.keys.is_revoked(&id) {
            return Err(Rejection::BoardRevoked.into());
        }
        if self
            .cx
            .roster
            .as_ref()
            .is_some_and(|roster| roster.has(&id))
        {
            return Err(Rejection::AlreadyMember.into());
        }
        if let Some(endpoint) = self.keys.accept(id) {
            self.links.open_link(&mut self.cx, endpoint, Some(id));
        }
        Ok(self.key_state())
    }

    /// The owner wants this board in another ring, whose owner lets it in there.
    pub(super) fn ask_in(&mut self, call: CallId) -> Result<Option<Reply>, CallError> {
        if self.cx.member_ids().len() > 1 {
            return Err(Rejection::NotAlone.into());
        }
        if self.keys.is_open() || self.keys.is_given() {
            return Err(Rejection::KeyFromFile.into());
        }
        self.keys.give_up();
        self.keys_changed();
        let links = self.cx.linked_peers();
        for peer in links {
            self.links.drop_link_to(&mut self.cx, &peer);
        }
        self.answer_once_kept(call);
        Ok(None)
    }

    /// The owner's word: the ring is theirs, and gets a key that nobody else has seen.
    pub(super) fn confirm(
        &mut self,
        call: CallId,
        seen: Option<Digits>,
    ) -> Result<Option<Reply>, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::NoKeyToConfirm.into());
        }
        if self.keys.is_confirmed() {
            self.answer_once_kept(call);
            return Ok(None);
        }
        let shown = self.fingerprint_view().digits();
        if seen.is_some_and(|seen| shown != Some(seen)) {
            return Err(Rejection::FingerprintChanged {
                digits: shown,
                boards: self.cx.member_ids().len(),
            }
            .into());
        }
        if self.rotation.is_some() {
            return Err(Unavailability::RotationInProgress.into());
        }
        if self.cx.phase != Phase::Joined {
            // Nobody else is in its ring.
            self.keys.confirm();
            self.keys_changed();
            self.answer_once_kept(call);
            return Ok(None);
        }
        let kid = self.keys.begin_closed(self.cx.rng.random());
        let members = self.cx.member_ids();
        self.begin_rotation(call, kid, Purpose::Confirms(members));
        Ok(None)
    }

    /// Begins to replace the key, without `revoked` if that is given.
    pub(super) fn rotate(
        &mut self,
        call: CallId,
        revoked: Option<Id>,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        if self.keys.is_open() {
            return Err(Rejection::NoKeyToRotate.into());
        }
        if self.rotation.is_some() {
            return Err(Unavailability::RotationInProgress.into());
        }
        if revoked == Some(self.cx.me) {
            return Err(Rejection::RevokesItself.into());
        }
        if let Some(id) = revoked {
            self.strike(id);
        }
        let kid = self.keys.begin(self.cx.rng.random(), revoked);
        if revoked.is_some() {
            self.keys.know(self.cx.member_ids());
        }
        let purpose = match revoked {
            Some(_) => Purpose::Revokes,
            None => Purpose::Renews,
        };
        self.begin_rotation(call, kid, purpose);
        Ok(None)
    }

    /// The next key, which this board holds, goes to the others.
    fn begin_rotation(&mut self, call: CallId, kid: Kid, purpose: Purpose) {
        self.keys.sign(self.signer.as_ref());
        self.rotation = Some(Rotation {
            kid,
            waiting: self.cx.present_others().into_iter().collect(),
            call,
            purpose,
        });
        self.cx.counters.count("rotations");
        self.expel();
        self.cx
            .arm(self.cx.now.time + ROTATION_TIME_MAX, Timer::Rotation);
        self.tell_next();
        self.rotate_if_held();
    }

    /// Strikes a board off, there or not.
    fn strike(&mut self, id: Id) {
        let entry = self.cx.roster_entry(&id);
        // One that is no member may hold the key all the same: it was here once, or was let in
        // elsewhere.
        if let Some(entry) = entry.filter(|entry| entry.standing.belongs()).cloned() {
            let standing = entry.standing.struck_off();
            self.member
                .change_entry(&mut self.cx, Entry { standing, ..entry });
        }
    }

    /// Ends what goes on with boards that are not let in again. They may be members still: another
    /// ring has revoked them, and has come to this one since.
    pub(super) fn expel(&mut self) {
        let revoked: Vec<Id> = self.keys.revoked().copied().collect();
        for id in revoked {
            self.cast_out(id);
        }
    }

    fn cast_out(&mut self, id: Id) {
        if self.cx.phase == Phase::Joined {
            self.strike(id);
        }
        self.links.drop_link_to(&mut self.cx, &id);
        self.cx.detector.remove(self.cx.now.time, &id);
    }

    /// This board did not know that another was revoked, and whoever came in meanwhile is struck
    /// off; one that holds the key of today comes back by itself. Told `by` a board of another ring
    /// it would mean all of this one, and two of them would strike each other off: those have to
    /// show that key first. Links under older ones end at once.
    pub(super) fn question_unknown(&mut self, by: Option<Id>) {
        // One that has just come from another ring is joining.
        let is_ours = by.is_some_and(|id| self.cx.standing_of(&id) == Some(Standing::Member));
        for id in self.unknown_members() {
            match is_ours {
                true => self.cast_out(id),
                false => self.links.drop_link_to(&mut self.cx, &id),
            }
        }
        self.member.membership.questions = 0;
        self.cx
            .rearm(self.cx.now.time + QUESTION_TIME, Timer::Unknown);
    }

    /// Meets them again, and strikes off who has not shown it by the last time. Two boards of
    /// another ring are unknown to each other until then, and each has the key from this one.
    pub(super) fn unknown_due(&mut self) {
        let unknown = self.unknown_members();
        if unknown.is_empty() {
            return;
        }
        self.member.membership.questions += 1;
        let is_last = self.member.membership.questions > QUESTIONS_MAX;
        for id in unknown {
            match is_last {
                true => self.cast_out(id),
                false => self.connect(&id),
            }
        }
        if !is_last {
            self.cx
                .rearm(self.cx.now.time + QUESTION_TIME, Timer::Unknown);
        }
    }

    fn unknown_members(&self) -> Vec<Id> {
        if self.cx.phase != Phase::Joined || self.cx.is_partial() {
            return Vec::new();
        }
        let others = self
            .cx
            .member_ids()
            .into_iter()
            .filter(|id| *id != self.cx.me);
        others.filter(|id| self.keys.is_unknown(id)).collect()
    }

    /// Strangers may be members now: those that are revoked are none, and the others hear who is.
    pub(super) fn members_changed(&mut self) {
        if self.keys.revoked().next().is_none() {
            return;
        }
        self.expel();
        let links: Vec<LinkId> = self.links.links.keys().copied().collect();
        for id in links {
            self.tell_key(id, false);
        }
    }

    /// Gives the next key to every member that has not said that it holds it.
    fn tell_next(&mut self) {
        let waiting = self.rotation.iter().flat_map(|it| it.waiting.iter());
        let waiting: Vec<Id> = waiting.copied().collect();
        for id in waiting {
            let endpoint = self.cx.roster_contact(&id);
            match (self.cx.link_to(&id), endpoint.map(|c| c.endpoint)) {
                (Some(link), _) => self.tell_key(link, false),
                (None, Some(endpoint)) => self.links.open_link(&mut self.cx, endpoint, Some(id)),
                (None, None) => {}
            }
        }
    }

    /// A member holds this key, in its file.
    pub(super) fn rekey_held(&mut self, from: Id, kid: [u8; 8]) {
        if let Some(rotation) = self.rotation.as_mut().filter(|it| it.kid.0 == kid) {
            rotation.waiting.remove(&from);
        }
        self.rotate_if_held();
    }

    fn rotate_if_held(&mut self) {
        let held = self
            .rotation
            .as_ref()
            .is_some_and(|it| it.waiting.is_empty());
        if held && self.key_store.is_idle() {
            self.rotation_due();
        }
    }

    /// The next key is the current one from here on.
    pub(super) fn rotation_due(&mut self) {
        let Some(rotation) = self.rotation.take() else {
            return;
        };
        self.cx
            .timers
            .retain(|(_, timer)| *timer != Timer::Rotation);
        let keyring = self.keys.keyring();
        let newest = keyring.next.as_ref().unwrap_or(&keyring.current);
        let is_renewed = matches!(rotation.purpose, Purpose::Renews);
        if !is_renewed && newest.kid() != rotation.kid {
            return self.cx.out.answer(
                rotation.call,
                Err(Unavailability::RotationSuperseded.into()),
            );
        }
        if let Purpose::Confirms(members) = rotation.purpose {
            if self.cx.member_ids() != members {
                // Whoever came in would be given the key, and nobody has counted it. The next
                // key is left as when this board stops halfway.
                return self
                    .cx
                    .out
                    .answer(rotation.call, Err(Rejection::MembersChanged.into()));
            }
            self.keys.confirm();
        }
        if self.keys.advance(self.cx.now.time) {
            self.keys_changed();
        }
        self.answer_once_kept(rotation.call);
    }

    /// This board's keys are others than before: whoever it is linked with hears of it, and those
    /// it could not speak with are met again once they are kept.
    pub(super) fn keys_changed(&mut self) {
        self.pass_on_key();
        self.keys_moved();
    }

    /// As [`Board::keys_changed`], where others hear of it elsewhere.
    pub(super) fn keys_moved(&mut self) {
        self.expel();
        self.arm_keys();
    }

    fn arm_keys(&mut self) {
        if let Some(due) = self.keys.poll_timeout() {
            self.cx.rearm(
                due.max(self.cx.now.time + Duration::from_secs(1)),
                Timer::Keys,
            );
        }
    }

    /// A replaced key may be due to go, and with it the links that were made under it.
    pub(super) fn keys_due(&mut self) {
        if self.keys.handle_timeout(self.cx.now.time) {
            self.drop_stale_links();
        }
        self.arm_keys();
    }
}
