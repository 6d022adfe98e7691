//! Access control: a test for each row of the threat table that concerns callers. The tests call
//! the service directly, or go through the datagram handler.

mod bson;
mod code;
mod delay;
mod key;
mod message;
mod token;
mod udp;
mod unauthenticated;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hex::FromHex;
use roundel::base::access::{Access, Scope};
use roundel::base::call::Call;
use roundel::base::endpoint::SocketAddr;
use roundel::base::time::{Now, Time, WallTime};
use roundel::security::key::{ClusterKey, Keyring};
use roundel::security::rnd1::Carriage;
use roundel::security::rnd1::client::{ClientSession, Received, Sent};
use roundel::service::exchange::{Answer, Request, Seal, Transport};
use roundel::service::http::caller::Keys;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::fake::{Setup, UnservedBoard, unserved};
use crate::upnp::{BOARD_ADDRESS, CLIENT_ADDRESS, header, request};

const JSON: (&str, &str) = ("Content-Type", "application/json");
/// A wall-clock time that counts as set: 2026-06-01, in Unix milliseconds.
const WALL_CLOCK_MS: u64 = 1_780_272_000_000;

pub fn key(byte: u8) -> ClusterKey {
    ClusterKey::new(0, [byte; 32])
}

/// A fake board without sockets, whose clocks and cluster keys the test controls.
pub struct Harness {
    pub unserved: UnservedBoard,
    pub keys: watch::Sender<Arc<Keys>>,
    pub micros: Arc<AtomicU64>,
    pub wall_ms: Arc<AtomicU64>,
}

/// A board of a cluster with cluster key 1.
pub fn keyed_harness() -> Harness {
    harness_with(Access::Keyed, Some(Keyring::new(key(1))), |_| {})
}

pub fn harness_with(
    access: Access,
    keyring: Option<Keyring>,
    configure: impl FnOnce(&mut roundel::service::Environment) + 'static,
) -> Harness {
    let keys = watch::Sender::new(Arc::new(Keys {
        access,
        keyring,
        is_private: false,
        generation: 0,
    }));
    let micros = Arc::new(AtomicU64::new(10_000_000));
    let wall_ms = Arc::new(AtomicU64::new(WALL_CLOCK_MS));
    let (shared_micros, shared_wall_ms) = (micros.clone(), wall_ms.clone());
    let receiver = keys.subscribe();
    let setup = Setup {
        env: Box::new(move |env| {
            env.entrance.keys = receiver;
            env.entrance.now = Arc::new(move || Now {
                time: Time(shared_micros.load(Ordering::Relaxed)),
                wall: WallTime(shared_wall_ms.load(Ordering::Relaxed)),
            });
            let now = env.entrance.now.clone();
            let is_set = move || now().wall >= WallTime(WALL_CLOCK_MS);
            env.entrance.is_clock_set = Arc::new(is_set);
            configure(env);
        }),
        ..Setup::default()
    };
    Harness {
        unserved: unserved(setup, BOARD_ADDRESS.parse().unwrap()),
        keys,
        micros,
        wall_ms,
    }
}

impl Harness {
    pub async fn handle(&self, request: &Request) -> Answer {
        self.unserved.service.handle(request).await.sealed(false)
    }

    /// The number of mutating calls that have reached the board.
    pub fn writes(&self) -> usize {
        let state = self.unserved.board.state();
        let writes = |call: &&Call| {
            matches!(
                call,
                Call::Put { .. } | Call::Remove { .. } | Call::Join { .. } | Call::Leave(_)
            )
        };
        state.calls.iter().filter(writes).count()
    }
}

/// A request in which an unauthenticated client on the LAN posts `body` to /rpc.
pub fn rpc_request(body: &Value) -> Request {
    request("POST", "/rpc", &[JSON], body.to_string())
}

pub fn put(id: u64, key: &str) -> Value {
    json!({"jsonrpc": "2.0", "id": id, "method": "put", "params": {"key": key, "value": 1}})
}

pub fn get(id: u64, key: &str) -> Value {
    json!({"jsonrpc": "2.0", "id": id, "method": "get", "params": {"key": key}})
}

/// Changes the request's source to root on the board itself.
pub fn from_local(mut request: Request) -> Request {
    request.from = SocketAddr::new(request.local.ip(), 50_000);
    request.is_privileged = true;
    request
}

