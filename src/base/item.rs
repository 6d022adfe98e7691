//! Keys, values and the records that hold them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cell::Cell;
use super::id::Id;
use super::limit;
use super::version::Version;

/// A key: UTF-8, 1 to 1,024 bytes.
///
/// The key's cell costs a SHA-256, which reads at a replica, scans and strong keys never need. It
/// is computed on first use and then cached, also in later clones. The cache has no influence on
/// comparisons.
///
/// The boards keep their own records under *own keys*, which no client can name. In the store, on
/// the wire and in hashes these begin with the byte 0xFF, which UTF-8 never has. They sort after
/// all keys of clients.
pub struct Key {
    is_own: bool,
    text: std::sync::Arc<str>,
    /// The number of the cell, or `CELL_UNKNOWN`.
    cell: AtomicU32,
}

/// A number that no cell has.
const CELL_UNKNOWN: u32 = u32::MAX;
/// The text before the client's key in the key of a segment of readings, and the bytes after it.
pub(crate) const SEGMENT_LETTER: &str = "k";
const SEGMENT_SUFFIX_BYTES: usize = 33;

impl Key {
    /// The first byte of an own key.
    pub const OWN_MARK: u8 = 0xff;

    /// Creates a key after checking its length.
    ///
    /// # Errors
    /// [`KeyError`] when it is empty or too long.
    pub fn new(text: &str) -> Result<Self, KeyError> {
        if text.is_empty() || text.len() > limit::KEY_BYTES_MAX {
            return Err(KeyError { got: text.len() });
        }
        Ok(Key {
            is_own: false,
            text: text.into(),
            cell: AtomicU32::new(CELL_UNKNOWN),
        })
    }

    /// Creates an own key from its text after the marker byte.
    ///
    /// # Errors
    /// [`KeyError`] when the text is empty or too long.
    pub fn own(text: &str) -> Result<Self, KeyError> {
        if text.is_empty() || text.len() > limit::OWN_KEY_BYTES_MAX {
            return Err(KeyError { got: text.len() });
        }
        Ok(Key {
            is_own: true,
            text: text.into(),
            cell: AtomicU32::new(CELL_UNKNOWN),
        })
    }

    /// Parses the output of [`Key::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes.strip_prefix(&[Key::OWN_MARK]) {
            Some(text) => Key::own(std::str::from_utf8(text).ok()?).ok(),
            None => Key::new(std::str::from_utf8(bytes).ok()?).ok(),
        }
    }

    /// Returns the bytes of the key in the store and on the wire. They sort as the keys do.
    pub fn to_bytes(&self) -> Cow<'_, [u8]> {
        match self.is_own {
            true => [&[Key::OWN_MARK], self.text.as_bytes()].concat().into(),
            false => self.text.as_bytes().into(),
        }
    }

    /// Returns whether this is one of the boards' own keys.
    pub fn is_own(&self) -> bool {
        self.is_own
    }

    /// Returns the key as a string; an own key without its marker byte.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the client's key whose readings this key holds, if it is that of a segment.
    #[inline]
    pub fn client_key(&self) -> Option<&str> {
        let rest = (self.text.strip_prefix(SEGMENT_LETTER)).filter(|_| self.is_own)?;
        rest.get(..rest.len().checked_sub(SEGMENT_SUFFIX_BYTES)?)
    }

    /// Returns the key's position on the ring: the start of its cell.
    pub fn point(&self) -> Id {
        self.cell().start()
    }

    /// Returns the cell that contains the SHA-256 of the key. A segment of readings is in the cell
    /// of its client's key.
    pub fn cell(&self) -> Cell {
        if let Ok(number) = u16::try_from(self.cell.load(Relaxed)) {
            return Cell(number);
        }
        let cell = Cell::of(&match self.client_key() {
            Some(text) => Id::of(text.as_bytes()),
            None => Id::of(&self.to_bytes()),
        });
        self.cell.store(cell.0.into(), Relaxed);
        cell
    }
}

impl Clone for Key {
    fn clone(&self) -> Self {
        Key {
            is_own: self.is_own,
            text: self.text.clone(),
            cell: AtomicU32::new(self.cell.load(Relaxed)),
        }
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.is_own == other.is_own && self.text == other.text
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        (self.is_own, self.as_str()).cmp(&(other.is_own, other.as_str()))
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.is_own, self.as_str()).hash(state);
    }
}

