//! Keys that boards tell each other: what an offer holds, and which of two keys takes precedence.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{Admission, Keys, Lineage};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::key::{ClusterKey, Kid};

/// No key of a higher epoch is taken from a board without an owner's word: it could not be
/// replaced any more.
const EPOCH_MAX: u32 = u32::MAX / 2;

/// The board that told a key.
#[derive(Clone, Copy)]
pub struct Giver<'a> {
    /// How it was admitted to the link.
    pub how: Admission,
    /// The key that its frames are tagged with; none on a link that only carries keys.
    pub proved: Option<Kid>,
    /// This board is in a ring.
    pub settled: bool,
    /// Tells whether a board is a member of that ring.
    pub is_member: &'a dyn Fn(&Id) -> bool,
}

/// The result of taking a key that another board told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// Its name.
    pub kid: Kid,
    /// This board has adopted the key, or its key is confirmed by this.
    pub is_news: bool,
    /// The other board does not sign with it yet.
    pub is_next: bool,
    /// The other board knew of revocations that this one did not know of.
    pub revokes: bool,
}

/// A key for another board, before it is sealed.
#[derive(Clone, Serialize, Deserialize)]
pub struct Offer {
    epoch: u32,
    secret: [u8; 32],
    /// The receiver is to accept the key, and not yet to sign with it.
    next: bool,
    confirmed: bool,
    /// The sender is in a ring.
    settled: bool,
    revoked: Vec<Id>,
}

impl Drop for Offer {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.secret);
    }
}

impl Keys {
    /// Makes the offer for another board. With `next` it is of the next key, if there is one.
    pub fn offer(&self, settled: bool, next: bool) -> Zeroizing<Vec<u8>> {
        let coming = self.keyring.next.as_ref().filter(|_| next);
        let key = coming.unwrap_or(&self.keyring.current);
        let offer = Offer {
            epoch: key.epoch(),
            secret: *key.secret(),
            next: coming.is_some(),
            confirmed: self.confirmed,
            settled,
            revoked: self.revoked.iter().copied().collect(),
        };
        // Boards that know nothing of lineages pass over what follows the offer.
        let told = (&offer, self.lineage.told_with(key));
        Zeroizing::new(postcard::to_allocvec(&told).expect("an offer's lengths are known"))
    }

    /// Takes the offer of another board. None when it cannot be read.
    pub fn take(&mut self, now: Time, offer: &[u8], giver: &Giver<'_>) -> Option<Taken> {
        let (offer, rest) = postcard::take_from_bytes::<Offer>(offer).ok()?;
        let lineage = postcard::from_bytes::<Lineage>(rest).unwrap_or_default();
        let key = ClusterKey::new(offer.epoch, offer.secret);
        let kid = key.kid();
        let before = self.revoked.len();
        Some(Taken {
            kid,
            is_news: self.weigh(now, key, &offer, &lineage, giver),
            is_next: offer.next,
            revokes: self.revoked.len() > before,
        })
    }

    /// Returns whether a member's word on this key counts.
    fn trusts(&self, key: &ClusterKey, lineage: &Lineage, giver: &Giver<'_>) -> bool {
        let proved = |kid: &Kid| self.callers().find(kid).is_some();
        let by_member = |id: &Id| !self.revoked.contains(id) && (giver.is_member)(id);
        self.revoked.is_empty()
            || giver.proved.as_ref().is_some_and(proved)
            || lineage.replaced(&self.keyring.current)
            || lineage.drawer(key).as_ref().is_some_and(by_member)
    }

