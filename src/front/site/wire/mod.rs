//! The protocol between sites: its messages, and invitations.
//!
//! A link is TLS 1.3 with the ALPN protocol [`ALPN`]. It carries the frames of
//! [`roundel_wire::frame`], with payloads in postcard. The side that dialled sends a [`Greeting`]
//! and gets a [`Verdict`]. After that both sides are equal, and each begins with a [`Hello`].
//!
//! A board that reaches a site through a server first sends [`VISIT`] and the ticket, in clear
//! text. The hidden site dials back with [`ANSWER`] and the token of [`Message::Called`]. The
//! server replies to the visitor with one byte, and then joins both streams.

mod copy;
mod invitation;

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use copy::{Chunk, Comparison, Description, Head, Origin, When};
pub use copy::{DESCRIPTION_BYTES_MAX, HEADS_BYTES_MAX, HEADS_MAX, HEADS_MIN};
pub use invitation::{Address, AddressError, Invitation, InvitationError};

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::site::{self, CopyProblem, CopyStatus, Share};
use roundel_offsite::{KeyFile, READ_BYTES_MAX};
use roundel_wire::frame::{self, FrameError, HEADER_BYTES};

/// The ALPN protocol of a link (RFC 7301).
pub const ALPN: &[u8] = b"roundel-site/2";
/// The version that a [`Hello`] of this protocol lists.
pub const VERSION: u8 = 5;
/// The key files that a keeper stores: the first, and the newest.
pub(crate) const KEPT_KEYS_MAX: usize = 3;
/// Buckets of a ring that a site keeps.
pub(crate) const BUCKETS_MAX: usize = 400;
/// Parts of that copy: its buckets, its keys and settings, and the copies that it has taken over.
pub(crate) const PARTS_MAX: usize = BUCKETS_MAX + 2 * site::SHARES_MAX;
/// Bytes of a reason in a hello after its first copies.
const SHORT_REASON_BYTES_MAX: usize = 64;
/// The first byte of a visitor's connection to a server.
pub const VISIT: u8 = 0x05;
/// The first byte of a hidden site's connection to a server.
pub const ANSWER: u8 = 0x06;
/// The server's reply to a visitor once the hidden site is connected.
pub const VISIT_JOINED: u8 = 0x00;
/// The server's reply to a visitor if no linked site has the ticket, or it did not dial back.
pub const VISIT_REFUSED: u8 = 0x01;
/// Bytes of a [`Greeting`] or a [`Verdict`], with its header.
pub const GREETING_BYTES_MAX: usize = 2 * 1_024;
/// Bytes of the content of a piece or a shout.
pub const PIECE_BYTES_MAX: usize = 16 * 1_024;
/// Bytes of the payload of a hello.
const HELLO_BYTES_MAX: usize = 256 * 1_024;
/// Bytes of the payload of any other frame but a request.
const PAYLOAD_BYTES_MAX: usize = 48 * 1_024;
/// Bytes of a reason, or of a key, that one side reports to the other.
pub const REASON_BYTES_MAX: usize = 1_024;

const UNSUPPORTED: u8 = 0x1f;
pub(crate) const HELLO: u8 = 0x30;
const GREETING: u8 = 0x31;
const PING: u8 = 0x32;
const PONG: u8 = 0x33;
pub(crate) const REQUEST: u8 = 0x34;
const PIECE: u8 = 0x35;
const FAILED: u8 = 0x36;
const CALLED: u8 = 0x37;
const SHOUT: u8 = 0x38;
const COUNCIL: u8 = 0x39;
const VERDICT: u8 = 0x3a;

/// The first message of the side that dialled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Greeting {
    /// Uses an invitation. The connection ends after the verdict.
    Join {
        /// The invitation's secret.
        secret: [u8; 16],
        /// The boards of the invited ring.
        boards: Vec<Id>,
    },
    /// Opens a link. Holds the SHA-256 of the invitation's secret, which identifies the pairing: a
    /// board's id does not, because any site may claim any id.
    Link(Id),
}

/// The answer to a [`Greeting`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The rings are paired.
    Accepted,
    /// No such invitation or pairing exists, or the board does not belong to it.
    Unknown,
    /// Another ring has used the invitation.
    Used,
    /// The invitation has expired.
    Expired,
    /// The ring cannot decide or store the pairing now.
    Unavailable,
}

