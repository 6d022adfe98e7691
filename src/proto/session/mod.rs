//! Sessions: how two boards come to believe who the other is, and what they send each other after.
//!
//! Start: each side of a fresh link sends its [`Hello`], with a nonce of its own and the names of
//! its cluster keys. Steady state: on the other's hello it sends a signature over both hellos
//! (nonces, ids, lives, clusters and keys among them), and a MAC over them under the newest key
//! that both hold. End: the other's signature and MAC verify and the link is up; its frames are
//! encrypted from then on if both hellos list protocol 5, and otherwise carry tags ([`link`]).
//! Distress: any departure from this order, another cluster's name,
//! a bad signature or MAC ends the link, without a word.
//!
//! Because each signature covers both nonces, neither side can be replayed to a third. Boards that
//! hold no key in common get past the hello only where the board lets them in (pairing, a member
//! that missed a rotation, a one-time code); such a link carries sealed keys and what proves a
//! code.
//!
//! Datagrams need no hello of their own: [`datagram`].

pub mod datagram;
pub mod link;
mod tagged;

use self::link::LinkKeys;
use roundel_base::id::Id;
use roundel_security::cipher::Algorithm;
use roundel_security::hmac::{self, MacKey, Tag};
use roundel_security::identity::{self, Signer};
use roundel_security::key::{ClusterKey, Keyring, Kid};
use roundel_security::seal::Secret;
use roundel_wire::peer::{Hello, Message};

/// The protocols of unencrypted links, which every board lists: 2 authenticates every frame, 3 adds
/// [`Message::Read`] without the value and [`RingCall::Differing`].
///
/// [`RingCall::Differing`]: roundel_wire::peer::RingCall::Differing
pub const VERSIONS: [u8; 2] = [2, VERSION_HEADS];
/// From here on boards compare what they hold without sending values.
pub const VERSION_HEADS: u8 = 3;
/// Two boards that both list this protocol encrypt their links. It does not imply protocol 4.
pub const VERSION_ENCRYPTED: u8 = 5;
/// Listed beside the protocols by a board whose processor has AES instructions. Older boards reject
/// a hello with another field, and ignore a number that they do not know.
pub const FEATURE_AES: u8 = 128;

const DOMAIN: &[u8] = b"roundel hello 2";
const MAC_DOMAIN: &[u8] = b"roundel hello mac 2";

/// The numbers that this release lists in its hello.
pub fn protocols(has_aes_instructions: bool) -> Vec<u8> {
    let aes = has_aes_instructions.then_some(FEATURE_AES);
    let all = VERSIONS.into_iter().chain([VERSION_ENCRYPTED]).chain(aes);
    all.collect()
}

/// Why a frame of a session is not believed. The sender hears nothing of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// It names a key that is not held here.
    #[error("unknown key")]
    Key,
    /// Its tag does not verify, or there is none.
    #[error("bad tag")]
    Tag,
    /// It was here before, or is older than what is remembered.
    #[error("out of sequence")]
    Replay,
    /// There are as many sessions as there may be.
    #[error("too many sessions")]
    Full,
}

/// One side of one link's hello.
#[derive(Debug)]
pub struct Handshake {
    mine: Hello,
    mine_digest: Id,
    /// The secret of the X25519 share in `mine`.
    secret: Option<Secret>,
    theirs: Option<Met>,
}

/// The other side, not believed yet.
#[derive(Debug)]
struct Met {
    hello: Hello,
    digest: Id,
    key: Option<ClusterKey>,
}

/// What a side brings to a hello, and whom it lets in.
pub struct Terms<'a> {
    /// Signs for this board.
    pub signer: &'a dyn Signer,
    /// The cluster's keys.
    pub keyring: &'a Keyring,
    /// The other side may come in, with the newest key both hold, if there is any.
    pub admits: &'a dyn Fn(&Hello, Option<&ClusterKey>) -> bool,
}

/// Who is at the other end of a link that is up.
#[derive(Debug)]
pub struct Believed {
    /// As it introduced itself.
    pub hello: Hello,
    /// For the frames that follow; none: there is no key in common.
    pub keys: Option<LinkKeys>,
    /// Digest of both hellos, the same on both sides: what is sealed on this link is bound to it.
    pub context: [u8; 32],
}

/// What a message led to.
#[derive(Debug)]
pub enum Step {
    /// Send this and wait for more.
    Send(Box<Message>),
    /// The link is up; this is who is at the other end.
    Up(Box<Believed>),
}

