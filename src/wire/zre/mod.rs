//! ZRE, the protocol of Zyre: peers discover each other by UDP beacons and exchange messages over
//! ZeroMQ.
//!
//! ```text
//! beacon    "ZRE" 01  UUID (16)  port (u16; 0: farewell)
//! message   AA A1  id (u8)  02  sequence (u16)  fields; the frames after it are the content
//! ```
//!
//! A short string has a one-byte length prefix, a long one a four-byte prefix. Numbers are
//! big-endian. `once` has the messages of @Once. Source: ZeroMQ RFC 36, and the programs libzyre
//! and pyre.

mod field;
pub mod once;

use std::fmt;

use bytes::Bytes;

use field::{FieldReader, FieldWriter};

/// Bytes of a beacon.
pub const BEACON_BYTES: usize = 22;
/// The first two bytes of each message's first frame.
pub const SIGNATURE: [u8; 2] = [0xaa, 0xa1];
const BEACON: &[u8; 4] = b"ZRE\x01";
const VERSION: u8 = 2;

/// Identifies a peer for one run of its program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// Extracts the peer's UUID from the ZMTP identity of its connection.
    pub fn of_identity(identity: &[u8]) -> Option<Self> {
        let rest = identity.strip_prefix(&[1])?;
        Some(Uuid(rest.try_into().ok()?))
    }

    /// The ZMTP identity of this peer's connections: the byte 1 and the UUID.
    pub fn identity(&self) -> Bytes {
        [&[1], &self.0[..]].concat().into()
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A datagram by which a peer announces its presence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// The sender's UUID.
    pub peer: Uuid,
    /// The TCP port on which the peer accepts connections, or 0 if it is leaving.
    pub port: u16,
}

impl Beacon {
    /// Parses a beacon. Returns `None` for any other datagram.
    pub fn read(bytes: &[u8]) -> Option<Beacon> {
        let rest = bytes.strip_prefix(BEACON)?;
        let (uuid, port) = rest.split_first_chunk::<16>()?;
        Some(Beacon {
            peer: Uuid(*uuid),
            port: u16::from_be_bytes(port.try_into().ok()?),
        })
    }

    /// Encodes the beacon. The length is fixed, because some peers exit on a beacon of another
    /// length.
    pub fn emit(&self) -> [u8; BEACON_BYTES] {
        let mut bytes = [0; BEACON_BYTES];
        bytes[..4].copy_from_slice(BEACON);
        bytes[4..20].copy_from_slice(&self.peer.0);
        bytes[20..].copy_from_slice(&self.port.to_be_bytes());
        bytes
    }
}

/// Why a peer's frame is not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZreError {
    /// The signature, version or message id is unknown.
    #[error("not a ZRE 2 message")]
    Unknown,
    /// A field is malformed, or a list is too long.
    #[error("the fields of a ZRE message are malformed")]
    Malformed,
}

/// HELLO: a peer's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// The endpoint on which the peer accepts connections: `tcp://192.168.1.7:49152`.
    pub endpoint: String,
    /// The groups that the peer has joined.
    pub groups: Vec<String>,
    /// A counter of the peer's joins and leaves.
    pub status: u8,
    /// The peer's human-readable name.
    pub name: String,
    /// Further properties of the peer, as names and values.
    pub headers: Vec<(String, String)>,
}

/// The type and fields of a message, without its content frames.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// HELLO: the first message on a connection.
    Hello(Hello),
    /// WHISPER: content for the receiving peer.
    Whisper,
    /// SHOUT: content for the named group.
    Shout(String),
    /// JOIN: the peer has joined the group. The number is its new status.
    Join(String, u8),
    /// LEAVE: the peer has left the group. The number is its new status.
    Leave(String, u8),
    /// PING: a liveness probe.
    Ping,
    /// PING-OK: the reply to a PING.
    PingOk,
}

/// The first frame of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sequence number: 1 for the first message on a connection, then incremented for each.
    pub sequence: u16,
    /// The message's type and fields.
    pub body: Body,
}

impl Message {
    /// Parses the first frame of a message.
    ///
    /// # Errors
    /// [`ZreError`].
    pub fn read(frame: &[u8]) -> Result<Message, ZreError> {
        let (id, sequence, mut fields) = read_header(frame)?;
        let body = match id {
            1 => Body::Hello(Hello {
                endpoint: fields.short_string()?,
                groups: fields.list(FieldReader::long_string)?,
                status: fields.u8()?,
                name: fields.short_string()?,
                headers: fields
                    .list(|fields| Ok((fields.short_string()?, fields.long_string()?)))?,
            }),
            2 => Body::Whisper,
            3 => Body::Shout(fields.short_string()?),
            4 => Body::Join(fields.short_string()?, fields.u8()?),
            5 => Body::Leave(fields.short_string()?, fields.u8()?),
            6 => Body::Ping,
            7 => Body::PingOk,
            _ => return Err(ZreError::Unknown),
        };
        Ok(Message { sequence, body })
    }

    /// The sequence number of any frame of ZRE 2, even one that [`Message::read`] refuses.
    pub fn sequence_of(frame: &[u8]) -> Option<u16> {
        read_header(frame).ok().map(|(_, sequence, _)| sequence)
    }

