//! Rotation of the cluster key without downtime, and revocation of boards.
//!
//! The initiating board generates the next key, persists it, and sends it sealed to each online
//! member. Members persist the key, accept it from then on, and acknowledge it. When all have
//! acknowledged, or after [`ROTATION_TIME_MAX`], the next key becomes the current one and all
//! linked boards are informed. The previous key is accepted for another day. A member that was
//! offline receives the current key on its next link. If the initiator stops halfway, every board
//! that has stored the next key makes it current by itself: at its next start, or after twice that
//! time.
//!
//! Confirming a paired ring is also a rotation. Any board admitted during pairing, or a man in the
//! middle, may know the key that the boards agreed on. The next key is sealed only for the members
//! that are online, and the confirmation covers those that acknowledge it. An offline member may be
//! a visitor's board, so it is removed, and waits to be accepted when it returns. It may also be
//! the owner's, so the ring awaits it like any removed board, and frees none of its blocks. A
//! confirmation that the owner has not asked for by name fails instead.
//!
//! A revocation is a rotation that excludes a board. The board is removed from the roster, its
//! links close at once, and its hellos are refused. The previous key expires after half a minute.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Trust;
use super::separation::is_removed_by_hand;
use crate::board::context::{Context, Phase, Timer};
use crate::board::link::Links;
use crate::keyring::JoinRequest;
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::keys::{Digits, JoinRequestView, KeyName, KeyView};
use roundel_base::rng::RngExt;
use roundel_security::key::{ClusterKey, Kid};

/// Interval between attempts to verify unknown members. They are removed after
/// `VERIFY_ATTEMPTS_MAX` attempts.
const VERIFY_PERIOD: Duration = Duration::from_millis(500);
const VERIFY_ATTEMPTS_MAX: u32 = 5;
/// Time that online members have to acknowledge the next key.
pub(super) const ROTATION_TIME_MAX: Duration = Duration::from_secs(4);

/// A rotation in progress.
#[derive(Debug)]
pub(super) struct Rotation {
    /// The id of the next key.
    kid: Kid,
    /// Members that have not acknowledged the next key.
    waiting: BTreeSet<Id>,
    call: CallId,
    purpose: Purpose,
}

/// The reason for a rotation.
#[derive(Debug)]
enum Purpose {
    /// Replaces the key for the same boards.
    Renew,
    /// Excludes a board or a client, which may know all earlier keys.
    Revoke,
    /// Ends pairing. Boards that are not present may know all earlier keys.
    Confirm {
        members: Vec<Id>,
        /// The other members that were online at the start.
        present: Vec<Id>,
        absence: Absence,
    },
}

/// The effect of an offline member on a confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum Absence {
    LeaveOut,
    Fail,
}

/// The end of a rotation.
#[derive(Debug)]
pub(in crate::board) enum RotationEnd {
    /// The initiator has stopped halfway, and this board has made the next key current.
    Resumed,
    /// The next key may become current, after which the call is answered.
    Complete {
        call: CallId,
        /// The boards that a confirmation covers. The other members are removed first.
        covered: Option<Vec<Id>>,
    },
}

impl Rotation {
    /// Returns whether a board that holds the current key gets the next one. Anybody may pair while
    /// a confirmation runs.
    pub(super) fn includes(&self, board: Option<Id>) -> bool {
        match &self.purpose {
            Purpose::Confirm { present, .. } => board.is_some_and(|id| present.contains(&id)),
            Purpose::Renew | Purpose::Revoke => true,
        }
    }
}

fn key_name(key: &ClusterKey) -> KeyName {
    KeyName {
        kid: key.kid().to_string(),
        epoch: key.epoch(),
    }
}

