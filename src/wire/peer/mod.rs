//! Messages between boards: the payload of each frame type.
//!
//! Payloads are postcard: a fixed binary layout with the fields in the order declared here, varint
//! integers, length-prefixed sequences, and ids and keys as their raw bytes.
//!
//! Only type 0x12 begins with a subtype. Subtype 0 has the digest of the sender's roster and its
//! wall clock (each u64 big-endian), followed by a SWIM packet for `proto/detector`. Subtype 2 is a
//! vote that a board is suspect. Types 0x01 and 0x06 are reserved for deltas between sites.
//!
//! The message bodies are grouped by subject: `hello`, `ring`, `replica`, [`mark`]. Only the format
//! of a message is checked here; `proto/session` and the machines above it decide whether it is
//! trusted.

pub mod block;
mod digest;
pub mod file;
pub mod follow;
mod hello;
pub mod integrity;
pub mod mark;
pub mod program;
mod refusal;
mod replica;
mod ring;
pub mod schedule;
pub mod strong;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use digest::{PlacementDigest, RosterDigest};
pub use hello::{CodeStep, Hello, PairingState};
pub use refusal::Refusal;
pub use replica::{
    BlockCells, RangePage, ReadResult, ReplicaWrite, SyncRequest, SyncResponse, WriteResult,
};
pub use ring::{
    OperationKind, OperationRequest, OperationResult, RingCall, RingReply, RosterState, Suspicion,
};

use super::frame::{self, Frame, HEADER_BYTES};
use roundel_base::item::Key;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_base::member::{Cluster, RingMode};

const SYNC_REQUEST: u8 = 0x02;
const SYNC_RESPONSE: u8 = 0x03;
const STRONG: u8 = 0x04;
const FILE: u8 = 0x05;
const PROGRAM: u8 = 0x07;
const READ_HEAD: u8 = 0x08;
const PRIVACY: u8 = 0x09;
const INTEGRITY: u8 = 0x0a;
const BLOCK: u8 = 0x0b;
const READING_WRITE: u8 = 0x0c;
const FOLLOW: u8 = 0x0d;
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
    /// 0x02: an anti-entropy request, with which two replicas compare the data that both should
    /// hold.
    SyncRequest {
        /// The requester's operation number.
        operation: u64,
        /// The request.
        body: SyncRequest,
    },
    /// 0x03: the response to an anti-entropy request.
    SyncResponse {
        /// The requester's operation number.
        operation: u64,
        /// The response.
        body: SyncResponse,
    },
    /// 0x04: a message about strong keys.
    Strong(strong::Strong),
    /// 0x05: a message about files.
    File(file::FileMessage),
    /// 0x07: a message about the program.
    Program(program::Program),
    /// 0x09: the sender's value of the setting "private".
    Privacy {
        /// The value.
        privacy: Privacy,
        /// The sender has it on stable storage.
        is_stored: bool,
    },
    /// 0x0a: a request for the state of a board's data, or its report.
    Integrity(integrity::IntegrityMessage),
    /// 0x0b: a comparison or a freeing cycle in a ring with files.
    Block(block::BlockMessage),
    /// 0x0d: a subscription to the changes of keys, or such a change.
    Follow(follow::FollowMessage),
    /// 0x10, the first frame of each side of a link.
    Hello(Hello),
    /// 0x11, the second frame: an ECDSA signature over both hellos, and a MAC under the cluster
    /// key.
    HelloAck {
        /// ASN.1 DER.
        signature: Vec<u8>,
        /// HMAC-SHA256 under the key that both sides hold; `None` if they have no key in common.
        mac: Option<[u8; 32]>,
    },
    /// 0x1a: a cluster key, encrypted for the receiver alone.
    Rekey {
        /// The sequence number, from 0, of the keys and credentials that the sender sealed on this
        /// link.
        number: u64,
        /// The ciphertext from `security/seal`.
        sealed: Vec<u8>,
    },
    /// 0x1c: the owner's credential, encrypted for the receiver alone.
    Owner {
        /// The sequence number, from 0, of the keys and credentials that the sender sealed on this
        /// link.
        number: u64,
        /// The ciphertext from `security/seal`.
        sealed: Vec<u8>,
    },
    /// 0x1b: the sender holds this key, on stable storage.
    Rekeyed {
        /// The key id.
        kid: [u8; 8],
    },
    /// 0x1e: a step of proving a one-time code, on a link without a key in common.
    Code(CodeStep),
    /// 0x1d: the sender's part of the fingerprint of a ring that its owner has not confirmed.
    Mark(mark::Note),
    /// 0x12 subtype 2: the sender votes a board suspect.
    Suspect(Suspicion),
    /// 0x12 subtype 0: a packet of the failure detector.
    Swim {
        /// The digest of the sender's roster, so that the receiver notices changes that it missed.
        knowledge: RosterDigest,
        /// The sender's wall clock, for boards that have none: milliseconds since 1970.
        wall_ms: u64,
        /// The SWIM packet.
        packet: Bytes,
    },
    /// 0x13: a call from one member to another.
    RingCall {
        /// Chosen by the caller, returned in the reply.
        call: u64,
        /// The request.
        body: RingCall,
    },
    /// 0x14: the reply to a ring call.
    RingReply {
        /// The number of the call.
        call: u64,
        /// The reply.
        body: RingReply,
    },
    /// 0x15: store this item if it is newer. 0x0c is the same, followed by a segment of readings.
    ReplicaWrite(ReplicaWrite),
    /// 0x16: the reply to a replica write.
    WriteAck {
        /// The writer's operation number.
        operation: u64,
        /// The result of the write.
        result: WriteResult,
    },
    /// 0x17: reads a key's record. 0x08, from protocol version 3 on, reads only its version.
    Read {
        /// The reader's operation number.
        operation: u64,
        /// The reader's placement digest. A replica with a different one refuses the read.
        agreement: PlacementDigest,
        /// The key to read.
        key: Key,
        /// Whether the reader wants the value. If not, the reply carries an empty value.
        whole: bool,
    },
    /// 0x18: the reply to a read.
    ReadReply {
        /// The reader's operation number.
        operation: u64,
        /// The result of the read.
        result: ReadResult,
    },
    /// 0x19: a step of a handoff or of tombstone collection.
    RangePage(RangePage),
    /// 0x1f: the reply to an unknown frame type.
    Error {
        /// The type received.
        kind: u8,
        /// A description for people.
        text: String,
    },
}

