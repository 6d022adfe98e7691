//! The owner's credential travels: told to each member, sealed for it alone, so that the page of
//! every board lets the owner in.
//!
//! The newer credential stands, on every board alike. Who has one tells it to a member when their
//! link comes up, when it changes, and in a round of gossip to the member that the round is with;
//! on one link the same credential is told once. A board that takes another ring's key forgets its
//! credential (`keyring/authority.rs`). When two rings with the same key merge, the credential of
//! the surviving ring takes precedence.
//!
//! A credential that came from elsewhere goes out as [`Event::OwnerChanged`]; whoever keeps it says
//! what it holds with [`Board::handle_owner`]. Nothing is kept here.

use super::link::State;
use super::outbox::{LinkId, Route, Transmit};
use super::{Board, Phase};
use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::owner::Credential;
use roundel_base::time::Now;
use roundel_wire::peer::Message;

impl Board {
    /// This board keeps that credential: at the start, and when its password was changed here.
    pub fn handle_owner(&mut self, now: Now, credential: Credential) {
        self.cx.now = now;
        if self.owner.as_ref().is_none_or(|ours| credential > *ours) {
            self.owner = Some(credential);
            self.tell_owner_to_all();
        }
        self.settle();
    }

    /// Forgets the credential after this board's authority has become void. `giver` is the link
    /// that brought the new key.
    pub(super) fn forget_owner(&mut self, giver: LinkId) {
        self.owner = None;
        let events = &mut self.cx.out.events;
        events.retain(|event| !matches!(event, Event::OwnerChanged(_)));
        for link in self.links.links.values_mut() {
            if let Some(talk) = &mut link.talk {
                talk.is_untrusted = true;
                talk.owner = None;
            }
        }
        // The ring's credential needs a link under the new key. A pairing link is reopened anyway.
        let state = self.links.links.get(&giver).map(|link| &link.state);
        if let Some(&State::Up(peer)) = state {
            self.connect(&peer);
        }
    }

    /// The link to a board, if it may carry the owner's credential and the setting "private".
    pub(super) fn trusted_link_to(&mut self, peer: &Id) -> Option<LinkId> {
        let id = self.cx.link_to(peer)?;
        (!self.links.talk(id)?.is_untrusted).then_some(id)
    }

    /// Brings a member up to date in a round of gossip.
    pub(super) fn remind_of_owner(&mut self, peer: &Id) {
        let has_settings = self.owner.is_some() || self.keys.privacy() != Privacy::default();
        match self.trusted_link_to(peer) {
            Some(id) => self.tell_owner(id, peer),
            None if has_settings && self.cx.is_linked(peer) => self.connect(peer),
            None => {}
        }
    }

    /// This board came into a ring that has, or may have, an owner of its own.
    pub(super) fn owner_joined(&mut self) {
        if let Some(ours) = &mut self.owner
            && ours.version > 0
        {
            ours.version = 0;
            self.cx
                .out
                .events
                .push_back(Event::OwnerChanged(ours.clone()));
        }
        // A member may have told its own before this board was one, and tells it once.
        let members = self
            .cx
            .linked_peers()
            .into_iter()
            .filter(|id| self.cx.is_member(id));
        let links: Vec<LinkId> = members.filter_map(|id| self.cx.link_to(&id)).collect();
        let told = links
            .into_iter()
            .filter_map(|id| self.links.talk(id)?.owner.clone());
        let newest = told.max().filter(|it| self.owner.as_ref() < Some(it));
        if let Some(theirs) = newest {
            self.owner = Some(theirs.clone());
            self.cx.out.events.push_back(Event::OwnerChanged(theirs));
        }
    }

    fn tell_owner_to_all(&mut self) {
        for member in self.cx.present_others() {
            match self.trusted_link_to(&member) {
                Some(id) => self.tell_owner(id, &member),
                // The link tells it when it comes up.
                None => self.connect(&member),
            }
        }
    }

    /// Tells the credential on a link, to a member that may not have it.
    pub(super) fn tell_owner(&mut self, id: LinkId, peer: &Id) {
        if self.cx.phase != Phase::Joined || !self.cx.is_member(peer) {
            return;
        }
        let Some(credential) = &self.owner else {
            return;
        };
        let Some(talk) = self.links.talk(id) else {
            return;
        };
        if talk.is_untrusted || talk.owner.as_ref() == Some(credential) {
            return;
        }
        talk.owner = Some(credential.clone());
        let plain = zeroize::Zeroizing::new(
            postcard::to_allocvec(credential).expect("a credential has a layout"),
        );
        let Some((number, sealed)) = talk.seal(self.keys.secret(), &plain) else {
            return self.cx.counters.count("shares_refused");
        };
        self.cx.out.transmits.push_back(Transmit {
            to: Route::Link(id),
            bytes: Message::Owner { number, sealed }.encode(),
            after: None,
        });
    }

    /// Another board told the credential it has.
    pub(super) fn owner_heard(&mut self, id: LinkId, peer: Id, number: u64, sealed: &[u8]) {
        let Some(talk) = self.links.talk(id) else {
            return;
        };
        let opened = talk.open_sealed(self.keys.secret(), number, sealed);
        let read = |plain: Vec<u8>| {
            let plain = zeroize::Zeroizing::new(plain);
            postcard::from_bytes::<Credential>(&plain).ok()
        };
        let theirs = opened.and_then(read).filter(Credential::is_bounded);
        let Some(theirs) = theirs else {
            self.cx.counters.count("owners_malformed");
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if talk.is_untrusted {
            return;
        }
        talk.owner = Some(theirs.clone());
        if self.cx.phase != Phase::Joined || !self.cx.is_member(&peer) {
            return;
        }
        if self.owner.as_ref().is_none_or(|ours| theirs > *ours) {
            self.owner = Some(theirs.clone());
            self.cx.out.events.push_back(Event::OwnerChanged(theirs));
            self.tell_owner_to_all();
        } else {
            // It has an older one.
            self.tell_owner(id, &peer);
        }
    }
}
