//! The keyring state machine: which cluster keys a board holds, from which boards it accepts a key,
//! and to which it gives one.
//!
//! ```text
//! first start, no key ──generates one──▶ provisional ──the owner confirms──▶ confirmed
//! provisional ──pairs, and the other key takes precedence──▶ provisional under that key
//! provisional ──another ring accepts this board──▶ as that ring is
//! a key from a file ──▶ confirmed
//! provisional ──it has files or a password──▶ closed ──all members are online──▶ confirmed
//! confirmed ──the owner asks to join another ring──▶ closed, until that ring accepts the board
//! ```
//!
//! A board without a key generates one, so it always has a ring, even if only of itself. Boards
//! that hold pairing keys (`pairing`) exchange them, encrypted, whenever they meet, and agree on
//! the one that takes precedence. The key of the ring with more data wins, then that of a ring
//! that is in use, then the higher epoch, then the higher key id. Each board passes on the key it
//! adopted, so all unconfirmed boards converge on one key.
//!
//! A member with an older key of the ring receives the current one on its next link. A replaced key
//! remains valid for [`limit::PREVIOUS_KEY_TIME`], for members only. Of two keys, the one that
//! comes with more revocations takes precedence, regardless of epoch. A board that knows of any
//! revocation also checks where a key comes from ([`Lineage`]).
//!
//! A ring that does not pair records a board without a common key as a join request. That board
//! receives the key once a member accepts it, and adopts the key if it is unconfirmed. It leaves
//! behind any boards that it had paired with.
//!
//! This module persists nothing itself: [`Keys::poll_persist`] returns the state to store.
//!
//! `admission` decides which boards may connect, `offer` which key takes precedence, and
//! `authority` what a board loses together with its key. This file implements key rotation.

mod admission;
mod authority;
pub mod code;
mod file;
mod lineage;
mod offer;
mod pairing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::admission::{Admission, JoinRequest};
use self::code::Codes;
pub use self::file::{KeyringFormatError, StoredKeyring};
pub use self::lineage::{KeySignature, Lineage};
pub use self::offer::{Offer, OfferResult, OfferSender};
pub use self::pairing::Guard;
use roundel_base::endpoint::Name;
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::hmac::MacKey;
use roundel_security::identity::Signer;
use roundel_security::key::{ClusterKey, EarlierKey, Keyring, Kid};
use roundel_security::seal::Secret;

/// Open clusters use the SHA-256 of this string as their key. It is no secret, but it ensures that
/// open and keyed boards have no key in common.
const OPEN_KEY_SEED: &[u8] = b"roundel: open cluster";
/// Replaced keys that stay valid besides the previous one.
const EARLIER_KEYS_MAX: usize = 15;

/// The inputs from which a board's keys are initialised at start.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The configuration declares the cluster open.
    pub open: bool,
    /// The contents of the keyring file.
    pub kept: Option<StoredKeyring>,
    /// The time since the keyring file was written, and thus since the previous key was replaced,
    /// including time powered off. `None` if unknown, as after a start without a clock; the
    /// previous key is then no longer accepted.
    pub kept_ago: Option<Duration>,
    /// A key supplied in a key file.
    pub given: Option<ClusterKey>,
    /// Zero forbids pairing. Any other value allows it until the ring is confirmed.
    pub window: Duration,
    /// A key should exist but cannot be read. If the board has no other, it generates one that it
    /// never shares. It persists no key in either case, so that the file takes effect once it is
    /// repaired.
    pub withheld: bool,
    /// The setting "private" from a keyring file that is otherwise unusable.
    pub salvaged_privacy: Privacy,
}

impl Origin {
    fn may_pair(&self) -> bool {
        !self.window.is_zero()
    }

    /// Returns the initial keyring. `random` becomes the key if there is no other.
    fn initial(&self, random: [u8; 32]) -> StoredKeyring {
        let fresh = |key| StoredKeyring {
            privacy: self.salvaged_privacy,
            ..StoredKeyring::given(key, vec![])
        };
        match (self.open, self.kept.clone(), self.given.clone()) {
            (true, _, _) => StoredKeyring::given(
                ClusterKey::new(0, *Id::of(OPEN_KEY_SEED).as_bytes()),
                vec![],
            ),
            (false, Some(kept), Some(given)) => import(kept, given),
            (false, Some(kept), None) => kept,
            (false, None, Some(given)) => fresh(given),
            (false, None, None) => StoredKeyring {
                // A board whose key is unreadable trusts nobody rather than everybody.
                confirmed: self.withheld,
                ..fresh(pairing::new_key(0, random, self.may_pair()))
            },
        }
    }
}

