//! Replicates the owner's credential, so that the owner can log in on every board's page. The
//! credential is sealed separately for each member.
//!
//! The newer credential wins on every board. A board sends its credential to a member when their
//! link comes up, when the credential changes, and in a gossip round with that member. The same
//! credential is sent only once on a link. A board that adopts another ring's key discards its
//! credential (`keyring/authority.rs`). When two rings with the same key merge, the credential of
//! the surviving ring takes precedence.
//!
//! This module persists nothing. It emits a received credential as [`Event::OwnerChanged`], and the
//! component that stores it reports its contents with [`Board::handle_owner`].

use crate::board::link::State;
use crate::board::outbox::{LinkId, Route, Transmit};
use crate::board::{Board, Phase};
use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::owner::Credential;
use roundel_base::time::Now;
use roundel_wire::peer::Message;

impl Board {
    /// Sets the credential that this board has stored. Called at startup and after a local password
    /// change.
    pub fn handle_owner(&mut self, now: Now, credential: Credential) {
        self.cx.now = now;
        if self.owner.as_ref().is_none_or(|ours| credential > *ours) {
            self.owner = Some(credential);
            self.broadcast_credential();
        }
        self.settle();
    }

    pub(in crate::board) fn discard_credential(&mut self) {
        self.owner = None;
        let events = &mut self.cx.out.events;
        events.retain(|event| !matches!(event, Event::OwnerChanged(_)));
    }

    /// Discards the credential after this board has adopted another ring's key. `key_link` is the
    /// link that delivered that key.
    pub(in crate::board) fn clear_credential(&mut self, key_link: LinkId) {
        self.discard_credential();
        for link in self.links.links.values_mut() {
            if let Some(session) = &mut link.session {
                session.is_untrusted = true;
                session.credential = None;
            }
        }
        // The ring's credential needs a link under the new key. A pairing link is reopened anyway.
        let state = self.links.links.get(&key_link).map(|link| &link.state);
        if let Some(&State::Up(peer)) = state {
            self.connect(&peer);
        }
    }

    /// Returns the link to a board, if it may carry the owner's credential and the setting
    /// "private".
    pub(in crate::board) fn trusted_link_to(&mut self, peer: &Id) -> Option<LinkId> {
        let id = self.cx.link_to(peer)?;
        (!self.links.session(id)?.is_untrusted).then_some(id)
    }

    /// Sends the credential to a member during a gossip round.
    pub(in crate::board) fn gossip_credential(&mut self, peer: &Id) {
        let has_settings = self.owner.is_some() || self.keys.privacy() != Privacy::default();
        match self.trusted_link_to(peer) {
            Some(id) => self.send_credential(id, peer),
            None if has_settings && self.cx.is_linked(peer) => self.connect(peer),
            None => {}
        }
    }

    /// Lets the credential of a ring that this board has just joined take precedence over its own.
    pub(in crate::board) fn yield_credential(&mut self) {
        if let Some(ours) = &mut self.owner
            && ours.version > 0
        {
            ours.version = 0;
            self.cx
                .out
                .events
                .push_back(Event::OwnerChanged(ours.clone()));
        }
        // A member may have sent its credential before this board joined, and does not resend it.
        let members = self
            .cx
            .linked_peers()
            .into_iter()
            .filter(|id| self.cx.is_member(id));
        let links: Vec<LinkId> = members.filter_map(|id| self.cx.link_to(&id)).collect();
        let received = links
            .into_iter()
            .filter_map(|id| self.links.session(id)?.credential.clone());
        let newest = received.max().filter(|it| self.owner.as_ref() < Some(it));
        if let Some(theirs) = newest {
            self.owner = Some(theirs.clone());
            self.cx.out.events.push_back(Event::OwnerChanged(theirs));
        }
    }

    fn broadcast_credential(&mut self) {
        for member in self.cx.online_peers() {
            match self.trusted_link_to(&member) {
                Some(id) => self.send_credential(id, &member),
                // The credential is sent when the link comes up.
                None => self.connect(&member),
            }
        }
    }

    /// Sends the credential to a member, unless it was already exchanged on this link.
    pub(in crate::board) fn send_credential(&mut self, id: LinkId, peer: &Id) {
        if self.cx.phase != Phase::Joined || !self.cx.is_member(peer) {
            return;
        }
        let Some(credential) = &self.owner else {
            return;
        };
        let Some(session) = self.links.session(id) else {
            return;
        };
        if session.is_untrusted || session.credential.as_ref() == Some(credential) {
            return;
        }
        session.credential = Some(credential.clone());
        let plain = zeroize::Zeroizing::new(
            postcard::to_vec(credential).expect("postcard can encode every credential"),
        );
        let Some((number, sealed)) = session.seal(self.keys.secret(), &plain) else {
            return self.cx.counters.count("shares_refused");
        };
        self.cx.out.transmits.push_back(Transmit {
            to: Route::Link(id),
            bytes: Message::Owner { number, sealed }.encode(),
            after: None,
        });
    }

    /// Handles a sealed credential from another board.
    pub(in crate::board) fn handle_credential(
        &mut self,
        id: LinkId,
        peer: Id,
        number: u64,
        sealed: &[u8],
    ) {
        let Some(session) = self.links.session(id) else {
            return;
        };
        let opened = session.open_sealed(self.keys.secret(), number, sealed);
        let read = |plain: Vec<u8>| {
            let plain = zeroize::Zeroizing::new(plain);
            postcard::from_bytes::<Credential>(&plain).ok()
        };
        let theirs = opened.and_then(read).filter(Credential::is_bounded);
        let Some(theirs) = theirs else {
            self.cx.counters.count("owners_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if session.is_untrusted {
            return;
        }
        session.credential = Some(theirs.clone());
        if self.cx.phase != Phase::Joined || !self.cx.is_member(&peer) {
            return;
        }
        if self.owner.as_ref().is_none_or(|ours| theirs > *ours) {
            self.owner = Some(theirs.clone());
            self.cx.out.events.push_back(Event::OwnerChanged(theirs));
            self.broadcast_credential();
        } else {
            // The peer's credential is not newer.
            self.send_credential(id, &peer);
        }
    }
}
