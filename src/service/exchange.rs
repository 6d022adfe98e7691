//! HTTP requests and responses as plain values, independent of the transport.
//!
//! The runtime reads a [`Request`] from a connection or a datagram and executes an [`Answer`]: it
//! waits for `delay`, then writes the response, or sends `post`. This module does no I/O.

use std::borrow::Cow;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_base::sync::lock;
use roundel_security::rnd1::{Credentials, Party, ResponseSigner};

pub use super::address::Transport;

/// The header fields that roundel uses. Each may occur once, unless noted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The Host header.
    pub host: Option<String>,
    /// The Origin header.
    pub origin: Option<String>,
    /// The Authorization header.
    pub authorization: Option<String>,
    /// The Content-Type header.
    pub content_type: Option<String>,
    /// The Content-Encoding header.
    pub content_encoding: Option<String>,
    /// Accept; several fields are joined with a comma.
    pub accept: Option<String>,
    /// Accept-Encoding; several fields are joined with a comma.
    pub accept_encoding: Option<String>,
    /// If-None-Match; several fields are joined with a comma.
    pub if_none_match: Option<String>,
    /// If-Match; several fields are joined with a comma.
    pub if_match: Option<String>,
    /// X-Async-Location, or Round's spelling X-Aync-Location.
    pub async_location: Option<String>,
    /// Cookie; several fields are joined with a semicolon.
    pub cookie: Option<String>,
    /// The SOAPACTION header.
    pub soap_action: Option<String>,
    /// GENA's NT header (notification type).
    pub nt: Option<String>,
    /// GENA's CALLBACK header.
    pub callback: Option<String>,
    /// GENA's TIMEOUT header.
    pub timeout: Option<String>,
    /// GENA's SID header (subscription id).
    pub sid: Option<String>,
}

/// An invalid header field; a client error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldError {
    /// The field occurs twice.
    #[error("header {0} occurs twice; send it once")]
    Repeated(&'static str),
    /// The value is not UTF-8.
    #[error("header {0} is not valid UTF-8; encode it as UTF-8")]
    Encoding(&'static str),
}

impl Fields {
    /// Collects the known fields from all header fields of a message.
    ///
    /// # Errors
    /// [`FieldError`].
    pub fn collect<'a>(
        all: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    ) -> Result<Self, FieldError> {
        let mut fields = Fields::default();
        for (name, value) in all {
            let (slot, known) = match name {
                n if n.eq_ignore_ascii_case("host") => (&mut fields.host, "Host"),
                n if n.eq_ignore_ascii_case("origin") => (&mut fields.origin, "Origin"),
                n if n.eq_ignore_ascii_case("authorization") => {
                    (&mut fields.authorization, "Authorization")
                }
                n if n.eq_ignore_ascii_case("content-type") => {
                    (&mut fields.content_type, "Content-Type")
                }
                n if n.eq_ignore_ascii_case("content-encoding") => {
                    (&mut fields.content_encoding, "Content-Encoding")
                }
                n if n.eq_ignore_ascii_case("accept") => (&mut fields.accept, "Accept"),
                n if n.eq_ignore_ascii_case("accept-encoding") => {
                    (&mut fields.accept_encoding, "Accept-Encoding")
                }
                n if n.eq_ignore_ascii_case("if-none-match") => {
                    (&mut fields.if_none_match, "If-None-Match")
                }
                n if n.eq_ignore_ascii_case("if-match") => (&mut fields.if_match, "If-Match"),
                n if n.eq_ignore_ascii_case("cookie") => (&mut fields.cookie, "Cookie"),
                n if n.eq_ignore_ascii_case("soapaction") => {
                    (&mut fields.soap_action, "SOAPACTION")
                }
                n if n.eq_ignore_ascii_case("nt") => (&mut fields.nt, "NT"),
                n if n.eq_ignore_ascii_case("callback") => (&mut fields.callback, "CALLBACK"),
                n if n.eq_ignore_ascii_case("timeout") => (&mut fields.timeout, "TIMEOUT"),
                n if n.eq_ignore_ascii_case("sid") => (&mut fields.sid, "SID"),
                n if n.eq_ignore_ascii_case("x-async-location")
                    || n.eq_ignore_ascii_case("x-aync-location") =>
                {
                    (&mut fields.async_location, "X-Async-Location")
                }
                _ => continue,
            };
            let value = std::str::from_utf8(value).map_err(|_| FieldError::Encoding(known))?;
            match slot {
                None => *slot = Some(value.trim().to_owned()),
                Some(before) if known.starts_with("Accept") || known.starts_with("If-") => {
                    before.push(',');
                    before.push_str(value);
                }
                Some(before) if known == "Cookie" => {
                    before.push(';');
                    before.push_str(value);
                }
                Some(_) => return Err(FieldError::Repeated(known)),
            }
        }
        Ok(fields)
    }
}

