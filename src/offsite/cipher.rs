//! Encrypts content with XChaCha20-Poly1305 in the STREAM construction (Hoang, Reyhanitabar,
//! Rogaway and Vizár 2015), in segments that can be read one by one.
//!
//! The nonce is a keyed SHA-256 of the content. Equal content therefore has equal ciphertext, and
//! nobody without the key can make two contents share a nonce.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use aead_stream::{StreamBE32, StreamPrimitive};
use chacha20poly1305::XChaCha20Poly1305;
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::id::start_of;
use crate::stream::{aead, stream};
use crate::{ContentId, CopyKey, Tag};
use roundel_base::object::BLOCK_BYTES;

/// Bytes of content in each segment but the last.
const SEGMENT_BYTES: u64 = 64 * 1_024;
/// Bytes of a segment's authentication tag.
const TAG_BYTES: u64 = 16;
const ENCRYPTED_SEGMENT_BYTES: u64 = SEGMENT_BYTES + TAG_BYTES;
/// Bytes of the segments of one whole block of a file.
pub const ENCRYPTED_BLOCK_BYTES: u64 = encrypted_size(BLOCK_BYTES as u64);
/// Bytes of the segments that any range of a block's length touches.
pub const READ_BYTES_MAX: u64 = ENCRYPTED_BLOCK_BYTES + ENCRYPTED_SEGMENT_BYTES;

/// A kind of content. Each has its own keys, so that no file can pass for an inventory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    File,
    Page,
    Root,
}

/// The bytes were not encrypted with this key for this place, or have been changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is damaged, or was changed without the key")]
pub struct Unauthentic;

/// Returns the length of content after its encryption.
pub const fn encrypted_size(size: u64) -> u64 {
    size.saturating_add(TAG_BYTES * segment_count(size))
}

/// The inverse of [`encrypted_size`].
pub fn plain_size(encrypted: u64) -> u64 {
    encrypted.saturating_sub(TAG_BYTES * encrypted.div_ceil(ENCRYPTED_SEGMENT_BYTES))
}

/// Empty content has one empty segment.
const fn segment_count(size: u64) -> u64 {
    size.saturating_sub(1) / SEGMENT_BYTES + 1
}

/// One or more consecutive segments of some content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The length of the whole content.
    size: u64,
    segments: Range<u64>,
}

impl Span {
    /// Returns all segments of content with this length.
    pub fn whole(size: u64) -> Self {
        Span::of_plain(size, 0..size)
    }

    /// Returns the segments that hold a range of the content.
    pub fn of_plain(size: u64, range: Range<u64>) -> Self {
        Span::new(size, range, SEGMENT_BYTES)
    }

    /// Returns the segments that hold a range of the ciphertext.
    pub fn of_encrypted(size: u64, range: Range<u64>) -> Self {
        Span::new(size, range, ENCRYPTED_SEGMENT_BYTES)
    }

    fn new(size: u64, range: Range<u64>, unit: u64) -> Self {
        let count = segment_count(size);
        let first = (range.start / unit).min(count - 1);
        let segments = first..range.end.div_ceil(unit).clamp(first + 1, count);
        Span { size, segments }
    }

    /// Returns their place in the content.
    pub fn plain(&self) -> Range<u64> {
        self.place(SEGMENT_BYTES, self.size)
    }

    /// Returns their place in the ciphertext.
    pub fn encrypted(&self) -> Range<u64> {
        self.place(ENCRYPTED_SEGMENT_BYTES, encrypted_size(self.size))
    }

    fn place(&self, unit: u64, length: u64) -> Range<u64> {
        let offset = |segment: u64| segment.saturating_mul(unit).min(length);
        offset(self.segments.start)..offset(self.segments.end)
    }

    /// Returns each segment's position in the stream, and whether it is the last.
    fn positions(&self) -> impl Iterator<Item = (u32, bool)> {
        let last = segment_count(self.size) - 1;
        (self.segments.clone()).map(move |it| (it as u32, it == last))
    }
}

/// Computes the identity of content that arrives in pieces.
#[derive(Clone, Debug)]
pub struct Hasher(hmac::Context);

impl Hasher {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub fn finish(self) -> ContentId {
        ContentId(start_of(self.0.sign().as_ref()))
    }
}

struct DomainKeys {
    identity: hmac::Key,
    cipher: XChaCha20Poly1305,
}

/// The keys that are derived from a [`CopyKey`]. Cloning is cheap.
#[derive(Clone)]
pub struct Cipher {
    domains: Arc<[DomainKeys; 3]>,
    names: hmac::Key,
}

impl Cipher {
    pub fn new(key: &CopyKey) -> Self {
        let mac = |purpose: &str| hmac::Key::new(hmac::HMAC_SHA256, &*key.derive(purpose));
        let domain = |name: &str| DomainKeys {
            identity: mac(&format!("{name} identity")),
            cipher: aead(&key.derive(&format!("{name} cipher"))),
        };
        Cipher {
            domains: Arc::new(["file", "page", "root"].map(domain)),
            names: mac("name"),
        }
    }

    /// Returns the tag that stands for a file's name.
    pub fn tag(&self, name: &str) -> Tag {
        Tag(start_of(hmac::sign(&self.names, name.as_bytes()).as_ref()))
    }

    pub fn hasher(&self, domain: Domain) -> Hasher {
        Hasher(hmac::Context::with_key(
            &self.domains[domain as usize].identity,
        ))
    }

    /// Returns the identity of whole content.
    pub fn identify(&self, domain: Domain, content: &[u8]) -> ContentId {
        let mut hasher = self.hasher(domain);
        hasher.update(content);
        hasher.finish()
    }

