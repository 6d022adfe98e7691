//! Requests in ZeroMQ messages: JSON-RPC as at `/rpc`, and ring messages as at `/chord`.
//!
//! A message has no header, so there is no Host to check. None is needed, since a web page cannot
//! use ZeroMQ. Credentials come in the document's `digest` member (`security/rnd1`). They are
//! computed over the method [`METHOD`] and the path for that kind of document.

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_wire::jsonrpc::Json;

use super::path::{CHORD, RPC};
use super::route::http_answer;
use crate::Service;
use crate::exchange::{Answer, Fields, Request, Transport};
use crate::principal::{Principal, is_confidential};
use crate::rpc::Dialect;

/// Replaces the HTTP method in the signature of a call.
const METHOD: &str = "ZMQ";

impl Request {
    /// Creates the request for a message's last frame. `from` and `local` are the connection's
    /// ends. The client is not privileged.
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
            is_privileged: false,
            transport: Transport::Zmq,
        }
    }
}

/// Returns whether a document is JSON-RPC. Anything else is handled, or refused, as a ring message.
fn is_rpc(body: &[u8]) -> bool {
    let contains = |name: &[u8]| body.windows(name.len()).any(|part| part == name);
    if body.trim_ascii_start().starts_with(b"[") {
        return true;
    }
    // Only a document that contains both strings is parsed twice.
    contains(b"\"jsonrpc\"") && (!contains(b"\"do\"") || has_version(body))
}

fn has_version(body: &[u8]) -> bool {
    let members = Json::parse_bytes(body).ok().and_then(|it| it.members());
    members.is_some_and(|members| members.iter().any(|(name, _)| name == "jsonrpc"))
}

impl Service {
    /// Handles a ZeroMQ message.
    pub(crate) async fn handle_zmq(&self, request: &Request, principal: &Principal) -> Answer {
        match request.target.as_str() {
            RPC => {
                let confidential = is_confidential(request);
                http_answer(
                    self.rpc()
                        .handle_rpc(&request.body, principal, confidential, Dialect::Extended)
                        .await,
                )
            }
            _ => self.handle_ring_message(request, principal.caller).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_kind_is_detected_by_its_members() {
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