/// The state of a site as far as it concerns the other side. It is repeated when it changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The versions of this protocol that the sender supports.
    pub versions: Vec<u8>,
    /// The id of the sender's ring.
    pub ring: ClusterId,
    /// The boards of that ring.
    pub boards: Vec<Id>,
    /// The shares that the receiver may copy.
    pub shares: Vec<Share>,
    /// The ZRE groups whose shouts the sender carries.
    pub carry: Vec<String>,
    /// The sender's limit on the rate of copies, in KiB/s.
    pub rate_kib: u32,
    /// Whether the sender acts as a server for the receiver.
    pub serves: bool,
    /// The secret whose SHA-256 is the ticket under which visitors reach the sender.
    pub ticket_key: Option<Id>,
    /// The sender's copies of the receiver's shares.
    pub copies: Vec<(Share, CopyStatus)>,
    /// The id of the council that the sender belongs to, or has asked to join.
    pub council: Option<Id>,
    /// Changes when the sender's owner wants the receiver to update its copies now.
    #[serde(default)]
    pub requested: u64,
    /// See [`Encryption`].
    #[serde(default)]
    pub encryption: Encryption,
}

/// What a hello says about the encryption of whole rings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    /// The key of the sender's ring. Until it is there, nothing of that ring is copied.
    pub key_file: Option<KeyFile>,
    /// The sender's shares that are offered as they are. All others are encrypted.
    pub readable_shares: Vec<Share>,
    /// The key files of the receiver's ring that the sender stores, oldest first.
    pub kept_keys: Vec<KeyFile>,
    /// The parts of the sender's copy that are not encrypted, or not yet all of their files.
    pub readable_copies: Vec<Share>,
}

impl Encryption {
    fn is_valid(&self) -> bool {
        (self.key_file.iter().chain(&self.kept_keys)).all(KeyFile::is_valid)
            && self.kept_keys.len() <= KEPT_KEYS_MAX
            && self.readable_shares.len() <= site::SHARES_MAX + PARTS_MAX
            && self.readable_copies.len() <= PARTS_MAX
    }
}

impl Hello {
    /// Shortens the reasons after those of the first copies, so that the hello fits into a frame.
    pub(crate) fn shorten_reasons(&mut self) {
        let later = self.copies.iter_mut().skip(site::COPIES_MAX);
        for problem in later.filter_map(|(_, status)| status.problem.as_mut()) {
            if let CopyProblem::Object(text)
            | CopyProblem::Remote(text)
            | CopyProblem::Local(text)
            | CopyProblem::TooLarge(text) = problem
            {
                text.truncate(text.floor_char_boundary(SHORT_REASON_BYTES_MAX));
            }
        }
    }

    /// Returns whether the sender lets the receiver copy its whole ring.
    pub(crate) fn offers_ring(&self) -> bool {
        self.shares.contains(&Share::Settings)
    }

    /// Returns whether it also says in which form.
    pub(crate) fn is_ready(&self) -> bool {
        self.offers_ring() && (!self.can_encrypt() || self.encryption.key_file.is_some())
    }

    /// Returns the status of the sender's copy of a share.
    pub(crate) fn copy(&self, share: &Share) -> Option<&CopyStatus> {
        let found = self.copies.iter().find(|(kept, _)| kept == share);
        found.map(|(_, status)| status)
    }

    /// Returns whether the sender keeps a copy of the receiver's whole ring.
    pub(crate) fn keeps_ring(&self) -> bool {
        self.copy(&Share::Settings).is_some()
    }

    /// Returns whether that copy has a part only in its encrypted form.
    pub(crate) fn keeps_encrypted(&self, share: &Share) -> bool {
        self.keeps_ring() && self.can_encrypt() && !self.encryption.readable_copies.contains(share)
    }

    /// Returns whether that copy is of a ring that the receiver has replaced.
    pub(crate) fn keeps_earlier_ring(&self) -> bool {
        let settings = self.copy(&Share::Settings);
        settings.is_some_and(|it| it.problem == Some(CopyProblem::OtherRing))
    }

    fn is_valid(&self) -> bool {
        let is_short = |(_, status): &(Share, CopyStatus)| match &status.problem {
            Some(
                CopyProblem::Object(text)
                | CopyProblem::Remote(text)
                | CopyProblem::Local(text)
                | CopyProblem::TooLarge(text),
            ) => text.len() <= REASON_BYTES_MAX,
            _ => true,
        };
        (1..=site::BOARDS_MAX).contains(&self.boards.len())
            && self.shares.len() <= site::SHARES_MAX + PARTS_MAX
            && self.carry.len() <= site::SHARES_MAX
            && self.copies.len() <= site::COPIES_MAX + PARTS_MAX
            && self.copies.iter().all(is_short)
            && self.rate_kib >= site::RATE_KIB_MIN
            && self.encryption.is_valid()
    }
}

