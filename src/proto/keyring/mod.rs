//! The keyring machine: which keys a board holds, whom it takes one from, whom it gives one to.
//!
//! ```text
//! first start, no key ──draws one──▶ provisional, window open ──10 min──▶ provisional, closed
//! provisional ──another board's key takes precedence──▶ provisional under that key
//! provisional ──the owner confirms──▶ confirmed ◀── a key from a file
//! ```
//!
//! Start: a board without a key draws one, so that it always has a ring, be it of one. Boards whose
//! pairing windows are open and that share no key tell each other theirs, sealed, and agree on the
//! one that takes precedence: the key of a board that is in a ring before that of one that is in
//! none, the higher epoch, the higher name. So a crowd of fresh boards ends under one key, and two
//! rings that meet in their windows likewise; each board passes on what it took.
//!
//! Steady state: a member that holds an older key of the ring is given the current one on its next
//! link. A replaced key is accepted for [`limit::PREVIOUS_KEY_TIME`], from members only. Of two
//! keys the one that comes with more revocations takes precedence, whatever its epoch; who knows of
//! any asks where a key comes from ([`lineage`]).
//!
//! Distress: a board that shares no key and comes after the window is remembered as asking, and
//! given the key once a member let it in; it takes it if it is alone and unconfirmed. Nothing is
//! persisted here: [`Keys::poll_kept`] says what to keep.
//!
//! `door` decides who comes in, `offer` which key takes precedence, and `authority` what a board
//! loses with its key. Rotations are here.

mod authority;
pub mod code;
mod door;
mod kept;
mod lineage;
mod offer;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use self::code::Codes;
pub use self::door::{Admission, Asking};
pub use self::kept::{Kept, KeptError};
pub use self::lineage::{Drawn, Lineage};
pub use self::offer::{Giver, Offer, Taken};
use roundel_base::endpoint::Name;
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_security::hmac::MacKey;
use roundel_security::identity::Signer;
use roundel_security::key::{ClusterKey, Keyring, Kid};
use roundel_security::seal::Secret;

/// The key of clusters that are open is the SHA-256 of this: no secret, but keyed and open boards
/// have no key in common.
const OPEN: &[u8] = b"roundel: open cluster";

/// What a board starts with.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The configuration says that the cluster is open.
    pub open: bool,
    /// What the keyring's file held.
    pub kept: Option<Kept>,
    /// How long ago the kept keys were written, and so the previous one replaced, the time among it
    /// that the board was off. None: nobody knows, as after a start without a clock; then that key
    /// is not accepted any more.
    pub kept_ago: Option<Duration>,
    /// A key from a file.
    pub given: Option<ClusterKey>,
    /// What is left of the pairing window.
    pub window: Duration,
    /// A key was meant to be there and cannot be read. Without another the board draws one that no
    /// other gets; whatever it has, it keeps none, so that the file counts once it is mended.
    pub withheld: bool,
    /// The setting "private" from a keyring file that is otherwise unusable.
    pub salvaged_privacy: Privacy,
}

impl Origin {
    /// The keyring that the board starts with; `random` is its key if it has no other.
    fn initial(&self, random: [u8; 32]) -> Kept {
        let fresh = |key| Kept {
            privacy: self.salvaged_privacy,
            ..Kept::given(key, vec![])
        };
        match (self.open, self.kept.clone(), self.given.clone()) {
            (true, _, _) => Kept::given(ClusterKey::new(0, *Id::of(OPEN).as_bytes()), vec![]),
            (false, Some(kept), Some(given)) => import(kept, given),
            (false, Some(kept), None) => kept,
            (false, None, Some(given)) => fresh(given),
            (false, None, None) => Kept {
                // Whoever's key is withheld trusts nobody instead of everybody.
                confirmed: self.withheld,
                ..fresh(ClusterKey::new(0, random))
            },
        }
    }
}

/// The keys of one board.
#[derive(Debug)]
pub struct Keys {
    open: bool,
    withheld: bool,
    keyring: Keyring,
    lineage: Lineage,
    /// Keys that this board is yet to sign, as it drew them or had them before it knew of lineages.
    unsigned: Vec<ClusterKey>,
    /// A file has the key.
    given: bool,
    confirmed: bool,
    window_until: Time,
    revoked: BTreeSet<Id>,
    /// The key that comes next leaves a board out.
    revoking: bool,
    previous_until: Time,
    /// It was replaced to leave somebody out that holds it.
    previous_left_out: bool,
    secret: Secret,
    asking: Table<Id, Asking>,
    accepted: BTreeSet<Id>,
    /// Passed over when they ask.
    refused: BTreeSet<Id>,
    /// One-time codes, made and entered.
    pub codes: Codes,
    privacy: Privacy,
    /// See [`Keys::generation`].
    generation: u64,
    unkept: bool,
}

