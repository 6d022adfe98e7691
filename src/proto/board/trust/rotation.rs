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

use crate::board::{Board, LinkId, Phase, Timer};
use crate::keyring::JoinRequest;
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::keys::{Digits, JoinRequestView, KeyName, KeyView};
use roundel_base::member::{Entry, Standing};
use roundel_base::rng::RngExt;
use roundel_security::key::{ClusterKey, Kid};

/// Interval between attempts to verify unknown members. They are removed after
/// `VERIFY_ATTEMPTS_MAX` attempts.
const VERIFY_PERIOD: Duration = Duration::from_millis(500);
const VERIFY_ATTEMPTS_MAX: u32 = 5;
/// Time that online members have to acknowledge the next key.
pub(in crate::board) const ROTATION_TIME_MAX: Duration = Duration::from_secs(4);

/// A rotation in progress.
#[derive(Debug)]
pub(in crate::board) struct Rotation {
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

impl Rotation {
    /// Returns whether a board that holds the current key gets the next one. Anybody may pair while
    /// a confirmation runs.
    pub(in crate::board) fn includes(&self, board: Option<Id>) -> bool {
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

impl Board {
    /// Builds the reply that describes the state of the keys.
    pub(in crate::board) fn key_state(&self) -> Reply {
        let keyring = self.keys.keyring();
        let view = |(id, asking): (&Id, &JoinRequest)| JoinRequestView {
            id: *id,
            name: asking.name.clone(),
            endpoint: asking.endpoint,
            ago: self.cx.now.time.since(asking.at),
            stops: self.is_removed_by_hand(id).then(Vec::new),
        };
        let asking = self
            .waiting_boards()
            .map(view)
            .chain(self.separated_boards());
        let refused = self
            .refused_boards()
            .map(view)
            .chain(self.refused_other_side());
        let waiting = self.rotation.iter().flat_map(|it| it.waiting.iter());
        Reply::Keys(Box::new(KeyView {
            access: self.keys.access(),
            is_private: self.keys.is_private(),
            current: key_name(&keyring.current),
            previous: self.keys.client_keyring().previous.as_ref().map(key_name),
            next: keyring.next.as_ref().map(key_name),
            window: self.keys.window_left(self.cx.now.time),
            members: self.cx.member_ids().len(),
            fingerprint: self.fingerprint_view(),
            asking: asking.collect(),
            refused: refused.collect(),
            code: self.keys.codes.view(self.cx.now.time),
            revoked: self.keys.revoked().copied().collect(),
            waiting: waiting.copied().collect(),
        }))
    }

    /// Admits a board that has requested to join, or will do so.
    pub(in crate::board) fn accept(&mut self, id: Id) -> Result<Reply, CallError> {
        if !self.keys.is_revoked(&id)
            && let Some(result) = self.accept_other_side(&id)
        {
            return result;
        }
        if self.keys.is_open() {
            return Err(Rejection::OpenClusterAcceptsAll.into());
        }
        if self.keys.is_revoked(&id) {
            return Err(Rejection::BoardRevoked.into());
        }
        if self.is_known_member(&id) {
            return Err(Rejection::AlreadyMember.into());
        }
        if self.member.membership.has_new_disk {
            // This board would join the new one's ring, and serve that in place of its own.
            return Err(CallError::unavailable(
                "this board has an empty disk, and accepts no board while it waits for its ring; \
                 start the boards with your data first, or see `roundel status`",
            ));
        }
        if let Some(endpoint) = self.keys.accept(id) {
            self.links.open_link(&mut self.cx, endpoint, Some(id));
        }
        Ok(self.key_state())
    }

    /// Makes this board request admission to another ring, whose owner must accept it there.
    pub(in crate::board) fn request_admission(
        &mut self,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        if self.cx.member_ids().len() > 1 && !self.is_out() {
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
        if self.is_out() {
            return self.reset(call, true);
        }
        self.keys.release_key();
        self.keys_changed();
        let links = self.cx.linked_peers();
        for peer in links {
            self.links.drop_link_to(&mut self.cx, &peer);
        }
        self.answer_when_stored(call);
        Ok(None)
    }

    /// Confirms the ring on the owner's behalf, and rotates to a key that no outsider has seen.
    pub(in crate::board) fn confirm(
        &mut self,
        call: CallId,
        seen: Option<Digits>,
        absence: Absence,
    ) -> Result<Option<Reply>, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::NoKeyToConfirm.into());
        }
        if self.keys.is_confirmed() {
            self.answer_when_stored(call);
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
        let members = self.cx.member_ids();
        if members.iter().any(|id| *id != self.cx.me) {
            // Outside its ring, a board shows neither the members nor a fingerprint.
            self.cx.check_ring()?;
        }
        self.check_absence(absence, &self.cx.offline_members())?;
        let kid = self.keys.begin_closed(self.cx.rng.random());
        let purpose = Purpose::Confirm {
            members,
            present: self.cx.online_peers(),
            absence,
        };
        self.begin_rotation(call, kid, purpose);
        Ok(None)
    }

    fn check_absence(&self, absence: Absence, absent: &BTreeSet<Id>) -> Result<(), CallError> {
        let others = absent.iter().filter(|id| **id != self.cx.me);
        let names = Vec::from_iter(others.map(|id| self.cx.name_of(id)));
        match absence == Absence::Fail && !names.is_empty() {
            true => Err(Unavailability::OwnerNeedsBoards(names).into()),
            false => Ok(()),
        }
    }

    /// Starts a rotation that excludes `revoked`, if given. With `is_urgent`, the earlier keys
    /// end at once, as they do in a revocation.
    pub(in crate::board) fn rotate(
        &mut self,
        call: CallId,
        revoked: Option<Id>,
        is_urgent: bool,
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
            self.remove_from_roster(id);
        }
        let kid = match is_urgent {
            true => self.keys.begin_closed(self.cx.rng.random()),
            false => self.keys.begin(self.cx.rng.random(), revoked),
        };
        if revoked.is_some() {
            self.keys.record_members(self.cx.member_ids());
        }
        let purpose = match revoked.is_some() || is_urgent {
            true => Purpose::Revoke,
            false => Purpose::Renew,
        };
        self.begin_rotation(call, kid, purpose);
        if let Some(id) = revoked {
            self.strong.declare_lost(&mut self.cx, &id);
        }
        Ok(None)
    }