/// The reason why a received frame is not a valid message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The frame type is unknown. It is answered with an error frame.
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
        "a message between boards would have {got} bytes, but the limit is {max}",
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
    /// The frame type of messages about strong keys.
    pub const STRONG: u8 = STRONG;
    /// The frame type of messages about files.
    pub const FILE: u8 = FILE;
    /// The frame type of messages about the program.
    pub const PROGRAM: u8 = PROGRAM;

    /// Parses a frame's payload.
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
            FILE => Message::File(read(payload, kind)?),
            PROGRAM => Message::Program(read(payload, kind)?),
            PRIVACY => {
                let (privacy, is_stored) = read(payload, kind)?;
                Message::Privacy { privacy, is_stored }
            }
            INTEGRITY => Message::Integrity(read(payload, kind)?),
            BLOCK => Message::Block(read(payload, kind)?),
            FOLLOW => Message::Follow(read(payload, kind)?),
            READING_WRITE => {
                let (write, segment) = read(payload, kind)?;
                let segment = Some(segment);
                Message::ReplicaWrite(ReplicaWrite { segment, ..write })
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
            SWIM => decode_swim(&frame.payload, kind)?,
            RING_CALL => {
                let (call, body) = read(payload, kind)?;
                Message::RingCall { call, body }
            }
            RING_REPLY => {
                let (call, body) = read(payload, kind)?;
                Message::RingReply { call, body }
            }
            REPLICA_WRITE => Message::ReplicaWrite(
                block::decode_block_write(&frame.payload)
                    .map_or_else(|| read(payload, kind), Ok)?,
            ),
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
            Some(cluster) if !is_valid_cluster(cluster) => Err(malformed),
            _ => Ok(message),
        }
    }

    /// Returns the cluster parameters in the message, which the receiver may adopt.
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

    /// Encodes a message whose fields are too small to overflow a frame.
    ///
    /// A message that cannot be encoded becomes a [`Message::Error`] that gives the reason. Use
    /// [`Message::try_encode`] for messages that carry keys, values or lists.
    pub fn encode(&self) -> Bytes {
        self.try_encode().unwrap_or_else(|error| {
            // With the message's own type, the receiver would mistake the sender for an older
            // release.
            let (kind, text) = (ERROR, error.to_string());
            let report = Message::Error { kind, text };
            report.try_encode().unwrap_or_default()
        })
    }

    /// Encodes the message as a frame.
    ///
    /// # Errors
    /// [`EncodeError`]. [`Message::refusal`] builds the error reply for the side that is waiting.
    pub fn try_encode(&self) -> Result<Bytes, EncodeError> {
        let (kind, buffer) = match self {
            Message::SyncRequest { operation, body } => (SYNC_REQUEST, write(&(operation, body))),
            Message::SyncResponse { operation, body } => (SYNC_RESPONSE, write(&(operation, body))),
            Message::Strong(strong) => (STRONG, write(strong)),
            Message::File(file) => (FILE, write(file)),
            Message::Program(program) => (PROGRAM, write(program)),
            Message::Privacy { privacy, is_stored } => (PRIVACY, write(&(privacy, is_stored))),
            Message::Integrity(message) => (INTEGRITY, write(message)),
            Message::Block(message) => (BLOCK, write(message)),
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
                let mut buffer = frame_buffer();
                buffer.push(0);
                buffer.extend(knowledge.0.to_be_bytes());
                buffer.extend(wall_ms.to_be_bytes());
                buffer.extend_from_slice(packet);
                (SWIM, Ok(buffer))
            }
            Message::Suspect(suspicion) => (SWIM, write(&(2_u8, suspicion))),
            Message::RingCall { call, body } => (RING_CALL, write(&(call, body))),
            Message::RingReply { call, body } => (RING_REPLY, write(&(call, body))),
            Message::Follow(message) => (FOLLOW, write(message)),
            Message::ReplicaWrite(it) => match &it.segment {
                Some(segment) => (READING_WRITE, write(&(it, segment))),
                None => (REPLICA_WRITE, write(it)),
            },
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
        let buffer = buffer?;
        match buffer.len() - HEADER_BYTES {
            got if got > limit::MESSAGE_BYTES_MAX => Err(EncodeError::TooLarge { got }),
            _ => Ok(frame::finish(kind, buffer)),
        }
    }
}

