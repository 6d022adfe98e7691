//! Errors of JSON-RPC calls, and the remedy to suggest for each.
//!
//! Each [`RpcError`] becomes a [`Failure`] here, with a next step and an exit code.

use std::io;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::credential::ChallengeError;
use crate::client::zone;
use crate::failure::{Failure, Kind};
use roundel_base::id::Id;
use roundel_runtime::discovery::scope;
use roundel_runtime::tls::ConnectError;

/// JSON-RPC: the method does not exist.
const CODE_METHOD_NOT_FOUND: i64 = -32_601;
/// JSON-RPC: the parameters are invalid.
const CODE_INVALID_PARAMS: i64 = -32_602;
/// JSON-RPC: the request is not a valid call.
const CODE_INVALID_REQUEST: i64 = -32_600;
/// The destination does not name any board.
const CODE_BAD_DESTINATION: i64 = -32_000;
/// The call is meant for another board.
const CODE_MOVED: i64 = -32_001;
/// The caller is not authorised.
const CODE_UNAUTHORIZED: i64 = -32_002;
/// Too few replicas replied.
const CODE_UNAVAILABLE: i64 = -32_003;
/// The key does not exist.
const CODE_NOT_FOUND: i64 = -32_004;
/// A condition on a strong key is not met.
const CODE_UNMET: i64 = -32_010;
const CODE_SCRIPT_CODE: i64 = -32_022;
const CODE_SCRIPT_FAILED: i64 = -32_023;
/// A value exceeds a size limit.
const CODE_TOO_LARGE: i64 = -32_005;

/// The commands that the next step of a refusal names if it is meant for the command line.
const REMEDIES: [&str; 2] = ["`roundel key confirm`", "`roundel login`"];
const WRONG_KEY: &str = "the board did not accept the cluster key";
const NEW_KEY: &str = "check that the file has this ring's current key; `roundel key export` on a \
                       board saves it, and so does the Access view of the web page";

/// The `error` object of a JSON-RPC response.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    /// A standard JSON-RPC code, or one from -32000 to -32099.
    pub code: i64,
    /// A short description of the code.
    pub message: String,
    /// Further details from the board.
    #[serde(default)]
    pub data: Value,
}

impl Answer {
    /// Returns whether a size limit was exceeded.
    pub(crate) fn is_too_large(&self) -> bool {
        self.code == CODE_TOO_LARGE
    }
}

impl std::fmt::Display for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let detail = self.data.as_str().or(self.data["reason"].as_str());
        match detail {
            Some(detail) => write!(f, "{} ({})", detail.trim_end_matches('.'), self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// The error of a JSON-RPC call.
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    /// The connection failed. Nothing was sent.
    #[error("cannot connect to a board at {address}: {source}")]
    Connect {
        /// The board's address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// The board's id is not the pinned one, or none was pinned. Nothing was sent.
    #[error("the board at {address} has the id {found}, {}", if *.pinned {
        "which does not match the id given with --tls or stored by your login"
    } else {
        "but no id was given with --tls"
    })]
    OtherBoard {
        /// The board's address.
        address: SocketAddr,
        /// The id that the board presented.
        found: Id,
        /// Whether an id was pinned.
        pinned: bool,
    },
    /// The server does not support TLS 1.3. Nothing was sent.
    #[error("the TLS 1.3 handshake with {address} failed: {source}")]
    NoTls {
        /// The board's address.
        address: SocketAddr,
        /// The handshake error.
        source: ConnectError,
    },
    /// No session could be started with the cluster key. Only a challenge was requested.
    #[error("cannot authenticate to the board at {address}: {source}")]
    Challenge {
        /// The board's address.
        address: SocketAddr,
        /// The reason.
        source: ChallengeError,
    },
    /// The response is not signed with the cluster key. The call may or may not have been executed.
    #[error("the reply from {address} is not signed with the cluster key")]
    Unproved {
        /// The board's address.
        address: SocketAddr,
    },
    /// Timeout: the request was sent and no response arrived. The call may or may not have been
    /// executed.
    #[error("{address} did not reply within {seconds} s")]
    Silent {
        /// The board's address.
        address: SocketAddr,
        /// The timeout that elapsed.
        seconds: u64,
    },
    /// The connection broke between request and response. The call may or may not have been
    /// executed.
    #[error("the connection to {address} was lost: {source}")]
    Broken {
        /// The board's address.
        address: SocketAddr,
        /// The error from hyper.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The response is not the expected JSON-RPC.
    #[error("the server at {address} is not a board (HTTP {status}: {excerpt:?})")]
    Foreign {
        /// The board's address.
        address: SocketAddr,
        /// The HTTP status.
        status: u16,
        /// The start of the response body.
        excerpt: String,
    },
    /// The board replied with a JSON-RPC error.
    #[error("{0}")]
    Answer(Answer),
}

