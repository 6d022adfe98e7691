//! The interface through which methods reach a board's ZRE peers. `runtime/zre` implements it.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::endpoint::SocketAddr;
use roundel_wire::jsonrpc::Code;

use super::Failure;

/// A request to the ZRE peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZreRequest {
    /// Lists the online peers.
    Peers,
    /// Sends a message to one peer, selected by id, id prefix or name.
    Whisper(String, Bytes),
    /// Sends a message to a group.
    Shout(String, Bytes),
}

/// The reply to a [`ZreRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZreReply {
    /// The online peers.
    Peers(Vec<Peer>),
    /// The number of peers to which the message was sent.
    Heard(usize),
}

/// An online peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Peer {
    /// The peer's id, which changes each time its program starts.
    pub id: String,
    /// The name that the peer announces.
    pub name: String,
    /// The peer's address.
    #[schemars(with = "String")]
    pub address: SocketAddr,
    /// The groups that the peer has joined.
    pub groups: Vec<String>,
    /// The headers that the peer announces.
    pub headers: BTreeMap<String, String>,
}

/// A pending reply.
pub type ZreFuture = Pin<Box<dyn Future<Output = Result<ZreReply, Failure>> + Send>>;
/// Sends a request to the board's ZRE node.
pub type Peers = Arc<dyn Fn(ZreRequest) -> ZreFuture + Send + Sync>;

/// Returns the handle for a board with ZRE disabled, which fails every request.
pub fn off() -> Peers {
    Arc::new(|_| {
        let reason = "ZRE is off on this board; set `on = true` under [zre] in its \
                      configuration and restart it";
        Box::pin(async move { Err(Failure::new(Code::Unavailable, reason)) })
    })
}