/// Whether a ring can be built with these parameters. A ring needs at least one point per board,
/// and billions of points would exhaust a board's memory.
fn is_valid_cluster(cluster: &Cluster) -> bool {
    (1..=limit::POINTS_PER_BOARD).contains(&cluster.points)
        && (1..=limit::COPIES_MAX).contains(&usize::from(cluster.copies))
        && (cluster.mode == RingMode::Full || cluster.points == RingMode::Partial.points())
}

fn decode_swim(payload: &Bytes, kind: u8) -> Result<Message, MessageError> {
    let malformed = MessageError::Payload { kind };
    match payload.first() {
        Some(2) => Ok(Message::Suspect(read(&payload[1..], kind)?)),
        Some(0) => match payload[1..].as_chunks() {
            ([knowledge, wall_ms, ..], _) => Ok(Message::Swim {
                knowledge: RosterDigest(u64::from_be_bytes(*knowledge)),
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

/// The initial capacity of the encoding buffer, which nearly all frames fit.
const FRAME_BYTES_USUAL: usize = 512;

/// Returns a buffer that starts with room for the header of a frame.
fn frame_buffer() -> Vec<u8> {
    let mut buffer = Vec::with_capacity(FRAME_BYTES_USUAL);
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    buffer
}

/// Serializes a payload into a new [`frame_buffer`].
fn write<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodeError> {
    postcard::serialize_with_flavor(value, frame_buffer()).map_err(|_| EncodeError::Layout)
}

#[cfg(test)]
mod tests;
