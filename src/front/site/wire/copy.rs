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

/// The objects that a request concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// A share of the receiver, as it is.
    Share(Share),
    /// The objects of that share's encrypted form.
    Encrypted(Share),
    /// The receiver's copy of this share of the sender.
    Copy(Share),
    /// The removed and replaced objects of that copy.
    Old(Share),
    /// A part of that copy, or an earlier state of it.
    Part {
        /// The share.
        share: Share,
        /// The keys begin with this; may be empty. It only bounds the sender's comparisons.
        prefix: String,
        /// The state.
        when: When,
    },
}

/// A state of a copy. Times are in milliseconds since 1970. A comparison of an earlier state has
/// that state's time in place of the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// The present one.
    Latest,
    /// That of the last complete pass before this time.
    Complete(u64),
    /// Whatever is left of the state at this time.
    Partial(u64),
    /// That before the change which has caused a hold.
    BeforeHold,
}

impl Origin {
    /// Returns the share that the objects come from.
    pub fn share(&self) -> &Share {
        let (Origin::Share(share)
        | Origin::Encrypted(share)
        | Origin::Copy(share)
        | Origin::Old(share)
        | Origin::Part { share, .. }) = self;
        share
    }

    /// Returns the prefix of the wanted keys.
    pub fn prefix(&self) -> &str {
        match self {
            Origin::Part { prefix, .. } => prefix,
            _ => "",
        }
    }

    /// Returns the wanted state.
    pub fn when(&self) -> When {
        match self {
            Origin::Part { when, .. } => *when,
            _ => When::Latest,
        }
    }

    /// Returns the origin to send. The prefix stays at home, since it is a part of a name.
    pub fn sent(&self) -> Origin {
        match self {
            Origin::Part { share, when, .. } => Origin::at(share.clone(), *when),
            other => other.clone(),
        }
    }

    /// Returns one state of a whole copy.
    pub fn at(share: Share, when: When) -> Origin {
        match when {
            When::Latest => Origin::Copy(share),
            when => Origin::Part {
                share,
                prefix: String::new(),
                when,
            },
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The sender's clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// The sender's first objects in the range, by key. `None` if the digests are equal.
    pub heads: Option<Vec<Head>>,
    /// More objects follow within the range.
    pub has_more: bool,
    /// The bucket is public.
    pub is_public: bool,
    /// The source may lack recent writes.
    pub is_stale: bool,
    /// A pack or an index of restic is too new to be listed.
    pub is_repacking: bool,
    /// The milliseconds since the sender began to make this list.
    pub age_ms: u64,
}

impl Comparison {
    /// Encodes the response.
    pub fn encode(&self) -> Bytes {
        let bytes = postcard::to_vec(self);
        bytes.expect("postcard can encode a comparison").into()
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
