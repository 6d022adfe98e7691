//! Lets a page of another origin call JSON-RPC and `/kv` with a token, over TLS.
//!
//! `guard` admits such a request only with a token, which then is its only credential. A browser
//! never adds a token by itself, unlike a cookie or its address. So every origin is allowed, and
//! the page may also read a refusal. The HTTP server adds the header fields, so that they are on
//! its own errors and on streamed responses too.
//!
//! Source: Fetch Standard §3.3 (CORS protocol).

use super::path::{JSON_RPC, RPC, kv_key, path};
use crate::exchange::{Answer, Fields, Request};

/// The header fields that let a page read a response.
pub const RESPONSE_FIELDS: [(&str, &str); 2] = [
    ("access-control-allow-origin", "*"),
    ("access-control-expose-headers", "*"),
];

/// Returns whether pages of other origins may request this target.
pub fn is_shared(target: &str, is_secure: bool) -> bool {
    let path = path(target);
    is_secure && (matches!(path, RPC | JSON_RPC) || kv_key(path).is_some())
}

/// Returns the response to a preflight. It is the same for every client, and reveals nothing.
pub fn preflight() -> Answer {
    let fields = "Authorization, Content-Type, Accept, Cache-Control, If-Match, If-None-Match, \
                  Last-Event-ID";
    Answer::silent(204)
        .with("Access-Control-Allow-Methods", "GET, POST, PUT, DELETE")
        .with("Access-Control-Allow-Headers", fields)
        .with("Access-Control-Allow-Private-Network", "true")
        .with("Access-Control-Max-Age", "7200")
}

/// Returns whether a request may come from a page of any origin.
pub(super) fn admits_any(request: &Request, fields: &Fields) -> bool {
    let credentials = fields.authorization.as_deref().unwrap_or_default();
    let scheme = credentials.split_once(' ').unwrap_or_default().0;
    scheme.eq_ignore_ascii_case("bearer") && is_shared(&request.target, request.secure)
}
