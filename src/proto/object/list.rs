//! Lists objects and multipart uploads with S3's prefixes and delimiters.
//!
//! A listing that could miss a file fails, unless the client asks for the answer of the only board
//! left. S3 cannot mark it as `degraded`, and a sync program would delete its local copies.

use super::{ObjectError, Objects, Ring, decode, unexpected_reply};
use roundel_base::call::{Call, PageRequest, Reply};
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::object::{
    BucketName, Checksum, Object, ObjectName, Upload, UploadId, key, metadata_bytes,
};
use roundel_base::version::Version;

/// Items of the first scan after a folder was skipped. The next folder is probably large too.
pub(super) const PAGE_ITEMS_MIN: usize = 32;

/// A request for a page of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListRequest {
    /// Keys start with this; may be empty.
    pub prefix: String,
    /// Keys that contain this after the prefix are combined into a folder. Empty for none.
    pub delimiter: String,
    /// Keys and folders come after this one. For uploads it is a key, NUL and an upload's id; a key
    /// followed by U+0001 skips all uploads of that key.
    pub after: Option<String>,
    /// The largest number of entries and folders together; more than 1,000 counts as 1,000.
    pub limit: usize,
}

impl ListRequest {
    /// Requests the first `limit` keys of a bucket.
    pub fn first(limit: usize) -> Self {
        ListRequest {
            limit,
            ..ListRequest::default()
        }
    }
}

/// A page of a bucket, in the order of the keys' bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing<T> {
    /// The objects or uploads.
    pub entries: Vec<T>,
    /// The common prefixes, each ending in the delimiter. There is an entry below each.
    pub folders: Vec<String>,
    /// If more follows: the last key or folder, to pass as `after`.
    pub next: Option<String>,
}

/// An object in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key within the bucket.
    pub key: String,
    /// The length in bytes.
    pub size: u64,
    /// The entity tag, without quotes.
    pub etag: String,
    /// The time of the last modification, in milliseconds since 1970.
    pub time_ms: u64,
    /// The checksum that the client asked for.
    pub checksum: Option<Checksum>,
    /// Bytes of the names and values of the metadata.
    pub metadata_bytes: usize,
}

impl Entry {
    pub(super) fn new(key: &str, object: Object) -> Self {
        Entry {
            key: key.to_owned(),
            size: object.size(),
            etag: object.etag(),
            time_ms: object.time_ms,
            metadata_bytes: metadata_bytes(&object.metadata),
            checksum: object.checksum,
        }
    }
}

/// A position in the records with one first letter. Names are keys without that letter.
pub(super) struct Cursor {
    letter: &'static str,
    prefix: String,
    /// `None` at the end.
    after: Option<Key>,
    accepts_degraded: bool,
}

impl Cursor {
    pub(super) fn new(letter: &'static str, prefix: &str) -> Self {
        let prefix = format!("{letter}{prefix}");
        Cursor {
            letter,
            after: (prefix.len() <= limit::OWN_KEY_BYTES_MAX).then(|| key::before(letter)),
            prefix,
            accepts_degraded: false,
        }
    }

    /// Chooses whether pages are returned that may miss an acknowledged record.
    pub(super) fn accepting_degraded(self, accepts_degraded: bool) -> Self {
        Cursor {
            accepts_degraded,
            ..self
        }
    }

    /// Skips all names before `name`.
    pub(super) fn start_at(&mut self, name: &str) {
        self.skip_to(&before(name));
    }

    /// Skips all names up to and including `name`.
    pub(super) fn skip_to(&mut self, name: &str) {
        let mut text = self.letter.to_owned();
        // No key is this long, so the rest does not affect the order.
        for character in name.chars() {
            if text.len() + character.len_utf8() > limit::OWN_KEY_BYTES_MAX {
                break;
            }
            text.push(character);
        }
        if let (Some(after), Ok(key)) = (&mut self.after, Key::own(&text)) {
            *after = key.max(after.clone());
        }
    }

    /// Skips all names that start with `prefix`.
    pub(super) fn skip_all(&mut self, prefix: &str) {
        self.skip_to(&after_all(prefix));
    }

    /// Returns the next names and values, or `None` at the end. A page may be empty.
    pub(super) async fn next_page<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        limit: usize,
    ) -> Result<Option<Vec<(String, Value)>>, ObjectError> {
        let page = self.next_records(objects, limit).await?;
        Ok(page.map(|page| {
            page.into_iter()
                .map(|(name, value, _)| (name, value))
                .collect()
        }))
    }

    /// Like [`Cursor::next_page`], with the versions.
    pub(super) async fn next_records<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        limit: usize,
    ) -> Result<Option<Vec<(String, Value, Version)>>, ObjectError> {
        let Some(after) = self.after.take() else {
            return Ok(None);
        };
        let request = PageRequest {
            prefix: self.prefix.clone(),
            after: Some(after),
            limit: limit.min(limit::PAGE_ITEMS_MAX),
            ..PageRequest::default()
        };
        let items = match objects.ring.call(Call::ScanItems(request)).await? {
            Reply::Page { degraded: true, .. } if !self.accepts_degraded => {
                return Err(ObjectError::ListIncomplete);
            }
            Reply::Page { items, next, .. } => {
                self.after = next;
                items
            }
            _ => return Err(unexpected_reply()),
        };
        let named = items.into_iter().filter_map(|item| {
            Some((
                key::rest(&item.key, self.letter)?.to_owned(),
                item.record.value?,
                item.record.version,
            ))
        });
        Ok(Some(named.collect()))
    }
}