/// Status, code and reason of a refusal.
pub fn refusal(answer: &Answer) -> (u16, i64, String) {
    let body = std::str::from_utf8(&answer.body).unwrap();
    crate::fake::parse_error(answer.status, body)
}

/// Asserts error -32002, with a reason that includes a next step.
pub fn assert_unauthorised(answer: &Answer) {
    let (status, code, reason) = refusal(answer);
    assert_eq!((status, code), (401, -32002), "{reason}");
    assert!(reason.contains("; "), "{reason} says no next step");
}

/// A client on the LAN that has a cluster key and signs its requests.
pub struct Client {
    session: ClientSession,
    transport: Transport,
    host: String,
}

impl Client {
    pub async fn begin(harness: &Harness, key: &ClusterKey, transport: Transport) -> Client {
        let answer = harness.handle(&request("GET", "/rnd1", &[], "")).await;
        assert_eq!(answer.status, 200);
        let body: Value = serde_json::from_slice(&answer.body).unwrap();
        let text = |name: &str| body[name].as_str().unwrap().to_owned();
        let (board, challenge) = (
            FromHex::from_hex(text("to")).ok(),
            FromHex::from_hex(text("nonce")).ok(),
        );
        let boot = body["boot"].as_u64().unwrap();
        static CLIENTS: AtomicU64 = AtomicU64::new(0);
        let number = CLIENTS.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let mut own = [0; 16];
        own[..8].copy_from_slice(&number);
        Client {
            session: ClientSession::new(key, board.unwrap(), boot, challenge.unwrap(), own),
            transport,
            host: BOARD_ADDRESS.to_owned(),
        }
    }

    /// Builds a request with its credentials in the `Authorization` header.
    pub fn signed_request(
        &mut self,
        method: &str,
        target: &str,
        content_type: &str,
        body: impl AsRef<[u8]>,
    ) -> Request {
        let credentials = self.sign(method, target, content_type, &body);
        let mut fields = vec![("Authorization", credentials.as_str())];
        if !content_type.is_empty() {
            fields.push(("Content-Type", content_type));
        }
        let mut request = request(method, target, &fields, body);
        request.transport = self.transport;
        request
    }

    /// The length in bytes of the next request's credentials.
    pub fn credentials_bytes(&self) -> usize {
        self.session.text_bytes()
    }

    /// Returns the credentials for the next request.
    pub fn sign(
        &mut self,
        method: &str,
        target: &str,
        content_type: &str,
        body: impl AsRef<[u8]>,
    ) -> String {
        let host = self.host.clone();
        let carriage = self.carriage();
        let sent = Sent {
            carriage,
            method,
            target,
            host: &host,
            content_type,
        };
        self.session.sign(&sent, body.as_ref()).to_string()
    }

    fn carriage(&self) -> Carriage {
        match self.transport {
            Transport::Tcp => Carriage::Http,
            Transport::Udp => Carriage::Httpu,
            Transport::Zmq => Carriage::Zmq,
        }
    }

    /// Builds a signed POST of `body` to /rpc.
    pub fn post(&mut self, body: &Value) -> Request {
        self.signed_request("POST", "/rpc", "application/json", body.to_string())
    }

    /// Whether `answer` carries the board's valid proof for `request`.
    pub fn verifies(&self, request: &Request, answer: &Answer) -> bool {
        let fields = request.fields.as_ref().unwrap();
        let content_type = fields.content_type.as_deref().unwrap_or_default();
        let credentials = fields.authorization.as_deref().unwrap();
        let seq = credentials
            .split("seq=")
            .nth(1)
            .unwrap()
            .split(',')
            .next()
            .unwrap();
        let received = Received {
            status: answer.status,
            content_type: answer.content_type,
            body: &answer.body,
            proof: header(answer, Seal::FIELD).unwrap_or_default(),
        };
        let sent = Sent {
            carriage: self.carriage(),
            method: &request.method,
            target: &request.target,
            host: &self.host,
            content_type,
        };
        self.session.check(&sent, seq.parse().unwrap(), &received)
    }
}

#[test]
fn test_client_address_is_remote() {
    let (from, at): (SocketAddr, SocketAddr) = (
        CLIENT_ADDRESS.parse().unwrap(),
        BOARD_ADDRESS.parse().unwrap(),
    );
    assert!(!from.ip().is_loopback() && from.ip() != at.ip());
    assert_eq!(Scope::ALL.len(), 3);
}
