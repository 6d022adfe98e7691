//! The authenticated sender of a request, or the reason why the request is refused.
//!
//! The checks in `http/caller` and `http/guard` produce these values; `http/route` passes them to
//! the handlers.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use roundel_base::access::Caller;

use super::exchange::{Request, Seal, Transport};

/// A sender that passed the authentication checks.
#[derive(Clone, Debug)]
pub struct Principal {
    pub caller: Caller,
    /// Signs the response for a caller that holds the cluster key.
    pub(super) seal: Option<Arc<Seal>>,
    /// Whether the client waits for the response. Otherwise the response is posted to it.
    pub(super) waits: bool,
    /// The client's address.
    pub(super) from: IpAddr,
    pub(super) token: TokenLifetime,
    pub(super) key_changes: KeyChanges,
}

impl Principal {
    /// Returns a sender that waits for an unsigned response, and has no token.
    pub(super) fn new(caller: Caller, from: IpAddr) -> Self {
        Principal {
            caller,
            seal: None,
            waits: true,
            from,
            token: TokenLifetime::default(),
            key_changes: KeyChanges::default(),
        }
    }
}

/// The calls of one request that replace the cluster key. Such a call ends its own credentials and
/// then waits for the other boards, and its caller must still learn the result.
///
/// It holds the number that are running, and whether one has just ended.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyChanges(Option<Arc<(AtomicUsize, AtomicBool)>>);

impl KeyChanges {
    /// Records nothing unless the request `is_revocable`.
    pub(super) fn new(is_revocable: bool) -> Self {
        KeyChanges(is_revocable.then(Arc::default))
    }

    pub(super) fn note_start(&self) {
        if let Some((running, _)) = self.0.as_deref() {
            running.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn note_end(&self) {
        if let Some((running, has_ended)) = self.0.as_deref() {
            has_ended.store(true, Ordering::Relaxed);
            running.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Returns whether such a call is running, or has ended since the last time that this was
    /// asked. The rest of a batch thus has a moment to finish, but cannot wait for events.
    pub(super) fn postpone_revocation(&self) -> bool {
        self.0.as_deref().is_some_and(|(running, has_ended)| {
            running.load(Ordering::Relaxed) > 0 || has_ended.swap(false, Ordering::Relaxed)
        })
    }
}

/// The id and expiry of a request's token. The default is for a request without a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct TokenLifetime {
    /// The id of a revocable token.
    pub(super) id: Option<[u8; 8]>,
    /// Seconds since 1970.
    pub(super) expires: Option<u64>,
    /// The id of the cluster key behind the credentials, if that key has been replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) replaced_key: Option<[u8; 8]>,
}

/// The refusal of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The HTTP status; 401 is JSON-RPC's -32002.
    pub status: u16,
    /// The cause and the remedy, for the user.
    pub reason: String,
}

/// Refuses a request with that status and reason.
pub fn refuse<T>(status: u16, reason: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal {
        status,
        reason: reason.into(),
    })
}

/// Returns whether a request comes from a process on this board: from loopback, or from the very
/// address that it was sent to. Any account may run that process, so this grants no rights; see
/// [`Service::has_loopback_rights`](crate::Service::has_loopback_rights).
pub fn is_local(request: &Request) -> bool {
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
pub fn is_confidential(request: &Request) -> bool {
    request.secure || is_local(request) || request.from.ip() == Ipv6Addr::from(FORWARDED)
}

/// The clients of a proxy get an address in 100::/64, which is never routed (RFC 6666). It ends in
/// the proxy's own address, or in zeros for a proxy on this board.
const FORWARDED: u128 = 0x100 << 112;

pub const NEEDS_CREDENTIALS: &str = "this request came through a proxy, so it needs a \
    token, an S3 key, a share link or the owner's login; if only people at home can reach the \
    proxy, `roundel call set_proxy_trust '[true]'` gives them the rights of the proxy, which are \
    the administrator's if it runs on a board as root";

/// Returns whether a header field with this lower-case name says that its request was forwarded.
pub fn is_proxy_field(name: &str) -> bool {
    matches!(name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
}

/// Returns the address that stands for the clients of the proxy that has sent a request.
pub(super) fn behind_proxy(request: &Request) -> IpAddr {
    let proxy = match request.from.ip().to_canonical() {
        _ if is_local(request) => 0,
        IpAddr::V4(it) => it.to_bits().into(),
        IpAddr::V6(it) => (it.to_bits() as u64).max(1),
    };
    Ipv6Addr::from(FORWARDED | u128::from(proxy)).into()
}

/// Returns whether an address stands for the clients of a proxy that the owner does not trust.
pub fn is_forwarded(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(it) if it.to_bits() >> 64 == FORWARDED >> 64)
}

/// Returns whether a datagram comes from this board.
///
/// The sender of a datagram chooses its source address. Linux drops datagrams from other machines
/// whose source is 127.0.0.0/8, `::1` or an IPv4 address of this machine. Any other IPv6 source
/// proves nothing, and neither does an IPv4-mapped address.
///
/// Source: `fib_validate_source` and `ip6_rcv_core` of Linux; RFC 4291 §2.5.3.
fn is_own_datagram(from: IpAddr, local: IpAddr) -> bool {
    from.is_loopback() || (from.is_ipv4() && from == local)
}
