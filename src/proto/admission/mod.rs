//! Admission of signed requests: verifies that a client holds the cluster key and that its request
//! is not a replay.
//!
//! The machine owns no clock or random source. After a restart a board has no sessions and a new
//! secret, so recorded requests are useless.
//!
//! A client first fetches a challenge. This needs no state on the board, because a challenge is the
//! time and a MAC over it. A session id begins with a challenge. The first request with a valid tag
//! and an unexpired challenge opens the session, and each sequence number is then accepted once.
//!
//! Every invalid request gets the same [`Refused`] and changes no state, so only holders of the key
//! can fill the session table. When the table is full, the session that has been idle longest is
//! evicted. Sessions with an unexpired challenge are exempt, because their first request could then
//! be replayed. A session also ends when its key is dropped or the board restarts.
//!
//! ```text
//!            challenge           first valid tag            valid tag, new number
//!   (none) ─────────────▶ (none) ────────────────▶ open ◀─────────────╮
//!      ▲                                            │ ╰───────────────╯
//!      ╰───── evicted · key dropped · restart ──────╯
//! ```
//!
//! Source: [`rnd1`](roundel_security::rnd1) defines the scheme; RFC 4303 §3.4.3 the replay window.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::hmac::MacKey;
use roundel_security::key::{Keyring, Kid};
use roundel_security::rnd1::{
    CHALLENGE_BYTES, Canonical, Carriage, Credentials, Party, ResponseSigner, SessionKeys,
};
use roundel_security::window::Window;

#[cfg(test)]
mod tests;

/// The length of the issue time at the start of a challenge.
const ISSUED_BYTES: usize = 8;

/// The signed fields of a request that are not part of its credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestFields<'a> {
    /// The transport that carried the request.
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

/// The request is forged or replayed. The client is not told which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused;

/// The sessions of one board's authenticated clients.
#[derive(Debug)]
pub struct Admission {
    board: Party,
    boot: u64,
    secret: MacKey,
    sessions: BTreeMap<Party, Session>,
}

#[derive(Debug)]
struct Session {
    kid: Kid,
    keys: Arc<SessionKeys>,
    window: Window,
    /// When the session's challenge was issued.
    issued_at: Time,
    /// When the last valid request arrived.
    last_used: Time,
}

impl Admission {
    /// Creates the state without sessions. `secret` must be newly generated at each start.
    pub fn new(board: Party, boot: u64, secret: &[u8; 32]) -> Self {
        Admission {
            board,
            boot,
            secret: MacKey::new(secret),
            sessions: BTreeMap::new(),
        }
    }

    /// Issues a challenge, which any client may fetch. It forms the first half of a session id.
    pub fn challenge(&self, now: Time) -> [u8; CHALLENGE_BYTES] {
        let issued = now.0.to_be_bytes();
        let mut challenge = [0; CHALLENGE_BYTES];
        challenge[..ISSUED_BYTES].copy_from_slice(&issued);
        challenge[ISSUED_BYTES..].copy_from_slice(&self.challenge_tag(&issued));
        challenge
    }

    /// Runs the cheap checks on the credentials. Returns whether the body is worth reading.
    pub fn may_admit(&self, now: Time, keyring: &Keyring, credentials: &Credentials) -> bool {
        keyring.find(&credentials.kid).is_some()
            && credentials.boot == self.boot
            && match self.sessions.get(&credentials.session) {
                Some(session) => session.kid == credentials.kid,
                None => self.verify_challenge(now, &credentials.session).is_some(),
            }
    }

    /// Verifies a request and consumes its sequence number. Returns the state needed to sign the
    /// response.
    ///
    /// `digest` hashes the body. It is called only if the cheap checks pass.
    ///
    /// # Errors
    /// [`Refused`]. No state has changed.
    pub fn admit(
        &mut self,
        now: Time,
        keyring: &Keyring,
        credentials: &Credentials,
        request: &RequestFields<'_>,
        digest: impl FnOnce() -> [u8; 32],
    ) -> Result<ResponseSigner, Refused> {
        let key = keyring.find(&credentials.kid).ok_or(Refused)?;
        if credentials.boot != self.boot {
            return Err(Refused);
        }
        let (keys, challenged) = match self.sessions.get(&credentials.session) {
            Some(session) if session.kid == credentials.kid => (session.keys.clone(), None),
            Some(_) => return Err(Refused),
            None => {
                let issued = self
                    .verify_challenge(now, &credentials.session)
                    .ok_or(Refused)?;
                let keys = SessionKeys::derive(key, &credentials.session, &self.board, self.boot);
                (Arc::new(keys), Some(issued))
            }
        };
        let canonical = Canonical {
            carriage: request.carriage,
            kid: credentials.kid,
            session: credentials.session,
            board: self.board,
            boot: self.boot,
            seq: credentials.seq,
            method: request.method,
            target: request.target,
            host: request.host,
            content_type: request.content_type,
            digest: digest(),
            status: None,
        };
        if !canonical.verify(&keys, &credentials.mac) {
            return Err(Refused);
        }
        match challenged {
            None => {
                let session = self.sessions.get_mut(&credentials.session).ok_or(Refused)?;
                if !session.window.take(credentials.seq) {
                    return Err(Refused);
                }
                session.last_used = now;
            }
            Some(challenged) => {
                let mut window = Window::default();
                if !window.take(credentials.seq) || !self.make_room(now) {
                    return Err(Refused);
                }
                let session = Session {
                    kid: credentials.kid,
                    keys: keys.clone(),
                    window,
                    issued_at: challenged,
                    last_used: now,
                };
                self.sessions.insert(credentials.session, session);
            }
        }
        Ok(ResponseSigner::new(&canonical, keys))
    }

    /// Returns the issue time of the challenge in a session id, if it is authentic and unexpired.
    fn verify_challenge(&self, now: Time, session: &Party) -> Option<Time> {
        let (issued, rest) = session.split_first_chunk::<ISSUED_BYTES>()?;
        let time = Time(u64::from_be_bytes(*issued));
        let genuine = rest.starts_with(&self.challenge_tag(issued));
        (genuine && time <= now && now.since(time) <= limit::CHALLENGE_TIME_MAX).then_some(time)
    }

    fn challenge_tag(&self, issued: &[u8; ISSUED_BYTES]) -> [u8; CHALLENGE_BYTES - ISSUED_BYTES] {
        let tag = self.secret.tag(&[issued]);
        let mut truncated = [0; CHALLENGE_BYTES - ISSUED_BYTES];
        truncated.copy_from_slice(&tag[..CHALLENGE_BYTES - ISSUED_BYTES]);
        truncated
    }

    /// Ensures room for one more session, evicting one if necessary. Returns whether there is room.
    fn make_room(&mut self, now: Time) -> bool {
        if self.sessions.len() < limit::CLIENT_SESSIONS_MAX {
            return true;
        }
        let idle = self
            .sessions
            .iter()
            .filter(|(_, session)| now.since(session.issued_at) > limit::CHALLENGE_TIME_MAX)
            .min_by_key(|(_, session)| session.last_used)
            .map(|(name, _)| *name);
        idle.is_some_and(|name| self.sessions.remove(&name).is_some())
    }

    /// Returns the number of open sessions, for tests and statistics.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }
}
