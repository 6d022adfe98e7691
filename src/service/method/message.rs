//! The methods of the message log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_proto::relay::Message;

use super::Outcome;
use crate::context::CallContext;
use crate::relay::{EntryKind, EntryRow, LogRequest};
use crate::{Environment, Failure, Service, methods, params};

/// The maximum size of a message, so that it fits a log line with its leading digit and terminator.
const TEXT_BYTES_MAX: usize = 500;

methods! {
    /// Writes a message into the log of every board.
    log_message: Write, Ring, Changes, Plain;
    /// Shows what this board has logged since it started, oldest first.
    get_messages: Read, Ring, Reads, Plain;
    /// Forwards a log message. Used between boards.
    pass_message: Admin, Ring, Changes, Plain;
}

params! {
    struct Text {
        /// at most 500 bytes
        text: String,
    }

    struct Selection {
        /// a message's sequence number
        after: Option<u64>,
        /// the maximum number to return, 100 by default
        limit: Option<u64> = 1..=limit::LOG_MESSAGES_MAX as u64,
        /// only "message", "audit" or "refusal"
        kind: Option<String>,
    }

    struct Passed {
        /// the id of the board where the message originated
        origin: Id,
        /// its sequence number on that board
        number: u64,
        /// 0, 1 or 2
        wrap: u64 = 0..=2,
        /// the text of the message
        text: String,
    }
}

/// The message is in the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Logged {
    pub logged: bool,
}

/// The result of `get_messages`, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Messages {
    pub messages: Vec<EntryRow>,
}

async fn log_message(env: &Environment, params: Text, _: &CallContext) -> Outcome<Logged> {
    match params.text.len() {
        1..=TEXT_BYTES_MAX => submit(env, LogRequest::Log(params.text)).await,
        got => Err(Failure::params(format!(
            "parameter 'text' must have 1 to {TEXT_BYTES_MAX} bytes; got {got}"
        ))),
    }
}

async fn get_messages(
    service: &Service,
    params: Selection,
    context: &CallContext,
) -> Outcome<Messages> {
    service.publication().check_unrestricted(context.caller)?;
    let (after, max) = (params.after, params.limit.unwrap_or(100) as usize);
    let read = service.env().log.request(match params.kind {
        Some(kind_name) => LogRequest::ReadKind(parse_kind(&kind_name)?, after, max),
        None => LogRequest::Read(after, max),
    });
    let messages = read.await?.iter().map(EntryRow::from).collect();
    Ok(Messages { messages })
}

async fn pass_message(env: &Environment, params: Passed, _: &CallContext) -> Outcome<Logged> {
    if params.text.len() > limit::LOG_LINE_BYTES_MAX {
        return Err(Failure::params(format!(
            "parameter 'text' is limited to {} bytes; send a shorter one",
            limit::LOG_LINE_BYTES_MAX
        )));
    }
    let message = Message {
        origin: params.origin,
        number: params.number,
        wrap: params.wrap as u8,
        text: params.text,
    };
    submit(env, LogRequest::Pass(message)).await
}

fn parse_kind(kind_name: &str) -> Result<EntryKind, Failure> {
    match kind_name {
        "message" => Ok(EntryKind::Message),
        "audit" => Ok(EntryKind::Audit),
        "refusal" => Ok(EntryKind::Refusal),
        _ => Err(Failure::params(
            "parameter 'kind' must be \"message\", \"audit\" or \"refusal\"; leave it out for all",
        )),
    }
}

async fn submit(env: &Environment, request: LogRequest) -> Outcome<Logged> {
    env.log.request(request).await?;
    Ok(Logged { logged: true })
}
