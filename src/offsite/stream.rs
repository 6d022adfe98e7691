//! The cipher and its streaming construction, for a key and the identity of some content.

use aead_stream::{KeyInit, NewStream, StreamBE32};
use chacha20poly1305::XChaCha20Poly1305;
use zeroize::Zeroizing;

use crate::ContentId;

pub(crate) fn aead(key: &Zeroizing<[u8; 32]>) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new_from_slice(&**key).expect("it takes 32 bytes")
}

pub(crate) fn stream(cipher: XChaCha20Poly1305, id: ContentId) -> StreamBE32<XChaCha20Poly1305> {
    let mut nonce = [0; 19];
    nonce[..id.0.len()].copy_from_slice(&id.0);
    StreamBE32::from_aead(cipher, &nonce.into())
}
