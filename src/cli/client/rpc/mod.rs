//! The client's side of JSON-RPC 2.0 over HTTP/1.1: one board, one connection kept alive.
//!
//! Results are handed on as the bytes the board sent, so that nothing a client stored is
//! re-encoded on its way to the terminal. With the cluster's key requests are signed and answers
//! checked ([`super::credential`]). No redirects, no retries but one: a request that certainly was
//! not taken, since the board had closed an idle connection or was started anew.

mod error;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub use error::{Answer, RpcError};

use super::credential::{Credential, Session, board_that_needs_tls};
use super::tls::Tls;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_runtime::tls::{self, Channel, ConnectError};
use roundel_security::rnd1::client::Received;
use roundel_service::exchange::Seal;

/// A board answers within this: the longest operation and a slow network.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// A connection opens within this, including the wait for a TLS handshake at a busy board.
const CONNECT_TIME_MAX: Duration = tls::HANDSHAKE_WAIT_MAX.saturating_add(Duration::from_secs(3));
/// Where documents are posted.
pub(crate) const RPC: &str = "/rpc";
/// A call that discloses and changes nothing.
const ECHO: &[u8] = br#"{"jsonrpc":"2.0","id":0,"method":"echo"}"#;
/// Where a session begins.
pub(crate) const CHALLENGE: &str = "/rnd1";
/// Statuses of refusals that a board may send before it has looked at the key: whoever forges one
/// says no, and nothing else.
pub(crate) const UNPROVED: [u16; 7] = [400, 401, 403, 408, 413, 421, 503];
/// Bytes of an answer: the state of the largest ring, with room.
const ANSWER_BYTES_MAX: usize = 8 * limit::MESSAGE_BYTES_MAX;

#[derive(Serialize)]
struct Call<'a, P: ?Sized> {
    jsonrpc: &'static str,
    id: u64,
    method: &'a str,
    params: &'a P,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forward: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cond: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quorum: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dry: Option<bool>,
}

impl<'a, P: ?Sized> Call<'a, P> {
    fn new(id: u64, method: &'a str, params: &'a P, route: &'a Route) -> Self {
        Call {
            jsonrpc: "2.0",
            id,
            method,
            params,
            dest: route.dest.as_deref(),
            forward: route.forward.then_some(true),
            cond: route.cond.as_deref(),
            quorum: route.quorum,
            dry: route.dry.then_some(true),
        }
    }
}

#[derive(Deserialize)]
struct Envelope {
    result: Option<Box<RawValue>>,
    error: Option<Answer>,
}

impl Envelope {
    fn is_empty(&self) -> bool {
        self.result.is_none() && self.error.is_none()
    }

    /// A `null` result reads as none.
    fn result(self) -> Result<Box<RawValue>, Answer> {
        match (self.error, self.result) {
            (Some(error), _) => Err(error),
            (None, Some(result)) => Ok(result),
            (None, None) => Ok(RawValue::NULL.to_owned()),
        }
    }
}

/// An answer of a batch.
#[derive(Deserialize)]
struct Numbered {
    id: u64,
    result: Option<Box<RawValue>>,
    error: Option<Answer>,
}

/// Where a call goes beyond the board it is sent to.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// The `dest` member.
    pub dest: Option<String>,
    /// The `forward` member.
    pub forward: bool,
    /// The `cond` member.
    pub cond: Option<String>,
    /// The `quorum` member.
    pub quorum: Option<usize>,
    /// The `dry` member.
    pub dry: bool,
}

/// A board and the connection to it.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    tls: Tls,
    credential: Credential,
    session: Option<Session>,
    connection: Option<SendRequest<Full<Bytes>>>,
    calls: u64,
    answer_time_max: Duration,
}

impl Client {
    /// A client of the board at `address`; nothing is sent yet.
    pub fn new(address: SocketAddr) -> Self {
        Client {
            address,
            tls: Tls::Off,
            credential: Credential::None,
            session: None,
            connection: None,
            calls: 0,
            answer_time_max: ANSWER_TIME_MAX,
        }
    }

