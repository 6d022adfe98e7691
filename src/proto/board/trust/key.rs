//! The board's use of cluster keys: exchanging them over links, persisting the keyring, and
//! authenticating outgoing and incoming frames.
//!
//! A link between boards that share a key is up, and its frames are tagged. Boards without a shared
//! key may open a pairing link when `proto/keyring` allows it. Such a link carries only sealed keys
//! and the proof of a one-time code (`code.rs`). The board that receives a key persists it, closes
//! that link and reconnects. [`Board::poll_keyring`] returns the keyring to persist, and the driver
//! reports the result with [`Board::handle_keyring`].

use std::collections::VecDeque;

use bytes::Bytes;

use crate::board::link::session::LinkSession;
use crate::board::link::{Link, State};
use crate::board::outbox::{LinkCommand, LinkId, Route, Transmit};
use crate::board::{Board, Phase, Timer};
use crate::keyring::{Admission, Keys, Offer, OfferResult, OfferSender, StoredKeyring, hint_mac};
use crate::session::SessionError;
use crate::session::datagram::{Datagrams, Party};
use crate::session::link::LinkKeys;
use roundel_base::call::{CallError, CallId, Reply, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintMac};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::rng::RngExt;
use roundel_base::time::Now;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Message, PairingState};

/// Types of the handshake frames. They establish the link keys, so they are never tagged.
const UNTAGGED: [u8; 2] = [0x10, 0x11];

/// Pending writes of the keyring file, and the actions that wait for them.
#[derive(Debug, Default)]
pub(in crate::board) struct KeyStore {
    /// Boards to reconnect to after the write.
    reconnects: VecDeque<(SocketAddr, Id)>,
    /// Keys to acknowledge to their senders after the write.
    unacked: VecDeque<(LinkId, [u8; 8])>,
    /// Calls that changed the keys, answered after the write.
    calls: Vec<CallId>,
    problem: Option<String>,
    /// Number of writes that the driver has not completed.
    in_flight: usize,
    /// This board has left a ring, and that must be stored first. After a power cut it would
    /// otherwise give the new key to the members of that ring.
    follows_roster: bool,
}

/// The state of the keys before an offer.
struct KeysBefore {
    next: Option<Kid>,
    confirmed: bool,
    generation: u64,
    /// The accepted boards of the other ring, if the offer comes from that ring.
    chosen: Vec<Id>,
}

impl KeyStore {
    pub(in crate::board) fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// Returns the error of the last write. While there is one, the keyring exists only in memory.
    pub(in crate::board) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }
}

impl Board {
    /// Returns the board's cluster keys.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Returns new contents for the keyring file. Report the result with [`Board::handle_keyring`].
    pub fn poll_keyring(&mut self) -> Option<StoredKeyring> {
        if self.key_store.follows_roster && self.cx.roster_storing.is_some() {
            return None;
        }
        self.key_store.follows_roster = false;
        let keyring = self.keys.poll_persist();
        self.key_store.in_flight += usize::from(keyring.is_some());
        keyring
    }

    /// Handles the result of writing the keyring file.
    pub fn handle_keyring(&mut self, now: Now, result: Result<(), String>) {
        self.cx.now = now;
        if result.is_err() {
            self.cx.rearm(
                now.time + limit::KEYRING_RETRY_INTERVAL,
                Timer::KeyringRetry,
            );
        }
        self.key_store.problem = result.err();
        self.key_store.in_flight = self.key_store.in_flight.saturating_sub(1);
        if self.key_store.is_idle() {
            self.reconnect_paired();
            self.send_key_acks();
            self.handle_key_ack(self.cx.me, [0; 8]);
            self.answer_key_calls();
            self.privacy_written();
        }
        self.settle();
    }

    /// Retries a failed write of the keyring file.
    pub(in crate::board) fn retry_keyring_write(&mut self) {
        if self.key_store.problem.is_some() {
            self.keys.retry_persist();
        }
    }

    /// Answers a call with the key state after the keyring is persisted, so that a power cut cannot
    /// undo a change that the owner saw confirmed.
    pub(in crate::board) fn answer_when_stored(&mut self, call: CallId) {
        if self.key_store.problem.is_some() {
            self.keys.retry_persist();
        }
        self.key_store.calls.push(call);
        self.answer_key_calls();
    }

