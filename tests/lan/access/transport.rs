//! Sends one HTTP request from a namespace, over TCP, TLS or UDP.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use roundel_test_support::lab::netns::Agent;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::etcd::AnyCertificate;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    Tls,
    Udp,
}

/// A route to a board: its column in the tables, its transport and its address.
pub struct Route {
    pub column: &'static str,
    pub transport: Transport,
    pub to: SocketAddr,
}

/// A request without its body.
#[derive(Clone)]
pub struct Head {
    pub method: &'static str,
    pub target: String,
    pub host: String,
    pub content_type: &'static str,
    pub fields: Vec<(&'static str, String)>,
}

impl Head {
    fn text(&self, length: usize) -> String {
        let Head {
            method,
            target,
            host,
            content_type,
            fields,
        } = self;
        let fields = fields
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"));
        format!(
            "{method} {target} HTTP/1.1\r\nHost: {host}\r\nContent-Type: {content_type}\r\n\
             Connection: close\r\nContent-Length: {length}\r\n{}\r\n",
            fields.collect::<String>()
        )
    }
}

pub trait Socket: Read + Write {}

impl<T: Read + Write> Socket for T {}

/// Returns the settings of a TLS client that accepts any certificate.
pub fn tls_config() -> ClientConfig {
    ClientConfig::builder_with_provider(Arc::new(roundel::runtime::tls::provider(true)))
        .with_safe_default_protocol_versions()
        .expect("the provider has both versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth()
}

/// Connects to a board. With TLS, it accepts any certificate.
pub fn connect(to: SocketAddr, is_tls: bool) -> Box<dyn Socket> {
    let stream = TcpStream::connect(to).expect("the board listens");
    let time = Some(Duration::from_secs(20));
    stream.set_read_timeout(time).expect("a time is set");
    stream.set_nodelay(true).expect("a TCP socket");
    if !is_tls {
        return Box::new(stream);
    }
    let tls = ClientConnection::new(Arc::new(tls_config()), to.ip().into());
    Box::new(StreamOwned::new(tls.expect("a valid name"), stream))
}

/// Sends a request from a namespace and returns the whole response, header and body.
pub fn send(from: &Agent, route: &Route, head: &Head, body: &str) -> String {
    send_with(from, route, || head.clone(), body)
}

/// Like [`send`], with a new head for each attempt. A datagram is sent again if its response is
/// late or rate limited, and a board refuses a signature that it has seen before.
pub fn send_with(
    from: &Agent,
    route: &Route,
    mut head: impl FnMut() -> Head,
    body: &str,
) -> String {
    let mut timeouts = (1..=10).map(|attempt| attempt * Duration::from_millis(400));
    let answer = timeouts.find_map(|timeout| attempt(from, route, head(), body, timeout));
    answer.unwrap_or_else(|| panic!("{} answers no datagram to {}", route.to, head().target))
}

/// Returns `None` if a datagram gets no response within `timeout`.
fn attempt(
    from: &Agent,
    route: &Route,
    head: Head,
    body: &str,
    timeout: Duration,
) -> Option<String> {
    let (transport, to, body) = (route.transport, route.to, body.to_owned());
    from.run(move || match transport {
        Transport::Tcp | Transport::Tls => {
            let mut stream = connect(to, transport == Transport::Tls);
            let text = head.text(body.len()) + &body;
            stream
                .write_all(text.as_bytes())
                .expect("it takes a request");
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).expect("it answers");
            Some(String::from_utf8_lossy(&answer).into_owned())
        }
        Transport::Udp => {
            let any: SocketAddr = match to {
                SocketAddr::V4(_) => "0.0.0.0:0".parse().expect("an address"),
                SocketAddr::V6(_) => "[::]:0".parse().expect("an address"),
            };
            let socket = UdpSocket::bind(any).expect("a socket");
            socket
                .set_read_timeout(Some(timeout))
                .expect("a time is set");
            // Pad the request: a board sends an unauthenticated client no more bytes than it
            // received.
            let mut head = head;
            head.fields.push(("X-Room", "x".repeat(700)));
            let text = head.text(body.len()) + &body;
            let mut answer = vec![0; 65_536];
            socket.send_to(text.as_bytes(), to).expect("it is sent");
            let length = socket.recv(&mut answer).ok()?;
            Some(String::from_utf8_lossy(&answer[..length]).into_owned())
        }
    })
}

pub fn status_and_body(answer: &str) -> (u16, &str) {
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((answer, ""));
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (
        status.unwrap_or_else(|| panic!("no answer: {answer:?}")),
        body,
    )
}
