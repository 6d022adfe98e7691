//! The cluster key, which is the secret shared by all boards of a ring, and the keyring of its
//! epochs.
//!
//! A [`ClusterKey`] is 32 random bytes and an epoch number; its [`Kid`] identifies it publicly. A
//! [`Keyring`] holds the signing key (`current`), the previous key, which boards that were offline
//! still use, and the next key during a rotation. Keys are wiped when dropped, compared in constant
//! time and never printed. They are exported only as the text of a `cluster.key` file. This module
//! generates no random bytes.

use std::fmt;

use hex::FromHex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zeroize::Zeroize;

use super::hmac;

/// The length of a cluster key.
pub const KEY_BYTES: usize = 32;
/// The first word of the key line in a `cluster.key` file.
pub const KEY_MARK: &str = "roundel-key-1";

/// A key id: the first 8 bytes of SHA-256("kid" ‖ key). It reveals nothing about the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Kid(pub [u8; 8]);

/// The cluster key of one epoch.
#[derive(Clone)]
pub struct ClusterKey {
    epoch: u32,
    secret: [u8; KEY_BYTES],
    kid: Kid,
    /// Set only on the previous key of a keyring for clients. Equality ignores it.
    earlier: Vec<EarlierKey>,
}

/// A key that was replaced before the previous one, and that clients may still use.
#[derive(Clone, Debug)]
pub struct EarlierKey {
    /// The key.
    pub key: ClusterKey,
    /// The time from this key's expiry to that of the previous key.
    pub lead: std::time::Duration,
}

/// The keys a board holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyring {
    /// The key that `current` replaced; still accepted.
    pub previous: Option<ClusterKey>,
    /// The key that this board signs with.
    pub current: ClusterKey,
    /// The key that will replace `current`; already accepted.
    pub next: Option<ClusterKey>,
}

/// The reason why a key file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The file has only comments and blank lines.
    #[error("the file contains no key; expected one line '{KEY_MARK} <epoch> <64 hex digits>'")]
    Empty,
    /// A line is malformed.
    #[error("line {line} is not '{KEY_MARK} <epoch> <64 hex digits>'")]
    Form {
        /// The line number, counted from 1.
        line: usize,
    },
    /// The file has a second key.
    #[error("line {line} is a second key; the file must contain only one")]
    Second {
        /// The line number, counted from 1.
        line: usize,
    },
}

impl ClusterKey {
    /// Creates a key from `secret`, which must be random.
    pub fn new(epoch: u32, secret: [u8; KEY_BYTES]) -> Self {
        let digest: [u8; 32] = Sha256::new()
            .chain_update(b"kid")
            .chain_update(secret)
            .finalize()
            .into();
        let mut kid = [0; 8];
        kid.copy_from_slice(&digest[..8]);
        ClusterKey {
            epoch,
            secret,
            kid: Kid(kid),
            earlier: Vec::new(),
        }
    }

    /// Returns the keys that were replaced before this one and are still valid, oldest first.
    pub fn earlier(&self) -> &[EarlierKey] {
        &self.earlier
    }

    /// Sets those keys.
    #[must_use]
    pub fn with_earlier(mut self, earlier: Vec<EarlierKey>) -> Self {
        self.earlier = earlier;
        self
    }

    /// Returns the epoch, which numbers a cluster's keys. A higher epoch is newer.
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the key id.
    pub fn kid(&self) -> Kid {
        self.kid
    }

    /// Returns the secret bytes, for derivation, sealing and the keyring file.
    pub fn secret(&self) -> &[u8; KEY_BYTES] {
        &self.secret
    }

    /// Derives a key for the purpose named in `info` (RFC 5869 with an empty salt).
    pub fn derive(&self, info: &[&[u8]]) -> [u8; 32] {
        super::hkdf::derive(&self.secret, &[], info)
    }

    /// Returns the line of a `cluster.key` file, including its newline: `roundel-key-1 <epoch> <64
    /// hex>`.
    pub fn to_text(&self) -> String {
        format!(
            "{KEY_MARK} {} {}\n",
            self.epoch,
            hex::encode(self.secret.as_slice())
        )
    }

