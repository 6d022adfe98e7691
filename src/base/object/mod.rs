//! Files, or *objects*: their names, the records that describe them, and the calls that serve them.
//!
//! Objects are made of ordinary items under [own keys](crate::item::Key::own), so placement,
//! quorums, hints and repair apply to them unchanged. Each upload writes one *extent*: a random id,
//! and blocks that are never rewritten. An object becomes visible when its record is written.
//!
//! | Own key | Value |
//! |---|---|
//! | `a` name `/` origin | the claim of a joining board to a bucket's name (`proto/board`) |
//! | `b` bucket | [`Bucket`] |
//! | `m` bucket `/` key NUL upload | [`Upload`]: a multipart upload in progress |
//! | `o` bucket `/` key | [`Object`] |
//! | `p` upload, part number | [`UploadedPart`] |
//! | `rs` bucket | the state of the copy of a site's share |
//! | `rt` bucket | [`Partial`]: the object that is being copied from a site |
//! | `sc` bucket `/` key | a strong key: the claim of a conditional write |
//! | `sl` bucket `/` id | a strong key: the lock of a WebDAV client |
//! | `x` extent, block number | a block |
//!
//! Ids and numbers are lower-case hex of fixed width. Values are a layout byte, then postcard.
//! [`history`] adds the letters `h`, `t` and `v`.

mod call;
pub mod extended;
mod filter;
pub mod history;
pub mod key;
mod name;
mod record;

pub use call::{FileCall, FileReply, Hold, StoreUsage, Usage};
pub use filter::ExtentFilter;
pub use name::{BucketName, Extent, NameError, ObjectName, UploadId};
pub use record::{
    Bucket, Checksum, ChecksumAlgorithm, Content, Metadata, Object, Part, Partial, Stored, Upload,
    UploadedPart, is_stored_field, metadata_bytes,
};

use crate::item::{Key, Value};

/// Bytes of a block. Only the last block of an extent is shorter.
pub const BLOCK_BYTES: usize = crate::limit::VALUE_BYTES_MAX;
/// An object of up to this many bytes is stored in its record, and has no blocks.
pub const INLINE_BYTES_MAX: usize = 4 * 1_024;
/// Bytes of the names and values of an object's metadata.
pub const METADATA_BYTES_MAX: usize = 8 * 1_024;
/// Bytes of an object's key within its bucket, as in S3.
pub const KEY_BYTES_MAX: usize = 1_024;
/// Parts of a multipart upload, as in S3.
pub const PARTS_MAX: u16 = 10_000;
/// Bytes of each part but the last, as in S3.
pub const PART_BYTES_MIN: u64 = 5 * 1_024 * 1_024;

/// Returns the extents that an item refers to, or belongs to if it is a block. Returns `None` if
/// its record cannot be decoded, so that it might refer to any extent.
pub fn extents_of(key: &Key, value: &Value) -> Option<Vec<Extent>> {
    let has_letter = |letter: &&str| key::rest(key, letter).is_some();
    if [key::OBJECTS, history::LOG, history::TRASH]
        .iter()
        .any(has_letter)
    {
        Some(history::object_of(key, value)?.map_or_else(Vec::new, |it| it.content.extents()))
    } else if key::rest(key, key::PARTS).is_some() {
        Some(vec![UploadedPart::from_value(value)?.part.extent])
    } else if key::rest(key, key::PARTIALS).is_some() {
        Some(Partial::from_value(value)?.object.content.extents())
    } else {
        Some(Vec::from_iter(key::extent_of(key)))
    }
}
