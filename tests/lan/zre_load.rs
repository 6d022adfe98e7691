//! A minimal ZRE peer, and the loads that ZRE peers and clients of the message log can put on a
//! board. A load runs in the calling thread's namespace, and lasts until its result is dropped.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use roundel::proto::zmtp::{Arrival, Connection};
use roundel::wire::zmtp::SocketType;
use roundel::wire::zre::{Beacon, Body, Hello, Message, Uuid};
use serde_json::{Value, json};
use socket2::{Domain, SockRef, Socket, Type};

/// Board configuration that enables ZRE and the message log.
pub const SETTINGS: &str = "[zre]\non = true\n[relay]\non = true\n";
/// The port of the message log.
pub const LOG_PORT: u16 = 55_552;
const TIMEOUT: Duration = Duration::from_secs(20);

static PEERS: AtomicU32 = AtomicU32::new(1);

/// A ZeroMQ connection whose handshake is done.
struct Channel {
    stream: TcpStream,
    machine: Connection,
    buffer: BytesMut,
}

impl Channel {
    fn open(stream: TcpStream, socket: SocketType, identity: Bytes) -> io::Result<Self> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.set_nodelay(true)?;
        let mut channel = Channel {
            stream,
            machine: Connection::new(socket, identity),
            buffer: BytesMut::new(),
        };
        channel.next()?;
        Ok(channel)
    }

    fn next(&mut self) -> io::Result<Arrival> {
        loop {
            let arrival = self.machine.next(&mut self.buffer);
            self.stream.write_all(&self.machine.take_output())?;
            if let Some(arrival) = arrival.map_err(io::Error::other)? {
                return Ok(arrival);
            }
            let mut part = [0; 16 * 1_024];
            match self.stream.read(&mut part)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.buffer.extend_from_slice(&part[..length]),
            }
        }
    }
}

/// A ZRE peer that reads only when `receive` is called.
pub struct Peer {
    sending: Channel,
    sequence: u16,
    listener: TcpListener,
    receiving: Option<Channel>,
}

impl Peer {
    /// Connects to a board and sends a HELLO with `name` and a header of `header` bytes.
    pub fn greet(from: IpAddr, to: SocketAddr, name: &str, header: usize) -> io::Result<Self> {
        let (listener, id) = listen(from)?;
        Peer::greet_as(listener, id, to, (name, header))
    }

    fn greet_as(
        listener: TcpListener,
        id: Uuid,
        to: SocketAddr,
        (name, header): (&str, usize),
    ) -> io::Result<Self> {
        let (from, identity) = (listener.local_addr()?.ip(), id.identity());
        let hello = Hello {
            endpoint: format!("tcp://{}", listener.local_addr()?),
            name: name.to_owned(),
            headers: vec![("X-LOAD".into(), "x".repeat(header))],
            ..Hello::default()
        };
        let mut peer = Peer {
            sending: Channel::open(connect(from, to)?, SocketType::Dealer, identity)?,
            sequence: 0,
            listener,
            receiving: None,
        };
        peer.send(Body::Hello(hello), None)?;
        Ok(peer)
    }

    /// Greets a board, and waits until the board has connected in return.
    pub fn enter(from: IpAddr, to: SocketAddr, name: &str) -> io::Result<Self> {
        let mut peer = Peer::greet(from, to, name, 0)?;
        let (stream, _) = peer.listener.accept()?;
        peer.receiving = Some(Channel::open(stream, SocketType::Router, Bytes::new())?);
        Ok(peer)
    }

    /// Joins the wide-area network of @Once: sends a beacon to the board, and answers its HELLO.
    pub fn enter_wide(from: IpAddr, to: SocketAddr) -> io::Result<Self> {
        let (listener, id) = listen(from)?;
        let port = listener.local_addr()?.port();
        let beacon = Beacon { peer: id, port }.emit();
        UdpSocket::bind((from, 0))?.send_to(&beacon, (to.ip(), 5_671))?;
        let receiving = Channel::open(listener.accept()?.0, SocketType::Router, Bytes::new())?;
        let mut peer = Peer::greet_as(listener, id, to, ("wide", 0))?;
        peer.receiving = Some(receiving);
        Ok(peer)
    }

