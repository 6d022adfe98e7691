//! Timestamps do not order the saves of two boards that were apart. For example, one board resumes
//! from a guessed time after a power cut, and dates today's save before the other's of yesterday.
//!
//! The comparison therefore keeps a save that is about to be replaced by a write that may not have
//! known it. The copy has the same blocks, and a name like `letter.conflict-1f3a9c02.odt`.

use std::collections::BTreeMap;

use crate::board::context::{Context, Notice};
use roundel_base::id::Id;
use roundel_base::item::{Key, Record};
use roundel_base::object::history::Head;
use roundel_base::object::{KEY_BYTES_MAX, Object, ObjectName};
use roundel_base::remark::Remark;
use roundel_base::version::Version;

/// The longest file name of common file systems.
const FILE_NAME_BYTES_MAX: usize = 255;
/// A longer text after the last dot is no extension. This includes the dot.
const EXTENSION_BYTES_MAX: usize = 16;

/// The copies that a comparison has made, for the owner.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The name of the first copy in each bucket, and their number.
    buckets: BTreeMap<String, (String, u64)>,
    /// The last file that was counted, because a page is repeated if its store fails.
    last: Option<Key>,
}

impl Copies {
    /// Counts the copy of the file with this key. Files must be passed in ascending order.
    pub(super) fn count(&mut self, key: &Key, copy: &ObjectName) {
        if self.last.as_ref().is_none_or(|last| last < key) {
            self.last = Some(key.clone());
            let bucket = self.buckets.entry(copy.bucket().to_string());
            bucket.or_insert_with(|| (copy.key().to_owned(), 0)).1 += 1;
        }
    }

    /// Reports each bucket, and returns whether there was one. Equal reports appear once.
    pub(super) fn report(&self, cx: &mut Context) -> bool {
        for (bucket, (example, count)) in &self.buckets {
            cx.notify(Notice::Tell(Remark::FilesKeptTwice {
                bucket: bucket.clone(),
                example: example.clone(),
                count: *count,
            }));
        }
        !self.buckets.is_empty()
    }
}

pub(super) fn object_of(record: &Record) -> Option<Object> {
    Head::from_value(record.value.as_ref()?)?.into_object()
}

/// Returns whether a record has a file with this content.
pub(super) fn has_content(record: &Record, object: &Object) -> bool {
    object_of(record).is_some_and(|it| (it.md5, it.size()) == (object.md5, object.size()))
}

/// Returns the name for a copy of a file. It is in the same folder and has the same extension,
/// unless the folder's path leaves no room.
pub(super) fn copy_name(name: &ObjectName, version: Version) -> Option<ObjectName> {
    let key = name.key().trim_end_matches('/');
    let start = key.rfind('/').map_or(0, |it| it + 1);
    let is_extension = |dot: &usize| *dot > start && key.len() - dot <= EXTENSION_BYTES_MAX;
    let (stem, extension) = key.split_at(key.rfind('.').filter(is_extension).unwrap_or(key.len()));
    let tag = Id::of(format!("{name}{version}").as_bytes()).short();
    let end = format!(".conflict-{tag}{extension}");
    let room = KEY_BYTES_MAX.min(start + FILE_NAME_BYTES_MAX) - end.len();
    let stem = &stem[..stem.floor_char_boundary(room)];
    ObjectName::new(name.bucket().clone(), &format!("{stem}{end}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::version::Stamp;

    fn copy_of(key: &str) -> String {
        let (stamp, node) = (Stamp(1), Id::ZERO);
        let name = ObjectName::parse(&format!("album/{key}")).unwrap();
        let copy = copy_name(&name, Version { stamp, node });
        copy.unwrap().key().to_owned()
    }

    #[test]
    fn copy_keeps_the_folder_and_the_extension() {
        for (key, start, end) in [
            ("a/letter.odt", "a/letter", ".odt"),
            ("a.b/letter", "a.b/letter", ""),
            ("a/.profile", "a/.profile", ""),
            ("a.tar.gz", "a.tar", ".gz"),
            ("a/", "a", ""),
        ] {
            let copy = copy_of(key);
            let (before, rest) = copy.split_once(".conflict-").unwrap();
            assert_eq!((before, &rest[8..]), (start, end));
        }
    }

    #[test]
    fn long_names_are_shortened_and_stay_distinct() {
        for folder in [String::new(), "d/".repeat(380), "d/".repeat(385)] {
            let stem = format!("{folder}{}", "ä".repeat(124));
            let [one, other] = ["1.txt", "2.txt"].map(|it| copy_of(&format!("{stem}{it}")));
            assert!(one != other && one.starts_with(&folder) && one.ends_with(".txt"));
            assert!(one.len() - folder.len() <= FILE_NAME_BYTES_MAX);
        }
        assert!(copy_of(&format!("{}a", "d/".repeat(511))).len() <= KEY_BYTES_MAX);
    }
}
