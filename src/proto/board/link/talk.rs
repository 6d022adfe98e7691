//! What the hello of a link left for what comes after it: whose keys tag its frames, and what has
//! been told by it.

use crate::keyring::{Admission, Taken};
use crate::session::SessionError;
use crate::session::link::LinkKeys;
use roundel_base::endpoint::SocketAddr;
use roundel_base::keys::Privacy;
use roundel_base::owner::Credential;
use roundel_security::seal::Secret;
use roundel_wire::frame::Frame;

/// Keys of another board remembered on a link.
const KIDS_MAX: usize = 16;

/// What a link's hello left for what comes after it.
#[derive(Debug)]
pub(in crate::board) struct Talk {
    pub(in crate::board) keys: Option<LinkKeys>,
    pub(in crate::board) admission: Admission,
    pub(in crate::board) context: [u8; 32],
    pub(in crate::board) share: [u8; 32],
    /// Keys that the other side holds, as far as this one knows.
    pub(in crate::board) kids: Vec<[u8; 8]>,
    /// The one it signs with: a key it holds as the next or a replaced one is still to be told.
    pub(in crate::board) current: Option<[u8; 8]>,
    /// Keys told on this link, and the next number of the other side's.
    pub(in crate::board) told: u64,
    pub(in crate::board) heard: u64,
    /// What this side said of itself with the last: in a ring.
    pub(in crate::board) settled: bool,
    /// The key it told last, and whether it said that it is confirmed.
    pub(in crate::board) last: Option<([u8; 8], bool)>,
    /// How many boards it said are revoked.
    pub(in crate::board) revoked: usize,
    /// Where the other side listens.
    pub(in crate::board) endpoint: SocketAddr,
    /// The owner's credential that was last told or heard.
    pub(in crate::board) owner: Option<Credential>,
    /// Both boards list protocol 5.
    pub(in crate::board) can_encrypt: bool,
    /// The link was made under a key that somebody outside the ring may have. The owner's
    /// credential and the setting "private" are neither sent nor accepted on it.
    pub(in crate::board) is_untrusted: bool,
    /// The setting "private" as it was last sent, and whether it was stored then.
    pub(in crate::board) privacy_sent: Option<(Privacy, bool)>,
}

impl Talk {
    /// Returns whether the setting "private" is exchanged on this link.
    pub(in crate::board) fn has_privacy(&self) -> bool {
        self.keys.is_some() && self.can_encrypt && !self.is_untrusted
    }

    /// Seals for the other side alone, with the number that goes beside it.
    pub(in crate::board) fn seal(
        &mut self,
        secret: &Secret,
        plain: &[u8],
    ) -> Option<(u64, Vec<u8>)> {
        let number = self.told;
        let sealed = secret.seal(&self.share, &self.context, number, plain)?;
        self.told += 1;
        Some((number, sealed))
    }

    /// The other side told a key.
    pub(in crate::board) fn note_key(&mut self, taken: &Taken) {
        let kid = taken.kid.0;
        if !taken.is_next {
            self.current = Some(kid);
        }
        if !self.kids.contains(&kid) && self.kids.len() < KIDS_MAX {
            self.kids.push(kid);
        }
    }

    /// Opens what the other side sealed; none: it is not that, or came out of turn.
    pub(in crate::board) fn open_sealed(
        &mut self,
        secret: &Secret,
        number: u64,
        sealed: &[u8],
    ) -> Option<Vec<u8>> {
        let opened = match number == self.heard {
            true => secret.open(&self.share, &self.context, number, sealed),
            false => None,
        }?;
        self.heard += 1;
        Some(opened)
    }

    /// What is sealed or proved on this link is bound to, and how its other side came to be there.
    pub(in crate::board) fn context(&self) -> ([u8; 32], Admission) {
        (self.context, self.admission)
    }

    /// The other side is let in, or lets this one in: a key may go there once more.
    pub(in crate::board) fn admit(&mut self, admission: Admission) {
        self.admission = admission;
        self.last = None;
    }

    /// The frame as the other side sent it.
    pub(in crate::board) fn open(&mut self, frame: Frame) -> Result<Frame, SessionError> {
        match &mut self.keys {
            Some(keys) => keys.open(frame),
            None => Err(SessionError::Key),
        }
    }
}
