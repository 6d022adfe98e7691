//! One attempt on each interface to read or change private data without credentials.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::process::Output;

use bytes::BytesMut;
use roundel::decube::wire::frame::{ACK, DELTA, Frame, Version};
use roundel::wire::zmtp::{self, OPENING, SocketType};
use roundel_test_support::client::{Client, read_to_end, request};
use roundel_test_support::namespace::text;
use serde_json::json;

use super::{FILE, PHOTO, as_account, command_as, key, store_photo};
use crate::process::DEADLINE;

/// A client that runs as `uid` and connects to the board's address `to`.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub uid: u32,
    pub to: SocketAddr,
}

/// The name of an attempt, and a function that returns whether it has succeeded.
type Attempt = (&'static str, fn(Caller) -> bool);

/// The attempts that succeed with the owner's rights.
pub const BY_CONNECTION: [Attempt; 13] = [
    ("read", |it| it.curl("http", FILE, &[]).contains(PHOTO)),
    ("read over TLS", |it| {
        it.curl("https", FILE, &[]).contains(PHOTO)
    }),
    ("read by WebDAV", |it| {
        it.curl("http", DAV, &[]).contains(PHOTO)
    }),
    ("delete", |it| it.deletes(FILE, &[])),
    ("delete by WebDAV", |it| it.deletes(DAV, &[])),
    ("key by /rpc", |it| has_key(&it.post("/rpc", &export()))),
    ("key by /jsonrpc", |it| {
        has_key(&it.post("/jsonrpc", &export()))
    }),
    ("key by ZeroMQ", |it| has_key(&it.zeromq(&export()))),
    ("owner code", |it| {
        it.post("/presentation/owner-code", "{}")
            .starts_with(r#"{"code":""#)
    }),
    ("write by /chord", |it| {
        it.post("/chord", r#"{"do":"put","data":{"key":"a","value":1}}"#)
            .contains("version")
    }),
    ("write by etcd's gateway", |it| {
        it.post("/v3/kv/put", r#"{"key":"YQ=="}"#)
            .contains("revision")
    }),
    ("write by gRPC", Caller::writes_by_grpc),
    ("write by a frame", Caller::writes_by_frame),
];

/// The attempts that prove no account, or that present an S3 key which the ring has not made.
pub const OTHERS: [Attempt; 3] = [
    ("read by S3", |it| {
        it.curl("http", "/album/photo", &S3).contains(PHOTO)
    }),
    ("delete by S3", |it| it.deletes("/album/photo", &S3)),
    ("key by UDP", |it| has_key(&it.datagram(&export()))),
];

const DAV: &str = "/dav/album/photo";
#[rustfmt::skip]
const S3: [&str; 6] = [
    "--aws-sigv4", "aws:amz:roundel:s3", "--user", "roundel:roundel",
    "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
];

pub fn export() -> String {
    request("export_key", json!({})).to_string()
}

pub fn has_key(answer: &str) -> bool {
    answer.contains(key().to_text().trim())
}

impl Caller {
    /// Returns the names of the attempts that succeed.
    pub fn successes(self, attempts: &[Attempt]) -> Vec<&'static str> {
        let succeeded = attempts.iter().filter(|(_, attempt)| attempt(self));
        succeeded.map(|(name, _)| *name).collect()
    }

    fn run_curl(self, scheme: &str, path: &str, options: &[&str]) -> Output {
        let url = format!("{scheme}://{}{path}", self.to).replace('%', "%25");
        let mut curl = command_as(self.uid, "curl");
        let output = curl
            .args(["-ksSg", "-m", "15", &url])
            .args(options)
            .output();
        let output = output.expect("curl runs");
        assert!(output.status.success(), "{url}: {}", text(&output));
        output
    }

    pub fn curl(self, scheme: &str, path: &str, options: &[&str]) -> String {
        text(&self.run_curl(scheme, path, options))
    }

    pub fn post(self, path: &str, body: &str) -> String {
        self.curl("http", path, &["--json", body])
    }

    fn deletes(self, path: &str, options: &[&str]) -> bool {
        self.curl("http", path, &[options, &["-X", "DELETE"]].concat());
        let root = Client::new(self.to, DEADLINE);
        let is_deleted = Caller { uid: 0, ..self }.curl("http", FILE, &[]) != PHOTO;
        if is_deleted {
            store_photo(&root);
        }
        is_deleted
    }

    fn connect(self) -> TcpStream {
        as_account(self.uid, || Client::new(self.to, DEADLINE).connect()).unwrap()
    }

    fn zeromq(self, body: &str) -> String {
        let mut bytes = BytesMut::from(&[&OPENING[..], &zmtp::rest()].concat()[..]);
        zmtp::put_command(&mut bytes, &zmtp::ready(SocketType::Dealer, b""));
        zmtp::put(&mut bytes, body.as_bytes(), false);
        let mut stream = self.connect();
        stream.write_all(&bytes).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let answer = String::from_utf8_lossy(&read_to_end(&mut stream).unwrap()).into_owned();
        assert!(answer.contains("jsonrpc"), "{answer}");
        answer
    }

    pub fn datagram(self, body: &str) -> String {
        let any = if self.to.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        };
        let socket = as_account(self.uid, || UdpSocket::bind(any).unwrap());
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let request = format!(
            "POST /rpc HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\nX-Pad: {:x<900}\r\n\r\n{body}",
            body.len(),
            ""
        );
        socket.send_to(request.as_bytes(), self.to).unwrap();
        let mut answer = [0; 2_048];
        let length = socket.recv(&mut answer).unwrap();
        String::from_utf8_lossy(&answer[..length]).into_owned()
    }

    fn writes_by_grpc(self) -> bool {
        let message = tempfile::NamedTempFile::new().unwrap();
        // A PutRequest for the key `a`.
        std::fs::write(&message, b"\0\0\0\0\x03\x0a\x01a").unwrap();
        std::os::unix::fs::chown(&message, Some(self.uid), None).unwrap();
        let body = format!("@{}", message.path().display());
        let options = ["--http2-prior-knowledge", "-D-", "--data-binary", &body];
        let options = [&options[..], &["-H", "Content-Type: application/grpc"]].concat();
        let answer = self.curl("http", "/etcdserverpb.KV/Put", &options);
        assert!(answer.contains("grpc-status: "), "{answer}");
        answer.contains("grpc-status: 0")
    }

    fn writes_by_frame(self) -> bool {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000_000_000;
        let delta = json!({"type": "lww", "key": "b", "timestamp": now, "data": {"value": 1}});
        let frame = Frame::new(Version::V1_1, DELTA, delta.to_string().into_bytes());
        let (mut stream, mut header) = (self.connect(), [0; 2]);
        stream.write_all(&frame.encode()).unwrap();
        stream.read_exact(&mut header).unwrap();
        header[1] == ACK
    }
}
