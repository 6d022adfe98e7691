//! Keys, values and the records that hold them.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cell::Cell;
use super::id::Id;
use super::limit;
use super::version::Version;

/// A key: UTF-8, 1 to 1,024 bytes.
///
/// The key's cell is computed once, because routing, serving and replicating an operation all need
/// it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Key {
    text: std::sync::Arc<str>,
    cell: Cell,
}

impl Key {
    /// Creates a key after checking its length.
    ///
    /// # Errors
    /// [`KeyError`] when it is empty or too long.
    pub fn new(text: &str) -> Result<Self, KeyError> {
        if text.is_empty() || text.len() > limit::KEY_BYTES_MAX {
            return Err(KeyError { got: text.len() });
        }
        Ok(Key {
            text: text.into(),
            cell: Cell::of(&Id::of(text.as_bytes())),
        })
    }

    /// Returns the key as a string.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the key's position on the ring: the start of its cell.
    pub fn point(&self) -> Id {
        self.cell().start()
    }

    /// Returns the cell that contains the SHA-256 of the key.
    pub fn cell(&self) -> Cell {
        self.cell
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

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &self.text)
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
