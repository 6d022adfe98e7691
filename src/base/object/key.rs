//! The own keys under which the records and blocks of objects are stored.
//!
//! They start with the byte 0xFF, which UTF-8 never contains. A reserved prefix such as `files/`
//! would change the meaning of keys that clients already have.

use super::name::{BucketName, Extent, ObjectName, UploadId};
use crate::item::Key;

/// The first letter of the keys of buckets.
pub const BUCKETS: &str = "b";
/// The first letter of the keys of multipart uploads.
pub const UPLOADS: &str = "m";
/// The first letter of the keys of objects.
pub const OBJECTS: &str = "o";
/// The first letter of the keys of uploaded parts.
pub const PARTS: &str = "p";
/// The first letters of the keys of objects that are being copied from a site.
pub const PARTIALS: &str = "rt";
/// The first letter of the keys of blocks. They sort after all other keys.
pub const BLOCKS: &str = "x";

pub(crate) fn own(text: &str) -> Key {
    Key::own(text).expect("a bucket, a key and an id fit an own key")
}

/// Returns the key that sorts directly before all keys with this first letter.
///
/// # Panics
/// If `letter` is empty.
pub fn before(letter: &str) -> Key {
    own(letter)
}

/// Returns the key of a bucket.
pub fn bucket(name: &BucketName) -> Key {
    own(&format!("{BUCKETS}{name}"))
}

/// Returns the key of an object.
pub fn object(name: &ObjectName) -> Key {
    own(&format!("{OBJECTS}{name}"))
}

/// Returns the key of a multipart upload.
pub fn upload(name: &ObjectName, id: UploadId) -> Key {
    own(&format!("{UPLOADS}{name}\0{id}"))
}

/// Returns the key of an uploaded part.
pub fn part(id: UploadId, number: u16) -> Key {
    own(&format!("{PARTS}{id}{number:04x}"))
}

/// Returns the key of the object that is being copied from a site into this bucket.
pub fn partial(bucket: &BucketName) -> Key {
    own(&format!("{PARTIALS}{bucket}"))
}

/// Returns the key of the state of the copy in this bucket.
pub fn copy_state(bucket: &BucketName) -> Key {
    own(&format!("rs{bucket}"))
}

/// Returns the strong key that serialises the conditional writes of an object.
pub fn claim(name: &ObjectName) -> Key {
    own(&format!("sc{name}"))
}

/// Returns the key of a block.
pub fn block(extent: Extent, number: u32) -> Key {
    own(&format!("{BLOCKS}{extent}{number:08x}"))
}

/// Returns the text of an own key after its first letter, if that is `letter`.
pub fn rest<'k>(key: &'k Key, letter: &str) -> Option<&'k str> {
    key.as_str().strip_prefix(letter).filter(|_| key.is_own())
}

/// Returns the extent of a block, or `None` for any other key.
pub fn extent_of(key: &Key) -> Option<Extent> {
    let rest = rest(key, BLOCKS).filter(|rest| rest.len() == 40)?;
    let (extent, number) = rest.split_at_checked(32)?;
    Extent::parse(extent).filter(|_| number.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Returns whether the key is that of a block.
pub fn is_block(key: &Key) -> bool {
    extent_of(key).is_some()
}

/// Returns the name of an object, or `None` for any other key.
pub fn object_name(key: &Key) -> Option<ObjectName> {
    ObjectName::parse(rest(key, OBJECTS)?).ok()
}

/// Returns the key under which a conflict is reported, if it is reported at all. Everybody may read
/// events, so a conflict between two files names only their bucket.
pub fn shown_in_conflict(key: &Key) -> Option<Key> {
    match key.is_own() {
        true => Some(bucket(object_name(key)?.bucket())),
        false => Some(key.clone()),
    }
}
