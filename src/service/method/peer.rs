//! The methods for ZRE peers: listing them, whispers and shouts.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_wire::jsonrpc::Code;

use super::{Outcome, unexpected_reply};
use crate::context::CallContext;
use crate::zre::{Peer, ZreReply, ZreRequest};
use crate::{Environment, Failure, methods, params};

/// The maximum size of a whisper or a shout.
const CONTENT_BYTES_MAX: usize = 512 * 1_024;

methods! {
    /// Lists the ZRE peers that this board has discovered.
    get_peers: Read, Ring, Reads, Plain;
    /// Sends a message to one ZRE peer.
    whisper: Write, Ring, Changes, Plain;
    /// Sends a message to the ZRE peers in a group.
    shout: Write, Ring, Changes, Plain;
}

params! {
    struct Whisper {
        /// a ZRE peer's id, id prefix or name
        peer: String,
        /// the text to send
        text: Option<String>,
        /// bytes in base64, instead of text
        base64: Option<Bytes>,
    }

    struct Shout {
        /// the name of a group
        group: String,
        /// the text to send
        text: Option<String>,
        /// bytes in base64, instead of text
        base64: Option<Bytes>,
    }
}

/// The result of `get_peers`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Peers {
    pub peers: Vec<Peer>,
}

/// The number of peers to which a message was sent.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    pub heard: usize,
}

async fn get_peers(env: &Environment, (): (), _: &CallContext) -> Outcome<Peers> {
    match (env.peers)(ZreRequest::Peers).await? {
        ZreReply::Peers(peers) => Ok(Peers { peers }),
        ZreReply::Heard(_) => Err(unexpected_reply()),
    }
}

async fn whisper(env: &Environment, params: Whisper, _: &CallContext) -> Outcome<Delivery> {
    let content = content(params.text, params.base64)?;
    send(env, ZreRequest::Whisper(params.peer, content)).await
}

async fn shout(env: &Environment, params: Shout, _: &CallContext) -> Outcome<Delivery> {
    let content = content(params.text, params.base64)?;
    send(env, ZreRequest::Shout(params.group, content)).await
}

fn content(text: Option<String>, bytes: Option<Bytes>) -> Result<Bytes, Failure> {
    let content = match (text, bytes) {
        (Some(text), None) => Bytes::from(text),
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

async fn send(env: &Environment, request: ZreRequest) -> Outcome<Delivery> {
    match (env.peers)(request).await? {
        ZreReply::Heard(heard) => Ok(Delivery { heard }),
        ZreReply::Peers(_) => Err(unexpected_reply()),
    }
}