    fn answer_key_calls(&mut self) {
        if !self.is_keyring_settled() {
            return;
        }
        for call in std::mem::take(&mut self.key_store.calls) {
            let result = self.stored_key_state();
            self.cx.out.answer(call, result);
        }
    }

    /// Returns whether no write of the keyring file is due or in progress.
    pub(in crate::board) fn is_keyring_settled(&self) -> bool {
        self.key_store.is_idle() && !self.keys.needs_persist()
    }

    /// Returns the reply to a call that changed the keyring, after the write has completed.
    pub(in crate::board) fn stored_key_state(&self) -> Result<Reply, CallError> {
        match self.key_store.problem() {
            None => Ok(self.key_state()),
            Some(problem) => Err(Unavailability::KeyringNotStored(problem.to_string()).into()),
        }
    }

    /// Authenticates a frame. Call this at the moment of sending, because a link numbers its frames
    /// in the order in which they leave. Returns `None` if the link is closed or the receiver could
    /// not verify the frame.
    pub fn seal(&mut self, transmit: &Transmit) -> Option<Bytes> {
        self.seal_owned(transmit.to, transmit.bytes.clone())
    }

    /// Like [`Board::seal`], without copying the block of a file.
    pub fn seal_owned(&mut self, to: Route, bytes: Bytes) -> Option<Bytes> {
        match to {
            Route::Link(id) => {
                let Some(link) = self.links.links.get_mut(&id) else {
                    // The link is closing. The last handshake frame still tells the peer why.
                    return UNTAGGED.contains(&bytes[1]).then_some(bytes);
                };
                let keys = link
                    .session
                    .as_mut()
                    .and_then(|session| session.keys.as_mut());
                match keys.filter(|_| !UNTAGGED.contains(&bytes[1])) {
                    Some(keys) => Some(keys.seal_owned(bytes)),
                    None => Some(bytes),
                }
            }
            Route::Datagram(_, id) => {
                let to = self.party(&id).filter(|_| !self.is_out())?;
                let key = &self.keys.keyring().current;
                Some(self.datagrams.seal(to, key, &bytes))
            }
        }
    }

    /// Returns the MAC for this board's discovery announcements, or `None` in an open cluster.
    pub fn hint_mac(&self) -> Option<HintMac> {
        let key = &self.keys.keyring().current;
        let name = &self.cx.settings.cluster_name;
        (!self.keys.is_open()).then(|| hint_mac(key, &self.cx.me, name))
    }

    /// Returns whether a hint is not worth a link: its sender proves none of this board's keys, is
    /// not in the roster, and would not be admitted.
    pub(in crate::board) fn should_ignore_hint(&mut self, hint: &Hint) -> bool {
        let closed = matches!(
            self.pairing_state(),
            PairingState::Shut | PairingState::Closed
        ) && !self.keys.is_open();
        if !closed || self.knows_board(&hint.node) || hint.node == self.cx.me {
            return false;
        }
        let keys = &mut self.keys.keyring().keys();
        let has_known_key =
            keys.any(|key| Some(hint_mac(key, &hint.node, &hint.cluster)) == hint.mac);
        if !has_known_key {
            self.cx.counters.count("hints_of_strangers");
        }
        !has_known_key
    }

    /// Verifies and decodes a member's datagram. The source address is not checked.
    pub(in crate::board) fn open_datagram(&mut self, bytes: &[u8]) -> Option<(Id, Message)> {
        let frame = Frame::from_datagram(bytes).ok()?;
        let from = Datagrams::sender(&frame).filter(|id| self.cx.is_member(id))?;
        let party = self.party(&from).filter(|_| !self.is_out())?;
        let opened = self.datagrams.open(party, self.keys.keyring(), frame);
        match opened {
            Ok(frame) => Some((from, Message::from_frame(&frame).ok()?)),
            Err(error) => {
                self.cx.counters.frame_refused(error);
                if error == SessionError::Full {
                    let roster = self.cx.roster.as_ref();
                    let is_member = |id: &Id| roster.is_some_and(|roster| roster.has(id));
                    self.datagrams.retain(is_member);
                }
                None
            }
        }
    }