/// The key is empty or too long.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a key must be 1 to {max} bytes of UTF-8; got {got}", max = limit::KEY_BYTES_MAX)]
pub struct KeyError {
    /// The key's length in bytes.
    pub got: usize,
}

impl TryFrom<String> for Key {
    type Error = KeyError;
    fn try_from(text: String) -> Result<Self, KeyError> {
        Key::new(&text)
    }
}

impl From<Key> for String {
    fn from(key: Key) -> String {
        key.text.as_ref().to_owned()
    }
}

impl Serialize for Key {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.is_own {
            true => serializer.serialize_bytes(&self.to_bytes()),
            false => serializer.serialize_str(&self.text),
        }
    }
}

impl<'de> Deserialize<'de> for Key {
    /// Only the binary layout between boards, in which text and bytes are alike, yields own keys.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        match deserializer.is_human_readable() {
            true => Key::new(&String::deserialize(deserializer)?).map_err(Error::custom),
            false => Key::from_bytes(<&[u8]>::deserialize(deserializer)?)
                .ok_or_else(|| Error::custom("not a key")),
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_own { "own " } else { "" };
        write!(f, "{mark}{:?}", self.text)
    }
}

/// A value as it was received: the text of any JSON value, or bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    /// JSON text, never re-encoded.
    Json(Bytes),
    /// Raw bytes (`value_base64` on the wire).
    Binary(Bytes),
}

impl Value {
    /// Returns the bytes of the value, whether JSON or binary.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Value::Json(bytes) | Value::Binary(bytes) => bytes,
        }
    }

    /// Copies the value, so that it does not keep the buffer of its request or frame alive.
    #[must_use]
    pub fn detached(&self) -> Value {
        let bytes = Bytes::copy_from_slice(self.bytes());
        match self {
            Value::Json(_) => Value::Json(bytes),
            Value::Binary(_) => Value::Binary(bytes),
        }
    }
}

/// The data stored under a key: a version, and a value or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The version of the write.
    pub version: Version,
    /// The value, or `None` for a tombstone, which marks a removed key.
    pub value: Option<Value>,
}

/// The metadata of a record, available without reading a large value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The version of the write.
    pub version: Version,
    /// The size of the value in bytes, or `None` if the key was removed.
    pub size: Option<usize>,
    /// The value, if it is small enough to be included.
    pub value: Option<Value>,
}

impl Head {
    /// Creates the head of a record. A value of up to `whole_max` bytes is included.
    pub fn of(record: &Record, whole_max: usize) -> Self {
        let size = record.value.as_ref().map(|value| value.bytes().len());
        Head {
            version: record.version,
            size,
            value: record.value.clone().filter(|_| size <= Some(whole_max)),
        }
    }

    /// Converts to a record with an empty value, for callers that only check whether a value
    /// exists.
    pub fn into_bare(self) -> Record {
        Record {
            version: self.version,
            value: self.size.map(|_| Value::Binary(Bytes::new())),
        }
    }
}

/// A record with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The item's key.
    pub key: Key,
    /// The record stored under the key.
    pub record: Record,
}

impl Item {
    /// The size of the key and the value in bytes.
    pub fn bytes(&self) -> usize {
        let value = self.record.value.as_ref();
        self.key.as_str().len() + value.map_or(0, |value| value.bytes().len())
    }
}

#[cfg(test)]
mod tests {
    use std::hash::DefaultHasher;

    use super::*;

    #[test]
    fn cell_is_that_of_the_stored_bytes() {
        for (key, bytes) in [(Key::new("k"), &b"k"[..]), (Key::own("k"), b"\xffk")] {
            let (key, cell) = (key.unwrap(), Cell::of(&Id::of(bytes)));
            let earlier_clone = key.clone();
            assert_eq!(key.cell(), cell);
            let later_clone = key.clone();
            assert_eq!(
                [key.cell(), earlier_clone.cell(), later_clone.cell()],
                [cell; 3]
            );
        }
    }

    #[test]
    fn cached_cell_does_not_affect_comparisons() {
        let hash = |key: &Key| {
            let mut hasher = DefaultHasher::new();
            key.hash(&mut hasher);
            hasher.finish()
        };
        let [used, fresh] = ["k", "k"].map(|text| Key::new(text).unwrap());
        used.cell();
        assert_eq!(used, fresh);
        assert_eq!(used.cmp(&fresh), Ordering::Equal);
        assert_eq!(hash(&used), hash(&fresh));
        assert!(Key::new("z").unwrap() < Key::own("a").unwrap());
        assert_ne!(Key::own("k").unwrap(), fresh);
    }
}
