//! Sessions: the handshake by which two boards authenticate each other, and the protection of their
//! later traffic.
//!
//! Each side of a new link sends its [`Hello`], with a fresh nonce and the ids of its cluster keys.
//! On the peer's hello, it sends a signature over both hellos (which include nonces, ids,
//! incarnations, clusters and keys) and a MAC over them under the newest common key. The link is up
//! when the peer's signature and MAC verify. Its frames are then encrypted ([`link`]). A
//! message out of order, a different cluster name, a release or a store format that does not fit,
//! or a bad signature or MAC closes the link without a reply.
//!
//! Each signature covers both nonces, so neither side's messages can be replayed to a third board.
//! Boards without a common key complete the handshake only if they are admitted for pairing, as a
//! member that missed a rotation, or for a one-time code. Such a link carries only sealed keys and
//! the code exchange.
//!
//! Datagrams need no handshake of their own; see [`datagram`].

pub mod datagram;
pub mod link;
pub(crate) mod refusal;
pub(crate) mod version;

use self::link::LinkKeys;
pub use self::version::{FEATURE_AES, Format, PROTOCOL, versions};
use roundel_base::id::Id;
use roundel_security::cipher::Algorithm;
use roundel_security::hmac::{self, MacKey, Tag};
use roundel_security::identity::{self, Signer};
use roundel_security::key::{ClusterKey, Keyring, Kid};
use roundel_security::seal::Secret;
use roundel_wire::peer::{Hello, Message};

const DOMAIN: &[u8] = b"roundel hello 2";
const MAC_DOMAIN: &[u8] = b"roundel hello mac 2";

/// The reason why a session rejects a frame. The sender is not notified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The frame refers to a key that this board does not hold.
    #[error("unknown key")]
    Key,
    /// The tag is missing or does not verify.
    #[error("bad tag")]
    Tag,
    /// The frame is a duplicate, or its sequence number is outside the accepted range.
    #[error("out of sequence")]
    Replay,
    /// The session table is full.
    #[error("too many sessions")]
    Full,
}

/// One side of a link's handshake.
#[derive(Debug)]
pub struct Handshake {
    mine: Hello,
    mine_digest: Id,
    /// The secret of the X25519 share in `mine`.
    secret: Secret,
    theirs: Option<PendingPeer>,
    /// The peer, if this side has refused it.
    refused: Option<PendingPeer>,
}

/// The peer after its hello, not yet authenticated.
#[derive(Debug)]
struct PendingPeer {
    hello: Hello,
    digest: Id,
    key: Option<ClusterKey>,
}

/// A board's credentials and admission policy for a handshake.
pub struct HandshakeContext<'a> {
    /// Signs for this board.
    pub signer: &'a dyn Signer,
    /// The cluster's keys.
    pub keyring: &'a Keyring,
    /// Decides whether the peer is admitted, given its hello and the newest common key, if any.
    pub admits: &'a dyn Fn(&Hello, Option<&ClusterKey>) -> bool,
}

/// The authenticated peer of a link that is up.
#[derive(Debug)]
pub struct AuthenticatedPeer {
    /// The peer's hello.
    pub hello: Hello,
    /// The keys for the following frames; `None` if there is no common cluster key.
    pub keys: Option<LinkKeys>,
    /// The digest of both hellos, equal on both sides. Data sealed on this link is bound to it.
    pub context: [u8; 32],
}

/// The result of handling a handshake message.
#[derive(Debug)]
pub enum Step {
    /// Send this message and wait for the next.
    Send(Box<Message>),
    /// The link is up, with this peer.
    Up(Box<AuthenticatedPeer>),
}

/// The reason why a handshake failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The peer sent a frame out of order.
    #[error("a frame arrived before the handshake was complete")]
    Order,
    /// The peer's release is too far from this one.
    #[error("the peer runs release {got}, which cannot work with this one")]
    Release {
        /// The peer's release.
        got: String,
    },
    /// One side has a store format for which the other is not ready.
    #[error("the peer cannot have the same store format")]
    Format,
    /// The id in the peer's contact is not the hash of its public key.
    #[error("the peer's id is not the hash of its public key")]
    Id,
    /// The signature does not verify.
    #[error("the peer's signature is not valid")]
    Signature,
    /// The peer holds no key of this cluster, holds only a replaced one, or falsely claims to hold
    /// one.
    #[error("the peer does not have this ring's cluster key")]
    Key,
    /// The two X25519 shares give no secret.
    #[error("the peer's X25519 share is not valid")]
    Share,
    /// The peer belongs to a cluster with another name. Neither side is at fault.
    #[error("the peer belongs to cluster '{got}'")]
    OtherCluster {
        /// The peer's cluster name.
        got: String,
    },
    /// The peer is this same process.
    #[error("the peer is this board itself")]
    Ourselves,
}

impl Handshake {
    /// Starts one side of a handshake. Send [`Handshake::first`] immediately.
    /// `secret` is that of the hello's X25519 share.
    pub fn new(mine: Hello, secret: Secret) -> Self {
        let mine_digest = Id::of(&Message::Hello(mine.clone()).encode());
        Handshake {
            mine,
            mine_digest,
            secret,
            theirs: None,
            refused: None,
        }
    }

    /// Returns the first message to send.
    pub fn first(&self) -> Message {
        Message::Hello(self.mine.clone())
    }