/// The cluster keys and pairing state of one board.
#[derive(Debug)]
pub struct Keys {
    open: bool,
    key_unreadable: bool,
    keyring: Keyring,
    lineage: Lineage,
    /// Keys that this board has yet to sign: it generated them, or loaded them from a file without
    /// a lineage.
    unsigned: Vec<ClusterKey>,
    /// The id of the key in the key file, if there is one.
    key_file: Option<Kid>,
    confirmed: bool,
    /// Counts only while the key is not confirmed.
    guard: Guard,
    /// The configuration allows pairing.
    may_pair: bool,
    /// Pairing is suspended until the search for files has ended.
    is_suspended: bool,
    revoked: BTreeSet<Id>,
    /// The next key excludes a board.
    revoking: bool,
    is_shared_with_revoked: bool,
    previous_until: Time,
    /// Valid only for clients, and only as long as the previous key is. Oldest first.
    earlier: Vec<EarlierKey>,
    /// The previous key was replaced to exclude somebody who holds it.
    previous_compromised: bool,
    secret: Secret,
    join_requests: BTreeMap<Id, JoinRequest>,
    accepted: BTreeSet<Id>,
    /// Boards whose join requests are ignored.
    refused: BTreeSet<Id>,
    /// The one-time codes generated or entered on this board.
    pub codes: Codes,
    privacy: Privacy,
    /// See [`Keys::generation`].
    generation: u64,
    is_dirty: bool,
}

impl Keys {
    /// Initialises the keys at start. `random` supplies a new cluster key, if one is needed, and
    /// the secret for sealed messages.
    pub fn new(origin: Origin, now: Time, random: [[u8; 32]; 2]) -> Self {
        let before = origin.kept.clone();
        let mut kept = origin.initial(random[0]);
        let may_pair = origin.may_pair();
        let Origin {
            open,
            kept_ago,
            given,
            withheld,
            ..
        } = origin;
        let is_given = given.is_some();
        let had_key = before.as_ref().map(|kept| &kept.keyring.current);
        let is_imported = is_given && !withheld && had_key != Some(&kept.keyring.current);
        let previous_left = kept_ago.map_or(Duration::ZERO, |ago| {
            limit::PREVIOUS_KEY_TIME.saturating_sub(ago)
        });
        let previous = kept
            .keyring
            .previous
            .take()
            .filter(|_| !previous_left.is_zero());
        let earlier = previous.iter().flat_map(ClusterKey::earlier);
        let earlier = earlier
            .filter(|it| it.lead < previous_left)
            .cloned()
            .collect();
        kept.keyring.previous = previous.map(|it| it.with_earlier(Vec::new()));
        let unsigned = match kept
            .lineage
            .as_ref()
            .filter(|it| !it.drawn.is_empty() || it.known != Some(BTreeSet::new()))
        {
            None if !open => vec![kept.keyring.current.clone()],
            _ => vec![],
        };
        Keys {
            lineage: kept.lineage.clone().unwrap_or_default(),
            unsigned,
            open,
            key_unreadable: withheld,
            key_file: given.map(|key| key.kid()),
            is_shared_with_revoked: false,
            is_dirty: !open && before.as_ref() != Some(&kept),
            may_pair,
            keyring: kept.keyring,
            confirmed: kept.confirmed,
            guard: kept.guard,
            is_suspended: false,
            revoked: kept.revoked.into_iter().collect(),
            revoking: false,
            previous_until: now + previous_left,
            earlier,
            previous_compromised: false,
            secret: Secret::new(random[1]),
            join_requests: BTreeMap::new(),
            accepted: BTreeSet::new(),
            refused: BTreeSet::new(),
            codes: Codes::default(),
            privacy: kept.privacy,
            generation: u64::from(is_imported),
        }
    }

    /// Returns the keyring.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Returns the keys with which clients may authenticate. This omits a key that was replaced to
    /// exclude somebody, which only boards of the ring may use a little longer.
    pub fn client_keyring(&self) -> Keyring {
        let previous = self.keyring.previous.clone();
        let previous = previous.map(|it| it.with_earlier(self.earlier.clone()));
        Keyring {
            previous: previous.filter(|_| !self.previous_compromised),
            ..self.keyring.clone()
        }
    }

    /// Signs the keys that this board generated.
    pub fn sign(&mut self, signer: &dyn Signer) {
        for key in std::mem::take(&mut self.unsigned) {
            self.lineage.sign(&key, signer);
            self.is_dirty = true;
        }
    }

