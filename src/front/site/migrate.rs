//! The site protocol of the last release, 0.2.0, and the form in which definitions store an origin.

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::site::{CopyStatus, Share};

use crate::wire::{
    self, Encryption, HELLO, Hello, Message, MessageError, Origin, REQUEST, Request, VERSION, When,
};

/// The ALPN protocol of that release.
pub(crate) const ALPN: &[u8] = b"roundel-site/1";
/// The versions that its hello lists. It requires 1, and 2 for the history of a copy.
const VERSIONS: [u8; 3] = [1, 2, 3];
/// Marks its first hello, from which it leaves out the parts of a whole ring.
const ABRIDGED: u8 = 4;
/// In place of a time, stands for [`When::BeforeHold`].
const BEFORE_HOLD_MS: u64 = u64::MAX;
/// Before a prefix, stands for [`When::Partial`].
const PARTIAL: &str = "\u{1}";

/// The protocol of a link, as its handshake has chosen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// That of [`wire`].
    Current,
    /// That of 0.2.0, which has no encryption.
    Previous,
}

impl Protocol {
    pub(crate) fn encode(self, message: &Message) -> Bytes {
        match (self, message) {
            (Protocol::Previous, Message::Hello(hello)) => {
                wire::encode(HELLO, &OldHello::from(*hello.clone()))
            }
            (Protocol::Previous, Message::Request(number, request)) => {
                wire::encode(REQUEST, &(number, OldRequest(request.clone())))
            }
            _ => message.encode(),
        }
    }

    pub(crate) fn take(self, buffer: &mut BytesMut) -> Result<Option<Message>, MessageError> {
        match self {
            Protocol::Current => Message::take(buffer),
            Protocol::Previous => Message::take_with(buffer, decode),
        }
    }

    /// Returns whether a hello is of a release that this one can link with.
    pub(crate) fn accepts(self, hello: &Hello) -> bool {
        hello.versions.contains(&match self {
            Protocol::Current => VERSION,
            Protocol::Previous => VERSIONS[2],
        })
    }

    /// Completes a received comparison. That release sends the first two flags only if one is set.
    pub(crate) fn complete_comparison(self, response: &mut BytesMut) {
        if self == Protocol::Previous {
            response.extend_from_slice(&[0; 4]);
        }
    }
}

/// Returns the versions to list. Boards of that release read them in the reports of other boards.
pub(crate) fn versions() -> Vec<u8> {
    [&VERSIONS[..], &[VERSION]].concat()
}

impl Hello {
    /// Returns whether the lists are incomplete. A complete hello follows at once.
    pub(crate) fn is_abridged(&self) -> bool {
        self.versions.contains(&ABRIDGED)
    }

    /// Returns whether the link has the current protocol.
    pub(crate) fn can_encrypt(&self) -> bool {
        self.versions.contains(&VERSION)
    }
}

fn decode(kind: u8, payload: &[u8]) -> Option<Message> {
    match kind {
        HELLO => wire::decode::<OldHello>(payload).map(|it| Message::Hello(Box::new(it.into()))),
        REQUEST => {
            wire::decode(payload).map(|(number, OldRequest(it))| Message::Request(number, it))
        }
        _ => Message::decode(kind, payload),
    }
}

/// A share in its text form.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct OldShare(Share);

impl TryFrom<String> for OldShare {
    type Error = roundel_base::site::NameError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Share::parse(&text).map(OldShare)
    }
}

impl From<OldShare> for String {
    fn from(OldShare(share): OldShare) -> String {
        share.to_string()
    }
}

#[derive(Serialize, Deserialize)]
struct OldHello {
    versions: Vec<u8>,
    ring: ClusterId,
    boards: Vec<Id>,
    shares: Vec<OldShare>,
    carry: Vec<String>,
    rate_kib: u32,
    serves: bool,
    ticket_key: Option<Id>,
    copies: Vec<(OldShare, CopyStatus)>,
    council: Option<Id>,
}

impl From<Hello> for OldHello {
    fn from(new: Hello) -> Self {
        OldHello {
            versions: VERSIONS.into(),
            ring: new.ring,
            boards: new.boards,
            shares: new.shares.into_iter().map(OldShare).collect(),
            carry: new.carry,
            rate_kib: new.rate_kib,
            serves: new.serves,
            ticket_key: new.ticket_key,
            copies: Vec::from_iter(new.copies.into_iter().map(|it| (OldShare(it.0), it.1))),
            council: new.council,
        }
    }
}

