//! The files of one repository in the ring. Nothing here writes, so no lock is taken.

use std::sync::Arc;

use roundel_base::limit;
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_proto::object::{ListRequest, Objects};
use roundel_service::Service;
use roundel_service::file::{Fallback, ServiceRing};

use crate::error::{Error, check_memory};
use crate::wire::Hash;

/// Blocks of a file that are read at the same time.
const WINDOW: usize = 4;
/// The most files in one of the folders `keys`, `snapshots` and `index`.
const FILES_MAX: usize = 100_000;

/// The folder of a repository, or of an encrypted copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) bucket: BucketName,
    /// Empty, or with its slash.
    pub(crate) prefix: String,
}

impl Place {
    pub(crate) fn is_copy(&self) -> bool {
        self.prefix == roundel_offsite::FOLDER
    }
}

/// A file whose name is a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) id: Hash,
    pub(crate) bytes: u64,
    pub(crate) time_ms: u64,
}

/// Reads from whichever boards are left. Every byte is verified, so an old replica does no harm.
pub(crate) struct Store {
    pub(crate) service: Service,
    pub(crate) objects: Objects<ServiceRing>,
    pub(crate) place: Place,
}

impl Store {
    pub(crate) fn new(service: &Service, place: Place) -> Self {
        Store {
            service: service.clone(),
            objects: service.objects_with(Fallback::Degraded(Arc::default())),
            place,
        }
    }

    /// Lists a folder, by name.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Listed>, Error> {
        let prefix = format!("{}{folder}/", self.place.prefix);
        let mut request = ListRequest {
            prefix: prefix.clone(),
            ..ListRequest::first(limit::PAGE_ITEMS_MAX)
        };
        let entry = |key: &str, object: Object| {
            Some(Listed {
                id: Hash::parse(key.strip_prefix(&prefix)?)?,
                bytes: object.size(),
                time_ms: object.time_ms,
            })
        };
        let (mut files, mut count) = (Vec::new(), 0);
        loop {
            let page = (self.objects.list_with(&self.place.bucket, &request, entry)).await?;
            count += page.entries.len();
            if count > FILES_MAX {
                return Err(Error::TooLarge("this backup"));
            }
            files.extend(page.entries.into_iter().flatten());
            request.after = page.next;
            if request.after.is_none() {
                return Ok(files);
            }
        }
    }

    /// Returns the record of a file.
    pub(crate) async fn find(&self, path: &str) -> Result<Object, Error> {
        let key = format!("{}{path}", self.place.prefix);
        let name = ObjectName::new(self.place.bucket.clone(), &key).map_err(|_| Error::Missing)?;
        Ok(self.objects.get(&name).await?)
    }

    /// Returns the bytes of a file. A longer one than `bytes_max` counts as damaged.
    pub(crate) async fn read(&self, path: &str, bytes_max: u64) -> Result<Vec<u8>, Error> {
        let object = self.find(path).await?;
        if object.size() > bytes_max {
            return Err(Error::Damaged);
        }
        self.content(&object).await
    }

    /// Returns all bytes of an object.
    pub(crate) async fn content(&self, object: &Object) -> Result<Vec<u8>, Error> {
        let size = object.size();
        check_memory(size)?;
        let mut bytes = Vec::with_capacity(size as usize);
        let mut reader = self.objects.reader(object, 0..size);
        while let Some(block) = reader.next(WINDOW).await? {
            bytes.extend_from_slice(&block);
        }
        Ok(bytes)
    }
}