impl Keys {
    /// The keys at a start; two draws of 32 random bytes.
    pub fn new(origin: Origin, now: Time, drawn: [[u8; 32]; 2]) -> Self {
        let before = origin.kept.clone();
        let mut kept = origin.initial(drawn[0]);
        let Origin {
            open,
            kept_ago,
            given,
            window,
            withheld,
            ..
        } = origin;
        let is_given = given.is_some();
        let had_key = before.as_ref().map(|kept| &kept.keyring.current);
        let is_imported = is_given && !withheld && had_key != Some(&kept.keyring.current);
        let previous_left = kept_ago.map_or(Duration::ZERO, |ago| {
            limit::PREVIOUS_KEY_TIME.saturating_sub(ago)
        });
        if previous_left.is_zero() {
            kept.keyring.previous = None;
        }
        let unsigned = match kept.lineage {
            None if !open => vec![kept.keyring.current.clone()],
            _ => vec![],
        };
        Keys {
            lineage: kept.lineage.clone().unwrap_or_default(),
            unsigned,
            open,
            withheld,
            given: is_given,
            unkept: !open && before.as_ref() != Some(&kept),
            keyring: kept.keyring,
            confirmed: kept.confirmed,
            window_until: now + window,
            revoked: kept.revoked.into_iter().collect(),
            revoking: false,
            previous_until: now + previous_left,
            previous_left_out: false,
            secret: Secret::new(drawn[1]),
            asking: Table::new(),
            accepted: BTreeSet::new(),
            refused: BTreeSet::new(),
            codes: Codes::default(),
            privacy: kept.privacy,
            generation: u64::from(is_imported),
        }
    }

    /// The keys.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// The keys by which callers prove themselves: not one that was replaced to leave somebody
    /// out, which only boards of the ring are to know a little longer.
    pub fn callers(&self) -> Keyring {
        let previous = self.keyring.previous.clone();
        Keyring {
            previous: previous.filter(|_| !self.previous_left_out),
            ..self.keyring.clone()
        }
    }

    /// Signs the keys that this board drew.
    pub fn sign(&mut self, signer: &dyn Signer) {
        for key in std::mem::take(&mut self.unsigned) {
            self.lineage.sign(&key, signer);
            self.unkept = true;
        }
    }

