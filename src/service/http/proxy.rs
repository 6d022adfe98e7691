//! Requests that a reverse proxy has forwarded. Anybody may be behind a proxy, so such a request
//! gets no rights from the proxy's address, unless the owner trusts proxies.
//!
//! Source: RFC 7239 (Forwarded), RFC 9110 §7.6.3 (Via).

use roundel_base::access::Caller;

use crate::Service;
use crate::exchange::Request;
pub use crate::principal::NEEDS_CREDENTIALS;
use crate::principal::behind_proxy;
pub use crate::principal::{is_forwarded, is_proxy_field};
use crate::setting::ProxyTrust;

/// Returns whether a request came through a proxy, and has no credentials.
pub(super) fn is_outsider(request: &Request, caller: Caller) -> bool {
    matches!(caller, Caller::Stranger { .. }) && is_forwarded(request.from.ip())
}

/// Replaces the address of a request that has such a field, unless the owner trusts proxies.
pub fn note_forwarded(service: &Service, request: &mut Request) {
    if !is_trusted(service) {
        request.from.set_ip(behind_proxy(request));
    }
}

/// Returns whether the owner trusts proxies.
pub fn is_trusted(service: &Service) -> bool {
    service.settings().has::<ProxyTrust>("")
}
