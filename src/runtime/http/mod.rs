//! The HTTP server, with and without TLS.
//!
//! Each connection is a task (hyper: keep-alive, pipelining). A slow handshake, head or body, or an
//! unread response, closes it. `service` interprets the requests. The bodies of files are
//! streamed (`streamed`); all others are read whole (`body`). A connection that begins with the
//! preface of HTTP/2 goes to `http2`, and one that begins with a frame to `decube`.
//!
//! Source: RFC 9112; limits of `base/limit.rs`.

mod body;
mod datagram;
mod gate;
mod head;
mod http2;
mod open_ended;
mod outgoing;
mod socket;
mod streamed;
mod unsent;

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};

use hyper::body::{Body, Incoming};
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, ORIGIN};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

pub use datagram::{
    DatagramRequest, Outgoing, answer_datagram, handle_datagram, names_a_key, post_datagram,
    read_datagram, read_question,
};
pub use gate::Gate;
pub use http2::Meter as Http2Meter;

use crate::stream::prepare;
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_security::rnd1::SCHEME;
use roundel_service::exchange::{Answer, Post, Request};
use roundel_service::http::streamed::is_streamed;
use roundel_service::http::{origin, proxy};
use roundel_service::stream::{AnswerBody, GRANT_PERIOD, Grant};
use roundel_telemetry as telemetry;

use super::reception::{Client, Connections, Slot, stopped};
use super::tls::{Channel, HANDSHAKE_BYTE, RingChoice};
use super::{decube, opening, post};

use body::BodyError;
use head::{ConnectionInfo, request_of};
use outgoing::Outbound;
use socket::{Mode, Socket, UPLOAD_READ_BYTES_MAX};

/// A body that is announced as larger than this is read only if the request may be from a member.
const UNREAD_BODY_BYTES_MIN: u64 = 16 * 1_024;
/// The error for a web page whose feed is refused.
const FEED_IS_FULL: &str =
    "this board has too many open pages, or is stopping; close a page or try again later";
const PATH_HAS_FRAGMENT: &str = "the URL contains `#`, so nothing was changed; write it as %23";
const HEAD_IS_LARGE: &str = "the URL and header fields exceed 16 KiB, or there are too many \
    fields; send long values in the body of a POST";

/// The header that announces how long an idle connection stays open (RFC 2068 §19.7.1.1).
const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
static KEEP_ALIVE_VALUE: LazyLock<HeaderValue> = LazyLock::new(|| {
    let text = format!("timeout={}", limit::KEEP_ALIVE_SECONDS);
    HeaderValue::try_from(text).expect("ASCII text is a valid header value")
});

/// Subscribes a web page to the feed, and starts the feed for the first subscriber.
async fn with_feed(
    answer: Answer,
    connections: &Connections,
    source: IpAddr,
    shutdown: &watch::Receiver<bool>,
) -> (Answer, Option<Outbound>) {
    let Some(subscription) = connections.service.listen(source).await else {
        return (connections.service.refuse_with(503, FEED_IS_FULL), None);
    };
    if subscription.first {
        let (service, mut shutdown) = (connections.service.clone(), shutdown.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = service.feed() => {}
                () = stopped(&mut shutdown) => service.stop_feed(),
            }
        });
    }
    (answer, Some(Outbound::Feed(subscription.messages)))
}

/// Serves one client. Its first byte shows whether it uses TLS.
pub(crate) async fn serve_connection(client: Client, connections: Arc<Connections>) {
    let Client {
        stream,
        first,
        deadline,
        origin,
        slot,
        posts,
        shutdown,
    } = client;
    let from = origin.from;
    prepare(&stream, limit::UNREAD_TIME_MAX);
    let _observed = slot.observe(&stream);
    let opened = match first {
        HANDSHAKE_BYTE => Box::pin(open_tls(stream, deadline, from, &slot, &connections)).await,
        byte if byte.is_ascii_alphabetic() || opening::begins_frame(&[byte]) => {
            match timeout_at(deadline, opening::head(stream)).await {
                Ok(Ok(opened)) => Some((Channel::Plain(opened), None)),
                _ => None,
            }
        }
        byte => {
            tracing::trace!(%from, byte, "connection is neither HTTP nor the board protocol");
            None
        }
    };
    if let Some((channel, choice)) = opened {
        let info = ConnectionInfo {
            from,
            local: origin.local,
            secure: first == HANDSHAKE_BYTE,
            is_privileged: origin.is_privileged,
        };
        // Boxed like the other stages, so that a client that sends no request pays for none of
        // them.
        let slot = slot.clone();
        if opening::begins_frame(channel.buffered()) {
            return Box::pin(decube::serve(channel, origin, slot, connections, shutdown)).await;
        }
        if http2::is_preface(channel.buffered()) {
            return Box::pin(http2::serve(channel, info, slot, connections, shutdown)).await;
        }
        Box::pin(serve_http(
            channel,
            choice,
            info,
            slot,
            connections,
            posts,
            shutdown,
        ))
        .await;
    }
}