    /// Returns whether the cluster is open, so that its key is public.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns whether the owner supplied or confirmed the key.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed && !self.open
    }

    /// Returns this board's value of the ring's setting "private".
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
        self.is_dirty = true;
    }

    /// Takes another board's value of the setting if it is newer. Returns whether it was.
    pub fn merge_privacy(&mut self, theirs: Privacy) -> bool {
        let is_newer = !self.open && theirs > self.privacy;
        if is_newer {
            self.privacy = theirs;
            self.is_dirty = true;
        }
        is_newer
    }

    /// Returns the secret that opens messages sealed for this board.
    pub fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Records the members at the time of a confirmation or a revocation.
    pub fn record_members(&mut self, members: impl IntoIterator<Item = Id>) {
        let known = self.lineage.known.get_or_insert_default();
        known.extend(members);
        self.is_dirty = true;
    }

    /// Returns whether a board is neither among the members at the last confirmation or revocation
    /// nor has proved a valid key since. A board that was offline then may have paired with it, or
    /// admitted it with the key that the revoked board holds.
    pub fn is_unknown(&self, id: &Id) -> bool {
        let known = self.lineage.known.as_ref();
        (self.confirmed || !self.revoked.is_empty()) && known.is_some_and(|it| !it.contains(id))
    }

    /// Returns whether the key was imported over a provisional one, and some member may lack it.
    pub(crate) fn awaits_members(&self) -> bool {
        self.lineage.known.is_some() && self.revoked.is_empty() && self.is_given()
    }

    /// Ends that state, once every member has proved the key.
    pub(crate) fn trust_members(&mut self) {
        (self.lineage.known, self.is_dirty) = (None, true);
    }

    /// Returns whether the key came from a key file, which would restore it at the next start.
    pub fn is_given(&self) -> bool {
        self.key_file.is_some()
    }

    /// Returns whether the current key is that of the key file, and has replaced no other. A
    /// confirmed member neither gets it, nor replaces it by an unrelated one: both are the owner's.
    pub(crate) fn is_imported(&self) -> bool {
        self.key_file == Some(self.keyring.current.kid()) && self.lineage.past.is_empty()
    }

    /// Returns whether two sides have each revoked a board, which may have the other side's key.
    pub(crate) fn is_shared_with_revoked(&self) -> bool {
        self.is_shared_with_revoked
    }

    /// Replaces all keys by an unrelated one, whose epoch is above that of any key file.
    pub(crate) fn start_afresh(&mut self, random: [u8; 32]) {
        let key = ClusterKey::new(self.keyring.current.epoch().saturating_add(1), random);
        self.unsigned = vec![key.clone()];
        (self.keyring, self.lineage) = (Keyring::new(key), Lineage::default());
        (self.revoking, self.confirmed, self.is_dirty) = (false, true, true);
    }

    /// Finishes a rotation whose initiator has stopped. A confirmation needs the owner, so it is
    /// not finished. Returns whether the key has changed.
    pub(crate) fn finish_interrupted(&mut self, now: Time) -> bool {
        let ordinary_epoch = self.keyring.current.epoch().saturating_add(1);
        let excludes = (self.keyring.next.as_ref()).is_some_and(|it| it.epoch() > ordinary_epoch);
        if excludes && !self.confirmed && self.revoked.is_empty() {
            return false;
        }
        self.revoking |= excludes;
        self.advance(now)
    }

    /// Releases this board's key at the owner's request, so that it can adopt the key of a ring
    /// that admits it. A board that has an owner stays closed.
    pub fn release_key(&mut self) {
        if self.access().has_owner() {
            self.guard = Guard::Asking;
        }
        self.confirmed = false;
        self.accepted.clear();
        self.revoked.clear();
        self.is_dirty = true;
    }

    /// Records the owner's confirmation that this is the cluster key. Returns false if it was
    /// already confirmed.
    pub fn confirm(&mut self) -> bool {
        let changed = !self.confirmed;
        self.confirmed = true;
        self.is_dirty |= changed;
        changed
    }

    /// Starts a rotation by generating the next key. The board `without` is revoked and does not
    /// receive it.
    pub fn begin(&mut self, random: [u8; 32], without: Option<Id>) -> Kid {
        if let Some(id) = without {
            self.revoked.insert(id);
            self.revoking = true;
            self.join_requests.remove(&id);
            self.accepted.remove(&id);
        }
        let newest = self.keyring.keys().map(ClusterKey::epoch).max();
        // The revoked board may learn a key that is generated elsewhere at the same time. Skip an
        // epoch, so that this key wins.
        let step = if self.revoking { 2 } else { 1 };
        let epoch = newest.unwrap_or(0).saturating_add(step);
        let key = pairing::new_key(epoch, random, self.is_pairing() && !self.revoking);
        let kid = key.kid();
        self.unsigned.push(key.clone());
        self.keyring.next = Some(key);
        self.is_shared_with_revoked = false;
        self.is_dirty = true;
        kid
    }

    /// Starts a rotation for the current members only. Boards that were admitted but have not
    /// joined do not receive the new key.
    pub fn begin_closed(&mut self, random: [u8; 32]) -> Kid {
        self.revoking = true;
        self.accepted.clear();
        self.begin(random, None)
    }

    /// Stores a replaced key as the previous one, which remains valid for a limited time.
    fn retire_key(&mut self, now: Time, key: ClusterKey, is_compromised: bool) {
        self.lineage.note_replaced(&key);
        match self.keyring.previous.replace(key) {
            Some(key) if !is_compromised && !self.previous_compromised => {
                let lead = (now + limit::PREVIOUS_KEY_TIME).since(self.previous_until);
                self.earlier
                    .drain(..self.earlier.len().saturating_sub(EARLIER_KEYS_MAX - 1));
                self.earlier.iter_mut().for_each(|it| it.lead += lead);
                self.earlier.push(EarlierKey { key, lead });
            }
            _ => self.earlier.clear(),
        }
        self.previous_until = now
            + match is_compromised {
                true => limit::REVOKED_KEY_TIME,
                false => limit::PREVIOUS_KEY_TIME,
            };
        self.previous_compromised = is_compromised;
        if self.confirmed {
            // Whoever had the key may have invited a board.
            self.codes.cancel_made();
            self.accepted.clear();
        }
        self.is_dirty = true;
    }

    /// Makes the next key current. Returns false if there is no next key.
    pub fn advance(&mut self, now: Time) -> bool {
        let Some(next) = self.keyring.next.take() else {
            return false;
        };
        let is_compromised = std::mem::take(&mut self.revoking);
        let old_key = std::mem::replace(&mut self.keyring.current, next);
        self.retire_key(now, old_key, is_compromised);
        true
    }

    /// Returns the revoked boards, ordered by id. They are never admitted again.
    pub fn revoked(&self) -> impl Iterator<Item = &Id> {
        self.revoked.iter()
    }

    /// Returns whether the board is revoked.
    pub fn is_revoked(&self, id: &Id) -> bool {
        self.revoked.contains(id)
    }

    /// Returns whether there are changes that [`Keys::poll_persist`] has not yet returned.
    pub fn needs_persist(&self) -> bool {
        self.is_dirty && !self.key_unreadable
    }

    /// Makes [`Keys::poll_persist`] return the state again, after a failed write.
    pub fn retry_persist(&mut self) {
        self.is_dirty = true;
    }

    /// Returns the state to persist, if it has changed.
    pub fn poll_persist(&mut self) -> Option<StoredKeyring> {
        (std::mem::take(&mut self.is_dirty) && !self.key_unreadable).then(|| self.to_stored())
    }

    /// Returns the contents of the keyring file. It omits a key that an excluded board holds,
    /// because after a restart that key would pass for a normally replaced one and be accepted for
    /// a day.
    fn to_stored(&self) -> StoredKeyring {
        let mut lineage = self.lineage.clone();
        lineage.keep(self.keyring.keys());
        StoredKeyring {
            lineage: Some(lineage),
            keyring: self.client_keyring(),
            confirmed: self.confirmed,
            guard: match self.confirmed {
                true => Guard::None,
                false => self.guard,
            },
            revoked: self.revoked.iter().copied().collect(),
            privacy: self.privacy,
        }
    }

    /// Drops the replaced keys that have expired. Returns whether the previous key is among them.
    pub fn handle_timeout(&mut self, now: Time) -> bool {
        let count = self.earlier.len();
        self.earlier
            .retain(|it| now + it.lead < self.previous_until);
        self.is_dirty |= self.earlier.len() < count;
        let due = self.keyring.previous.is_some() && now >= self.previous_until;
        if due {
            self.keyring.previous = None;
            self.is_dirty = true;
        }
        due
    }

    /// Returns when [`Keys::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let lead = self.earlier.first().map_or(Duration::ZERO, |it| it.lead);
        let due = Time::ZERO + self.previous_until.since(Time::ZERO + lead);
        self.keyring.previous.as_ref().map(|_| due)
    }
}

/// Returns the MAC that a board includes in its announcements as weak evidence that it holds the
/// key: the first half of HMAC(HKDF(key, "roundel hint 1"), id ‖ cluster).
pub fn hint_mac(key: &ClusterKey, node: &Id, cluster: &Name) -> HintMac {
    let mac = MacKey::new(&key.derive(&[b"roundel hint 1"]));
    let tag = mac.tag(&[node.as_bytes(), cluster.as_str().as_bytes()]);
    let mut half = [0; 16];
    half.copy_from_slice(&tag[..16]);
    HintMac(half)
}

/// Applies a key from a key file. It becomes the cluster key unless it has since been replaced,
/// because rotation does not update key files.
fn import(kept: StoredKeyring, given: ClusterKey) -> StoredKeyring {
    match kept {
        kept if kept.confirmed && kept.keyring.current.epoch() > given.epoch() => kept,
        kept if kept.keyring.current == given => StoredKeyring {
            confirmed: true,
            guard: Guard::None,
            ..kept
        },
        kept => kept.imported(given),
    }
}
