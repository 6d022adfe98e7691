//! The access control matrix for etcd's API: every call, over gRPC and over the gateway.
//!
//! The callers, routes and scopes are those of the other methods. etcd's API takes neither
//! signatures nor cookies, so `key` and `owner` are left out, and `other-key` presents a token of
//! another ring.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{HeaderMap, Request};
use hyper_util::rt::TokioIo;
use roundel::base::access::Scope;
use roundel::etcd::wire::{Code, Method, frames_from_json, grpc_path_of};
use roundel::security::token::Token;
use roundel_test_support::lab::{Lab, ring};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{self, DigitallySignedStruct, SignatureScheme};

use super::{GRANTS, GRANTS_PRIVATE, Transport, grants, key, routes};
use crate::ROUNDEL;
use crate::keys::give_key;

/// The path below `/v3/`, the request, the scope that it needs, and its status with that scope.
#[rustfmt::skip]
const CALLS: [(&str, &str, Scope, Code); 17] = [
    ("kv/range", r#"{"key": "YQ=="}"#, Scope::Read, Code::Ok),
    ("kv/txn", r#"{"success": [{"request_range": {"key": "YQ=="}}]}"#, Scope::Read, Code::Ok),
    ("watch", r#"{"create_request": {"key": "YQ=="}}"#, Scope::Read, Code::Ok),
    ("lease/timetolive", r#"{"ID": 5}"#, Scope::Read, Code::Ok),
    ("lease/leases", "{}", Scope::Read, Code::Ok),
    ("cluster/member/list", "{}", Scope::Read, Code::Ok),
    ("maintenance/status", "{}", Scope::Read, Code::Ok),
    ("maintenance/alarm", "{}", Scope::Read, Code::Ok),
    ("kv/put", r#"{"key": "YQ=="}"#, Scope::Write, Code::Ok),
    ("kv/deleterange", r#"{"key": "YQ=="}"#, Scope::Write, Code::Ok),
    ("kv/txn", r#"{"failure": [{"request_put": {"key": "YQ=="}}]}"#, Scope::Write, Code::Ok),
    ("kv/txn", r#"{"success": [{"request_txn": {"success": [{"request_put": {"key": "YQ=="}}]}}]}"#,
        Scope::Write, Code::Ok),
    ("kv/compaction", r#"{"revision": 1}"#, Scope::Write, Code::Ok),
    ("lease/grant", r#"{"TTL": 2}"#, Scope::Write, Code::Ok),
    ("lease/keepalive", r#"{"ID": 5}"#, Scope::Write, Code::Ok),
    ("lease/revoke", r#"{"ID": 5}"#, Scope::Write, Code::NotFound),
    ("maintenance/alarm", r#"{"action": "DEACTIVATE"}"#, Scope::Write, Code::Ok),
];

/// One caller on one route, over gRPC or the gateway.
#[derive(Clone, Copy, Debug)]
struct Cell {
    name: &'static str,
    to: SocketAddr,
    is_tls: bool,
    is_grpc: bool,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Accepts the board's certificate at all its addresses. Other tests cover the certificate.
#[derive(Debug)]
pub(super) struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

impl Cell {
    fn token(self) -> Option<String> {
        let (ring, scope) = match self.name {
            "other-key" => (self.name, Scope::Admin),
            name => ("key", Scope::from_word(name.strip_prefix("token-")?)?),
        };
        Some(Token::new(&key(ring), [7; 8], scope, None).to_text())
    }

    async fn connect(self) -> Box<dyn Socket> {
        let stream = TcpStream::connect(self.to)
            .await
            .expect("the board listens");
        stream.set_nodelay(true).expect("a TCP socket");
        if !self.is_tls {
            return Box::new(stream);
        }
        let mut config = super::transport::tls_config();
        config.alpn_protocols = vec![if self.is_grpc { "h2" } else { "http/1.1" }.into()];
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(self.to.ip().into(), stream).await;
        Box::new(stream.expect("the handshake succeeds"))
    }

    /// Makes a call. Returns the status of its first response, or `None` if the gateway has refused
    /// the request before it became a call.
    async fn call(self, path: &str, body: &str) -> Option<u64> {
        let (path, socket) = (format!("/v3/{path}"), self.connect().await);
        let host = match self.name {
            "foreign-host" => format!("evil.local:{}", self.to.port()),
            _ => self.to.to_string(),
        };
        let mut head = Request::builder().method("POST");
        if self.name == "foreign-origin" {
            head = head.header("origin", "http://elsewhere.example");
        }
        if let Some(token) = self.token() {
            head = head.header(
                if self.is_grpc {
                    "token"
                } else {
                    "authorization"
                },
                token,
            );
        }
        if !self.is_grpc {
            let body = Full::new(Bytes::from(body.to_owned()));
            let request = head.uri(path).header("host", host).body(body);
            return call_gateway(socket, request.expect("a valid request")).await;
        }
        // The health service has no gateway, and takes an empty message like Status.
        let path = grpc_path_of(&path).unwrap_or(&path["/v3".len()..]);
        let method = Method::at(path).or(Method::at("/etcdserverpb.Maintenance/Status"));
        let schema = method.expect("it is served").request_schema();
        let frames = frames_from_json(schema, body.as_bytes()).expect("a valid message");
        let head = head.uri(format!("http://{host}{path}"));
        let request = head.header("content-type", "application/grpc").body(());
        call_grpc(socket, request.expect("a valid request"), frames).await
    }

    /// Tries every call with the scope that the table grants, and returns the differences.
    async fn compare(self, granted: &str) -> Vec<String> {
        let refusal = match (granted, self.name) {
            ("-", "foreign-host" | "foreign-origin") => None,
            ("-" | "public", _) => Some(Code::Unauthenticated),
            _ => Some(Code::PermissionDenied),
        };
        let mut expected = Vec::new();
        let health = ["grpc.health.v1.Health/Check", "grpc.health.v1.Health/Watch"];
        let health = health
            .map(|path| (path, "{}", Scope::Read, Code::Ok))
            .into_iter();
        for (path, body, needed, status) in health.filter(|_| self.is_grpc).chain(CALLS) {
            let may = Scope::from_word(granted) >= Some(needed);
            expected.push((path, body.to_owned(), may.then_some(status).or(refusal)));
        }
        // Authenticate needs no scope, only a valid token that nobody else can have read.
        let login = json!({"name": "me", "password": self.token().unwrap_or_default()});
        let status = match self.name.starts_with("token-") && granted != "-" {
            true => Some(Code::Ok),
            false => refusal.and(Some(Code::InvalidArgument)),
        };
        expected.push(("auth/authenticate", login.to_string(), status));

        let mut wrong = Vec::new();
        for (path, body, status) in expected {
            let call = tokio::time::timeout(Duration::from_secs(30), self.call(path, &body));
            let found = call.await.expect("the board answers");
            if found != status.map(|code| code as u64) {
                wrong.push(format!(
                    "{self:?}: {path} {body}: {found:?}, not {status:?}"
                ));
            }
        }
        wrong
    }
}

async fn call_gateway(socket: Box<dyn Socket>, request: Request<Full<Bytes>>) -> Option<u64> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(socket));
    let (mut sender, connection) = handshake.await.expect("a connection");
    tokio::spawn(connection);
    let response = sender.send_request(request).await.expect("a response");
    let (head, mut body) = response.into_parts();
    let mut text = Vec::new();
    let message: Value = loop {
        let frame = body.frame().await.expect("a whole message");
        text.extend(frame.expect("a frame").into_data().unwrap_or_default());
        if let Ok(message) = serde_json::from_slice(&text) {
            break message;
        }
    };
    match head.status.is_success() {
        true => message["error"]["grpc_code"].as_u64().or(Some(0)),
        false => message["code"].as_u64(),
    }
}

async fn call_grpc(socket: Box<dyn Socket>, request: Request<()>, frames: Bytes) -> Option<u64> {
    let status = |fields: &HeaderMap| fields.get("grpc-status")?.to_str().ok()?.parse().ok();
    let (mut sender, connection) = h2::client::handshake(socket).await.expect("a connection");
    tokio::spawn(connection);
    let (response, mut stream) = sender.send_request(request, false).expect("a stream");
    stream.send_data(frames, true).expect("the stream is open");
    let (head, mut body) = response.await.expect("a response").into_parts();
    if let Some(status) = status(&head.headers) {
        return Some(status);
    }
    match body.data().await {
        Some(Ok(_)) => Some(0),
        _ => status(&body.trailers().await.ok()??),
    }
}

#[test]
fn etcd_access_matches_table_for_every_caller_and_route() {
    let lab = Lab::new(ROUNDEL, "etcdtable", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    std::fs::write(lab.directory().join("n2.toml"), "loopback = \"read\"\n").expect("room");
    let nodes = ring::form(&lab, 0..2);
    nodes[0]
        .call("set_published", json!(["strong/a", true]))
        .expect("the ring is keyed");
    let mut routes = routes(&lab, nodes[0].endpoint().port());
    // IPv6 and the board's own address are classified by the same code for all protocols.
    routes.dedup_by_key(|(_, route)| route.column);
    routes.retain(|(_, route)| route.transport != Transport::Udp);

    let mut wrong = Vec::new();
    for (is_private, table) in [(false, GRANTS), (true, GRANTS_PRIVATE)] {
        let set = nodes[0].call("set_private", json!({"on": is_private}));
        assert_eq!(set.expect("the ring is keyed")["waiting"], json!([]));
        let rows = grants(table);
        for (name, row) in rows.iter().filter(|it| !matches!(it.0, "key" | "owner")) {
            for ((from, route), is_grpc) in routes.iter().flat_map(|it| [(it, true), (it, false)]) {
                // No browser reaches gRPC, so it checks neither Host nor Origin.
                let is_like_nobody = is_grpc && name.starts_with("foreign-");
                let granted = if is_like_nobody { &rows[0].1 } else { row }[route.column];
                let cell = Cell {
                    name,
                    to: route.to,
                    is_tls: route.transport == Transport::Tls,
                    is_grpc,
                };
                let differences = lab.board(*from).agent().run(move || {
                    let mut runtime = tokio::runtime::Builder::new_current_thread();
                    let runtime = runtime.enable_all().build().expect("a runtime");
                    runtime.block_on(cell.compare(granted))
                });
                wrong.extend(
                    differences
                        .iter()
                        .map(|it| format!("private {is_private}: {it}")),
                );
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
