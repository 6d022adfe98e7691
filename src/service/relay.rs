//! The message log of the ring, as methods need it. `runtime/relay` keeps it.

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use roundel_base::id::Id;
use roundel_base::time::WallTime;
use roundel_proto::relay::Message;
use roundel_wire::jsonrpc::Code;

use super::Failure;

/// The method by which boards pass messages on.
pub(super) const PASS: &str = "pass_message";

/// What is asked of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Tell every board.
    Log(String),
    /// Another board passes a message on.
    Pass(Message),
    /// Write it down on this board alone.
    Note(String),
    /// Messages after this number, so many at most; the latest ones when no number is given.
    Read(Option<u64>, usize),
    /// The same, of one kind only.
    ReadKind(EntryKind, Option<u64>, usize),
    /// Record an administrative call on this board. The keeper queues the line at once, unless its
    /// queue is full: the answer need not be awaited.
    Audit(Audit),
}

/// What an entry is. This is the mark of audit lines: it is never taken from a client's text or
/// from another board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum EntryKind {
    /// Text of a client, a script, a ZRE peer or another board.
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
    /// The line. No part of it is chosen by the caller.
    pub text: String,
}

/// A message that was logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Counts the messages that this board has logged since its start.
    pub number: u64,
    /// When; none: the clock was not set.
    pub time: Option<WallTime>,
    /// The board that was given it.
    pub board: Id,
    /// A client's message, or a record of this board.
    pub kind: EntryKind,
    /// What it says.
    pub text: String,
}

/// An entry as JSON.
#[derive(Debug, Serialize)]
pub(super) struct EntryRow<'a> {
    number: u64,
    time: Option<String>,
    board: Id,
    kind: EntryKind,
    text: &'a str,
}

impl<'a> From<&'a Entry> for EntryRow<'a> {
    fn from(entry: &'a Entry) -> Self {
        EntryRow {
            number: entry.number,
            time: entry.time.map(|time| time.to_string()),
            board: entry.board,
            kind: entry.kind,
            text: &entry.text,
        }
    }
}

/// The entries that were asked for; none for what is no question.
pub type Answering = Pin<Box<dyn Future<Output = Result<Vec<Entry>, Failure>> + Send>>;

/// Whoever keeps the log.
#[derive(Clone)]
pub struct Log {
    /// Asks it. None: the log is off.
    pub keeper: Option<Arc<dyn Fn(Ask) -> Answering + Send + Sync>>,
}

impl Log {
    /// Nobody keeps any.
    pub const OFF: Log = Log { keeper: None };

    /// This board keeps one.
    pub fn is_on(&self) -> bool {
        self.keeper.is_some()
    }

    /// Writes something down on this board, if it keeps a log.
    pub async fn note(&self, text: String) {
        if self.keeper.is_some() {
            // Nothing is held up by a log that has ended.
            let _ = self.ask(Ask::Note(text)).await;
        }
    }

    pub(super) fn ask(&self, ask: Ask) -> Answering {
        if let Some(keeper) = &self.keeper {
            return keeper(ask);
        }
        let reason = "the message log is off on this board; write `on = true` into [relay] of its \
                      configuration and restart it";
        Box::pin(async move { Err(Failure::new(Code::Unavailable, reason)) })
    }
}

/// A message as boards pass it on: a call without an answer, in the name of the board.
pub fn request(message: &Message) -> Bytes {
    let params = json!({
        "origin": message.origin, "number": message.number, "wrap": message.wrap,
        "text": message.text,
    });
    let text = json!({"jsonrpc": "2.0", "method": PASS, "params": params, "granted": "admin"});
    text.to_string().into()
}