    /// Starts distributing the next key, which is already in this board's keyring.
    fn begin_rotation(&mut self, call: CallId, kid: Kid, purpose: Purpose) {
        self.keys.sign(self.signer.as_ref());
        self.rotation = Some(Rotation {
            kid,
            waiting: self.cx.online_peers().into_iter().collect(),
            call,
            purpose,
        });
        self.cx.counters.count("rotations");
        self.expel_revoked();
        self.cx
            .rearm(self.cx.now.time + ROTATION_TIME_MAX, Timer::Rotation);
        self.send_next_key();
        self.rotate_if_acked();
    }

    /// Removes a board from the roster, whether it is online or not.
    fn remove_from_roster(&mut self, id: Id) {
        let entry = self.cx.roster_entry(&id);
        // A non-member may still hold the key: it was a member once, or was admitted elsewhere.
        if let Some(entry) = entry.filter(|entry| entry.standing.belongs()).cloned() {
            let standing = entry.standing.after_removal();
            self.member
                .change_entry(&mut self.cx, Entry { standing, ..entry });
        }
    }

    /// Expels all revoked boards. They may still be members, if they were revoked by another ring
    /// that has since merged with this one. None can return, so nothing waits for them any longer,
    /// even if they were removed earlier.
    pub(in crate::board) fn expel_revoked(&mut self) {
        let revoked: Vec<Id> = self.keys.revoked().copied().collect();
        for id in &revoked {
            self.expel_board(*id);
            if self.files.stop_awaiting(&mut self.cx, id) {
                self.files.note_garbage(&mut self.cx);
            }
        }
        self.strong.set_revoked(&mut self.cx, revoked);
    }

    fn expel_board(&mut self, id: Id) {
        if self.cx.phase == Phase::Joined {
            self.remove_from_roster(id);
        }
        self.links.drop_link_to(&mut self.cx, &id);
        self.cx.detector.remove(self.cx.now.time, &id);
    }

