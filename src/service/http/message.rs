//! Requests in messages of ZeroMQ: JSON-RPC as at `/rpc`, ring messages as at `/chord`.
//!
//! A message has no head. So there is no Host to check, and no need: a web page cannot speak
//! ZeroMQ. Credentials come as the member `digest` of the document (`security/rnd1`), with the
//! method [`METHOD`] and the path of the document's kind.

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_wire::jsonrpc::Json;

use super::path::{CHORD, RPC};
use super::route::answer;
use crate::exchange::{Answer, Fields, Request, Transport};
use crate::rpc::Manner;
use crate::visitor::{Visitor, is_private};
use crate::{Backend, Service};

/// Stands for the HTTP method where a call is signed.
const METHOD: &str = "ZMQ";

impl Request {
    /// The request in a message's last frame. `from` and `local` are the connection's ends.
    pub fn of_message(body: Bytes, from: SocketAddr, local: SocketAddr) -> Self {
        Request {
            method: METHOD.to_owned(),
            target: if is_rpc(&body) { RPC } else { CHORD }.to_owned(),
            minor: 0,
            fields: Ok(Fields::default()),
            body,
            from,
            local,
            secure: false,
            transport: Transport::Zmq,
        }
    }
}

/// Returns whether a document is JSON-RPC's. Whatever is neither is refused as a ring message.
fn is_rpc(body: &[u8]) -> bool {
    let names = |name: &[u8]| body.windows(name.len()).any(|part| part == name);
    if body.trim_ascii_start().starts_with(b"[") {
        return true;
    }
    // Only a document with both texts in it is read twice.
    names(b"\"jsonrpc\"") && (!names(b"\"do\"") || has_version(body))
}

fn has_version(body: &[u8]) -> bool {
    let members = Json::parse_bytes(body).ok().and_then(|it| it.members());
    members.is_some_and(|members| members.iter().any(|(name, _)| name == "jsonrpc"))
}

impl<B: Backend> Service<B> {
    /// Answers a message.
    pub(crate) async fn message(&self, request: &Request, visitor: &Visitor) -> Answer {
        match request.target.as_str() {
            RPC => {
                let private = is_private(request);
                answer(self.rpc(&request.body, visitor, private, Manner::Own).await)
            }
            _ => self.chord(request, visitor.caller).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_told_apart_by_their_members() {
        for rpc in [
            r#"{"jsonrpc":"2.0","method":"echo","id":1}"#,
            r#" [{"jsonrpc":"2.0"}]"#,
            r#"{"params":{"do":1},"jsonrpc":"2.0"}"#,
        ] {
            assert!(is_rpc(rpc.as_bytes()), "{rpc}");
        }
        for ring in [
            r#"{"do":"get","data":{"key":"a"}}"#,
            r#"{"do":"put","data":{"value":{"jsonrpc":"2.0"}}}"#,
            "{}",
            "",
        ] {
            assert!(!is_rpc(ring.as_bytes()), "{ring}");
        }
    }
}
