//! Protection of the frames that follow the hello of a link.
//!
//! Every payload is encrypted and followed by the cipher's tag:
//!
//! ```text
//! [frame header][encrypted payload][tag 16]      additional data = version ‖ type
//! K(a→b) = HKDF-SHA256(cluster key ‖ X25519(a, b), no salt,
//!                      info = "roundel link 5" ‖ digest of a's hello ‖ digest of b's hello)
//! ```
//!
//! The X25519 secrets are generated at each start of a board and never stored. A recording of a
//! link therefore cannot be decrypted with a cluster key that is stolen later. The type and length
//! of a frame stay visible.
//!
//! A payload is not parsed before its tag has been checked.
//!
//! A frame gets its sequence number only when it is sent (`Board::seal`), because other frames can
//! overtake one that waits for the store. A link therefore needs no window of acceptable numbers.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::SessionError;
use roundel_base::id::Id;
use roundel_security::cipher::{Algorithm, Cipher, TAG_BYTES};
use roundel_security::hkdf;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::frame::{self, Frame};

const DOMAIN: &[u8] = b"roundel link 5";

/// The keys of a link that is up, and the sequence number of each direction.
#[derive(Debug)]
pub struct LinkKeys {
    kid: Kid,
    send: Cipher,
    receive: Cipher,
}

impl LinkKeys {
    /// Derives the keys of a link from the cluster key, the X25519 result, and the
    /// digests of this board's and the other board's hello.
    pub fn new(
        key: &ClusterKey,
        shared: &[u8; 32],
        algorithm: Algorithm,
        [mine, theirs]: [&Id; 2],
    ) -> Self {
        let secret = Zeroizing::new([&key.secret()[..], shared].concat());
        let direction = |from: &Id, to: &Id| {
            let info = [DOMAIN, from.as_bytes(), to.as_bytes()];
            Cipher::new(algorithm, hkdf::derive(&secret, &[], &info))
        };
        LinkKeys {
            kid: key.kid(),
            send: direction(mine, theirs),
            receive: direction(theirs, mine),
        }
    }

    /// Returns the id of the cluster key under which the link was established.
    pub fn kid(&self) -> Kid {
        self.kid
    }

    /// Returns the cipher.
    pub fn algorithm(&self) -> Algorithm {
        self.send.algorithm()
    }

    /// Protects the next outgoing frame, which must be the output of [`Frame::encode`].
    pub fn seal(&mut self, frame: &[u8]) -> Bytes {
        self.seal_owned(Bytes::copy_from_slice(frame))
    }

    /// The same in the frame's own buffer, if that is not shared and the allocator can extend it.
    pub(crate) fn seal_owned(&mut self, frame: Bytes) -> Bytes {
        let mut bytes = Vec::from(frame);
        bytes.reserve_exact(TAG_BYTES);
        let (header, payload) = bytes.split_at_mut(frame::HEADER_BYTES);
        let tag = self.send.encrypt(&header[..2], payload);
        bytes.extend_from_slice(&tag);
        frame::finish(bytes[1], bytes)
    }

    /// Checks the next incoming frame and returns it as it was before it was sealed.
    ///
    /// # Errors
    /// [`SessionError`]. The link must be closed.
    pub fn open(&mut self, frame: Frame) -> Result<Frame, SessionError> {
        let (kind, mut plain) = (frame.kind, Vec::from(frame.payload));
        if !self.receive.decrypt(&[frame::VERSION, kind], &mut plain) {
            return Err(SessionError::Tag);
        }
        let payload = plain.into();
        Ok(Frame { kind, payload })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_wire::peer::Message;

    fn frame(bytes: &[u8]) -> Frame {
        Frame::from_datagram(bytes).unwrap()
    }

    fn message(number: u64) -> Bytes {
        let sealed = vec![7; 40];
        Message::Rekey { number, sealed }.encode()
    }

    #[test]
    fn another_links_frames_are_refused() {
        let algorithm = Algorithm::ChaCha20Poly1305;
        let captured = frame(&encrypted_pair(algorithm, 1, 1).0.seal(&message(0)));
        let (key, digests) = (ClusterKey::new(0, [1; 32]), [Id::of(b"c"), Id::of(b"a")]);
        let mut other = LinkKeys::new(&key, &[1; 32], algorithm, digests.each_ref());
        assert_eq!(other.open(captured), Err(SessionError::Tag));
    }

    fn encrypted_pair(algorithm: Algorithm, key: u8, shared: u8) -> (LinkKeys, LinkKeys) {
        let (a, b) = (Id::of(b"a"), Id::of(b"b"));
        let key = ClusterKey::new(0, [key; 32]);
        let end = |digests| LinkKeys::new(&key, &[shared; 32], algorithm, digests);
        (end([&a, &b]), end([&b, &a]))
    }

    #[test]
    fn encrypted_frames_cannot_be_changed_replayed_skipped_or_reflected() {
        for algorithm in [Algorithm::Aes256Gcm, Algorithm::ChaCha20Poly1305] {
            let (mut a, mut b) = encrypted_pair(algorithm, 1, 1);
            let [first, second] = [0, 1].map(|number| frame(&a.seal(&message(number))));
            let plain = frame(&message(0));
            assert_eq!(first.payload.len(), plain.payload.len() + 16);
            for bit in 0..8 * (first.payload.len() + 1) {
                let mut bytes = [&[first.kind], &first.payload[..]].concat();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let (kind, payload) = (bytes.remove(0), bytes.into());
                assert_eq!(b.open(Frame { kind, payload }), Err(SessionError::Tag));
            }
            assert_eq!(b.open(second.clone()), Err(SessionError::Tag));
            assert_eq!(b.open(plain.clone()), Err(SessionError::Tag));
            assert_eq!(a.open(first.clone()), Err(SessionError::Tag));
            assert_eq!(b.open(first.clone()), Ok(plain));
            assert_eq!(b.open(first), Err(SessionError::Tag));
            assert_eq!(b.open(second), Ok(frame(&message(1))));
        }
    }

    #[test]
    fn decrypting_needs_both_the_cluster_key_and_the_x25519_secret() {
        let algorithm = Algorithm::ChaCha20Poly1305;
        let captured = frame(&encrypted_pair(algorithm, 1, 1).0.seal(&message(0)));
        for (key, shared) in [(1, 1), (1, 2), (2, 1)] {
            let opened = encrypted_pair(algorithm, key, shared)
                .1
                .open(captured.clone());
            assert_eq!(opened.is_ok(), (key, shared) == (1, 1));
        }
    }
}
