//! A JSON-RPC 2.0 client over HTTP/1.1, with one keep-alive connection to one board.
//!
//! Results are returned as the bytes that the board sent, so that stored values are never
//! re-encoded on their way to the terminal. With the cluster key, requests are signed and responses
//! verified ([`super::credential`]). Redirects are not followed. A request is retried once, and
//! only if it certainly was not executed: the board had closed an idle connection, or has
//! restarted.

mod body;
mod error;
mod result;
mod transfer;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub(crate) use body::RequestBody;
pub use error::{Answer, RpcError};
pub(crate) use result::{Parsed, Routed};

use super::credential::{Credential, Session, board_that_needs_tls};
use super::zone;
use crate::output::out::note;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_runtime::client::{Connector, ReceiveError, SendError, Tls, receive};
use roundel_runtime::tls::{self, Channel, ConnectError};
use roundel_security::rnd1::client::Received;
use roundel_service::exchange::Seal;
use roundel_service::ownership::CONFIRMED_MARK;

/// Tells the user that a command has confirmed the ring.
pub(crate) const HAS_OWNER: &str = "this ring now has an owner. If `roundel nodes` lists a board \
    that is not yours, revoke it with `roundel key revoke`. Later boards wait until you accept \
    them, on the web page or with `roundel key accept`. Other machines and accounts need `roundel \
    login`, except to read the keys below public/";

/// The default reply timeout: the longest operation, plus a margin for a slow network.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// The path of the JSON-RPC endpoint.
pub(crate) const RPC: &str = "/rpc";
/// A call that discloses and changes nothing.
const ECHO: &[u8] = br#"{"jsonrpc":"2.0","id":0,"method":"echo"}"#;
/// The path that serves the challenge for a new session.
pub(crate) const CHALLENGE: &str = "/rnd1";
/// HTTP statuses that a board may send unsigned, before it has checked the key. A forged one can
/// only make a call fail.
pub(crate) const UNSIGNED_STATUSES: [u16; 7] = [400, 401, 403, 408, 413, 421, 503];
/// The maximum size of a response: the state of the largest ring, plus a margin.
const RESPONSE_BYTES_MAX: usize = 8 * limit::MESSAGE_BYTES_MAX;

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
    /// Null if the board could not parse the request.
    #[serde(default)]
    id: serde_json::Value,
    result: Option<Box<RawValue>>,
    error: Option<Answer>,
}

impl Envelope {
    fn is_empty(&self) -> bool {
        self.result.is_none() && self.error.is_none()
    }

    /// Converts to a `Result`. A `null` result deserializes as `None`, and is restored here.
    fn result(self) -> Result<Box<RawValue>, Answer> {
        match (self.error, self.result) {
            (Some(error), _) => Err(error),
            (None, Some(result)) => Ok(result),
            (None, None) => Ok(RawValue::NULL.to_owned()),
        }
    }
}

/// The optional request members that control where and how a call runs.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// `dest`: the boards that should run the call.
    pub dest: Option<String>,
    /// `forward`: lets the board forward the call to its destination.
    pub forward: bool,
    /// `cond`: a JavaScript condition that must hold.
    pub cond: Option<String>,
    /// `quorum`: the number of boards that should run the call.
    pub quorum: Option<usize>,
    /// `dry`: requests a dry run.
    pub dry: bool,
}

/// A JSON-RPC client for one board.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    tls: Tls,
    credential: Credential,
    session: Option<Session>,
    connection: Connector<RequestBody>,
    calls: u64,
    reply_timeout: Duration,
}

impl Client {
    /// Creates a client for the board at `address`, without connecting yet.
    pub fn new(address: SocketAddr) -> Self {
        Client {
            address,
            tls: Tls::Off,
            credential: Credential::None,
            session: None,
            connection: Connector::default(),
            calls: 0,
            reply_timeout: REPLY_TIMEOUT,
        }
    }

    /// Returns a new client for the same board, with its own connection.
    pub fn another(&self) -> Self {
        Client {
            credential: self.credential.clone(),
            reply_timeout: self.reply_timeout,
            ..Client::new(self.address).with_tls(self.tls)
        }
    }

    /// Returns a client for another board of the ring. It keeps the cluster key. A token is
    /// dropped, because the other board's id is not pinned.
    pub fn of_member(&self, address: SocketAddr) -> Self {
        match self.credential {
            Credential::Key(_) => Client::new(address).with_credential(self.credential.clone()),
            Credential::Token(_) | Credential::None => Client::new(address),
        }
    }

    pub(crate) fn credential(&self) -> Credential {
        self.credential.clone()
    }

    /// Sets the timeout for each reply.
    pub fn with_answer_time_max(mut self, time: Duration) -> Self {
        self.reply_timeout = time;
        self
    }

