//! The use of the cluster keys: persisting the keyring, and authenticating hints and datagrams.
//!
//! A reply, an acknowledgement or a reconnect that depends on a key waits until the driver has
//! reported the write of the keyring file.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Trust;
use crate::board::context::{Context, Timer};
use crate::board::link::session::LinkSession;
use crate::board::link::{Links, State};
use crate::board::outbox::LinkId;
use crate::keyring::{StoredKeyring, hint_mac};
use crate::session::SessionError;
use crate::session::datagram::{Datagrams, Party};
use crate::session::link::LinkKeys;
use roundel_base::call::{CallError, CallId, Reply, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintMac};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Contact, IncarnationId};
use roundel_security::key::Kid;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Message, PairingState};

/// Pending writes of the keyring file, and the actions that wait for them.
#[derive(Debug, Default)]
pub(super) struct KeyStore {
    /// Boards to reconnect to after the write.
    pub(super) reconnects: VecDeque<(SocketAddr, Id)>,
    /// Keys to acknowledge to their senders after the write.
    pub(super) unacked: VecDeque<(LinkId, [u8; 8])>,
    /// Calls that changed the keys, answered after the write.
    calls: Vec<CallId>,
    problem: Option<String>,
    /// Number of writes that the driver has not completed.
    in_flight: usize,
    /// This board has left a ring, and that must be stored first. After a power cut it would
    /// otherwise give the new key to the members of that ring.
    pub(super) follows_roster: bool,
}

impl KeyStore {
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight == 0
    }
}

impl Trust {
    /// Returns new contents for the keyring file.
    pub(in crate::board) fn poll_keyring(&mut self, cx: &Context) -> Option<StoredKeyring> {
        if self.key_store.follows_roster && cx.roster_storing.is_some() {
            return None;
        }
        self.key_store.follows_roster = false;
        let keyring = self.keys.poll_persist();
        self.key_store.in_flight += usize::from(keyring.is_some());
        keyring
    }

    /// Handles the result of writing the keyring file. Returns whether that was the last write.
    pub(in crate::board) fn handle_keyring(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        result: Result<(), String>,
    ) -> bool {
        if result.is_err() {
            let retry_at = cx.now.time + limit::KEYRING_RETRY_INTERVAL;
            cx.rearm(retry_at, Timer::KeyringRetry);
        }
        self.key_store.problem = result.err();
        self.key_store.in_flight = self.key_store.in_flight.saturating_sub(1);
        if self.key_store.is_idle() {
            self.reconnect_paired(cx, links);
            self.send_key_acks(cx, links);
        }
        self.key_store.is_idle()
    }

    /// Returns the error of the last write. While there is one, the keyring exists only in memory.
    pub(in crate::board) fn keyring_problem(&self) -> Option<&str> {
        self.key_store.problem.as_deref()
    }

    /// Returns whether the keyring file has the current keys.
    pub(in crate::board) fn is_keyring_stored(&self) -> bool {
        self.is_keyring_settled() && self.key_store.problem.is_none()
    }

    /// Retries a failed write of the keyring file.
    pub(in crate::board) fn retry_keyring_write(&mut self) {
        if self.key_store.problem.is_some() {
            self.keys.retry_persist();
        }
    }

    /// Answers a call with the key state after the keyring is persisted, so that a power cut cannot
    /// undo a change that the owner saw confirmed.
    pub(in crate::board) fn answer_when_stored(&mut self, cx: &mut Context, call: CallId) {
        self.retry_keyring_write();
        self.key_store.calls.push(call);
        self.answer_key_calls(cx);
    }

    pub(in crate::board) fn answer_key_calls(&mut self, cx: &mut Context) {
        if !self.is_keyring_settled() {
            return;
        }
        for call in std::mem::take(&mut self.key_store.calls) {
            let result = self.stored_key_state(cx);
            cx.out.answer(call, result);
        }
    }

    /// Returns whether no write of the keyring file is due or in progress.
    pub(super) fn is_keyring_settled(&self) -> bool {
        self.key_store.is_idle() && !self.keys.needs_persist()
    }

    /// Returns the reply to a call that changed the keyring, after the write has completed.
    pub(super) fn stored_key_state(&self, cx: &Context) -> Result<Reply, CallError> {
        match self.keyring_problem() {
            None => Ok(self.key_state(cx)),
            Some(problem) => Err(Unavailability::KeyringNotStored(problem.to_string()).into()),
        }
    }

