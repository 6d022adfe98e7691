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
//! component that stores it reports its contents with [`Trust::handle_owner`].
//!
//! The methods that spread the credential return the members to which a link must be opened.

use super::Trust;
use crate::board::context::{Context, Phase};
use crate::board::link::{Links, State};
use crate::board::outbox::LinkId;
use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::owner::Credential;
use roundel_wire::peer::Message;

impl Trust {
    /// Sets the credential that this board has stored.
    pub(in crate::board) fn handle_owner(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        credential: Credential,
    ) -> Vec<Id> {
        if self.owner.as_ref().is_some_and(|ours| credential <= *ours) {
            return Vec::new();
        }
        self.owner = Some(credential);
        self.broadcast_credential(cx, links)
    }

    pub(super) fn discard_credential(&mut self, cx: &mut Context) {
        self.owner = None;
        let events = &mut cx.out.events;
        events.retain(|event| !matches!(event, Event::OwnerChanged(_)));
    }

    /// Discards the credential after this board has adopted another ring's key. `key_link` is the
    /// link that delivered that key.
    pub(super) fn clear_credential(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        key_link: LinkId,
    ) -> Option<Id> {
        self.discard_credential(cx);
        for link in links.links.values_mut() {
            if let Some(session) = &mut link.session {
                session.is_untrusted = true;
                session.credential = None;
            }
        }
        // The ring's credential needs a link under the new key. A pairing link is reopened anyway.
        match links.links.get(&key_link)?.state {
            State::Up(peer) => Some(peer),
            _ => None,
        }
    }

    /// Sends the credential to a member during a gossip round.
    pub(in crate::board) fn gossip_credential(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        peer: &Id,
    ) -> Option<Id> {
        if let Some(id) = trusted_link_to(cx, links, peer) {
            self.send_credential(cx, links, id, peer);
            return None;
        }
        let has_settings = self.owner.is_some() || self.keys.privacy() != Privacy::default();
        (has_settings && cx.is_linked(peer)).then_some(*peer)
    }

    /// Lets the credential of a ring that this board has just joined take precedence over its own.
    pub(in crate::board) fn yield_credential(&mut self, cx: &mut Context, links: &mut Links) {
        if let Some(ours) = &mut self.owner
            && ours.version > 0
        {
            ours.version = 0;
            cx.out.events.push_back(Event::OwnerChanged(ours.clone()));
        }
        // A member may have sent its credential before this board joined, and does not resend it.
        let members = cx.linked.iter().filter(|(id, _)| cx.is_member(id));
        let received = members.filter_map(|(_, it)| links.session(it.link)?.credential.clone());
        let newest = received.max().filter(|it| self.owner.as_ref() < Some(it));
        if let Some(theirs) = newest {
            self.owner = Some(theirs.clone());
            cx.out.events.push_back(Event::OwnerChanged(theirs));
        }
    }

    fn broadcast_credential(&mut self, cx: &mut Context, links: &mut Links) -> Vec<Id> {
        let mut unlinked = Vec::new();
        for member in cx.online_peers() {
            match trusted_link_to(cx, links, &member) {
                Some(id) => self.send_credential(cx, links, id, &member),
                // The credential is sent when the link comes up.
                None => unlinked.push(member),
            }
        }
        unlinked
    }

    /// Sends the credential to a member, unless it was already exchanged on this link.
    pub(in crate::board) fn send_credential(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        peer: &Id,
    ) {
        if cx.phase != Phase::Joined || !cx.is_member(peer) {
            return;
        }
        let Some(credential) = &self.owner else {
            return;
        };
        let Some(session) = links.session(id) else {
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
            return cx.counters.count("shares_refused");
        };
        cx.out.transmit(id, &Message::Owner { number, sealed });
    }

    /// Handles a sealed credential from another board.
    pub(in crate::board) fn handle_credential(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        peer: Id,
        number: u64,
        sealed: &[u8],
    ) -> Vec<Id> {
        let Some(session) = links.session(id) else {
            return Vec::new();
        };
        let opened = session.open_sealed(self.keys.secret(), number, sealed);
        let read = |plain: Vec<u8>| {
            let plain = zeroize::Zeroizing::new(plain);
            postcard::from_bytes::<Credential>(&plain).ok()
        };
        let theirs = opened.and_then(read).filter(Credential::is_bounded);
        let Some(theirs) = theirs else {
            cx.counters.count("owners_malformed");
            links.drop_link(cx, id, true);
            return Vec::new();
        };
        if session.is_untrusted {
            return Vec::new();
        }
        session.credential = Some(theirs.clone());
        if cx.phase != Phase::Joined || !cx.is_member(&peer) {
            return Vec::new();
        }
        if self.owner.as_ref().is_none_or(|ours| theirs > *ours) {
            self.owner = Some(theirs.clone());
            cx.out.events.push_back(Event::OwnerChanged(theirs));
            self.broadcast_credential(cx, links)
        } else {
            // The peer's credential is not newer.
            self.send_credential(cx, links, id, &peer);
            Vec::new()
        }
    }
}

/// Returns the link to a board, if it may carry the owner's credential and the setting
/// "private".
pub(super) fn trusted_link_to(cx: &Context, links: &mut Links, peer: &Id) -> Option<LinkId> {
    let id = cx.link_to(peer)?;
    (!links.session(id)?.is_untrusted).then_some(id)
}