    /// Encodes the message as a frame.
    pub fn emit(&self) -> Bytes {
        let mut out = FieldWriter::new(SIGNATURE, self.id(), VERSION);
        out.u16(self.sequence);
        match &self.body {
            Body::Hello(hello) => {
                out.short_string(&hello.endpoint);
                out.list(&hello.groups, |out, group| out.long_string(group));
                out.u8(hello.status);
                out.short_string(&hello.name);
                // Always write the count, even if it is 0: old peers exit on a HELLO without it.
                out.list(&hello.headers, |out, (name, value)| {
                    out.short_string(name);
                    out.long_string(value);
                });
            }
            Body::Shout(group) => out.short_string(group),
            Body::Join(group, status) | Body::Leave(group, status) => {
                out.short_string(group);
                out.u8(*status);
            }
            Body::Whisper | Body::Ping | Body::PingOk => {}
        }
        out.finish()
    }

    fn id(&self) -> u8 {
        match self.body {
            Body::Hello(_) => 1,
            Body::Whisper => 2,
            Body::Shout(_) => 3,
            Body::Join(..) => 4,
            Body::Leave(..) => 5,
            Body::Ping => 6,
            Body::PingOk => 7,
        }
    }
}

/// Parses the common header. Returns the id, the sequence number and the remaining fields.
fn read_header(frame: &[u8]) -> Result<(u8, u16, FieldReader<'_>), ZreError> {
    let rest = frame.strip_prefix(&SIGNATURE).ok_or(ZreError::Unknown)?;
    let (&[id, VERSION], rest) = rest.split_first_chunk().ok_or(ZreError::Unknown)? else {
        return Err(ZreError::Unknown);
    };
    let mut fields = FieldReader::new(rest);
    Ok((id, fields.u16()?, fields))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn beacons_have_twenty_two_bytes() {
        let beacon = Beacon {
            peer: Uuid([7; 16]),
            port: 38_400,
        };
        let bytes = beacon.emit();
        assert_eq!(
            (&bytes[..5], &bytes[20..]),
            (&b"ZRE\x01\x07"[..], &[0x96, 0][..])
        );
        assert_eq!(Beacon::read(&bytes), Some(beacon));
        assert_eq!(Beacon::read(&bytes[..21]), None);
        assert_eq!(Beacon::read(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(Beacon::read(b"ZRE\x02"), None);
    }

    #[test]
    fn identity_round_trips() {
        let uuid = Uuid([9; 16]);
        assert_eq!(Uuid::of_identity(&uuid.identity()), Some(uuid));
        assert_eq!(Uuid::of_identity(&[9; 17]), None);
        assert_eq!(Uuid::of_identity(b"\x01short"), None);
        assert_eq!(uuid.to_string(), "09".repeat(16));
    }

    #[test]
    fn hello_of_pyre_is_read() {
        // Captured from pyre 0.3.4, with one group and one header.
        let frame = b"\xaa\xa1\x01\x02\0\x01\x14tcp://10.77.0.1:4242\0\0\0\x01\0\0\0\x06boards\x01\
                      \x05alpha\0\0\0\x01\x06X-TEST\0\0\0\x05alpha";
        let message = Message::read(frame).unwrap();
        let hello = Hello {
            endpoint: "tcp://10.77.0.1:4242".into(),
            groups: vec!["boards".into()],
            status: 1,
            name: "alpha".into(),
            headers: vec![("X-TEST".into(), "alpha".into())],
        };
        assert_eq!((message.sequence, &message.body), (1, &Body::Hello(hello)));
        assert_eq!(&message.emit()[..], frame);
    }

    #[test]
    fn invalid_frames_are_refused() {
        for frame in [
            &b""[..],
            b"\xaa\xa2\x01\x01",
            b"\xaa\xa1\x02\x01\0\x01",
            b"\xaa\xa1\x09\x02\0\x01",
        ] {
            assert_eq!(Message::read(frame), Err(ZreError::Unknown));
        }
        // The group count exceeds the bytes that follow.
        let frame = b"\xaa\xa1\x01\x02\0\x01\0\xff\xff\xff\xff";
        assert_eq!(Message::read(frame), Err(ZreError::Malformed));
    }

    fn body() -> impl Strategy<Value = Body> {
        let text = || "[a-zA-Z0-9 .:/-]{0,40}";
        let groups = proptest::collection::vec(text(), 0..5);
        let headers = proptest::collection::vec((text(), text()), 0..5);
        let hello = (text(), groups, any::<u8>(), text(), headers);
        prop_oneof![
            hello.prop_map(
                |(endpoint, groups, status, name, headers)| Body::Hello(Hello {
                    endpoint,
                    groups,
                    status,
                    name,
                    headers,
                })
            ),
            Just(Body::Whisper),
            text().prop_map(Body::Shout),
            (text(), any::<u8>()).prop_map(|(group, status)| Body::Join(group, status)),
            (text(), any::<u8>()).prop_map(|(group, status)| Body::Leave(group, status)),
            Just(Body::Ping),
            Just(Body::PingOk),
        ]
    }

    proptest! {
        #[test]
        fn messages_round_trip(sequence: u16, body in body()) {
            let message = Message { sequence, body };
            prop_assert_eq!(Message::read(&message.emit()), Ok(message));
        }
    }
}
