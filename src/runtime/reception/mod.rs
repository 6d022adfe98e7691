//! What all connections of clients share: the service, the limits on connections and handshakes.
//!
//! `door` accepts connections; `http` and `router` speak with them.

mod backlog;
mod census;
mod handshake;
mod hangup;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(crate) use backlog::{Full, Queued};
pub use census::{MemberSource, Slot, Strangers};

use census::Census;
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_service::exchange::{Answer, Post, Request};
use roundel_service::http::charge::Arrival;
use roundel_service::quota::{Class, RequestMemory, Source};
use roundel_service::{Backend, Service};

use super::tls::Terminator;
use super::zre::Heard;

/// What a listener may be told besides its socket.
#[derive(Clone)]
pub struct Options {
    /// Whether an address is that of a member of the ring, which is exempt from the limits.
    pub is_member: MemberSource,
    /// A client has this long for its first head.
    pub header_time_max: Duration,
    /// And this long until the end of the next one.
    pub idle_time_max: Duration,
    /// A client sends its body at least this fast, bytes a second.
    pub body_bytes_per_second_min: u64,
    /// Connections of one source.
    pub connections_per_source_max: usize,
    /// Connections of strangers in all.
    pub connections_max: usize,
    /// What answers TLS clients; without it they are closed.
    pub tls: Option<Terminator>,
    /// Clients may speak ZeroMQ.
    pub zmq: bool,
    /// Where messages of ZRE peers go; none: they are passed over.
    pub zre: Option<mpsc::Sender<Heard>>,
    /// Loopback does not count towards the limits. Tests set this to false.
    pub loopback_is_exempt: bool,
    /// The strangers that are connected; clones of these options count together.
    pub strangers: Strangers,
    /// Not used: the service limits the memory of requests and answers.
    #[doc(hidden)]
    pub memory: Arc<Memory>,
}

/// Not used: see [`roundel_service::quota::Quota`].
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Memory {}

impl Options {
    /// The product's limits.
    pub fn new(is_member: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Options {
            is_member: Arc::new(is_member),
            header_time_max: limit::HEADER_TIME_MAX,
            idle_time_max: limit::IDLE_TIME_MAX,
            body_bytes_per_second_min: limit::BODY_BYTES_PER_SECOND_MIN,
            connections_per_source_max: limit::CONNECTIONS_PER_SOURCE_MAX,
            connections_max: limit::CONNECTIONS_MAX,
            tls: None,
            zmq: true,
            zre: None,
            loopback_is_exempt: true,
            strangers: Strangers::default(),
            memory: Arc::default(),
        }
    }

    /// How slowly clients may send what they have begun.
    pub(crate) fn pace(&self) -> Pace {
        Pace {
            grace: self.header_time_max,
            bytes_per_second_min: self.body_bytes_per_second_min,
        }
    }
}

/// How slowly a client may send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Before its first byte.
    pub(crate) grace: Duration,
    /// From then on.
    pub(crate) bytes_per_second_min: u64,
}

impl Pace {
    /// The time that so many bytes may have taken.
    pub(crate) fn allows(&self, bytes: usize) -> Duration {
        let ms = bytes as u64 * 1_000 / self.bytes_per_second_min.max(1);
        self.grace + Duration::from_millis(ms)
    }
}

/// What every connection shares.
pub(crate) struct Reception<B> {
    pub(crate) service: Service<B>,
    pub(crate) options: Options,
    pub(crate) census: Census,
}

impl<B: Backend> Reception<B> {
    pub(crate) fn new(service: Service<B>, options: Options) -> Self {
        Reception {
            service,
            census: Census::new(&options),
            options,
        }
    }

    /// An empty charge for the next request on a connection.
    pub(crate) fn body(&self, slot: &Slot, from: SocketAddr) -> RequestMemory {
        let source = source(slot, from, slot.is_authenticated());
        self.service.quota().body(source)
    }

    /// Answers a request. What a caller with the key asked for is carried out although it goes away
    /// meanwhile: when it asks again, the answer is there and nothing runs twice.
    pub(crate) async fn attend(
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
            // Boxed, so that a connection between requests takes little memory.
            return Box::pin(self.service.attend_charged(&request, entry, arrival)).await;
        }
        let service = self.service.clone();
        let attended =
            tokio::spawn(async move { service.attend_charged(&request, entry, arrival).await });
        attended.await.unwrap_or_else(|_| {
            let reason = "the request ended half done; ask again with the same id";
            self.service.refuse_with(500, reason)
        })
    }
}

fn source(slot: &Slot, from: SocketAddr, is_authenticated: bool) -> Source {
    Source {
        address: from.ip(),
        class: match (slot.is_counted(), is_authenticated) {
            (false, _) => Class::Exempt,
            (true, true) => Class::Authenticated,
            (true, false) => Class::Unauthenticated,
        },
    }
}

/// Ends when the listener is told to stop, or when nobody is left to tell it.
pub(crate) async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|stop| *stop).await;
}

/// A connection that was let in, and has not been read from.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    /// The first byte that it brings.
    pub(crate) first: u8,
    /// It must have said by then what it wants.
    pub(crate) deadline: Instant,
    /// The other end.
    pub(crate) from: SocketAddr,
    pub(crate) slot: Arc<Slot>,
    /// Where replies go that are to be sent as datagrams.
    pub(crate) posts: Option<mpsc::Sender<Post>>,
    pub(crate) shutdown: watch::Receiver<bool>,
}

/// An IPv4 address that a dual-stack listener shows as IPv6, as what it is.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip == address.ip() => address,
        ip => SocketAddr::new(ip, address.port()),
    }
}
