//! Requests that a reverse proxy has forwarded. Anybody may be behind a proxy, so such a request
//! gets no rights from the proxy's address, unless the owner trusts proxies.
//!
//! Source: RFC 7239 (Forwarded), RFC 9110 §7.6.3 (Via).

use roundel_base::access::Caller;

use crate::exchange::Request;
use crate::principal::behind_proxy;
pub use crate::principal::is_forwarded;
use crate::setting::ProxyTrust;
use crate::{Backend, Service};

pub(super) const NEEDS_CREDENTIALS: &str = "this request came through a proxy, so it needs a \
    token, an S3 key, a share link or the owner's login; if only people at home can reach the \
    proxy, `roundel call set_proxy_trust '[true]'` gives them the rights of its address";

/// Returns whether a header field with this lower-case name says that its request was forwarded.
pub fn is_proxy_field(name: &str) -> bool {
    matches!(name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
}

/// Returns whether a request came through a proxy, and has no credentials.
pub(super) fn is_outsider(request: &Request, caller: Caller) -> bool {
    matches!(caller, Caller::Stranger { .. }) && is_forwarded(request.from.ip())
}

/// Replaces the address of a request that has such a field, unless the owner trusts proxies.
pub fn note_forwarded<B: Backend>(service: &Service<B>, request: &mut Request) {
    if !service.settings().has::<ProxyTrust>("") {
        request.from.set_ip(behind_proxy(request));
    }
}
