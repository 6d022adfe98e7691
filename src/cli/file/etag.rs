//! Computes a file's entity tag: its MD5, or for a multipart upload the MD5 of its parts' MD5s.

use std::iter::repeat_n;

use md5::{Digest, Md5};

use super::session::Stat;
use roundel_base::object::PARTS_MAX;

/// Compares content with the entity tag of a stored file.
pub(super) struct EtagCheck {
    expected: String,
    /// The bytes that each part has yet to receive, the last part first.
    left: Vec<u64>,
    part: Md5,
    parts: Md5,
}

impl EtagCheck {
    /// Returns `None` for a multipart file if the board has not listed its parts.
    pub(super) fn new(stored: &Stat) -> Option<Self> {
        let mut left = Vec::new();
        if stored.is_multipart() {
            for run in stored.parts.as_ref()?.rsplit(',') {
                let (size, count) = run.split_once('*')?;
                let sizes = repeat_n(size.parse::<u64>().ok()?, count.parse().ok()?);
                left.extend(sizes.take(usize::from(PARTS_MAX) - left.len()));
            }
        }
        let (expected, part, parts) = (stored.etag.clone(), Md5::new(), Md5::new());
        Some(EtagCheck {
            expected,
            left,
            part,
            parts,
        })
    }

    pub(super) fn update(&mut self, mut bytes: &[u8]) {
        while let Some(left) = self.left.pop_if(|left| *left <= bytes.len() as u64) {
            let (end, rest) = bytes.split_at(left as usize);
            self.part.update(end);
            self.parts.update(self.part.finalize_reset());
            bytes = rest;
        }
        self.part.update(bytes);
        if let Some(left) = self.left.last_mut() {
            *left -= bytes.len() as u64;
        }
    }

    /// Returns whether the content matches. The caller compares its length.
    pub(super) fn matches(mut self) -> bool {
        self.update(&[]);
        match self.expected.split_once('-') {
            Some((digest, _)) => digest == hex::encode(self.parts.finalize()),
            None => self.expected == hex::encode(self.part.finalize()),
        }
    }
}
