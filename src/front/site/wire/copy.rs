//! The responses to the requests of a copy: lists of objects, and their content.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::object::{
    Checksum, METADATA_BYTES_MAX, Metadata, PART_BYTES_MIN, PARTS_MAX, is_stored_field,
};
use roundel_base::site::Share;

/// Objects in one range of a comparison.
pub const HEADS_MAX: usize = 1_000;
/// Objects in a list that does not reach the end of its range. So many always fit.
pub const HEADS_MIN: usize = 100;
/// Bytes of a list of objects.
pub const HEADS_BYTES_MAX: usize = 128 * 1_024;
/// Bytes of a chunk besides its content. The sizes of 10,000 parts fit.
pub const DESCRIPTION_BYTES_MAX: usize = 96 * 1_024;
/// Bytes of an object: as much as 10,000 parts of 5 GiB.
const SIZE_MAX: u64 = 1 << 46;
/// The latest time of an object: the start of the year 9999, which every date format can show.
const TIME_MS_MAX: u64 = 253_370_764_800_000;
/// Bytes of an entity tag.
const ETAG_BYTES_MAX: usize = 40;
/// Bytes of the longest checksum.
const DIGEST_BYTES_MAX: usize = 32;

/// The reserved prefix of keys for a ring's settings. Offering it offers the whole ring.
pub(crate) const SETTINGS: &str = "\u{1}settings";
/// The reserved prefix that stands for the strong keys without a lease.
pub(crate) const STRONG_KEYS: &str = "\u{1}strong keys";
/// In place of a time, selects the state before the change that has caused a hold.
pub(crate) const BEFORE_HOLD_MS: u64 = u64::MAX;

pub(crate) fn settings_share() -> Share {
    Share::Keys(SETTINGS.to_owned())
}

/// Returns whether a share exists only as a part of a whole ring.
pub(crate) fn is_reserved(share: &Share) -> bool {
    matches!(share, Share::Keys(prefix) if [SETTINGS, STRONG_KEYS].contains(&prefix.as_str()))
}

/// The objects that a request concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// A share of the receiver.
    Share(Share),
    /// The receiver's copy of this share of the sender.
    Copy(Share),
    /// The removed and replaced objects of that copy.
    Old(Share),
    /// A part of that copy, or an earlier state of it. It is sent only with a time.
    Part {
        /// The share.
        share: Share,
        /// The keys begin with this; may be empty.
        prefix: String,
        /// The state is that of the last complete pass before this time, in milliseconds since
        /// 1970. A comparison then has the time of that pass in place of the clock.
        time_ms: Option<u64>,
    },
}

impl Origin {
    /// Precedes the prefix of a part whose state may have expired in part.
    pub const PARTIAL: char = '\u{1}';

    /// Returns whether the prefix has that mark.
    pub fn is_partial(&self) -> bool {
        matches!(self, Origin::Part { prefix, .. } if prefix.starts_with(Self::PARTIAL))
    }

    /// Returns the share that the objects come from.
    pub fn share(&self) -> &Share {
        let (Origin::Share(share)
        | Origin::Copy(share)
        | Origin::Old(share)
        | Origin::Part { share, .. }) = self;
        share
    }

    /// Returns the prefix of the wanted keys, and the time of the wanted state.
    pub fn part(&self) -> (&str, Option<u64>) {
        match self {
            Origin::Part {
                prefix, time_ms, ..
            } => (prefix.trim_start_matches(Self::PARTIAL), *time_ms),
            _ => ("", None),
        }
    }

    /// Returns the origin to send. A prefix only bounds comparisons, which every site understands.
    pub fn sent(&self) -> Origin {
        match self {
            Origin::Part {
                share,
                time_ms: None,
                ..
            } => Origin::Copy(share.clone()),
            other => other.clone(),
        }
    }
}

/// An object in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The key within the bucket, or the whole name of a key.
    pub key: String,
    /// The length in bytes.
    pub size: u64,
    /// The entity tag, without quotes.
    pub etag: String,
    /// The time of the last modification, in milliseconds since 1970.
    pub time_ms: u64,
    /// Bytes of the names and values of the metadata.
    pub metadata_bytes: u16,
}

impl Head {
    /// Returns a digest of the keys, sizes and entity tags of a list.
    pub fn digest<'a>(heads: impl IntoIterator<Item = &'a Head>) -> Id {
        heads.into_iter().fold(Id::of(&[]), |digest, head| {
            let fields = (digest, &head.key, head.size, &head.etag);
            Id::of(&postcard::to_vec(&fields).expect("postcard can encode a head"))
        })
    }

    /// Like [`Head::digest`], with all members.
    pub fn dated_digest<'a>(heads: impl IntoIterator<Item = &'a Head>) -> Id {
        heads.into_iter().fold(Id::of(&[]), |digest, head| {
            Id::of(&postcard::to_vec(&(digest, head)).expect("postcard can encode a head"))
        })
    }

    /// Returns an upper bound of the bytes that the head takes in a list.
    pub fn encoded_bytes(&self) -> usize {
        self.key.len() + self.etag.len() + 32
    }

    fn is_valid(&self) -> bool {
        (1..=roundel_base::limit::KEY_BYTES_MAX).contains(&self.key.len())
            && self.size <= SIZE_MAX
            && self.etag.len() <= ETAG_BYTES_MAX
    }
}

