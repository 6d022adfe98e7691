//! Messages between boards: the payload of each frame type.
//!
//! Payloads are postcard: a fixed binary layout with the fields in the order declared here, varint
//! integers, length-prefixed sequences, and ids and keys as their raw bytes.
//!
//! Type 0x12 alone begins with a subtype. 0 is the digest of the sender's roster (u64 big-endian),
//! its wall clock (the same), and a SWIM packet as `proto/detector` reads it. 2 is a vote that a
//! board is suspect. Types 0x01, 0x05 and 0x06 are reserved for deltas between sites and storage.
//!
//! The bodies lie with their subject: `hello`, `ring`, `replica`, [`mark`]. Only the form of a
//! message is checked here; `proto/session` and the machines above it decide whether it is
//! believed.

mod digest;
pub mod duty;
mod hello;
pub mod mark;
pub mod program;
mod refusal;
mod replica;
mod ring;
pub mod strong;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use digest::{Agreement, Knowledge};
pub use hello::{CodeStep, Door, Hello};
pub use refusal::Refusal;
pub use replica::{
    BlockCells, RangePage, ReadResult, ReplicaWrite, SyncRequest, SyncResponse, WriteResult,
};
pub use ring::{Goal, Operate, Operated, RingCall, RingReply, RosterState, Suspicion};

use super::frame::Frame;
use roundel_base::item::Key;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_base::member::{Cluster, RingMode};

const SYNC_REQUEST: u8 = 0x02;
const SYNC_RESPONSE: u8 = 0x03;
const STRONG: u8 = 0x04;
const PROGRAM: u8 = 0x07;
const READ_HEAD: u8 = 0x08;
const PRIVACY: u8 = 0x09;
const HELLO: u8 = 0x10;
const HELLO_ACK: u8 = 0x11;
const SWIM: u8 = 0x12;
const RING_CALL: u8 = 0x13;
const RING_REPLY: u8 = 0x14;
const REPLICA_WRITE: u8 = 0x15;
const WRITE_ACK: u8 = 0x16;
const READ: u8 = 0x17;
const READ_REPLY: u8 = 0x18;
const RANGE_PAGE: u8 = 0x19;
const REKEY: u8 = 0x1a;
const REKEYED: u8 = 0x1b;
const OWNER: u8 = 0x1c;
const MARK: u8 = 0x1d;
const CODE: u8 = 0x1e;
const ERROR: u8 = 0x1f;