/// Performs the TLS handshake and waits for the head of the first request.
async fn open_tls(
    stream: TcpStream,
    deadline: Instant,
    from: SocketAddr,
    slot: &Slot,
    connections: &Connections,
) -> Option<(Channel, Option<RingChoice>)> {
    let tls = connections.options.tls.as_ref()?;
    let too_slow = |_| tracing::debug!(%from, "TLS handshake timed out");
    let opened = timeout_at(deadline, opening::record(stream)).await;
    let opened = opened.map_err(too_slow).ok()?.ok()?;
    let queued = Instant::now();
    if slot.is_counted() && !connections.limiter.handshakes().admit(from.ip()).await {
        telemetry::count_refused_connection();
        return None;
    }
    // Time in the queue does not count against the client.
    let deadline = deadline + queued.elapsed();
    let handshake = timeout_at(deadline, tls.accept_with_choice(opened));
    let established = match slot.is_counted() {
        true => connections.limiter.handshakes().meter(handshake).await,
        false => handshake.await,
    };
    let refused = |error| tracing::debug!(%from, %error, "TLS handshake failed");
    let (established, choice) = established.map_err(too_slow).ok()?.map_err(refused).ok()?;
    let deadline = Instant::now() + connections.options.header_time_max;
    let opened = timeout_at(deadline, opening::head(established)).await;
    Some((Channel::Tls(Box::new(opened.ok()?.ok()?)), choice))
}

