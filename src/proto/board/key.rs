//! The board's keys at work: whom a hello lets in, keys given and taken on links, and the tags of
//! what goes out and comes in.
//!
//! A link whose boards hold a key in common is up, and its frames carry tags. One whose boards hold
//! none, but may come to hold one (`proto/keyring` says when), carries sealed keys only, and what
//! proves a one-time code (`code.rs`); whoever took a key keeps it, closes that link and comes
//! again. What is kept goes out by [`Board::poll_keyring`]; the driver answers with
//! [`Board::handle_keyring`].

use std::collections::VecDeque;

use bytes::Bytes;

use super::link::talk::Talk;
use super::link::{Link, State};
use super::outbox::{LinkCommand, LinkId, Route, Transmit};
use super::{Board, Phase, Timer};
use crate::keyring::{Admission, Giver, Kept, Keys, hint_mac};
use crate::session::SessionError;
use crate::session::datagram::{Datagrams, Party};
use crate::session::link::LinkKeys;
use roundel_base::call::{CallError, CallId, Reply, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintMac};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Now;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Door, Message};

/// Frames that are never tagged: they make the keys of those that follow.
const PLAIN: [u8; 2] = [0x10, 0x11];

/// Keyrings on their way to the file.
#[derive(Debug, Default)]
pub(super) struct KeyStore {
    /// Boards to be met again once it is there.
    again: VecDeque<(SocketAddr, Id)>,
    /// Keys to be confirmed to whoever gave them, once they are there.
    held: VecDeque<(LinkId, [u8; 8])>,
    /// Calls that changed the keys, answered once that is there.
    calls: Vec<CallId>,
    problem: Option<String>,
    /// Keyrings given to the driver and not answered.
    under_way: usize,
}

impl KeyStore {
    pub(super) fn is_idle(&self) -> bool {
        self.under_way == 0
    }

    /// Why the keyring is in memory only.
    pub(super) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }
}

impl Board {
    /// The board's keys.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// What the keyring's file is to hold from here on; answered by [`Board::handle_keyring`].
    pub fn poll_keyring(&mut self) -> Option<Kept> {
        let kept = self.keys.poll_kept();
        self.key_store.under_way += usize::from(kept.is_some());
        kept
    }

    /// The keyring is in its file, or why it is not.
    pub fn handle_keyring(&mut self, now: Now, result: Result<(), String>) {
        self.cx.now = now;
        if result.is_err() {
            self.cx
                .rearm(now.time + limit::KEYRING_AGAIN_TIME, Timer::Keep);
        }
        self.key_store.problem = result.err();
        self.key_store.under_way = self.key_store.under_way.saturating_sub(1);
        if self.key_store.is_idle() {
            self.meet_all_again();
            self.say_held();
            self.rekey_held(self.cx.me, [0; 8]);
            self.answer_kept();
            self.privacy_written();
        }
        self.settle();
    }

    /// A medium that refused the keyring may take it by now.
    pub(super) fn keep_due(&mut self) {
        if self.key_store.problem.is_some() {
            self.keys.keep_again();
        }
    }

    /// Answers a call with how the keys stand, once the keyring's file holds them: what the owner
    /// was told is not taken back by a power cut.
    pub(super) fn answer_once_kept(&mut self, call: CallId) {
        if self.key_store.problem.is_some() {
            self.keys.keep_again();
        }
        self.key_store.calls.push(call);
        self.answer_kept();
    }

    fn answer_kept(&mut self) {
        if !self.is_keyring_settled() {
            return;
        }
        for call in std::mem::take(&mut self.key_store.calls) {
            let result = self.stored_key_state();
            self.cx.out.answer(call, result);
        }
    }

    /// Returns whether no write of the keyring's file is due or under way.
    pub(super) fn is_keyring_settled(&self) -> bool {
        self.key_store.is_idle() && !self.keys.is_unkept()
    }

    /// The answer to a call that changed the keyring, after the write has returned.
    pub(super) fn stored_key_state(&self) -> Result<Reply, CallError> {
        match self.key_store.problem() {
            None => Ok(self.key_state()),
            Some(problem) => Err(Unavailability::KeyringNotStored(problem.to_string()).into()),
        }
    }

    /// A transmit as it goes out at this moment: the sequence of a link is that in which frames
    /// leave. None: its link is gone, or nobody there could verify it.
    pub fn seal(&mut self, transmit: &Transmit) -> Option<Bytes> {
        let bytes = &transmit.bytes;
        match transmit.to {
            Route::Link(id) => {
                let Some(link) = self.links.links.get_mut(&id) else {
                    // It is being closed: the last word of a hello tells the other side why.
                    return PLAIN.contains(&bytes[1]).then(|| bytes.clone());
                };
                let keys = link.talk.as_mut().and_then(|talk| talk.keys.as_mut());
                match keys.filter(|_| !PLAIN.contains(&bytes[1])) {
                    Some(keys) => Some(keys.seal(bytes)),
                    None => Some(bytes.clone()),
                }
            }
            Route::Datagram(_, id) => {
                let to = self.party(&id)?;
                let key = &self.keys.keyring().current;
                Some(self.datagrams.seal(to, key, bytes))
            }
        }
    }

