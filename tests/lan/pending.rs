//! Clients that send a request from any of the attacker's addresses and read the response later.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use roundel::wire::zmtp::{self, OPENING, SocketType};
use roundel_test_support::client::request;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::flood::connect;

/// Deadline for every wait in these tests; long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(40);

/// A connection whose request has been sent, with the bytes received so far.
pub struct Pending {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Pending {
    /// Sends `bytes` from the address 10.77.8.`from`.
    pub fn send(from: u8, to: SocketAddr, bytes: &[u8]) -> Self {
        let connected = || connect(from, to).ok_or_else(|| "no connection".to_owned());
        let mut stream = wait::until("the board accepts", TIMEOUT, connected);
        stream.set_nonblocking(false).expect("a socket");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a socket");
        // The board may reject the request before it is fully written.
        let _ = stream.write_all(bytes);
        stream.set_nonblocking(true).expect("a socket");
        Pending {
            stream,
            received: Vec::new(),
        }
    }

    /// Returns whether the board has sent `text` by now.
    pub fn has_received(&mut self, text: &str) -> bool {
        let mut part = [0; 4_096];
        loop {
            match self.stream.read(&mut part) {
                Ok(length @ 1..) => self.received.extend(&part[..length]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => return String::from_utf8_lossy(&self.received).contains(text),
            }
        }
    }
}

/// Waits until `count` of the connections have received `text`, and checks that no more have.
pub fn expect(pending: &mut [Pending], text: &str, count: usize) {
    wait::until(text, TIMEOUT, || {
        let found = pending
            .iter_mut()
            .filter_map(|it| it.has_received(text).then_some(()));
        let found = found.count();
        assert!(found <= count, "{found} have {text:?}, not {count}");
        (found == count)
            .then_some(())
            .ok_or(format!("{found} of {count}"))
    });
}

/// Builds a watch request for `prefix` that waits for the next change.
pub fn watch(node: &Node, prefix: &str) -> Value {
    let page = wait::until("strong keys are served", TIMEOUT, || {
        let page = node.call("watch_items", json!({"prefix": prefix}));
        page.map_err(|error| error.message)
    });
    let params = json!({"prefix": prefix, "since": page["since"], "wait_s": 60});
    request("watch_items", params)
}

/// Builds a POST request. Each line of the extra header `fields` must end in CRLF.
pub fn post(to: SocketAddr, path: &str, fields: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    let head = format!("POST {path} HTTP/1.1\r\nHost: {to}\r\nContent-Length: {length}\r\n");
    format!("{head}Content-Type: application/json\r\n{fields}\r\n{body}").into_bytes()
}

/// Builds the greeting of a ZeroMQ DEALER with `identity`, followed by `messages`, each a list of
/// frames.
pub fn zeromq(identity: &[u8], messages: &[&[&[u8]]]) -> Vec<u8> {
    let mut bytes = BytesMut::from(&[&OPENING[..], &zmtp::rest()].concat()[..]);
    zmtp::put_command(&mut bytes, &zmtp::ready(SocketType::Dealer, identity));
    for frames in messages {
        for (index, frame) in frames.iter().enumerate() {
            zmtp::put(&mut bytes, frame, index + 1 < frames.len());
        }
    }
    bytes.to_vec()
}