async fn serve_http(
    channel: Channel,
    choice: Option<RingChoice>,
    info: ConnectionInfo,
    slot: Arc<Slot>,
    connections: Arc<Connections>,
    posts: Option<mpsc::Sender<Post>>,
    mut shutdown: watch::Receiver<bool>,
) {
    let (mode, stop, posts) = (Arc::new(Mode::default()), shutdown.clone(), posts.as_ref());
    let exchange = service_fn(|request: hyper::Request<Incoming>| {
        let (connections, slot, mode, stop) = (&*connections, &slot, &mode, &stop);
        async move {
            let _busy = slot.busy();
            mode.may_pause.store(false, Ordering::Relaxed);
            let field = |name| request.headers().get(name)?.to_str().ok();
            let fields = [AUTHORIZATION, hyper::header::ACCEPT].map(field);
            let target = request.uri().path_and_query().map_or("", |it| it.as_str());
            let is_shared = field(ORIGIN).is_some() && origin::is_shared(target, info.secure);
            let mut response = if mode.has_fragment.load(Ordering::Relaxed) {
                refuse_fragment(connections, mode)
            } else if is_shared && is_preflight(&request) {
                response(origin::preflight(), None, true)
            } else if is_streamed(connections.service.front_ends(), fields, target) {
                let exchange = exchange_streamed(request, info, (slot, mode), connections, stop);
                Box::pin(exchange).await
            } else {
                let (answer, fully_read) =
                    exchange(request, info, (slot, mode), connections, posts).await;
                let (answer, body) = match answer.feed {
                    false => (answer, None),
                    true => Box::pin(with_feed(answer, connections, info.from.ip(), stop)).await,
                };
                response(answer, body, fully_read)
            };
            share_if(is_shared, &mut response);
            mode.is_answered.store(true, Ordering::Relaxed);
            telemetry::count_http(false, response.status().as_u16());
            Ok::<_, Infallible>(response)
        }
    });
    let server = http1_server(&channel, &connections);
    let mut socket = Socket::new(channel, &mode);
    let ended = {
        let connection = server.serve_connection(TokioIo::new(&mut socket), exchange);
        let mut connection = std::pin::pin!(connection);
        tokio::select! {
            ended = connection.as_mut() => ended,
            () = mode.preempted.notified() => return,
            () = should_close(&mut shutdown, choice.as_ref()) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    let time_max = connections.options.header_time_max;
    match ended {
        _ if socket.has_large_head => {
            let answer = connections.service.refuse_with(431, HEAD_IS_LARGE);
            Box::pin(socket.refuse_head(&answer.body, time_max)).await;
        }
        Ok(()) => {
            tokio::select! {
                () = socket.linger(connections.options.discard_time_max, time_max) => {}
                () = stopped(&mut shutdown) => {}
            }
        }
        Err(error) => tracing::trace!(from = %info.from, %error, "connection closed early"),
    }
}

/// Waits until the board stops, or until the client would get another certificate: a browser shows
/// its warning about that only if a reload needs a new connection. Other connections stay open,
/// because closing one may cut off a request that is on its way.
async fn should_close(shutdown: &mut watch::Receiver<bool>, choice: Option<&RingChoice>) {
    let Some(choice) = choice else {
        return stopped(shutdown).await;
    };
    tokio::select! {
        () = stopped(shutdown) => {}
        () = choice.outdated() => {}
    }
}

fn is_preflight(request: &hyper::Request<Incoming>) -> bool {
    request.method() == hyper::Method::OPTIONS && request.body().is_end_stream()
}

/// Lets a page of another origin read a response.
fn share_if(is_shared: bool, response: &mut hyper::Response<Outbound>) {
    for (name, value) in origin::RESPONSE_FIELDS.into_iter().filter(|_| is_shared) {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
}

fn refuse_fragment(connections: &Connections, mode: &Mode) -> hyper::Response<Outbound> {
    mode.has_unread_body.store(true, Ordering::Relaxed);
    let answer = connections.service.refuse_with(400, PATH_HAS_FRAGMENT);
    response(answer, None, false)
}

fn http1_server(channel: &Channel, connections: &Connections) -> http1::Builder {
    let (options, front_ends) = (&connections.options, connections.service.front_ends());
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(options.idle_time_max)
        .max_headers(limit::HEADERS_MAX)
        .max_header_size(limit::HEAD_BYTES_MAX)
        .max_buf_size(UPLOAD_READ_BYTES_MAX)
        .title_case_headers(!streamed::has_lowercase_fields(
            front_ends,
            channel.buffered(),
        ))
        .half_close(true);
    server
}

/// Handles one request for a file, a chunk, S3 or etcd's gateway.
async fn exchange_streamed(
    request: hyper::Request<Incoming>,
    info: ConnectionInfo,
    (slot, mode): (&Arc<Slot>, &Arc<Mode>),
    connections: &Connections,
    shutdown: &watch::Receiver<bool>,
) -> hyper::Response<Outbound> {
    let (head, body) = request.into_parts();
    let (request, fields) = (
        request_of(&head, info, |it| note_forwarded(connections, mode, it)),
        head.headers,
    );
    let exchange = streamed::exchange(request, fields, body, (slot, mode), connections);
    let (answer, mut is_reusable) = exchange.await;
    let body = match answer.body {
        AnswerBody::Whole(bytes) => Outbound::whole(bytes),
        AnswerBody::Pieces(pieces) if pieces.is_open_ended() => {
            let service = &connections.service;
            match open_ended::body(pieces, service.quota(), (slot, info.from), shutdown) {
                Ok(body) => {
                    mode.is_open_ended.store(true, Ordering::Relaxed);
                    is_reusable = false;
                    body
                }
                Err(refusal) => {
                    return response(service.refuse_with(503, &refusal.to_string()), None, false);
                }
            }
        }
        AnswerBody::Pieces(pieces) => Outbound::pieces(pieces, slot.busy_owned()),
    };
    let mut response = bare_response(answer.status, body, is_reusable);
    for (name, value) in answer.headers.iter() {
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), value.parse()) {
            response.headers_mut().append(name, value);
        }
    }
    response
}

/// Handles one request. Returns the response, and whether the request was read completely.
async fn exchange(
    request: hyper::Request<Incoming>,
    info: ConnectionInfo,
    (slot, mode): (&Arc<Slot>, &Arc<Mode>),
    connections: &Connections,
    posts: Option<&mpsc::Sender<Post>>,
) -> (Answer, bool) {
    let (head, incoming) = request.into_parts();
    let is_head = head.method == hyper::Method::HEAD;
    let fields = head.headers.iter();
    let head_bytes: usize = fields.map(|(name, v)| name.as_str().len() + v.len()).sum();
    let mut request = request_of(&head, info, |it| note_forwarded(connections, mode, it));
    drop(head);
    // Do not buffer a large body that cannot be from a member. Reading a short one keeps the
    // connection usable.
    let large = incoming.size_hint().upper() > Some(UNREAD_BODY_BYTES_MIN)
        || incoming.size_hint().upper().is_none();
    if let (Ok(fields), true) = (&request.fields, large) {
        if let Some(refusal) = connections.service.precheck_credentials(fields) {
            return (refusal, false);
        }
        // A token or session is valid regardless of the body, so the quota class is already known.
        let is_signed = (fields.authorization.as_ref()).is_some_and(|it| it.starts_with(SCHEME));
        if !is_signed && connections.service.enter(&request).is_authenticated() {
            slot.authenticate();
        }
    }
    let grant = roundel_service::http::revocation::feed_grant(&connections.service, &request);
    let mut memory = connections.request_memory(slot, request.from);
    let (answer, fully_read) =
        match body::read(incoming, &mut memory, connections.options.pace()).await {
            Ok(body) => {
                request.body = body;
                memory.add_head(head_bytes + request.target.len() + request.head_bytes());
                (
                    connections.handle_request(request, memory, slot).await,
                    true,
                )
            }
            Err(error) => {
                drop(memory);
                let reason = error.to_string();
                (
                    connections.service.refuse_with(error.status(), &reason),
                    false,
                )
            }
        };
    if !answer.delay.is_zero() {
        connections.service.sleep(answer.delay).await;
    }
    if let Some(post) = answer.post.clone() {
        post::deliver(post, posts.cloned());
    }
    if let Some(work) = answer.later.clone() {
        post::finish(work, posts.cloned());
    }
    if !answer.feed {
        return (answer.sealed(is_head), fully_read);
    } else if let Some(grant) = grant {
        tokio::spawn(close_when_revoked(grant, Arc::downgrade(mode)));
    }
    (answer, fully_read)
}

/// Handles a request from a proxy. One without credentials ends with the trust in proxies.
fn note_forwarded(connections: &Connections, mode: &Arc<Mode>, request: &mut Request) {
    proxy::note_forwarded(&connections.service, request);
    if !proxy::is_forwarded(request.from.ip())
        && request
            .fields
            .as_ref()
            .is_ok_and(|it| it.authorization.is_none())
        && !mode.needs_trust.swap(true, Ordering::Relaxed)
    {
        let service = connections.service.clone();
        tokio::spawn(close_when_revoked(
            Arc::new(move || proxy::is_trusted(&service)),
            Arc::downgrade(mode),
        ));
    }
}

/// Closes a connection once its grant has ended.
async fn close_when_revoked(grant: Grant, mode: std::sync::Weak<Mode>) {
    while mode.strong_count() > 0 && grant() {
        tokio::time::sleep(GRANT_PERIOD).await;
    }
    mode.upgrade().inspect(|it| it.preempted.notify_one());
}

fn response(answer: Answer, body: Option<Outbound>, fully_read: bool) -> hyper::Response<Outbound> {
    let body = body.unwrap_or_else(|| Outbound::whole(answer.body));
    let mut response = bare_response(answer.status, body, fully_read);
    let headers = response.headers_mut();
    if !answer.content_type.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
    }
    for (name, value) in answer.headers {
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), value.parse()) {
            headers.insert(name, value);
        }
    }
    response
}

/// Creates a response whose only header field says whether the connection stays open.
fn bare_response(status: u16, body: Outbound, fully_read: bool) -> hyper::Response<Outbound> {
    let mut response = hyper::Response::new(body);
    *response.status_mut() =
        hyper::StatusCode::from_u16(status).expect("the service answers statuses from 100 to 599");
    let headers = response.headers_mut();
    if fully_read {
        headers.insert(KEEP_ALIVE, KEEP_ALIVE_VALUE.clone());
    } else {
        // The rest of the body is unread, so the following bytes are not a request.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

impl BodyError {
    fn status(&self) -> u16 {
        match self {
            BodyError::TooLarge => 413,
            BodyError::TooSlow => 408,
            BodyError::Broken => 400,
            BodyError::Busy(_) => 503,
        }
    }
}