    /// The cluster is open: its key is known to everybody.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// The owner gave the key, or has confirmed it.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed && !self.open
    }

    /// The ring's setting "private", as far as this board knows.
    pub fn privacy(&self) -> Privacy {
        self.privacy
    }

    /// Returns whether the ring is private.
    pub fn is_private(&self) -> bool {
        self.privacy.is_on
    }

    /// Changes the setting "private" at the owner's request.
    pub fn set_private(&mut self, is_on: bool) {
        let version = self.privacy.version.saturating_add(1);
        self.privacy = Privacy { version, is_on };
        self.unkept = true;
    }

    /// Takes another board's value of the setting if it is newer. Returns whether it was.
    pub fn merge_privacy(&mut self, theirs: Privacy) -> bool {
        let is_newer = !self.open && theirs > self.privacy;
        if is_newer {
            self.privacy = theirs;
            self.unkept = true;
        }
        is_newer
    }

    /// The secret that others seal for.
    pub fn secret(&self) -> &Secret {
        &self.secret
    }

    /// The pairing window is open for so long; not any more once a board was left out, which would
    /// come back by it and bring a key of its own.
    pub fn window_left(&self, now: Time) -> Duration {
        match self.confirmed || !self.revoked.is_empty() {
            true => Duration::ZERO,
            false => self.window_until.since(now),
        }
    }

    /// These boards are the members as one is revoked.
    pub fn know(&mut self, members: impl IntoIterator<Item = Id>) {
        let known = self.lineage.known.get_or_insert_default();
        known.extend(members);
        self.unkept = true;
    }

    /// This board was away as another was revoked, and whoever is unknown to the others came in by
    /// it since, perhaps with the key that the revoked one has.
    pub fn is_unknown(&self, id: &Id) -> bool {
        let known = self.lineage.known.as_ref();
        known.is_some_and(|known| !known.contains(id))
    }

    /// The key came from a file, which would bring it back at the next start.
    pub fn is_given(&self) -> bool {
        self.given
    }

    /// The owner gives this board's key up for that of a ring that lets it in.
    pub fn give_up(&mut self) {
        self.confirmed = false;
        self.window_until = Time::ZERO;
        self.accepted.clear();
        self.revoked.clear();
        self.unkept = true;
    }

    /// The owner's word: this key is the cluster's. False: it was already.
    pub fn confirm(&mut self) -> bool {
        let news = !self.confirmed;
        self.confirmed = true;
        self.unkept |= news;
        news
    }

    /// Draws the next key, which `without` does not get.
    pub fn begin(&mut self, random: [u8; 32], without: Option<Id>) -> Kid {
        if let Some(id) = without {
            self.revoked.insert(id);
            self.revoking = true;
            self.asking.remove(&id);
            self.accepted.remove(&id);
        }
        let newest = self.keyring.keys().map(ClusterKey::epoch).max();
        // Whoever is left out may learn a key that is drawn elsewhere meanwhile: this one wins.
        let step = if self.revoking { 2 } else { 1 };
        let key = ClusterKey::new(newest.unwrap_or(0).saturating_add(step), random);
        let kid = key.kid();
        self.unsigned.push(key.clone());
        self.keyring.next = Some(key);
        self.unkept = true;
        kid
    }

    /// Draws the next key, for the boards that belong at this moment and for nobody that was let
    /// in besides.
    pub fn begin_closed(&mut self, random: [u8; 32]) -> Kid {
        self.revoking = true;
        self.accepted.clear();
        self.begin(random, None)
    }

    /// The key before the current one is accepted for a while.
    fn replaced(&mut self, now: Time, key: ClusterKey, leaves_out: bool) {
        self.lineage.note_replaced(&key);
        self.keyring.previous = Some(key);
        self.previous_until = now
            + match leaves_out {
                true => limit::REVOKED_KEY_TIME,
                false => limit::PREVIOUS_KEY_TIME,
            };
        self.previous_left_out = leaves_out;
        self.unkept = true;
    }

    /// The next key is the current one. False: there was none.
    pub fn advance(&mut self, now: Time) -> bool {
        let Some(next) = self.keyring.next.take() else {
            return false;
        };
        let leaves_out = std::mem::take(&mut self.revoking);
        let replaced = std::mem::replace(&mut self.keyring.current, next);
        self.replaced(now, replaced, leaves_out);
        true
    }

    /// Boards that are not let in again, in order.
    pub fn revoked(&self) -> impl Iterator<Item = &Id> {
        self.revoked.iter()
    }

    /// The board is not let in again.
    pub fn is_revoked(&self, id: &Id) -> bool {
        self.revoked.contains(id)
    }

    /// Something is to be kept that [`Keys::poll_kept`] has not told yet.
    pub fn is_unkept(&self) -> bool {
        self.unkept && !self.withheld
    }

    /// What is to be kept could not be: [`Keys::poll_kept`] tells it once more.
    pub fn keep_again(&mut self) {
        self.unkept = true;
    }

    /// What is to be kept, if it has changed.
    pub fn poll_kept(&mut self) -> Option<Kept> {
        (std::mem::take(&mut self.unkept) && !self.withheld).then(|| self.kept())
    }

    /// What a file is to hold: no key that somebody holds who was left out. A restart would take it
    /// for one that was replaced in good order, and accept it for a day.
    fn kept(&self) -> Kept {
        let mut lineage = self.lineage.clone();
        lineage.keep(self.keyring.keys());
        Kept {
            lineage: Some(lineage),
            keyring: self.callers(),
            confirmed: self.confirmed,
            revoked: self.revoked.iter().copied().collect(),
            privacy: self.privacy,
        }
    }

    /// Time passes: the replaced key goes. True: it has gone.
    pub fn handle_timeout(&mut self, now: Time) -> bool {
        let due = self.keyring.previous.is_some() && now >= self.previous_until;
        if due {
            self.keyring.previous = None;
            self.unkept = true;
        }
        due
    }

    /// When [`Keys::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        (self.keyring.previous.as_ref()).map(|_| self.previous_until)
    }
}

/// What a board of this cluster announces to show, as far as announcements can, that it holds the
/// key: half of HMAC(HKDF(key, "roundel hint 1"), id ‖ cluster).
pub fn hint_mac(key: &ClusterKey, node: &Id, cluster: &Name) -> HintMac {
    let mac = MacKey::new(&key.derive(&[b"roundel hint 1"]));
    let tag = mac.tag(&[node.as_bytes(), cluster.as_str().as_bytes()]);
    let mut half = [0; 16];
    half.copy_from_slice(&tag[..16]);
    HintMac(half)
}

/// A key from a file is the cluster's, unless it was replaced since: files stay where they are
/// while keys are rotated.
fn import(kept: Kept, given: ClusterKey) -> Kept {
    match kept {
        kept if kept.confirmed && kept.keyring.current.epoch() > given.epoch() => kept,
        kept if kept.keyring.current == given => Kept {
            confirmed: true,
            ..kept
        },
        kept => kept.imported(given),
    }
}
