//! Why a call of a board has no result, and what a person does about it.
//!
//! Each [`RpcError`] becomes a [`Failure`] here, with a next step and an exit code.

use std::io;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::credential::ChallengeError;
use crate::failure::{Failure, Kind};
use roundel_base::id::Id;
use roundel_runtime::tls::ConnectError;

/// JSON-RPC's code of a method nobody has.
const CODE_METHOD_NOT_FOUND: i64 = -32_601;
/// JSON-RPC's code of parameters that make no sense.
const CODE_INVALID_PARAMS: i64 = -32_602;
/// The request is no call.
const CODE_INVALID_REQUEST: i64 = -32_600;
/// It names no board it could be for.
const CODE_BAD_DESTINATION: i64 = -32_000;
/// The board is not the one asked for.
const CODE_MOVED: i64 = -32_001;
/// Not allowed.
const CODE_UNAUTHORIZED: i64 = -32_002;
/// Too few copies answered.
const CODE_UNAVAILABLE: i64 = -32_003;
/// No such key.
const CODE_NOT_FOUND: i64 = -32_004;
/// A condition on a strong key is not met.
const CODE_UNMET: i64 = -32_010;
const CODE_SCRIPT_CODE: i64 = -32_022;
const CODE_SCRIPT_FAILED: i64 = -32_023;
/// A value does not fit.
const CODE_TOO_LARGE: i64 = -32_005;

/// The error member of an answer.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    /// JSON-RPC's, or one of -32000 to -32099.
    pub code: i64,
    /// The code in words.
    pub message: String,
    /// What the board adds.
    #[serde(default)]
    pub data: Value,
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

/// Why a call has no result.
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    /// Nobody listens there; nothing was sent.
    #[error("no board answers at {address}: {source}")]
    Connect {
        /// The board's address.
        address: SocketAddr,
        /// What the system says.
        source: io::Error,
    },
    /// Another board than the pinned one answers, or none was pinned; nothing was sent.
    #[error("the board at {address} has the id {found}, {}", if *.pinned {
        "which is not the one that --tls names"
    } else {
        "and --tls names none"
    })]
    OtherBoard {
        /// The board's address.
        address: SocketAddr,
        /// Its id.
        found: Id,
        /// An id was pinned.
        pinned: bool,
    },
    /// No TLS 1.3 is spoken there; nothing was sent.
    #[error("{address} does not speak TLS 1.3: {source}")]
    NoTls {
        /// The board's address.
        address: SocketAddr,
        /// What went wrong.
        source: ConnectError,
    },
    /// The board cannot be asked with the key; nothing but a challenge was sent.
    #[error("the board at {address} cannot be asked with a key: {source}")]
    Challenge {
        /// The board's address.
        address: SocketAddr,
        /// The reason.
        source: ChallengeError,
    },
    /// Something answers without the cluster's key; whether the call was done is unknown.
    #[error("the answer of {address} is not proved with the cluster's key")]
    Unproved {
        /// The board's address.
        address: SocketAddr,
    },
    /// The board took the request and has not answered; whether it was done is unknown.
    #[error("{address} has not answered within {seconds} s")]
    Silent {
        /// The board's address.
        address: SocketAddr,
        /// How long we waited.
        seconds: u64,
    },
    /// The connection broke between request and answer; whether it was done is unknown.
    #[error("the connection to {address} broke: {source}")]
    Broken {
        /// The board's address.
        address: SocketAddr,
        /// What hyper says.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The answer is not JSON-RPC.
    #[error("what answers at {address} is not a board (HTTP {status}: {excerpt:?})")]
    Foreign {
        /// The board's address.
        address: SocketAddr,
        /// The HTTP status.
        status: u16,
        /// The start of what it sent.
        excerpt: String,
    },
    /// The board refused or failed.
    #[error("{0}")]
    Answer(Answer),
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        let what = error.to_string();
        match error {
            RpcError::Connect { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "start one there with `roundel run`, or name another board: --node HOST:PORT",
            ),
            RpcError::OtherBoard { found, .. } => Failure::new(
                Kind::Unauthorised,
                what,
                format!(
                    "nothing was sent to it. `roundel status` on that board shows its id; if it \
                     is this one: --tls {found}, or ROUNDEL_TLS={found}"
                ),
            ),
            RpcError::NoTls { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "nothing was sent; another program may have that port, or the board be older: \
                 update it, or leave --tls out",
            ),
            RpcError::Challenge { .. } => Failure::new(
                Kind::Unauthorised,
                what,
                "leave --key (ROUNDEL_KEY_FILE) out, or name another board: --node HOST:PORT",
            ),
            RpcError::Unproved { .. } => Failure::new(
                Kind::Unauthorised,
                what,
                "do not believe it: something between here and the board answers in its place; \
                 ask on the board itself",
            ),
            RpcError::Silent { .. } | RpcError::Broken { .. } => Failure::new(
                Kind::Unavailable,
                what,
                "a write may or may not have been done; a plain put or remove can be done again",
            ),
            RpcError::Foreign { .. } => Failure::new(
                Kind::Failed,
                what,
                "another program may have that port; name a board with --node HOST:PORT \
                 (`roundel search` lists them)",
            ),
            RpcError::Answer(answer) => {
                let (kind, next) = next_of(answer.code, &answer.data);
                Failure::new(kind, what, next).with_answer(json!({
                    "code": answer.code, "message": answer.message, "data": answer.data,
                }))
            }
        }
    }
}