    /// What this board's announcements say of its key; none in an open cluster.
    pub fn hint_mac(&self) -> Option<HintMac> {
        let key = &self.keys.keyring().current;
        let name = &self.cx.settings.cluster_name;
        (!self.keys.is_open()).then(|| hint_mac(key, &self.cx.me, name))
    }

    /// An announcement that is not worth a link: its sender shows none of this board's keys, is
    /// not in the roster, and would not be let in.
    pub(super) fn is_passed_over(&mut self, hint: &Hint) -> bool {
        let closed = matches!(self.door(), Door::Shut | Door::Closed) && !self.keys.is_open();
        if !closed || self.cx.is_member(&hint.node) || hint.node == self.cx.me {
            return false;
        }
        let keys = &mut self.keys.keyring().keys();
        let shown = keys.any(|key| Some(hint_mac(key, &hint.node, &hint.cluster)) == hint.mac);
        if !shown {
            self.cx.counters.count("hints_of_strangers");
        }
        !shown
    }

    /// A member's datagram, if it verifies; from whatever address it comes.
    pub(super) fn open_datagram(&mut self, bytes: &[u8]) -> Option<(Id, Message)> {
        let frame = Frame::from_datagram(bytes).ok()?;
        let from = Datagrams::sender(&frame).filter(|id| self.cx.is_member(id))?;
        let party = self.party(&from)?;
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
        let known = self.cx.roster_contact(id);
        let contact = known.or_else(|| self.routing.contact(id))?;
        Some(Party {
            id: *id,
            life: contact.life,
        })
    }

    /// A link made while its two boards were strangers, under a key that both had once, goes on
    /// when they belong to one ring: keys then go over it as over a new one.
    fn note_member(&mut self, id: LinkId) {
        let Some(State::Up(peer)) = self.links.links.get(&id).map(|link| &link.state) else {
            return;
        };
        if self.cx.phase == Phase::Joined
            && self.cx.is_member(peer)
            && let Some(talk) = self.links.links.get_mut(&id).and_then(|l| l.talk.as_mut())
            && talk.keys.is_some()
        {
            talk.admit(Admission::Member);
        }
    }

    /// Gives the current key to a board that lacks it, or the owner's word for it; to a member also
    /// who is revoked.
    pub(super) fn tell_key(&mut self, id: LinkId, unconfirmed: bool) {
        self.note_member(id);
        let settled = self.cx.phase == Phase::Joined;
        let next = self.rotation.is_some();
        let Some(link) = self.links.links.get_mut(&id) else {
            return;
        };
        let Some(talk) = link.talk.as_mut() else {
            return;
        };
        let kid = self.keys.keyring().current.kid().0;
        let news = talk.current != Some(kid) || (unconfirmed && self.keys.is_confirmed());
        let next = next && talk.keys.is_some();
        let said = Some((kid, self.keys.is_confirmed()));
        let revoked = match talk.admission {
            Admission::Member => self.keys.revoked().count(),
            _ => talk.revoked,
        };
        if !(next || revoked != talk.revoked || news && talk.last != said)
            || matches!(talk.admission, Admission::Asked | Admission::Code)
            || self.keys.is_open()
        {
            return;
        }
        talk.settled = settled;
        talk.last = said;
        talk.revoked = revoked;
        let offer = self.keys.offer(settled, next);
        let secret = self.keys.secret();
        let Some((number, sealed)) = talk.seal(secret, &offer) else {
            return self.cx.counters.count("shares_refused");
        };
        if talk.keys.is_some() && !next {
            talk.kids.push(kid);
            // It may take this one or keep its own; it tells which only if nobody else did.
            talk.current = None;
        }
        self.cx.out.transmits.push_back(Transmit {
            to: Route::Link(id),
            bytes: Message::Rekey { number, sealed }.encode(),
            after: None,
        });
    }