/// Describes a response that is not JSON-RPC. An erased board answers like that too.
fn unexpected_server(what: String, status: u16, excerpt: &str) -> Failure {
    match status == 410 && excerpt.contains("erased") {
        true => Failure::new(
            Kind::Unavailable,
            "this board is erased, or is being erased",
            "when that is done, restart it to use it as a new board, or choose another with \
             --node HOST:PORT",
        ),
        false => Failure::new(
            Kind::Failed,
            what,
            "another program may be using that port; find boards with `roundel search` and \
             choose one with --node HOST:PORT",
        ),
    }
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        let what = error.to_string();
        match error {
            RpcError::Connect { address, .. } if scope::is_missing(address) => {
                zone::missing(address)
            }
            RpcError::Connect { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "check that the board is on, start it with `roundel run`, or choose another with \
                 --node HOST:PORT",
            ),
            RpcError::OtherBoard { found, .. } => Failure::new(
                Kind::Unauthorised,
                what,
                format!(
                    "no request was sent. Check the id with `roundel status` on that board. If \
                     it matches, run `roundel login`, or use --tls {found} or set \
                     ROUNDEL_TLS={found}"
                ),
            ),
            RpcError::NoTls { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "no request was sent. Check the port, or omit --tls",
            ),
            RpcError::Challenge { .. } => Failure::new(
                Kind::Unauthorised,
                what,
                "omit --key and unset ROUNDEL_KEY_FILE, or choose another board with --node \
                 HOST:PORT",
            ),
            RpcError::Unproved { .. } => Failure::new(
                Kind::Unauthorised,
                what,
                "another device may be impersonating the board; run the command on the board \
                 itself",
            ),
            RpcError::Silent { .. } | RpcError::Broken { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "a write may or may not have been applied; it is safe to repeat a put or remove \
                 that has no condition",
            ),
            RpcError::Foreign {
                excerpt, status, ..
            } => unexpected_server(what, status, &excerpt),
            RpcError::Answer(answer) => {
                let (kind, next) = remedy_for(answer.code, &answer.data);
                let reason = answer.data["reason"].as_str().unwrap_or_default();
                let failure = match reason.rsplit_once("; ") {
                    _ if reason.contains("/rnd1") => Failure::new(kind, WRONG_KEY, NEW_KEY),
                    // The board's own next step is more specific than the one for the code.
                    Some((cause, next))
                        if is_generic(answer.code)
                            || REMEDIES.iter().any(|it| next.contains(it)) =>
                    {
                        Failure::new(kind, format!("{cause} ({})", answer.message), next)
                    }
                    _ => Failure::new(kind, what, next),
                };
                failure.with_answer(json!({
                    "code": answer.code, "message": answer.message, "data": answer.data,
                }))
            }
        }
    }
}

/// Returns whether the next step for this code only points to the manual or repeats the board's.
fn is_generic(code: i64) -> bool {
    matches!(code, CODE_NOT_FOUND | CODE_INVALID_PARAMS)
}

