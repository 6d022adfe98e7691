//! A persistent connection to a board for JSON-RPC requests that are already serialized. It does
//! the job of [`crate::client::rpc::Client`] with less overhead for the load generator.
//!
//! With the cluster key, each request is signed and each response verified, as in that client.

use std::io;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::exchange::{self, Exchange, HttpRequest};
use crate::client::credential::{Credential, Session};
use crate::client::rpc::{self, RpcError};
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Channel;
use roundel_security::rnd1::client::Received;
use roundel_service::exchange::Seal;

/// The settings for connecting to a board.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The board's address.
    pub address: SocketAddr,
    /// Clear text or TLS.
    pub tls: Tls,
    /// The credential to authenticate with.
    pub credential: Credential,
}

/// A connection that the first call opens, and that is reopened after an error.
#[derive(Debug)]
pub struct Connection {
    options: ConnectOptions,
    opened: Option<OpenConnection>,
}

#[derive(Debug)]
struct OpenConnection {
    exchange: Exchange<Channel>,
    session: Option<Session>,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    error: Option<rpc::Answer>,
}

impl Connection {
    /// Stores the settings, without connecting yet.
    pub fn new(options: ConnectOptions) -> Self {
        Connection {
            options,
            opened: None,
        }
    }

    /// Sends one serialized JSON-RPC request and checks that the response has a result.
    ///
    /// # Errors
    /// See [`RpcError`]. After `Broken` the call may have been executed.
    pub async fn call(&mut self, document: &[u8]) -> Result<(), RpcError> {
        // Taken out, so that cancelling this future closes the connection.
        let mut opened = match self.opened.take() {
            Some(opened) => opened,
            None => OpenConnection::connect(&self.options).await?,
        };
        let result = opened.call(&self.options, document).await;
        if matches!(result, Ok(()) | Err(RpcError::Answer(_))) {
            self.opened = Some(opened);
        }
        result
    }
}

impl OpenConnection {
    async fn connect(options: &ConnectOptions) -> Result<Self, RpcError> {
        let address = options.address;
        let channel = rpc::open(address, options.tls).await?;
        let mut exchange = Exchange::new(channel, address.to_string());
        let session = match &options.credential {
            Credential::Key(key) => {
                let request = HttpRequest {
                    method: "GET",
                    target: rpc::CHALLENGE,
                    shown: None,
                    body: b"",
                };
                let response = exchange.send(request).await.map_err(broken(address))?;
                let session = Session::begin(key, response.body);
                Some(session.map_err(|source| RpcError::Challenge { address, source })?)
            }
            Credential::Token(_) | Credential::None => None,
        };
        Ok(OpenConnection { exchange, session })
    }

    async fn call(&mut self, options: &ConnectOptions, document: &[u8]) -> Result<(), RpcError> {
        let address = options.address;
        let signed = self.session.as_mut().map(|session| {
            let (authorization, seq) = session.sign(rpc::RPC, self.exchange.host(), document);
            (authorization, seq)
        });
        let authorization = match (&signed, &options.credential) {
            (Some((authorization, _)), _) => Some(authorization.as_str()),
            (None, Credential::Token(token)) => token.to_str().ok(),
            (None, _) => None,
        };
        let request = HttpRequest {
            method: "POST",
            target: rpc::RPC,
            shown: authorization,
            body: document,
        };
        let host = match &signed {
            Some(_) => self.exchange.host().to_owned(),
            None => String::new(),
        };
        let response = self.exchange.send(request).await.map_err(broken(address))?;
        if let (Some((_, seq)), Some(session)) = (signed, &self.session)
            && !is_authentic(session, &host, seq, &response)
        {
            return Err(RpcError::Unproved { address });
        }
        match serde_json::from_slice::<Envelope>(response.body) {
            Ok(Envelope {
                error: Some(error), ..
            }) => Err(RpcError::Answer(error)),
            Ok(Envelope {
                result: Some(_), ..
            }) if response.status == 200 => Ok(()),
            _ => Err(RpcError::Foreign {
                address,
                status: response.status,
                excerpt: String::from_utf8_lossy(response.body)
                    .chars()
                    .take(80)
                    .collect(),
            }),
        }
    }
}

/// Returns whether the board signed the response, or refused the request before it checked the key.
fn is_authentic(
    session: &Session,
    host: &str,
    seq: u64,
    response: &exchange::HttpResponse<'_>,
) -> bool {
    let received = Received {
        status: response.status,
        content_type: response.field("content-type"),
        body: response.body,
        proof: response.field(Seal::FIELD),
    };
    let refused = received.proof.is_empty() && rpc::UNSIGNED_STATUSES.contains(&response.status);
    refused || session.check(rpc::RPC, host, seq, &received)
}

fn broken(address: SocketAddr) -> impl Fn(io::Error) -> RpcError {
    move |source| RpcError::Broken {
        address,
        source: source.into(),
    }
}
