//! HTTP over UDP: one request per datagram, and at most one response of 1,400 bytes.
//!
//! The driver owns the socket. Each datagram must be answered in its own task, because a response
//! may wait for other boards or for the reply delay of ring messages. In a keyed cluster an
//! unauthenticated client, whose address may be spoofed, gets no more bytes than it sent: a larger
//! response is replaced by a 413, then by shorter ones, then by nothing. A datagram that exceeds
//! the quota of its source is dropped.
//!
//! Rate limits alone would reduce a reflection attack, but not prevent it.

use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_security::rnd1::SCHEME;
use roundel_service::Service;
use roundel_service::exchange::{Answer, Fields, Post, Request, Transport, Work};
use roundel_service::http::caller::Entry;
use roundel_service::http::charge::Arrival;
use roundel_service::quota::{RequestMemory, Source};
use roundel_service::web::PRESENTATION_PATH;
use roundel_telemetry as telemetry;
use roundel_wire::httpu::{self, Headers, HttpuError};

/// The output that results from one datagram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outgoing {
    /// The response to the sender. `None` for notifications and for datagrams that are not
    /// requests.
    pub answer: Option<Bytes>,
    /// A reply to a third party, sent over TCP or as a datagram ([`post_datagram`]).
    pub post: Option<Box<Post>>,
    /// Work that continues in the background until it yields a reply.
    pub later: Option<Work>,
}

/// Constraints on the encoding of a response.
#[derive(Debug)]
struct ResponseLimits {
    /// Omit the body.
    is_head: bool,
    /// The address at which the same request can be made over TCP.
    local: SocketAddr,
    path: &'static str,
    /// For an unauthenticated client of a keyed cluster: the size of its request.
    bytes_max: Option<usize>,
}

/// A parsed and admitted request that arrived as a datagram.
#[derive(Debug)]
pub struct DatagramRequest {
    request: Request,
    entry: Entry,
    limits: ResponseLimits,
    source: Source,
    memory: RequestMemory,
}

/// Returns whether the datagram claims to be signed, and so may be from a member. The limits for
/// unauthenticated clients then apply only if [`read_datagram`] finds the claim false.
pub fn names_a_key(datagram: &[u8]) -> bool {
    let name = SCHEME.as_bytes();
    datagram.windows(name.len()).any(|part| part == name)
}

/// Answers a datagram that starts with a letter.
///
/// `local` is the HTTP address of the receiving interface. A response that is too large for a
/// datagram is replaced by a 413 with the URL to use over TCP.
pub async fn handle_datagram(
    service: &Service,
    datagram: &Bytes,
    from: SocketAddr,
    local: SocketAddr,
) -> Outgoing {
    match read_datagram(service, datagram, (from, local), true) {
        Ok(parsed) => answer_datagram(service, parsed).await,
        Err(outgoing) => outgoing,
    }
}

/// The first, non-blocking step of [`handle_datagram`]: parses the datagram and identifies the
/// caller. Unauthenticated clients are served only if `admitted`.
///
/// # Errors
/// The output to send if the request is not executed.
pub fn read_datagram(
    service: &Service,
    datagram: &Bytes,
    (from, local): (SocketAddr, SocketAddr),
    admitted: bool,
) -> Result<DatagramRequest, Outgoing> {
    let message = match httpu::Request::parse(datagram) {
        Ok(message) => message,
        Err(error) => {
            if error == HttpuError::Foreign || !admitted {
                return Err(Outgoing::default());
            }
            let limits = ResponseLimits {
                is_head: false,
                local,
                path: "/rpc",
                bytes_max: service.is_bounded(from.ip()).then_some(datagram.len()),
            };
            let answer = service.refuse_with(400, &error.to_string());
            return Err(outgoing(service, answer, &limits));
        }
    };
    admit_request(service, message, datagram.len(), (from, local), admitted)
}

fn admit_request(
    service: &Service,
    message: httpu::Request,
    length: usize,
    (from, local): (SocketAddr, SocketAddr),
    admitted: bool,
) -> Result<DatagramRequest, Outgoing> {
    let request = request(message, from, local);
    let entry = service.enter(&request);
    if !admitted && !entry.is_proved() {
        return Err(Outgoing::default());
    }
    let limits = ResponseLimits {
        is_head: request.method == "HEAD",
        local,
        path: ["/chord", "/jsonrpc", PRESENTATION_PATH]
            .into_iter()
            .find(|path| request.target.starts_with(path))
            .unwrap_or("/rpc"),
        bytes_max: entry.is_bounded().then_some(length),
    };
    if let Some(answer) = service.refused(&entry) {
        return Err(outgoing(service, answer, &limits));
    }
    let source = service.source_of(&request, &entry);
    let Ok(memory) = service
        .quota()
        .datagram(source, length + request.head_bytes())
    else {
        return Err(Outgoing::default());
    };
    Ok(DatagramRequest {
        request,
        entry,
        limits,
        source,
        memory,
    })
}

/// The maximum and the default of MX, the response delay of a multicast request, in seconds.
const MX: (u64, u64) = (5, 1);

