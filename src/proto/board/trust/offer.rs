//! The exchange of cluster keys over links.
//!
//! A link between boards that share a key is up, and its frames are tagged. Boards without a shared
//! key may open a pairing link when `proto/keyring` allows it. Such a link carries only sealed keys
//! and the proof of a one-time code (`code.rs`). The board that receives a key persists it, closes
//! that link and reconnects. Boards that pair send the weights of their rings with their keys.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Trust;
use crate::board::context::{Context, Phase};
use crate::board::link::session::LinkSession;
use crate::board::link::{Link, Links, State};
use crate::board::outbox::{LinkCommand, LinkId, Route};
use crate::keyring::{Admission, Offer, OfferResult, OfferSender};
use crate::session::link::LinkKeys;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::time::Time;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::peer::Message;

/// A board that has adopted a key has joined the key's ring after this time.
const ADOPTION_TIME: Duration = Duration::from_secs(60);

/// The weights that accompany keys.
#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The weight that came with the current key. The board defends that key with it.
    adopted: Option<(Kid, u64, Time)>,
    /// The links to boards that pair.
    pairings: BTreeMap<LinkId, Pairing>,
}

/// The exchange of keys on one link.
#[derive(Debug, Default)]
struct Pairing {
    /// The weight that this board has sent. Both sides compare the same two.
    sent: Option<u64>,
    /// The peer's sealed key with its number, if it came before that.
    deferred: Option<(u64, Vec<u8>)>,
}

/// The state of the keys before an offer.
struct KeysBefore {
    next: Option<Kid>,
    confirmed: bool,
    generation: u64,
    /// The accepted boards of the other ring, if the offer comes from that ring.
    chosen: Vec<Id>,
}

/// The consequences of a peer's key. [`Trust::finish_offer`] follows once they are carried out.
#[derive(Debug)]
pub(in crate::board) struct TakenOffer {
    pub(in crate::board) result: OfferResult,
    pub(in crate::board) admission: Admission,
    /// The sender, if the ring's credential needs a new link to it.
    pub(in crate::board) reconnect: Option<Id>,
    /// The sender, if it has reported a revocation or a confirmation as a member.
    pub(in crate::board) excluded_by: Option<Id>,
    /// The linked boards do not learn of the change from another source.
    pub(in crate::board) needs_broadcast: bool,
}

/// The way in which a board parts from those that it had paired with.
#[derive(Debug)]
pub(in crate::board) enum Departure {
    /// The board returns to its own ring, and removes these members.
    Return(Vec<Id>),
    /// The board parts from its side of the ring, whose members it may have removed.
    Part { has_removed: bool },
    /// The board gives up its roster for another ring.
    Yield,
}

impl Trust {
    /// Returns whether the peer is revoked, or is not known to the owner. Its link can be older
    /// than this board's knowledge of the revocation or the confirmation.
    fn is_excluded(&self, cx: &Context, link: &Link) -> bool {
        let (Some(peer), Some(session)) = (link.peer(), &link.session) else {
            return false;
        };
        let is_unverified = match session.admission {
            Admission::Member => !cx.is_partial() && self.keys.is_unknown(&peer),
            Admission::Window => !self.keys.is_pairing(),
            Admission::Asked | Admission::Accepted | Admission::Code | Admission::Separated => {
                false
            }
        };
        is_unverified || self.keys.is_revoked(&peer) || self.is_out()
    }

    /// Closes the links of excluded boards, except `key_link`. With `is_void`, also those of the
    /// boards that were accepted here.
    pub(super) fn drop_excluded_links(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        key_link: Option<LinkId>,
        is_void: bool,
    ) {
        let was_accepted = |it: &LinkSession| is_void && it.admission == Admission::Accepted;
        links.drop_links_if(cx, |cx, id, link| {
            Some(id) != key_link
                && (self.is_excluded(cx, link) || link.session.as_ref().is_some_and(was_accepted))
        });
    }

