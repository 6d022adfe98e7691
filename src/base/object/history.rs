//! File history: the records that log every write of a bucket. They need store format 4.
//!
//! | Own key | Value |
//! |---|---|
//! | `o` bucket `/` key | the [`Head`]: the current object, or a reference to the log |
//! | `v` bucket `/` key NUL id | an [`Entry`] of the log |
//! | `t` bucket `/` key NUL id | an entry in the trash: [`Trashed`] |
//! | `h` kind, bucket | each [`BucketRecord`] |
//!
//! `proto/object/history` has the procedures.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::item::{Item, Key, Value};
use crate::limit;
use crate::object::{BucketName, Object, ObjectName, Stored, extended, key};
use crate::version::{Stamp, Version};

/// The first letter of the keys of [`BucketRecord`]s.
pub const RECORDS: &str = "h";
/// The first letter of the keys of the trash.
pub const TRASH: &str = "t";
/// The first letter of the keys of the log.
pub const LOG: &str = "v";
/// The first byte of [`Head::Lookup`]. That of an object is 1.
const LOOKUP_LAYOUT: u8 = 2;

/// Returns the key of an entry in the log or in the trash.
pub fn entry_key(letter: &str, name: &ObjectName, id: VersionId) -> Key {
    key::own(&format!("{letter}{name}\0{id}"))
}

/// Returns the name and the id in the key of an entry, or `None` for any other key.
pub fn entry_name(key: &Key) -> Option<(ObjectName, VersionId)> {
    let (name, id) = key::rest(key, LOG)
        .or(key::rest(key, TRASH))?
        .split_once('\0')?;
    ObjectName::parse(name).ok().zip(VersionId::parse(id))
}

/// Returns whether only store format 4 has this key.
pub fn is_history_key(key: &Key) -> bool {
    key.is_own()
        && [RECORDS, TRASH, LOG]
            .iter()
            .any(|it| key.as_str().starts_with(it))
}

/// Returns the object in a head or an entry. The outer `None` means that it cannot be decoded.
pub fn object_of(key: &Key, value: &Value) -> Option<Option<Object>> {
    if key::rest(key, LOG).is_some() {
        Some(Entry::from_value(value)?.object)
    } else if key::rest(key, TRASH).is_some() {
        Some(Trashed::from_value(value)?.entry.object)
    } else {
        Some(Head::from_value(value)?.into_object())
    }
}

/// Returns whether a record is an entry that S3 clients cannot read as a version of its own.
pub fn is_unnumbered(key: &Key, value: &Value) -> bool {
    let is_null = || Entry::from_value(value).is_some_and(|it| !it.is_numbered);
    key::rest(key, TRASH).is_some() || (key::rest(key, LOG).is_some() && is_null())
}

/// The id of a write: its timestamp and 8 bytes of its board. A later write has a greater id. The
/// text form is 32 hex digits, inverted so that the newest sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VersionId {
    /// The timestamp of the write.
    pub stamp: Stamp,
    board: u64,
}

impl VersionId {
    /// Returns the id of the write with this version.
    pub fn of(version: Version) -> Self {
        let board = version.node.as_bytes().first_chunk().copied();
        VersionId {
            stamp: version.stamp,
            board: u64::from_be_bytes(board.unwrap_or_default()),
        }
    }

    /// Returns the lowest id with this timestamp.
    pub fn first_at(stamp: Stamp) -> Self {
        VersionId { stamp, board: 0 }
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        let number = !u128::from_be_bytes(crate::object::Extent::parse(text)?.0);
        Some(VersionId {
            stamp: Stamp((number >> 64) as u64),
            board: number as u64,
        })
    }

    /// Returns the time of the write, in milliseconds since 1970.
    pub fn time_ms(self) -> u64 {
        self.stamp.wall_ms()
    }

    /// Returns two ascending versions that replace this write, and no later one.
    pub fn versions_above(self) -> [Version; 2] {
        [0xfe, 0xff].map(|last| {
            let mut node = [0xff; 32];
            node[..8].copy_from_slice(&self.board.to_be_bytes());
            node[31] = last;
            Version {
                stamp: self.stamp,
                node: Id::from_bytes(node),
            }
        })
    }

    /// Returns whether the id came from a clock that was ahead, so that its record, which now has
    /// this version, was restamped.
    pub fn is_misdated(self, record: Version) -> bool {
        let drift_ms = limit::CLOCK_DRIFT_MAX.as_millis() as u64;
        self.time_ms() > record.stamp.wall_ms() + drift_ms
    }
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", !self.stamp.0, !self.board)
    }
}

/// A reading of a bucket's [`Counter`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningTime {
    /// A random number of the counter. Readings of two counters cannot be compared.
    pub epoch: u32,
    /// The seconds that it has counted.
    pub seconds: u64,
}

/// The record under an object's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Head {
    /// The current object. The tag follows it, where readers of format 3 ignore it.
    Object(Object, Option<LogTag>),
    /// The first entry of the log is current. Holds the time of this record.
    Lookup(RunningTime),
}

