//! Authenticated encryption of one direction of an ordered stream: AES-256-GCM (NIST SP 800-38D) or
//! ChaCha20-Poly1305 (RFC 8439).
//!
//! The nonce is the number of the message in the stream and is not transmitted, as in TLS 1.3 (RFC
//! 8446 §5.3). A message that is replayed, dropped or reordered therefore fails verification. Both
//! ends replace the key after `KEY_USE_BYTES_MAX` bytes, without signalling it.

use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::hkdf;

/// Bytes of a message's authentication tag.
pub const TAG_BYTES: usize = 16;
/// Bytes encrypted under one key: a tenth of what TLS allows AES-GCM (RFC 8446 §5.5).
const KEY_USE_BYTES_MAX: u64 = 1 << 35;
const NEXT_KEY_DOMAIN: &[u8] = b"roundel next link key 1";

/// An AEAD algorithm with a 256-bit key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// The faster one on a processor with AES instructions.
    Aes256Gcm,
    /// The faster one on all others, such as those of the Raspberry Pi 4 and older.
    ChaCha20Poly1305,
}

/// The key and position of one direction of a stream. Each end has one, to encrypt or to decrypt.
pub struct Cipher {
    algorithm: Algorithm,
    secret: Zeroizing<[u8; 32]>,
    key: LessSafeKey,
    /// Messages under the current key; the nonce of the next one.
    messages: u64,
    /// Bytes under the current key, tags included.
    used_bytes: u64,
}

impl Cipher {
    /// Starts a stream. `secret` must not be used for any other stream or direction.
    pub fn new(algorithm: Algorithm, secret: [u8; 32]) -> Self {
        let primitive = match algorithm {
            Algorithm::Aes256Gcm => &aead::AES_256_GCM,
            Algorithm::ChaCha20Poly1305 => &aead::CHACHA20_POLY1305,
        };
        let key = UnboundKey::new(primitive, &secret).expect("both algorithms take 32 bytes");
        Cipher {
            algorithm,
            secret: Zeroizing::new(secret),
            key: LessSafeKey::new(key),
            messages: 0,
            used_bytes: 0,
        }
    }

    /// The algorithm in use.
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Encrypts the next message in place. The returned tag also covers `header`.
    ///
    /// # Panics
    /// When `message` is longer than 64 GiB.
    pub fn encrypt(&mut self, header: &[u8], message: &mut [u8]) -> [u8; TAG_BYTES] {
        let tag = (self.key).seal_in_place_separate_tag(self.nonce(), Aad::from(header), message);
        let mut bytes = [0; TAG_BYTES];
        bytes.copy_from_slice(tag.expect("a message is shorter than 64 GiB").as_ref());
        self.advance(message.len());
        bytes
    }

    /// Decrypts the next message in place and removes the tag from its end. Returns false if the
    /// tag does not verify; the contents of `message` are then undefined.
    #[must_use]
    pub fn decrypt(&mut self, header: &[u8], message: &mut Vec<u8>) -> bool {
        let opened = (self.key).open_in_place(self.nonce(), Aad::from(header), message);
        let Ok(length) = opened.map(|plain| plain.len()) else {
            return false;
        };
        message.truncate(length);
        self.advance(length);
        true
    }

    fn nonce(&self) -> Nonce {
        let mut bytes = [0; aead::NONCE_LEN];
        bytes[4..].copy_from_slice(&self.messages.to_be_bytes());
        Nonce::assume_unique_for_key(bytes)
    }

    fn advance(&mut self, message_bytes: usize) {
        self.messages += 1;
        self.used_bytes += (message_bytes + TAG_BYTES) as u64;
        if self.used_bytes >= KEY_USE_BYTES_MAX {
            let next = hkdf::derive(&*self.secret, &[], &[NEXT_KEY_DOMAIN]);
            *self = Cipher::new(self.algorithm, next);
        }
    }
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cipher({:?})", self.algorithm)
    }
}

/// Returns whether this processor has AES instructions.
pub fn has_aes_instructions() -> bool {
    #[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
    let has = std::arch::is_x86_feature_detected!("aes");
    #[cfg(target_arch = "aarch64")]
    let has = std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
    let has = false;
    has
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: [Algorithm; 2] = [Algorithm::Aes256Gcm, Algorithm::ChaCha20Poly1305];

    fn encrypted(cipher: &mut Cipher, plain: &[u8]) -> Vec<u8> {
        let mut message = plain.to_vec();
        let tag = cipher.encrypt(b"head", &mut message);
        [&message[..], &tag].concat()
    }

    /// McGrew and Viega, "The Galois/Counter Mode of Operation", test case 14.
    #[test]
    fn aes_gcm_matches_the_published_vector() {
        let mut message = [0; 16];
        let tag = Cipher::new(Algorithm::Aes256Gcm, [0; 32]).encrypt(&[], &mut message);
        assert_eq!(hex::encode(message), "cea7403d4d606b6e074ec5d3baf39d18");
        assert_eq!(hex::encode(tag), "d0d1c8a799996bf0265b98b5d48ab919");
    }

    #[test]
    fn messages_decrypt_only_in_order_and_under_their_header() {
        for algorithm in BOTH {
            let [mut from, mut to] = [(); 2].map(|()| Cipher::new(algorithm, [7; 32]));
            let [first, second] = [(); 2].map(|()| encrypted(&mut from, b"value"));
            assert_ne!(first, second);
            assert!(!to.decrypt(b"head", &mut second.clone()));
            assert!(!to.decrypt(b"other", &mut first.clone()));
            assert!(!to.decrypt(b"head", &mut vec![0; TAG_BYTES - 1]));
            let mut plain = first.clone();
            assert!(to.decrypt(b"head", &mut plain));
            assert_eq!(plain, b"value");
            assert!(!to.decrypt(b"head", &mut first.clone()));
        }
    }

    #[test]
    fn both_ends_replace_a_used_up_key_at_the_same_message() {
        for algorithm in BOTH {
            let [mut from, mut to] = [(); 2].map(|()| Cipher::new(algorithm, [7; 32]));
            let first = encrypted(&mut Cipher::new(algorithm, [7; 32]), b"value");
            from.used_bytes = KEY_USE_BYTES_MAX - 30;
            to.used_bytes = from.used_bytes;
            for number in 0..4 {
                let mut message = encrypted(&mut from, b"value");
                assert_eq!(message == first, number == 0, "a nonce was reused");
                assert!(to.decrypt(b"head", &mut message));
            }
            assert_eq!((from.messages, to.messages), (2, 2));
        }
    }
}