    /// Judges an offered key, and adopts it if it takes precedence. Returns whether something
    /// changed.
    fn weigh(
        &mut self,
        now: Time,
        key: ClusterKey,
        offer: &Offer,
        lineage: &Lineage,
        giver: &Giver<'_>,
    ) -> bool {
        if self.open || key.epoch() > EPOCH_MAX || offer.revoked.len() > limit::REVOKED_MAX {
            return false;
        }
        let member = giver.how == Admission::Member;
        if member && !self.trusts(&key, lineage, giver) {
            return false;
        }
        let told: BTreeSet<Id> = offer.revoked.iter().copied().collect();
        // Whoever does not know of a revocation may have the key from the very board.
        let (knows_less, knows_more) = match member {
            true => (
                !told.is_superset(&self.revoked),
                !told.is_subset(&self.revoked),
            ),
            false => (false, false),
        };
        if member {
            self.note_revoked(now, &offer.revoked);
            self.lineage.note_told(lineage, knows_more);
            if knows_more {
                // Told before this board knew of the revocation, perhaps by the revoked one.
                self.unkept |= self.keyring.next.take().is_some();
            }
        }
        if knows_more && !knows_less && !offer.next && key != self.keyring.current {
            // The revoked board may have administered this one in the meantime.
            self.void_authority();
        }
        if offer.next {
            let news = member && self.note_next(&key);
            if news {
                self.lineage.take(&key, lineage);
            }
            return news;
        }
        if key == self.keyring.current {
            let news = member && offer.confirmed && !self.confirmed;
            self.confirmed |= news;
            self.unkept |= news;
            return news;
        }
        let precedes = !knows_less && {
            let more = (offer.confirmed, offer.settled, knows_more);
            let mine = &self.keyring.current;
            match more.cmp(&(self.confirmed, giver.settled, false)) {
                Ordering::Equal => is_above(&key, mine),
                order => order.is_gt(),
            }
        };
        let takes = match giver.how {
            Admission::Member => precedes,
            // The owner may have confirmed this board's since the hello.
            Admission::Window => precedes && !self.confirmed,
            Admission::Asked => !self.confirmed,
            Admission::Accepted | Admission::Code => false,
        };
        if takes {
            self.adopt(now, key, offer, lineage, giver);
        }
        takes
    }

    /// Replaces this board's key by that of another board.
    fn adopt(
        &mut self,
        now: Time,
        key: ClusterKey,
        offer: &Offer,
        lineage: &Lineage,
        giver: &Giver<'_>,
    ) {
        let is_foreign = self.is_foreign(&key, lineage, giver);
        // Whoever was there while boards paired may hold the key.
        let closes = offer.confirmed && !self.confirmed;
        let leaves_out = self.revoking || closes;
        // A rotation that replaces this key as well goes on.
        let next = self.keyring.next.take();
        self.keyring.next = next.filter(|next| is_above(next, &key));
        self.revoking &= self.keyring.next.is_some();
        self.lineage.take(&key, lineage);
        let replaced = std::mem::replace(&mut self.keyring.current, key);
        self.confirmed = offer.confirmed;
        // A ring that has stayed with an older key than this board's: some of its members may hold
        // that one as their next. It would be taken for the newest key in common, which has been
        // replaced here, so nobody would be let in by it.
        let goes_back = is_above(&replaced, &self.keyring.current);
        self.replaced(now, replaced, leaves_out || goes_back);
        if is_foreign {
            self.leave_former_ring(giver.how);
        }
    }

    /// Adds boards that a member knows to be revoked.
    fn note_revoked(&mut self, now: Time, told: &[Id]) {
        let before = self.revoked.len();
        self.revoked.extend(told.iter().copied());
        while self.revoked.len() > limit::REVOKED_MAX {
            self.revoked.pop_first();
        }
        if self.revoked.len() > before {
            self.revoking = true;
            self.unkept = true;
            if self.keyring.previous.is_some() {
                self.previous_until = self.previous_until.min(now + limit::REVOKED_KEY_TIME);
                self.previous_left_out = true;
            }
        }
    }

    /// Takes a next key if it is above all keys held. Returns whether it was.
    fn note_next(&mut self, key: &ClusterKey) -> bool {
        let mut held = std::iter::once(&self.keyring.current).chain(&self.keyring.next);
        let news = held.all(|held| is_above(key, held));
        if news {
            self.keyring.next = Some(key.clone());
            self.unkept = true;
        }
        news
    }
}

/// Returns whether a key replaces the other one wherever the two meet.
fn is_above(key: &ClusterKey, other: &ClusterKey) -> bool {
    (key.epoch(), key.kid()) > (other.epoch(), other.kid())
}
