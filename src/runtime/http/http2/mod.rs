//! The HTTP/2 server, which carries gRPC.
//!
//! A connection is a task, and so is each of its streams (`stream`). The limits:
//!
//! | A client that | Meets |
//! |---|---|
//! | opens more than [`STREAMS_MAX`] streams | a reset of the new stream |
//! | sends a head above 16 KiB | status 431 |
//! | floods with pings, resets, settings or heads (`meter`) | the end of its connection |
//! | holds too much memory in streams (`quota`) | a gRPC status, or a reset of the stream |
//! | does not read a call's response or a large message | a reset after 20 seconds |
//! | has no stream for the idle time | a graceful end of its connection |
//! | has streams and is silent | a ping, and the end if it does not answer |
//!
//! Source: RFC 9113; §3.3 (prior knowledge), §6.8 (graceful shutdown).

mod authority;
mod inbox;
mod meter;
mod socket;
mod stream;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use h2::server::{Builder, Connection, SendResponse};
use h2::{Ping, PingPong, Reason, RecvStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_service::duplex::DuplexAnswer;
use roundel_service::quota::{Quota, StreamRefusal};
use roundel_service::stream::{Carrier, StreamRequest};
use roundel_telemetry as telemetry;

use super::head::{ConnectionInfo, headers_of, request_of};
use super::streamed::ConnectionCarrier;
use crate::reception::{Connections, Options, Pace, Slot, stopped};
use crate::tls::Channel;

use inbox::Inbox;
pub use meter::Meter;
use socket::{SharedSocket, Socket};
use stream::{OPEN_STREAMS_MAX, Shared, Stream, head_of};

/// Concurrent streams of a connection. Some are kept for calls, which a client would otherwise
/// queue behind its watches for ever.
const STREAMS_MAX: u32 = OPEN_STREAMS_MAX + 32;
/// Bytes that a client may send on a stream before the service reads them.
const STREAM_WINDOW_BYTES: u32 = 128 * 1_024;
/// The same limit for all streams of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 1_024 * 1_024;
/// Bytes charged for each header field besides its text.
const FIELD_OVERHEAD_BYTES: usize = 64;
/// A connection is checked this many times within the idle time.
const CHECKS_PER_IDLE_TIME: u32 = 3;
/// Time to tell a client why its connection ends.
const GOAWAY_TIME_MAX: Duration = Duration::from_secs(1);

type Request = hyper::Request<RecvStream>;

/// Starts the task of a stream.
type Spawn<'a> = &'a (dyn Fn(Stream, StreamRequest, SendResponse<Bytes>) + Sync);

/// The state of one connection.
struct Server<'a> {
    connection: Connection<SharedSocket<'a>, Bytes>,
    socket: &'a Mutex<Socket>,
    pings: Option<PingPong>,
    shared: Arc<Shared>,
    acceptor: &'a Acceptor<'a>,
    /// Consecutive checks without a stream since the one before.
    idle_checks: u32,
    /// The last check found the client silent, and sent a ping.
    is_pinged: bool,
}

/// Admits a connection's requests and starts their streams.
struct Acceptor<'a> {
    info: ConnectionInfo,
    carrier: Arc<dyn Carrier>,
    quota: &'a Quota,
    pace: Pace,
    spawn: Spawn<'a>,
    note_forwarded: &'a (dyn Fn(&mut roundel_service::exchange::Request) + Sync),
}

/// Returns whether the first bytes of a connection are those of HTTP/2.
pub(super) fn is_preface(first_bytes: &[u8]) -> bool {
    first_bytes.starts_with(b"PRI * HTTP/2.0\r\n")
}

/// Serves one connection, whose preface has not been read yet.
pub(super) async fn serve(
    channel: Channel,
    info: ConnectionInfo,
    slot: Arc<Slot>,
    connections: Arc<Connections>,
    shutdown: watch::Receiver<bool>,
) {
    let spawn = |stream: Stream, request, respond| {
        let connections = connections.clone();
        tokio::spawn(async move {
            let service = &connections.service;
            let answer = Box::pin(service.handle_grpc(request));
            stream.serve(answer, respond, service.quota()).await;
        });
    };
    let acceptor = Acceptor {
        info,
        carrier: Arc::new(ConnectionCarrier::new(&slot, &connections.offload)),
        quota: connections.service.quota(),
        pace: connections.options.pace(),
        spawn: &spawn,
        note_forwarded: &|it| {
            roundel_service::http::proxy::note_forwarded(&connections.service, it)
        },
    };
    run(channel, slot, &acceptor, &connections.options, shutdown).await;
}

