//! The records of buckets, objects and multipart uploads, and their stored form.

use std::fmt::Write;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::name::{Extent, UploadId};
use crate::item::Value;

/// The first byte of every stored record.
pub(crate) const LAYOUT: u8 = 1;

/// A record that is stored as the value of an own key.
pub trait Stored: Serialize + DeserializeOwned {
    /// Encodes the record.
    fn to_value(&self) -> Value {
        let bytes = postcard::serialize_with_flavor(self, vec![LAYOUT])
            .expect("a record can be serialized");
        Value::Binary(bytes.into())
    }

    /// Decodes a record. Returns `None` if it is damaged, or a later release wrote it.
    fn from_value(value: &Value) -> Option<Self> {
        postcard::from_bytes(value.bytes().strip_prefix(&[LAYOUT])?).ok()
    }
}

/// HTTP header fields that are stored with an object: lower-case names, and their values.
pub type Metadata = Vec<(String, String)>;

/// Returns whether a header field with this lower-case name is stored with an object.
pub fn is_stored_field(name: &str) -> bool {
    let standard = [
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    ];
    standard.contains(&name) || name.starts_with("x-amz-meta-")
}

/// Returns the bytes that metadata counts towards its limit.
pub fn metadata_bytes(metadata: &Metadata) -> usize {
    let sizes = metadata.iter();
    sizes
        .map(|(name, value)| name.len().max(1) + value.len())
        .sum()
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// The time of its creation, in milliseconds since 1970.
    pub time_ms: u64,
}

/// An algorithm of the checksums that S3 clients may store with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChecksumAlgorithm {
    /// CRC-32 of ISO-HDLC.
    Crc32,
    /// CRC-32C (Castagnoli).
    Crc32c,
    /// CRC-64/NVME.
    Crc64Nvme,
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
}

/// A checksum of an object or a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    /// The algorithm.
    pub algorithm: ChecksumAlgorithm,
    /// The digest; a CRC is big-endian.
    pub digest: Vec<u8>,
    /// The digest covers the checksums of the parts, and not the content.
    pub is_composite: bool,
}

/// An extent and its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The extent. It has no blocks if `size` is 0.
    pub extent: Extent,
    /// The length in bytes.
    pub size: u64,
}

/// The content of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// The bytes themselves.
    Inline(Bytes),
    /// The extents that hold the bytes, in order.
    Parts(Vec<Part>),
}

impl Content {
    /// Returns the length in bytes.
    pub fn size(&self) -> u64 {
        match self {
            Content::Inline(bytes) => bytes.len() as u64,
            Content::Parts(parts) => parts.iter().fold(0, |sum, it| sum.saturating_add(it.size)),
        }
    }

    /// Returns the parts; none for inline content.
    pub fn parts(&self) -> &[Part] {
        match self {
            Content::Inline(_) => &[],
            Content::Parts(parts) => parts,
        }
    }

    /// Returns the extents that hold the content.
    pub fn extents(&self) -> Vec<Extent> {
        self.parts().iter().map(|part| part.extent).collect()
    }
}

/// An object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// The time of its last modification, in milliseconds since 1970.
    pub time_ms: u64,
    /// The MD5 of the content or, after a multipart upload, of the parts' MD5s.
    pub md5: [u8; 16],
    /// The multipart upload that made the content, if any.
    pub upload: Option<UploadId>,
    /// The stored header fields.
    pub metadata: Metadata,
    /// The checksum that the client asked for.
    pub checksum: Option<Checksum>,
    /// The content.
    pub content: Content,
}

impl Object {
    /// Returns the length in bytes.
    pub fn size(&self) -> u64 {
        self.content.size()
    }

    /// Returns the entity tag without quotes: the MD5 in hex, and `-N` for an upload of N parts.
    pub fn etag(&self) -> String {
        let mut etag = format!("{:032x}", u128::from_be_bytes(self.md5));
        if self.upload.is_some() {
            let _ = write!(etag, "-{}", self.content.parts().len());
        }
        etag
    }

