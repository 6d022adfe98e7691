//! An HTTP/2 client that works frame by frame, and so can misbehave. It does not decode headers.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Frame type DATA.
pub const DATA: u8 = 0x0;
/// Frame type HEADERS.
pub const HEADERS: u8 = 0x1;
/// Frame type RST_STREAM.
pub const RESET: u8 = 0x3;
/// Frame type SETTINGS.
pub const SETTINGS: u8 = 0x4;
/// Frame type PING.
pub const PING: u8 = 0x6;
/// Frame type GOAWAY.
pub const GOAWAY: u8 = 0x7;
/// Frame type WINDOW_UPDATE.
pub const WINDOW_UPDATE: u8 = 0x8;
/// Frame type CONTINUATION.
pub const CONTINUATION: u8 = 0x9;
/// The flag of the last DATA or HEADERS of a stream.
pub const END_STREAM: u8 = 0x1;
/// The flag of an answer to SETTINGS or PING.
pub const ACK: u8 = 0x1;
/// The flag of the last frame of a header block.
pub const END_HEADERS: u8 = 0x4;

const PAYLOAD_BYTES_MAX: usize = 16 * 1_024;
const TIMEOUT: Duration = Duration::from_secs(40);

/// A frame that the board has sent.
#[derive(Debug)]
pub struct Frame {
    /// The type.
    pub kind: u8,
    /// The flags.
    pub flags: u8,
    /// The stream; 0 for the connection.
    pub stream: u32,
    /// The payload.
    pub payload: Vec<u8>,
}

impl Frame {
    /// Returns whether this is the last frame of a response.
    pub fn ends_stream(&self) -> bool {
        matches!(self.kind, DATA | HEADERS) && self.flags & END_STREAM != 0
    }
}

/// A connection without TLS.
pub struct Http2 {
    socket: TcpStream,
    next_stream: u32,
}

impl Http2 {
    /// Sends the preface.
    pub fn new(socket: TcpStream) -> Self {
        socket.set_nonblocking(false).expect("a socket");
        socket.set_nodelay(true).expect("a socket");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        socket.set_write_timeout(Some(TIMEOUT)).expect("a socket");
        let mut client = Http2 {
            socket,
            next_stream: 1,
        };
        client.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        client.send(&frame(SETTINGS, 0, 0, &[]));
        client
    }

    /// Sends bytes. Returns false if the board has closed the connection.
    pub fn send(&mut self, bytes: &[u8]) -> bool {
        self.socket.write_all(bytes).is_ok()
    }

    /// Returns the number of a new stream, and the frames that open it as a gRPC call of `path`.
    pub fn head(&mut self, path: &str, fields: &[(&str, &str)]) -> (u32, Vec<u8>) {
        let stream = self.next_stream;
        self.next_stream += 2;
        let authority = self.socket.peer_addr();
        let authority = authority.map_or("localhost".into(), |it| it.to_string());
        let usual = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", &authority),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let mut block = Vec::new();
        for (name, value) in usual.iter().chain(fields) {
            // A literal that is not indexed (RFC 7541 §6.2.2).
            block.push(0);
            for text in [name, value] {
                block.push(text.len().min(127) as u8);
                block.extend(text.len().checked_sub(127).map(varint).unwrap_or_default());
                block.extend(text.as_bytes());
            }
        }
        let frames = split(&block, stream, (HEADERS, CONTINUATION), END_HEADERS);
        (stream, frames)
    }

    /// Opens a stream, and sends nothing on it.
    pub fn open(&mut self, path: &str) -> u32 {
        let (stream, head) = self.head(path, &[]);
        self.send(&head);
        stream
    }

    /// Sends a call with one message.
    pub fn call(&mut self, path: &str, message: &[u8]) -> u32 {
        let (stream, head) = self.head(path, &[]);
        self.send(&[head, data(stream, &framed(message), END_STREAM)].concat());
        stream
    }

    /// Returns the next frame that `is_wanted`, or `None` when the connection has ended.
    ///
    /// # Panics
    /// If the board sends nothing for 40 seconds.
    pub fn next(&mut self, mut is_wanted: impl FnMut(&Frame) -> bool) -> Option<Frame> {
        loop {
            let header = self.read(9)?;
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
            let frame = Frame {
                kind: header[3],
                flags: header[4],
                stream: u32::from_be_bytes([header[5], header[6], header[7], header[8]]),
                payload: self.read(length as usize)?,
            };
            if (frame.kind, frame.flags) == (SETTINGS, 0) {
                self.send(&self::frame(SETTINGS, ACK, 0, &[]));
            }
            if is_wanted(&frame) {
                return Some(frame);
            }
        }
    }

    /// Reads up to the end of the response on `stream`, and returns its body.
    ///
    /// # Panics
    /// If the connection ends first.
    pub fn response(&mut self, stream: u32) -> Vec<u8> {
        let mut body = Vec::new();
        let end = self.next(|frame| {
            if (frame.stream, frame.kind) == (stream, DATA) {
                body.extend(&frame.payload);
            }
            frame.stream == stream && frame.ends_stream()
        });
        end.expect("a response");
        body
    }

    fn read(&mut self, length: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length];
        let read = self.socket.read_exact(&mut bytes).map_err(|it| it.kind());
        assert_ne!(read, Err(ErrorKind::WouldBlock), "the board is silent");
        read.ok().map(|()| bytes)
    }
}

/// Encodes a frame.
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes DATA frames, the last of which has `flags`.
pub fn data(stream: u32, bytes: &[u8], flags: u8) -> Vec<u8> {
    split(bytes, stream, (DATA, DATA), flags)
}

/// Puts gRPC's prefix before a message.
pub fn framed(message: &[u8]) -> Vec<u8> {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()
}

/// Encodes a protobuf field that holds bytes or a message.
pub fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2], &varint(bytes.len())[..], bytes].concat()
}

fn split(bytes: &[u8], stream: u32, (first, further): (u8, u8), last_flags: u8) -> Vec<u8> {
    let count = bytes.len().div_ceil(PAYLOAD_BYTES_MAX);
    let payloads = bytes.chunks(PAYLOAD_BYTES_MAX).enumerate();
    let frames = payloads.map(|(index, payload)| {
        let kind = if index == 0 { first } else { further };
        let flags = if index + 1 == count { last_flags } else { 0 };
        frame(kind, flags, stream, payload)
    });
    frames.collect::<Vec<_>>().concat()
}

fn varint(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}