    /// Parses a `cluster.key` file: one line as [`ClusterKey::to_text`] writes it. Blank lines and
    /// lines that begin with `#` are ignored.
    ///
    /// # Errors
    /// [`KeyError`], which gives the line number but never quotes the line.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let mut found = None;
        for (line, content) in (1..).zip(text.lines()) {
            let content = content.trim();
            if content.is_empty() || content.starts_with('#') {
                continue;
            }
            if found.is_some() {
                return Err(KeyError::Second { line });
            }
            let mut words = content.split_ascii_whitespace();
            let key = (words.next() == Some(KEY_MARK))
                .then(|| Self::from_words(&mut words))
                .flatten()
                .filter(|_| words.next().is_none());
            found = Some(key.ok_or(KeyError::Form { line })?);
        }
        found.ok_or(KeyError::Empty)
    }

    fn from_words<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        let epoch = words.next()?.parse().ok()?;
        let secret = FromHex::from_hex(words.next()?).ok()?;
        Some(ClusterKey::new(epoch, secret))
    }
}

impl Drop for ClusterKey {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl PartialEq for ClusterKey {
    fn eq(&self, other: &Self) -> bool {
        self.epoch == other.epoch && hmac::equal(&self.secret, &other.secret)
    }
}

impl Eq for ClusterKey {}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterKey({}, epoch {})", self.kid, self.epoch)
    }
}

impl Keyring {
    /// Creates a keyring with a single key.
    pub fn new(current: ClusterKey) -> Self {
        Keyring {
            previous: None,
            current,
            next: None,
        }
    }

    /// Returns all accepted keys, the current one first.
    pub fn keys(&self) -> impl Iterator<Item = &ClusterKey> {
        let earlier = self.previous.iter().flat_map(|it| &it.earlier);
        [&self.current]
            .into_iter()
            .chain(&self.next)
            .chain(&self.previous)
            .chain(earlier.map(|it| &it.key))
    }

    /// Returns the key with this id.
    pub fn find(&self, kid: &Kid) -> Option<&ClusterKey> {
        self.keys().find(|key| key.kid == *kid)
    }
}

impl fmt::Display for Kid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Kid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl std::str::FromStr for Kid {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        FromHex::from_hex(text).ok().map(Kid).ok_or(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_file_round_trips_and_allows_comments() {
        let key = ClusterKey::new(3, [0xab; 32]);
        let text = format!("# the key of home\n\n  {}", key.to_text());
        assert_eq!(ClusterKey::from_text(&text), Ok(key.clone()));
        assert_eq!(
            key.to_text(),
            format!("roundel-key-1 3 {}\n", "ab".repeat(32))
        );
        assert_eq!(key.kid().to_string().parse(), Ok(key.kid()));
    }

    #[test]
    fn malformed_key_file_is_refused_with_its_line() {
        let line = ClusterKey::new(0, [1; 32]).to_text();
        let form = |line| Err(KeyError::Form { line });
        assert_eq!(ClusterKey::from_text("# nothing\n"), Err(KeyError::Empty));
        assert_eq!(ClusterKey::from_text(&line[..70]), form(1));
        assert_eq!(
            ClusterKey::from_text(&format!("\n{} x", line.trim())),
            form(2)
        );
        assert_eq!(ClusterKey::from_text(&line.replace(" 0 ", " -1 ")), form(1));
        assert_eq!(
            ClusterKey::from_text(&line.replace("key-1", "key-2")),
            form(1)
        );
        let two = line.repeat(2);
        assert_eq!(
            ClusterKey::from_text(&two),
            Err(KeyError::Second { line: 2 })
        );
    }

    #[test]
    fn keys_are_found_by_id_and_never_printed() {
        let [old, now, next] = [1, 2, 3].map(|n| ClusterKey::new(n, [n as u8; 32]));
        let mut ring = Keyring::new(now.clone());
        assert_eq!(ring.find(&now.kid()), Some(&now));
        assert_eq!(ring.find(&old.kid()), None);
        (ring.previous, ring.next) = (Some(old.clone()), Some(next.clone()));
        assert_eq!(ring.find(&old.kid()), Some(&old));
        assert_eq!(ring.keys().next(), Some(&now));
        let printed = format!("{ring:?}");
        assert!(!printed.contains("0202"), "{printed}");
        assert!(printed.contains(&now.kid().to_string()), "{printed}");
    }
}