/// The response to a comparison of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The sender's clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// The sender's first objects in the range, by key. `None` if the digests are equal.
    pub heads: Option<Vec<Head>>,
    /// More objects follow within the range.
    pub has_more: bool,
}

impl Comparison {
    /// Encodes the response.
    pub fn encode(&self) -> Bytes {
        let bytes = postcard::to_vec(self);
        bytes.expect("postcard can encode a comparison").into()
    }

    /// Appends to an encoded response that its bucket is public.
    pub fn mark_public(encoded: &[u8]) -> Bytes {
        [encoded, &[1]].concat().into()
    }

    /// Appends that the source may lack recent writes, in place of [`Comparison::mark_public`].
    pub fn mark_stale(encoded: &[u8], is_public: bool) -> Bytes {
        [encoded, &[is_public.into(), 1]].concat().into()
    }

    /// Returns whether an encoded response says that.
    pub fn is_stale(encoded: &[u8]) -> bool {
        matches!(
            postcard::take_from_bytes::<Comparison>(encoded),
            Ok((_, [_, 1, ..]))
        )
    }

    /// Returns whether an encoded response says that its bucket is public.
    pub fn is_public(encoded: &[u8]) -> bool {
        matches!(
            postcard::take_from_bytes::<Comparison>(encoded),
            Ok((_, [1, ..]))
        )
    }

    /// Decodes a response. Returns `None` if it is malformed, its keys are not ascending, or it is
    /// cut shorter than necessary.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let comparison: Comparison = postcard::from_bytes(bytes).ok()?;
        let heads = comparison.heads.as_deref().unwrap_or_default();
        let is_valid = heads.len() <= HEADS_MAX
            && (!comparison.has_more || heads.len() >= HEADS_MIN)
            && heads.iter().all(Head::is_valid)
            && heads.is_sorted_by(|one, other| one.key < other.key);
        is_valid.then_some(comparison)
    }
}

/// Everything of an object but its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The length in bytes.
    pub size: u64,
    /// The entity tag, without quotes.
    pub etag: String,
    /// The time of the last modification, in milliseconds since 1970.
    pub time_ms: u64,
    /// The stored header fields.
    pub metadata: Metadata,
    /// The checksum that the client asked for.
    pub checksum: Option<Checksum>,
    /// The sizes of the parts of a multipart upload; empty for any other object.
    pub parts: Vec<u64>,
}

impl Description {
    /// Returns whether a client of this ring could have stored such an object. Its metadata becomes
    /// the header fields of responses.
    fn is_valid(&self) -> bool {
        let is_token = |byte: u8| {
            matches!(byte, b'a'..=b'z' | b'0'..=b'9') || b"!#$%&'*+-.^_`|~".contains(&byte)
        };
        let is_field = |(name, value): &(String, String)| {
            is_stored_field(name)
                && name.bytes().all(is_token)
                && !value
                    .bytes()
                    .any(|byte| byte.is_ascii_control() && byte != b'\t')
        };
        let metadata_bytes = self
            .metadata
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let has_valid_parts = self.parts.split_last().is_none_or(|(_, others)| {
            let sum = (self.parts.iter()).try_fold(0_u64, |sum, size| sum.checked_add(*size));
            sum == Some(self.size) && others.iter().all(|size| *size >= PART_BYTES_MIN)
        });
        self.metadata.iter().all(is_field)
            && metadata_bytes.sum::<usize>() <= METADATA_BYTES_MAX
            && (self.checksum.iter()).all(|it| it.digest.len() <= DIGEST_BYTES_MAX)
            && self.parts.len() <= PARTS_MAX.into()
            && has_valid_parts
            && self.time_ms <= TIME_MS_MAX
            && self.etag.len() <= ETAG_BYTES_MAX
    }
}

/// The response to a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Present in the response for offset 0.
    pub description: Option<Description>,
    /// The content.
    pub bytes: Bytes,
}

impl Chunk {
    /// Encodes the response: the description in postcard, then the content.
    pub fn encode(&self) -> Bytes {
        let bytes = postcard::to_vec(&self.description);
        let mut bytes = bytes.expect("postcard can encode a description");
        bytes.extend_from_slice(&self.bytes);
        bytes.into()
    }

    /// Decodes a response. Returns `None` if it is malformed.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let head = &bytes[..bytes.len().min(DESCRIPTION_BYTES_MAX)];
        let (description, rest) = postcard::take_from_bytes::<Option<Description>>(head).ok()?;
        let bytes = bytes.slice(head.len() - rest.len()..);
        (description.iter().all(Description::is_valid)).then_some(Chunk { description, bytes })
    }
}