/// Parses a multicast datagram. Returns `None` unless it is a request that any reader may make.
/// Also returns the delay for the response, which keeps the boards from all responding at once.
pub fn read_question(
    service: &Service,
    datagram: &Bytes,
    (from, local): (SocketAddr, SocketAddr),
) -> Option<(DatagramRequest, Duration)> {
    let mut message = httpu::Request::parse(datagram).ok()?;
    let is_near = from.ip().is_loopback() || (service.env().entrance.on_link)(from.ip());
    if !is_near || message.method != "POST" || !service.rpc().is_question(&message.body) {
        return None;
    }
    let mut mx = None;
    for (name, value) in &mut message.headers.0 {
        if name.eq_ignore_ascii_case("mx") {
            mx = value.trim().parse().ok();
        } else if name.eq_ignore_ascii_case("host") {
            // The header names the multicast group, so replace it.
            *value = local.to_string();
        }
    }
    let wait = service.jitter(Duration::from_secs(mx.unwrap_or(MX.1).min(MX.0)));
    let parsed = admit_request(service, message, datagram.len(), (from, local), true).ok()?;
    Some((parsed, wait))
}

/// The second step of [`handle_datagram`]: executes the request.
pub async fn answer_datagram(service: &Service, parsed: DatagramRequest) -> Outgoing {
    let DatagramRequest {
        request,
        entry,
        limits,
        source,
        memory,
    } = parsed;
    let arrival = Arrival {
        source,
        memory,
        connection: None,
    };
    let answer = service.attend_charged(&request, entry, arrival).await;
    let delay = answer.delay;
    drop(request);
    let outgoing = outgoing(service, answer, &limits);
    if !delay.is_zero() {
        let bytes = outgoing.answer.as_ref().map_or(0, Bytes::len);
        let Ok(_memory) = service.quota().datagram(source, bytes) else {
            return Outgoing::default();
        };
        service.sleep(delay).await;
    }
    outgoing
}

/// Encodes a response within the size limit. Falls back to a 413, then to a status with a few words
/// of advice, then to a bare status, then to nothing.
fn outgoing(service: &Service, answer: Answer, limits: &ResponseLimits) -> Outgoing {
    telemetry::count_http(true, answer.status);
    let (post, later) = (answer.post.clone().map(Box::new), answer.later.clone());
    if answer.silent_over_udp {
        return Outgoing {
            answer: None,
            post,
            later,
        };
    }
    let bytes_max = limits.bytes_max.unwrap_or(limit::DATAGRAM_BYTES_MAX);
    let bytes_max = bytes_max.min(limit::DATAGRAM_BYTES_MAX);
    let (status, content_type) = (answer.status, answer.content_type);
    let (seal, body) = (answer.seal.clone(), answer.body.clone());
    let fits = |bytes: &Vec<u8>| bytes.len() <= bytes_max;
    let without_vts = service.without_vts(&answer);
    let whole = emit(answer, limits.is_head);
    let advice = match whole.len() {
        length @ ..=limit::DATAGRAM_BYTES_MAX if status < 400 => {
            format!("use TCP, or pad the request to {length} bytes")
        }
        length @ ..=limit::DATAGRAM_BYTES_MAX => {
            format!("for the reason, pad to {length} bytes")
        }
        _ => "use TCP".to_owned(),
    };
    let bytes = Some(whole)
        .filter(fits)
        .or_else(|| Some(emit(without_vts?, limits.is_head)).filter(fits))
        .or_else(|| {
            let location = format!("http://{}{}", limits.local, limits.path);
            let mut larger = service.too_large(&body, content_type, location);
            larger.seal = seal;
            (status < 400)
                .then(|| emit(larger, limits.is_head))
                .filter(fits)
        })
        .or_else(|| {
            let status = if status < 400 { 413 } else { status };
            let bodies = [advice, "use TCP".to_owned(), String::new()].into_iter();
            let mut answers = bodies.map(|it| emit(Answer::new(status, "", it), limits.is_head));
            answers.find(fits)
        });
    Outgoing {
        answer: bytes.map(Bytes::from),
        post,
        later,
    }
}

/// Encodes a reply to a third party as a datagram. Returns `None` if it does not fit.
pub fn post_datagram(post: &Post) -> Option<Bytes> {
    let bytes = httpu::Request {
        method: "POST".into(),
        target: post.path.clone().into_owned(),
        minor: 1,
        headers: Headers(vec![
            ("Host".into(), post.to.to_string()),
            ("Content-Type".into(), "application/json".into()),
        ]),
        body: post.body.clone(),
    }
    .emit();
    (bytes.len() <= limit::DATAGRAM_BYTES_MAX).then(|| bytes.into())
}

fn request(message: httpu::Request, from: SocketAddr, local: SocketAddr) -> Request {
    let fields = message.headers.0.iter();
    Request {
        fields: Fields::collect(fields.map(|(name, value)| (name.as_str(), value.as_bytes()))),
        method: message.method,
        target: message.target,
        minor: message.minor,
        body: message.body,
        from,
        local,
        secure: false,
        is_privileged: false,
        transport: Transport::Udp,
    }
}

fn emit(answer: Answer, is_head: bool) -> Vec<u8> {
    let answer = answer.sealed(is_head);
    let mut headers = Headers::default();
    let mut push = |name: &str, value: String| headers.0.push((name.to_owned(), value));
    if !answer.content_type.is_empty() {
        push("Content-Type", answer.content_type.to_owned());
    }
    for (name, value) in answer.headers {
        push(name, value);
    }
    httpu::Response {
        status: answer.status,
        headers,
        body: if is_head { Bytes::new() } else { answer.body },
    }
    .emit()
}
