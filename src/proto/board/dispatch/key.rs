//! Carries a change of the cluster keys to the roster, the links, the files and the program.

use crate::board::Board;
use crate::board::context::Phase;
use crate::board::outbox::LinkId;
use crate::board::trust::{Absence, Departure, RotationEnd};
use crate::keyring::Admission;
use roundel_base::call::{CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_base::keys::Digits;
use roundel_base::member::{ClusterId, Standing};
use roundel_base::owner::Credential;
use roundel_base::store::{Loaded, StoreError};
use roundel_base::time::Now;
use roundel_wire::peer::integrity::Weight;

impl Board {
    /// Handles the result of writing the keyring file.
    pub fn handle_keyring(&mut self, now: Now, result: Result<(), String>) {
        self.cx.now = now;
        let cx = &mut self.cx;
        if self.trust.handle_keyring(cx, &mut self.links, result) {
            self.rotate_if_acked();
            self.trust.answer_key_calls(&mut self.cx);
            self.trust.privacy_written(&mut self.cx, &mut self.links);
        }
        self.settle();
    }

    /// Sets the credential that this board has stored. Called at startup and after a local password
    /// change.
    pub fn handle_owner(&mut self, now: Now, credential: Credential) {
        self.cx.now = now;
        let cx = &mut self.cx;
        let unlinked = self.trust.handle_owner(cx, &mut self.links, credential);
        self.connect(unlinked);
        self.settle();
    }

    pub(super) fn send_key(&mut self, id: LinkId, unconfirmed: bool) {
        let weigh = |cx: &mut _, has_adopted| {
            let bytes = self.strong.stored_bytes() + self.program.owner_bytes();
            self.member.weight_for_pairing(cx, has_adopted, bytes)
        };
        self.trust
            .send_key(&mut self.cx, &mut self.links, id, unconfirmed, weigh);
    }

    pub(super) fn handle_rekey(&mut self, id: LinkId, number: u64, sealed: &[u8]) {
        let (cx, links) = (&mut self.cx, &mut self.links);
        let Some(offer) = self.trust.handle_rekey(cx, links, id, number, sealed) else {
            return;
        };
        self.connect(offer.reconnect);
        if let Some(by) = offer.excluded_by {
            self.verify_unknown_members(by);
        }
        if offer.result.is_news {
            self.on_key_adopted(id, offer.admission);
        }
        if offer.needs_broadcast {
            self.keys_changed();
        } else if offer.result.is_news {
            self.keys_changed_quietly();
        }
        self.trust
            .finish_offer(&mut self.cx, &mut self.links, id, &offer.result);
    }

    /// Handles the adoption of a key, from a ring that this board is joining or from its own.
    fn on_key_adopted(&mut self, key_link: LinkId, admission: Admission) {
        let (cx, links) = (&mut self.cx, &mut self.links);
        if admission == Admission::Asked {
            // Only this board was accepted, and not those that it had paired with.
            match self.trust.leave_paired_boards(cx, links, key_link) {
                Departure::Return(absent) => self.expel(absent),
                Departure::Part { has_removed } => {
                    if has_removed {
                        self.strong.retire_own_log_when_loaded(cx);
                    }
                    self.leave_side(&[]);
                }
                Departure::Yield => self.member.yield_cluster(cx),
            }
        }
        if admission != Admission::Member {
            // Admitting a board must not admit the scripts that it brings along.
            self.program.drop_all(&mut self.cx);
            self.scheduler.drop_delays(&mut self.cx);
        }
    }

    /// Sends the current key on every link. A link that was only for pairing is reopened once the
    /// keyring is persisted.
    fn keys_changed(&mut self) {
        for id in Vec::from_iter(self.links.links.keys().copied()) {
            let cx = &mut self.cx;
            if !self.trust.close_if_paired(cx, &mut self.links, id) {
                self.send_key(id, true);
            }
        }
        self.keys_changed_quietly();
    }

    /// Like [`Board::keys_changed`], for changes that other boards learn from another source.
    pub(in crate::board) fn keys_changed_quietly(&mut self) {
        self.expel_revoked();
        self.trust.arm_keys(&mut self.cx);
    }

    pub(super) fn compare_weights(&mut self, peer: Id, other: ClusterId, theirs: Option<Weight>) {
        let (cx, keys) = (&mut self.cx, self.trust.keys());
        let bytes = self.strong.stored_bytes() + self.program.owner_bytes();
        let creator = || keys.creator().filter(|_| keys.is_confirmed());
        self.member
            .compare_weights(cx, peer, other, theirs, bytes, creator);
    }

    /// Continues everything that has waited for the weight, once that is known.
    pub(super) fn on_weight_loaded(&mut self, result: Result<Loaded, StoreError>) {
        let Some(peers) = self.member.on_weight_loaded(&mut self.cx, result) else {
            return;
        };
        for (peer, (ring, theirs)) in peers {
            self.compare_weights(peer, ring, theirs);
        }
        for link in self.trust.pairing_links() {
            self.send_key(link, true);
            if let Some((number, sealed)) = self.trust.take_deferred_offer(link) {
                self.handle_rekey(link, number, &sealed);
            }
        }
    }
}

/// The owner's calls.
impl Board {
    pub(super) fn accept(&mut self, id: Id) -> Result<Reply, CallError> {
        if self.trust.keys().is_revoked(&id) || !self.accept_other_side(&id)? {
            let has_new_disk = self.member.membership.has_new_disk;
            self.trust
                .accept(&mut self.cx, &mut self.links, id, has_new_disk)?;
        }
        Ok(self.trust.key_state(&self.cx))
    }

    /// Makes this ring the one that stays, and accepts the boards that were online with `id`.
    /// Returns whether that is a board of the other ring.
    pub(super) fn accept_other_side(&mut self, id: &Id) -> Result<bool, CallError> {
        let Some(boards) = self.trust.other_side(&self.cx, id) else {
            return Ok(false);
        };
        for board in boards {
            // The records that it has are no replicas of this ring's.
            if self.cx.is_member(&board) {
                self.remove_board(&board)?;
            }
            let met = self.trust.accept_separated(board);
            if let Some(endpoint) = met.or(self.endpoint_of(&board)) {
                self.links.open_link(&mut self.cx, endpoint, Some(board));
            }
        }
        Ok(true)
    }

    /// Makes this board request admission to another ring, whose owner must accept it there.
    pub(super) fn request_admission(&mut self, call: CallId) -> Result<(), CallError> {
        self.trust.check_admission_request(&self.cx)?;
        if self.trust.is_out() {
            return self.reset(call, true);
        }
        self.trust.release_key();
        self.keys_changed();
        for peer in self.cx.linked_peers() {
            self.links.drop_link_to(&mut self.cx, &peer);
        }
        self.trust.answer_when_stored(&mut self.cx, call);
        Ok(())
    }

    /// Starts the reset of a board that is out. With `joins`, it then asks a ring to accept it.
    pub(super) fn reset(&mut self, call: CallId, joins: bool) -> Result<(), CallError> {
        let signer = self.trust.check_reset()?;
        // The owner has asked for this, and a member has signed that the ring goes on without
        // this board. The ring has its own replica of the program.
        self.program.drop_all(&mut self.cx);
        self.scheduler.drop_delays(&mut self.cx);
        self.trust.begin_reset(&mut self.cx, call, signer, joins);
        Ok(())
    }

    pub(super) fn confirm(
        &mut self,
        call: CallId,
        seen: Option<Digits>,
        absence: Absence,
    ) -> Result<(), CallError> {
        if self.trust.confirm(&mut self.cx, call, seen, absence)? {
            self.send_next_key();
        }
        Ok(())
    }

    pub(super) fn rotate(
        &mut self,
        call: CallId,
        revoked: Option<Id>,
        is_urgent: bool,
    ) -> Result<(), CallError> {
        self.trust.check_rotation(&self.cx, revoked)?;
        if let Some(id) = revoked {
            self.member.remove_from_roster(&mut self.cx, id);
        }
        self.trust.rotate(&mut self.cx, call, revoked, is_urgent);
        self.send_next_key();
        if let Some(id) = revoked {
            self.strong.declare_lost(&mut self.cx, &id);
        }
        Ok(())
    }

    /// Sends the key of a new rotation to every member that is to acknowledge it.
    fn send_next_key(&mut self) {
        self.expel_revoked();
        for id in self.trust.unacked_members() {
            let endpoint = self.cx.roster_contact(&id).map(|it| it.endpoint);
            match (self.cx.link_to(&id), endpoint) {
                (Some(link), _) => self.send_key(link, false),
                (None, Some(endpoint)) => self.links.open_link(&mut self.cx, endpoint, Some(id)),
                (None, None) => {}
            }
        }
        self.rotate_if_acked();
    }

    pub(super) fn rotate_if_acked(&mut self) {
        if self.trust.is_rotation_acked() {
            self.finish_rotation();
        }
    }

    /// Ends the rotation by making the next key current.
    pub(super) fn finish_rotation(&mut self) {
        match self.trust.end_rotation(&mut self.cx) {
            None => {}
            Some(RotationEnd::Resumed) => self.keys_changed(),
            Some(RotationEnd::Complete { call, covered }) => {
                if let Some(covered) = covered {
                    let members = self.cx.member_ids().into_iter();
                    self.expel(members.filter(|id| !covered.contains(id)));
                    self.trust
                        .cover_only(&mut self.cx, &mut self.links, covered);
                }
                if self.trust.advance_key(&self.cx) {
                    self.keys_changed();
                }
                self.trust.answer_when_stored(&mut self.cx, call);
            }
        }
    }
}

/// Members that are not trusted.
impl Board {
    /// Expels all revoked boards. They may still be members, if they were revoked by another ring
    /// that has since merged with this one. None can return, so nothing waits for them any longer,
    /// even if they were removed earlier.
    fn expel_revoked(&mut self) {
        let revoked: Vec<Id> = self.trust.keys().revoked().copied().collect();
        for id in &revoked {
            self.expel([*id]);
            if self.files.stop_awaiting(&mut self.cx, id) {
                self.files.note_garbage(&mut self.cx);
            }
        }
        self.strong.set_revoked(&mut self.cx, revoked);
    }

    fn expel(&mut self, boards: impl IntoIterator<Item = Id>) {
        for id in boards {
            if self.cx.phase == Phase::Joined {
                self.member.remove_from_roster(&mut self.cx, id);
            }
            self.links.drop_link_to(&mut self.cx, &id);
            self.cx.detector.remove(self.cx.now.time, &id);
        }
    }

    /// Handles a revocation or a confirmation: members that joined without that knowledge are not
    /// trusted. If `by` is a member, they are removed, and those with the current key rejoin by
    /// themselves.
    ///
    /// If `by` comes from another ring, every member of this ring is unknown, and two of them would
    /// remove each other. They get time to prove the current key instead. Links under older keys
    /// close at once.
    fn verify_unknown_members(&mut self, by: Id) {
        // A board that has just arrived from another ring is still joining.
        let is_ours = self.cx.standing_of(&by) == Some(Standing::Member);
        for id in self.trust.unknown_members(&self.cx) {
            match is_ours {
                true => self.expel([id]),
                false => self.links.drop_link_to(&mut self.cx, &id),
            }
        }
        self.trust.begin_verification(&mut self.cx);
    }

    /// Reconnects to unknown members, and removes those that have not proved the current key by the
    /// last attempt. Until then two boards from another ring are unknown to each other, although
    /// both received the key from this ring.
    pub(super) fn on_verify_timer(&mut self) {
        let unknown = self.trust.unknown_members(&self.cx);
        if unknown.is_empty() {
            return;
        }
        match self.trust.count_verification(&mut self.cx) {
            true => self.expel(unknown),
            false => self.connect(unknown),
        }
    }

    /// Handles a link under an imported key. Before this board meets another ring, it removes the
    /// boards that it had only paired with, or that ring would give them the key as its members.
    pub(super) fn check_paired_members(&mut self, peer: &Id) {
        if self.trust.keys().awaits_members() && self.cx.phase == Phase::Joined {
            if !self.cx.is_member(peer) {
                self.expel(self.trust.unknown_members(&self.cx));
            }
            self.trust.trust_known_members(&self.cx);
        }
    }

    /// Handles new members: expels those that are revoked, and sends the revocation list to the
    /// others.
    pub(super) fn members_changed(&mut self) {
        if self.trust.keys().revoked().next().is_none() {
            return;
        }
        self.expel_revoked();
        for id in Vec::from_iter(self.links.links.keys().copied()) {
            self.send_key(id, false);
        }
    }
}
