//! RND1: message authentication of requests and responses over HTTP, HTTPU and ZeroMQ.
//!
//! A client that holds the cluster key fetches a challenge from a board, adds 16 random bytes and
//! derives the two keys of a session ([`SessionKeys`]). Every request and response in the session
//! carries a tag over its canonical form ([`Canonical`]). This module is stateless;
//! `proto/admission` tracks sessions and replays.
//!
//! # Canonical form
//!
//! Each field is encoded as its length in bytes (u32, big-endian) followed by its bytes, in this
//! order:
//!
//! ```text
//! scheme        RND1                          method        POST
//! transport     http | httpu | zmq            path?query    /rpc
//! direction     request | answer              host          192.168.1.7:38400, as in the request
//! kid           8 bytes                       content type  of this message, as sent; else empty
//! from          32 bytes: the sender          digest        SHA-256 of this message's body
//! to            32 bytes: the recipient       status        responses only: u16
//! boot          u64: the board's boot count
//! seq           u64: the request's number
//! ```
//!
//! Numbers are big-endian. A client is identified by its session id, a board by its id. A response
//! uses the method, path and host of its request. `http` is HTTP over TCP, with or without TLS.
//!
//! # Headers
//!
//! ```text
//! Authorization: RND1 kid=<16 hex>,from=<64 hex>,boot=<number>,seq=<number>,mac=<64 hex>
//! Authentication-Info: RND1 seq=<number>,mac=<64 hex>
//! ```
//!
//! The form must be exact: this order, no extra spaces, lower-case hex and no leading zeros. A
//! request that cannot have its own header carries the same credentials as the text of the `digest`
//! member of its JSON or BSON object. The body is then hashed with each character of that text
//! replaced by `0` ([`body_digest_without`]). `tests/vectors/rnd1` has test vectors for other
//! implementations.
//!
//! Source: RFC 2104, RFC 5869, RFC 9110 §11 (header fields). The scheme itself is specific to
//! roundel.

pub mod client;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use hex::FromHex;
use sha2::{Digest, Sha256};

use super::hkdf;
use super::hmac::{MacKey, TAG_BYTES, Tag};
use super::key::{ClusterKey, Kid};

/// The scheme's name.
pub const SCHEME: &str = "RND1";
/// The length of a session id or board id.
pub const PARTY_BYTES: usize = 32;
/// The length of a challenge, which is the first half of a session id. The client generates the
/// other half.
pub const CHALLENGE_BYTES: usize = 16;

/// A board id or session id.
pub type Party = [u8; PARTY_BYTES];

/// The transport of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carriage {
    /// HTTP over TCP.
    Http,
    /// One HTTP message per datagram.
    Httpu,
    /// A ZeroMQ message.
    Zmq,
}

impl Carriage {
    /// Returns the transport's name in the canonical form.
    pub const fn as_str(self) -> &'static str {
        match self {
            Carriage::Http => "http",
            Carriage::Httpu => "httpu",
            Carriage::Zmq => "zmq",
        }
    }
}

/// All fields that a tag authenticates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Canonical<'a> {
    /// The transport of the message.
    pub carriage: Carriage,
    /// The id of the session's cluster key.
    pub kid: Kid,
    /// The session id.
    pub session: Party,
    /// The board's id.
    pub board: Party,
    /// The board's boot count.
    pub boot: u64,
    /// The request's sequence number.
    pub seq: u64,
    /// The method of the request.
    pub method: &'a str,
    /// Path and query of the request.
    pub target: &'a str,
    /// The request's Host header.
    pub host: &'a str,
    /// The Content-Type of this message; empty if absent.
    pub content_type: &'a str,
    /// SHA-256 of the body of this message.
    pub digest: [u8; 32],
    /// The status of a response; `None` for a request.
    pub status: Option<u16>,
}