/// A message between boards.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a message is sent or handled at once, never kept"
)]
pub enum Message {
    /// 0x02: two copies compare what both should hold.
    SyncRequest {
        /// The asker's number.
        operation: u64,
        /// What is asked.
        body: SyncRequest,
    },
    /// 0x03.
    SyncResponse {
        /// The asker's number.
        operation: u64,
        /// The answer.
        body: SyncResponse,
    },
    /// 0x04: about strong keys. A release that knows of none answers with an error.
    Strong(strong::Strong),
    /// 0x07: about the program. A release that knows of none answers with an error.
    Program(program::Program),
    /// 0x09, from protocol 5 on: the sender's value of the setting "private".
    Privacy {
        /// The value.
        privacy: Privacy,
        /// The sender has it on stable storage.
        is_stored: bool,
    },
    /// 0x10, the first frame of each side of a link.
    Hello(Hello),
    /// 0x11, the second: an ECDSA signature over both hellos, and a MAC under the cluster's key.
    HelloAck {
        /// ASN.1 DER.
        signature: Vec<u8>,
        /// HMAC-SHA256 under the key that both hold; none: they hold none in common.
        mac: Option<[u8; 32]>,
    },
    /// 0x1a: a key of the cluster, sealed for the receiver alone.
    Rekey {
        /// Counts what the sender sealed on this link, keys and credentials, from 0.
        number: u64,
        /// As `security/seal` makes it.
        sealed: Vec<u8>,
    },
    /// 0x1c: the owner's credential, sealed for the receiver alone.
    Owner {
        /// Counts what the sender sealed on this link, keys and credentials, from 0.
        number: u64,
        /// As `security/seal` makes it.
        sealed: Vec<u8>,
    },
    /// 0x1b: the sender holds this key, on stable storage.
    Rekeyed {
        /// The name of the key.
        kid: [u8; 8],
    },
    /// 0x1e: a step of proving a one-time code, on a link without a key in common.
    Code(CodeStep),
    /// 0x1d: the sender's part of the fingerprint of a ring that its owner has not confirmed.
    Mark(mark::Note),
    /// 0x12 subtype 2: the sender votes a board suspect.
    Suspect(Suspicion),
    /// 0x12 subtype 0.
    Swim {
        /// What the sender knows, so that a board hears of a change it missed.
        knowledge: Knowledge,
        /// The sender's wall clock, for boards that have none: milliseconds since 1970.
        wall_ms: u64,
        /// What the detectors tell each other.
        packet: Bytes,
    },
    /// 0x13.
    RingCall {
        /// Chosen by the caller, returned in the reply.
        call: u64,
        /// What is asked.
        body: RingCall,
    },
    /// 0x14.
    RingReply {
        /// The caller's number.
        call: u64,
        /// The answer.
        body: RingReply,
    },
    /// 0x15: store this item if it is newer.
    ReplicaWrite(ReplicaWrite),
    /// 0x16.
    WriteAck {
        /// The writer's number.
        operation: u64,
        /// What became of it.
        result: WriteResult,
    },
    /// 0x17: what is under this key? 0x08 for its version alone, from protocol version 3 on.
    Read {
        /// The reader's number.
        operation: u64,
        /// The reader's; a copy with another one refuses.
        agreement: Agreement,
        /// The key.
        key: Key,
        /// The reader wants the value. Without that a value is answered as one of no bytes.
        whole: bool,
    },
    /// 0x18.
    ReadReply {
        /// The reader's number.
        operation: u64,
        /// What was found.
        result: ReadResult,
    },
    /// 0x19.
    RangePage(RangePage),
    /// 0x1f: the answer to a type that is not known.
    Error {
        /// The type received.
        kind: u8,
        /// For people.
        text: String,
    },
}

/// Why a frame is not a message; the peer is to blame.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// A type we do not know; it is answered with an error frame.
    #[error("frame type {kind:#04x} is not known")]
    Kind {
        /// The type byte.
        kind: u8,
    },
    /// The payload does not have the layout of its type.
    #[error("payload of frame type {kind:#04x} is malformed")]
    Payload {
        /// The type byte.
        kind: u8,
    },
}

/// Why a message cannot be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The payload does not fit a frame.
    #[error(
        "a message between boards would have {got} bytes, and at most {max} fit",
        max = limit::MESSAGE_BYTES_MAX
    )]
    TooLarge {
        /// Bytes of the payload.
        got: usize,
    },
    /// The serializer rejected a field.
    #[error("a message between boards cannot be serialized")]
    Layout,
}

impl Message {
    /// The type of messages about strong keys.
    pub const STRONG: u8 = STRONG;
    /// The type of messages about the program.
    pub const PROGRAM: u8 = PROGRAM;