async fn run(
    channel: Channel,
    slot: Arc<Slot>,
    acceptor: &Acceptor<'_>,
    options: &Options,
    mut shutdown: watch::Receiver<bool>,
) {
    let from = acceptor.info.from;
    let socket = Mutex::new(Socket::new(channel, slot.is_counted()));
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(limit::HEAD_BYTES_MAX as u32)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        // The meter limits resets. h2's own limit would end a client that cancels 20 calls at once.
        .max_pending_accept_reset_streams(usize::MAX)
        .handshake(SharedSocket(&socket));
    let Ok(Ok(mut connection)) = timeout(options.header_time_max, handshake).await else {
        return;
    };
    let mut server = Server {
        pings: connection.ping_pong(),
        connection,
        socket: &socket,
        shared: Arc::new(Shared::new(slot, from, shutdown.clone())),
        acceptor,
        idle_checks: 0,
        is_pinged: false,
    };
    let interval = options.idle_time_max / CHECKS_PER_IDLE_TIME;
    let (mut check, mut stop) = (pin!(sleep(interval)), pin!(stopped(&mut shutdown)));
    let mut is_stopping = false;
    let reason = loop {
        tokio::select! {
            biased;
            ended = poll_fn(|context| server.poll_turn(context)) => break ended,
            () = &mut check => {
                if !server.check() {
                    break Some(Reason::NO_ERROR);
                }
                check.set(sleep(interval));
            }
            () = &mut stop, if !is_stopping => {
                is_stopping = true;
                server.connection.graceful_shutdown();
            }
        }
    };
    if let Some(reason) = reason {
        tracing::debug!(%from, ?reason, "closing an HTTP/2 connection");
        server.connection.abrupt_shutdown(reason);
        let closed = poll_fn(|context| server.connection.poll_closed(context));
        let _ = timeout(GOAWAY_TIME_MAX, closed).await;
    }
}

impl Server<'_> {
    /// Takes a turn (`socket`). Is ready when the connection ends, with the reason if the client
    /// has yet to be told.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<Option<Reason>> {
        lock(self.socket).begin_turn(self.shared.credit.swap(0, Ordering::Relaxed));
        while let Poll::Ready(accepted) = self.connection.poll_accept(context) {
            let Some(Ok((request, respond))) = accepted else {
                return Poll::Ready(None);
            };
            self.idle_checks = 0;
            self.acceptor.accept(&self.shared, request, respond);
        }
        let mut socket = lock(self.socket);
        if socket.meter.is_flooded() {
            telemetry::count_refused_connection();
            return Poll::Ready(Some(Reason::ENHANCE_YOUR_CALM));
        }
        match socket.poll_send(context) {
            Poll::Ready(Err(_)) => Poll::Ready(None),
            _ => Poll::Pending,
        }
    }

    /// Pings a silent client, and ends an idle connection. Returns false if it must end at once.
    fn check(&mut self) -> bool {
        let has_received = std::mem::take(&mut lock(self.socket).has_received);
        if std::mem::take(&mut self.is_pinged) && !has_received {
            return false;
        }
        // Each stream holds a reference.
        if Arc::strong_count(&self.shared) == 1 {
            self.idle_checks += 1;
            if self.idle_checks == CHECKS_PER_IDLE_TIME + 1 {
                self.connection.graceful_shutdown();
            }
            return self.idle_checks <= CHECKS_PER_IDLE_TIME + 1;
        }
        self.idle_checks = 0;
        if !has_received && let Some(pings) = &mut self.pings {
            // h2 sends a ping only after the answer to the last one was taken.
            let _ = pings.poll_pong(&mut Context::from_waker(Waker::noop()));
            let _ = pings.send_ping(Ping::opaque());
            self.is_pinged = true;
        }
        true
    }
}

impl Acceptor<'_> {
    fn accept(&self, shared: &Arc<Shared>, request: Request, mut respond: SendResponse<Bytes>) {
        let reset = respond.poll_reset(&mut Context::from_waker(Waker::noop()));
        if reset.is_ready() {
            return;
        }
        match self.admit(shared, request) {
            Ok((stream, request)) => (self.spawn)(stream, request, respond),
            // A refusal earns no credit, so a client that insists loses its connection.
            Err(refusal) => {
                let answer = DuplexAnswer::from(refusal);
                let _ = respond.send_response(head_of(answer.status, answer.headers), true);
            }
        }
    }

    fn admit(
        &self,
        shared: &Arc<Shared>,
        request: Request,
    ) -> Result<(Stream, StreamRequest), StreamRefusal> {
        let (parts, body) = request.into_parts();
        if parts.headers.len() > limit::HEADERS_MAX {
            return Err(StreamRefusal::Fields);
        }
        let (head, headers) = (
            request_of(&parts, self.info, self.note_forwarded),
            headers_of(&parts.headers),
        );
        let fields = headers.iter();
        let fields = fields.map(|(name, value)| name.len() + value.len() + FIELD_OVERHEAD_BYTES);
        let head_bytes = head.method.len() + head.head_bytes() + fields.sum::<usize>();
        let length = body.is_end_stream().then_some(0);
        let inbox = Inbox::new(body, self.pace);
        let request =
            StreamRequest::new(head, headers, length, inbox.reader(), self.carrier.clone());
        Ok((
            Stream::admit(shared, self.quota, inbox, head_bytes)?,
            request,
        ))
    }
}
