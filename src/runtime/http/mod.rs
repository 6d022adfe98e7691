//! HTTP with clients, within TLS and without.
//!
//! Each connection is a task (hyper: keep-alive, pipelining). A slow handshake, a slow head, a slow
//! body and an answer nobody reads end it. What a request means is `service`.
//!
//! Source: RFC 9112; limits of `base/limit.rs`.

mod body;
mod datagram;
mod gate;
mod outgoing;

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use hyper::body::{Body, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

pub use datagram::{
    Asked, Outgoing, answer_datagram, handle_datagram, names_a_key, post_datagram, read_datagram,
    read_question,
};
pub use gate::Gate;

use crate::stream::prepare;
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_security::rnd1::SCHEME;
use roundel_service::Backend;
use roundel_service::exchange::{Answer, Fields, Post, Request, Transport};
use roundel_telemetry as telemetry;

use super::reception::{Client, Reception, Slot, canonical, stopped};
use super::tls::{Channel, HANDSHAKE_BYTE};
use super::{opening, post};

use body::BodyError;
use outgoing::Outbound;

/// A body that is announced as longer is read only if it can be a member's.
const UNREAD_BODY_BYTES_MIN: u64 = 16 * 1_024;
/// Why a page gets no stream.
const FEED_IS_FULL: &str =
    "too many pages of this board are open, or it is stopping; close one, or try again later";

/// How long a connection is kept that nobody uses (RFC 2068 §19.7.1.1).
const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
static KEPT: LazyLock<HeaderValue> = LazyLock::new(|| {
    let text = format!("timeout={}", limit::IDLE_SECONDS_TOLD);
    HeaderValue::try_from(text).expect("a number is a header's value")
});

/// Opens a page's stream, and runs the feed while there are any.
async fn open_feed<B: Backend>(
    reception: &Reception<B>,
    source: IpAddr,
    mut shutdown: watch::Receiver<bool>,
) -> Option<Outbound> {
    let subscription = reception.service.listen(source).await?;
    if subscription.first {
        let service = reception.service.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = service.feed() => {}
                () = stopped(&mut shutdown) => service.stop_feed(),
            }
        });
    }
    Some(Outbound::Feed(subscription.messages))
}

/// Where a connection comes from, at which of our addresses, and whether it is within TLS.
#[derive(Clone, Copy)]
struct Ends {
    from: SocketAddr,
    local: SocketAddr,
    secure: bool,
}

/// Serves a client; its first byte tells whether it speaks TLS.
pub(crate) async fn connection<B: Backend>(client: Client, reception: Arc<Reception<B>>) {
    let Client {
        stream,
        first,
        deadline,
        from,
        slot,
        posts,
        shutdown,
    } = client;
    let Ok(local) = stream.local_addr().map(canonical) else {
        return;
    };
    prepare(&stream, limit::UNREAD_TIME_MAX);
    let _observed = slot.observe(&stream);
    let opened = match first {
        HANDSHAKE_BYTE => Box::pin(open_tls(stream, deadline, from, &slot, &reception)).await,
        byte if byte.is_ascii_alphabetic() => {
            match timeout_at(deadline, opening::head(stream)).await {
                Ok(Ok(opened)) => Some(Channel::Plain(opened)),
                _ => None,
            }
        }
        byte => {
            tracing::trace!(%from, byte, "neither HTTP nor a frame");
            None
        }
    };
    if let Some(channel) = opened {
        let ends = Ends {
            from,
            local,
            secure: first == HANDSHAKE_BYTE,
        };
        // Boxed, as the others are: a stranger that asks for nothing takes the room of none.
        let slot = slot.clone();
        Box::pin(http(channel, ends, slot, reception, posts, shutdown)).await;
    }
}

/// Shakes hands with a client, and waits for the head of its first request.
async fn open_tls<B: Backend>(
    stream: TcpStream,
    deadline: Instant,
    from: SocketAddr,
    slot: &Slot,
    reception: &Reception<B>,
) -> Option<Channel> {
    let tls = reception.options.tls.as_ref()?;
    let too_slow = |_| tracing::debug!(%from, "a TLS client was too slow");
    let opened = timeout_at(deadline, opening::record(stream)).await;
    let opened = opened.map_err(too_slow).ok()?.ok()?;
    let queued = Instant::now();
    if slot.is_counted() && !reception.census.handshakes().admit(from.ip()).await {
        telemetry::count_refused_connection();
        return None;
    }
    // The time in the queue is not the client's.
    let deadline = deadline + queued.elapsed();
    let shaken = timeout_at(deadline, tls.accept(opened)).await;
    let refused = |error| tracing::debug!(%from, %error, "a TLS client was refused");
    let shaken = shaken.map_err(too_slow).ok()?.map_err(refused).ok()?;
    let deadline = Instant::now() + reception.options.header_time_max;
    let opened = timeout_at(deadline, opening::head(shaken)).await;
    Some(Channel::Tls(Box::new(opened.ok()?.ok()?)))
}