/// States that the object of a head has an entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTag {
    /// The entry's id.
    pub id: VersionId,
    /// See [`Entry::is_numbered`].
    pub is_numbered: bool,
}

impl Head {
    /// Encodes the record.
    pub fn to_value(&self) -> Value {
        let bytes = match self {
            Head::Object(object, None) => return object.to_value(),
            Head::Object(object, Some(tag)) => {
                postcard::serialize_with_flavor(tag, object.to_value().bytes().to_vec())
            }
            Head::Lookup(at) => postcard::serialize_with_flavor(at, vec![LOOKUP_LAYOUT]),
        };
        Value::Binary(bytes.expect("a record can be serialized").into())
    }

    /// Decodes a record. Returns `None` if it is damaged, or a later release wrote it.
    pub fn from_value(value: &Value) -> Option<Self> {
        match value.bytes().split_first()? {
            (&LOOKUP_LAYOUT, rest) => postcard::from_bytes(rest).ok().map(Head::Lookup),
            (&super::record::LAYOUT, rest) => {
                let (object, tag) = postcard::take_from_bytes(rest).ok()?;
                Some(Head::Object(object, postcard::from_bytes(tag).ok()))
            }
            _ => None,
        }
    }

    /// Returns whether an encoded head is a lookup.
    pub fn is_lookup(value: &Value) -> bool {
        value.bytes().first() == Some(&LOOKUP_LAYOUT)
    }

    /// Returns the object, unless it is in the log only.
    pub fn into_object(self) -> Option<Object> {
        match self {
            Head::Object(object, _) => Some(object),
            Head::Lookup(_) => None,
        }
    }
}

/// One write of a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The object, or `None` for a delete marker.
    pub object: Option<Object>,
    /// The time of the write; the default for a file that is older than the log.
    pub at: RunningTime,
    /// S3 versioning was enabled, so the entry stays until it is deleted by its id. The S3 version
    /// of any other entry is `null`.
    pub is_numbered: bool,
    /// An undo wrote it.
    pub is_undo: bool,
}

/// An entry that has left the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trashed {
    /// The entry.
    pub entry: Entry,
    /// The time of its retirement, from which it ages.
    pub at: RunningTime,
    /// The cause of its retirement.
    pub reason: Reason,
}

/// The reason why an entry is in the trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// A later write replaced it.
    Replaced,
    /// A client deleted it by its id at this time.
    Deleted(Stamp),
    /// See [`VersionId::is_misdated`].
    Misdated,
}

impl Stored for Entry {}
impl Stored for Trashed {}

/// A record of which a bucket has at most one. Each has its own writers, so none undoes another's
/// change.
pub trait BucketRecord: Stored {
    /// The second letter of its key.
    const KIND: char;

    /// Returns its key. Only [`Settings`] exist without a bucket: those of new buckets.
    fn key(bucket: Option<&BucketName>) -> Key {
        let name = bucket.map_or("", BucketName::as_str);
        key::own(&format!("{RECORDS}{}{name}", Self::KIND))
    }
}

macro_rules! bucket_records {
    ($($name:ident = $kind:literal),*) => {$(
        impl Stored for $name {}
        impl BucketRecord for $name {
            const KIND: char = $kind;
        }
    )*};
}

bucket_records! {
    Counter = 'c', Dismissal = 'd', Horizon = 'h', Versioning = 'v', WriteMark = 'w'
}

/// The running time by which the trash ages. A bucket logs its writes once it has this record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    /// The current reading.
    pub now: RunningTime,
    /// The time at which the log began, in milliseconds since 1970.
    pub began_ms: u64,
}

/// The settings of a bucket's trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Seconds of running time for which the trash keeps an entry. With 0 it is skipped.
    pub keep_s: u64,
    /// Whether a large change causes a [`Warning`].
    pub warns: bool,
    /// The bucket is the copy of a site's share, and its history replaces the old objects.
    pub is_copy: bool,
    /// The ring has given the bucket these settings, and the owner has not chosen them.
    #[serde(skip)]
    pub is_default: bool,
}

impl Settings {
    /// The settings of a bucket whose owner has chosen none.
    pub const DEFAULT: Settings = Settings {
        keep_s: 30 * 86_400,
        warns: true,
        is_copy: false,
        is_default: true,
    };
}

impl Stored for Settings {
    fn to_value(&self) -> Value {
        extended::encode(*self, self.is_default)
    }

    fn from_value(value: &Value) -> Option<Self> {
        extended::decode(value).map(|(first, is_default)| Settings {
            is_default,
            ..first
        })
    }
}

impl BucketRecord for Settings {
    const KIND: char = 's';
}

/// The state of S3 versioning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Versioning {
    /// Versioning was never enabled, so S3 clients see only current objects.
    #[default]
    Off,
    /// New entries are numbered.
    Enabled,
    /// New entries are not numbered.
    Suspended,
}

/// States before this time, in milliseconds since 1970, may lack expired or purged entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon(pub u64);

/// The owner has accepted all changes before this time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dismissal(pub u64);

/// A random number that changes some time after each write, so that a pass follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteMark(pub [u8; 16]);