/// Why a link cannot be believed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// A frame out of order; the peer is to blame.
    #[error("a frame came before the hello was complete")]
    Order,
    /// No common protocol version.
    #[error("it speaks versions {got:?}, this board {VERSIONS:?}; update the older of the two")]
    Versions {
        /// Theirs.
        got: Vec<u8>,
    },
    /// The id is not the hash of the key, or differs from the contact's.
    #[error("its id is not the hash of its public key")]
    Id,
    /// The signature does not verify.
    #[error("its signature does not verify")]
    Signature,
    /// It holds none of this cluster's keys, or one that was replaced, or only says that it does.
    #[error("it does not hold this cluster's key")]
    Key,
    /// Both sides list protocol 5, but their X25519 shares give no secret.
    #[error("its X25519 share is not valid")]
    Share,
    /// It belongs to a cluster of another name: not an error of anyone's.
    #[error("it belongs to cluster '{got}'")]
    OtherCluster {
        /// The name.
        got: String,
    },
    /// The other end is this very process.
    #[error("the other end is this board itself")]
    Ourselves,
}

impl Handshake {
    /// Starts one side; send [`Handshake::first`] at once.
    pub fn new(mine: Hello) -> Self {
        let mine_digest = Id::of(&Message::Hello(mine.clone()).encode());
        Handshake {
            mine,
            mine_digest,
            secret: None,
            theirs: None,
        }
    }

    /// Adds the secret of the hello's X25519 share, which a hello that lists protocol 5 needs.
    #[must_use]
    pub fn with_secret(self, secret: Secret) -> Self {
        Handshake {
            secret: Some(secret),
            ..self
        }
    }

    /// Returns whether both sides list this protocol or feature.
    pub fn is_common(&self, theirs: &Hello, protocol: u8) -> bool {
        self.mine.versions.contains(&protocol) && theirs.versions.contains(&protocol)
    }

    /// The first message to send.
    pub fn first(&self) -> Message {
        Message::Hello(self.mine.clone())
    }

    /// How this side introduced itself.
    pub fn mine(&self) -> &Hello {
        &self.mine
    }

    /// Takes the next message of the other side.
    ///
    /// # Errors
    /// [`HandshakeError`]; the link is to be closed.
    pub fn handle(&mut self, message: Message, terms: &Terms) -> Result<Step, HandshakeError> {
        match (message, self.theirs.take()) {
            (Message::Hello(theirs), None) => {
                self.check(&theirs)?;
                // The other side knows of the keys that were named to it.
                let named = |kid: &&[u8; 8]| self.mine.kids.contains(*kid);
                let kids: Vec<[u8; 8]> = theirs.kids.iter().filter(named).copied().collect();
                let key = newest_common(terms.keyring, &kids).cloned();
                if !(terms.admits)(&theirs, key.as_ref()) {
                    return Err(HandshakeError::Key);
                }
                let digest = Id::of(&Message::Hello(theirs.clone()).encode());
                let (mine, other) = (&self.mine_digest, &digest);
                let signature = terms.signer.sign(&transcript(DOMAIN, mine, other));
                let mac = key.as_ref().map(|key| hello_mac(key, mine, other));
                self.theirs = Some(Met {
                    hello: theirs,
                    digest,
                    key,
                });
                Ok(Step::Send(Box::new(Message::HelloAck { signature, mac })))
            }
            (Message::HelloAck { signature, mac }, Some(met)) => self.believe(met, &signature, mac),
            _ => Err(HandshakeError::Order),
        }
    }

    fn believe(
        &self,
        met: Met,
        signature: &[u8],
        mac: Option<Tag>,
    ) -> Result<Step, HandshakeError> {
        let Met { hello, digest, key } = met;
        // The MAC first: it costs little, and whoever has no key is given no more work.
        let holds = match (&key, mac) {
            (Some(key), Some(mac)) => {
                hmac::equal(&hello_mac(key, &digest, &self.mine_digest), &mac)
            }
            (None, None) => true,
            _ => false,
        };
        if !holds {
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
        Ok(Step::Up(Box::new(Believed {
            keys: keys.transpose()?,
            hello,
            context,
        })))
    }

    /// Both hellos are signed, so nobody between the boards can remove a protocol from them.
    fn link_keys(
        &self,
        key: &ClusterKey,
        theirs: &Hello,
        their_digest: &Id,
    ) -> Result<LinkKeys, HandshakeError> {
        if !self.is_common(theirs, VERSION_ENCRYPTED) {
            return Ok(LinkKeys::new(key, &self.mine, theirs));
        }
        let shared = self.secret.as_ref().and_then(|it| it.agree(&theirs.share));
        let shared = shared.ok_or(HandshakeError::Share)?;
        let algorithm = match self.is_common(theirs, FEATURE_AES) {
            true => Algorithm::Aes256Gcm,
            false => Algorithm::ChaCha20Poly1305,
        };
        let digests = [&self.mine_digest, their_digest];
        Ok(LinkKeys::encrypted(key, &shared, algorithm, digests))
    }

    fn check(&self, theirs: &Hello) -> Result<(), HandshakeError> {
        if !theirs
            .versions
            .iter()
            .any(|version| VERSIONS.contains(version))
        {
            return Err(HandshakeError::Versions {
                got: theirs.versions.clone(),
            });
        }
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
        Ok(())
    }
}

/// Both sides choose the same: epochs travel with their keys.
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
