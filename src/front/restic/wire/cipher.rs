//! AES-256 in counter mode, authenticated with Poly1305-AES: `NONCE ‖ CIPHERTEXT ‖ TAG`.

use aes::cipher::{BlockCipherEncrypt, KeyInit, KeyIvInit, StreamCipher};
use aes::{Aes128, Aes256};
use poly1305::Poly1305;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::FormatError;

/// The length of the nonce, and that of the tag.
pub const NONCE_BYTES: usize = 16;
/// The bytes that encryption adds.
pub const OVERHEAD_BYTES: usize = 2 * NONCE_BYTES;

/// The key of AES-256, followed by `k` and `r` of Poly1305-AES. It stays at one address, and is
/// wiped when it is dropped.
pub struct Key(Box<Zeroizing<[u8; 64]>>);

impl Key {
    /// Returns the key that a function writes.
    ///
    /// # Errors
    /// That of the function.
    pub fn filled<E>(fill: impl FnOnce(&mut [u8; 64]) -> Result<(), E>) -> Result<Self, E> {
        let mut key = Key(Box::new(Zeroizing::new([0; 64])));
        fill(&mut key.0)?;
        Ok(key)
    }

    /// Verifies and decrypts in place, and returns the plain text.
    ///
    /// # Errors
    /// [`FormatError::Unauthentic`]. The bytes are then unchanged.
    pub fn open<'a>(&self, sealed: &'a mut [u8]) -> Result<&'a [u8], FormatError> {
        let (nonce, rest) = (sealed.split_first_chunk_mut()).ok_or(FormatError::Unauthentic)?;
        let (text, tag) = (rest.split_last_chunk_mut()).ok_or(FormatError::Unauthentic)?;
        let tag: &[u8; NONCE_BYTES] = tag;
        if !bool::from(self.tag(nonce, text).ct_eq(tag)) {
            return Err(FormatError::Unauthentic);
        }
        self.apply_keystream(nonce, text);
        Ok(text)
    }

    /// Encrypts a text. A board never does; tests build repositories with it.
    pub fn seal(&self, nonce: &[u8; NONCE_BYTES], plain: &[u8]) -> Vec<u8> {
        let mut text = plain.to_vec();
        self.apply_keystream(nonce, &mut text);
        [nonce, &text[..], &self.tag(nonce, &text)].concat()
    }

    fn apply_keystream(&self, nonce: &[u8; NONCE_BYTES], text: &mut [u8]) {
        let key: &[u8; 32] = &self.0.as_chunks().0[0];
        ctr::Ctr128BE::<Aes256>::new(key.into(), nonce.into()).apply_keystream(text);
    }

    fn tag(&self, nonce: &[u8; NONCE_BYTES], text: &[u8]) -> [u8; NONCE_BYTES] {
        let parts: &[[u8; 16]] = self.0.as_chunks().0;
        let mut pad = (*nonce).into();
        Aes128::new((&parts[2]).into()).encrypt_block(&mut pad);
        let mut key = Zeroizing::new([0; 32]);
        key[..16].copy_from_slice(&parts[3]);
        key[16..].copy_from_slice(&pad);
        Poly1305::new((&*key).into()).compute_unpadded(text).into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn text_returns_and_no_changed_bit_passes(
            nonce: [u8; 16], plain: Vec<u8>, bit: prop::sample::Index,
        ) {
            let fill = |key: &mut [u8; 64]| {
                key.fill(7);
                Ok::<_, ()>(())
            };
            let key = Key::filled(fill).unwrap();
            let mut sealed = key.seal(&nonce, &plain);
            let (mut changed, bit) = (sealed.clone(), bit.index(8 * sealed.len()));
            changed[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(key.open(&mut changed), Err(FormatError::Unauthentic));
            prop_assert_eq!(key.open(&mut changed[..31]), Err(FormatError::Unauthentic));
            prop_assert_eq!(key.open(&mut sealed), Ok(&plain[..]));
        }
    }
}