    /// Another client of the same board, with a connection of its own.
    pub fn another(&self) -> Self {
        Client {
            credential: self.credential.clone(),
            answer_time_max: self.answer_time_max,
            ..Client::new(self.address).with_tls(self.tls)
        }
    }

    /// A client of another board of the ring. It keeps the cluster key. A token is dropped, because
    /// the other board's id is not pinned.
    pub fn of_member(&self, address: SocketAddr) -> Self {
        match self.credential {
            Credential::Key(_) => Client::new(address).with_credential(self.credential.clone()),
            Credential::Token(_) | Credential::None => Client::new(address),
        }
    }

    /// Waits up to `time` for each answer.
    pub fn with_answer_time_max(mut self, time: Duration) -> Self {
        self.answer_time_max = time;
        self
    }

    /// Speaks TLS, or not.
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = tls;
        self
    }

    /// Proves itself with this.
    pub fn with_credential(mut self, credential: Credential) -> Self {
        self.credential = credential;
        self
    }

    /// The TLS setting in use. With the cluster key, the first call to a private ring turns it on.
    pub fn tls(&self) -> Tls {
        self.tls
    }

    /// The board's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Calls a method of the board; the result is as the board sent it.
    ///
    /// # Errors
    /// [`RpcError`]; after `Silent` and `Broken` the call may have been carried out.
    pub async fn call<P: Serialize + ?Sized>(
        &mut self,
        method: &str,
        params: &P,
    ) -> Result<Box<RawValue>, RpcError> {
        self.call_routed(method, params, &Route::default()).await
    }

    /// Calls a method and reads its result.
    ///
    /// # Errors
    /// As [`Client::call`]; a result of another shape is [`RpcError::Foreign`].
    pub async fn call_as<T: DeserializeOwned, P: Serialize + ?Sized>(
        &mut self,
        method: &str,
        params: &P,
    ) -> Result<T, RpcError> {
        let result = self.call(method, params).await?;
        serde_json::from_str(result.get()).map_err(|_| self.foreign(200, result.get().as_bytes()))
    }

    /// Calls a method of the board or of the one `route` names.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn call_routed<P: Serialize + ?Sized>(
        &mut self,
        method: &str,
        params: &P,
        route: &Route,
    ) -> Result<Box<RawValue>, RpcError> {
        self.calls += 1;
        let call = Call::new(self.calls, method, params, route);
        let body = serde_json::to_vec(&call).expect("our own requests are JSON");
        let (status, body) = self.post_in_time(Bytes::from(body)).await?;
        match serde_json::from_slice::<Envelope>(&body) {
            Ok(envelope) if status == 200 || !envelope.is_empty() => {
                envelope.result().map_err(RpcError::Answer)
            }
            _ => Err(self.foreign(status, &body)),
        }
    }

    async fn post_in_time(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let limit = self.answer_time_max;
        match tokio::time::timeout(limit, self.post(body)).await {
            Ok(answer) => answer,
            Err(_) => {
                self.connection = None;
                Err(RpcError::Silent {
                    address: self.address,
                    seconds: limit.as_secs(),
                })
            }
        }
    }

    /// Sends several calls without parameters as one batch; the results are in the order of the
    /// calls.
    ///
    /// # Errors
    /// As [`Client::call`], when there is no answer to the batch. A call the board refused, or
    /// left without an answer, is an error of its own.
    pub async fn batch(
        &mut self,
        calls: &[(&str, Route)],
    ) -> Result<Vec<Result<Box<RawValue>, RpcError>>, RpcError> {
        let none = serde_json::Map::new();
        let first = self.calls + 1;
        self.calls += calls.len() as u64;
        let requests: Vec<_> = calls
            .iter()
            .zip(first..)
            .map(|((method, route), id)| Call::new(id, method, &none, route))
            .collect();
        let body = serde_json::to_vec(&requests).expect("our own requests are JSON");
        let (status, body) = self.post_in_time(Bytes::from(body)).await?;
        let answers: Vec<Numbered> =
            serde_json::from_slice(&body).map_err(|_| self.foreign(status, &body))?;
        let mut results: Vec<_> = calls
            .iter()
            .map(|_| Err(self.foreign(status, b"a batch without an answer to each call")))
            .collect();
        for answer in answers {
            let index = answer.id.checked_sub(first).map(|index| index as usize);
            if let Some(slot) = index.and_then(|index| results.get_mut(index)) {
                let (result, error) = (answer.result, answer.error);
                *slot = Envelope { result, error }
                    .result()
                    .map_err(RpcError::Answer);
            }
        }
        Ok(results)
    }

    fn foreign(&self, status: u16, body: &[u8]) -> RpcError {
        RpcError::Foreign {
            address: self.address,
            status,
            excerpt: String::from_utf8_lossy(body).chars().take(80).collect(),
        }
    }

    /// Sends a document, and a second time when it certainly was not taken: the board had closed an
    /// idle connection, or has been started anew and knows nothing of the session.
    async fn post(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let resumed = self.session.is_some();
        let (status, answer) = self.post_proved(body.clone()).await?;
        if status == 401 && resumed && self.session.is_none() {
            return self.post_proved(body).await;
        }
        Ok((status, answer))
    }

    async fn post_proved(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let address = self.address;
        if let (Credential::Key(key), None) = (&self.credential, &self.session) {
            let key = key.clone();
            let answer = self
                .exchange(Method::GET, CHALLENGE, None, Bytes::new())
                .await?;
            let session = Session::begin(&key, &answer.body);
            self.session = Some(session.map_err(|source| RpcError::Challenge { address, source })?);
            if let Some(id) = board_that_needs_tls(&answer.body)
                && let Some(refusal) = self.switch_to_tls(id).await?
            {
                return Ok(refusal);
            }
        }
        self.post_in_session(body).await
    }

    /// Continues over TLS with the board of a private ring, or returns its refusal.
    ///
    /// Anybody could have sent `id`. The signed answer to an empty call proves that the board with
    /// this id has the cluster key, before any key or value is sent to it.
    async fn switch_to_tls(&mut self, id: Id) -> Result<Option<(u16, Bytes)>, RpcError> {
        let mut pinned = self.another().with_tls(Tls::Pinned(tls::Pin(id)));
        pinned.session = self.session.take();
        let answer = pinned.post_in_session(Bytes::from_static(ECHO)).await?;
        if answer.0 != 200 {
            return Ok(Some(answer));
        }
        (self.tls, self.session, self.connection) = (pinned.tls, pinned.session, pinned.connection);
        Ok(None)
    }

    async fn post_in_session(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let address = self.address;
        let host = address.to_string();
        let (shown, seq) = match (&self.credential, &mut self.session) {
            (Credential::Token(token), _) => (Some(token.clone()), 0),
            (Credential::Key(_), Some(session)) => {
                let (shown, seq) = session.sign(RPC, &host, &body);
                let shown = HeaderValue::try_from(shown);
                (Some(shown.expect("credentials are printable")), seq)
            }
            _ => (None, 0),
        };
        let answer = self.exchange(Method::POST, RPC, shown, body).await?;
        let Some(session) = &self.session else {
            return Ok((answer.status, answer.body));
        };
        let received = Received {
            status: answer.status,
            content_type: &answer.content_type,
            body: &answer.body,
            proof: &answer.proof,
        };
        let proved = session.check(RPC, &host, seq, &received);
        if answer.status == 401 && answer.proof.is_empty() {
            self.session = None;
        } else if !(proved || answer.proof.is_empty() && UNPROVED.contains(&answer.status)) {
            return Err(RpcError::Unproved { address });
        }
        Ok((answer.status, answer.body))
    }

    async fn exchange(
        &mut self,
        method: Method,
        target: &str,
        shown: Option<HeaderValue>,
        body: Bytes,
    ) -> Result<Came, RpcError> {
        let again = (method.clone(), shown.clone(), body.clone());
        match self.exchange_once(method, target, shown, body).await {
            Err(error) if error.unsent => {
                let (method, shown, body) = again;
                let second = self.exchange_once(method, target, shown, body).await;
                second.map_err(|error| error.error)
            }
            other => other.map_err(|error| error.error),
        }
    }

    async fn exchange_once(
        &mut self,
        method: Method,
        target: &str,
        shown: Option<HeaderValue>,
        body: Bytes,
    ) -> Result<Came, PostError> {
        let address = self.address;
        let broken =
            |source: Box<dyn std::error::Error + Send + Sync>| RpcError::Broken { address, source };
        let reused = self.connection.is_some();
        let mut connection = match self.connection.take().filter(|c| !c.is_closed()) {
            Some(connection) => connection,
            None => connect(address, self.tls).await?,
        };
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, address.to_string())
            .header(ACCEPT, "application/json");
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(shown) = shown {
            request = request.header(AUTHORIZATION, shown);
        }
        let request = request
            .body(Full::new(body))
            .expect("a request of fixed parts is well formed");
        connection.ready().await.map_err(|error| PostError {
            unsent: reused,
            error: broken(error.into()),
        })?;
        let response = connection
            .send_request(request)
            .await
            .map_err(|error| PostError {
                unsent: reused && error.is_canceled(),
                error: broken(error.into()),
            })?;
        let text = |name: &str| {
            let value = response.headers().get(name).and_then(|it| it.to_str().ok());
            value.unwrap_or_default().to_owned()
        };
        let (content_type, proof) = (text("content-type"), text(Seal::FIELD));
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| PostError::from(broken(error)))?
            .to_bytes();
        self.connection = Some(connection);
        Ok(Came {
            status,
            content_type,
            proof,
            body,
        })
    }
}

