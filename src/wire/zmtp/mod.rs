//! ZMTP, the wire protocol of ZeroMQ over TCP: versions 2.0 and 3.1 with the NULL mechanism.
//!
//! Both ends send a greeting. Its first eleven bytes have the same layout in all versions and
//! identify the version. Frames follow, each with a flag for whether its message has more. Version
//! 3 adds commands.
//!
//! ```text
//! greeting    FF  00 00 00 00 00 00 00 01  7F  major │ minor  mechanism (20)  server  00 × 31
//! 2.0, after major (1)                              │ socket type (1)  identity (a frame)
//! frame       flags (1 more, 2 long, 4 command)  size (u8; long: u64)  body
//! command     length of the name (u8)  name  data
//! ```
//!
//! `proto/zmtp` is the state machine of a connection. Source: ZeroMQ RFC 15 (2.0), RFC 37 (3.1).

mod command;

use bytes::{Buf, BufMut, Bytes, BytesMut};

pub use command::{Command, READY, error, ping, pong, ready};

/// The first byte of every connection. No HTTP request, TLS record or board frame starts with it.
pub const FIRST_BYTE: u8 = 0xff;
/// The start of the greeting: the signature that both versions share, and the major version that
/// roundel speaks.
pub const OPENING: [u8; 11] = [FIRST_BYTE, 0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 3];
/// Length of a version 3 greeting after [`OPENING`], in bytes.
pub const REST_BYTES: usize = 53;
/// The NULL mechanism. Access is checked per request instead of per connection.
const MECHANISM: &[u8; 20] = b"NULL\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

const MORE: u8 = 1;
const LONG: u8 = 2;
const COMMAND: u8 = 4;

/// A ZMTP violation by the peer, which closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZmtpError {
    /// The greeting is not ZeroMQ's, or is of a version before 2.0.
    #[error("the greeting is not ZMTP 2.0 or later")]
    Greeting,
    /// The peer requests PLAIN, CURVE or another mechanism.
    #[error("only the NULL mechanism is supported; clients authenticate by signing their calls")]
    Mechanism,
    /// A frame has a reserved flag set.
    #[error("frame flags {flags:#04x} are invalid")]
    Flags {
        /// As received.
        flags: u8,
    },
    /// A frame or message exceeds the size limit.
    #[error("a message of {got} bytes exceeds the limit of {max}")]
    Size {
        /// The size in bytes, as far as it is known.
        got: u64,
        /// The limit, in bytes.
        max: usize,
    },
    /// A message has too many frames.
    #[error("a message of more than {max} frames")]
    Frames {
        /// The most frames that a message may have.
        max: usize,
    },
    /// A command is malformed or unexpected.
    #[error("a command is malformed or unexpected")]
    Command,
}

/// The ZMTP version of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// 2.0.
    Two,
    /// 3.0 or later.
    Three,
}

/// The ZeroMQ socket types that roundel distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketType {
    /// REQ: sends a request and waits for the reply.
    Req,
    /// REP: replies in lockstep.
    Rep,
    /// DEALER: sends and receives asynchronously.
    Dealer,
    /// ROUTER: like DEALER, but addresses each of many peers.
    Router,
    /// PUB, SUB, PUSH and others.
    Other,
}

impl SocketType {
    /// Parses the `Socket-Type` property of READY.
    pub fn of_name(name: &[u8]) -> Self {
        match name {
            b"REQ" => SocketType::Req,
            b"REP" => SocketType::Rep,
            b"DEALER" => SocketType::Dealer,
            b"ROUTER" => SocketType::Router,
            _ => SocketType::Other,
        }
    }

    /// Parses the socket type byte of version 2.0.
    pub fn of_number(number: u8) -> Self {
        match number {
            3 => SocketType::Req,
            4 => SocketType::Rep,
            5 => SocketType::Dealer,
            6 => SocketType::Router,
            _ => SocketType::Other,
        }
    }

    /// The `Socket-Type` property for READY. Empty for `Other`, which roundel never uses.
    pub fn name(self) -> &'static [u8] {
        match self {
            SocketType::Req => b"REQ",
            SocketType::Rep => b"REP",
            SocketType::Dealer => b"DEALER",
            SocketType::Router => b"ROUTER",
            SocketType::Other => b"",
        }
    }

    /// The socket type byte of version 2.0.
    pub fn number(self) -> u8 {
        match self {
            SocketType::Req => 3,
            SocketType::Rep => 4,
            SocketType::Dealer => 5,
            SocketType::Router => 6,
            SocketType::Other => u8::MAX,
        }
    }
}

/// Parses the start of a greeting and returns the peer's version.
///
/// # Errors
/// [`ZmtpError::Greeting`].
pub fn read_opening(bytes: &[u8; OPENING.len()]) -> Result<Version, ZmtpError> {
    // Version 1 has a length in place of the padding, and no flag in the tenth byte.
    match (bytes[0], bytes[9] & 1, bytes[10]) {
        (FIRST_BYTE, 1, 1 | 2) => Ok(Version::Two),
        (FIRST_BYTE, 1, 3..) => Ok(Version::Three),
        _ => Err(ZmtpError::Greeting),
    }
}

