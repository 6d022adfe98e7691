//! ZRE, the protocol of Zyre: peers that find each other by beacons and talk over ZeroMQ.
//!
//! ```text
//! beacon    "ZRE" 01  UUID (16)  port (u16; 0: farewell)
//! message   AA A1  id (u8)  02  sequence (u16)  fields; the frames after it are the content
//! ```
//!
//! A short text has a length of one byte, a long one a length of four. Numbers are big-endian.
//! `once` has the messages of @Once. Source: ZeroMQ RFC 36, and the programs libzyre and pyre.

mod field;
pub mod once;

use std::fmt;

use bytes::Bytes;

use field::{Fields, Writer};

/// Bytes of a beacon.
pub const BEACON_BYTES: usize = 22;
/// What the first frame of each message begins with.
pub const SIGNATURE: [u8; 2] = [0xaa, 0xa1];
const BEACON: &[u8; 4] = b"ZRE\x01";
const VERSION: u8 = 2;

/// Names a peer, in this start of its program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// The peer at the other end of a connection, by the identity that it gives.
    pub fn of_identity(identity: &[u8]) -> Option<Self> {
        let rest = identity.strip_prefix(&[1])?;
        Some(Uuid(rest.try_into().ok()?))
    }

    /// The identity that a connection of this peer gives.
    pub fn identity(&self) -> Bytes {
        [&[1], &self.0[..]].concat().into()
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A datagram by which a peer says that it is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// The peer.
    pub peer: Uuid,
    /// Where it takes connections; 0: it goes.
    pub port: u16,
}

impl Beacon {
    /// Reads a beacon; none: the datagram is none.
    pub fn read(bytes: &[u8]) -> Option<Beacon> {
        let rest = bytes.strip_prefix(BEACON)?;
        let (uuid, port) = rest.split_first_chunk::<16>()?;
        Some(Beacon {
            peer: Uuid(*uuid),
            port: u16::from_be_bytes(port.try_into().ok()?),
        })
    }

    /// Its bytes. Some peers end at a beacon of another length.
    pub fn emit(&self) -> [u8; BEACON_BYTES] {
        let mut bytes = [0; BEACON_BYTES];
        bytes[..4].copy_from_slice(BEACON);
        bytes[4..20].copy_from_slice(&self.peer.0);
        bytes[20..].copy_from_slice(&self.port.to_be_bytes());
        bytes
    }
}

/// Why a frame is no message; the peer is to blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZreError {
    /// Another signature or version, or a message nobody knows.
    #[error("no message of ZRE 2")]
    Unknown,
    /// Its fields do not have their form, or are too many.
    #[error("the fields of a ZRE message are malformed")]
    Malformed,
}

/// What a peer says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// Where it takes connections: `tcp://192.168.1.7:49152`.
    pub endpoint: String,
    /// The groups that it is in.
    pub groups: Vec<String>,
    /// Counts its joins and leaves.
    pub status: u8,
    /// For people.
    pub name: String,
    /// More about it.
    pub headers: Vec<(String, String)>,
}

/// A message, without its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// The first message.
    Hello(Hello),
    /// To this peer.
    Whisper,
    /// To a group.
    Shout(String),
    /// The peer is in a group from here on; the number is its status.
    Join(String, u8),
    /// It is not any more.
    Leave(String, u8),
    /// Are you there?
    Ping,
    /// The answer.
    PingOk,
}

/// The first frame of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// 1 for the first of a connection, one more for each.
    pub sequence: u16,
    /// What it is.
    pub body: Body,
}

impl Message {
    /// Reads a frame.
    ///
    /// # Errors
    /// [`ZreError`].
    pub fn read(frame: &[u8]) -> Result<Message, ZreError> {
        let (id, sequence, mut fields) = read_header(frame)?;
        let body = match id {
            1 => Body::Hello(Hello {
                endpoint: fields.short()?,
                groups: fields.list(Fields::long)?,
                status: fields.u8()?,
                name: fields.short()?,
                headers: fields.list(|fields| Ok((fields.short()?, fields.long()?)))?,
            }),
            2 => Body::Whisper,
            3 => Body::Shout(fields.short()?),
            4 => Body::Join(fields.short()?, fields.u8()?),
            5 => Body::Leave(fields.short()?, fields.u8()?),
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

    /// Its frame.
    pub fn emit(&self) -> Bytes {
        let mut out = Writer::new(SIGNATURE, self.id(), VERSION);
        out.u16(self.sequence);
        match &self.body {
            Body::Hello(hello) => {
                out.short(&hello.endpoint);
                out.list(&hello.groups, |out, group| out.long(group));
                out.u8(hello.status);
                out.short(&hello.name);
                // Old peers end at a HELLO without this count.
                out.list(&hello.headers, |out, (name, value)| {
                    out.short(name);
                    out.long(value);
                });
            }
            Body::Shout(group) => out.short(group),
            Body::Join(group, status) | Body::Leave(group, status) => {
                out.short(group);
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

/// Reads what all messages begin with: the id and the sequence number. The fields follow.
fn read_header(frame: &[u8]) -> Result<(u8, u16, Fields<'_>), ZreError> {
    let rest = frame.strip_prefix(&SIGNATURE).ok_or(ZreError::Unknown)?;
    let (&[id, VERSION], rest) = rest.split_first_chunk().ok_or(ZreError::Unknown)? else {
        return Err(ZreError::Unknown);
    };
    let mut fields = Fields::new(rest);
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
    fn identities_name_their_peer() {
        let uuid = Uuid([9; 16]);
        assert_eq!(Uuid::of_identity(&uuid.identity()), Some(uuid));
        assert_eq!(Uuid::of_identity(&[9; 17]), None);
        assert_eq!(Uuid::of_identity(b"\x01short"), None);
        assert_eq!(uuid.to_string(), "09".repeat(16));
    }

    #[test]
    fn hello_of_pyre_is_read() {
        // As pyre 0.3.4 sends it, with one group and one header.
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
    fn other_frames_are_no_messages() {
        for frame in [
            &b""[..],
            b"\xaa\xa2\x01\x01",
            b"\xaa\xa1\x02\x01\0\x01",
            b"\xaa\xa1\x09\x02\0\x01",
        ] {
            assert_eq!(Message::read(frame), Err(ZreError::Unknown));
        }
        // More groups than there are bytes.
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
        fn messages_are_read_as_written(sequence: u16, body in body()) {
            let message = Message { sequence, body };
            prop_assert_eq!(Message::read(&message.emit()), Ok(message));
        }
    }
}