/// A client request.
#[derive(Clone, Debug)]
pub struct Request {
    /// GET, POST, …, as sent.
    pub method: String,
    /// Path and query.
    pub target: String,
    /// 0 or 1: HTTP/1.0 or HTTP/1.1.
    pub minor: u8,
    /// The known header fields, or the reason why they are invalid.
    pub fields: Result<Fields, FieldError>,
    /// The body.
    pub body: Bytes,
    /// The client's address.
    pub from: SocketAddr,
    /// The local HTTP address at which the request arrived.
    pub local: SocketAddr,
    /// Whether the request came over TLS.
    pub secure: bool,
    /// The kernel has confirmed that the client runs on this board as root or as the board's own
    /// user. That is never known of a datagram.
    pub is_privileged: bool,
    /// The transport that carried the request.
    pub transport: Transport,
}

impl Request {
    /// Returns the size in bytes of the target and the retained header fields.
    pub fn head_bytes(&self) -> usize {
        let fields = self.fields.as_ref().map_or(0, |it| {
            let all = [
                &it.host,
                &it.origin,
                &it.authorization,
                &it.content_type,
                &it.content_encoding,
                &it.accept,
                &it.accept_encoding,
                &it.if_none_match,
                &it.if_match,
                &it.async_location,
                &it.cookie,
                &it.soap_action,
                &it.nt,
                &it.callback,
                &it.timeout,
                &it.sid,
            ];
            all.into_iter().flatten().map(String::len).sum()
        });
        self.target.len() + fields
    }
}

/// A reply to be sent to an address other than the request's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Post {
    /// The destination, already validated.
    pub to: SocketAddr,
    /// The transport to use.
    pub transport: Transport,
    /// The request path at the destination.
    pub path: Cow<'static, str>,
    /// The JSON body.
    pub body: Bytes,
}

/// Work that continues after the response and produces a reply to post. Only the first clone to
/// call [`Work::finish`] runs it.
#[derive(Clone)]
pub struct Work(Arc<Mutex<Option<WorkFuture>>>);

type WorkFuture = Pin<Box<dyn Future<Output = Post> + Send>>;

impl Work {
    pub(super) fn new(work: WorkFuture) -> Self {
        Work(Arc::new(Mutex::new(Some(work))))
    }

    /// Runs the work. Returns `None` if another clone has taken it.
    pub async fn finish(self) -> Option<Post> {
        let work = {
            let mut work = lock(&self.0);
            work.take()
        };
        Some(work?.await)
    }
}

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Work")
    }
}

impl PartialEq for Work {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Work {}

/// A response, and the work that the runtime must do for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// Content-Type of the body, when there is one.
    pub content_type: &'static str,
    /// Additional header fields.
    pub headers: Vec<(&'static str, String)>,
    /// The body; the transport omits it for HEAD.
    pub body: Bytes,
    /// The time to wait before anything is sent.
    pub delay: Duration,
    /// An additional reply to send to another address.
    pub post: Option<Post>,
    /// Work to run once the response is on its way; its result is posted.
    pub later: Option<Work>,
    /// Whether the response is suppressed over UDP.
    pub silent_over_udp: bool,
    /// Whether the body continues as the event feed (`service/web/feed.rs`). TCP only.
    pub feed: bool,
    /// Signs the response for a caller that signed its request.
    pub seal: Option<Arc<Seal>>,
}

/// The state needed to sign the response to a signed request, once its bytes are final.
#[derive(Debug)]
pub struct Seal {
    pub(super) signer: ResponseSigner,
    pub(super) credentials: Credentials,
}

impl PartialEq for Seal {
    fn eq(&self, other: &Self) -> bool {
        self.credentials == other.credentials
    }
}

impl Eq for Seal {}

impl Seal {
    /// The header that carries the proof.
    pub const FIELD: &'static str = "Authentication-Info";

    /// Returns the value of [`Seal::FIELD`] for a response as it is sent; `body` is empty for HEAD.
    pub fn proof(&self, status: u16, content_type: &str, body: &[u8]) -> String {
        self.signer.proof(status, content_type, body).to_string()
    }

    /// Returns the session of the request.
    pub(super) fn session(&self) -> Party {
        self.credentials.session
    }
}

impl Answer {
    /// Creates a response with a body.
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Answer {
            status,
            content_type,
            headers: Vec::new(),
            body: body.into(),
            delay: Duration::ZERO,
            post: None,
            later: None,
            silent_over_udp: false,
            feed: false,
            seal: None,
        }
    }

    /// Creates a JSON response.
    pub fn json(status: u16, body: impl Into<Bytes>) -> Self {
        Answer::new(status, "application/json", body)
    }

    /// Creates a response without a body, which is not sent at all over UDP.
    pub fn silent(status: u16) -> Self {
        Answer {
            silent_over_udp: true,
            ..Answer::new(status, "", Bytes::new())
        }
    }

    /// Adds the proof, if the response has a seal. The response must not change afterwards. The
    /// proof of a response to HEAD covers an empty body.
    pub fn sealed(mut self, is_head: bool) -> Self {
        let Some(seal) = self.seal.take() else {
            return self;
        };
        let body: &[u8] = if is_head { &[] } else { &self.body };
        let proof = seal.proof(self.status, self.content_type, body);
        self.with(Seal::FIELD, proof)
    }

    /// Adds a header field.
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}