/// A request to the other site. Its response comes in pieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Runs a JSON-RPC request. The response is JSON-RPC too.
    Call {
        /// The caller's scope at its own ring.
        scope: Scope,
        /// The request.
        text: Bytes,
    },
    /// Compares a range of objects. The response is a [`Comparison`].
    Compare {
        /// The objects.
        origin: Origin,
        /// The range begins after this key; `None` for the first.
        after: Option<String>,
        /// The range ends with this key; `None` for the last.
        until: Option<String>,
        /// The [`Head::digest`] of the requester's objects in the range.
        digest: Id,
    },
    /// Reads bytes of an object. The response is a [`Chunk`].
    Read {
        /// The objects.
        origin: Origin,
        /// The object's key.
        key: String,
        /// The entity tag that the object must have. `None` accepts any version that has at most
        /// `length` bytes.
        etag: Option<String>,
        /// The position of the first byte.
        offset: u64,
        /// The largest number of bytes; at most [`READ_BYTES_MAX`].
        length: u32,
    },
}

impl Request {
    /// Returns whether the request belongs to a copy, so that its response is paced.
    pub fn is_bulk(&self) -> bool {
        !matches!(self, Request::Call { .. })
    }

    /// Returns the objects that the request of a copy concerns.
    pub fn origin(&self) -> Option<&Origin> {
        match self {
            Request::Call { .. } => None,
            Request::Compare { origin, .. } | Request::Read { origin, .. } => Some(origin),
        }
    }

    /// Returns the size limit of the response.
    pub fn response_bytes_max(&self) -> usize {
        match self {
            Request::Call { .. } => limit::MESSAGE_BYTES_MAX,
            Request::Compare { .. } => HEADS_BYTES_MAX + 64,
            Request::Read { length, .. } => DESCRIPTION_BYTES_MAX + *length as usize,
        }
    }

    fn is_valid(&self) -> bool {
        let is_key = |key: &String| (1..=limit::KEY_BYTES_MAX).contains(&key.len());
        match self {
            Request::Call { .. } => true,
            Request::Compare { after, until, .. } => after.iter().chain(until).all(is_key),
            Request::Read {
                key, etag, length, ..
            } => is_key(key) && etag.iter().all(is_key) && u64::from(*length) <= READ_BYTES_MAX,
        }
    }
}

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The share is not offered to this site, whether or not it exists.
    NotShared,
    /// The object no longer exists.
    Removed,
    /// The object has another entity tag.
    Changed,
    /// Too many calls are open on the link.
    Busy,
    /// The response would exceed its limit.
    TooLarge,
    /// The ring cannot read the data now, for this reason.
    Unavailable(String),
    /// The link has ended.
    Closed,
    /// The inventory of an encrypted share is not finished. The next comparison continues it.
    Preparing {
        /// The new files that it has so far.
        objects: u64,
        /// The bytes of those, and of the one that is being read.
        bytes: u64,
    },
}

/// A message on a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// See [`Greeting`].
    Greeting(Greeting),
    /// See [`Verdict`].
    Verdict(Verdict),
    /// See [`Hello`].
    Hello(Box<Hello>),
    /// Asks for a sign of life.
    Ping,
    /// Answers a ping.
    Pong,
    /// A request, with a number that is unique among the sender's open ones.
    Request(u32, Request),
    /// A part of the response to a request.
    Piece {
        /// The request's number.
        number: u32,
        /// The response ends here.
        is_last: bool,
        /// At most [`PIECE_BYTES_MAX`] bytes.
        bytes: Bytes,
    },
    /// Ends a request without a response.
    Failed(u32, Refusal),
    /// A visitor waits at the server. The receiver dials back with this token.
    Called(Id),
    /// A ZRE shout, with its group and content.
    Shout(String, Bytes),
    /// An encoded message of the council.
    Council(Bytes),
    /// The receiver has sent a frame of this type, which the sender does not know.
    Unsupported(u8),
    /// A frame of this type, from a later release. It is never sent.
    Unknown(u8),
}

/// The reason why received bytes are not a message. The link must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The bytes are not a frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The payload of a frame of this type is malformed or exceeds a limit.
    #[error("a frame of type {0:#04x} is malformed or too large")]
    Payload(u8),
}