/// The result of the last pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// The number of objects that are not current.
    pub versions: u64,
    /// Their bytes, apart from content that they share with a newer object.
    pub bytes: u64,
    /// The trash has entries.
    pub has_trash: bool,
    /// Some work waits until running time has passed, or until all boards are online.
    pub has_waiting: bool,
    /// The last warning, which may have been dismissed since.
    pub warning: Option<Warning>,
    /// The bytes of the current files, or `None` if the pass has not counted them.
    #[serde(skip)]
    pub file_bytes: Option<u64>,
}

impl Stored for Totals {
    fn to_value(&self) -> Value {
        extended::encode(*self, self.file_bytes)
    }

    fn from_value(value: &Value) -> Option<Self> {
        extended::decode(value).map(|(first, file_bytes)| Totals {
            file_bytes,
            ..first
        })
    }
}

impl BucketRecord for Totals {
    const KIND: char = 't';
}

/// Much of a bucket was replaced or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The last time before the change, in milliseconds since 1970.
    pub time_ms: u64,
    /// The number of files that have changed since.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// A call on behalf of file history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryCall {
    /// Raises the ring to store format 4. Fails if a member is offline, even if the ring is raised.
    Raise,
    /// Writes exactly this version, with the quorum and hints of a put. A replica that has a newer
    /// one counts as written.
    WriteAt(Item),
    /// Reads from the one board of two that continues alone. Answered like a get.
    ReadAlone(Key),
    /// Like `FileCall::Usage`, with a result that may be a second old.
    RecentUsage,
    /// Answered by `FileReply::Role`, for the counter with this key.
    Role(Key),
}

/// A board's part in the upkeep of a bucket's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    /// The store has format 4.
    pub has_history: bool,
    /// The board is the first online replica of the counter.
    pub is_first: bool,
    /// A freeing cycle could run: all members are online and have all their records.
    pub is_whole: bool,
    /// The freeing delay. No message between boards is that old.
    pub delay: Duration,
}

impl Role {
    /// Returns the most that one step adds to a counter: an hour, unless the delay is configured.
    pub fn period(&self) -> Duration {
        self.delay * 6
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::object::{Content, extents_of};

    fn version(stamp: u64, node: [u8; 32]) -> Version {
        Version {
            stamp: Stamp(stamp),
            node: Id::from_bytes(node),
        }
    }

    proptest! {
        #[test]
        fn newer_id_sorts_first(one: (u64, [u8; 32]), other: (u64, [u8; 32]), is_tie: bool) {
            let one = version(one.0, one.1);
            let other = version(if is_tie { one.stamp.0 } else { other.0 }, other.1);
            let (older, newer) = (one.min(other), one.max(other));
            let [a, b] = [older, newer].map(VersionId::of);
            prop_assert!(a < b && a.to_string() > b.to_string());
            prop_assert_eq!(VersionId::parse(&a.to_string()), Some(a));
            let [lookup, tombstone] = a.versions_above();
            prop_assert!(older < lookup && lookup < tombstone && tombstone < newer);
        }
    }

    #[test]
    fn settings_and_totals_of_the_last_release_are_a_prefix_and_count_as_chosen() {
        let chosen = Settings {
            is_default: false,
            ..Settings::DEFAULT
        };
        let stored = Value::Binary(b"\x01\x80\x9a\x9e\x01\x01\x00"[..].into());
        assert_eq!(Settings::from_value(&stored), Some(chosen));
        let value = Settings::DEFAULT.to_value();
        assert!(value.bytes().starts_with(stored.bytes()));
        assert_eq!(Settings::from_value(&value), Some(Settings::DEFAULT));

        let stored = Value::Binary(b"\x01\0\0\0\0\0"[..].into());
        assert_eq!(Totals::from_value(&stored), Some(Totals::default()));
        let totals = Totals {
            file_bytes: Some(7),
            ..Totals::default()
        };
        assert!(totals.to_value().bytes().starts_with(stored.bytes()));
        assert_eq!(Totals::from_value(&totals.to_value()), Some(totals));
    }

    #[test]
    fn logged_head_is_an_object_and_lookup_has_no_extents() {
        let object = Object {
            time_ms: 1,
            md5: [2; 16],
            upload: None,
            metadata: Vec::new(),
            checksum: None,
            content: Content::Inline("a".into()),
        };
        let (id, is_numbered) = (VersionId::first_at(Stamp(3)), true);
        let logged = Head::Object(object.clone(), Some(LogTag { id, is_numbered }));
        let lookup = Head::Lookup(RunningTime::default());
        for head in [&logged, &lookup, &Head::Object(object.clone(), None)] {
            assert_eq!(Head::from_value(&head.to_value()).as_ref(), Some(head));
        }
        assert!(logged.to_value().bytes().ends_with(b"a\x03\x00\x01"));
        assert_eq!(Object::from_value(&logged.to_value()), Some(object));
        let key = key::object(&ObjectName::parse("abc/d").unwrap());
        assert_eq!(extents_of(&key, &lookup.to_value()), Some(Vec::new()));
    }
}