    /// Returns this side's hello.
    pub fn mine(&self) -> &Hello {
        &self.mine
    }

    /// Handles the peer's next message.
    ///
    /// # Errors
    /// [`HandshakeError`]. The link must be closed.
    pub fn handle(
        &mut self,
        message: Message,
        context: &HandshakeContext,
    ) -> Result<Step, HandshakeError> {
        match (message, self.theirs.take()) {
            (Message::Hello(theirs), None) if self.refused.is_none() => {
                self.check(&theirs)?;
                // Consider only the keys listed in our hello, because the peer knows of no others.
                let named = |kid: &&[u8; 8]| self.mine.kids.contains(*kid);
                let kids: Vec<[u8; 8]> = theirs.kids.iter().filter(named).copied().collect();
                let key = newest_common(context.keyring, &kids).cloned();
                if !(context.admits)(&theirs, key.as_ref()) {
                    return Err(HandshakeError::Key);
                }
                let digest = Id::of(&Message::Hello(theirs.clone()).encode());
                let (mine, other) = (&self.mine_digest, &digest);
                let signature = context.signer.sign(&transcript(DOMAIN, mine, other));
                let mac = key.as_ref().map(|key| hello_mac(key, mine, other));
                self.theirs = Some(PendingPeer {
                    hello: theirs,
                    digest,
                    key,
                });
                Ok(Step::Send(Box::new(Message::HelloAck { signature, mac })))
            }
            (Message::HelloAck { signature, mac }, Some(pending)) => {
                self.verify_ack(pending, &signature, mac)
            }
            _ => Err(HandshakeError::Order),
        }
    }

    fn verify_ack(
        &self,
        pending: PendingPeer,
        signature: &[u8],
        mac: Option<Tag>,
    ) -> Result<Step, HandshakeError> {
        let PendingPeer { hello, digest, key } = pending;
        // Check the MAC first: it is cheap, so a peer without the key causes no further work.
        let has_key = match (&key, mac) {
            (Some(key), Some(mac)) => {
                hmac::equal(&hello_mac(key, &digest, &self.mine_digest), &mac)
            }
            (None, None) => true,
            _ => false,
        };
        if !has_key {
            return Err(HandshakeError::Key);
        }
        let signed = transcript(DOMAIN, &digest, &self.mine_digest);
        if !identity::verify(&hello.public_key, &signed, signature) {
            return Err(HandshakeError::Signature);
        }
        let low = self.mine_digest.min(digest);
        let high = self.mine_digest.max(digest);
        let mut context = [0; 32];
        context.copy_from_slice(Id::of(&transcript(b"", &low, &high)).as_bytes());
        let keys = key.map(|key| self.link_keys(&key, &hello, &digest));
        Ok(Step::Up(Box::new(AuthenticatedPeer {
            keys: keys.transpose()?,
            hello,
            context,
        })))
    }

    /// Both hellos are signed, so nobody between the boards can remove a feature from them.
    fn link_keys(
        &self,
        key: &ClusterKey,
        theirs: &Hello,
        their_digest: &Id,
    ) -> Result<LinkKeys, HandshakeError> {
        let shared = self.secret.agree(&theirs.share);
        let shared = shared.ok_or(HandshakeError::Share)?;
        let has_aes = |hello: &Hello| hello.versions.contains(&FEATURE_AES);
        let algorithm = match has_aes(&self.mine) && has_aes(theirs) {
            true => Algorithm::Aes256Gcm,
            false => Algorithm::ChaCha20Poly1305,
        };
        let digests = [&self.mine_digest, their_digest];
        Ok(LinkKeys::new(key, &shared, algorithm, digests))
    }

    fn check(&self, theirs: &Hello) -> Result<(), HandshakeError> {
        if theirs.cluster_name != self.mine.cluster_name {
            return Err(HandshakeError::OtherCluster {
                got: theirs.cluster_name.to_string(),
            });
        }
        if Id::of(&theirs.public_key) != theirs.contact.id {
            return Err(HandshakeError::Id);
        }
        let (mine, other) = (&self.mine.contact, &theirs.contact);
        if (other.id, other.life) == (mine.id, mine.life) {
            return Err(HandshakeError::Ourselves);
        }
        if !version::is_supported(theirs) {
            let got = other.release().to_owned();
            return Err(HandshakeError::Release { got });
        }
        let is_common = |format| Format::listed_by(&self.mine).any(|it| it == format);
        if !Format::listed_by(theirs).any(is_common) {
            return Err(HandshakeError::Format);
        }
        Ok(())
    }
}

/// Returns the newest common key. Both sides choose the same one, because a key's epoch is part of
/// the key.
fn newest_common<'a>(keyring: &'a Keyring, kids: &[[u8; 8]]) -> Option<&'a ClusterKey> {
    let held = |key: &&ClusterKey| kids.iter().any(|kid| Kid(*kid) == key.kid());
    let common = keyring.keys().filter(held);
    common.max_by_key(|key| (key.epoch(), key.kid()))
}

fn hello_mac(key: &ClusterKey, signer: &Id, other: &Id) -> Tag {
    let key = MacKey::new(&key.derive(&[MAC_DOMAIN]));
    key.tag(&[signer.as_bytes(), other.as_bytes()])
}

fn transcript(domain: &[u8], signer: &Id, other: &Id) -> Vec<u8> {
    [domain, signer.as_bytes(), other.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
