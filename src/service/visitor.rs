//! The sender of a request, or the reason why the request is refused.
//!
//! The checks in `caller` and `guard` make these values; `route` hands them to the handlers.

use std::net::IpAddr;
use std::sync::Arc;

use roundel_base::access::Caller;

use super::exchange::{Request, Seal, Transport};

/// A caller that was let in.
#[derive(Clone, Debug)]
pub(super) struct Visitor {
    pub(super) caller: Caller,
    /// Proves the answer to a caller that holds the key.
    pub(super) seal: Option<Arc<Seal>>,
    /// It waits for its answer; otherwise that is posted to it.
    pub(super) waits: bool,
    /// The address that it sent from.
    pub(super) from: IpAddr,
}

/// A request that is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    /// The HTTP status; 401 is JSON-RPC's -32002.
    pub(super) status: u16,
    /// What was wrong and what to do.
    pub(super) reason: String,
}

/// Refuses a request with that status and reason.
pub(super) fn refuse<T>(status: u16, reason: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal {
        status,
        reason: reason.into(),
    })
}

/// Returns whether a request comes from a process on this board: from loopback, or from the very
/// address that it was sent to.
pub(super) fn is_here(request: &Request) -> bool {
    let local = request.local.ip().to_canonical();
    match request.transport {
        Transport::Tcp | Transport::Zmq => {
            let from = request.from.ip().to_canonical();
            from.is_loopback() || from == local
        }
        Transport::Udp => is_own_datagram(request.from.ip(), local),
    }
}

/// Returns whether nobody on the LAN can read a request: it came over TLS or from this board.
pub(super) fn is_private(request: &Request) -> bool {
    request.secure || is_here(request)
}

/// Returns whether a datagram comes from this board.
///
/// Its sender chooses the source address. Linux drops datagrams of other machines that name
/// 127.0.0.0/8, `::1` or an IPv4 address of this one. Any other IPv6 source proves nothing; an IPv4
/// address in the form of IPv6 proves nothing either.
///
/// Source: `fib_validate_source` and `ip6_rcv_core` of Linux; RFC 4291 §2.5.3.
fn is_own_datagram(from: IpAddr, local: IpAddr) -> bool {
    from.is_loopback() || (from.is_ipv4() && from == local)
}
