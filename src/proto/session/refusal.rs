//! A signed refusal, which takes the place of the acknowledgement in a handshake.
//!
//! It signs both hellos under a domain of its own, so it needs no cluster key and cannot be
//! replayed.

use super::{Handshake, PendingPeer, transcript};
use roundel_base::id::Id;
use roundel_security::identity::{self, Signer};
use roundel_wire::peer::{Hello, Message};

/// What a ring tells a board that it does not admit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Revoked,
    /// The owner can accept it.
    NotAdmitted,
}

impl Refusal {
    fn domain(self) -> &'static [u8] {
        match self {
            Refusal::Revoked => b"roundel revoked 1",
            Refusal::NotAdmitted => b"roundel not admitted 1",
        }
    }
}

impl Handshake {
    /// Returns the refusal of a valid hello. The handshake can then only receive the peer's own.
    pub(crate) fn refuse(
        &mut self,
        hello: Hello,
        refusal: Refusal,
        signer: &dyn Signer,
    ) -> Message {
        let digest = Id::of(&Message::Hello(hello.clone()).encode());
        let signature = signer.sign(&transcript(refusal.domain(), &self.mine_digest, &digest));
        self.refused = Some(PendingPeer {
            hello,
            digest,
            key: None,
        });
        Message::HelloAck {
            signature,
            mac: None,
        }
    }

    /// Returns the signer and the refusal, if the message is a refusal by a trusted board.
    pub(crate) fn refusal_in(
        &self,
        message: &Message,
        is_trusted: impl Fn(&Id) -> bool,
    ) -> Option<(Id, Refusal)> {
        let Message::HelloAck {
            signature,
            mac: None,
        } = message
        else {
            return None;
        };
        let peer = self.theirs.as_ref().or(self.refused.as_ref())?;
        let signer = Some(peer.hello.contact.id).filter(is_trusted)?;
        let is_signed = |refusal: &Refusal| {
            let signed = transcript(refusal.domain(), &peer.digest, &self.mine_digest);
            identity::verify(&peer.hello.public_key, &signed, signature)
        };
        let refusal = [Refusal::Revoked, Refusal::NotAdmitted]
            .into_iter()
            .find(is_signed)?;
        Some((signer, refusal))
    }
}
