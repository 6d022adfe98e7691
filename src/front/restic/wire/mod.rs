//! The files of a restic repository, in its formats 1 and 2.
//!
//! Whoever may write to a bucket can write these files, so every parser has limits.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`cipher`] | the encryption of every file and blob |
//! | [`key`] | key files, which hold the master key under a password |
//! | [`compression`] | Zstandard, and the first byte that announces it |
//! | [`index`] | index files, which say where each blob is |
//! | [`snapshot`] | snapshots |
//! | [`tree`] | trees, which list a folder |
//! | `name`, `time` | file names and times as Go writes them |
//!
//! Source: restic's design document, `doc/design.rst`.

pub mod cipher;
pub mod compression;
pub mod index;
pub mod key;
mod name;
pub mod snapshot;
pub mod tree;

use std::fmt;
use std::marker::PhantomData;

use hex::FromHex;
use serde::de::{Error, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The reason why bytes are not what they should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The key is wrong, or the bytes have changed.
    #[error("the authentication tag is wrong")]
    Unauthentic,
    /// The bytes do not follow the format.
    #[error("the data is malformed")]
    Malformed,
    /// Reading them would exceed a limit.
    #[error("the data exceeds a limit")]
    TooLarge,
}

impl From<serde_json::Error> for FormatError {
    fn from(_: serde_json::Error) -> Self {
        FormatError::Malformed
    }
}

/// A SHA-256: of a file's stored bytes, or of a blob's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hash(pub [u8; 32]);

impl Hash {
    /// Returns the hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        let mut hash = [0; 32];
        hash.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
        Hash(hash)
    }

    /// Reads 64 hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        FromHex::from_hex(text).ok().map(Hash)
    }

    /// Returns the first eight bytes.
    pub fn prefix(&self) -> u64 {
        u64::from_be_bytes(self.0.as_chunks().0[0])
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl Serialize for Hash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Hash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        Hash::parse(text).ok_or_else(|| D::Error::custom("expected 64 hex digits"))
    }
}

/// The first `MAX` elements of a JSON array. The others take no memory.
struct First<T, const MAX: usize> {
    elements: Vec<T>,
    has_more: bool,
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for First<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(FirstVisitor(PhantomData))
    }
}

struct FirstVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for FirstVisitor<T, MAX> {
    type Value = First<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let (mut elements, mut has_more) = (Vec::new(), false);
        while elements.len() < MAX {
            match array.next_element()? {
                Some(element) => elements.push(element),
                None => return Ok(First { elements, has_more }),
            }
        }
        while array.next_element::<IgnoredAny>()?.is_some() {
            has_more = true;
        }
        Ok(First { elements, has_more })
    }
}

/// Returns the milliseconds since 1970 of a time in RFC 3339.
fn parse_time_ms(text: &str) -> Option<i64> {
    let nanos = text.parse::<jiff::Timestamp>().ok()?.as_nanosecond();
    Some(nanos.div_euclid(1_000_000) as i64)
}

#[cfg(test)]
mod tests {
    #[test]
    fn zones_and_fractions_of_times_are_read() {
        for (text, expected) in [
            ("1970-01-01T05:30:00.5+05:30", Some(500)),
            ("1969-12-31T22:00:00.123456789-01:00", Some(-3_599_877)),
            ("0001-01-01T00:00:00Z", Some(-62_135_596_800_000)),
            ("2026-02-30T00:00:00Z", None),
        ] {
            assert_eq!(super::parse_time_ms(text), expected, "{text}");
        }
    }
}