    /// Whispers one frame.
    pub fn whisper(&mut self, content: &[u8]) -> io::Result<()> {
        self.send(Body::Whisper, Some(content))
    }

    /// Whispers a JSON-RPC request.
    pub fn send_request(&mut self, method: &str, params: Value) -> io::Result<()> {
        let id = self.sequence;
        let request = json!({"jsonrpc": "2.0", "id": id, "method": method, "params": params});
        self.whisper(request.to_string().as_bytes())
    }

    /// Waits for the board's next whisper.
    pub fn receive(&mut self) -> io::Result<Bytes> {
        let channel = self.receiving.as_mut().expect("the peer has entered");
        // This peer ignores pings, so the board eventually drops it, which ends the loop.
        loop {
            if let Arrival::Message(frames) = channel.next()?
                && Message::read(&frames[0]).is_ok_and(|it| it.body == Body::Whisper)
            {
                return Ok(frames[1].clone());
            }
        }
    }

    fn send(&mut self, body: Body, content: Option<&[u8]>) -> io::Result<()> {
        self.sequence += 1;
        let sequence = self.sequence;
        let first = Message { sequence, body }.emit();
        let channel = &mut self.sending;
        channel
            .machine
            .send([&first[..]].into_iter().chain(content));
        channel.stream.write_all(&channel.machine.take_output())
    }
}

/// Returns a listener and an id for a new peer.
fn listen(from: IpAddr) -> io::Result<(TcpListener, Uuid)> {
    let listener = TcpListener::bind((from, 0))?;
    // Also limits the wait in `accept`.
    SockRef::from(&listener).set_read_timeout(Some(TIMEOUT))?;
    let id = u128::from(PEERS.fetch_add(1, Ordering::Relaxed));
    Ok((listener, Uuid(id.to_be_bytes())))
}

/// Opens a connection from one of this host's addresses.
pub fn connect(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::new(from, 0).into())?;
    socket.connect_timeout(&to.into(), TIMEOUT)?;
    Ok(socket.into())
}

/// Whispers 150 texts of 900 kB. An error means that the board has ended the connection.
pub fn large_whispers(from: IpAddr, to: SocketAddr) -> io::Result<Peer> {
    let mut peer = Peer::enter(from, to, "loud")?;
    let text = vec![b'w'; 900_000];
    (0..150).try_for_each(|_| peer.whisper(&text))?;
    Ok(peer)
}

/// Whispers 250 gets of `key`, which should hold a large value, and reads no answer.
pub fn unread_gets(from: IpAddr, to: SocketAddr, key: &str) -> io::Result<Peer> {
    let mut peer = Peer::enter(from, to, "deaf")?;
    for _ in 0..250 {
        peer.send_request("get", json!({"key": key}))?;
        // Slowly enough that most are answered, rather than refused as too many at once.
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(peer)
}

/// Sends 150 HELLOs with a 1 MB header. Returns the listeners of those that were sent completely,
/// which keep the board's connections to them pending.
pub fn huge_hellos(from: IpAddr, to: SocketAddr) -> Vec<TcpListener> {
    let peers = (0..150).filter_map(|_| Peer::greet(from, to, "huge", 1_000_000).ok());
    peers.map(|peer| peer.listener).collect()
}

/// Opens `count` connections to the message log of a board, and sends nothing.
pub fn idle_log_connections(from: IpAddr, board: IpAddr, count: usize) -> Vec<TcpStream> {
    let connections = (0..count).map(|_| connect(from, (board, LOG_PORT).into()));
    connections.flatten().collect()
}