/// An answer as it came.
struct Came {
    status: u16,
    content_type: String,
    /// Authentication-Info; empty when there is none.
    proof: String,
    body: Bytes,
}

struct PostError {
    /// The board certainly has not seen the request.
    unsent: bool,
    error: RpcError,
}

impl From<RpcError> for PostError {
    fn from(error: RpcError) -> Self {
        PostError {
            unsent: false,
            error,
        }
    }
}

/// Connects to a board, without a word of HTTP.
///
/// # Errors
/// [`RpcError`] of the connection; nothing was sent.
pub(crate) async fn open(address: SocketAddr, tls: Tls) -> Result<Channel, RpcError> {
    let refused = |source: io::Error| RpcError::Connect { address, source };
    let pin = match tls {
        Tls::Pinned(pin) => Some(pin),
        Tls::Off | Tls::Unpinned => None,
    };
    let opened = async {
        match tls {
            Tls::Off => tls::connect_plain(address).await,
            Tls::Pinned(_) | Tls::Unpinned => tls::connect(address, pin).await,
        }
    };
    let opened: Result<Channel, ConnectError> = tokio::time::timeout(CONNECT_TIME_MAX, opened)
        .await
        .map_err(|_| refused(io::ErrorKind::TimedOut.into()))?;
    opened.map_err(|error| match error {
        ConnectError::Tcp(source) => refused(source),
        ConnectError::OtherKey { found } => RpcError::OtherBoard {
            address,
            found,
            pinned: pin.is_some(),
        },
        source => RpcError::NoTls { address, source },
    })
}

async fn connect(address: SocketAddr, tls: Tls) -> Result<SendRequest<Full<Bytes>>, RpcError> {
    let channel = open(address, tls).await?;
    let (sender, connection) =
        handshake(TokioIo::new(channel))
            .await
            .map_err(|error| RpcError::Broken {
                address,
                source: error.into(),
            })?;
    // The task ends with the connection; its errors come out of the requests.
    tokio::spawn(connection);
    Ok(sender)
}
