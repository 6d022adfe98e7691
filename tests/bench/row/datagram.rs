//! Row 7: 200-byte calls over UDP with 64 in flight, compared with a plain UDP echo.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use roundel::cli::bench::load::{Kind, Operation};
use roundel::security::rnd1::Carriage;
use roundel::security::rnd1::client::{ClientSession, Received, Sent};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::bare::{Bare, event_loop};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::measure_load;
use crate::ours::Ring;
use crate::process::Process;
use crate::process::fetch;
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 7;
const CALLS: (&str, &str) = ("calls", "/s");
const P50: (&str, &str) = ("call p50", "ms");
const CPU: (&str, &str) = ("CPU of 1,000 calls", "s");

const CLIENTS: usize = 64;
/// Size of a call without a MAC.
const CALL_BYTES: usize = 200;
/// On loopback, a datagram without a reply after this time was lost.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Size of the receive buffer.
const REPLY_BYTES_MAX: usize = 2_048;
/// Padding that brings a call to `CALL_BYTES`.
const FILLER: &str = "................................................................";

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "calls of 200 bytes over UDP, 64 in flight",
    run,
    goals: &[
        Goal::at_least(NUMBER, CALLS.0, 0.7, "echo").when_quiet(),
        Goal::at_least(NUMBER, CALLS.0, 0.6, "echo")
            .for_system("roundel, MAC")
            .when_quiet(),
    ],
};

#[derive(Clone, Copy, Debug)]
enum System {
    Roundel { signed: bool },
    Echo,
}

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems = [
        ("roundel", System::Roundel { signed: false }),
        ("roundel, MAC", System::Roundel { signed: true }),
        ("echo", System::Echo),
    ];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (name, system) in rotated(&systems, rep) {
            let measured = match system {
                System::Roundel { signed } => measure_roundel(context, *signed),
                System::Echo => {
                    let bare = Bare::echo(context)?;
                    load(context, bare.addresses[0], &bare.processes, || Ok(None))
                }
            };
            let measured = measured.map_err(|fault| fault.context(name))?;
            figures.add(NUMBER, name, CALLS, measured.per_second);
            figures.add(NUMBER, name, P50, measured.p50_ms);
            figures.add(NUMBER, name, CPU, measured.cpu_s_per_1000);
        }
    }
    Ok(figures.into_vec())
}

fn measure_roundel(context: &Context, signed: bool) -> Result<crate::measure::Measurement, Fault> {
    let ports = crate::process::free_ports::<1>()?;
    // Otherwise all clients would share the limits of one unauthenticated client.
    let mut ring = Ring::start_program(context, &context.binary, &ports, "loopback = 'admin'")?;
    ring.settle()?;
    let address = ring.addresses[0];
    let session = || match signed {
        false => Ok(None),
        true => session(address, &ring.key).map(Some),
    };
    load(context, address, &ring.processes, session)
}

fn load(
    context: &Context,
    address: SocketAddr,
    processes: &[Process],
    session: impl Fn() -> Result<Option<ClientSession>, Fault>,
) -> Result<crate::measure::Measurement, Fault> {
    event_loop(async {
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let socket = UdpSocket::bind("127.0.0.1:0").await?;
            socket.connect(address).await?;
            clients.push(Client {
                socket,
                host: address.to_string(),
                session: session()?,
                reply: [0; REPLY_BYTES_MAX],
            });
        }
        Ok(measure_load(context, clients, processes).await?.1)
    })
}