impl<R: Ring> Objects<R> {
    /// Lists objects. A bucket that does not exist is empty; see [`Objects::bucket`].
    ///
    /// # Errors
    /// [`ObjectError::ListIncomplete`] if an acknowledged object could be missing.
    pub async fn list(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
    ) -> Result<Listing<Entry>, ObjectError> {
        self.list_with(bucket, request, Entry::new).await
    }

    /// Like [`Objects::list`], with the entry that a function makes of each key and record.
    pub async fn list_with<T>(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
        entry: impl Fn(&str, Object) -> T,
    ) -> Result<Listing<T>, ObjectError> {
        let entry = |key: &str, value: &Value| Ok(entry(key, decode(value)?));
        self.list_records(key::OBJECTS, bucket, request, entry)
            .await
    }

    /// Lists multipart uploads by key, and those of one key by age. Their metadata is left out.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn list_uploads(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
    ) -> Result<Listing<(ObjectName, UploadId, Upload)>, ObjectError> {
        let entry = |text: &str, value: &Value| {
            let (key, id) = text.split_once('\0').unwrap_or_default();
            let name = ObjectName::new(bucket.clone(), key).ok();
            let (name, id) = name
                .zip(UploadId::parse(id))
                .ok_or(ObjectError::Unreadable)?;
            let upload = Upload {
                metadata: Vec::new(),
                ..decode(value)?
            };
            Ok((name, id, upload))
        };
        self.list_records(key::UPLOADS, bucket, request, entry)
            .await
    }

    async fn list_records<T>(
        &self,
        letter: &'static str,
        bucket: &BucketName,
        request: &ListRequest,
        entry: impl Fn(&str, &Value) -> Result<T, ObjectError>,
    ) -> Result<Listing<T>, ObjectError> {
        let limit = request.limit.min(limit::PAGE_ITEMS_MAX);
        let mut cursor = Cursor::new(letter, &format!("{bucket}/{}", request.prefix));
        let mut last = request.after.clone();
        if let Some(after) = &last {
            cursor.skip_to(&format!("{bucket}/{after}"));
        }
        let (mut entries, mut folders) = (Vec::new(), Vec::new());
        // One more than the limit shows whether more follows.
        let mut page_items = (limit + 1).max(PAGE_ITEMS_MIN);
        while limit > 0
            && let Some(mut page) = cursor.next_page(self, page_items).await?
        {
            if letter == key::OBJECTS {
                page = self.resolve_lookups(page).await?;
            }
            let mut last_folder = None;
            for (name, value) in &page {
                let key = name.split_once('/').map_or("", |(_, key)| key);
                last_folder = folder_of(key, request);
                let shown = last_folder.unwrap_or(key);
                if last.as_deref().is_some_and(|last| shown <= last) {
                    continue;
                }
                if entries.len() + folders.len() == limit {
                    let next = last;
                    return Ok(Listing {
                        entries,
                        folders,
                        next,
                    });
                }
                match last_folder {
                    Some(folder) => folders.push(folder.to_owned()),
                    None => entries.push(entry(key, value)?),
                }
                last = Some(shown.to_owned());
            }
            page_items = match last_folder {
                Some(folder) => {
                    cursor.skip_all(&format!("{bucket}/{folder}"));
                    PAGE_ITEMS_MIN
                }
                None => (page_items * 4).min(limit::PAGE_ITEMS_MAX),
            };
        }
        let next = None;
        Ok(Listing {
            entries,
            folders,
            next,
        })
    }
}

/// Returns a text that follows all names with this prefix, and precedes all later ones.
pub fn after_all(prefix: &str) -> String {
    let padding = std::iter::repeat_n(char::MAX, limit::OWN_KEY_BYTES_MAX / 4);
    prefix.chars().chain(padding).collect()
}

/// Returns a text that directly precedes this name, which has no NUL.
pub fn before(name: &str) -> String {
    let mut start = name.to_owned();
    let last = start.pop().map_or(0, u32::from);
    start.extend((0..last).rev().find_map(char::from_u32));
    after_all(&start)
}

/// Returns the folder into which a key is combined. The id after an upload's key does not count.
pub(super) fn folder_of<'k>(key: &'k str, request: &ListRequest) -> Option<&'k str> {
    let ListRequest {
        prefix, delimiter, ..
    } = request;
    let rest = key.split('\0').next()?.strip_prefix(prefix.as_str())?;
    let at = rest
        .find(delimiter.as_str())
        .filter(|_| !delimiter.is_empty())?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}