    /// Returns the stored header field with this lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let field = self.metadata.iter().find(|(known, _)| known == name);
        field.map(|(_, value)| value.as_str())
    }

    /// Returns the date that people see, in milliseconds since 1970: the file's own if a client has
    /// set one, or else that of its upload.
    pub fn modified_ms(&self) -> i64 {
        let nanos = self
            .header(crate::mtime::FIELD)
            .and_then(crate::mtime::parse);
        nanos.map_or(self.time_ms as i64, |it| it.div_euclid(1_000_000) as i64)
    }

    /// Sets the time of a copy. [`Object::modified_ms`] stays the same, if the metadata has room.
    pub fn set_copy_time(&mut self, time_ms: u64) {
        if self.header(crate::mtime::FIELD).is_none() {
            let date = crate::mtime::format(i128::from(self.time_ms) * 1_000_000);
            self.metadata.push((crate::mtime::FIELD.to_owned(), date));
            if metadata_bytes(&self.metadata) > super::METADATA_BYTES_MAX {
                self.metadata.pop();
            }
        }
        self.time_ms = time_ms;
    }
}

/// A multipart upload in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    /// The time at which it began, in milliseconds since 1970.
    pub time_ms: u64,
    /// The header fields of the future object.
    pub metadata: Metadata,
    /// The algorithm of the parts' checksums, if the client chose one.
    pub algorithm: Option<ChecksumAlgorithm>,
    /// The object gets a composite checksum, and not one of its whole content.
    pub is_composite: bool,
}

/// A part of a multipart upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadedPart {
    /// The time of its upload, in milliseconds since 1970.
    pub time_ms: u64,
    /// The MD5 of the part, which is its entity tag.
    pub md5: [u8; 16],
    /// The checksum that the client asked for.
    pub checksum: Option<Checksum>,
    /// The content.
    pub part: Part,
}

/// An object that is being copied from a site. The record keeps its blocks from being freed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partial {
    /// The object's key within the bucket.
    pub key: String,
    /// The entity tag of the source's object.
    pub etag: String,
    /// The future record, without its MD5.
    pub object: Object,
}

impl Stored for Partial {}
impl Stored for Bucket {}
impl Stored for Object {}
impl Stored for Upload {}
impl Stored for UploadedPart {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::{METADATA_BYTES_MAX, ObjectName, PARTS_MAX, extents_of, key};

    fn object(parts: u16) -> Object {
        let part = |number| Part {
            extent: Extent([number as u8; 16]),
            size: 5 << 30,
        };
        Object {
            time_ms: 1,
            md5: [0xab; 16],
            upload: Some(UploadId([7; 16])),
            metadata: vec![("a".into(), "b".into())],
            checksum: None,
            content: Content::Parts((0..parts).map(part).collect()),
        }
    }

    #[test]
    fn stored_form_of_an_object_does_not_change() {
        let head = [
            &[1, 1][..],
            &[0xab; 16],
            &[1],
            &[7; 16],
            b"\x01\x01a\x01b\x00",
        ]
        .concat();
        let parts = [&[1, 1][..], &[0; 16], &[0x80, 0x80, 0x80, 0x80, 0x14]].concat();
        assert_eq!(object(1).to_value().bytes()[..], [head, parts].concat());
    }

    #[test]
    fn largest_object_record_fits_a_value() {
        let mut largest = object(PARTS_MAX);
        largest.metadata = vec![("a".into(), String::new()); METADATA_BYTES_MAX];
        let value = largest.to_value();
        assert!(value.bytes().len() <= crate::limit::PAGE_BYTES_MAX);
        assert_eq!(Object::from_value(&value), Some(largest));
    }

    #[test]
    fn undecodable_record_may_refer_to_any_extent() {
        let key = key::object(&ObjectName::parse("abc/d").unwrap());
        assert_eq!(extents_of(&key, &object(2).to_value()).unwrap().len(), 2);
        assert_eq!(extents_of(&key, &Value::Binary(vec![3, 0].into())), None);
    }
}