    /// Sends the current key to a peer that lacks it or the owner's confirmation of it. Members
    /// also receive the list of revoked boards. For a board that pairs, `weigh` returns the ring's
    /// weight once it is known. It is told whether this board has just adopted its key.
    pub(in crate::board) fn send_key(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        unconfirmed: bool,
        weigh: impl FnOnce(&mut Context, bool) -> Option<u64>,
    ) {
        upgrade_link(cx, links, id);
        if links
            .links
            .get(&id)
            .is_some_and(|it| self.is_excluded(cx, it))
        {
            return;
        }
        let pairs = (links.session(id)).is_some_and(|it| it.admission == Admission::Window);
        let kid = self.keys.keyring().current.kid();
        let weight = match pairs {
            true => match self.weight_for_offer(cx, links, id, weigh) {
                None => return,
                weight => weight,
            },
            false => self.offers.adopted.filter(|it| it.0 == kid).map(|it| it.1),
        };
        let is_in_use = !cx.is_alone() || self.owner.is_some() || cx.files.is_raised;
        let Some(link) = links.links.get_mut(&id) else {
            return;
        };
        let next = (self.rotation.as_ref()).is_some_and(|it| it.includes(link.peer()));
        let Some(session) = link.session.as_mut() else {
            return;
        };
        // A new board must not cost a ring its key, and with it the password and the tokens.
        let settled =
            cx.phase == Phase::Joined && (is_in_use || session.admission != Admission::Window);
        let kid = kid.0;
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
            return cx.counters.count("shares_refused");
        };
        if session.keys.is_some() && !next {
            session.kids.push(kid);
            // The peer may adopt this key or keep its own, and does not always report which. Its
            // current key is therefore unknown.
            session.current = None;
        }
        cx.out.transmit(id, &Message::Rekey { number, sealed });
    }

    /// Handles a sealed key from another board.
    pub(in crate::board) fn handle_rekey(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        number: u64,
        sealed: &[u8],
    ) -> Option<TakenOffer> {
        let pairing = self.offers.pairings.get_mut(&id);
        let own_weight = pairing.as_ref().and_then(|it| it.sent);
        if let Some(pairing) = pairing.filter(|_| own_weight.is_none()) {
            // The peer's key waits until this board has sent its own.
            pairing.deferred.get_or_insert((number, sealed.to_vec()));
            return None;
        }
        upgrade_link(cx, links, id);
        let revoked_by = self.revoked_by();
        let session = links.session(id)?;
        let secret = self.keys.secret();
        let opened = session.open_sealed(secret, number, sealed);
        let Some(offer) = opened.map(zeroize::Zeroizing::new) else {
            cx.counters.count("keys_malformed");
            links.drop_link(cx, id, true);
            return None;
        };
        if revoked_by.is_some_and(|signer| !Offer::revokes(&offer, &signer)) {
            links.drop_link(cx, id, true);
            return None;
        }
        if session.admission == Admission::Member && self.keys.is_left_out(&offer, &cx.me) {
            session.admit(Admission::Asked);
        }
        let (admission, settled) = (session.admission, session.was_in_ring);
        let proved = session.keys.as_ref().map(LinkKeys::kid);
        let settled = settled || admission == Admission::Member && cx.phase == Phase::Joined;
        let before = KeysBefore {
            next: self.keys.keyring().next.as_ref().map(ClusterKey::kid),
            confirmed: self.keys.is_confirmed(),
            generation: self.keys.generation(),
            chosen: self.chosen_boards(cx, links, id),
        };
        let roster = cx.roster.as_ref();
        let sender = OfferSender {
            how: admission,
            proved,
            settled,
            is_member: &|id| roster.is_some_and(|roster| roster.has(id)),
        };
        let now = cx.now.time;
        let Some(outcome) = (self.keys).handle_weighed_offer(now, &offer, &sender, own_weight)
        else {
            cx.counters.count("keys_malformed");
            links.drop_link(cx, id, true);
            return None;
        };
        if let Some(weight) = Offer::weight(&offer).filter(|_| outcome.is_news && !outcome.is_next)
        {
            self.offers.adopted = Some((self.keys.keyring().current.kid(), weight, now));
        }
        if self.keys.generation() == before.generation {
            // A new key ends all acceptances, but this one came because of the owner's choice.
            for board in &before.chosen {
                self.keys.accept(*board);
            }
        }
        Some(self.apply_offer(cx, links, id, outcome, admission, &before))
    }

    /// Closes a pairing link once both boards hold the same key, and queues a reconnect. Returns
    /// whether it did.
    pub(in crate::board) fn close_if_paired(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
    ) -> bool {
        let kid = self.keys.keyring().current.kid().0;
        let Some(link) = links.links.get(&id) else {
            return false;
        };
        match (&link.state, link.peer(), &link.session) {
            (State::Pairing(_) | State::Sides(..), Some(peer), Some(session))
                if session.kids.contains(&kid) =>
            {
                self.key_store
                    .reconnects
                    .push_back((session.endpoint, peer));
                links.links.remove(&id);
                cx.out.links.push_back(LinkCommand::Close(id));
                cx.out.transmits.retain(|it| it.to != Route::Link(id));
                true
            }
            _ => false,
        }
    }

    /// Acts on an offer that the keyring has evaluated.
    fn apply_offer(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        result: OfferResult,
        admission: Admission,
        before: &KeysBefore,
    ) -> TakenOffer {
        if self.keys.is_shared_with_revoked() {
            self.keys.begin_closed(cx.rng.random());
            self.keys.sign(self.signer.as_ref());
        }
        if let Some(session) = links.session(id) {
            session.note_key(&result);
        }
        let is_void = self.keys.generation() != before.generation;
        let confirms = before.confirmed != self.keys.is_confirmed();
        let excludes = result.revokes || confirms;
        if is_void || excludes {
            self.drop_excluded_links(cx, links, Some(id), is_void);
        }
        if result.is_news {
            cx.counters.count("keys_taken");
        }
        let reconnect = is_void
            .then(|| self.clear_credential(cx, links, id))
            .flatten();
        let sender = links.links.get(&id).and_then(Link::peer);
        let is_ours = !result.is_next && admission == Admission::Member;
        // The initiator of a rotation informs all members itself. But no other board knows if this
        // board has reverted to its previous key.
        let current = self.keys.keyring().current.kid();
        let rotates = before.next == Some(result.kid) || current != result.kid;
        TakenOffer {
            admission,
            reconnect,
            excluded_by: sender.filter(|_| excludes && is_ours),
            needs_broadcast: match result.is_news {
                true => !rotates || confirms,
                false => result.revokes,
            },
            result,
        }
    }

    /// Acknowledges a key, and ends a pairing link whose peer has this board's key.
    pub(in crate::board) fn finish_offer(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        result: &OfferResult,
    ) {
        if self.keys.keyring().find(&result.kid).is_some() {
            self.key_store.unacked.push_back((id, result.kid.0));
            self.send_key_acks(cx, links);
        }
        if !result.is_news && self.close_if_paired(cx, links, id) && self.key_store.is_idle() {
            self.reconnect_paired(cx, links);
        }
    }

    /// Parts from the boards that this one had paired with, after a ring has accepted only it.
    ///
    /// If that is its own ring, which was confirmed without it, this board returns like any removed
    /// member. Its records are then that ring's, and not those of a newcomer. Otherwise, or if it
    /// has removed members of that ring, it gives up its roster.
    pub(in crate::board) fn leave_paired_boards(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        key_link: LinkId,
    ) -> Departure {
        links.drop_links_if(cx, |_, id, _| id != key_link);
        self.key_store.follows_roster = !cx.is_alone();
        self.waiting = Default::default();
        let is_same_ring = (links.session(key_link)).is_some_and(|it| it.is_same_ring);
        let mut entries = cx.roster.iter().flat_map(|it| it.state().entries);
        let has_removed = entries.any(|it| !it.standing.belongs() && !self.keys.is_unknown(&it.id));
        let absent = self.unknown_members(cx);
        // A returning board drops a record that a witness lacks. If all replicas of a key were left
        // out together, a member that never had the key would pass for such a witness.
        let has_witnesses = absent.is_empty() || cx.is_fully_replicated();
        if is_same_ring && has_witnesses && !has_removed && self.keys.was_left_out(&cx.me) {
            Departure::Return(absent)
        } else if is_same_ring {
            Departure::Part { has_removed }
        } else {
            Departure::Yield
        }
    }

    /// Returns the weight to send to a board that pairs, or `None` if the key has to wait.
    fn weight_for_offer(
        &mut self,
        cx: &mut Context,
        links: &Links,
        link: LinkId,
        weigh: impl FnOnce(&mut Context, bool) -> Option<u64>,
    ) -> Option<u64> {
        let pairings = &mut self.offers.pairings;
        pairings.retain(|id, _| links.links.contains_key(id));
        let pairing = pairings.entry(link).or_default();
        let (kid, now) = (self.keys.keyring().current.kid(), cx.now.time);
        let is_valid = |it: &(Kid, u64, Time)| it.0 == kid && now.since(it.2) < ADOPTION_TIME;
        let adopted = self.offers.adopted.filter(is_valid).map(|it| it.1);
        let weight = weigh(cx, adopted.is_some())?;
        pairing.sent = Some(weight.max(adopted.unwrap_or(0)));
        pairing.sent
    }

    /// Returns the links to boards that pair.
    pub(in crate::board) fn pairing_links(&self) -> Vec<LinkId> {
        self.offers.pairings.keys().copied().collect()
    }

    /// Returns the sealed key, with its number, that has waited for this board's own.
    pub(in crate::board) fn take_deferred_offer(&mut self, link: LinkId) -> Option<(u64, Vec<u8>)> {
        self.offers.pairings.get_mut(&link)?.deferred.take()
    }
}

/// Upgrades a link to member admission once both boards are in one ring. The link may have been
/// opened earlier, under an old shared key. It then carries keys like a new link.
fn upgrade_link(cx: &Context, links: &mut Links, id: LinkId) {
    let Some(State::Up(peer)) = links.links.get(&id).map(|link| &link.state) else {
        return;
    };
    if cx.phase == Phase::Joined
        && cx.is_member(peer)
        && let Some(session) = links.session(id)
        && session.keys.is_some()
    {
        session.admit(Admission::Member);
    }
}