    fn party(&self, id: &Id) -> Option<Party> {
        let contact = self.chord.contact(&self.cx, id)?;
        Some(Party {
            id: *id,
            life: contact.life,
        })
    }

    /// Upgrades a link to member admission once both boards are in one ring. The link may have been
    /// opened earlier, under an old shared key. It then carries keys like a new link.
    fn upgrade_link(&mut self, id: LinkId) {
        let Some(State::Up(peer)) = self.links.links.get(&id).map(|link| &link.state) else {
            return;
        };
        if self.cx.phase == Phase::Joined
            && self.cx.is_member(peer)
            && let Some(session) = self
                .links
                .links
                .get_mut(&id)
                .and_then(|l| l.session.as_mut())
            && session.keys.is_some()
        {
            session.admit(Admission::Member);
        }
    }

    /// Returns whether the peer is revoked, or is not known to the owner. Its link can be older
    /// than this board's knowledge of the revocation or the confirmation.
    fn is_excluded(&self, link: &Link) -> bool {
        let (Some(peer), Some(session)) = (link.peer(), &link.session) else {
            return false;
        };
        let is_unverified = match session.admission {
            Admission::Member => !self.cx.is_partial() && self.keys.is_unknown(&peer),
            Admission::Window => !self.keys.is_pairing(),
            Admission::Asked | Admission::Accepted | Admission::Code | Admission::Separated => {
                false
            }
        };
        is_unverified || self.keys.is_revoked(&peer) || self.is_out()
    }

    /// Closes the links of excluded boards, except `key_link`. With `is_void`, also those of the
    /// boards that were accepted here.
    pub(in crate::board) fn drop_excluded_links(
        &mut self,
        key_link: Option<LinkId>,
        is_void: bool,
    ) {
        let was_accepted = |it: &LinkSession| is_void && it.admission == Admission::Accepted;
        let excluded = self.links.links.iter().filter(|(id, link)| {
            Some(**id) != key_link
                && (self.is_excluded(link) || link.session.as_ref().is_some_and(was_accepted))
        });
        for id in Vec::from_iter(excluded.map(|(id, _)| *id)) {
            self.links.drop_link(&mut self.cx, id, true);
        }
    }

    /// Sends the current key to a peer that lacks it or the owner's confirmation of it. Members
    /// also receive the list of revoked boards.
    pub(in crate::board) fn send_key(&mut self, id: LinkId, unconfirmed: bool) {
        self.upgrade_link(id);
        if self
            .links
            .links
            .get(&id)
            .is_some_and(|it| self.is_excluded(it))
        {
            return;
        }
        let pairs = (self.links.session(id)).is_some_and(|it| it.admission == Admission::Window);
        let weight = match pairs {
            true => match self.weight_for_offer(id) {
                None => return,
                weight => weight,
            },
            false => self.adopted_weight(),
        };
        let is_in_use = !self.cx.is_alone() || self.owner.is_some() || self.cx.files.is_raised;
        let Some(link) = self.links.links.get_mut(&id) else {
            return;
        };
        let next = (self.rotation.as_ref()).is_some_and(|it| it.includes(link.peer()));
        let Some(session) = link.session.as_mut() else {
            return;
        };
        // A new board must not cost a ring its key, and with it the password and the tokens.
        let settled =
            self.cx.phase == Phase::Joined && (is_in_use || session.admission != Admission::Window);
        let kid = self.keys.keyring().current.kid().0;
        let is_new = session.current != Some(kid) || (unconfirmed && self.keys.is_confirmed());
        let next = next && session.keys.is_some();
        let state = Some((kid, self.keys.is_confirmed()));
        let revoked = match session.admission {
            Admission::Member => self.keys.revoked().count(),
            _ => session.revoked,
        };
        if !(next || revoked != session.revoked || is_new && session.last_key_sent != state)
            || matches!(
                session.admission,
                Admission::Asked | Admission::Code | Admission::Separated
            )
            || self.keys.is_open()
            || (session.keys.is_none() && session.is_confirmed && self.keys.is_imported())
        {
            return;
        }
        session.was_in_ring = settled;
        session.last_key_sent = state;
        session.revoked = revoked;
        let offer = self.keys.weighed_offer(settled, next, weight);
        let secret = self.keys.secret();
        let Some((number, sealed)) = session.seal(secret, &offer) else {
            return self.cx.counters.count("shares_refused");
        };
        if session.keys.is_some() && !next {
            session.kids.push(kid);
            // The peer may adopt this key or keep its own, and does not always report which. Its
            // current key is therefore unknown.
            session.current = None;
        }
        self.cx.out.transmits.push_back(Transmit {
            to: Route::Link(id),
            bytes: Message::Rekey { number, sealed }.encode(),
            after: None,
        });
    }

