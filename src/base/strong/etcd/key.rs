//! etcd's keys and key ranges, and the strong keys that they stand for.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{EtcdError, KEY_BYTES_MAX};
use crate::item::Key;

use crate::strong::PREFIX;

/// Returns the strong key for an etcd key.
///
/// # Errors
/// If the key is empty, too long or not UTF-8.
pub fn strong_key(key: &[u8]) -> Result<Key, EtcdError> {
    let too_long = EtcdError::KeyTooLong(key.len() as u64);
    match key.len() {
        0 => return Err(EtcdError::EmptyKey),
        1..=KEY_BYTES_MAX => {}
        _ => return Err(too_long),
    }
    let text = std::str::from_utf8(key).map_err(|_| EtcdError::KeyNotText)?;
    Key::new(&[PREFIX, text].concat()).map_err(|_| too_long)
}

/// Returns the etcd key for a strong key. `None` for all keys that etcd's clients cannot see: own
/// keys, ordinary keys, and `strong/` itself.
pub fn etcd_key(key: &Key) -> Option<&str> {
    let name = key.as_str().strip_prefix(PREFIX)?;
    (!key.is_own() && !name.is_empty()).then_some(name)
}

/// A set of etcd keys. Both bounds may be any bytes, and are without the prefix `strong/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    pub key: Bytes,
    /// The key after the last one. If empty, the range has only `key`. If it is one zero byte, the
    /// range has no end.
    pub range_end: Bytes,
}

impl KeyRange {
    /// Returns the range of all keys.
    pub fn all() -> Self {
        KeyRange {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
        }
    }

    /// Returns the range of one key.
    pub fn single(key: impl Into<Bytes>) -> Self {
        KeyRange {
            key: key.into(),
            range_end: Bytes::new(),
        }
    }

    /// Returns whether the range contains a strong key.
    pub fn contains(&self, key: &Key) -> bool {
        etcd_key(key).is_some_and(|name| self.key <= name.as_bytes() && !self.ends_before(key))
    }

    /// Returns whether a key that is not before the range comes after it.
    pub fn ends_before(&self, key: &Key) -> bool {
        let Some(name) = key.as_str().strip_prefix(PREFIX).filter(|_| !key.is_own()) else {
            return true;
        };
        match &self.range_end[..] {
            [] => name.as_bytes() > &self.key[..],
            [0] => false,
            end => name.as_bytes() >= end,
        }
    }

    /// Returns a strong key from which to search: no key of the range is lower.
    pub fn search_start(&self) -> Key {
        let start = &self.key[..self.key.len().min(KEY_BYTES_MAX)];
        let text = start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        Key::new(&[PREFIX, text].concat()).expect("the text is cut to the length of a key")
    }
}
