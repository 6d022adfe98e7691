//! Paths of the endpoints, and the documents that they accept.

use super::notation::Notation;
use crate::exchange::{Fields, Request, Transport};
use roundel_wire::description::PRESENTATION_PATH;

/// The JSON-RPC endpoint.
pub(crate) const RPC: &str = "/rpc";
/// Strict JSON-RPC without extensions, for client libraries.
pub(super) const JSON_RPC: &str = "/jsonrpc";
/// The endpoint of ring messages.
pub(super) const CHORD: &str = "/chord";
/// The endpoint at which clients with the cluster key request a challenge.
pub(super) const CHALLENGE: &str = "/rnd1";
/// The start of every webhook's path.
pub(super) const HOOK: &str = "/hook/";
/// The start of the paths of every link for a control point.
pub(super) const LINK: &str = "/link/";
/// The path below which files are served.
pub(super) const FILES: &str = "/files";
/// The path below which content-addressed chunks are served.
pub(super) const CHUNKS: &str = "/cas/chunks";

/// Returns the rest of a path after `root` and a slash; empty for `root` itself.
pub fn below<'a>(root: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(root)?;
    rest.strip_prefix('/').or(rest.is_empty().then_some(""))
}

/// Returns whether a path is that of a file or a chunk.
pub(super) fn is_file_path(path: &str) -> bool {
    below(FILES, path).or(below(CHUNKS, path)).is_some()
}

/// Returns the percent-encoded key in a path below `/kv`; empty for the listing.
pub(super) fn kv_key(path: &str) -> Option<&str> {
    below("/kv", path)
}

/// Returns whether a request carries a JSON-RPC document, which may have credentials in it.
pub(super) fn takes_documents(request: &Request) -> bool {
    let posts = matches!(request.method.as_str(), "POST" | "PUT");
    request.transport == Transport::Zmq
        || posts && matches!(path(&request.target), RPC | JSON_RPC | CHORD)
}

/// Returns the notation of the response to a request with these header fields.
pub(super) fn answer_notation(target: &str, fields: &Fields) -> Notation {
    match path(target) {
        RPC => Notation::of_answer(fields).unwrap_or_default(),
        _ => Notation::Json,
    }
}

/// Returns a request target without its query.
pub fn path(target: &str) -> &str {
    target.split_once('?').map_or(target, |(path, _)| path)
}

/// Returns whether a path is the web page's, is below it, or is the root, which redirects there.
pub(super) fn is_page(path: &str) -> bool {
    let below = path.strip_prefix(PRESENTATION_PATH);
    path == "/" || below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a request's handler keeps a limited token to its keys and its bucket.
pub(super) fn checks_reach(request: &Request) -> bool {
    let path = path(&request.target);
    matches!(path, RPC | JSON_RPC | CHALLENGE | "/healthz")
        || kv_key(path).is_some()
        || is_file_path(path)
}
