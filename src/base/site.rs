//! Sites: other rings that this one is paired with. Their names, what they share, the state of a
//! copy, and the limits.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::object::{BucketName, Metadata};
use crate::strong::PREFIX as STRONG_PREFIX;

/// Sites of a ring, including those whose invitation is not used yet.
pub const SITES_MAX: usize = 16;
/// Board ids that are kept for a site.
pub const BOARDS_MAX: usize = 32;
/// Addresses of a site.
pub const ADDRESSES_MAX: usize = 4;
/// Shares that are offered to one site, and ZRE groups that are carried to it.
pub const SHARES_MAX: usize = 16;
/// Copies and restores of a ring.
pub const COPIES_MAX: usize = 16;
/// Keys of a shared prefix.
pub const KEYS_MAX: u64 = 65_536;
/// Objects of a shared bucket.
pub const OBJECTS_MAX: u64 = 4 * 1_024 * 1_024;
/// Bytes of a shared prefix, of a ZRE group's name and of an address.
pub const TEXT_BYTES_MAX: usize = 255;
/// The rate of copies in KiB/s unless the owner sets one: 22 GB a day.
pub const RATE_KIB_DEFAULT: u32 = 256;
/// The lowest rate in KiB/s. A block must arrive well before unused blocks are freed.
pub const RATE_KIB_MIN: u32 = 8;
/// The highest rate in KiB/s.
pub const RATE_KIB_MAX: u32 = 1_000_000;
/// Timeout of a call at another site.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(10);
/// The distance of the default site port from the board's port.
pub const PORT_OFFSET: u16 = 80;

/// The header field of a file that was moved or copied out of a bucket which is left out of an
/// off-site copy. Its value is that bucket's name.
pub const LEFT_OUT_FIELD: &str = "x-amz-meta-left-out-with";

/// The text before a shared prefix of keys.
const KEYS_MARK: &str = "keys:";
// The prefixes of keys under which definitions store the two parts that only a whole ring has.
const SETTINGS: &str = "\u{1}settings";
const STRONG_KEYS: &str = "\u{1}strong keys";

/// The reason why a text is not the name of a site or a share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The site's name has a wrong length or character.
    #[error(
        "a site's name has 1 to 16 lower-case letters, digits or inner hyphens; choose another name"
    )]
    Site,
    /// The share is neither a bucket nor a prefix.
    #[error(
        "a share is a bucket's name, or keys:PREFIX with a prefix of up to 255 bytes; list the \
         buckets with `roundel ls`"
    )]
    Share,
    /// The prefix selects strong keys.
    #[error("strong keys cannot be shared; save them with `roundel backup` into a shared bucket")]
    StrongKeys,
}

/// The name under which this ring knows a site.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct SiteName(String);

impl SiteName {
    /// Checks a name.
    ///
    /// # Errors
    /// [`NameError::Site`].
    pub fn new(text: &str) -> Result<Self, NameError> {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_valid = (1..=16).contains(&text.len())
            && text.bytes().all(is_allowed)
            && text.trim_matches('-') == text;
        is_valid
            .then(|| SiteName(text.to_owned()))
            .ok_or(NameError::Site)
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for SiteName {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        SiteName::new(&text)
    }
}

impl fmt::Display for SiteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Data that a site may copy. Its text form is `BUCKET` or `keys:PREFIX`.
///
/// JSON has that form. The last two exist only as parts of a whole ring.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Share {
    /// The files of a bucket.
    Bucket(#[serde(with = "bucket_text")] BucketName),
    /// The ordinary keys with this prefix, which may be empty.
    Keys(String),
    /// The strong keys, without locks.
    StrongKeys,
    /// The settings and scripts. Offering them offers the whole ring.
    Settings,
}

impl Share {
    /// Parses the text form.
    ///
    /// # Errors
    /// [`NameError::Share`] or [`NameError::StrongKeys`].
    pub fn parse(text: &str) -> Result<Self, NameError> {
        match text.strip_prefix(KEYS_MARK) {
            Some(SETTINGS) => Ok(Share::Settings),
            Some(STRONG_KEYS) => Ok(Share::StrongKeys),
            Some(prefix) if prefix.starts_with(STRONG_PREFIX) => Err(NameError::StrongKeys),
            Some(prefix) if prefix.len() <= TEXT_BYTES_MAX => Ok(Share::Keys(prefix.to_owned())),
            _ => BucketName::new(text)
                .map(Share::Bucket)
                .map_err(|_| NameError::Share),
        }
    }

    /// Returns whether it exists only as a part of a whole ring.
    pub fn is_reserved(&self) -> bool {
        matches!(self, Share::StrongKeys | Share::Settings)
    }

