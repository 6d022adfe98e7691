//! A bucket as a tree of folders, for WebDAV. A folder exists if its *marker*, the empty object
//! `NAME/`, or any key below it does.
//!
//! | Module | Procedures |
//! |---|---|
//! | `change` | copies, moves and removes files and folders; changes a file's metadata |
//! | `lock` | the locks of clients |

mod change;
mod lock;

pub use change::{Changes, FILES_MAX, Relocation};
pub use lock::{LOCKS_MAX, Lock, Refused};

use super::{Committed, Condition, ListRequest, ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::object::history::Head;
use roundel_base::object::{BucketName, Content, Object, ObjectName, key};

/// The MD5 of no bytes.
const EMPTY_MD5: [u8; 16] = 0xd41d_8cd9_8f00_b204_e980_0998_ecf8_427e_u128.to_be_bytes();

/// The thing that has a name in the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// A file.
    File(Object),
    /// A folder, with its marker if it has one.
    Folder(Option<Object>),
}

impl Resource {
    /// Returns the record that has its date and its properties.
    pub fn object(&self) -> Option<&Object> {
        match self {
            Resource::File(object) => Some(object),
            Resource::Folder(marker) => marker.as_ref(),
        }
    }

    /// Returns whether it is a folder.
    pub fn is_folder(&self) -> bool {
        matches!(self, Resource::Folder(_))
    }
}

/// A page of a folder.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// Each key, without a final slash.
    pub entries: Vec<(String, Resource)>,
    /// If more follows: the position to pass as `after`.
    pub next: Option<String>,
}

/// Returns the name of a folder's marker, unless that would be too long.
pub fn marker_of(name: &ObjectName) -> Option<ObjectName> {
    ObjectName::new(name.bucket().clone(), &format!("{}/", name.key())).ok()
}

/// Returns the key of the folder that a key is in. It is empty for the bucket.
pub fn parent_of(key: &str) -> &str {
    key.rsplit_once('/').map_or("", |it| it.0)
}

/// Returns whether a key lies below the folder with this key.
pub fn is_below(key: &str, folder: &str) -> bool {
    let rest = key.strip_prefix(folder);
    rest.is_some_and(|rest| rest.starts_with('/') || (folder.is_empty() && !rest.is_empty()))
}

fn below(folder: &str, limit: usize) -> ListRequest {
    ListRequest {
        prefix: if folder.is_empty() {
            String::new()
        } else {
            format!("{folder}/")
        },
        ..ListRequest::first(limit)
    }
}

impl<R: Ring> Objects<R> {
    /// Finds the folder or else the file with a name.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn resource(&self, name: &ObjectName) -> Result<Option<Resource>, ObjectError> {
        if let Some(folder) = self.folder(name.bucket(), name.key()).await? {
            return Ok(Some(folder));
        }
        let current = self.current(name).await?;
        Ok(current.and_then(|it| it.entry.object).map(Resource::File))
    }

    /// Finds the folder with a key that is not empty.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn folder(
        &self,
        bucket: &BucketName,
        key: &str,
    ) -> Result<Option<Resource>, ObjectError> {
        let request = below(key, 1);
        let marker = |key: &str, object| (key == request.prefix).then_some(object);
        let mut first = self.list_with(bucket, &request, marker).await?;
        Ok(first.entries.pop().map(Resource::Folder))
    }

    /// Lists a page of a folder. It leaves out a file that has the name of a folder.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn members(
        &self,
        (bucket, folder): (&BucketName, &str),
        after: Option<String>,
        limit: usize,
    ) -> Result<Members, ObjectError> {
        let request = ListRequest {
            delimiter: "/".to_owned(),
            after,
            ..below(folder, limit)
        };
        let page = self
            .list_complete_with(bucket, &request, |key, object| (key.to_owned(), object))
            .await?;
        let mut entries = Vec::new();
        for (key, object) in page.entries.into_iter().filter(|it| it.0 != request.prefix) {
            let marker = format!("{key}/");
            let is_hidden = match &page.next {
                Some(next) if marker > *next => self.folder(bucket, &key).await?.is_some(),
                _ => page.folders.binary_search(&marker).is_ok(),
            };
            entries.extend((!is_hidden).then_some((key, Resource::File(object))));
        }
        for mut key in page.folders {
            // The marker only adds a date and properties, so the nearest replica will do.
            let marker = match ObjectName::new(bucket.clone(), &key) {
                Ok(name) => self.read_value(key::object(&name), Consistency::One).await,
                Err(_) => Ok(None),
            };
            let marker = marker
                .ok()
                .flatten()
                .and_then(|it| Head::from_value(&it)?.into_object());
            key.pop();
            entries.push((key, Resource::Folder(marker)));
        }
        let next = page.next;
        Ok(Members { entries, next })
    }

    /// Writes an empty object, such as a marker.
    ///
    /// # Errors
    /// As [`Objects::put`].
    pub async fn put_empty(
        &self,
        name: &ObjectName,
        time_ms: u64,
        condition: &Condition,
    ) -> Result<Committed, ObjectError> {
        let object = Object {
            time_ms,
            md5: EMPTY_MD5,
            upload: None,
            metadata: Vec::new(),
            checksum: None,
            content: Content::Inline(bytes::Bytes::new()),
        };
        self.commit(name, object, None, condition).await
    }
}
