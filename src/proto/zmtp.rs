//! One ZeroMQ connection: bytes in, whole messages out, and the bytes to answer with.
//!
//! ```text
//! Opening ──version 3──▶ Greeted ──mechanism──▶ Shaking ──READY──▶ Open
//!    ╰─────version 2.0──▶ Typed ──socket type, identity────────────▶ Open
//! ```
//!
//! Start: both ends send the first bytes of a greeting at once; the rest depends on what the other
//! one speaks. Steady state: frames become messages, one at a time, so that a fast peer fills no
//! memory; PING is answered. Distress: whatever is not ZMTP, or larger than the limits, is an
//! error, after which the connection ends. It has no timers: its driver bounds the handshake.
//!
//! Source: ZeroMQ RFC 15 and RFC 37. CURVE and PLAIN are left out on purpose: signed calls say who
//! asks.

use bytes::{Bytes, BytesMut};

use roundel_base::limit;
use roundel_wire::zmtp::{self, Command, OPENING, REST_BYTES, SocketType, Version, ZmtpError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Waits for the other end's first bytes.
    Opening,
    /// Version 3: waits for the rest of its greeting.
    Greeted,
    /// Waits for its READY.
    Shaking,
    /// Version 2.0: waits for its socket type and its identity.
    Typed,
    Open,
}

/// The other end, once the handshake is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The kind of its socket.
    pub socket: SocketType,
    /// The name that it asks to be known by; empty: none.
    pub identity: Bytes,
}

/// What has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The handshake is done, and messages may be sent.
    Open(Peer),
    /// A message, with one frame or more.
    Message(Vec<Bytes>),
}

/// The machine.
#[derive(Debug)]
pub struct Connection {
    socket: SocketType,
    identity: Bytes,
    stage: Stage,
    /// The other end speaks ZMTP 3.1 or has sent a PING, so it understands one.
    knows_ping: bool,
    /// Frames of a message that is not whole.
    frames: Vec<Bytes>,
    frames_bytes: usize,
    /// To be sent.
    out: BytesMut,
}

impl Connection {
    /// A connection that begins, for either end of it. `socket` and `identity` are this end's.
    pub fn new(socket: SocketType, identity: Bytes) -> Self {
        Connection {
            socket,
            identity,
            stage: Stage::Opening,
            knows_ping: false,
            frames: Vec::new(),
            frames_bytes: 0,
            out: BytesMut::from(&OPENING[..]),
        }
    }

    /// Takes what it can off `buffer`, up to the next arrival; none: more bytes are needed. Then
    /// send what [`Connection::take_output`] has.
    ///
    /// # Errors
    /// Any [`ZmtpError`]; send what there is and end the connection.
    pub fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<Arrival>, ZmtpError> {
        loop {
            match self.stage {
                Stage::Opening => {
                    let Some(bytes) = buffer.first_chunk::<{ OPENING.len() }>() else {
                        return Ok(None);
                    };
                    self.open(zmtp::read_opening(bytes)?);
                    drop(buffer.split_to(OPENING.len()));
                }
                Stage::Greeted => {
                    let Some(bytes) = buffer.first_chunk::<REST_BYTES>() else {
                        return Ok(None);
                    };
                    zmtp::read_rest(bytes)?;
                    let minor_version = bytes[0];
                    self.knows_ping = minor_version >= 1;
                    drop(buffer.split_to(REST_BYTES));
                    let ready = zmtp::ready(self.socket, &self.identity);
                    zmtp::put_command(&mut self.out, &ready);
                    self.stage = Stage::Shaking;
                }
                Stage::Typed => return self.take_type(buffer),
                Stage::Shaking | Stage::Open => {
                    let Some(frame) = zmtp::take(buffer, self.room())? else {
                        return Ok(None);
                    };
                    if let Some(arrival) = self.take_frame(frame)? {
                        return Ok(Some(arrival));
                    }
                }
            }
        }
    }

    /// Bytes to be sent, in order; empty when there are none.
    pub fn take_output(&mut self) -> Bytes {
        // Taken whole: an idle connection must not keep the buffer of its largest message.
        std::mem::take(&mut self.out).freeze()
    }