    /// Returns the bucket, if it is one.
    pub fn bucket(&self) -> Option<&BucketName> {
        match self {
            Share::Bucket(bucket) => Some(bucket),
            _ => None,
        }
    }
}

impl Serialize for Share {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.collect_str(self),
            false => Share::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Share {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match deserializer.is_human_readable() {
            true => String::deserialize(deserializer)?,
            false => Share::deserialize(deserializer)?.to_string(),
        };
        Share::parse(&text).map_err(de::Error::custom)
    }
}

mod bucket_text {
    use super::{BucketName, Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(name: &BucketName, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(name.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BucketName, D::Error> {
        BucketName::new(&String::deserialize(from)?).map_err(de::Error::custom)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Share::Bucket(bucket) => bucket.fmt(f),
            Share::Keys(prefix) => write!(f, "{KEYS_MARK}{prefix}"),
            Share::StrongKeys => write!(f, "{KEYS_MARK}{}", STRONG_KEYS),
            Share::Settings => write!(f, "{KEYS_MARK}{}", SETTINGS),
        }
    }
}

/// The progress of a copy, as the board that makes it reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStatus {
    /// A pass is running.
    pub running: bool,
    /// Objects in the copy.
    pub objects: u64,
    /// Bytes of those objects, and of the one that is arriving.
    pub bytes: u64,
    /// Bytes of the removed and replaced objects that are still kept.
    pub old_bytes: u64,
    /// Objects of the source that the copy lacks.
    pub lacking: u64,
    /// Bytes of those objects that have not arrived.
    pub lacking_bytes: u64,
    /// The beginning of the last pass that left nothing lacking, in milliseconds since 1970.
    pub whole_at: Option<u64>,
    /// The reason why the last pass did not finish.
    pub problem: Option<CopyProblem>,
}

/// The reason why a copy is not complete. `migrate` encodes the last three variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum CopyProblem {
    /// This many objects wait for the owner to accept their removal or replacement.
    Held(u64),
    /// The next object would exceed the copy's size limit.
    LimitReached,
    /// The next object would fill the ring's disks beyond nine tenths.
    DiskFull,
    /// The site is no longer the ring that the copy was made of.
    OtherRing,
    /// The site does not offer the share.
    NotShared,
    /// The share has more objects than a copy may have.
    TooMany,
    /// The object with this key could not be copied.
    Object(String),
    /// The site's list of objects is invalid.
    InvalidList,
    /// The other site could not answer, for this reason.
    Remote(String),
    /// The ring that makes the copy could not read or write it, for this reason.
    Local(String),
    /// The copy has room, but not for the file with this key.
    #[serde(skip)]
    TooLarge(String),
    /// Much of the copy has changed since this time, in milliseconds since 1970.
    #[serde(skip)]
    Changed(u64),
    /// The copy differs from a source that may be out of date, and does not follow it.
    #[serde(skip)]
    SourceOutdated,
}

/// The reason why a router forwards no port, although it would accept the request.
pub const CARRIER_NAT: &str = "your provider shares one IPv4 address among its customers";
/// The same for a router whose outside address is private. Some report none instead.
pub const NO_PUBLIC_ADDRESS: &str = "it has no address on the internet";

impl CopyProblem {
    /// Returns the problem of a copy that has room, but not for the file with this key.
    pub fn too_large(key: &str) -> Self {
        CopyProblem::TooLarge(format!("{key:.200}"))
    }

    /// Returns whether the problem may pass by itself soon.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            CopyProblem::Remote(_) | CopyProblem::Local(_) | CopyProblem::Changed(_)
        )
    }
}

/// Sets the [`LEFT_OUT_FIELD`] of a file that comes from this bucket.
pub fn mark_left_out(metadata: &mut Metadata, bucket: &str) {
    metadata.retain(|(name, _)| name != LEFT_OUT_FIELD);
    metadata.push((LEFT_OUT_FIELD.to_owned(), bucket.to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_names_fit_into_a_bucket_name() {
        for name in ["a", "aunt", "no-2", "0123456789abcdef"] {
            let site = SiteName::new(name).unwrap();
            assert!(BucketName::new(&format!("{site}.photos")).is_ok());
        }
        for name in ["", "Aunt", "-a", "a-", "a.b", "a/b", "0123456789abcdefg"] {
            assert_eq!(SiteName::new(name), Err(NameError::Site), "{name}");
        }
    }

    #[test]
    fn shares_round_trip_and_exclude_strong_keys() {
        for text in ["photos", "keys:", "keys:lamp/ä", "keys:keys:"] {
            assert_eq!(Share::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Share::parse("keys:strong/a"), Err(NameError::StrongKeys));
        assert_eq!(Share::parse("photos/2026"), Err(NameError::Share));
    }
}