    /// Another board told its key.
    pub(super) fn rekeyed(&mut self, id: LinkId, number: u64, sealed: &[u8]) {
        self.note_member(id);
        let Some(talk) = self.links.links.get_mut(&id).and_then(|l| l.talk.as_mut()) else {
            return;
        };
        let secret = self.keys.secret();
        let opened = talk.open_sealed(secret, number, sealed);
        let Some(offer) = opened.map(zeroize::Zeroizing::new) else {
            self.cx.counters.count("keys_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        let (how, settled) = (talk.admission, talk.settled);
        let proved = talk.keys.as_ref().map(LinkKeys::kid);
        let settled = settled || how == Admission::Member && self.cx.phase == Phase::Joined;
        let next = self.keys.keyring().next.as_ref().map(ClusterKey::kid);
        let confirmed = self.keys.is_confirmed();
        let roster = self.cx.roster.as_ref();
        let giver = Giver {
            how,
            proved,
            settled,
            is_member: &|id| roster.is_some_and(|roster| roster.has(id)),
        };
        let generation = self.keys.generation();
        let Some(taken) = self.keys.take(self.cx.now.time, &offer, &giver) else {
            self.cx.counters.count("keys_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        let kid = taken.kid;
        if let Some(talk) = self.links.links.get_mut(&id).and_then(|l| l.talk.as_mut()) {
            talk.note_key(&taken);
        }
        if self.keys.generation() != generation {
            self.forget_owner(id);
        }
        if taken.revokes && !taken.is_next {
            let by = self.links.links.get(&id).and_then(Link::peer);
            self.question_unknown(by);
        }
        if taken.is_news {
            self.cx.counters.count("keys_taken");
            self.key_adopted(how);
            // In a rotation whoever began it tells everybody by itself; nobody else knows that this
            // board went back to the key it had before.
            let rotates = next == Some(kid) || self.keys.keyring().current.kid() != kid;
            match rotates && confirmed == self.keys.is_confirmed() {
                true => self.keys_moved(),
                false => self.keys_changed(),
            }
        } else if taken.revokes {
            self.keys_changed();
        }
        if self.keys.keyring().find(&kid).is_some() {
            self.key_store.held.push_back((id, kid.0));
            self.say_held();
        }
        if taken.is_news {
            return;
        }
        if self.meet_again(id) && self.key_store.is_idle() {
            self.meet_all_again();
        }
    }

    /// This board comes to the ring of those who gave it their key, or has always been in it.
    fn key_adopted(&mut self, how: Admission) {
        if how == Admission::Asked {
            self.member.yield_cluster(&mut self.cx);
        }
        if how != Admission::Member {
            // Whoever lets a board in does not let the code in that it brings along.
            self.program.drop_all(&mut self.cx);
            self.duty.drop_delays(&mut self.cx);
        }
    }

    /// A link that carries keys only has done what it was for once both hold one: they are to meet
    /// again. False: it has not.
    fn meet_again(&mut self, id: LinkId) -> bool {
        let kid = self.keys.keyring().current.kid().0;
        let Some(link) = self.links.links.get(&id) else {
            return false;
        };
        match (&link.state, &link.talk) {
            (State::Pairing(peer), Some(talk)) if talk.kids.contains(&kid) => {
                self.key_store.again.push_back((talk.endpoint, *peer));
                self.links.links.remove(&id);
                self.cx.out.links.push_back(LinkCommand::Close(id));
                self.cx.out.transmits.retain(|it| it.to != Route::Link(id));
                true
            }
            _ => false,
        }
    }

    /// Tells who gave them the keys that are in the file.
    fn say_held(&mut self) {
        let store = &self.key_store;
        if !store.is_idle() || store.problem.is_some() || self.keys.is_unkept() {
            return;
        }
        while let Some((id, kid)) = self.key_store.held.pop_front() {
            let link = self.links.links.get(&id);
            // Another board's next key may have taken its place before it was written, and a key
            // that somebody holds who was left out is in no file.
            let holds = self.keys.callers().find(&Kid(kid)).is_some();
            if holds && matches!(link.map(|link| &link.state), Some(State::Up(_))) {
                self.cx.out.transmits.push_back(Transmit {
                    to: Route::Link(id),
                    bytes: Message::Rekeyed { kid }.encode(),
                    after: None,
                });
            }
        }
    }

    fn meet_all_again(&mut self) {
        while let Some((endpoint, id)) = self.key_store.again.pop_front() {
            if !self.cx.is_linked(&id) {
                self.links.open_link(&mut self.cx, endpoint, Some(id));
            }
        }
    }

    /// Everybody this board is linked with hears of its key, or is met again under it.
    pub(super) fn pass_on_key(&mut self) {
        let links = self.links.links.iter();
        let links: Vec<LinkId> = links.map(|(id, _)| *id).collect();
        for id in links {
            if !self.meet_again(id) {
                self.tell_key(id, true);
            }
        }
    }

    pub(super) fn drop_stale_links(&mut self) {
        let keyring = self.keys.keyring();
        let stale = |talk: &Talk| {
            let kid = talk.keys.as_ref().map(LinkKeys::kid);
            kid.is_some_and(|kid| keyring.find(&kid).is_none())
        };
        let links = self.links.links.iter();
        let stale: Vec<LinkId> = links
            .filter(|(_, link)| link.talk.as_ref().is_some_and(stale))
            .map(|(id, _)| *id)
            .collect();
        for id in stale {
            self.links.drop_link(&mut self.cx, id, true);
        }
    }
}
