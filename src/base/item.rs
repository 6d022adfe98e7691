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
/// Its cell is computed once: whoever routes, answers or copies an operation asks for it again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Key {
    text: std::sync::Arc<str>,
    cell: Cell,
}

impl Key {
    /// Checks the length.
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

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Where the key lies on the ring: the start of its cell.
    pub fn point(&self) -> Id {
        self.cell().start()
    }

    /// The cell the SHA-256 of its bytes lies in.
    pub fn cell(&self) -> Cell {
        self.cell
    }
}

/// A key of no bytes or of too many.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a key has 1 to {max} bytes of UTF-8; got {got}", max = limit::KEY_BYTES_MAX)]
pub struct KeyError {
    /// Its length in bytes.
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
    /// Its bytes, of either kind.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Value::Json(bytes) | Value::Binary(bytes) => bytes,
        }
    }
}

/// What is stored under a key: a version and a value, or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Which write this is.
    pub version: Version,
    /// The value; none is a tombstone: the key was removed.
    pub value: Option<Value>,
}

/// What is to be known of a record without reading its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// Which write this is.
    pub version: Version,
    /// Bytes of the value; none: the key was removed.
    pub size: Option<usize>,
    /// The value, if it is small enough to come along.
    pub value: Option<Value>,
}

impl Head {
    /// That of a record; a value of up to `whole_max` bytes comes along.
    pub fn of(record: &Record, whole_max: usize) -> Self {
        let size = record.value.as_ref().map(|value| value.bytes().len());
        Head {
            version: record.version,
            size,
            value: record.value.clone().filter(|_| size <= Some(whole_max)),
        }
    }

    /// The record for one who only asks whether there is a value: that has no bytes.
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
    /// The key.
    pub key: Key,
    /// What is under it.
    pub record: Record,
}

impl Item {
    /// Bytes of the key and the value.
    pub fn bytes(&self) -> usize {
        let value = self.record.value.as_ref();
        self.key.as_str().len() + value.map_or(0, |value| value.bytes().len())
    }
}
