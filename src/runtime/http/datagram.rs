//! HTTP over UDP: one request a datagram in, at most one response of 1,400 bytes out.
//!
//! The socket is the driver's. It must answer each datagram in a task of its own: an answer may
//! wait for other boards or for the reply delay of ring messages. In a keyed cluster a stranger,
//! whose address may be forged, is sent no more bytes than it sent: an answer that is larger
//! becomes 413, then a bare status, then nothing. A datagram that exceeds the quota of its source
//! is dropped.

use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_security::rnd1::SCHEME;
use roundel_service::exchange::{Answer, Fields, Post, Request, Transport, Work};
use roundel_service::http::caller::Entry;
use roundel_service::http::charge::Arrival;
use roundel_service::quota::{RequestMemory, Source};
use roundel_service::web::PRESENTATION_PATH;
use roundel_service::{Backend, Service};
use roundel_telemetry as telemetry;
use roundel_wire::httpu::{self, Headers, HttpuError};

/// What to send for a datagram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outgoing {
    /// Back to the sender; none for notifications and for what is no request.
    pub answer: Option<Bytes>,
    /// A reply to be sent elsewhere, over TCP or as a datagram ([`post_datagram`]).
    pub post: Option<Box<Post>>,
    /// Work that goes on, until there is a reply to send.
    pub later: Option<Work>,
}

/// How an answer may be written.
#[derive(Debug)]
struct Form {
    /// Without its body.
    is_head: bool,
    /// Where the same can be asked over TCP.
    local: SocketAddr,
    path: &'static str,
    /// To a stranger of a keyed cluster: as many bytes as it sent.
    bytes_max: Option<usize>,
}

/// A datagram that is a request, of a caller that may be answered.
#[derive(Debug)]
pub struct Asked {
    request: Request,
    entry: Entry,
    form: Form,
    source: Source,
    memory: RequestMemory,
}

/// The datagram names a key, so that it may be a member's: limits for strangers are not for it
/// unless [`read_datagram`] finds otherwise.
pub fn names_a_key(datagram: &[u8]) -> bool {
    let name = SCHEME.as_bytes();
    datagram.windows(name.len()).any(|part| part == name)
}

/// Answers a datagram that starts with a letter.
///
/// `local` is the HTTP address of the interface it came in by; an answer too large for a datagram
/// is replaced by 413 and where to ask over TCP.
pub async fn handle_datagram<B: Backend>(
    service: &Service<B>,
    datagram: &Bytes,
    from: SocketAddr,
    local: SocketAddr,
) -> Outgoing {
    match read_datagram(service, datagram, (from, local), true) {
        Ok(asked) => answer_datagram(service, asked).await,
        Err(outgoing) => outgoing,
    }
}

/// The first step of [`handle_datagram`], which waits for nothing: the datagram is read and its
/// caller found out. Strangers are heard only when `admitted`.
///
/// # Errors
/// What to send when it goes no further.
pub fn read_datagram<B: Backend>(
    service: &Service<B>,
    datagram: &Bytes,
    (from, local): (SocketAddr, SocketAddr),
    admitted: bool,
) -> Result<Asked, Outgoing> {
    let message = match httpu::Request::parse(datagram) {
        Ok(message) => message,
        Err(error) => {
            if error == HttpuError::Foreign || !admitted {
                return Err(Outgoing::default());
            }
            let form = Form {
                is_head: false,
                local,
                path: "/rpc",
                bytes_max: service.is_bounded(from.ip()).then_some(datagram.len()),
            };
            let answer = service.refuse_with(400, &error.to_string());
            return Err(outgoing(service, answer, &form));
        }
    };
    take_request(service, message, datagram.len(), (from, local), admitted)
}

