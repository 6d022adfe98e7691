//! The client side of a session, which signs requests and verifies responses.

use super::{
    CHALLENGE_BYTES, Canonical, Carriage, Credentials, PARTY_BYTES, Party, Proof, SessionKeys,
    body_digest,
};
use crate::hmac::TAG_BYTES;
use crate::key::{ClusterKey, Kid};

/// A session with one board, valid until that board restarts.
#[derive(Debug)]
pub struct ClientSession {
    kid: Kid,
    board: Party,
    boot: u64,
    session: Party,
    keys: SessionKeys,
    seq: u64,
}

/// The signed fields of a request, which are also needed to verify its response.
#[derive(Clone, Copy, Debug)]
pub struct Sent<'a> {
    /// The transport of the request.
    pub carriage: Carriage,
    /// The HTTP method.
    pub method: &'a str,
    /// The path and query.
    pub target: &'a str,
    /// The Host header.
    pub host: &'a str,
    /// The Content-Type header; empty if absent.
    pub content_type: &'a str,
}

/// A response as received.
#[derive(Clone, Copy, Debug)]
pub struct Received<'a> {
    /// The HTTP status code.
    pub status: u16,
    /// The Content-Type header; empty if absent.
    pub content_type: &'a str,
    /// The body.
    pub body: &'a [u8],
    /// The Authentication-Info header.
    pub proof: &'a str,
}

impl ClientSession {
    /// Creates a session from the board's challenge and 16 random bytes. The board learns of it
    /// with the first request.
    pub fn new(
        key: &ClusterKey,
        board: Party,
        boot: u64,
        challenge: [u8; CHALLENGE_BYTES],
        own: [u8; PARTY_BYTES - CHALLENGE_BYTES],
    ) -> Self {
        let mut session = [0; PARTY_BYTES];
        session[..CHALLENGE_BYTES].copy_from_slice(&challenge);
        session[CHALLENGE_BYTES..].copy_from_slice(&own);
        ClientSession {
            kid: key.kid(),
            board,
            boot,
            session,
            keys: SessionKeys::derive(key, &session, &board, boot),
            seq: 0,
        }
    }

    /// Returns the length of the next request's credentials, which is the space to reserve in the
    /// `digest` member.
    pub fn text_bytes(&self) -> usize {
        let blank = Credentials {
            kid: self.kid,
            session: self.session,
            boot: self.boot,
            seq: self.seq + 1,
            mac: [0; TAG_BYTES],
        };
        blank.to_string().len()
    }

    /// Signs the next request and returns its credentials.
    pub fn sign(&mut self, sent: &Sent<'_>, body: &[u8]) -> Credentials {
        self.seq += 1;
        let canonical = self.canonical(sent, self.seq, sent.content_type, body, None);
        Credentials {
            kid: self.kid,
            session: self.session,
            boot: self.boot,
            seq: self.seq,
            mac: canonical.tag(&self.keys),
        }
    }

    /// Returns whether this is the board's authentic response to the request with number `seq`.
    pub fn check(&self, sent: &Sent<'_>, seq: u64, response: &Received<'_>) -> bool {
        let Ok(proof) = Proof::parse(response.proof) else {
            return false;
        };
        let status = Some(response.status);
        let canonical = self.canonical(sent, seq, response.content_type, response.body, status);
        proof.seq == seq && canonical.verify(&self.keys, &proof.mac)
    }

    fn canonical<'a>(
        &self,
        sent: &Sent<'a>,
        seq: u64,
        content_type: &'a str,
        body: &[u8],
        status: Option<u16>,
    ) -> Canonical<'a> {
        Canonical {
            carriage: sent.carriage,
            kid: self.kid,
            session: self.session,
            board: self.board,
            boot: self.boot,
            seq,
            method: sent.method,
            target: sent.target,
            host: sent.host,
            content_type,
            digest: body_digest(body),
            status,
        }
    }
}