    /// Reads a frame's payload.
    ///
    /// # Errors
    /// Any [`MessageError`].
    // Long function: one arm for each type of frames.
    pub fn from_frame(frame: &Frame) -> Result<Message, MessageError> {
        let kind = frame.kind;
        let malformed = MessageError::Payload { kind };
        let payload = &frame.payload[..];
        // A frame has extra room for its tag. Whatever is accepted here can be encoded again.
        if payload.len() > limit::MESSAGE_BYTES_MAX {
            return Err(malformed);
        }
        let message = match kind {
            SYNC_REQUEST => {
                let (operation, body) = read(payload, kind)?;
                Message::SyncRequest { operation, body }
            }
            SYNC_RESPONSE => {
                let (operation, body) = read(payload, kind)?;
                Message::SyncResponse { operation, body }
            }
            STRONG => Message::Strong(read(payload, kind)?),
            PROGRAM => Message::Program(read(payload, kind)?),
            PRIVACY => {
                let (privacy, is_stored) = read(payload, kind)?;
                Message::Privacy { privacy, is_stored }
            }
            HELLO => Message::Hello(read(payload, kind)?),
            HELLO_ACK => {
                let (signature, mac) = read(payload, kind)?;
                Message::HelloAck { signature, mac }
            }
            REKEY => {
                let (number, sealed) = read(payload, kind)?;
                Message::Rekey { number, sealed }
            }
            OWNER => {
                let (number, sealed) = read(payload, kind)?;
                Message::Owner { number, sealed }
            }
            CODE => Message::Code(read(payload, kind)?),
            REKEYED => Message::Rekeyed {
                kid: read(payload, kind)?,
            },
            MARK => Message::Mark(read(payload, kind)?),
            SWIM => read_swim(&frame.payload, kind)?,
            RING_CALL => {
                let (call, body) = read(payload, kind)?;
                Message::RingCall { call, body }
            }
            RING_REPLY => {
                let (call, body) = read(payload, kind)?;
                Message::RingReply { call, body }
            }
            REPLICA_WRITE => Message::ReplicaWrite(read(payload, kind)?),
            WRITE_ACK => {
                let (operation, result) = read(payload, kind)?;
                Message::WriteAck { operation, result }
            }
            READ | READ_HEAD => {
                let (operation, agreement, key) = read(payload, kind)?;
                Message::Read {
                    operation,
                    agreement,
                    key,
                    whole: kind == READ,
                }
            }
            READ_REPLY => {
                let (operation, result) = read(payload, kind)?;
                Message::ReadReply { operation, result }
            }
            RANGE_PAGE => Message::RangePage(read(payload, kind)?),
            ERROR => {
                let (kind, text) = read(payload, kind)?;
                Message::Error { kind, text }
            }
            kind => return Err(MessageError::Kind { kind }),
        };
        match message.cluster() {
            Some(cluster) if !is_possible(cluster) => Err(malformed),
            _ => Ok(message),
        }
    }

    /// The parameters it tells the receiver, who may adopt them.
    fn cluster(&self) -> Option<&Cluster> {
        match self {
            Message::Hello(hello) => hello.cluster.as_ref(),
            Message::RingCall {
                body: RingCall::Roster { state, .. },
                ..
            }
            | Message::RingReply {
                body: RingReply::Roster(state),
                ..
            } => Some(&state.cluster),
            _ => None,
        }
    }

    /// The frame's bytes, for a message whose fields are too small to overflow a frame.
    ///
    /// A message that cannot be encoded becomes a [`Message::Error`] that gives the reason. Use
    /// [`Message::try_encode`] for messages that carry keys, values or lists.
    pub fn encode(&self) -> Bytes {
        self.try_encode().unwrap_or_else(|error| {
            // With the message's own type, the receiver would take the sender for an older release.
            let (kind, text) = (ERROR, error.to_string());
            let report = Message::Error { kind, text };
            report.try_encode().unwrap_or_default()
        })
    }

