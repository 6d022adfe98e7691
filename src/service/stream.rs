//! HTTP requests and responses whose bodies come in pieces: those of files, chunks and S3.
//!
//! Unlike an [`exchange::Request`](Request), a [`StreamRequest`] reaches the service before its
//! body is read. Nothing is received, and no `100 Continue` is sent, until the service asks for the
//! first piece. The runtime enforces the minimum rate, and disposes of a body that is left unread.

use std::future::Future;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::sync::lock;

use crate::exchange::{Answer, Request};
use crate::principal::{is_confidential, is_forwarded};
use crate::quota::{Class, RequestMemory, Source, Ticket};

/// The next piece of a body, or `None` at its end.
pub type PieceFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Option<Bytes>, BodyError>> + Send + 'a>>;

/// Returns whether the right by which a request was admitted still holds. Expiry does not end it.
pub type Grant = Arc<dyn Fn() -> bool + Send + Sync>;
/// The period in which a request that waits checks its [`Grant`].
pub const GRANT_PERIOD: Duration = Duration::from_secs(2);

/// The reason why a body ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The client paused for too long, or sent less than the minimum rate.
    #[error("the request body arrived too slowly; try again on a faster connection")]
    TooSlow,
    /// The connection broke, or the chunks are malformed. For a response: its source failed.
    #[error("the request body is cut short or its chunks are malformed; send the complete body")]
    Broken,
}

/// A body that is produced on demand.
pub trait Pieces: Send {
    /// Returns the next piece. It is not called again after the end or an error.
    fn next(&mut self) -> PieceFuture<'_>;

    /// Returns whether this response waits for events, so that its pieces may be far apart. The
    /// runtime then counts its connection as waiting, and drops the body when the client
    /// disconnects or the board stops.
    fn is_open_ended(&self) -> bool {
        false
    }
}

/// The services that the runtime provides for one request.
pub trait Carrier: Send + Sync {
    /// Returns whether the connection is exempt from the limits on each source.
    fn is_exempt(&self) -> bool;

    /// Reports that the client has valid credentials.
    fn authenticate(&self);

    /// Runs a computation on another thread. Jobs run one at a time, in order.
    fn offload(&self, job: Box<dyn FnOnce() + Send>);

    /// Closes the connection, because another client needs its transfer slot.
    fn disconnect(&self) {}
}

/// Header fields in order, with lower-case names. A name may repeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers(pub Vec<(String, String)>);

impl Headers {
    /// Returns the first value of the field with this lower-case name.
    pub fn get(&self, name: &str) -> Option<&str> {
        let field = self.iter().find(|(known, _)| *known == name);
        field.map(|(_, value)| value)
    }

    /// Returns all values of the field with this lower-case name, joined with commas.
    pub fn joined(&self, name: &str) -> Option<String> {
        let fields = self.iter().filter(|(known, _)| *known == name);
        let values: Vec<&str> = fields.map(|(_, value)| value).collect();
        (!values.is_empty()).then(|| values.join(","))
    }

    /// Returns the names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Sets a field, and removes its other values. The name may have any case.
    pub fn set(&mut self, name: &str, value: impl Into<String>) {
        let name = name.to_ascii_lowercase();
        self.0.retain(|(known, _)| *known != name);
        self.0.push((name, value.into()));
    }
}

/// A request whose body has not been read yet.
pub struct StreamRequest {
    /// The method, target, addresses and known header fields. Its body is empty.
    pub head: Request,
    /// All header fields. A value that is not UTF-8 was read as Latin-1.
    pub headers: Headers,
    /// The length of the body in bytes; `None` if it is chunked. A request with neither
    /// Content-Length nor Transfer-Encoding has the length 0.
    pub length: Option<u64>,
    /// See `http/login_probe`.
    pub may_be_login_probe: bool,
    /// The client of a request for `/files` or a chunk.
    pub(crate) author: Option<roundel_proto::object::history::Author>,
    pub account: Arc<Account>,
    /// The mutex is never locked. It lets futures hold a shared reference to the request.
    body: Mutex<Box<dyn Pieces>>,
}

/// The sender of a streamed request, and what the request is charged for.
pub struct Account {
    pub carrier: Arc<dyn Carrier>,
    pub(crate) source: Mutex<Source>,
    /// Holds the work permit, until the request waits for its client or for a transfer slot.
    pub(crate) ticket: Mutex<Option<Arc<Ticket>>>,
    /// The charge for a body that is kept in memory.
    pub(crate) memory: Mutex<Option<RequestMemory>>,
    /// Checked for each piece of the request and of the response.
    grant: Mutex<Option<Grant>>,
    /// A hash of the client's valid credentials; 0 without any.
    pub(crate) credential: Mutex<u64>,
}