impl Trust {
    /// Builds the reply that describes the state of the keys.
    pub(in crate::board) fn key_state(&self, cx: &Context) -> Reply {
        let keyring = self.keys.keyring();
        let view = |(id, asking): (&Id, &JoinRequest)| JoinRequestView {
            id: *id,
            name: asking.name.clone(),
            endpoint: asking.endpoint,
            ago: cx.now.time.since(asking.at),
            stops: is_removed_by_hand(cx, id).then(Vec::new),
        };
        let asking = self
            .waiting_boards(cx)
            .map(view)
            .chain(self.separated_boards(cx));
        let refused = self
            .refused_boards(cx)
            .map(view)
            .chain(self.refused_other_side(cx));
        Reply::Keys(Box::new(KeyView {
            access: self.keys.access(),
            is_private: self.keys.is_private(),
            current: key_name(&keyring.current),
            previous: self.keys.client_keyring().previous.as_ref().map(key_name),
            next: keyring.next.as_ref().map(key_name),
            window: self.keys.window_left(cx.now.time),
            members: cx.member_ids().len(),
            fingerprint: self.fingerprint_view(cx),
            asking: asking.collect(),
            refused: refused.collect(),
            code: self.keys.codes.view(cx.now.time),
            revoked: self.keys.revoked().copied().collect(),
            waiting: self.unacked_members(),
        }))
    }

    /// Admits a board that has requested to join, or will do so. `has_new_disk` says that this
    /// board waits for its ring.
    pub(in crate::board) fn accept(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: Id,
        has_new_disk: bool,
    ) -> Result<(), CallError> {
        if self.keys.is_open() {
            return Err(Rejection::OpenClusterAcceptsAll.into());
        }
        if self.keys.is_revoked(&id) {
            return Err(Rejection::BoardRevoked.into());
        }
        if self.is_known_member(cx, &id) {
            return Err(Rejection::AlreadyMember.into());
        }
        if has_new_disk {
            // This board would join the new one's ring, and serve that in place of its own.
            return Err(CallError::unavailable(
                "this board has an empty disk, and accepts no board while it waits for its ring; \
                 start the boards with your data first, or see `roundel status`",
            ));
        }
        if let Some(endpoint) = self.keys.accept(id) {
            links.open_link(cx, endpoint, Some(id));
        }
        Ok(())
    }

    /// Stops listing a board as waiting.
    pub(in crate::board) fn refuse(&mut self, id: Id) {
        self.keys.refuse(id);
        self.refuse_other_side(&id);
    }

    /// Fails if this board cannot request admission to another ring.
    pub(in crate::board) fn check_admission_request(&self, cx: &Context) -> Result<(), CallError> {
        if cx.member_ids().len() > 1 && !self.is_out() {
            return Err(Rejection::NotAlone.into());
        }
        if self.is_out() && self.keys.is_given() {
            return Err(CallError::unavailable(
                "this board's cluster key came from a file; make it a new ring with `roundel key \
                 reset`, then install the ring's current key with `roundel key import`",
            ));
        } else if self.keys.is_open() || self.keys.is_given() {
            return Err(Rejection::KeyFromFile.into());
        }
        Ok(())
    }