impl Canonical<'_> {
    /// Returns the bytes that are authenticated.
    pub fn bytes(&self) -> Vec<u8> {
        let mut bytes = self.head();
        bytes.extend_from_slice(&self.tail());
        bytes
    }

    /// Encodes the fields up to and including the host.
    fn head(&self) -> Vec<u8> {
        let (direction, from, to) = match self.status {
            None => ("request", &self.session, &self.board),
            Some(_) => ("answer", &self.board, &self.session),
        };
        let fields: [&[u8]; 11] = [
            SCHEME.as_bytes(),
            self.carriage.as_str().as_bytes(),
            direction.as_bytes(),
            &self.kid.0,
            from,
            to,
            &self.boot.to_be_bytes(),
            &self.seq.to_be_bytes(),
            self.method.as_bytes(),
            self.target.as_bytes(),
            self.host.as_bytes(),
        ];
        prefixed(fields.into_iter())
    }

    fn tail(&self) -> Vec<u8> {
        tail(self.content_type, &self.digest, self.status)
    }

    /// Returns the message's tag under the key of its direction.
    pub fn tag(&self, keys: &SessionKeys) -> Tag {
        self.key(keys).tag(&[&self.bytes()])
    }

    /// Verifies the message's tag in constant time.
    pub fn verify(&self, keys: &SessionKeys, tag: &Tag) -> bool {
        self.key(keys).verify(&[&self.bytes()], tag)
    }

    fn key<'k>(&self, keys: &'k SessionKeys) -> &'k MacKey {
        match self.status {
            None => &keys.request,
            Some(_) => &keys.answer,
        }
    }
}

/// Encodes the fields after the host.
fn tail(content_type: &str, digest: &[u8; 32], status: Option<u16>) -> Vec<u8> {
    let status = status.map(u16::to_be_bytes);
    let fields: [&[u8]; 2] = [content_type.as_bytes(), digest];
    prefixed(fields.into_iter().chain(status.as_ref().map(|it| &it[..])))
}

/// Concatenates the fields, each prefixed with its length.
fn prefixed<'a>(fields: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    let bytes = fields.clone().map(|field| 4 + field.len()).sum();
    let mut out = Vec::with_capacity(bytes);
    for field in fields {
        let length = u32::try_from(field.len()).expect("a head is at most 16 KiB");
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(field);
    }
    out
}

/// The precomputed keys of a client session, one per direction.
#[derive(Clone, Debug)]
pub struct SessionKeys {
    request: MacKey,
    answer: MacKey,
}

impl SessionKeys {
    /// Derives the keys by HKDF-SHA256 from the cluster key: salt = the session id, info = "roundel
    /// rnd1" ‖ the board's id ‖ its boot count (u64, big-endian) ‖ "request" or "answer".
    pub fn derive(key: &ClusterKey, session: &Party, board: &Party, boot: u64) -> Self {
        let boot = boot.to_be_bytes();
        let of = |direction: &[u8]| {
            let info: [&[u8]; 4] = [b"roundel rnd1", board, &boot, direction];
            MacKey::new(&hkdf::derive(key.secret(), session, &info))
        };
        SessionKeys {
            request: of(b"request"),
            answer: of(b"answer"),
        }
    }
}

/// Signs the response to one request. Holds the request fields that the response's tag covers.
#[derive(Debug)]
pub struct ResponseSigner {
    keys: Arc<SessionKeys>,
    /// The response's canonical form up to and including the host.
    head: Vec<u8>,
    seq: u64,
}

impl ResponseSigner {
    /// Prepares to sign the response to a verified request.
    pub fn new(request: &Canonical<'_>, keys: Arc<SessionKeys>) -> Self {
        let answer = Canonical {
            status: Some(0),
            ..*request
        };
        ResponseSigner {
            keys,
            head: answer.head(),
            seq: request.seq,
        }
    }

    /// Signs the response exactly as it will be sent.
    pub fn proof(&self, status: u16, content_type: &str, body: &[u8]) -> Proof {
        let tail = tail(content_type, &body_digest(body), Some(status));
        Proof {
            seq: self.seq,
            mac: self.keys.answer.tag(&[&self.head, &tail]),
        }
    }
}

