//! The methods for ZRE peers: listing them, whispers and shouts.

use bytes::Bytes;
use serde::Serialize;

use crate::zre::{Peer, ZreReply, ZreRequest};
use crate::{Environment, Failure};
use roundel_wire::jsonrpc::Code;

use super::argument::Args;
use super::shape::json;
use super::{Later, Method, Param, Run, Scope, Takes};

/// The maximum size of a whisper or a shout.
const CONTENT_BYTES_MAX: usize = 512 * 1_024;
const TEXT: Param = Param::optional("text", "the text to send");
const BASE64: Param = Param::optional("base64", "bytes in base64, instead of text");

/// The methods for ZRE peers.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_peers",
        aliases: &["get-peers"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{peers: [{id, name, address, groups, headers}]}",
        doc: "Lists the ZRE peers that this board has discovered.",
        run: Run::Later(|env, _| Ok(request(env, ZreRequest::Peers))),
    },
    Method {
        name: "whisper",
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[
            Param::required("peer", "a ZRE peer's id, id prefix or name"),
            TEXT,
            BASE64,
        ]),
        result: "{heard}",
        doc: "Sends a message to one ZRE peer.",
        run: Run::Later(|env, args| {
            let peer = args.text_of("peer")?.unwrap_or_default().into_owned();
            Ok(request(env, ZreRequest::Whisper(peer, content(args)?)))
        }),
    },
    Method {
        name: "shout",
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[
            Param::required("group", "the name of a group"),
            TEXT,
            BASE64,
        ]),
        result: "{heard}",
        doc: "Sends a message to the ZRE peers in a group.",
        run: Run::Later(|env, args| {
            let group = args.text_of("group")?.unwrap_or_default().into_owned();
            Ok(request(env, ZreRequest::Shout(group, content(args)?)))
        }),
    },
];

fn content(args: &Args<'_>) -> Result<Bytes, Failure> {
    let content = match (args.text_of("text")?, args.base64("base64")?) {
        (Some(text), None) => Bytes::from(text.into_owned()),
        (None, Some(bytes)) => bytes,
        _ => return Err(Failure::params("give either text or base64")),
    };
    match content.len() {
        ..=CONTENT_BYTES_MAX => Ok(content),
        got => Err(Failure::new(
            Code::TooLarge,
            format!("the message has {got} bytes; send at most {CONTENT_BYTES_MAX}"),
        )),
    }
}

fn request(env: &Environment, request: ZreRequest) -> Later {
    #[derive(Serialize)]
    #[serde(untagged)]
    enum Row {
        Peers { peers: Vec<Peer> },
        Heard { heard: usize },
    }
    let reply = (env.peers)(request);
    Box::pin(async move {
        json(&match reply.await? {
            ZreReply::Peers(peers) => Row::Peers { peers },
            ZreReply::Heard(heard) => Row::Heard { heard },
        })
    })
}