    /// Confirms the ring on the owner's behalf, and rotates to a key that no outsider has seen.
    /// Returns whether a rotation has begun.
    pub(in crate::board) fn confirm(
        &mut self,
        cx: &mut Context,
        call: CallId,
        seen: Option<Digits>,
        absence: Absence,
    ) -> Result<bool, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::NoKeyToConfirm.into());
        }
        if self.keys.is_confirmed() {
            self.answer_when_stored(cx, call);
            return Ok(false);
        }
        let shown = self.fingerprint_view(cx).digits();
        if seen.is_some_and(|seen| shown != Some(seen)) {
            return Err(Rejection::FingerprintChanged {
                digits: shown,
                boards: cx.member_ids().len(),
            }
            .into());
        }
        if self.rotation.is_some() {
            return Err(Unavailability::RotationInProgress.into());
        }
        let members = cx.member_ids();
        if members.iter().any(|id| *id != cx.me) {
            // Outside its ring, a board shows neither the members nor a fingerprint.
            cx.check_ring()?;
        }
        check_absence(cx, absence, &cx.offline_members())?;
        let kid = self.keys.begin_closed(cx.rng.random());
        let purpose = Purpose::Confirm {
            members,
            present: cx.online_peers(),
            absence,
        };
        self.begin_rotation(cx, call, kid, purpose);
        Ok(true)
    }

    /// Fails if no rotation that excludes `revoked` can begin.
    pub(in crate::board) fn check_rotation(
        &self,
        cx: &Context,
        revoked: Option<Id>,
    ) -> Result<(), CallError> {
        cx.check_ring()?;
        if self.keys.is_open() {
            return Err(Rejection::NoKeyToRotate.into());
        }
        if self.rotation.is_some() {
            return Err(Unavailability::RotationInProgress.into());
        }
        if revoked == Some(cx.me) {
            return Err(Rejection::RevokesItself.into());
        }
        Ok(())
    }

    /// Begins a rotation that excludes `revoked`, which has left the roster. With `is_urgent`, the
    /// earlier keys end at once, as they do in a revocation.
    pub(in crate::board) fn rotate(
        &mut self,
        cx: &mut Context,
        call: CallId,
        revoked: Option<Id>,
        is_urgent: bool,
    ) {
        let kid = match is_urgent {
            true => self.keys.begin_closed(cx.rng.random()),
            false => self.keys.begin(cx.rng.random(), revoked),
        };
        if revoked.is_some() {
            self.keys.record_members(cx.member_ids());
        }
        let purpose = match revoked.is_some() || is_urgent {
            true => Purpose::Revoke,
            false => Purpose::Renew,
        };
        self.begin_rotation(cx, call, kid, purpose);
    }

    /// Waits for the online members to acknowledge the next key, which is in the keyring.
    fn begin_rotation(&mut self, cx: &mut Context, call: CallId, kid: Kid, purpose: Purpose) {
        self.keys.sign(self.signer.as_ref());
        self.rotation = Some(Rotation {
            kid,
            waiting: cx.online_peers().into_iter().collect(),
            call,
            purpose,
        });
        cx.counters.count("rotations");
        cx.rearm(cx.now.time + ROTATION_TIME_MAX, Timer::Rotation);
    }

    /// Starts the time in which unknown members may prove the current key.
    pub(in crate::board) fn begin_verification(&mut self, cx: &mut Context) {
        self.verify_attempts = 0;
        cx.rearm(cx.now.time + VERIFY_PERIOD, Timer::VerifyUnknown);
    }

    /// Counts an attempt to verify the unknown members. Returns whether their time is over.
    pub(in crate::board) fn count_verification(&mut self, cx: &mut Context) -> bool {
        self.verify_attempts += 1;
        let is_over = self.verify_attempts > VERIFY_ATTEMPTS_MAX;
        if !is_over {
            cx.rearm(cx.now.time + VERIFY_PERIOD, Timer::VerifyUnknown);
        }
        is_over
    }

    /// Trusts the members under an imported key, once none of them is unknown.
    pub(in crate::board) fn trust_known_members(&mut self, cx: &Context) {
        if self.unknown_members(cx).is_empty() {
            self.keys.trust_members();
        }
    }

    pub(in crate::board) fn unknown_members(&self, cx: &Context) -> Vec<Id> {
        if cx.phase != Phase::Joined || cx.is_partial() {
            return Vec::new();
        }
        let mut members = cx.member_ids();
        members.retain(|id| *id != cx.me && self.keys.is_unknown(id));
        members
    }

    /// Returns the members that have not acknowledged the next key.
    pub(in crate::board) fn unacked_members(&self) -> Vec<Id> {
        let waiting = self.rotation.iter().flat_map(|it| it.waiting.iter());
        waiting.copied().collect()
    }

    /// Handles a member's acknowledgement that it has persisted a key.
    pub(in crate::board) fn handle_key_ack(&mut self, from: Id, kid: [u8; 8]) {
        if let Some(rotation) = self.rotation.as_mut().filter(|it| it.kid.0 == kid) {
            rotation.waiting.remove(&from);
        }
    }

    /// Returns whether all online members and this board have persisted the next key.
    pub(in crate::board) fn is_rotation_acked(&self) -> bool {
        self.rotation
            .as_ref()
            .is_some_and(|it| it.waiting.is_empty())
            && self.key_store.is_idle()
    }

    /// Ends the rotation. Returns `None` if the keys stay as they are.
    pub(in crate::board) fn end_rotation(&mut self, cx: &mut Context) -> Option<RotationEnd> {
        let Some(rotation) = self.rotation.take() else {
            let is_resumed = self.keys.finish_interrupted(cx.now.time);
            return is_resumed.then_some(RotationEnd::Resumed);
        };
        cx.disarm(Timer::Rotation);
        let call = rotation.call;
        match self.conclude(cx, rotation) {
            Ok(covered) => return Some(RotationEnd::Complete { call, covered }),
            Err(error) => cx.out.answer(call, Err(error)),
        }
        None
    }

    /// Fails if the next key must stay unused. Returns the boards that a confirmation covers.
    fn conclude(
        &mut self,
        cx: &mut Context,
        rotation: Rotation,
    ) -> Result<Option<Vec<Id>>, CallError> {
        let keyring = self.keys.keyring();
        let newest = keyring.next.as_ref().unwrap_or(&keyring.current);
        let is_renewed = matches!(rotation.purpose, Purpose::Renew);
        if !is_renewed && newest.kid() != rotation.kid {
            self.arm_keys(cx);
            return Err(Unavailability::RotationSuperseded.into());
        }
        let Purpose::Confirm {
            members,
            mut present,
            absence,
        } = rotation.purpose
        else {
            return Ok(None);
        };
        check_absence(cx, absence, &rotation.waiting)?;
        if cx.member_ids() != members {
            // A new member would receive the key without the owner having checked it. The next key
            // stays unused, as if this board had stopped halfway.
            return Err(Rejection::MembersChanged.into());
        }
        self.keys.confirm();
        // A board that was just unplugged still counts as online.
        present.retain(|id| !rotation.waiting.contains(id));
        present.push(cx.me);
        Ok((!cx.is_partial()).then_some(present))
    }

    /// Makes the next key current. Returns whether there was one.
    pub(in crate::board) fn advance_key(&mut self, cx: &Context) -> bool {
        self.keys.advance(cx.now.time)
    }

    /// Makes these boards the members of the confirmed ring, and closes the links of all others.
    pub(in crate::board) fn cover_only(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        covered: Vec<Id>,
    ) {
        self.keys.record_members(covered);
        self.drop_excluded_links(cx, links, None, false);
    }

    pub(in crate::board) fn arm_keys(&mut self, cx: &mut Context) {
        if self.rotation.is_none() && self.keys.keyring().next.is_some() {
            cx.rearm(cx.now.time + 2 * ROTATION_TIME_MAX, Timer::Rotation);
        }
        if let Some(due) = self.keys.poll_timeout() {
            let earliest = cx.now.time + Duration::from_secs(1);
            cx.rearm(due.max(earliest), Timer::Keys);
        }
    }

    /// Expires the previous key when it is due, and closes the links that were made under it.
    pub(in crate::board) fn on_keys_timer(&mut self, cx: &mut Context, links: &mut Links) {
        if self.keys.handle_timeout(cx.now.time) {
            self.drop_stale_links(cx, links);
        }
        self.arm_keys(cx);
    }
}

fn check_absence(cx: &Context, absence: Absence, absent: &BTreeSet<Id>) -> Result<(), CallError> {
    let others = absent.iter().filter(|id| **id != cx.me);
    let names = Vec::from_iter(others.map(|id| cx.name_of(id)));
    match absence == Absence::Fail && !names.is_empty() {
        true => Err(Unavailability::OwnerNeedsBoards(names).into()),
        false => Ok(()),
    }
}
