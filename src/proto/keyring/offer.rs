//! Key offers between boards: their content, and which of two keys takes precedence.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{Admission, Guard, Keys, Lineage};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::key::{ClusterKey, Kid};

/// The highest epoch accepted from another board. A key near the end of the range could never be
/// replaced.
const EPOCH_MAX: u32 = u32::MAX / 2;

/// The board that sent an offer, and the context needed to evaluate it.
#[derive(Clone, Copy)]
pub struct OfferSender<'a> {
    /// The grounds on which the sender was admitted to the link.
    pub how: Admission,
    /// The key that authenticates the sender's frames; `None` on a link that only carries keys.
    pub proved: Option<Kid>,
    /// The value of `settled` in the receiving board's own offer.
    pub settled: bool,
    /// Returns whether a board is a member of that ring.
    pub is_member: &'a dyn Fn(&Id) -> bool,
}

/// The result of handling a key offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OfferResult {
    /// The id of the offered key.
    pub kid: Kid,
    /// The offer changed this board's state: it adopted the key, or its key became confirmed.
    pub is_news: bool,
    /// The key is the sender's next key, with which it does not sign yet.
    pub is_next: bool,
    /// The sender knew of revocations that were new to this board.
    pub revokes: bool,
}

/// A key offer for another board, before encryption.
#[derive(Clone, Serialize, Deserialize)]
pub struct Offer {
    epoch: u32,
    secret: [u8; 32],
    /// The receiver should accept the key, but not sign with it yet.
    next: bool,
    confirmed: bool,
    /// The sender is in a ring. Between boards that pair: that ring is in use.
    settled: bool,
    revoked: Vec<Id>,
}

impl Offer {
    /// Returns whether an encoded offer lists a board as revoked.
    pub(crate) fn revokes(offer: &[u8], id: &Id) -> bool {
        postcard::from_bytes::<Offer>(offer).is_ok_and(|offer| offer.revoked.contains(id))
    }

    /// Returns the weight of the key's ring, if an encoded offer has one.
    pub(crate) fn weight(offer: &[u8]) -> Option<u64> {
        let (_, rest) = postcard::take_from_bytes::<(Offer, Lineage)>(offer).ok()?;
        postcard::from_bytes(rest).ok()?
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.secret);
    }
}

impl Keys {
    /// Encodes an offer for another board. With `next`, it offers the next key if there is one.
    pub fn offer(&self, settled: bool, next: bool) -> Zeroizing<Vec<u8>> {
        self.weighed_offer(settled, next, None)
    }

    /// Like [`Keys::offer`], with the weight of the key's ring (`board/member/weight.rs`).
    pub(crate) fn weighed_offer(
        &self,
        settled: bool,
        next: bool,
        weight: Option<u64>,
    ) -> Zeroizing<Vec<u8>> {
        let upcoming = self.keyring.next.as_ref().filter(|_| next);
        let key = upcoming.unwrap_or(&self.keyring.current);
        let offer = Offer {
            epoch: key.epoch(),
            secret: *key.secret(),
            next: upcoming.is_some(),
            confirmed: self.confirmed,
            settled,
            revoked: self.revoked.iter().copied().collect(),
        };
        // A board ignores the bytes after the parts that it knows.
        let mut theirs = (&offer, self.lineage.for_offer(key), weight);
        theirs.1.known.take_if(|_| self.awaits_members());
        Zeroizing::new(postcard::to_vec(&theirs).expect("postcard can encode every offer"))
    }

    /// Handles another board's offer. Returns `None` if it is malformed.
    pub fn handle_offer(
        &mut self,
        now: Time,
        offer: &[u8],
        sender: &OfferSender<'_>,
    ) -> Option<OfferResult> {
        self.handle_weighed_offer(now, offer, sender, None)
    }

