//! The interface through which methods use the ring's message log. `runtime/relay` implements it.

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use roundel_base::id::Id;
use roundel_base::time::WallTime;
use roundel_proto::relay::Message;
use roundel_wire::jsonrpc::Code;

use super::Failure;

/// The method with which boards relay messages to each other.
pub(super) const PASS: &str = "pass_message";

/// A request to the message log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogRequest {
    /// Logs a message on every board.
    Log(String),
    /// Handles a message that another board relayed.
    Pass(Message),
    /// Logs a message on this board only.
    Note(String),
    /// Reads at most the given number of messages after a sequence number, or the latest messages
    /// if no sequence number is given.
    Read(Option<u64>, usize),
    /// As `Read`, for entries of one kind.
    ReadKind(EntryKind, Option<u64>, usize),
    /// Records an administrative call on this board. The log queues the line at once unless its
    /// queue is full, so the reply need not be awaited.
    Audit(Audit),
}

/// The kind of a log entry. It identifies audit lines, so it is never taken from a client's text or
/// from another board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum EntryKind {
    /// Text from a client, a script, a ZRE peer or another board.
    Message,
    /// This board's record of an administrative call that was permitted.
    Audit,
    /// This board's record of an administrative call that its caller may not make.
    Refusal,
}

/// The record of an administrative call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// [`EntryKind::Audit`] or [`EntryKind::Refusal`].
    pub kind: EntryKind,
    /// The caller's address, if it is known.
    pub source: Option<IpAddr>,
    /// The log line. No part of it is chosen by the caller.
    pub text: String,
}

/// A logged message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sequence number, counted on this board since it started.
    pub number: u64,
    /// The time of logging; `None` if the clock was not set.
    pub time: Option<WallTime>,
    /// The board on which the message originated.
    pub board: Id,
    /// A client's message, or a record of this board.
    pub kind: EntryKind,
    /// The text of the message.
    pub text: String,
}

/// An entry as `get_messages` shows it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EntryRow {
    pub number: u64,
    pub time: Option<String>,
    #[schemars(with = "String")]
    pub board: Id,
    pub kind: EntryKind,
    pub text: String,
}

impl From<&Entry> for EntryRow {
    fn from(entry: &Entry) -> Self {
        EntryRow {
            number: entry.number,
            time: entry.time.map(|time| time.to_string()),
            board: entry.board,
            kind: entry.kind,
            text: entry.text.clone(),
        }
    }
}

/// Resolves to the requested entries, which are empty for a request that does not read.
pub type LogFuture = Pin<Box<dyn Future<Output = Result<Vec<Entry>, Failure>> + Send>>;

/// A handle to the message log.
#[derive(Clone)]
pub struct Log {
    /// Sends a request to the log; `None` if the log is disabled.
    pub keeper: Option<Arc<dyn Fn(LogRequest) -> LogFuture + Send + Sync>>,
}

impl Log {
    /// The handle of a disabled log.
    pub const OFF: Log = Log { keeper: None };

    /// Returns whether the log is enabled on this board.
    pub fn is_on(&self) -> bool {
        self.keeper.is_some()
    }

    /// Logs a message on this board only, if the log is enabled.
    pub async fn note(&self, text: String) {
        if self.keeper.is_some() {
            // A log that has stopped must not hold up the caller.
            let _ = self.request(LogRequest::Note(text)).await;
        }
    }

    pub(super) fn request(&self, request: LogRequest) -> LogFuture {
        if let Some(keeper) = &self.keeper {
            return keeper(request);
        }
        let reason = "the message log is off on this board; set `on = true` under [relay] in its \
             configuration and restart it";
        Box::pin(async move { Err(Failure::new(Code::Unavailable, reason)) })
    }
}

/// Encodes a message for relaying to another board, as a JSON-RPC notification with the admin
/// scope.
pub fn request(message: &Message) -> Bytes {
    let params = json!({
        "origin": message.origin, "number": message.number, "wrap": message.wrap,
        "text": message.text,
    });
    let text = json!({"jsonrpc": "2.0", "method": PASS, "params": params, "granted": "admin"});
    text.to_string().into()
}