impl Message {
    /// Encodes the message as a frame.
    pub fn encode(&self) -> Bytes {
        match self {
            Message::Greeting(greeting) => encode(GREETING, greeting),
            Message::Verdict(verdict) => encode(VERDICT, verdict),
            Message::Hello(hello) => encode(HELLO, hello),
            Message::Ping => encode(PING, &()),
            Message::Pong => encode(PONG, &()),
            Message::Request(number, request) => encode(REQUEST, &(number, request)),
            Message::Piece {
                number,
                is_last,
                bytes,
            } => encode(PIECE, &(number, is_last, bytes)),
            Message::Failed(number, refusal) => encode(FAILED, &(number, refusal)),
            Message::Called(token) => encode(CALLED, token),
            Message::Shout(group, content) => encode(SHOUT, &(group, content)),
            Message::Council(bytes) => encode(COUNCIL, bytes),
            Message::Unsupported(kind) => encode(UNSUPPORTED, kind),
            Message::Unknown(kind) => encode(*kind, &()),
        }
    }

    /// Removes the first message from a stream's buffer. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// Any [`MessageError`]. A frame that is too large is refused by its header.
    pub fn take(buffer: &mut BytesMut) -> Result<Option<Message>, MessageError> {
        Message::take_with(buffer, Message::decode)
    }

    pub(crate) fn take_with(
        buffer: &mut BytesMut,
        decode: fn(u8, &[u8]) -> Option<Message>,
    ) -> Result<Option<Message>, MessageError> {
        let bytes_max = |kind| match kind {
            HELLO => HELLO_BYTES_MAX,
            _ => PAYLOAD_BYTES_MAX,
        };
        if let [_, kind, a, b, c, d, ..] = buffer[..]
            && kind != REQUEST
            && u32::from_be_bytes([a, b, c, d]) as usize > bytes_max(kind)
        {
            return Err(MessageError::Payload(kind));
        }
        let Some(frame) = frame::take(buffer)? else {
            return Ok(None);
        };
        let message = decode(frame.kind, &frame.payload).filter(Message::is_valid);
        message.map(Some).ok_or(MessageError::Payload(frame.kind))
    }

    pub(crate) fn decode(kind: u8, payload: &[u8]) -> Option<Message> {
        match kind {
            GREETING => decode(payload).map(Message::Greeting),
            VERDICT => decode(payload).map(Message::Verdict),
            HELLO => decode(payload).map(Message::Hello),
            PING => Some(Message::Ping),
            PONG => Some(Message::Pong),
            REQUEST => decode(payload).map(|(number, request)| Message::Request(number, request)),
            PIECE => decode(payload).map(|(number, is_last, bytes)| Message::Piece {
                number,
                is_last,
                bytes,
            }),
            FAILED => decode(payload).map(|(number, refusal)| Message::Failed(number, refusal)),
            CALLED => decode(payload).map(Message::Called),
            SHOUT => decode(payload).map(|(group, content)| Message::Shout(group, content)),
            COUNCIL => decode(payload).map(Message::Council),
            UNSUPPORTED => decode(payload).map(Message::Unsupported),
            _ => Some(Message::Unknown(kind)),
        }
    }

    fn is_valid(&self) -> bool {
        match self {
            Message::Greeting(Greeting::Join { boards, .. }) => boards.len() <= site::BOARDS_MAX,
            Message::Hello(hello) => hello.is_valid(),
            Message::Request(_, request) => request.is_valid(),
            Message::Piece { bytes, .. } => bytes.len() <= PIECE_BYTES_MAX,
            Message::Failed(_, Refusal::Unavailable(reason)) => reason.len() <= REASON_BYTES_MAX,
            Message::Shout(group, content) => {
                group.len() <= site::TEXT_BYTES_MAX && content.len() <= PIECE_BYTES_MAX
            }
            _ => true,
        }
    }
}

/// Returns an error's message, cut to [`REASON_BYTES_MAX`].
pub fn reason(error: &impl ToString) -> String {
    let text = error.to_string();
    text.chars().take(REASON_BYTES_MAX / 4).collect()
}

pub(crate) fn encode(kind: u8, payload: &impl Serialize) -> Bytes {
    let buffer = postcard::serialize_with_flavor(payload, vec![0; HEADER_BYTES]);
    frame::finish(kind, buffer.expect("postcard can encode every message"))
}

/// Decodes a payload. Bytes after it are ignored, so that a later release can add fields.
pub(crate) fn decode<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    postcard::from_bytes(payload).ok()
}

#[cfg(test)]
mod tests;