    /// Like [`Keys::handle_offer`], with the weight that this board has sent to a board that pairs.
    pub(crate) fn handle_weighed_offer(
        &mut self,
        now: Time,
        offer: &[u8],
        sender: &OfferSender<'_>,
        own_weight: Option<u64>,
    ) -> Option<OfferResult> {
        let weights = Offer::weight(offer).zip(own_weight);
        let (offer, rest) = postcard::take_from_bytes::<Offer>(offer).ok()?;
        let lineage = postcard::from_bytes::<Lineage>(rest).unwrap_or_default();
        let key = ClusterKey::new(offer.epoch, offer.secret);
        let kid = key.kid();
        let before = self.revoked.len();
        let evidence = match weights {
            _ if self.confirmed => Ordering::Equal,
            Some((theirs, own)) if sender.how == Admission::Window => theirs.cmp(&own),
            // A member that has adopted the key of a heavier ring passes it on, whatever its epoch.
            _ if sender.how == Admission::Member => {
                let is_successor = lineage.replaced(&self.keyring.current);
                is_successor.cmp(&self.lineage.replaced(&key))
            }
            _ => Ordering::Equal,
        };
        Some(OfferResult {
            kid,
            is_news: self.evaluate(now, key, (&offer, &lineage), sender, evidence),
            is_next: offer.next,
            revokes: self.revoked.len() > before,
        })
    }

    /// Returns the board that has generated the current key, if that is known.
    pub(crate) fn creator(&self) -> Option<Id> {
        self.lineage.creator(&self.keyring.current)
    }

    /// Returns whether an offer shows that its ring was confirmed without this board. The board may
    /// count itself as a member, but was accepted as a new one.
    pub(crate) fn is_left_out(&self, offer: &[u8], me: &Id) -> bool {
        let Ok((offer, lineage)) = postcard::from_bytes::<(Offer, Lineage)>(offer) else {
            return false;
        };
        offer.confirmed && !self.confirmed && lineage.known.is_some_and(|it| !it.contains(me))
    }

    /// Returns whether this key may be accepted from a member.
    fn trusts(&self, key: &ClusterKey, lineage: &Lineage, sender: &OfferSender<'_>) -> bool {
        let proved = |kid: &Kid| self.client_keyring().find(kid).is_some();
        let by_member = |id: &Id| !self.revoked.contains(id) && (sender.is_member)(id);
        if self.is_imported() && sender.proved.is_none() && lineage.rules_out(&self.keyring.current)
        {
            return false;
        }
        self.revoked.is_empty()
            || sender.proved.as_ref().is_some_and(proved)
            || lineage.replaced(&self.keyring.current)
            || lineage.creator(key).as_ref().is_some_and(by_member)
    }

    /// Evaluates an offered key, and adopts it if it takes precedence. Returns whether anything
    /// changed. `evidence` compares the key's ring with this board's.
    fn evaluate(
        &mut self,
        now: Time,
        key: ClusterKey,
        (offer, lineage): (&Offer, &Lineage),
        sender: &OfferSender<'_>,
        evidence: Ordering,
    ) -> bool {
        if self.open || key.epoch() > EPOCH_MAX || offer.revoked.len() > limit::REVOKED_MAX {
            return false;
        }
        let member = sender.how == Admission::Member;
        if member && !self.trusts(&key, lineage, sender) {
            return false;
        }
        let theirs: BTreeSet<Id> = offer.revoked.iter().copied().collect();
        // A sender that has missed a revocation may have received its key from the revoked board.
        let knows_less = member && !theirs.is_superset(&self.revoked);
        let knows_more = member && !theirs.is_subset(&self.revoked);
        if member {
            self.merge_revoked(now, &offer.revoked);
            // A sender that only lags behind may know boards on the revoked one's word.
            if knows_more || !knows_less {
                self.lineage.merge_known(lineage, knows_more);
            }
            if knows_more {
                // The next key arrived before this board knew of the revocation, perhaps from the
                // revoked board.
                self.is_dirty |= self.keyring.next.take().is_some();
                self.is_shared_with_revoked |= knows_less;
            }
        }
        if knows_more && !knows_less && !offer.next && key != self.keyring.current {
            // The revoked board may have administered this one in the meantime.
            self.void_authority();
        }
        if offer.next {
            let changed = member && !knows_less && self.accept_next(&key);
            if changed {
                self.lineage.take(&key, lineage);
            }
            return changed;
        }
        if key == self.keyring.current {
            let changed = member && offer.confirmed && !self.confirmed;
            self.confirmed |= changed;
            self.is_dirty |= changed;
            return changed;
        }
        let precedes = !knows_less && {
            // A revocation counts even if its sender is in no ring, as during a quarantine.
            let more = (offer.confirmed, knows_more, evidence, offer.settled);
            match more.cmp(&(self.confirmed, false, Ordering::Equal, sender.settled)) {
                Ordering::Equal => supersedes(&key, &self.keyring.current),
                order => order.is_gt(),
            }
        };
        let adopts = match sender.how {
            Admission::Member => precedes,
            // The owner may have confirmed this board's key since the hello.
            Admission::Window => precedes && !self.confirmed,
            Admission::Asked => !self.confirmed,
            Admission::Accepted | Admission::Code | Admission::Separated => false,
        };
        if adopts {
            self.adopt(now, key, offer, lineage, sender);
        }
        adopts
    }

