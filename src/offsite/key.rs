//! The key of a copy, and the file from which the owner's password recovers it.

use std::fmt;

use aead_stream::StreamPrimitive;
use hex::FromHex;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::ContentId;
use crate::id::start_of;
use crate::stream::{aead, stream};
use roundel_base::id::Id;
use roundel_security::hkdf;
use roundel_security::hmac::{MacKey, equal};

/// Bytes of an encoded [`KeyFile`].
pub const KEY_FILE_BYTES_MAX: usize = 256;
/// The salt of all derivations. It names the version of the format.
const SALT: &[u8] = b"roundel off-site copy 1";

/// The random key of a copy. Its text form is eight groups of four hex digits.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyKey([u8; 16]);

impl CopyKey {
    pub fn new(random: [u8; 16]) -> Self {
        CopyKey(random)
    }

    /// Reads a key that was copied from paper: also with capitals, with the letters O and l, and
    /// with any separators.
    pub fn parse(typed: &str) -> Option<Self> {
        let digits = typed.chars().filter(|it| it.is_alphanumeric());
        let digits = digits.map(|digit| match digit.to_ascii_lowercase() {
            'o' => '0',
            'l' | 'i' => '1',
            digit => digit,
        });
        FromHex::from_hex(Zeroizing::new(String::from_iter(digits)))
            .ok()
            .map(CopyKey)
    }

    pub(crate) fn derive(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(hkdf::derive(&self.0, SALT, &[purpose.as_bytes()]))
    }

    /// Returns a public name of the key.
    pub fn id(&self) -> ContentId {
        ContentId(start_of(&*self.derive("id")))
    }
}

impl fmt::Display for CopyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.chunks(2).map(hex::encode)).join("-"))
    }
}

impl fmt::Debug for CopyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CopyKey({})", self.id())
    }
}

/// The states of a copy that may have files from the source without encryption. A restore takes
/// such files from no other state, because the keeper could have made them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlainFiles {
    #[default]
    Never,
    /// Those before its conversion.
    Earlier,
    /// Also the latest.
    Present,
}

/// What the keeper stores about the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFile {
    key_id: ContentId,
    plain_files: PlainFiles,
    /// Authenticates `plain_files`.
    tag: [u8; 16],
    wrapped: Option<Wrapped>,
}

/// The key, encrypted under the hash of the owner's password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Wrapped {
    /// The hash's PHC string without its last field: the cost of Argon2, and the salt.
    settings: String,
    encrypted: [u8; 32],
}

impl KeyFile {
    /// `password_hash` is a PHC string. Equal arguments give equal files.
    pub fn new(key: &CopyKey, plain_files: PlainFiles, password_hash: Option<&str>) -> Self {
        let wrap = |hash: &str| {
            let encrypted = wrapping(hash, key.id()).encrypt(0, true, &key.0[..]).ok()?;
            Some(Wrapped {
                settings: hash.rsplit_once('$')?.0.to_owned(),
                encrypted: encrypted.try_into().ok()?,
            })
        };
        KeyFile {
            key_id: key.id(),
            plain_files,
            tag: tag_of(key, plain_files),
            wrapped: password_hash.and_then(wrap),
        }
    }

    pub fn key_id(&self) -> ContentId {
        self.key_id
    }

    /// Returns the settings with which a password must be hashed, if one opens this file.
    pub fn password_settings(&self) -> Option<&str> {
        self.wrapped.as_ref().map(|it| it.settings.as_str())
    }

    /// Returns the key, if this is the hash of the right password.
    pub fn unwrap_key(&self, password_hash: &str) -> Option<CopyKey> {
        let encrypted = &self.wrapped.as_ref()?.encrypted[..];
        let plain = wrapping(password_hash, self.key_id).decrypt(0, true, encrypted);
        let key = CopyKey(Zeroizing::new(plain.ok()?)[..].try_into().ok()?);
        (key.id() == self.key_id).then_some(key)
    }

    /// Returns the key that was typed, if it is the key of this file.
    pub fn typed_key(&self, typed: &str) -> Option<CopyKey> {
        CopyKey::parse(typed).filter(|it| it.id() == self.key_id)
    }

    /// Returns what the holder of the key has said about plain files.
    pub fn plain_files(&self, key: &CopyKey) -> PlainFiles {
        match equal(&self.tag, &tag_of(key, self.plain_files)) {
            true => self.plain_files,
            false => PlainFiles::Never,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("its text has a known length")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok().filter(KeyFile::is_valid)
    }

    /// Returns whether it is within its size limit.
    pub fn is_valid(&self) -> bool {
        self.encode().len() <= KEY_FILE_BYTES_MAX
    }

    /// Returns the identity in the name of its object.
    pub fn id(&self) -> ContentId {
        ContentId(start_of(Id::of(&self.encode()).as_bytes()))
    }
}

fn wrapping(
    password_hash: &str,
    key_id: ContentId,
) -> aead_stream::StreamBE32<chacha20poly1305::XChaCha20Poly1305> {
    let secret = hkdf::derive(password_hash.as_bytes(), SALT, &[b"password"]);
    stream(aead(&Zeroizing::new(secret)), key_id)
}

fn tag_of(key: &CopyKey, plain_files: PlainFiles) -> [u8; 16] {
    start_of(&MacKey::new(&*key.derive("key file")).tag(&[&[plain_files as u8]]))
}

#[cfg(test)]
mod tests {
    use roundel_security::password;

    use super::*;

    #[test]
    fn key_is_read_as_it_is_copied_from_paper() {
        let key = CopyKey::new([0x01, 0xab].repeat(8).try_into().unwrap());
        assert_eq!(key.to_string(), ["01ab"; 8].join("-"));
        assert_eq!(CopyKey::parse(&" OlAB –".repeat(8)), Some(key));
        assert_eq!(CopyKey::parse(&"01ab".repeat(7)), None);
    }

    #[test]
    fn only_the_password_unwraps_the_key() {
        let (key, hash) = (CopyKey::new([7; 16]), password::hash("right", [1; 16]));
        let file = KeyFile::new(&key, PlainFiles::Earlier, Some(&hash.unwrap()));
        let mut file = KeyFile::decode(&file.encode()).unwrap();
        let with = |typed| {
            let hash = password::rehash(typed, file.password_settings().unwrap());
            file.unwrap_key(&hash.unwrap())
        };
        assert_eq!([with("right"), with("wrong")], [Some(key.clone()), None]);
        assert_eq!(file.plain_files(&key), PlainFiles::Earlier);
        file.plain_files = PlainFiles::Present;
        assert_eq!(file.plain_files(&key), PlainFiles::Never);
    }
}
