//! One ZeroMQ connection: turns received bytes into complete messages, and produces the bytes to
//! send.
//!
//! ```text
//! Opening ──version 3──▶ AwaitGreeting ──mechanism──▶ AwaitReady ──READY──▶ Open
//!    ╰─────version 2.0──▶ AwaitSocketType ──socket type, identity─────────▶ Open
//! ```
//!
//! Both ends send the start of the greeting immediately; the rest depends on the peer's version.
//! Once the connection is open, frames are assembled into one message at a time, so a fast peer
//! cannot exhaust memory. PING is answered with PONG. Input that is not ZMTP or exceeds the limits
//! is an error that ends the connection. There are no timers: the driver limits the duration of the
//! handshake.
//!
//! Source: ZeroMQ RFC 15 and RFC 37. CURVE and PLAIN are deliberately omitted, because signed calls
//! authenticate the caller.

use bytes::{Bytes, BytesMut};

use roundel_base::limit;
use roundel_wire::zmtp::{self, Command, OPENING, REST_BYTES, SocketType, Version, ZmtpError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Waiting for the peer's first bytes.
    Opening,
    /// Version 3: waiting for the rest of the peer's greeting.
    AwaitGreeting,
    /// Version 3: waiting for the peer's READY command.
    AwaitReady,
    /// Version 2.0: waiting for the peer's socket type and identity.
    AwaitSocketType,
    Open,
}

/// The remote end, as known after the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's socket type.
    pub socket: SocketType,
    /// The routing identity that the peer requests; empty if none.
    pub identity: Bytes,
}

/// An event decoded from the received bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The handshake is complete, and messages may be sent.
    Open(Peer),
    /// A message of one or more frames.
    Message(Vec<Bytes>),
}

/// The protocol state of one connection.
#[derive(Debug)]
pub struct Connection {
    socket: SocketType,
    identity: Bytes,
    stage: Stage,
    /// The peer understands PING, because it speaks ZMTP 3.1 or has sent one.
    supports_ping: bool,
    /// The frames of the incomplete message.
    frames: Vec<Bytes>,
    frames_bytes: usize,
    /// Bytes waiting to be sent.
    out: BytesMut,
}

impl Connection {
    /// Starts a connection, as client or server. `socket` and `identity` describe the local end.
    pub fn new(socket: SocketType, identity: Bytes) -> Self {
        Connection {
            socket,
            identity,
            stage: Stage::Opening,
            supports_ping: false,
            frames: Vec::new(),
            frames_bytes: 0,
            out: BytesMut::from(&OPENING[..]),
        }
    }

    /// Consumes bytes from `buffer` up to the next event. Returns `None` if more bytes are needed.
    /// Afterwards, send the result of [`Connection::take_output`].
    ///
    /// # Errors
    /// Any [`ZmtpError`]. Send the pending output and close the connection.
    pub fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<Arrival>, ZmtpError> {
        loop {
            match self.stage {
                Stage::Opening => {
                    let Some(bytes) = buffer.first_chunk::<{ OPENING.len() }>() else {
                        return Ok(None);
                    };
                    self.continue_greeting(zmtp::read_opening(bytes)?);
                    drop(buffer.split_to(OPENING.len()));
                }
                Stage::AwaitGreeting => {
                    let Some(bytes) = buffer.first_chunk::<REST_BYTES>() else {
                        return Ok(None);
                    };
                    zmtp::read_rest(bytes)?;
                    let minor_version = bytes[0];
                    self.supports_ping = minor_version >= 1;
                    drop(buffer.split_to(REST_BYTES));
                    let ready = zmtp::ready(self.socket, &self.identity);
                    zmtp::put_command(&mut self.out, &ready);
                    self.stage = Stage::AwaitReady;
                }
                Stage::AwaitSocketType => return self.read_socket_type(buffer),
                Stage::AwaitReady | Stage::Open => {
                    let Some(frame) = zmtp::take(buffer, self.frame_bytes_max())? else {
                        return Ok(None);
                    };
                    if let Some(arrival) = self.handle_frame(frame)? {
                        return Ok(Some(arrival));
                    }
                }
            }
        }
    }

    /// Takes the bytes to send; empty if there are none.
    pub fn take_output(&mut self) -> Bytes {
        // Take the whole buffer, so that an idle connection does not retain the capacity of its
        // largest message.
        std::mem::take(&mut self.out).freeze()
    }