    /// Authenticates a datagram for a board.
    pub(in crate::board) fn seal_datagram(&mut self, to: &Contact, bytes: &[u8]) -> Option<Bytes> {
        if self.is_out() {
            return None;
        }
        let key = &self.keys.keyring().current;
        let (id, life) = (to.id, to.life);
        Some(self.datagrams.seal(Party { id, life }, key, bytes))
    }

    /// Returns the MAC for this board's discovery announcements, or `None` in an open cluster.
    pub(in crate::board) fn hint_mac(&self, cx: &Context) -> Option<HintMac> {
        let key = &self.keys.keyring().current;
        let name = &cx.settings.cluster_name;
        (!self.keys.is_open()).then(|| hint_mac(key, &cx.me, name))
    }

    /// Returns whether a hint is not worth a link: its sender proves none of this board's keys, is
    /// not in the roster, and would not be admitted.
    pub(in crate::board) fn should_ignore_hint(&mut self, cx: &mut Context, hint: &Hint) -> bool {
        let closed = matches!(
            self.pairing_state(cx),
            PairingState::Shut | PairingState::Closed
        ) && !self.keys.is_open();
        if !closed || self.knows_board(cx, &hint.node) || hint.node == cx.me {
            return false;
        }
        let keys = &mut self.keys.keyring().keys();
        let has_known_key =
            keys.any(|key| Some(hint_mac(key, &hint.node, &hint.cluster)) == hint.mac);
        if !has_known_key {
            cx.counters.count("hints_of_strangers");
        }
        !has_known_key
    }

    /// Verifies and decodes a member's datagram. The source address is not checked.
    /// `life_of` returns the incarnation of a board.
    pub(in crate::board) fn open_datagram(
        &mut self,
        cx: &mut Context,
        bytes: &[u8],
        life_of: impl FnOnce(&Context, &Id) -> Option<IncarnationId>,
    ) -> Option<(Id, Message)> {
        let frame = Frame::from_datagram(bytes).ok()?;
        let from = Datagrams::sender(&frame).filter(|id| cx.is_member(id))?;
        let life = life_of(cx, &from).filter(|_| !self.is_out())?;
        let party = Party { id: from, life };
        let opened = self.datagrams.open(party, self.keys.keyring(), frame);
        match opened {
            Ok(frame) => Some((from, Message::from_frame(&frame).ok()?)),
            Err(error) => {
                cx.counters.frame_refused(error);
                if error == SessionError::Full {
                    let roster = cx.roster.as_ref();
                    let is_member = |id: &Id| roster.is_some_and(|roster| roster.has(id));
                    self.datagrams.retain(is_member);
                }
                None
            }
        }
    }

    /// Acknowledges received keys to their senders once the keyring is persisted.
    pub(super) fn send_key_acks(&mut self, cx: &mut Context, links: &Links) {
        if !self.is_keyring_stored() {
            return;
        }
        while let Some((id, kid)) = self.key_store.unacked.pop_front() {
            let link = links.links.get(&id);
            // Another board's next key may have replaced this one before the write. A key that a
            // revoked board knows is never persisted.
            let has_key = self.keys.client_keyring().find(&Kid(kid)).is_some();
            if has_key && matches!(link.map(|link| &link.state), Some(State::Up(_))) {
                cx.out.transmit(id, &Message::Rekeyed { kid });
            }
        }
    }

    pub(super) fn reconnect_paired(&mut self, cx: &mut Context, links: &mut Links) {
        while let Some((endpoint, id)) = self.key_store.reconnects.pop_front() {
            if !cx.is_linked(&id) {
                links.open_link(cx, endpoint, Some(id));
            }
        }
    }

    pub(super) fn drop_stale_links(&mut self, cx: &mut Context, links: &mut Links) {
        let keyring = self.keys.keyring();
        let stale = |session: &LinkSession| {
            let kid = session.keys.as_ref().map(LinkKeys::kid);
            kid.is_some_and(|kid| keyring.find(&kid).is_none())
        };
        links.drop_links_if(cx, |_, _, link| link.session.as_ref().is_some_and(stale));
    }
}
