//! The commands of ZMTP 3: READY, ERROR, PING and PONG.

use bytes::{BufMut, Bytes};

use super::{SocketType, ZmtpError};

/// The name of the command that ends the handshake.
pub const READY: &[u8] = b"READY";
/// Longest context of a PING, in bytes. The PONG echoes it.
const CONTEXT_BYTES_MAX: usize = 16;
/// Bytes of a PING's time to live.
const TTL_BYTES: usize = 2;

/// A command received from the peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// READY: the handshake is complete.
    Ready {
        /// The peer's socket type.
        socket: SocketType,
        /// The identity that the peer requests, or empty.
        identity: Bytes,
    },
    /// ERROR: the peer reports a fatal error.
    Error,
    /// PING with its context, which the [`pong`] must echo.
    Ping(Bytes),
    /// PONG: the reply to a PING.
    Pong,
    /// Any other command, which is ignored.
    Other,
}

impl Command {
    /// Parses the body of a command frame.
    ///
    /// # Errors
    /// [`ZmtpError::Command`].
    pub fn read(body: &Bytes) -> Result<Command, ZmtpError> {
        let malformed = || ZmtpError::Command;
        let (length, rest) = body.split_first().ok_or_else(malformed)?;
        let (name, data) = rest
            .split_at_checked(usize::from(*length))
            .ok_or_else(malformed)?;
        match name {
            READY => read_ready(body, data),
            b"ERROR" => Ok(Command::Error),
            b"PING" => {
                let context = data.get(TTL_BYTES..).ok_or_else(malformed)?;
                match context.len() <= CONTEXT_BYTES_MAX {
                    true => Ok(Command::Ping(body.slice_ref(context))),
                    false => Err(malformed()),
                }
            }
            b"PONG" => Ok(Command::Pong),
            _ => Ok(Command::Other),
        }
    }
}

/// Parses the properties of READY. Their names are case-insensitive.
fn read_ready(body: &Bytes, mut data: &[u8]) -> Result<Command, ZmtpError> {
    let (mut socket, mut identity) = (SocketType::Other, Bytes::new());
    while let Some((length, rest)) = data.split_first() {
        let name = rest.split_at_checked(usize::from(*length));
        let (name, rest) = name.ok_or(ZmtpError::Command)?;
        let (size, rest) = rest.split_first_chunk().ok_or(ZmtpError::Command)?;
        let value = rest.split_at_checked(u32::from_be_bytes(*size) as usize);
        let (value, rest) = value.ok_or(ZmtpError::Command)?;
        if name.eq_ignore_ascii_case(b"Socket-Type") {
            socket = SocketType::of_name(value);
        } else if name.eq_ignore_ascii_case(b"Identity") {
            identity = body.slice_ref(value);
        }
        data = rest;
    }
    Ok(Command::Ready { socket, identity })
}

fn start_command(name: &[u8]) -> Vec<u8> {
    let mut command = vec![name.len() as u8];
    command.extend_from_slice(name);
    command
}

/// The body of READY.
pub fn ready(socket: SocketType, identity: &[u8]) -> Vec<u8> {
    let mut command = start_command(READY);
    for (name, value) in [
        (&b"Socket-Type"[..], socket.name()),
        (b"Identity", identity),
    ] {
        command.put_u8(name.len() as u8);
        command.put_slice(name);
        command.put_u32(value.len() as u32);
        command.put_slice(value);
    }
    command
}

/// The body of ERROR. The reason is truncated to 255 bytes.
pub fn error(reason: &str) -> Vec<u8> {
    let reason = &reason.as_bytes()[..reason.len().min(usize::from(u8::MAX))];
    let mut command = start_command(b"ERROR");
    command.put_u8(reason.len() as u8);
    command.put_slice(reason);
    command
}

/// The body of PING, with a time to live in tenths of a second.
pub fn ping(ttl: u16) -> Vec<u8> {
    let mut command = start_command(b"PING");
    command.put_u16(ttl);
    command
}

/// The body of PONG.
pub fn pong(context: &[u8]) -> Vec<u8> {
    let mut command = start_command(b"PONG");
    command.put_slice(context);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: impl Into<Vec<u8>>) -> Result<Command, ZmtpError> {
        Command::read(&Bytes::from(body.into()))
    }

    #[test]
    fn ready_round_trips() {
        let socket = SocketType::Dealer;
        let identity = Bytes::from_static(b"\x01me");
        let written = ready(socket, &identity);
        assert_eq!(read(written), Ok(Command::Ready { socket, identity }));
    }

    #[test]
    fn libzmq_ready_parses_with_names_in_any_case() {
        // As pyzmq 27.3 (libzmq 4.3.5) sends it for a REQ.
        let body = b"\x05READY\x0bSocket-Type\0\0\0\x03REQ\x08Identity\0\0\0\0";
        let ready = |socket| Command::Ready {
            socket,
            identity: Bytes::new(),
        };
        assert_eq!(read(*body), Ok(ready(SocketType::Req)));
        let lower = body.to_ascii_lowercase();
        let lower = [b"\x05READY", &lower[6..]].concat();
        // The value is case-sensitive.
        assert_eq!(read(lower), Ok(ready(SocketType::Other)));
    }

    #[test]
    fn ping_carries_its_context() {
        let body = *b"\x04PING\0\x1ehello";
        assert_eq!(read(body), Ok(Command::Ping(Bytes::from_static(b"hello"))));
        assert_eq!(pong(b"hello"), b"\x04PONGhello");
        assert_eq!(read(ping(300)), Ok(Command::Ping(Bytes::new())));
        assert_eq!(
            read(*b"\x04PING\0\x1e0123456789abcdefg"),
            Err(ZmtpError::Command)
        );
    }

    #[test]
    fn truncated_commands_are_malformed() {
        for body in [
            &b""[..],
            b"\x06READY",
            b"\x04PING\0",
            b"\x05READY\x0bSocket",
            b"\x05READY\x01a\0\0\0",
            b"\x05READY\x01a\0\0\0\x02b",
        ] {
            assert_eq!(
                read(body),
                Err(ZmtpError::Command),
                "{}",
                body.escape_ascii()
            );
        }
        assert_eq!(read(*b"\x09SUBSCRIBEa"), Ok(Command::Other));
        assert_eq!(read(error("no")), Ok(Command::Error));
    }
}