/// The rest of a version 3 greeting, which follows [`OPENING`].
pub fn rest() -> [u8; REST_BYTES] {
    let mut rest = [0; REST_BYTES];
    rest[0] = 1;
    rest[1..21].copy_from_slice(MECHANISM);
    rest
}

/// Checks the rest of the peer's greeting.
///
/// # Errors
/// [`ZmtpError::Mechanism`].
pub fn read_rest(bytes: &[u8; REST_BYTES]) -> Result<(), ZmtpError> {
    match &bytes[1..21] == MECHANISM {
        true => Ok(()),
        false => Err(ZmtpError::Mechanism),
    }
}

/// A frame of a message, or a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Whether another frame of the same message follows.
    pub more: bool,
    /// Whether the body is a [`Command`] rather than a part of a message.
    pub is_command: bool,
    /// The frame's payload.
    pub body: Bytes,
}

/// Removes the first frame from a buffer. Returns `None` if more bytes are needed.
///
/// # Errors
/// [`ZmtpError::Flags`] or [`ZmtpError::Command`] for invalid flags. [`ZmtpError::Size`] as soon as
/// the header announces a body of more than `bytes_max`.
pub fn take(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, ZmtpError> {
    let Some(&flags) = buffer.first() else {
        return Ok(None);
    };
    if flags & !(MORE | LONG | COMMAND) != 0 {
        return Err(ZmtpError::Flags { flags });
    }
    let (more, is_command) = (flags & MORE != 0, flags & COMMAND != 0);
    if more && is_command {
        return Err(ZmtpError::Command);
    }
    let (head, size) = match flags & LONG {
        0 => match buffer.get(1) {
            Some(size) => (2, u64::from(*size)),
            None => return Ok(None),
        },
        _ => match buffer[1..].first_chunk() {
            Some(size) => (9, u64::from_be_bytes(*size)),
            None => return Ok(None),
        },
    };
    let length = usize::try_from(size).ok().filter(|it| *it <= bytes_max);
    let length = length.ok_or(ZmtpError::Size {
        got: size,
        max: bytes_max,
    })?;
    if buffer.len() < head + length {
        return Ok(None);
    }
    buffer.advance(head);
    Ok(Some(Frame {
        more,
        is_command,
        body: buffer.split_to(length).freeze(),
    }))
}

/// Writes a frame of a message.
pub fn put(out: &mut BytesMut, body: &[u8], more: bool) {
    put_frame(out, body, if more { MORE } else { 0 });
}

/// Writes a command.
pub fn put_command(out: &mut BytesMut, command: &[u8]) {
    put_frame(out, command, COMMAND);
}

fn put_frame(out: &mut BytesMut, body: &[u8], flags: u8) {
    match u8::try_from(body.len()) {
        Ok(size) => out.put_slice(&[flags, size]),
        Err(_) => {
            out.put_u8(flags | LONG);
            out.put_u64(body.len() as u64);
        }
    }
    out.put_slice(body);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn opening_identifies_the_version() {
        let with = |at: usize, byte: u8| {
            let mut bytes = OPENING;
            bytes[at] = byte;
            read_opening(&bytes)
        };
        assert_eq!(with(10, 3), Ok(Version::Three));
        assert_eq!(with(10, 4), Ok(Version::Three));
        assert_eq!(with(10, 1), Ok(Version::Two));
        assert_eq!(with(10, 0), Err(ZmtpError::Greeting));
        assert_eq!(with(9, 0), Err(ZmtpError::Greeting));
        assert_eq!(with(0, b'G'), Err(ZmtpError::Greeting));
    }

    #[test]
    fn other_mechanisms_are_refused() {
        assert_eq!(read_rest(&rest()), Ok(()));
        let mut curve = rest();
        curve[1..6].copy_from_slice(b"CURVE");
        assert_eq!(read_rest(&curve), Err(ZmtpError::Mechanism));
    }

    #[test]
    fn frame_is_refused_before_its_body_arrives() {
        let size = |bytes: &[u8]| take(&mut BytesMut::from(bytes), 100);
        let large = size(&[2, 0, 0, 0, 0, 0, 1, 0, 0]);
        let max = 100;
        assert_eq!(large, Err(ZmtpError::Size { got: 65_536, max }));
        assert_eq!(size(&[0, 101]), Err(ZmtpError::Size { got: 101, max }));
        assert_eq!(size(&[8, 0]), Err(ZmtpError::Flags { flags: 8 }));
        assert_eq!(size(&[5, 0]), Err(ZmtpError::Command));
        assert_eq!(size(&[2, 0, 0, 0]), Ok(None));
    }

    proptest! {
        #[test]
        fn frames_round_trip(
            body in proptest::collection::vec(any::<u8>(), 0..700),
            more: bool,
            cut: prop::sample::Index,
        ) {
            let mut out = BytesMut::new();
            put(&mut out, &body, more);
            let mut part = BytesMut::from(&out[..cut.index(out.len())]);
            prop_assert_eq!(take(&mut part, 700), Ok(None));
            let frame = take(&mut out, 700).unwrap().unwrap();
            prop_assert_eq!((&frame.body[..], frame.more), (&body[..], more));
            prop_assert!(out.is_empty() && !frame.is_command);
        }
    }
}
