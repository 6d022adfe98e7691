//! One keep-alive HTTP/1.1 connection, in clear text or with a pinned board.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::task::AbortHandle;

use crate::tls::{self, Channel, ConnectError, Pin, PinError};
use roundel_base::id::Id;

/// The connect timeout, including the wait for a TLS handshake at a busy board.
const CONNECT_TIME_MAX: Duration = tls::HANDSHAKE_WAIT_MAX.saturating_add(Duration::from_secs(3));
/// The value of `--tls` when no id is given.
pub const UNPINNED: &str = "unpinned";

/// The TLS mode of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// Clear text.
    #[default]
    Off,
    /// TLS, only with the board that has this id.
    Pinned(Pin),
    /// Handshake only: the error reports the board's id.
    Unpinned,
}

impl Tls {
    /// Returns whether `id` is the pinned board.
    pub fn pins(self, id: &Id) -> bool {
        self == Tls::Pinned(Pin(*id))
    }

    /// Opens a connection, without sending any HTTP.
    ///
    /// # Errors
    /// [`ConnectError`].
    pub async fn open(self, to: SocketAddr) -> Result<Channel, ConnectError> {
        let opened = async {
            match self {
                Tls::Off => tls::connect_plain(to).await,
                Tls::Pinned(pin) => tls::connect(to, Some(pin)).await,
                Tls::Unpinned => tls::connect(to, None).await,
            }
        };
        let opened = tokio::time::timeout(CONNECT_TIME_MAX, opened).await;
        opened.map_err(|_| ConnectError::Tcp(io::ErrorKind::TimedOut.into()))?
    }
}

impl FromStr for Tls {
    type Err = PinError;

    fn from_str(text: &str) -> Result<Self, PinError> {
        match text {
            // An empty ROUNDEL_TLS counts as unset.
            "" => Ok(Tls::Off),
            UNPINNED => Ok(Tls::Unpinned),
            pin => pin.parse().map(Tls::Pinned),
        }
    }
}

/// The reason why a request got no response.
#[derive(Debug)]
pub enum SendError {
    /// The request was not sent.
    Connect(ConnectError),
    /// The server closed the connection or does not speak HTTP. It may have executed the request.
    Broken(hyper::Error),
}

/// A connection that is opened when a request needs it. If the connector is dropped, a response
/// that has begun can still be read.
#[derive(Debug)]
pub struct Connector<B> {
    settings: http1::Builder,
    link: Option<(http1::SendRequest<B>, AbortHandle)>,
}

impl<B> Default for Connector<B> {
    fn default() -> Self {
        let mut settings = http1::Builder::new();
        // Some devices compare the names of header fields with their case.
        settings.title_case_headers(true);
        Connector {
            settings,
            link: None,
        }
    }
}

impl<B> Connector<B> {
    /// Limits the read buffer, and so the size of a response's head.
    pub fn with_buffer_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.max_buf_size(bytes);
        self
    }

    /// Leaves the connection to its last request, so that the next one opens another.
    pub fn detach(&mut self) {
        self.link = None;
    }

    /// Closes the socket, even if the server is not reading.
    pub fn close(&mut self) {
        if let Some((_, task)) = self.link.take() {
            task.abort();
        }
    }
}

impl<B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static> Connector<B> {
    /// Sends a request, and returns the response before its body has arrived. If the server had
    /// closed the idle connection before any of the request was written, a new one is used. `to`
    /// and `tls` apply to a new connection. The caller bounds the time.
    ///
    /// # Errors
    /// [`SendError`].
    pub async fn send(
        &mut self,
        to: SocketAddr,
        tls: Tls,
        mut request: Request<B>,
    ) -> Result<Response<Incoming>, SendError> {
        if let Some((sender, _)) = &mut self.link
            && sender.ready().await.is_ok()
        {
            request = match sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                Err(mut error) => match error.take_message() {
                    Some(unsent) => unsent,
                    None => return Err(SendError::Broken(error.into_error())),
                },
            };
        }
        let channel = tls.open(to).await.map_err(SendError::Connect)?;
        let opened = self.settings.handshake(TokioIo::new(channel)).await;
        let (sender, connection) = opened.map_err(SendError::Broken)?;
        // If the task fails, the request reports the same error.
        let (sender, _) = (self.link).insert((sender, tokio::spawn(connection).abort_handle()));
        sender
            .send_request(request)
            .await
            .map_err(SendError::Broken)
    }
}
