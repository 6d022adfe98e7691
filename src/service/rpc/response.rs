//! The text and HTTP status of a JSON-RPC response, in either dialect.

use serde_json::value::RawValue;

use roundel_wire::jsonrpc::{Json, Response, Stamps};

use crate::Failure;
use crate::method::Outcome;

/// The JSON-RPC dialect of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Every response has a `ts`, and an error sets the HTTP status.
    Extended,
    /// No member that was not requested, and status 200 for every call that gets a response.
    Strict,
}

impl Dialect {
    /// Returns the Lamport time to include in a response, given whether the request carried one.
    pub(super) fn ts(self, ts: u64, is_requested: bool) -> Option<u64> {
        (self == Dialect::Extended || is_requested).then_some(ts)
    }

    pub(super) fn status(self, failure: &Failure) -> u16 {
        match self {
            Dialect::Extended => failure.status(),
            Dialect::Strict => 200,
        }
    }
}

/// The response to a document.
#[derive(Clone, Debug)]
pub(crate) struct RpcResponse {
    /// The HTTP status.
    pub(crate) status: u16,
    /// The response text; `None` if the document held only notifications.
    pub(crate) text: Option<String>,
    /// The redirect target, if the request belongs to another board.
    pub(crate) location: Option<String>,
}

impl RpcResponse {
    /// Creates a response with a null id that fails the whole document.
    pub(crate) fn from_failure(failure: &Failure, ts: u64, dialect: Dialect) -> Self {
        RpcResponse {
            status: dialect.status(failure),
            text: Some(emit(Json::NULL, dialect.ts(ts, false), None, Err(failure))),
            location: None,
        }
    }
}

/// The result of one request.
pub(super) struct Completed<'a> {
    pub(super) id: Option<Json<'a>>,
    pub(super) ts: u64,
    /// Whether the request carried a `ts`.
    pub(super) has_ts: bool,
    pub(super) vts: Option<Stamps>,
    pub(super) outcome: Outcome,
}

impl Completed<'_> {
    /// Returns the response text; `None` for a notification.
    pub(super) fn text(&self, dialect: Dialect) -> Option<String> {
        let ts = dialect.ts(self.ts, self.has_ts);
        let vts = self.vts.clone().filter(|_| ts.is_some());
        Some(emit(self.id?, ts, vts, self.outcome.as_ref().map(|r| &**r)))
    }
}

pub(super) fn emit(
    id: Json<'_>,
    ts: Option<u64>,
    vts: Option<Stamps>,
    outcome: Result<&RawValue, &Failure>,
) -> String {
    let outcome = match outcome {
        Ok(result) => Ok(Json::from_raw(result)),
        Err(failure) => Err(failure.error_object()),
    };
    Response {
        id,
        ts,
        vts,
        outcome,
    }
    .emit()
}