/// Returns the failure kind and the next step for a board's error code.
fn remedy_for(code: i64, data: &Value) -> (Kind, String) {
    let (kind, next) = match code {
        CODE_SCRIPT_CODE => (
            Kind::Failed,
            "fix the error in the code; the existing definitions are unchanged",
        ),
        CODE_SCRIPT_FAILED => (
            Kind::Failed,
            "see the script's output with `roundel script log`; changes that it made before the \
             error remain",
        ),
        CODE_UNMET if data["key"].is_null() => (
            Kind::Unmet,
            "try again when the condition is true, or omit the condition",
        ),
        CODE_UNMET => (
            Kind::Unmet,
            "get the current version with `roundel get --json KEY`, and try again with it",
        ),
        CODE_NOT_FOUND => (Kind::NotFound, "list the keys with `roundel scan`"),
        CODE_UNAVAILABLE => {
            let next = match data["outcome"].as_str() {
                Some("unknown") => {
                    "the write may or may not have been applied: check with `roundel get`. It is \
                     safe to repeat a put or remove that has no condition"
                }
                _ if data["absent"].as_array().is_some_and(|ids| !ids.is_empty()) => {
                    "find the offline board with `roundel nodes`, then bring it back or remove \
                     it with `roundel nodes --forget`. For reads and ordinary keys, \
                     --consistency one needs only one replica"
                }
                _ => "run `roundel status` to see the problem and how to fix it",
            };
            (Kind::Unavailable, next)
        }
        CODE_UNAUTHORIZED => (
            Kind::Unauthorised,
            "authenticate with --key FILE (the cluster key) or --token TOKEN (from `roundel key \
             token`); on a board, use `sudo`, or run `sudo roundel login` once",
        ),
        CODE_METHOD_NOT_FOUND => (
            Kind::Failed,
            "check the method name in docs/reference/methods.md; the board may run an older \
             release",
        ),
        CODE_INVALID_PARAMS | CODE_INVALID_REQUEST | CODE_BAD_DESTINATION => (
            Kind::Failed,
            "correct the request; docs/reference/methods.md shows a call of every method",
        ),
        CODE_MOVED => (
            Kind::Failed,
            "add --forward to have the call forwarded, or connect to that board with --node",
        ),
        CODE_TOO_LARGE => (
            Kind::Failed,
            "reduce the size; docs/reference/guarantees.md lists the limits",
        ),
        _ => (
            Kind::Failed,
            "run `roundel status`, and see the board's log for details",
        ),
    };
    (kind, next.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_for(code: i64, data: Value) -> Failure {
        Failure::from(RpcError::Answer(Answer {
            code,
            message: "Said".to_owned(),
            data,
        }))
    }

    #[test]
    fn error_codes_map_to_exit_codes() {
        for (code, exit) in [
            (-32_004, 3),
            (-32_010, 6),
            (-32_003, 4),
            (-32_002, 5),
            (-32_601, 1),
            (-32_602, 1),
            (-32_005, 1),
            (-1, 1),
        ] {
            let failure = failure_for(code, Value::Null);
            assert_eq!(failure.exit_code(), exit, "{code}");
            assert!(!remedy_for(code, &Value::Null).1.is_empty());
        }
    }

    #[test]
    fn offline_boards_are_mentioned_only_if_there_are_some() {
        let of = |absent: Value| remedy_for(-32_003, &json!({"absent": absent})).1;
        assert!(of(json!(["aa"])).contains("the offline board"));
        assert!(!of(json!([])).contains("offline"));
    }

    #[test]
    fn unknown_write_outcome_is_reported_as_unknown() {
        let data = json!({"reason": "copies are silent", "outcome": "unknown"});
        assert!(remedy_for(-32_003, &data).1.contains("may or may not"));
        assert!(
            failure_for(-32_003, data)
                .what()
                .contains("copies are silent")
        );
    }
}
