//! Decides which boards are trusted. This part owns the signer, the cluster keys and the owner's
//! credential.
//!
//! | Module | Job |
//! |---|---|
//! | `hello`, `release` | the handshake and admission of a link; boards that are too old |
//! | `key`, `offer`, `rotation` | storing and using the cluster keys; exchanging; replacing them |
//! | `code`, `fingerprint`, `waiting` | joining by a code; checking a pairing; boards that wait |
//! | `owner`, `privacy` | the owner's credential; the setting "private" |
//! | `exclusion`, `reset` | a board that is not admitted or is revoked; its new start |
//! | `identity` | a cloned SD card |
//! | `outsider`, `separation` | rings that stay apart; two rings with one id |
//!
//! Its decisions are about links, so its methods get the `Links` as well as the context. Where a
//! decision concerns another part, the method returns it, and `dispatch` carries it out at once. A
//! notice would come too late: a revoked board must be out of the roster before the next key is
//! sent.

mod code;
mod exclusion;
mod fingerprint;
mod hello;
mod identity;
mod key;
mod offer;
mod outsider;
mod owner;
mod privacy;
mod release;
mod reset;
mod rotation;
mod separation;
mod waiting;

pub(super) use hello::{HelloOutcome, apply_handshake_step};
pub(super) use identity::{CloneVerdict, StoreState, on_yield_stored};
pub(super) use offer::Departure;
pub(super) use release::release_problem;
pub(super) use reset::delay_reset;
pub(super) use rotation::{Absence, RotationEnd};
pub(super) use separation::{RETRY_TIME, SideOutcome, drop_uncompared_links};

use crate::fingerprint::Fingerprint;
use crate::keyring::{Keys, Origin};
use crate::session::datagram::{Datagrams, Party};
use roundel_base::member::IncarnationId;
use roundel_base::owner::Credential;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::time::Time;
use roundel_security::identity::Signer;

/// The keys of a board, and its knowledge of the boards that may have them.
pub(super) struct Trust {
    signer: Box<dyn Signer>,
    keys: Keys,
    key_store: key::KeyStore,
    offers: offer::Offers,
    datagrams: Datagrams,
    rotation: Option<rotation::Rotation>,
    /// Number of attempts so far to make unknown members prove the current key.
    verify_attempts: u32,
    join_code: code::CodeJoin,
    fingerprint: Fingerprint,
    fingerprint_basis: Option<fingerprint::Basis>,
    waiting: waiting::Waiting,
    /// The newest credential of the owner that this board knows.
    owner: Option<Credential>,
    privacy: privacy::PrivacySync,
    exclusions: exclusion::Exclusions,
    reset: reset::Reset,
    identity: identity::Identity,
    outsiders: outsider::OutsiderState,
    separation: separation::Separation,
}

impl Trust {
    /// Creates the part. New keys are drawn from `rng`, and the fingerprint's secrets from `seed`.
    pub(super) fn new(
        signer: Box<dyn Signer>,
        origin: Origin,
        life: IncarnationId,
        now: Time,
        rng: &mut Rng,
        seed: [u8; 32],
    ) -> Self {
        let id = signer.id();
        let mut keys = Keys::new(origin, now, [rng.random(), rng.random()]);
        keys.finish_interrupted(now);
        keys.sign(signer.as_ref());
        Trust {
            signer,
            privacy: privacy::PrivacySync::new(keys.privacy()),
            keys,
            key_store: Default::default(),
            offers: Default::default(),
            datagrams: Datagrams::new(Party { id, life }),
            rotation: None,
            verify_attempts: 0,
            join_code: Default::default(),
            fingerprint: Fingerprint::new(id, seeded(seed, 2)),
            fingerprint_basis: None,
            waiting: Default::default(),
            owner: None,
            exclusions: Default::default(),
            reset: Default::default(),
            identity: Default::default(),
            outsiders: Default::default(),
            separation: Default::default(),
        }
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Ends pairing for good.
    pub(super) fn close_ring(&mut self) {
        self.keys.close();
    }

    pub(super) fn suspend_pairing(&mut self, is_suspended: bool) {
        self.keys.suspend_pairing(is_suspended);
    }

    /// Lets another ring replace this board's cluster key.
    pub(super) fn release_key(&mut self) {
        self.keys.release_key();
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.fingerprint.handle_timeout(now);
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.fingerprint.poll_timeout()
    }
}