/// What a person does about an error a board answered with.
fn next_of(code: i64, data: &Value) -> (Kind, String) {
    let (kind, next) = match code {
        CODE_SCRIPT_CODE => (
            Kind::Failed,
            "mend the code there; what was defined before stays as it is",
        ),
        CODE_SCRIPT_FAILED => (
            Kind::Failed,
            "`roundel script log` shows what it printed; what it had changed before stands",
        ),
        CODE_UNMET if data["key"].is_null() => (
            Kind::Unmet,
            "ask again once the condition holds, or leave it out",
        ),
        CODE_UNMET => (
            Kind::Unmet,
            "read what stands there with `roundel get --json`, and try again with its version",
        ),
        CODE_NOT_FOUND => (Kind::NotFound, "`roundel scan` lists the keys"),
        CODE_UNAVAILABLE => {
            let next = match data["outcome"].as_str() {
                Some("unknown") => {
                    "the write may or may not have been done: look with `roundel get`; a plain \
                     put or remove can be done again"
                }
                _ if data["absent"].as_array().is_some_and(|ids| !ids.is_empty()) => {
                    "`roundel nodes` shows who is absent: bring it back and try again, or strike \
                     it off with `roundel nodes --forget`; reads and ordinary keys can ask for \
                     less with --consistency one"
                }
                _ => "`roundel status` says how the board is and what to do",
            };
            (Kind::Unavailable, next)
        }
        CODE_UNAUTHORIZED => (
            Kind::Unauthorised,
            "use --key FILE with the cluster's key, --token with one of `roundel key token`, or \
             ask on the board itself",
        ),
        CODE_METHOD_NOT_FOUND => (
            Kind::Failed,
            "check the spelling (docs/json-rpc.md); the board may be older than this program",
        ),
        CODE_INVALID_PARAMS | CODE_INVALID_REQUEST | CODE_BAD_DESTINATION => (
            Kind::Failed,
            "correct it and try again; docs/json-rpc.md shows every method with an example",
        ),
        CODE_MOVED => (
            Kind::Failed,
            "let the board pass the call on with --forward, or ask that board with --node",
        ),
        CODE_TOO_LARGE => (
            Kind::Failed,
            "stay within that limit; docs/guarantees.md lists them",
        ),
        _ => (
            Kind::Failed,
            "`roundel status` says how the board is; its log has the details",
        ),
    };
    (kind, next.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(code: i64, data: Value) -> Failure {
        Failure::from(RpcError::Answer(Answer {
            code,
            message: "Said".to_owned(),
            data,
        }))
    }

    #[test]
    fn codes_of_boards_become_exit_codes() {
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
            let failure = answered(code, Value::Null);
            assert_eq!(failure.exit_code(), exit, "{code}");
            assert!(!next_of(code, &Value::Null).1.is_empty());
        }
    }

    #[test]
    fn absent_boards_are_blamed_only_when_there_are_some() {
        let of = |absent: Value| next_of(-32_003, &json!({"absent": absent})).1;
        assert!(of(json!(["aa"])).contains("who is absent"));
        assert!(!of(json!([])).contains("absent"));
    }

    #[test]
    fn a_write_of_unknown_outcome_is_not_called_undone() {
        let data = json!({"reason": "copies are silent", "outcome": "unknown"});
        assert!(next_of(-32_003, &data).1.contains("may or may not"));
        assert!(answered(-32_003, data).what().contains("copies are silent"));
    }
}