async fn http<B: Backend>(
    channel: Channel,
    ends: Ends,
    slot: Arc<Slot>,
    reception: Arc<Reception<B>>,
    posts: Option<mpsc::Sender<Post>>,
    mut shutdown: watch::Receiver<bool>,
) {
    let idle_time_max = reception.options.idle_time_max;
    let told = shutdown.clone();
    let exchange = service_fn(move |request| {
        let (reception, posts, told) = (reception.clone(), posts.clone(), told.clone());
        let slot = slot.clone();
        async move {
            let _busy = slot.busy();
            let (answer, whole) = exchange(request, ends, &slot, &reception, posts).await;
            let (answer, body) = match answer.feed {
                false => (answer, None),
                true => match open_feed(&reception, ends.from.ip(), told).await {
                    Some(body) => (answer, Some(body)),
                    None => (reception.service.refuse_with(503, FEED_IS_FULL), None),
                },
            };
            telemetry::count_http(false, answer.status);
            Ok::<_, Infallible>(response(answer, body, whole))
        }
    });
    let mut connection = std::pin::pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle_time_max)
            .max_headers(limit::HEADERS_MAX)
            .max_buf_size(limit::HEAD_BYTES_MAX)
            .title_case_headers(true)
            .half_close(true)
            .serve_connection(TokioIo::new(channel), exchange)
    );
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stopped(&mut shutdown) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::trace!(from = %ends.from, %error, "a connection ended early");
    }
}

/// One request, its answer, and whether all of the request was read.
async fn exchange<B: Backend>(
    request: hyper::Request<Incoming>,
    ends: Ends,
    slot: &Arc<Slot>,
    reception: &Reception<B>,
    posts: Option<mpsc::Sender<Post>>,
) -> (Answer, bool) {
    let (head, incoming) = request.into_parts();
    let is_head = head.method == hyper::Method::HEAD;
    let fields = head.headers.iter();
    let head_bytes: usize = fields.map(|(name, v)| name.as_str().len() + v.len()).sum();
    let mut request = request_of(head, ends);
    // A body that cannot be a member's is not worth holding; a short one keeps the connection.
    let large = incoming.size_hint().upper() > Some(UNREAD_BODY_BYTES_MIN)
        || incoming.size_hint().upper().is_none();
    if let (Ok(fields), true) = (&request.fields, large) {
        if let Some(refusal) = reception.service.turn_away(fields) {
            return (refusal, false);
        }
        // A token or a session is valid whatever the body is, so its share is known already.
        let is_signed = (fields.authorization.as_ref()).is_some_and(|it| it.starts_with(SCHEME));
        if !is_signed && reception.service.enter(&request).is_authenticated() {
            slot.authenticate();
        }
    }
    let mut memory = reception.body(slot, ends.from);
    let (answer, whole) = match body::read(incoming, &mut memory, reception.options.pace()).await {
        Ok(body) => {
            request.body = body;
            memory.add_head(head_bytes + request.target.len() + request.head_bytes());
            (reception.attend(request, memory, slot).await, true)
        }
        Err(error) => {
            drop(memory);
            let reason = error.to_string();
            (
                reception.service.refuse_with(error.status(), &reason),
                false,
            )
        }
    };
    if !answer.delay.is_zero() {
        reception.service.sleep(answer.delay).await;
    }
    if let Some(post) = answer.post.clone() {
        post::deliver(post, posts.clone());
    }
    if let Some(work) = answer.later.clone() {
        post::finish(work, posts);
    }
    let answer = match answer.feed {
        true => answer,
        false => answer.sealed(is_head),
    };
    (answer, whole)
}

/// The request of a head, without its body.
fn request_of(head: hyper::http::request::Parts, ends: Ends) -> Request {
    let fields = head.headers.iter();
    let mut fields = Fields::collect(fields.map(|(name, v)| (name.as_str(), v.as_bytes())));
    // The absolute form names the host in place of the header (RFC 9112 §3.2.2).
    if let (Ok(fields), Some(authority)) = (&mut fields, head.uri.authority()) {
        fields.host = Some(authority.as_str().to_owned());
    }
    let target = head.uri.path_and_query();
    Request {
        method: head.method.as_str().to_owned(),
        target: target.map_or_else(|| head.uri.path().to_owned(), ToString::to_string),
        minor: u8::from(head.version != hyper::Version::HTTP_10),
        fields,
        body: Bytes::new(),
        from: ends.from,
        local: ends.local,
        secure: ends.secure,
        transport: Transport::Tcp,
    }
}

fn response(answer: Answer, body: Option<Outbound>, whole: bool) -> hyper::Response<Outbound> {
    let body = body.unwrap_or_else(|| Outbound::whole(answer.body));
    let mut response = hyper::Response::new(body);
    *response.status_mut() = hyper::StatusCode::from_u16(answer.status)
        .expect("the service answers statuses from 100 to 599");
    let headers = response.headers_mut();
    if !answer.content_type.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
    }
    for (name, value) in answer.headers {
        if let (Ok(name), Ok(value)) = (name.parse::<hyper::header::HeaderName>(), value.parse()) {
            headers.insert(name, value);
        }
    }
    if whole {
        headers.insert(KEEP_ALIVE, KEPT.clone());
    } else {
        // The rest of the body is not read: what follows is not a request.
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