impl StreamRequest {
    /// Creates a request of a client that is not authenticated yet.
    pub fn new(
        head: Request,
        headers: Headers,
        length: Option<u64>,
        body: Box<dyn Pieces>,
        carrier: Arc<dyn Carrier>,
    ) -> Self {
        let source = Source {
            address: head.from.ip().to_canonical(),
            class: match carrier.is_exempt() && !is_forwarded(head.from.ip()) {
                true => Class::Exempt,
                false => Class::Unauthenticated,
            },
        };
        let account = Account {
            carrier,
            source: Mutex::new(source),
            ticket: Mutex::default(),
            memory: Mutex::default(),
            grant: Mutex::default(),
            credential: Mutex::default(),
        };
        StreamRequest {
            head,
            headers,
            length,
            may_be_login_probe: false,
            author: None,
            account: Arc::new(account),
            body: Mutex::new(body),
        }
    }

    /// Returns the first value of the header field with this lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)
    }

    /// Returns the path and the query, both still percent-encoded.
    pub fn path_and_query(&self) -> (&str, &str) {
        let target = self.head.target.as_str();
        target.split_once('?').unwrap_or((target, ""))
    }

    /// Returns whether the request came over TLS or from this board.
    pub fn is_confidential(&self) -> bool {
        is_confidential(&self.head)
    }

    /// Returns the next piece of the body, or `None` at its end. The first call sends
    /// `100 Continue` to a client that waits for it.
    ///
    /// # Errors
    /// [`BodyError`].
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, BodyError> {
        self.account.release_permit();
        let body = self.body.get_mut().unwrap_or_else(PoisonError::into_inner);
        let piece = body.next().await;
        self.account.check_grant().and(piece)
    }

    /// Returns the rest of the body. Over HTTP/2 it may be read while the response is sent, and a
    /// future of its [`Pieces::next`] may be dropped without losing a piece.
    pub fn into_body(self) -> Box<dyn Pieces> {
        let body = self.body.into_inner();
        body.unwrap_or_else(PoisonError::into_inner)
    }
}

impl Account {
    /// Makes the request end when this no longer holds.
    pub(crate) fn depend_on(&self, grant: impl Fn() -> bool + Send + Sync + 'static) {
        *lock(&self.grant) = Some(Arc::new(grant));
    }

    pub fn check_grant(&self) -> Result<(), BodyError> {
        self.grant()
            .is_none_or(|it| it())
            .then_some(())
            .ok_or(BodyError::Broken)
    }

    /// Returns the grant, for a response that outlives its request.
    pub fn grant(&self) -> Option<Grant> {
        lock(&self.grant).clone()
    }

    pub fn set_credential(&self, credential: impl Hash) {
        let mut hasher = DefaultHasher::new();
        credential.hash(&mut hasher);
        *lock(&self.credential) = hasher.finish();
    }

    pub(crate) fn source(&self) -> Source {
        *lock(&self.source)
    }

    pub fn release_permit(&self) {
        *lock(&self.ticket) = None;
    }
}

/// The body of a [`StreamAnswer`].
pub enum AnswerBody {
    /// A complete body. The runtime omits it for HEAD.
    Whole(Bytes),
    /// A body in pieces. It is chunked unless the response has a Content-Length. An error closes
    /// the connection, so that the client cannot take the body for complete.
    Pieces(Box<dyn Pieces>),
}

/// The response to a [`StreamRequest`].
pub struct StreamAnswer {
    /// The HTTP status.
    pub status: u16,
    /// The header fields. The runtime adds Date, and the Content-Length of a complete body, unless
    /// they are set. It leaves out a field with control characters.
    pub headers: Headers,
    /// The body.
    pub body: AnswerBody,
    /// The client may stop reading for a long time, as a media player does.
    pub may_pause: bool,
}

impl StreamAnswer {
    /// Creates a response without a body.
    pub fn empty(status: u16) -> Self {
        StreamAnswer {
            status,
            headers: Headers::default(),
            body: AnswerBody::Whole(Bytes::new()),
            may_pause: false,
        }
    }

    /// Creates a response with a complete body.
    pub fn new(status: u16, content_type: &str, body: impl Into<Bytes>) -> Self {
        StreamAnswer {
            body: AnswerBody::Whole(body.into()),
            ..StreamAnswer::empty(status).with("content-type", content_type)
        }
    }

    /// Sets a header field.
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.set(name, value);
        self
    }
}

impl From<Answer> for StreamAnswer {
    fn from(answer: Answer) -> Self {
        let mut converted = match answer.content_type {
            "" => StreamAnswer::empty(answer.status),
            content_type => StreamAnswer::new(answer.status, content_type, answer.body),
        };
        for (name, value) in answer.headers {
            converted.headers.set(name, value);
        }
        converted
    }
}
