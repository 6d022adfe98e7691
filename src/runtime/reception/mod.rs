//! State shared by all client connections: the service, and the limits on connections and
//! handshakes.
//!
//! `door` accepts the connections; `http` and `router` serve them.

mod backlog;
mod handshake;
mod hangup;
mod limiter;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(crate) use backlog::{Full, Queued};
pub use handshake::HandshakeLimiter;
pub(crate) use limiter::OwnedBusy;
pub use limiter::{ConnectionCounts, MemberSource, Slot};

use limiter::ConnectionLimiter;
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_service::Service;
use roundel_service::exchange::{Answer, Post, Request};
use roundel_service::http::charge::Arrival;
use roundel_service::quota::{Class, RequestMemory, Source};

use super::offload::Offload;
use super::origin::Origin;
use super::tls::Terminator;
use super::zre::PeerMessage;

/// The options of a listener.
#[derive(Clone)]
pub struct Options {
    /// Whether an address is that of a member of the ring, which is exempt from the limits.
    pub is_member: MemberSource,
    /// Timeout for the head of a client's first request.
    pub header_time_max: Duration,
    /// Timeout until the end of each further request head.
    pub idle_time_max: Duration,
    /// The longest time for which the body of a refused request is discarded.
    pub discard_time_max: Duration,
    /// The minimum rate at which a client must send a body.
    pub body_bytes_per_second_min: u64,
    /// Maximum number of connections from one source.
    pub connections_per_source_max: usize,
    /// Maximum total number of connections from unauthenticated clients.
    pub connections_max: usize,
    /// The TLS terminator. Without one, TLS connections are closed.
    pub tls: Option<Terminator>,
    /// Whether ZeroMQ clients are accepted.
    pub zmq: bool,
    /// The channel for messages from ZRE peers. If `None`, they are ignored.
    pub zre: Option<mpsc::Sender<PeerMessage>>,
    /// Local accounts that need no credentials are exempt from the limits. Tests set this to false.
    pub loopback_is_exempt: bool,
    /// The counts of connections from other hosts. Clones of these options share them.
    pub strangers: ConnectionCounts,
    /// Not used: the service limits the memory of requests and answers.
    pub memory: Arc<Memory>,
}

/// Not used: see [`roundel_service::quota::Quota`].
#[derive(Debug, Default)]
pub struct Memory {}

impl Options {
    /// Returns the default limits.
    pub fn new(is_member: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Options {
            is_member: Arc::new(is_member),
            header_time_max: limit::HEADER_TIME_MAX,
            idle_time_max: limit::IDLE_TIME_MAX,
            discard_time_max: limit::DISCARD_TIME_MAX,
            body_bytes_per_second_min: limit::BODY_BYTES_PER_SECOND_MIN,
            connections_per_source_max: limit::CONNECTIONS_PER_SOURCE_MAX,
            connections_max: limit::CONNECTIONS_MAX,
            tls: None,
            zmq: true,
            zre: None,
            loopback_is_exempt: true,
            strangers: ConnectionCounts::default(),
            memory: Arc::default(),
        }
    }

    /// Returns the minimum rate at which clients must send a request that they have started.
    pub(crate) fn pace(&self) -> Pace {
        Pace {
            grace: self.header_time_max,
            bytes_per_second_min: self.body_bytes_per_second_min,
        }
    }
}

/// The minimum rate at which a client must send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The time allowed before the first byte.
    pub(crate) grace: Duration,
    /// The minimum rate after that.
    pub(crate) bytes_per_second_min: u64,
}

impl Pace {
    /// Returns the time allowed for receiving `bytes` bytes.
    pub(crate) fn time_for(&self, bytes: usize) -> Duration {
        let ms = bytes as u64 * 1_000 / self.bytes_per_second_min.max(1);
        self.grace + Duration::from_millis(ms)
    }
}

/// State shared by all connections of a listener.
pub(crate) struct Connections {
    pub(crate) service: Service,
    pub(crate) options: Options,
    pub(crate) limiter: ConnectionLimiter,
    pub(crate) offload: Offload,
}

impl Connections {
    pub(crate) fn new(service: Service, options: Options) -> Self {
        Connections {
            service,
            limiter: ConnectionLimiter::new(&options),
            offload: Offload::default(),
            options,
        }
    }

    /// Takes a slot for a new connection. An account on this board that needs credentials is
    /// counted, even though its address is loopback or that of a member.
    pub(crate) fn admit(&self, origin: Origin) -> Result<Slot, Full> {
        let has_rights = origin.is_privileged || self.service.env().entrance.loopback_is_for_all;
        match origin.is_local() && !has_rights {
            true => self.limiter.admit_counted(origin.from.ip()),
            false => self.limiter.admit(origin.from.ip()),
        }
    }

    /// Returns an empty memory charge for the next request on a connection.
    pub(crate) fn request_memory(&self, slot: &Slot, from: SocketAddr) -> RequestMemory {
        self.service.quota().body(slot.source(from))
    }

    /// Executes a request. A request from a caller with the cluster key runs to completion even if
    /// the caller disconnects, so that a retry finds the reply and nothing runs twice.
    pub(crate) async fn handle_request(
        &self,
        request: Request,
        memory: RequestMemory,
        slot: &Arc<Slot>,
    ) -> Answer {
        let entry = self.service.enter(&request);
        if entry.is_authenticated() {
            slot.authenticate();
        }
        let arrival = Arrival {
            source: source(slot, request.from, entry.is_authenticated()),
            memory,
            connection: Some(slot.clone()),
        };
        if !entry.is_proved() {
            return self.service.attend_charged(&request, entry, arrival).await;
        }
        let service = self.service.clone();
        // Boxed, because the scheduler moves a task's future many times.
        let task = Box::pin(async move { service.attend_charged(&request, entry, arrival).await });
        tokio::spawn(task).await.unwrap_or_else(|_| {
            let reason = "the request was interrupted; send it again with the same id";
            self.service.refuse_with(500, reason)
        })
    }
}

impl Slot {
    /// Returns the source that is charged for a request whose credentials are not known yet.
    pub(crate) fn source(&self, from: SocketAddr) -> Source {
        source(self, from, self.is_authenticated())
    }
}

fn source(slot: &Slot, from: SocketAddr, is_authenticated: bool) -> Source {
    Source {
        address: from.ip(),
        class: match (
            slot.is_counted() || roundel_service::http::proxy::is_forwarded(from.ip()),
            is_authenticated,
        ) {
            (false, _) => Class::Exempt,
            (true, true) => Class::Authenticated,
            (true, false) => Class::Unauthenticated,
        },
    }
}

/// Waits until shutdown is signalled or the sender is dropped.
pub(crate) async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|stop| *stop).await;
}

/// An admitted connection from which nothing has been read yet.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    /// The first byte, peeked from the stream.
    pub(crate) first: u8,
    /// The deadline for the first request head or the handshake.
    pub(crate) deadline: Instant,
    pub(crate) origin: Origin,
    pub(crate) slot: Arc<Slot>,
    /// The channel for replies that are to be sent as datagrams.
    pub(crate) posts: Option<mpsc::Sender<Post>>,
    pub(crate) shutdown: watch::Receiver<bool>,
}