    /// Writes a message; its frames must be at least one. Call it once the connection is open.
    pub fn send<'a>(&mut self, frames: impl IntoIterator<Item = &'a [u8]>) {
        let mut frames = frames.into_iter().peekable();
        while let Some(frame) = frames.next() {
            zmtp::put(&mut self.out, frame, frames.peek().is_some());
        }
    }

    /// Writes a PING, if the other end understands one. Any traffic counts as a heartbeat.
    pub fn ping(&mut self) {
        if self.knows_ping && self.is_open() {
            zmtp::put_command(&mut self.out, &zmtp::ping(0));
        }
    }

    /// Tells the other end why the connection ends.
    pub fn refuse(&mut self, reason: &str) {
        if matches!(self.stage, Stage::Shaking | Stage::Open) {
            zmtp::put_command(&mut self.out, &zmtp::error(reason));
        }
    }

    /// Bytes of the message that is coming, as far as its frames are whole.
    pub fn held_bytes(&self) -> usize {
        self.frames_bytes
    }

    /// The handshake is done.
    pub fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    /// Bytes that the next frame may have.
    fn room(&self) -> usize {
        match self.stage {
            Stage::Open => limit::ZMTP_MESSAGE_BYTES_MAX - self.frames_bytes,
            _ => limit::ZMTP_HANDSHAKE_BYTES_MAX,
        }
    }

    fn open(&mut self, version: Version) {
        self.stage = match version {
            Version::Three => {
                self.out.extend_from_slice(&zmtp::rest());
                Stage::Greeted
            }
            Version::Two => {
                self.out.extend_from_slice(&[self.socket.number()]);
                zmtp::put(&mut self.out, &self.identity, false);
                Stage::Typed
            }
        };
    }

    /// Version 2.0: the socket type, and the identity in a frame.
    fn take_type(&mut self, buffer: &mut BytesMut) -> Result<Option<Arrival>, ZmtpError> {
        let Some(&number) = buffer.first() else {
            return Ok(None);
        };
        let mut rest = buffer.split_off(1);
        match zmtp::take(&mut rest, limit::ZMTP_HANDSHAKE_BYTES_MAX)? {
            Some(frame) => {
                *buffer = rest;
                let socket = SocketType::of_number(number);
                self.meet(socket, frame.body).map(Some)
            }
            None => {
                buffer.unsplit(rest);
                Ok(None)
            }
        }
    }

    fn take_frame(&mut self, frame: zmtp::Frame) -> Result<Option<Arrival>, ZmtpError> {
        if frame.is_command {
            return match (Command::read(&frame.body)?, self.stage) {
                (Command::Ready { socket, identity }, Stage::Shaking) => {
                    self.meet(socket, identity).map(Some)
                }
                (Command::Ping(context), Stage::Open) => {
                    self.knows_ping = true;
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
        // A copy: a small frame would keep the whole read buffer alive.
        self.frames.push(Bytes::copy_from_slice(&frame.body));
        if frame.more {
            return Ok(None);
        }
        self.frames_bytes = 0;
        Ok(Some(Arrival::Message(std::mem::take(&mut self.frames))))
    }

    fn meet(&mut self, socket: SocketType, identity: Bytes) -> Result<Arrival, ZmtpError> {
        self.stage = Stage::Open;
        Ok(Arrival::Open(Peer { socket, identity }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Has two ends speak until neither has anything to say.
    fn talk(ends: &mut [Connection; 2]) -> [Vec<Arrival>; 2] {
        let mut buffers = [BytesMut::new(), BytesMut::new()];
        let mut arrivals = [Vec::new(), Vec::new()];
        loop {
            let said = [ends[0].take_output(), ends[1].take_output()];
            if said.iter().all(Bytes::is_empty) {
                return arrivals;
            }
            for (at, bytes) in [(1, &said[0]), (0, &said[1])] {
                // Byte by byte, as slowly as anybody can send.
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
    fn both_ends_know_each_other_and_messages_arrive_whole() {
        let mut ends = pair();
        let [router, dealer] = talk(&mut ends);
        let peer = |socket, identity: &'static [u8]| {
            let identity = Bytes::from_static(identity);
            [Arrival::Open(Peer { socket, identity })]
        };
        assert_eq!(router, peer(SocketType::Dealer, b"me"));
        assert_eq!(dealer, peer(SocketType::Router, b""));
        let long = vec![7; 70_000];
        ends[1].send([&b""[..], &long]);
        let [router, _] = talk(&mut ends);
        assert_eq!(router, [Arrival::Message(vec![Bytes::new(), long.into()])]);
    }

    #[test]
    fn version_two_is_spoken_without_ready() {
        // As JeroMQ 0.3.6 greets for a REQ: it sends the revision once it has seen ours.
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
        talk(&mut ends);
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
            talk(&mut ends);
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
        fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            for greeting in [&b""[..], &OPENING, &[&OPENING[..], &zmtp::rest()].concat()] {
                let mut board = Connection::new(SocketType::Router, Bytes::new());
                let mut buffer = BytesMut::from(greeting);
                buffer.extend_from_slice(&bytes);
                while let Ok(Some(_)) = board.next(&mut buffer) {}
            }
        }
    }
}