    /// Replaces this board's key with that of another board.
    fn adopt(
        &mut self,
        now: Time,
        key: ClusterKey,
        offer: &Offer,
        lineage: &Lineage,
        sender: &OfferSender<'_>,
    ) {
        let is_foreign = self.is_foreign(&key, lineage, sender);
        // Anybody who was on the LAN during pairing may hold the old key.
        let closes = offer.confirmed && !self.confirmed;
        let is_compromised = self.revoking || closes;
        // Continue a rotation whose next key also supersedes the adopted one.
        let next = self.keyring.next.take();
        let missed_confirmation = closes && next.as_ref() != Some(&key);
        self.keyring.next = next.filter(|next| supersedes(next, &key) && !closes);
        self.revoking &= self.keyring.next.is_some();
        self.lineage.take(&key, lineage);
        let replaced = std::mem::replace(&mut self.keyring.current, key);
        self.confirmed = offer.confirmed;
        if self.guard == Guard::Asking {
            // A ring without an owner gets one with this board's data.
            self.guard = Guard::Closed;
        }
        // If the ring has stayed on an older key than this board's, some members may hold this
        // board's key as their next. It would be chosen as the newest common key, but it is
        // replaced here and would admit nobody. Expire it early.
        let goes_back = supersedes(&replaced, &self.keyring.current);
        // A board that has missed several rotations cannot tell whether its key is still valid.
        let is_ended =
            !is_foreign && self.keyring.current.epoch() > replaced.epoch().saturating_add(1);
        self.retire_key(now, replaced, is_compromised || goes_back || is_ended);
        if is_foreign {
            self.leave_former_ring(sender.how, lineage);
        } else if missed_confirmation {
            // Any board may have paired with this one meanwhile, and set its password.
            self.void_authority();
        }
    }

    /// Adds boards that a member knows to be revoked.
    fn merge_revoked(&mut self, now: Time, theirs: &[Id]) {
        let before = self.revoked.len();
        self.revoked.extend(theirs.iter().copied());
        while self.revoked.len() > limit::REVOKED_MAX {
            self.revoked.pop_first();
        }
        if self.revoked.len() > before {
            self.revoking = true;
            self.is_dirty = true;
            if self.keyring.previous.is_some() {
                self.previous_until = self.previous_until.min(now + limit::REVOKED_KEY_TIME);
                self.previous_compromised = true;
            }
        }
    }

    /// Stores a next key if it supersedes the current and the next one. Returns whether it did.
    fn accept_next(&mut self, key: &ClusterKey) -> bool {
        let mut held = std::iter::once(&self.keyring.current).chain(&self.keyring.next);
        let changed = held.all(|held| supersedes(key, held));
        if changed {
            self.keyring.next = Some(key.clone());
            self.is_dirty = true;
        }
        changed
    }
}

/// Returns whether `key` wins over `other`: by epoch, then by key id.
fn supersedes(key: &ClusterKey, other: &ClusterKey) -> bool {
    (key.epoch(), key.kid()) > (other.epoch(), other.kid())
}