    /// The frame's bytes.
    ///
    /// # Errors
    /// [`EncodeError`]; [`Message::refusal`] tells the side that is waiting.
    pub fn try_encode(&self) -> Result<Bytes, EncodeError> {
        let (kind, payload) = match self {
            Message::SyncRequest { operation, body } => (SYNC_REQUEST, write(&(operation, body))),
            Message::SyncResponse { operation, body } => (SYNC_RESPONSE, write(&(operation, body))),
            Message::Strong(strong) => (STRONG, write(strong)),
            Message::Program(program) => (PROGRAM, write(program)),
            Message::Privacy { privacy, is_stored } => (PRIVACY, write(&(privacy, is_stored))),
            Message::Hello(hello) => (HELLO, write(hello)),
            Message::HelloAck { signature, mac } => (HELLO_ACK, write(&(signature, mac))),
            Message::Rekey { number, sealed } => (REKEY, write(&(number, sealed))),
            Message::Owner { number, sealed } => (OWNER, write(&(number, sealed))),
            Message::Code(step) => (CODE, write(step)),
            Message::Rekeyed { kid } => (REKEYED, write(kid)),
            Message::Mark(note) => (MARK, write(note)),
            Message::Swim {
                knowledge,
                wall_ms,
                packet,
            } => {
                let mut payload = vec![0];
                payload.extend(knowledge.0.to_be_bytes());
                payload.extend(wall_ms.to_be_bytes());
                payload.extend_from_slice(packet);
                (SWIM, Ok(payload))
            }
            Message::Suspect(suspicion) => (SWIM, write(&(2_u8, suspicion))),
            Message::RingCall { call, body } => (RING_CALL, write(&(call, body))),
            Message::RingReply { call, body } => (RING_REPLY, write(&(call, body))),
            Message::ReplicaWrite(it) => (REPLICA_WRITE, write(it)),
            Message::WriteAck { operation, result } => (WRITE_ACK, write(&(operation, result))),
            Message::Read {
                operation,
                agreement,
                key,
                whole,
            } => {
                let kind = if *whole { READ } else { READ_HEAD };
                (kind, write(&(operation, agreement, key)))
            }
            Message::ReadReply { operation, result } => (READ_REPLY, write(&(operation, result))),
            Message::RangePage(page) => (RANGE_PAGE, write(page)),
            Message::Error { kind, text } => (ERROR, write(&(kind, text))),
        };
        let payload = Bytes::from(payload?);
        match payload.len() {
            got if got > limit::MESSAGE_BYTES_MAX => Err(EncodeError::TooLarge { got }),
            _ => Ok(Frame { kind, payload }.encode()),
        }
    }
}

/// A ring can be laid out with these parameters: no points are no ring, and as many as a u32 holds
/// would take all of a board's memory.
fn is_possible(cluster: &Cluster) -> bool {
    (1..=limit::POINTS_PER_BOARD).contains(&cluster.points)
        && (1..=limit::COPIES_MAX).contains(&usize::from(cluster.copies))
        && (cluster.mode == RingMode::Full || cluster.points == RingMode::Partial.points())
}

fn read_swim(payload: &Bytes, kind: u8) -> Result<Message, MessageError> {
    let malformed = MessageError::Payload { kind };
    match payload.first() {
        Some(2) => Ok(Message::Suspect(read(&payload[1..], kind)?)),
        Some(0) => match payload[1..].as_chunks() {
            ([knowledge, wall_ms, ..], _) => Ok(Message::Swim {
                knowledge: Knowledge(u64::from_be_bytes(*knowledge)),
                wall_ms: u64::from_be_bytes(*wall_ms),
                packet: payload.slice(17..),
            }),
            _ => Err(malformed),
        },
        _ => Err(malformed),
    }
}

fn read<'a, T: Deserialize<'a>>(payload: &'a [u8], kind: u8) -> Result<T, MessageError> {
    match postcard::take_from_bytes(payload) {
        Ok((value, [])) => Ok(value),
        _ => Err(MessageError::Payload { kind }),
    }
}

/// Nearly all payloads fit: their buffer does not grow.
const PAYLOAD_BYTES_USUAL: usize = 256;

fn write<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodeError> {
    let bytes = Vec::with_capacity(PAYLOAD_BYTES_USUAL);
    postcard::to_extend(value, bytes).map_err(|_| EncodeError::Layout)
}

#[cfg(test)]
mod tests;