    /// Handles a sealed key from another board.
    pub(in crate::board) fn handle_rekey(&mut self, id: LinkId, number: u64, sealed: &[u8]) {
        if self.defer_offer(id, number, sealed) {
            return;
        }
        self.upgrade_link(id);
        let (revoked_by, own_weight) = (self.revoked_by(), self.sent_weight(id));
        let link = self.links.links.get_mut(&id);
        let Some(session) = link.and_then(|link| link.session.as_mut()) else {
            return;
        };
        let secret = self.keys.secret();
        let opened = session.open_sealed(secret, number, sealed);
        let Some(offer) = opened.map(zeroize::Zeroizing::new) else {
            self.cx.counters.count("keys_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if revoked_by.is_some_and(|signer| !Offer::revokes(&offer, &signer)) {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        if session.admission == Admission::Member && self.keys.is_left_out(&offer, &self.cx.me) {
            session.admit(Admission::Asked);
        }
        let (admission, settled) = (session.admission, session.was_in_ring);
        let proved = session.keys.as_ref().map(LinkKeys::kid);
        let settled = settled || admission == Admission::Member && self.cx.phase == Phase::Joined;
        let before = KeysBefore {
            next: self.keys.keyring().next.as_ref().map(ClusterKey::kid),
            confirmed: self.keys.is_confirmed(),
            generation: self.keys.generation(),
            chosen: self.chosen_boards(id),
        };
        let roster = self.cx.roster.as_ref();
        let sender = OfferSender {
            how: admission,
            proved,
            settled,
            is_member: &|id| roster.is_some_and(|roster| roster.has(id)),
        };
        let now = self.cx.now.time;
        let Some(outcome) = (self.keys).handle_weighed_offer(now, &offer, &sender, own_weight)
        else {
            self.cx.counters.count("keys_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if let Some(weight) = Offer::weight(&offer).filter(|_| outcome.is_news && !outcome.is_next)
        {
            self.adopt_weight(weight);
        }
        if self.keys.generation() == before.generation {
            // A new key ends all acceptances, but this one came because of the owner's choice.
            for board in &before.chosen {
                self.keys.accept(*board);
            }
        }
        self.apply_offer(id, &outcome, admission, before);
    }

    /// Acts on an offer that the keyring has evaluated.
    fn apply_offer(
        &mut self,
        id: LinkId,
        outcome: &OfferResult,
        admission: Admission,
        before: KeysBefore,
    ) {
        let (
            kid,
            KeysBefore {
                next,
                confirmed,
                generation,
                ..
            },
        ) = (outcome.kid, before);
        if self.keys.is_shared_with_revoked() {
            self.keys.begin_closed(self.cx.rng.random());
            self.keys.sign(self.signer.as_ref());
        }
        if let Some(session) = self.links.session(id) {
            session.note_key(outcome);
        }
        let is_void = self.keys.generation() != generation;
        let excludes = outcome.revokes || confirmed != self.keys.is_confirmed();
        if is_void || excludes {
            self.drop_excluded_links(Some(id), is_void);
        }
        if is_void {
            self.clear_credential(id);
        }
        if excludes && !outcome.is_next && admission == Admission::Member {
            let by = self.links.links.get(&id).and_then(Link::peer);
            self.verify_unknown_members(by);
        }
        if outcome.is_news {
            self.cx.counters.count("keys_taken");
            self.on_key_adopted(id, admission);
            // The initiator of a rotation informs all members itself. But no other board knows if
            // this board has reverted to its previous key.
            let rotates = next == Some(kid) || self.keys.keyring().current.kid() != kid;
            match rotates && confirmed == self.keys.is_confirmed() {
                true => self.keys_changed_quietly(),
                false => self.keys_changed(),
            }
        } else if outcome.revokes {
            self.keys_changed();
        }
        if self.keys.keyring().find(&kid).is_some() {
            self.key_store.unacked.push_back((id, kid.0));
            self.send_key_acks();
        }
        if !outcome.is_news && self.close_if_paired(id) && self.key_store.is_idle() {
            self.reconnect_paired();
        }
    }

    /// Handles the adoption of a key, either from a ring that this board is joining or from its own
    /// ring.
    fn on_key_adopted(&mut self, key_link: LinkId, admission: Admission) {
        if admission == Admission::Asked {
            // Only this board was accepted, and not those that it had paired with.
            let others = self.links.links.keys().filter(|id| **id != key_link);
            for id in Vec::from_iter(others.copied()) {
                self.links.drop_link(&mut self.cx, id, true);
            }
            self.key_store.follows_roster = !self.cx.is_alone();
            self.waiting = Default::default();
            self.leave_paired_boards(key_link);
        }
        if admission != Admission::Member {
            // Admitting a board must not admit the scripts that it brings along.
            self.program.drop_all(&mut self.cx);
            self.scheduler.drop_delays(&mut self.cx);
        }
    }

    /// Closes a pairing link once both boards hold the same key, and queues a reconnect. Returns
    /// whether it did.
    fn close_if_paired(&mut self, id: LinkId) -> bool {
        let kid = self.keys.keyring().current.kid().0;
        let Some(link) = self.links.links.get(&id) else {
            return false;
        };
        match (&link.state, link.peer(), &link.session) {
            (State::Pairing(_) | State::Sides(..), Some(peer), Some(session))
                if session.kids.contains(&kid) =>
            {
                self.key_store
                    .reconnects
                    .push_back((session.endpoint, peer));
                self.links.links.remove(&id);
                self.cx.out.links.push_back(LinkCommand::Close(id));
                self.cx.out.transmits.retain(|it| it.to != Route::Link(id));
                true
            }
            _ => false,
        }
    }

    /// Acknowledges received keys to their senders once the keyring is persisted.
    fn send_key_acks(&mut self) {
        let store = &self.key_store;
        if !store.is_idle() || store.problem.is_some() || self.keys.needs_persist() {
            return;
        }
        while let Some((id, kid)) = self.key_store.unacked.pop_front() {
            let link = self.links.links.get(&id);
            // Another board's next key may have replaced this one before the write. A key that a
            // revoked board knows is never persisted.
            let has_key = self.keys.client_keyring().find(&Kid(kid)).is_some();
            if has_key && matches!(link.map(|link| &link.state), Some(State::Up(_))) {
                self.cx.out.transmits.push_back(Transmit {
                    to: Route::Link(id),
                    bytes: Message::Rekeyed { kid }.encode(),
                    after: None,
                });
            }
        }
    }

    fn reconnect_paired(&mut self) {
        while let Some((endpoint, id)) = self.key_store.reconnects.pop_front() {
            if !self.cx.is_linked(&id) {
                self.links.open_link(&mut self.cx, endpoint, Some(id));
            }
        }
    }

    /// Sends the current key on every link, or reconnects under it if the link was only for
    /// pairing.
    pub(in crate::board) fn broadcast_key(&mut self) {
        let links = self.links.links.iter();
        let links: Vec<LinkId> = links.map(|(id, _)| *id).collect();
        for id in links {
            if !self.close_if_paired(id) {
                self.send_key(id, true);
            }
        }
    }

    pub(in crate::board) fn drop_stale_links(&mut self) {
        let keyring = self.keys.keyring();
        let stale = |session: &LinkSession| {
            let kid = session.keys.as_ref().map(LinkKeys::kid);
            kid.is_some_and(|kid| keyring.find(&kid).is_none())
        };
        let links = self.links.links.iter();
        let stale: Vec<LinkId> = links
            .filter(|(_, link)| link.session.as_ref().is_some_and(stale))
            .map(|(id, _)| *id)
            .collect();
        for id in stale {
            self.links.drop_link(&mut self.cx, id, true);
        }
    }
}
