//! Names of buckets and objects, and the ids of extents and uploads.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::KEY_BYTES_MAX;

/// The reason why a text is not the name of a bucket or an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The bucket's name breaks S3's rules.
    #[error(
        "a bucket's name must have 3 to 63 lower-case letters, digits, hyphens or single dots, \
         begin and end with a letter or digit, and not be an IP address; choose another name"
    )]
    Bucket,
    /// The key is empty or too long. Holds its length in bytes.
    #[error("a file's name must have 1 to {KEY_BYTES_MAX} bytes, but has {0}; rename the file")]
    KeyLength(usize),
    /// The key contains U+0000.
    #[error("a file's name must not contain a NUL character; rename the file")]
    Nul,
}

/// The name of a bucket, valid by S3's rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketName(String);

impl BucketName {
    /// Checks a name.
    ///
    /// # Errors
    /// [`NameError::Bucket`].
    pub fn new(text: &str) -> Result<Self, NameError> {
        let is_label = |label: &str| {
            let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
            !label.is_empty()
                && label.bytes().all(is_allowed)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        let is_valid = (3..=63).contains(&text.len())
            && text.split('.').all(is_label)
            && text.parse::<Ipv4Addr>().is_err();
        match is_valid {
            true => Ok(BucketName(text.to_owned())),
            false => Err(NameError::Bucket),
        }
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A bucket and a key in it. The key is never normalised: `a//b`, `a/` and `..` are all valid.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    bucket: BucketName,
    key: String,
}

impl ObjectName {
    /// Checks a key.
    ///
    /// # Errors
    /// If the key is empty, too long, or contains NUL.
    pub fn new(bucket: BucketName, key: &str) -> Result<Self, NameError> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(NameError::KeyLength(key.len()));
        }
        if key.contains('\0') {
            return Err(NameError::Nul);
        }
        let key = key.to_owned();
        Ok(ObjectName { bucket, key })
    }

    /// Parses `BUCKET/KEY`.
    ///
    /// # Errors
    /// Any [`NameError`].
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let (bucket, key) = text.split_once('/').unwrap_or((text, ""));
        ObjectName::new(BucketName::new(bucket)?, key)
    }

    /// Returns the bucket.
    pub fn bucket(&self) -> &BucketName {
        &self.bucket
    }

    /// Returns the key within the bucket.
    pub fn key(&self) -> &str {
        &self.key
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.key)
    }
}

/// The random id of the blocks that one upload wrote. Its text form is 32 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Extent(pub [u8; 16]);

impl Extent {
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        parse_id(text).map(Extent)
    }
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// The id of a multipart upload. Its text form is 32 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UploadId(pub [u8; 16]);

impl UploadId {
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        parse_id(text).map(UploadId)
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

fn parse_id(text: &str) -> Option<[u8; 16]> {
    let is_hex = text.len() == 32
        && text
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    let number = u128::from_str_radix(text, 16).ok().filter(|_| is_hex)?;
    Some(number.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_names_follow_the_rules_of_s3() {
        for name in ["abc", "my-backup.2027", "1.2.3", &"a".repeat(63)] {
            assert!(BucketName::new(name).is_ok(), "{name}");
        }
        let long = "a".repeat(64);
        for name in [
            "ab", "Abc", "a_b", "a..b", "-ab", "a-.b", "a/b", "10.0.0.1", &long,
        ] {
            assert_eq!(BucketName::new(name), Err(NameError::Bucket), "{name}");
        }
    }

    #[test]
    fn keys_are_not_normalised() {
        for key in ["a//b", "a/", "..", "/", "a+b (1)", "Ünï"] {
            assert_eq!(ObjectName::parse(&format!("abc/{key}")).unwrap().key(), key);
        }
        assert_eq!(ObjectName::parse("abc"), Err(NameError::KeyLength(0)));
        assert_eq!(ObjectName::parse("abc/a\0"), Err(NameError::Nul));
    }
}
