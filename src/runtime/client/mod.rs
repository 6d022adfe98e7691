//! A small HTTP client: numeric addresses only, one request at a time, optional keep-alive.
//!
//! The client follows no redirects and resolves no names. It serves the command line, replies sent
//! to a third party, and UPnP events. Boards use frames among themselves.

mod connector;

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use hyper::{Method, Request, Response};
use tokio::time::timeout;

pub use connector::{Connector, SendError, Tls, UNPINNED};

use crate::discovery::scope;
use crate::tls::ConnectError;
use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;

/// Maximum size of a response: a page of items or the replies of all boards, plus the envelope.
const RESPONSE_BYTES_MAX: usize = limit::ANSWERS_BYTES_MAX + 2 * limit::MESSAGE_BYTES_MAX;

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Nothing listens at the address, or the route is blocked. A fault of the environment.
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, #[source] ConnectError),
    /// The request timed out. Whether the server executed it is unknown.
    #[error("{0} did not respond within {1:?}")]
    Timeout(SocketAddr, Duration),
    /// The server closed the connection or does not speak HTTP. Whether it executed the request is
    /// unknown.
    #[error("the request to {0} was interrupted: {1}")]
    Broken(SocketAddr, #[source] hyper::Error),
    /// The response exceeds the size limit for this request.
    #[error("the response from {0} is larger than {1} bytes")]
    TooLarge(SocketAddr, usize),
    /// The path or content type is not valid in a request. A fault of the caller.
    #[error("cannot build the request: {0}")]
    Request(#[from] hyper::http::Error),
}

/// A keep-alive connection, which is reopened when it has been closed.
#[derive(Debug)]
pub struct Connection {
    to: SocketAddr,
    response_bytes_max: usize,
    connector: Connector<Full<Bytes>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.connector.close();
    }
}

impl Connection {
    /// Creates a client for `to`. The first request opens the connection.
    pub fn new(to: SocketAddr) -> Self {
        Connection::bounded(to, RESPONSE_BYTES_MAX)
    }

    /// Like [`Connection::new`], but limits the size of each response body.
    pub fn bounded(to: SocketAddr, response_bytes_max: usize) -> Self {
        Connection {
            to,
            response_bytes_max,
            connector: Connector::default().with_buffer_bytes_max(limit::HEAD_BYTES_MAX),
        }
    }

    /// Sends a POST and returns the status and the whole body of the response.
    ///
    /// # Errors
    /// [`ClientError`]. The connection is then closed, and the next request reopens it.
    pub async fn post(
        &mut self,
        path: &str,
        content_type: &str,
        body: Bytes,
        time_max: Duration,
    ) -> Result<(u16, Bytes), ClientError> {
        let request = self
            .request(Method::POST, path)
            .header(CONTENT_TYPE, content_type)
            .body(Full::new(body))?;
        self.send(request, time_max).await
    }

    /// Sends a GET and returns the status and the whole body of the response.
    ///
    /// # Errors
    /// As [`Connection::post`].
    pub async fn get(
        &mut self,
        path: &str,
        time_max: Duration,
    ) -> Result<(u16, Bytes), ClientError> {
        let request = self.request(Method::GET, path).body(Full::default())?;
        self.send(request, time_max).await
    }

    /// Sends a request with any method and with additional header fields.
    ///
    /// # Errors
    /// As [`Connection::post`].
    pub async fn ask(
        &mut self,
        method: Method,
        path: &str,
        fields: &[(&str, &str)],
        body: Bytes,
        time_max: Duration,
    ) -> Result<(u16, Bytes), ClientError> {
        let request = fields
            .iter()
            .fold(self.request(method, path), |request, (name, value)| {
                request.header(*name, *value)
            });
        self.send(request.body(Full::new(body))?, time_max).await
    }

    fn request(&self, method: Method, path: &str) -> hyper::http::request::Builder {
        Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, scope::with(self.to, 0).to_string())
            .header(ACCEPT, "*/*")
    }

    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
        time_max: Duration,
    ) -> Result<(u16, Bytes), ClientError> {
        let to = self.to;
        let outcome = match timeout(time_max, self.exchange(request)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(ClientError::Timeout(to, time_max)),
        };
        if outcome.is_err() {
            self.connector.close();
        }
        outcome
    }

    async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<(u16, Bytes), ClientError> {
        let (to, bytes_max) = (self.to, self.response_bytes_max);
        let response = self.connector.send(to, Tls::Off, request).await;
        let response = response.map_err(|error| match error {
            SendError::Connect(error) => ClientError::Connect(to, error),
            SendError::Broken(error) => ClientError::Broken(to, error),
        })?;
        let response = receive(response, bytes_max).await;
        let response = response.map_err(|error| match error {
            ReceiveError::Broken(error) => ClientError::Broken(to, error),
            ReceiveError::TooLarge => ClientError::TooLarge(to, bytes_max),
        })?;
        Ok((response.status().as_u16(), response.into_body().into()))
    }
}

/// The reason why [`receive`] failed.
#[derive(Debug)]
pub enum ReceiveError {
    /// The connection broke, or the peer does not speak HTTP.
    Broken(hyper::Error),
    /// The body exceeds the limit.
    TooLarge,
}

/// Reads a body of at most `bytes_max` bytes. The caller bounds the time.
///
/// # Errors
/// [`ReceiveError`].
pub async fn receive(
    response: Response<Incoming>,
    bytes_max: usize,
) -> Result<Response<Vec<u8>>, ReceiveError> {
    let (head, mut frames) = response.into_parts();
    let headers = &head.headers;
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let mut body = Vec::new();
    while let Some(frame) = frames.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // Small servers end a body by closing the socket, without TLS's close_notify.
            Err(error) if !is_framed && is_unexpected_end(&error) => break,
            Err(error) => return Err(ReceiveError::Broken(error)),
        };
        if body.len() + data.len() > bytes_max {
            return Err(ReceiveError::TooLarge);
        }
        body.extend_from_slice(&data);
    }
    Ok(Response::from_parts(head, body))
}

fn is_unexpected_end(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
    cause.is_some_and(|it| it.kind() == io::ErrorKind::UnexpectedEof)
}