/// Creates a signing session from the node's challenge, which is also available over TCP.
fn session(
    address: SocketAddr,
    key: &roundel::security::key::ClusterKey,
) -> Result<ClientSession, Fault> {
    let challenge: serde_json::Value =
        serde_json::from_str(&fetch(address, |it| it.get("/rnd1"))?)?;
    let malformed = || Fault::new(format!("{address} answers no challenge: {challenge}"));
    let board = challenge["to"]
        .as_str()
        .and_then(|it| hex::FromHex::from_hex(it).ok())
        .ok_or_else(malformed)?;
    let nonce = challenge["nonce"]
        .as_str()
        .and_then(|it| hex::FromHex::from_hex(it).ok())
        .ok_or_else(malformed)?;
    let boot = challenge["boot"].as_u64().ok_or_else(malformed)?;
    let mut client_nonce = [0; 16];
    getrandom::fill(&mut client_nonce)?;
    Ok(ClientSession::new(key, board, boot, nonce, client_nonce))
}

/// A client with its own socket and one datagram in flight.
struct Client {
    socket: UdpSocket,
    host: String,
    session: Option<ClientSession>,
    reply: [u8; REPLY_BYTES_MAX],
}

impl Client {
    /// Returns the datagram for call `id` and the sequence number of its signature.
    fn datagram(&mut self, id: u64) -> (Vec<u8>, u64) {
        let with = |filler: &str| {
            format!(
                "{{\"jsonrpc\":\"2.0\",\"id\":{id},\"method\":\"echo\",\"params\":[\"{filler}\"]}}"
            )
        };
        let head = |length: usize, authorization: &str| {
            format!(
                "POST /rpc HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\n\
                 {authorization}Content-Length: {length}\r\n\r\n",
                self.host
            )
        };
        let full = with(FILLER);
        let spare = head(full.len(), "").len() + full.len() - CALL_BYTES;
        let body = with(&FILLER[spare.min(FILLER.len())..]);
        let (authorization, seq) = match &mut self.session {
            None => (String::new(), 0),
            Some(session) => {
                let credentials = session.sign(&request_parts(&self.host), body.as_bytes());
                (format!("Authorization: {credentials}\r\n"), credentials.seq)
            }
        };
        let head = head(body.len(), &authorization);
        ([head.as_bytes(), body.as_bytes()].concat(), seq)
    }

    /// Whether the reply is an echo of an unsigned call, or has status 200 and, for a signed call,
    /// a valid proof.
    fn is_valid_reply(&self, length: usize, seq: u64, sent_bytes: &[u8]) -> bool {
        let reply = &self.reply[..length];
        if reply == sent_bytes {
            return self.session.is_none();
        }
        let mut fields = [httparse::EMPTY_HEADER; 16];
        let mut response = httparse::Response::new(&mut fields);
        let Ok(httparse::Status::Complete(head)) = response.parse(reply) else {
            return false;
        };
        let field = |name: &str| {
            let mut fields = response.headers.iter();
            let found = fields.find(|field| field.name.eq_ignore_ascii_case(name));
            found.map_or("", |it| std::str::from_utf8(it.value).unwrap_or(""))
        };
        let received = Received {
            status: response.code.unwrap_or(0),
            content_type: field("content-type"),
            body: &reply[head..],
            proof: field("authentication-info"),
        };
        received.status == 200
            && self
                .session
                .as_ref()
                .is_none_or(|session| session.check(&request_parts(&self.host), seq, &received))
    }
}

fn request_parts(host: &str) -> Sent<'_> {
    Sent {
        carriage: Carriage::Httpu,
        method: "POST",
        target: "/rpc",
        host,
        content_type: "application/json",
    }
}

impl Operation for Client {
    type Error = io::Error;

    async fn once(&mut self, number: u64) -> io::Result<Kind> {
        let (datagram, seq) = self.datagram(number);
        self.socket.send(&datagram).await?;
        let received = timeout(REPLY_TIMEOUT, self.socket.recv(&mut self.reply)).await;
        let length = received.map_err(|_| io::Error::other("a datagram was not answered"))??;
        match self.is_valid_reply(length, seq, &datagram) {
            true => Ok(Kind::Read),
            false => Err(io::Error::other(format!(
                "no proper answer: {}",
                String::from_utf8_lossy(&self.reply[..length])
            ))),
        }
    }
}
