//! Sealing, which encrypts a message for one board: X25519 (RFC 7748) key agreement, HKDF-SHA256
//! and ChaCha20-Poly1305 (RFC 8439).
//!
//! ```text
//! shared = X25519(own secret, other's share)
//! key    = HKDF-SHA256(shared, salt = context,
//!                      info = "roundel seal 1" ‖ from's share ‖ to's share)
//! sealed = ChaCha20-Poly1305(key, nonce, plain, additional data = context)
//! ```
//!
//! A share is an X25519 public key. Each lasts for one boot of its board and comes from the random
//! generator that is passed to the state machines. The caller must establish that a share belongs
//! to an identity: hellos carry shares and are signed (`proto/session`), and `context` is the
//! digest of both hellos. The direction is part of the key derivation, so the nonce counts one
//! side's messages on one link.
//!
//! Nothing is sealed to a board's P-256 identity, because an SD card that is stolen later would
//! then decrypt recorded traffic.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::{Zeroize, Zeroizing};

use super::hkdf;

const DOMAIN: &[u8] = b"roundel seal 1";
/// The length of a share.
pub const SHARE_BYTES: usize = 32;

/// A board's X25519 secret for the current boot.
#[derive(Clone)]
pub struct Secret {
    secret: StaticSecret,
    share: [u8; SHARE_BYTES],
}

impl Secret {
    /// Creates the secret from 32 random bytes.
    pub fn new(random: [u8; 32]) -> Self {
        let secret = StaticSecret::from(random);
        let share = PublicKey::from(&secret).to_bytes();
        Secret { secret, share }
    }

    /// Returns the public share, which other boards need to seal messages for this one.
    pub fn share(&self) -> [u8; SHARE_BYTES] {
        self.share
    }

    /// Returns the X25519 secret shared with the owner of `other`. Returns `None` for a low-order
    /// share, for which anybody could compute the result.
    pub fn agree(&self, other: &[u8; SHARE_BYTES]) -> Option<Zeroizing<[u8; 32]>> {
        let shared = self.secret.diffie_hellman(&PublicKey::from(*other));
        (shared.was_contributory()).then(|| Zeroizing::new(shared.to_bytes()))
    }

    /// Seals `plain` for the board with the share `to`. `nonce` must never repeat with the same
    /// context. Returns `None` for a low-order share.
    pub fn seal(
        &self,
        to: &[u8; SHARE_BYTES],
        context: &[u8],
        nonce: u64,
        plain: &[u8],
    ) -> Option<Vec<u8>> {
        let key = self.key(to, context, (&self.share, to))?;
        let mut bytes = plain.to_vec();
        key.seal_in_place_append_tag(counter_nonce(nonce), Aad::from(context), &mut bytes)
            .ok()?;
        Some(bytes)
    }

    /// Opens a message that the board with the share `from` sealed for this one. Returns `None` if
    /// it does not verify.
    pub fn open(
        &self,
        from: &[u8; SHARE_BYTES],
        context: &[u8],
        nonce: u64,
        sealed: &[u8],
    ) -> Option<Vec<u8>> {
        let key = self.key(from, context, (from, &self.share))?;
        let mut bytes = sealed.to_vec();
        let length = key
            .open_in_place(counter_nonce(nonce), Aad::from(context), &mut bytes)
            .ok()?
            .len();
        bytes.truncate(length);
        Some(bytes)
    }

    fn key(
        &self,
        other: &[u8; SHARE_BYTES],
        context: &[u8],
        (from, to): (&[u8; SHARE_BYTES], &[u8; SHARE_BYTES]),
    ) -> Option<LessSafeKey> {
        let shared = self.agree(other)?;
        let mut key = hkdf::derive(&*shared, context, &[DOMAIN, from, to]);
        let unbound = UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?;
        key.zeroize();
        Some(LessSafeKey::new(unbound))
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(…)")
    }
}

fn counter_nonce(nonce: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&nonce.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hex::FromHex;

    /// RFC 7748 §6.1.
    #[test]
    fn rfc_7748_vector_holds() {
        let read = |text: &str| <[u8; 32]>::from_hex(text).unwrap();
        let bob = Secret::new(read(
            "5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb",
        ));
        assert_eq!(
            bob.share(),
            read("de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f")
        );
        let alice = read("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
        let shared = bob.secret.diffie_hellman(&PublicKey::from(alice));
        assert_eq!(
            hex::encode(shared.as_bytes()),
            "4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742"
        );
    }

    #[test]
    fn only_the_board_it_was_sealed_for_opens_it() {
        let [a, b, c] = [1, 2, 3].map(|n| Secret::new([n; 32]));
        let sealed = a.seal(&b.share(), b"link", 0, b"the key").unwrap();
        assert_eq!(b.open(&a.share(), b"link", 0, &sealed).unwrap(), b"the key");
        assert_eq!(c.open(&a.share(), b"link", 0, &sealed), None);
        assert_eq!(b.open(&c.share(), b"link", 0, &sealed), None);
        assert_eq!(b.open(&a.share(), b"another", 0, &sealed), None);
        assert_eq!(b.open(&a.share(), b"link", 1, &sealed), None);
        // A message cannot be reflected to its sender.
        assert_eq!(a.open(&b.share(), b"link", 0, &sealed), None);
        for bit in 0..8 * sealed.len() {
            let mut forged = sealed.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(b.open(&a.share(), b"link", 0, &forged), None);
        }
    }

    #[test]
    fn low_order_shares_are_refused() {
        let a = Secret::new([1; 32]);
        assert_eq!(a.seal(&[0; 32], b"", 0, b"the key"), None);
    }
}
