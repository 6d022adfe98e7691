//! The methods of the message log.

use serde::Serialize;

use crate::relay::{EntryKind, EntryRow, LogRequest, PASS};
use crate::{Environment, Failure};
use roundel_base::limit;
use roundel_proto::relay::Message;

use super::shape::json;
use super::{Later, Method, Param, Run, Scope, Takes};

/// The methods of the message log.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "log_message",
        aliases: &["log-message"],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[Param::required("text", "at most 500 bytes")]),
        result: "{logged}",
        doc: "Writes a message into the log of every board.",
        run: Run::Later(|env, args| {
            let text = args.text_of("text")?.unwrap_or_default();
            match text.len() {
                1..=TEXT_BYTES_MAX => Ok(submit(env, LogRequest::Log(text.into_owned()))),
                got => Err(Failure::params(format!(
                    "parameter 'text' must have 1 to {TEXT_BYTES_MAX} bytes; got {got}"
                ))),
            }
        }),
    },
    Method {
        name: "get_messages",
        aliases: &["get-messages"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[
            Param::optional("after", "a message's sequence number"),
            Param::optional("limit", "the maximum number to return, 100 by default"),
            Param::optional("kind", "only \"message\", \"audit\" or \"refusal\""),
        ]),
        result: "{messages: [{number, time, board, kind, text}]}",
        doc: "Shows what this board has logged since it started, oldest first.",
        run: Run::Later(|env, args| {
            #[derive(Serialize)]
            struct Messages<'a> {
                messages: Vec<EntryRow<'a>>,
            }
            let after = args.number("after", 0, u64::MAX)?;
            let max = args
                .number("limit", 1, limit::LOG_MESSAGES_MAX)?
                .unwrap_or(100);
            let read = env.log.request(match args.text_of("kind")? {
                Some(kind_name) => LogRequest::ReadKind(parse_kind(&kind_name)?, after, max),
                None => LogRequest::Read(after, max),
            });
            Ok(Box::pin(async move {
                let entries = read.await?;
                let messages = entries.iter().map(EntryRow::from).collect();
                json(&Messages { messages })
            }))
        }),
    },
    Method {
        name: PASS,
        aliases: &["pass-message"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::required("origin", "the id of the board where the message originated"),
            Param::required("number", "its sequence number on that board"),
            Param::required("wrap", "0, 1 or 2"),
            Param::required("text", "the text of the message"),
        ]),
        result: "{logged}",
        doc: "Forwards a log message. Used between boards.",
        run: Run::Later(|env, args| {
            let message = Message {
                origin: args.id_required("origin")?,
                // The number may exceed `usize` on 32-bit boards.
                number: args
                    .raw("number")
                    .and_then(|it| it.as_u64())
                    .unwrap_or_default(),
                wrap: args.number("wrap", 0, 2)?.unwrap_or_default() as u8,
                text: args.text_of("text")?.unwrap_or_default().into_owned(),
            };
            if message.text.len() > limit::LOG_LINE_BYTES_MAX {
                return Err(Failure::params(format!(
                    "parameter 'text' is limited to {} bytes; send a shorter one",
                    limit::LOG_LINE_BYTES_MAX
                )));
            }
            Ok(submit(env, LogRequest::Pass(message)))
        }),
    },
];

/// The maximum size of a message, so that it fits a log line with its leading digit and terminator.
const TEXT_BYTES_MAX: usize = 500;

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

fn submit(env: &Environment, request: LogRequest) -> Later {
    #[derive(Serialize)]
    struct Logged {
        logged: bool,
    }
    let reply = env.log.request(request);
    Box::pin(async move {
        reply.await?;
        json(&Logged { logged: true })
    })
}