impl From<OldHello> for Hello {
    fn from(mut old: OldHello) -> Self {
        old.versions.retain(|version| *version != VERSION);
        Hello {
            versions: old.versions,
            ring: old.ring,
            boards: old.boards,
            shares: old.shares.into_iter().map(|it| it.0).collect(),
            carry: old.carry,
            rate_kib: old.rate_kib,
            serves: old.serves,
            ticket_key: old.ticket_key,
            copies: Vec::from_iter(old.copies.into_iter().map(|(share, it)| (share.0, it))),
            council: old.council,
            requested: 0,
            encryption: Encryption::default(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct OldRequest(#[serde(with = "RequestFields")] Request);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Request")]
enum RequestFields {
    Call {
        scope: roundel_base::access::Scope,
        text: Bytes,
    },
    Compare {
        #[serde(with = "origin")]
        origin: Origin,
        after: Option<String>,
        until: Option<String>,
        digest: Id,
    },
    Read {
        #[serde(with = "origin")]
        origin: Origin,
        key: String,
        etag: Option<String>,
        offset: u64,
        length: u32,
    },
}

#[derive(Serialize, Deserialize)]
enum OldOrigin {
    Share(OldShare),
    Copy(OldShare),
    Old(OldShare),
    Part {
        share: OldShare,
        prefix: String,
        time_ms: Option<u64>,
    },
}

/// Encodes an origin as that release does. An encrypted one is neither stored nor sent to it.
pub(crate) mod origin {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(origin: &Origin, to: S) -> Result<S::Ok, S::Error> {
        let (share, prefix) = (OldShare(origin.share().clone()), origin.prefix());
        let (mark, time_ms) = match origin.when() {
            When::Latest => ("", None),
            When::Complete(time_ms) => ("", Some(time_ms)),
            When::Partial(time_ms) => (PARTIAL, Some(time_ms)),
            When::BeforeHold => ("", Some(BEFORE_HOLD_MS)),
        };
        let old = match origin {
            Origin::Share(_) | Origin::Encrypted(_) => OldOrigin::Share(share),
            Origin::Copy(_) => OldOrigin::Copy(share),
            Origin::Old(_) => OldOrigin::Old(share),
            Origin::Part { .. } => OldOrigin::Part {
                share,
                prefix: format!("{mark}{prefix}"),
                time_ms,
            },
        };
        old.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Origin, D::Error> {
        Ok(match OldOrigin::deserialize(from)? {
            OldOrigin::Share(share) => Origin::Share(share.0),
            OldOrigin::Copy(share) => Origin::Copy(share.0),
            OldOrigin::Old(share) => Origin::Old(share.0),
            OldOrigin::Part {
                share,
                prefix,
                time_ms,
            } => Origin::Part {
                share: share.0,
                when: match time_ms {
                    None => When::Latest,
                    Some(BEFORE_HOLD_MS) => When::BeforeHold,
                    Some(time_ms) if prefix.starts_with(PARTIAL) => When::Partial(time_ms),
                    Some(time_ms) => When::Complete(time_ms),
                },
                prefix: prefix.trim_start_matches(PARTIAL).to_owned(),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_keep_their_encoding() {
        for (when, prefix, time) in [
            (When::Complete(7), "a", &[1, 7][..]),
            (When::Partial(7), "\u{1}a", &[1, 7]),
            (
                When::BeforeHold,
                "a",
                b"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            ),
        ] {
            let request = Request::Read {
                origin: Origin::Part {
                    share: Share::Settings,
                    prefix: "a".into(),
                    when,
                },
                key: "k".into(),
                etag: None,
                offset: 0,
                length: 9,
            };
            let message = Message::Request(5, request);
            let frame = Protocol::Previous.encode(&message);
            let head = b"\x05\x02\x03\x0ekeys:\x01settings";
            let (length, tail) = ([prefix.len() as u8], b"\x01k\0\0\x09");
            assert!(frame.ends_with(&[head, &length[..], prefix.as_bytes(), time, tail].concat()));
            assert_eq!(
                Protocol::Previous.take(&mut frame.into()),
                Ok(Some(message))
            );
        }
    }
}