    /// Handles a revocation or a confirmation: members that joined without that knowledge are not
    /// trusted. If `by` is a member, they are removed, and those with the current key rejoin by
    /// themselves.
    ///
    /// If `by` comes from another ring, every member of this ring is unknown, and two of them would
    /// remove each other. They get time to prove the current key instead. Links under older keys
    /// close at once.
    pub(in crate::board) fn verify_unknown_members(&mut self, by: Option<Id>) {
        // A board that has just arrived from another ring is still joining.
        let is_ours = by.is_some_and(|id| self.cx.standing_of(&id) == Some(Standing::Member));
        for id in self.unknown_members() {
            match is_ours {
                true => self.expel_board(id),
                false => self.links.drop_link_to(&mut self.cx, &id),
            }
        }
        self.member.membership.verify_attempts = 0;
        self.cx
            .rearm(self.cx.now.time + VERIFY_PERIOD, Timer::VerifyUnknown);
    }

    /// Reconnects to unknown members, and removes those that have not proved the current key by the
    /// last attempt. Until then two boards from another ring are unknown to each other, although
    /// both received the key from this ring.
    pub(in crate::board) fn on_verify_timer(&mut self) {
        let unknown = self.unknown_members();
        if unknown.is_empty() {
            return;
        }
        self.member.membership.verify_attempts += 1;
        let is_last = self.member.membership.verify_attempts > VERIFY_ATTEMPTS_MAX;
        for id in unknown {
            match is_last {
                true => self.expel_board(id),
                false => self.connect(&id),
            }
        }
        if !is_last {
            self.cx
                .rearm(self.cx.now.time + VERIFY_PERIOD, Timer::VerifyUnknown);
        }
    }