/// Returns the SHA-256 of a body.
pub fn body_digest(body: &[u8]) -> [u8; 32] {
    Sha256::digest(body).into()
}

/// Returns the SHA-256 of a body with the bytes in `hole` replaced by `0`.
///
/// # Panics
/// If `hole` is not within the body.
pub fn body_digest_without(body: &[u8], hole: &Range<usize>) -> [u8; 32] {
    let mut digest = Sha256::new_with_prefix(&body[..hole.start]);
    for _ in hole.clone() {
        digest.update(b"0");
    }
    digest.chain_update(&body[hole.end..]).finalize().into()
}

/// The sender's credentials do not have the required form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "RND1 credentials must have exactly the form 'RND1 kid=<16 hex>,from=<64 \
     hex>,boot=<n>,seq=<n>,mac=<64 hex>'"
)]
pub struct Malformed;

/// The credentials that authenticate a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The id of the cluster key.
    pub kid: Kid,
    /// The session id.
    pub session: Party,
    /// The boot count of the board when the session was created.
    pub boot: u64,
    /// The request's sequence number within the session, starting at 1.
    pub seq: u64,
    /// The tag over the request's canonical form.
    pub mac: Tag,
}

impl Credentials {
    /// Parses credentials. Only the exact output of [`fmt::Display`] is accepted.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        let mut fields = FieldReader::new(text)?;
        let credentials = Credentials {
            kid: Kid(fields.bytes("kid=")?),
            session: fields.bytes("from=")?,
            boot: fields.number("boot=")?,
            seq: fields.number("seq=")?,
            mac: fields.bytes::<[u8; TAG_BYTES]>("mac=")?,
        };
        fields.end()?;
        Ok(credentials)
    }
}

impl fmt::Display for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (session, mac) = (hex::encode(self.session), hex::encode(self.mac));
        let Credentials { kid, boot, seq, .. } = self;
        write!(
            f,
            "{SCHEME} kid={kid},from={session},boot={boot},seq={seq},mac={mac}"
        )
    }
}

/// The proof that authenticates a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The sequence number of the request.
    pub seq: u64,
    /// The tag over the response's canonical form.
    pub mac: Tag,
}

impl Proof {
    /// Parses a proof. Only the exact output of [`fmt::Display`] is accepted.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        let mut fields = FieldReader::new(text)?;
        let proof = Proof {
            seq: fields.number("seq=")?,
            mac: fields.bytes::<[u8; TAG_BYTES]>("mac=")?,
        };
        fields.end()?;
        Ok(proof)
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME} seq={},mac={}", self.seq, hex::encode(self.mac))
    }
}

/// Reads the fields of credentials in order.
struct FieldReader<'a>(std::str::Split<'a, char>);

impl<'a> FieldReader<'a> {
    fn new(text: &'a str) -> Result<Self, Malformed> {
        let fields = text
            .strip_prefix(SCHEME)
            .and_then(|it| it.strip_prefix(' '));
        Ok(FieldReader(fields.ok_or(Malformed)?.split(',')))
    }

    fn next(&mut self, name: &str) -> Result<&'a str, Malformed> {
        let field = self.0.next().and_then(|field| field.strip_prefix(name));
        field.ok_or(Malformed)
    }

    fn bytes<T: FromHex>(&mut self, name: &str) -> Result<T, Malformed> {
        let text = self.next(name)?;
        // Refuse upper case, so that each value has exactly one encoding.
        if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(Malformed);
        }
        T::from_hex(text).map_err(|_| Malformed)
    }

    fn number(&mut self, name: &str) -> Result<u64, Malformed> {
        let text = self.next(name)?;
        let canonical = text == "0" || !text.starts_with(['0', '+']);
        text.parse().ok().filter(|_| canonical).ok_or(Malformed)
    }

    fn end(mut self) -> Result<(), Malformed> {
        self.0.next().map_or(Ok(()), |_| Err(Malformed))
    }
}

#[cfg(test)]
mod tests;