    /// Queues a message of at least one frame. Call this only when the connection is open.
    pub fn send<'a>(&mut self, frames: impl IntoIterator<Item = &'a [u8]>) {
        let mut frames = frames.into_iter().peekable();
        while let Some(frame) = frames.next() {
            zmtp::put(&mut self.out, frame, frames.peek().is_some());
        }
    }

    /// Queues a PING if the peer understands it. Any traffic counts as a heartbeat.
    pub fn ping(&mut self) {
        if self.supports_ping && self.is_open() {
            zmtp::put_command(&mut self.out, &zmtp::ping(0));
        }
    }

    /// Queues an ERROR command that tells the peer why the connection is closing.
    pub fn refuse(&mut self, reason: &str) {
        if matches!(self.stage, Stage::AwaitReady | Stage::Open) {
            zmtp::put_command(&mut self.out, &zmtp::error(reason));
        }
    }

    /// Returns the total size of the complete frames of the message being received.
    pub fn held_bytes(&self) -> usize {
        self.frames_bytes
    }

    /// Returns whether the handshake is complete.
    pub fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    /// Returns the maximum size of the next frame.
    fn frame_bytes_max(&self) -> usize {
        match self.stage {
            Stage::Open => limit::ZMTP_MESSAGE_BYTES_MAX - self.frames_bytes,
            _ => limit::ZMTP_HANDSHAKE_BYTES_MAX,
        }
    }

    fn continue_greeting(&mut self, version: Version) {
        self.stage = match version {
            Version::Three => {
                self.out.extend_from_slice(&zmtp::rest());
                Stage::AwaitGreeting
            }
            Version::Two => {
                self.out.extend_from_slice(&[self.socket.number()]);
                zmtp::put(&mut self.out, &self.identity, false);
                Stage::AwaitSocketType
            }
        };
    }

    /// Version 2.0: reads the socket type and the identity frame.
    fn read_socket_type(&mut self, buffer: &mut BytesMut) -> Result<Option<Arrival>, ZmtpError> {
        let Some(&number) = buffer.first() else {
            return Ok(None);
        };
        let mut rest = buffer.split_off(1);
        match zmtp::take(&mut rest, limit::ZMTP_HANDSHAKE_BYTES_MAX)? {
            Some(frame) => {
                *buffer = rest;
                let socket = SocketType::of_number(number);
                self.finish_handshake(socket, frame.body).map(Some)
            }
            None => {
                buffer.unsplit(rest);
                Ok(None)
            }
        }
    }

    fn handle_frame(&mut self, frame: zmtp::Frame) -> Result<Option<Arrival>, ZmtpError> {
        if frame.is_command {
            return match (Command::read(&frame.body)?, self.stage) {
                (Command::Ready { socket, identity }, Stage::AwaitReady) => {
                    self.finish_handshake(socket, identity).map(Some)
                }
                (Command::Ping(context), Stage::Open) => {
                    self.supports_ping = true;
                    zmtp::put_command(&mut self.out, &zmtp::pong(&context));
                    Ok(None)
                }
                (Command::Pong | Command::Other, Stage::Open) => Ok(None),
                _ => Err(ZmtpError::Command),
            };
        }
        if self.stage != Stage::Open {
            return Err(ZmtpError::Command);
        }
        let max = limit::ZMTP_FRAMES_MAX;
        if self.frames.len() >= max {
            return Err(ZmtpError::Frames { max });
        }
        self.frames_bytes += frame.body.len();
        // Copy the body, because a small slice would keep the whole read buffer alive.
        self.frames.push(Bytes::copy_from_slice(&frame.body));
        if frame.more {
            return Ok(None);
        }
        self.frames_bytes = 0;
        Ok(Some(Arrival::Message(std::mem::take(&mut self.frames))))
    }

    fn finish_handshake(
        &mut self,
        socket: SocketType,
        identity: Bytes,
    ) -> Result<Arrival, ZmtpError> {
        self.stage = Stage::Open;
        Ok(Arrival::Open(Peer { socket, identity }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Exchanges bytes between two ends until neither has output.
    fn exchange(ends: &mut [Connection; 2]) -> [Vec<Arrival>; 2] {
        let mut buffers = [BytesMut::new(), BytesMut::new()];
        let mut arrivals = [Vec::new(), Vec::new()];
        loop {
            let outputs = [ends[0].take_output(), ends[1].take_output()];
            if outputs.iter().all(Bytes::is_empty) {
                return arrivals;
            }
            for (at, bytes) in [(1, &outputs[0]), (0, &outputs[1])] {
                // Deliver byte by byte, like the slowest possible sender.
                for byte in bytes {
                    buffers[at].extend_from_slice(&[*byte]);
                    while let Some(arrival) = ends[at].next(&mut buffers[at]).unwrap() {
                        arrivals[at].push(arrival);
                    }
                }
            }
        }
    }

    fn pair() -> [Connection; 2] {
        [
            Connection::new(SocketType::Router, Bytes::new()),
            Connection::new(SocketType::Dealer, Bytes::from_static(b"me")),
        ]
    }

    #[test]
    fn handshake_identifies_peers_and_messages_arrive_whole() {
        let mut ends = pair();
        let [router, dealer] = exchange(&mut ends);
        let peer = |socket, identity: &'static [u8]| {
            let identity = Bytes::from_static(identity);
            [Arrival::Open(Peer { socket, identity })]
        };
        assert_eq!(router, peer(SocketType::Dealer, b"me"));
        assert_eq!(dealer, peer(SocketType::Router, b""));
        let long = vec![7; 70_000];
        ends[1].send([&b""[..], &long]);
        let [router, _] = exchange(&mut ends);
        assert_eq!(router, [Arrival::Message(vec![Bytes::new(), long.into()])]);
    }

    #[test]
    fn version_two_needs_no_ready() {
        // The greeting of a JeroMQ 0.3.6 REQ socket, which sends its revision after it has seen
        // ours.
        let mut board = Connection::new(SocketType::Router, Bytes::new());
        assert_eq!(board.take_output(), OPENING[..]);
        let mut buffer = BytesMut::from(&b"\xff\0\0\0\0\0\0\0\x01\x7f\x01"[..]);
        assert_eq!(board.next(&mut buffer), Ok(None));
        assert_eq!(board.take_output(), b"\x06\0\0"[..]);
        buffer.extend_from_slice(b"\x03\0");
        assert_eq!(board.next(&mut buffer), Ok(None));
        buffer.extend_from_slice(b"\0\x01\0\0\x02{}");
        let Ok(Some(Arrival::Open(peer))) = board.next(&mut buffer) else {
            panic!("it is open");
        };
        assert_eq!(peer.socket, SocketType::Req);
        let message = vec![Bytes::new(), Bytes::from_static(b"{}")];
        assert_eq!(board.next(&mut buffer), Ok(Some(Arrival::Message(message))));
        board.send([&b""[..], b"1"]);
        assert_eq!(board.take_output(), b"\x01\0\0\x011"[..]);
    }

    #[test]
    fn heartbeats_are_answered() {
        let mut ends = pair();
        exchange(&mut ends);
        let mut buffer = BytesMut::new();
        zmtp::put_command(&mut buffer, b"\x04PING\0\x05ctx");
        assert_eq!(ends[0].next(&mut buffer), Ok(None));
        assert_eq!(ends[0].take_output(), b"\x04\x08\x04PONGctx"[..]);
    }

    #[test]
    fn ping_is_sent_only_to_a_peer_that_understands_it() {
        for (minor_version, has_pinged) in [(0, false), (0, true), (1, false)] {
            let mut board = Connection::new(SocketType::Router, Bytes::new());
            let mut buffer = BytesMut::from(&[&OPENING[..], &zmtp::rest()].concat()[..]);
            buffer[OPENING.len()] = minor_version;
            zmtp::put_command(&mut buffer, &zmtp::ready(SocketType::Dealer, b""));
            if has_pinged {
                zmtp::put_command(&mut buffer, &zmtp::ping(0));
            }
            while board.next(&mut buffer).unwrap().is_some() {}
            board.take_output();
            board.ping();
            let is_sent = board.take_output() == b"\x04\x07\x04PING\0\0"[..];
            assert_eq!(is_sent, has_pinged || minor_version == 1);
        }
    }

    #[test]
    fn messages_past_the_limits_end_the_connection() {
        let flood = |frames: usize, bytes: usize| {
            let mut ends = pair();
            exchange(&mut ends);
            let mut buffer = BytesMut::new();
            for _ in 0..frames {
                zmtp::put(&mut buffer, &vec![0; bytes], true);
            }
            ends[0].next(&mut buffer)
        };
        let max = limit::ZMTP_FRAMES_MAX;
        assert_eq!(flood(max, 1), Ok(None));
        assert_eq!(flood(max + 1, 1), Err(ZmtpError::Frames { max }));
        assert!(matches!(flood(3, 600_000), Err(ZmtpError::Size { .. })));
        let mut board = Connection::new(SocketType::Router, Bytes::new());
        let mut buffer = BytesMut::from(&OPENING[..]);
        buffer.extend_from_slice(&zmtp::rest());
        buffer.extend_from_slice(b"\x06\0\0\0\0\0\0\xff\xff");
        assert!(matches!(
            board.next(&mut buffer),
            Err(ZmtpError::Size { .. })
        ));
    }

    #[test]
    fn messages_before_the_handshake_is_done_are_refused() {
        let mut board = Connection::new(SocketType::Router, Bytes::new());
        let mut buffer = BytesMut::from(&OPENING[..]);
        buffer.extend_from_slice(&zmtp::rest());
        zmtp::put(&mut buffer, b"{}", false);
        assert_eq!(board.next(&mut buffer), Err(ZmtpError::Command));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            for greeting in [&b""[..], &OPENING, &[&OPENING[..], &zmtp::rest()].concat()] {
                let mut board = Connection::new(SocketType::Router, Bytes::new());
                let mut buffer = BytesMut::from(greeting);
                buffer.extend_from_slice(&bytes);
                while let Ok(Some(_)) = board.next(&mut buffer) {}
            }
        }
    }
}
