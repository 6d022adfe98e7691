//! The state of a link after its handshake: the keys that tag its frames, and the secrets already
//! exchanged on it.

use crate::keyring::{Admission, OfferResult};
use crate::session::SessionError;
use crate::session::link::LinkKeys;
use roundel_base::endpoint::SocketAddr;
use roundel_base::keys::Privacy;
use roundel_base::owner::Credential;
use roundel_security::seal::Secret;
use roundel_wire::frame::Frame;

/// Maximum number of the peer's key ids that a link remembers.
const KIDS_MAX: usize = 16;

/// The state of a link after its handshake.
#[derive(Debug)]
pub(in crate::board) struct LinkSession {
    pub(in crate::board) keys: Option<LinkKeys>,
    pub(in crate::board) admission: Admission,
    pub(in crate::board) context: [u8; 32],
    pub(in crate::board) share: [u8; 32],
    /// Ids of the keys that the peer is known to hold.
    pub(in crate::board) kids: Vec<[u8; 8]>,
    /// The peer's current key. A key that it holds only as next or previous must still be sent.
    pub(in crate::board) current: Option<[u8; 8]>,
    /// Sequence number of the next sealed message to send. `received` is that of the next one
    /// expected.
    pub(in crate::board) sent: u64,
    pub(in crate::board) received: u64,
    /// This board claimed to be in a ring when it last sent a key.
    pub(in crate::board) was_in_ring: bool,
    /// The key that was last sent, and whether it was sent as confirmed.
    pub(in crate::board) last_key_sent: Option<([u8; 8], bool)>,
    /// Number of revoked boards that were last reported to the peer.
    pub(in crate::board) revoked: usize,
    /// The address on which the peer listens.
    pub(in crate::board) endpoint: SocketAddr,
    /// The owner's credential that was last sent or received.
    pub(in crate::board) credential: Option<Credential>,
    /// The peer was in this board's ring at its hello.
    pub(in crate::board) is_same_ring: bool,
    /// The peer's roster had a removal at its hello.
    pub(in crate::board) has_removals: bool,
    /// The peer had a confirmed key at its hello.
    pub(in crate::board) is_confirmed: bool,
    /// The link was made under a key that somebody outside the ring may have. The owner's
    /// credential and the setting "private" are neither sent nor accepted on it.
    pub(in crate::board) is_untrusted: bool,
    /// The setting "private" as it was last sent, and whether it was stored then.
    pub(in crate::board) privacy_sent: Option<(Privacy, bool)>,
}

impl LinkSession {
    /// Returns whether the setting "private" is exchanged on this link.
    pub(in crate::board) fn has_privacy(&self) -> bool {
        self.keys.is_some() && !self.is_untrusted
    }

    /// Encrypts a message for the peer. Returns its sequence number and the ciphertext.
    pub(in crate::board) fn seal(
        &mut self,
        secret: &Secret,
        plain: &[u8],
    ) -> Option<(u64, Vec<u8>)> {
        let number = self.sent;
        let sealed = secret.seal(&self.share, &self.context, number, plain)?;
        self.sent += 1;
        Some((number, sealed))
    }

    /// Records a key that the peer sent.
    pub(in crate::board) fn note_key(&mut self, offer: &OfferResult) {
        let kid = offer.kid.0;
        if !offer.is_next {
            self.current = Some(kid);
        }
        if !self.kids.contains(&kid) && self.kids.len() < KIDS_MAX {
            self.kids.push(kid);
        }
    }

    /// Decrypts a sealed message. Returns `None` if it is invalid or out of sequence.
    pub(in crate::board) fn open_sealed(
        &mut self,
        secret: &Secret,
        number: u64,
        sealed: &[u8],
    ) -> Option<Vec<u8>> {
        let opened = match number == self.received {
            true => secret.open(&self.share, &self.context, number, sealed),
            false => None,
        }?;
        self.received += 1;
        Some(opened)
    }

    /// Returns the value that binds seals and proofs to this link, and how the peer was admitted.
    pub(in crate::board) fn context(&self) -> ([u8; 32], Admission) {
        (self.context, self.admission)
    }

    /// Changes the admission after one side has admitted the other, so that a key can be sent
    /// again.
    pub(in crate::board) fn admit(&mut self, admission: Admission) {
        self.admission = admission;
        self.last_key_sent = None;
    }

    /// Verifies a received frame and returns it as the peer sent it.
    pub(in crate::board) fn open(&mut self, frame: Frame) -> Result<Frame, SessionError> {
        match &mut self.keys {
            Some(keys) => keys.open(frame),
            None => Err(SessionError::Key),
        }
    }
}