fn take_request<B: Backend>(
    service: &Service<B>,
    message: httpu::Request,
    length: usize,
    (from, local): (SocketAddr, SocketAddr),
    admitted: bool,
) -> Result<Asked, Outgoing> {
    let request = request(message, from, local);
    let entry = service.enter(&request);
    if !admitted && !entry.is_proved() {
        return Err(Outgoing::default());
    }
    let form = Form {
        is_head: request.method == "HEAD",
        local,
        path: ["/chord", "/jsonrpc", PRESENTATION_PATH]
            .into_iter()
            .find(|path| request.target.starts_with(path))
            .unwrap_or("/rpc"),
        bytes_max: entry.is_bounded().then_some(length),
    };
    if let Some(answer) = service.refused(&entry) {
        return Err(outgoing(service, answer, &form));
    }
    let source = Source::of(&request, &entry);
    let Ok(memory) = service
        .quota()
        .datagram(source, length + request.head_bytes())
    else {
        return Err(Outgoing::default());
    };
    Ok(Asked {
        request,
        entry,
        form,
        source,
        memory,
    })
}

/// Longest time that a question to all boards lets them wait, in seconds, and the usual one.
const MX: (u64, u64) = (5, 1);

/// Reads a datagram that was sent to all boards. None: it is no question that whoever reads may
/// ask. The answer goes after that time, so that not all of them come at once.
pub fn read_question<B: Backend>(
    service: &Service<B>,
    datagram: &Bytes,
    (from, local): (SocketAddr, SocketAddr),
) -> Option<(Asked, Duration)> {
    let mut message = httpu::Request::parse(datagram).ok()?;
    let is_near = from.ip().is_loopback() || (service.facts().entrance.on_link)(from.ip());
    if !is_near || message.method != "POST" || !service.is_question(&message.body) {
        return None;
    }
    let mut mx = None;
    for (name, value) in &mut message.headers.0 {
        if name.eq_ignore_ascii_case("mx") {
            mx = value.trim().parse().ok();
        } else if name.eq_ignore_ascii_case("host") {
            // It names the group.
            *value = local.to_string();
        }
    }
    let wait = service.moment(Duration::from_secs(mx.unwrap_or(MX.1).min(MX.0)));
    let asked = take_request(service, message, datagram.len(), (from, local), true).ok()?;
    Some((asked, wait))
}

/// The second step: the request is carried out.
pub async fn answer_datagram<B: Backend>(service: &Service<B>, asked: Asked) -> Outgoing {
    let Asked {
        request,
        entry,
        form,
        source,
        memory,
    } = asked;
    let arrival = Arrival {
        source,
        memory,
        connection: None,
    };
    let answer = service.attend_charged(&request, entry, arrival).await;
    let delay = answer.delay;
    drop(request);
    let outgoing = outgoing(service, answer, &form);
    if !delay.is_zero() {
        let bytes = outgoing.answer.as_ref().map_or(0, Bytes::len);
        let Ok(_memory) = service.quota().datagram(source, bytes) else {
            return Outgoing::default();
        };
        service.sleep(delay).await;
    }
    outgoing
}

/// Writes an answer as large as it may be: else what says so, else its status alone, else nothing.
fn outgoing<B: Backend>(service: &Service<B>, answer: Answer, form: &Form) -> Outgoing {
    telemetry::count_http(true, answer.status);
    let (post, later) = (answer.post.clone().map(Box::new), answer.later.clone());
    if answer.silent_over_udp {
        return Outgoing {
            answer: None,
            post,
            later,
        };
    }
    let bytes_max = form.bytes_max.unwrap_or(limit::DATAGRAM_BYTES_MAX);
    let bytes_max = bytes_max.min(limit::DATAGRAM_BYTES_MAX);
    let (status, content_type) = (answer.status, answer.content_type);
    let (seal, body) = (answer.seal.clone(), answer.body.clone());
    let fits = |bytes: &Vec<u8>| bytes.len() <= bytes_max;
    let without_vts = service.without_vts(&answer);
    let bytes = Some(emit(answer, form.is_head))
        .filter(fits)
        .or_else(|| Some(emit(without_vts?, form.is_head)).filter(fits))
        .or_else(|| {
            let location = format!("http://{}{}", form.local, form.path);
            let mut larger = service.too_large(&body, content_type, location);
            larger.seal = seal;
            Some(emit(larger, form.is_head))
                .filter(|_| status < 400)
                .filter(fits)
        })
        .or_else(|| {
            let status = if status < 400 { 413 } else { status };
            Some(emit(Answer::new(status, "", ""), false)).filter(fits)
        });
    Outgoing {
        answer: bytes.map(Bytes::from),
        post,
        later,
    }
}

/// The datagram that carries a reply elsewhere; none when it does not fit.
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