    /// Sets the TLS mode.
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = tls;
        self
    }

    /// Sets the credential to authenticate with.
    pub fn with_credential(mut self, credential: Credential) -> Self {
        self.credential = credential;
        self
    }

    /// Returns the TLS mode in use. With the cluster key, the first call to a private ring turns
    /// TLS on.
    pub fn tls(&self) -> Tls {
        self.tls
    }

    /// Returns whether the client authenticates, with the cluster key or a token.
    pub(crate) fn has_credential(&self) -> bool {
        !matches!(self.credential, Credential::None)
    }

    /// Returns the board's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Calls a method and returns the result as the board sent it.
    ///
    /// # Errors
    /// See [`RpcError`]. After `Silent` or `Broken` the call may have been executed.
    pub async fn call<P: Serialize + ?Sized>(
        &mut self,
        method: &str,
        params: &P,
    ) -> Result<Box<RawValue>, RpcError> {
        self.call_routed(method, params, &Route::default()).await
    }

    /// Calls a method and deserializes its result.
    ///
    /// # Errors
    /// As [`Client::call`]. A result that does not match `T` is [`RpcError::Foreign`].
    pub async fn call_as<T: DeserializeOwned, P: Serialize + ?Sized>(
        &mut self,
        method: &str,
        params: &P,
    ) -> Result<T, RpcError> {
        let result = self.call(method, params).await?;
        self.parse(&result)
    }

    /// Calls a method on this board, or on those that `route` names.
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
        let (status, body) = self.post_with_timeout(Bytes::from(body)).await?;
        match serde_json::from_slice::<Envelope>(&body) {
            Ok(envelope) if status == 200 || !envelope.is_empty() => {
                let result = envelope.result().map_err(RpcError::Answer)?;
                if result.get().starts_with(CONFIRMED_MARK) {
                    note(HAS_OWNER);
                }
                Ok(result)
            }
            _ => Err(self.unexpected_response(status, &body)),
        }
    }

    async fn post_with_timeout(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let limit = self.reply_timeout;
        match tokio::time::timeout(limit, self.post(body)).await {
            Ok(reply) => reply,
            Err(_) => {
                self.connection.close();
                Err(RpcError::Silent {
                    address: self.address,
                    seconds: limit.as_secs(),
                })
            }
        }
    }

    /// Sends several parameterless calls as one batch. The results are in the order of the calls.
    ///
    /// # Errors
    /// As [`Client::call`], if the batch as a whole fails. A call that the board refused or did not
    /// answer has its own error in the list.
    pub async fn batch(
        &mut self,
        calls: &[(&str, Route)],
    ) -> Result<Vec<Result<Box<RawValue>, RpcError>>, RpcError> {
        let no_params = serde_json::Map::new();
        let first = self.calls + 1;
        self.calls += calls.len() as u64;
        let requests: Vec<_> = calls
            .iter()
            .zip(first..)
            .map(|((method, route), id)| Call::new(id, method, &no_params, route))
            .collect();
        let body = serde_json::to_vec(&requests).expect("our own requests are JSON");
        let (status, body) = self.post_with_timeout(Bytes::from(body)).await?;
        let replies: Vec<Envelope> =
            serde_json::from_slice(&body).map_err(|_| self.unexpected_response(status, &body))?;
        let mut results: Vec<_> = calls
            .iter()
            .map(|_| {
                Err(self.unexpected_response(status, b"a batch without an answer to each call"))
            })
            .collect();
        for reply in replies {
            let index = reply.id.as_u64().and_then(|id| id.checked_sub(first));
            if let Some(slot) = index.and_then(|index| results.get_mut(index as usize)) {
                *slot = reply.result().map_err(RpcError::Answer);
            }
        }
        Ok(results)
    }

    fn unexpected_response(&self, status: u16, body: &[u8]) -> RpcError {
        RpcError::Foreign {
            address: self.address,
            status,
            excerpt: String::from_utf8_lossy(body).chars().take(80).collect(),
        }
    }

    /// Posts a request. Sends it a second time if it certainly was not executed: the board had
    /// closed an idle connection, or has restarted and lost the session.
    async fn post(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let resumed = self.session.is_some();
        let (status, reply) = self.post_authenticated(body.clone()).await?;
        if status == 401 && resumed && self.session.is_none() {
            return self.post_authenticated(body).await;
        }
        Ok((status, reply))
    }

    async fn post_authenticated(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let address = self.address;
        if let (Credential::Key(key), None) = (&self.credential, &self.session) {
            let key = key.clone();
            let reply = self
                .exchange(Method::GET, CHALLENGE, None, Bytes::new())
                .await?;
            let session = Session::begin(&key, &reply.body);
            self.session = Some(session.map_err(|source| RpcError::Challenge { address, source })?);
            if let Some(id) = board_that_needs_tls(&reply.body)
                && let Some(refusal) = self.switch_to_tls(id).await?
            {
                return Ok(refusal);
            }
        }
        self.post_in_session(body).await
    }

    /// Continues over TLS with the board of a private ring, or returns its refusal.
    ///
    /// Anybody could have sent `id`. The signed reply to an empty call proves that the board with
    /// this id has the cluster key, before any key or value is sent to it.
    async fn switch_to_tls(&mut self, id: Id) -> Result<Option<(u16, Bytes)>, RpcError> {
        let mut pinned = self.another().with_tls(Tls::Pinned(tls::Pin(id)));
        pinned.session = self.session.take();
        let reply = pinned.post_in_session(Bytes::from_static(ECHO)).await?;
        if reply.0 != 200 {
            return Ok(Some(reply));
        }
        (self.tls, self.session, self.connection) = (pinned.tls, pinned.session, pinned.connection);
        Ok(None)
    }

    async fn post_in_session(&mut self, body: Bytes) -> Result<(u16, Bytes), RpcError> {
        let address = self.address;
        let host = zone::host_header(address);
        let (authorization, seq) = match (&self.credential, &mut self.session) {
            (Credential::Token(token), _) => (Some(token.clone()), 0),
            (Credential::Key(_), Some(session)) => {
                let (authorization, seq) = session.sign(RPC, &host, &body);
                let authorization = HeaderValue::try_from(authorization);
                (Some(authorization.expect("credentials are printable")), seq)
            }
            _ => (None, 0),
        };
        let reply = self
            .exchange(Method::POST, RPC, authorization, body)
            .await?;
        let Some(session) = &self.session else {
            return Ok((reply.status, reply.body));
        };
        let received = Received {
            status: reply.status,
            content_type: &reply.content_type,
            body: &reply.body,
            proof: &reply.proof,
        };
        let is_authentic = session.check(RPC, &host, seq, &received);
        if reply.status == 401 && reply.proof.is_empty() {
            self.session = None;
        } else if !(is_authentic
            || reply.proof.is_empty() && UNSIGNED_STATUSES.contains(&reply.status))
        {
            return Err(RpcError::Unproved { address });
        }
        Ok((reply.status, reply.body))
    }

    async fn exchange(
        &mut self,
        method: Method,
        target: &str,
        authorization: Option<HeaderValue>,
        body: Bytes,
    ) -> Result<HttpResponse, RpcError> {
        let address = self.address;
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, zone::host_header(address))
            .header(ACCEPT, "application/json");
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request
            .body(RequestBody::Whole(body))
            .expect("a request of fixed parts is well formed");
        let response = self.transmit(request).await?;
        let response = receive(response, RESPONSE_BYTES_MAX).await;
        let response = response.map_err(|error| RpcError::Broken {
            address,
            source: match error {
                ReceiveError::Broken(error) => error.into(),
                ReceiveError::TooLarge => "the response is too large".into(),
            },
        })?;
        let text = |name: &str| {
            let value = response.headers().get(name).and_then(|it| it.to_str().ok());
            value.unwrap_or_default().to_owned()
        };
        let (content_type, proof) = (text("content-type"), text(Seal::FIELD));
        let status = response.status().as_u16();
        Ok(HttpResponse {
            status,
            content_type,
            proof,
            body: response.into_body().into(),
        })
    }

    async fn transmit(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, RpcError> {
        let (address, tls) = (self.address, self.tls);
        let response = self.connection.send(address, tls, request).await;
        let response = response.map_err(|error| match error {
            SendError::Connect(error) => refusal(address, tls, error),
            SendError::Broken(error) => RpcError::Broken {
                address,
                source: error.into(),
            },
        })?;
        zone::note_link(address);
        Ok(response)
    }
}

/// A raw HTTP response.
struct HttpResponse {
    status: u16,
    content_type: String,
    /// The `Authentication-Info` header, or empty if there is none.
    proof: String,
    body: Bytes,
}

/// Opens a TCP or TLS connection to a board, without sending any HTTP.
///
/// # Errors
/// An [`RpcError`] for the connection. No request was sent.
pub(crate) async fn open(address: SocketAddr, tls: Tls) -> Result<Channel, RpcError> {
    (tls.open(address).await).map_err(|error| refusal(address, tls, error))
}

fn refusal(address: SocketAddr, tls: Tls, error: ConnectError) -> RpcError {
    match error {
        ConnectError::Tcp(source) => RpcError::Connect { address, source },
        ConnectError::OtherKey { found } => RpcError::OtherBoard {
            address,
            found,
            pinned: tls != Tls::Unpinned,
        },
        source => RpcError::NoTls { address, source },
    }
}
