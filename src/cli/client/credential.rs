//! Client credentials: the cluster key (`--key`), a token (`--token`), or none.
//!
//! With the cluster key, the first call starts a session that signs every request and verifies
//! every response (RND1, `security::rnd1`). A token is sent as it is, and therefore only to a
//! process on this machine or over TLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use hex::FromHex;
use hyper::header::HeaderValue;
use serde::Deserialize;

use super::args::ClientArgs;
use crate::failure::Failure;
use roundel_base::id::Id;
use roundel_node::key_file::read_key;
use roundel_runtime::client::Tls;
use roundel_security::key::ClusterKey;
use roundel_security::rnd1::client::{ClientSession, Received, Sent};
use roundel_security::rnd1::{CHALLENGE_BYTES, Carriage};

/// The credential that a client authenticates with.
#[derive(Clone, Debug, Default)]
pub enum Credential {
    /// The client is unauthenticated.
    #[default]
    None,
    /// The cluster key.
    Key(Arc<ClusterKey>),
    /// A bearer token, as the value of an `Authorization` header.
    Token(HeaderValue),
}

/// A board's RND1 challenge, from which a session is started.
#[derive(Debug, Deserialize)]
pub struct Challenge {
    to: Id,
    boot: u64,
    /// The id of the board's cluster key; `None` if it has no key.
    kid: Option<String>,
    nonce: String,
    /// The ring is private, and this challenge came in clear text.
    #[serde(default)]
    needs_tls: bool,
}

/// Returns the id that the board claims, if its challenge requires TLS.
pub(super) fn board_that_needs_tls(challenge: &[u8]) -> Option<Id> {
    let challenge: Challenge = serde_json::from_slice(challenge).ok()?;
    challenge.needs_tls.then_some(challenge.to)
}

/// The reason why a session cannot be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChallengeError {
    /// The response is not a valid challenge.
    #[error("it did not send a valid authentication challenge")]
    Form,
    /// The board has no cluster key.
    #[error("it has no cluster key")]
    Keyless,
    /// The system's random source failed.
    #[error("the system's random source failed")]
    NoEntropy,
}

impl Credential {
    /// Loads the credential that the arguments name.
    ///
    /// # Errors
    /// A usage error if both a key and a token are given, or if either is invalid.
    pub fn of(args: &ClientArgs) -> Result<Self, Failure> {
        match (
            &args.key_file,
            args.token.as_deref().filter(|it| !it.is_empty()),
        ) {
            (Some(_), Some(_)) => Err(Failure::usage(
                "--key and --token cannot be used together",
                "use only one; ROUNDEL_KEY_FILE and ROUNDEL_TOKEN also set them",
            )),
            (Some(path), None) => Ok(Credential::Key(Arc::new(key(path)?))),
            (None, Some(token)) => {
                let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
                    Failure::usage("the token contains invalid characters", TOKEN_REMEDY)
                })?;
                value.set_sensitive(true);
                Ok(Credential::Token(value))
            }
            (None, None) => Ok(Credential::None),
        }
    }

    /// Checks that the credential may be sent to `address`. A token never leaves this machine in
    /// clear text.
    ///
    /// # Errors
    /// A usage error if others could read the token on the network.
    pub fn admit(&self, address: SocketAddr, tls: Tls) -> Result<(), Failure> {
        let in_the_clear = tls == Tls::Off && !address.ip().to_canonical().is_loopback();
        match self {
            Credential::Token(_) if in_the_clear => Err(Failure::usage(
                format!("refusing to send a token unencrypted to another machine ({address})"),
                "add --tls ID (`roundel nodes --json` shows the ids), or use --key FILE, which \
                 sends no secret",
            )),
            _ => Ok(()),
        }
    }
}

const TOKEN_REMEDY: &str = "copy the complete token, or create a new one with `roundel key token`";

/// Reads a cluster key file.
///
/// # Errors
/// A usage error if the file cannot be read or holds no key.
pub fn key(path: &Path) -> Result<ClusterKey, Failure> {
    read_key(path).map_err(|error| {
        Failure::usage(
            error.to_string(),
            "give the file with the cluster key; on a board, `roundel key export FILE` writes it",
        )
    })
}

/// A client's RND1 session with one board.
#[derive(Debug)]
pub struct Session(ClientSession);

impl Session {
    /// Starts a session from the body of a board's challenge.
    ///
    /// # Errors
    /// See [`ChallengeError`].
    pub fn begin(key: &ClusterKey, challenge: &[u8]) -> Result<Self, ChallengeError> {
        let challenge: Challenge =
            serde_json::from_slice(challenge).map_err(|_| ChallengeError::Form)?;
        let nonce = <[u8; CHALLENGE_BYTES]>::from_hex(&challenge.nonce).ok();
        let nonce = nonce.ok_or(ChallengeError::Form)?;
        challenge.kid.ok_or(ChallengeError::Keyless)?;
        let mut client_nonce = [0; 16];
        getrandom::fill(&mut client_nonce).map_err(|_| ChallengeError::NoEntropy)?;
        let board = *challenge.to.as_bytes();
        Ok(Session(ClientSession::new(
            key,
            board,
            challenge.boot,
            nonce,
            client_nonce,
        )))
    }

    /// Signs the next request. Returns its `Authorization` header and its sequence number.
    pub fn sign(&mut self, target: &str, host: &str, body: &[u8]) -> (String, u64) {
        let credentials = self.0.sign(&signed_fields(target, host), body);
        (credentials.to_string(), credentials.seq)
    }

    /// Returns whether the board signed this response for request number `seq`.
    pub fn check(&self, target: &str, host: &str, seq: u64, response: &Received<'_>) -> bool {
        self.0.check(&signed_fields(target, host), seq, response)
    }
}

fn signed_fields<'a>(target: &'a str, host: &'a str) -> Sent<'a> {
    Sent {
        carriage: Carriage::Http,
        method: "POST",
        target,
        host,
        content_type: "application/json",
    }
}