    /// Encrypts some segments. The caller must be sure that `id` is the identity of the content
    /// from which `plain` was read: other bytes under the same nonce would reveal both.
    ///
    /// # Panics
    /// If `plain` does not have the length of [`Span::plain`].
    pub fn encrypt(&self, domain: Domain, id: ContentId, span: &Span, plain: &[u8]) -> Vec<u8> {
        assert_eq!(plain.len() as u64, length(span.plain()));
        let stream = self.stream(domain, id);
        let mut encrypted = Vec::with_capacity(length(span.encrypted()) as usize);
        let (mut segments, mut buffer) = (plain.chunks(SEGMENT_BYTES as usize), Vec::new());
        for (position, is_last) in span.positions() {
            buffer.clear();
            buffer.extend_from_slice(segments.next().unwrap_or_default());
            (stream.encrypt_in_place(position, is_last, &[], &mut buffer))
                .expect("a segment is short");
            encrypted.extend_from_slice(&buffer);
        }
        encrypted
    }

    /// Decrypts some segments of the content with this identity.
    ///
    /// # Errors
    /// [`Unauthentic`].
    pub fn decrypt(
        &self,
        domain: Domain,
        id: ContentId,
        span: &Span,
        encrypted: &[u8],
    ) -> Result<Vec<u8>, Unauthentic> {
        if encrypted.len() as u64 != length(span.encrypted()) {
            return Err(Unauthentic);
        }
        let (stream, mut buffer) = (self.stream(domain, id), Vec::new());
        let mut plain = Vec::with_capacity(encrypted.len());
        let segments = encrypted.chunks(ENCRYPTED_SEGMENT_BYTES as usize);
        for ((position, is_last), segment) in span.positions().zip(segments) {
            buffer.clear();
            buffer.extend_from_slice(segment);
            (stream.decrypt_in_place(position, is_last, &[], &mut buffer)).or(Err(Unauthentic))?;
            plain.extend_from_slice(&buffer);
        }
        Ok(plain)
    }

    /// Encrypts a page or a root. Returns its identity and its ciphertext.
    pub(crate) fn seal(&self, domain: Domain, value: &impl Serialize) -> (ContentId, Vec<u8>) {
        let plain = postcard::to_vec(value).expect("its lists have known lengths");
        let (id, span) = (
            self.identify(domain, &plain),
            Span::whole(plain.len() as u64),
        );
        (id, self.encrypt(domain, id, &span, &plain))
    }

    /// The inverse of [`Cipher::seal`].
    pub(crate) fn open<T: for<'a> Deserialize<'a>>(
        &self,
        domain: Domain,
        id: ContentId,
        encrypted: &[u8],
    ) -> Result<T, Unauthentic> {
        let span = Span::whole(plain_size(encrypted.len() as u64));
        postcard::from_bytes(&self.decrypt(domain, id, &span, encrypted)?).or(Err(Unauthentic))
    }

    fn stream(&self, domain: Domain, id: ContentId) -> StreamBE32<XChaCha20Poly1305> {
        stream(self.domains[domain as usize].cipher.clone(), id)
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}

fn length(range: Range<u64>) -> u64 {
    range.end - range.start
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: [u64; 6] = [0, 1, 65_535, 65_536, 65_537, 200_000];

    fn encrypted(size: u64) -> (Cipher, ContentId, Vec<u8>, Vec<u8>) {
        let cipher = Cipher::new(&CopyKey::new([7; 16]));
        let plain = Vec::from_iter((0..size).map(|it| (it % 251) as u8));
        let id = cipher.identify(Domain::File, &plain);
        let whole = cipher.encrypt(Domain::File, id, &Span::whole(size), &plain);
        (cipher, id, plain, whole)
    }

    fn cut(bytes: &[u8], range: Range<u64>) -> &[u8] {
        &bytes[range.start as usize..range.end as usize]
    }

    #[test]
    fn any_range_is_encrypted_and_decrypted_by_itself() {
        for size in SIZES {
            let (cipher, id, plain, whole) = encrypted(size);
            assert_eq!(whole.len() as u64, encrypted_size(size));
            assert_eq!(plain_size(whole.len() as u64), size);
            for range in [0..0, 0..1, 65_530..65_560, 131_104..u64::MAX, size..size] {
                let spans = [Span::of_plain, Span::of_encrypted].map(|it| it(size, range.clone()));
                for span in spans {
                    let (plain, part) = (cut(&plain, span.plain()), cut(&whole, span.encrypted()));
                    assert!(cipher.encrypt(Domain::File, id, &span, plain) == part);
                    assert!(cipher.decrypt(Domain::File, id, &span, part).unwrap() == plain);
                }
            }
        }
    }

    #[test]
    fn changed_cut_or_swapped_ciphertext_is_refused() {
        let (cipher, id, _, mut whole) = encrypted(200_000);
        let open = |domain, id, bytes: &[u8]| {
            let span = Span::whole(plain_size(bytes.len() as u64));
            cipher.decrypt(domain, id, &span, bytes).is_ok()
        };
        assert!(open(Domain::File, id, &whole));
        assert!(!open(Domain::Page, id, &whole) && !open(Domain::File, encrypted(1).1, &whole));
        let segment = ENCRYPTED_SEGMENT_BYTES as usize;
        for part in [&whole[..segment], &whole[segment..], &[]] {
            assert!(!open(Domain::File, id, part));
        }
        whole[100_000] ^= 1;
        assert!(!open(Domain::File, id, &whole));
    }
}