    /// Handles a link under an imported key. Before this board meets another ring, it removes the
    /// boards that it had only paired with, or that ring would give them the key as its members.
    pub(in crate::board) fn check_paired_members(&mut self, peer: &Id) {
        if self.keys.awaits_members() && self.cx.phase == Phase::Joined {
            if !self.cx.is_member(peer) {
                self.unknown_members()
                    .into_iter()
                    .for_each(|id| self.expel_board(id));
            }
            if self.unknown_members().is_empty() {
                self.keys.trust_members();
            }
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

    /// Handles new members: expels those that are revoked, and sends the revocation list to the
    /// others.
    pub(in crate::board) fn members_changed(&mut self) {
        if self.keys.revoked().next().is_none() {
            return;
        }
        self.expel_revoked();
        let links: Vec<LinkId> = self.links.links.keys().copied().collect();
        for id in links {
            self.send_key(id, false);
        }
    }

    /// Sends the next key to every member that has not acknowledged it.
    fn send_next_key(&mut self) {
        let waiting = self.rotation.iter().flat_map(|it| it.waiting.iter());
        let waiting: Vec<Id> = waiting.copied().collect();
        for id in waiting {
            let endpoint = self.cx.roster_contact(&id);
            match (self.cx.link_to(&id), endpoint.map(|c| c.endpoint)) {
                (Some(link), _) => self.send_key(link, false),
                (None, Some(endpoint)) => self.links.open_link(&mut self.cx, endpoint, Some(id)),
                (None, None) => {}
            }
        }
    }

    /// Handles a member's acknowledgement that it has persisted a key.
    pub(in crate::board) fn handle_key_ack(&mut self, from: Id, kid: [u8; 8]) {
        if let Some(rotation) = self.rotation.as_mut().filter(|it| it.kid.0 == kid) {
            rotation.waiting.remove(&from);
        }
        self.rotate_if_acked();
    }

    fn rotate_if_acked(&mut self) {
        let all_acked = self
            .rotation
            .as_ref()
            .is_some_and(|it| it.waiting.is_empty());
        if all_acked && self.key_store.is_idle() {
            self.finish_rotation();
        }
    }

    /// Ends the rotation by making the next key current.
    pub(in crate::board) fn finish_rotation(&mut self) {
        let Some(rotation) = self.rotation.take() else {
            if self.keys.finish_interrupted(self.cx.now.time) {
                self.keys_changed();
            }
            return;
        };
        self.cx
            .timers
            .retain(|(_, timer)| *timer != Timer::Rotation);
        let keyring = self.keys.keyring();
        let newest = keyring.next.as_ref().unwrap_or(&keyring.current);
        let is_renewed = matches!(rotation.purpose, Purpose::Renew);
        if !is_renewed && newest.kid() != rotation.kid {
            self.arm_keys();
            return self.cx.out.answer(
                rotation.call,
                Err(Unavailability::RotationSuperseded.into()),
            );
        }
        if let Purpose::Confirm {
            members,
            present,
            absence,
        } = rotation.purpose
        {
            if let Err(error) = self.check_absence(absence, &rotation.waiting) {
                return self.cx.out.answer(rotation.call, Err(error));
            }
            if self.cx.member_ids() != members {
                // A new member would receive the key without the owner having checked it. The next
                // key stays unused, as if this board had stopped halfway.
                return self
                    .cx
                    .out
                    .answer(rotation.call, Err(Rejection::MembersChanged.into()));
            }
            self.keys.confirm();
            if !self.cx.is_partial() {
                // A board that was just unplugged still counts as online.
                let acked = present
                    .into_iter()
                    .filter(|id| !rotation.waiting.contains(id));
                self.cover_only(acked.chain([self.cx.me]).collect());
            }
        }
        if self.keys.advance(self.cx.now.time) {
            self.keys_changed();
        }
        self.answer_when_stored(rotation.call);
    }

    /// Makes these boards the members of the confirmed ring, and removes all others.
    fn cover_only(&mut self, covered: Vec<Id>) {
        for id in self.cx.member_ids() {
            if !covered.contains(&id) {
                self.expel_board(id);
            }
        }
        self.keys.record_members(covered);
        self.drop_excluded_links(None, false);
    }

    /// Parts from the boards that this one had paired with, after a ring has accepted only it.
    ///
    /// If that is its own ring, which was confirmed without it, this board returns like any removed
    /// member. Its records are then that ring's, and not those of a newcomer. Otherwise, or if it
    /// has removed members of that ring, it gives up its roster.
    pub(in crate::board) fn leave_paired_boards(&mut self, key_link: LinkId) {
        let is_same_ring = (self.links.session(key_link)).is_some_and(|it| it.is_same_ring);
        let mut entries = self.cx.roster.iter().flat_map(|it| it.state().entries);
        let has_removed = entries.any(|it| !it.standing.belongs() && !self.keys.is_unknown(&it.id));
        let absent = self.unknown_members();
        // A returning board drops a record that a witness lacks. If all replicas of a key were left
        // out together, a member that never had the key would pass for such a witness.
        let has_witnesses = absent.is_empty() || self.cx.is_fully_replicated();
        if is_same_ring && has_witnesses && !has_removed && self.keys.was_left_out(&self.cx.me) {
            for id in absent {
                self.expel_board(id);
            }
        } else if is_same_ring {
            if has_removed {
                self.strong.retire_own_log_when_loaded(&mut self.cx);
            }
            self.leave_side(&[]);
        } else {
            self.member.yield_cluster(&mut self.cx);
        }
    }

    /// Handles a change of this board's keys. Linked boards are informed, and pairing links are
    /// reopened once the keyring is persisted.
    pub(in crate::board) fn keys_changed(&mut self) {
        self.broadcast_key();
        self.keys_changed_quietly();
    }

    /// Like [`Board::keys_changed`], for changes that other boards learn from another source.
    pub(in crate::board) fn keys_changed_quietly(&mut self) {
        self.expel_revoked();
        self.arm_keys();
    }

    fn arm_keys(&mut self) {
        if self.rotation.is_none() && self.keys.keyring().next.is_some() {
            self.cx
                .rearm(self.cx.now.time + 2 * ROTATION_TIME_MAX, Timer::Rotation);
        }
        if let Some(due) = self.keys.poll_timeout() {
            self.cx.rearm(
                due.max(self.cx.now.time + Duration::from_secs(1)),
                Timer::Keys,
            );
        }
    }

    /// Expires the previous key when it is due, and closes the links that were made under it.
    pub(in crate::board) fn on_keys_timer(&mut self) {
        if self.keys.handle_timeout(self.cx.now.time) {
            self.drop_stale_links();
        }
        self.arm_keys();
    }
}
