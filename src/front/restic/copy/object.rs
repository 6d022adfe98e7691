//! Finds the objects of an encrypted copy, whether they are current or in the bucket's history.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roundel_base::limit;
use roundel_base::object::{Object, ObjectName};
use roundel_offsite::{ContentId, FOLDER, Holder, Name};
use roundel_proto::object::history::{HistoryError, Selector, View};
use roundel_proto::object::{ListRequest, ObjectError};

use crate::error::Error;
use crate::store::Store;

/// The roots or key files that are listed. That is one each minute for two months.
const DOCUMENTS_MAX: usize = 100_000;
/// The old versions of one object that are looked at.
const VERSIONS_MAX: usize = 32;

/// A root or a key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Document {
    pub(super) id: ContentId,
    pub(super) time_ms: u64,
    pub(super) is_current: bool,
}

/// Lists the roots or the key files. Past the limit, the oldest of the history are left out.
pub(super) async fn list(store: &Store, kind: &str) -> Result<Vec<Document>, Error> {
    let (bucket, mut all) = (&store.place.bucket, BTreeMap::new());
    // The current ones come first, so that one which is removed meanwhile is not missed.
    for is_current in [true, false] {
        let mut request = ListRequest {
            prefix: format!("{FOLDER}{kind}"),
            ..ListRequest::first(limit::PAGE_ITEMS_MAX)
        };
        loop {
            let (objects, view) = (&store.objects, View::Removed);
            let page = match is_current {
                true => (objects.list(bucket, &request).await).map(|it| (it.entries, it.next)),
                false => (objects.list_history(bucket, &request, view).await).map(|page| {
                    let files = page.entries.into_iter().filter_map(|it| it.file);
                    (files.collect(), page.next)
                }),
            };
            let (files, next) = match page {
                Err(error) if is_absence(&error) => break,
                page => page.map_err(failure)?,
            };
            for file in files {
                let (time_ms, name) = (file.time_ms, Name::parse(&file.key));
                if let Some(id) = name.map(Name::id) {
                    all.entry(id).or_insert(Document {
                        id,
                        time_ms,
                        is_current,
                    });
                }
            }
            if all.len() > DOCUMENTS_MAX {
                let mut kept = Vec::from_iter(all.into_values());
                kept.sort_by_key(|it| (!it.is_current, Reverse(it.time_ms)));
                all = BTreeMap::from_iter(kept[..DOCUMENTS_MAX / 2].iter().map(|it| (it.id, *it)));
            }
            request.after = next;
            if request.after.is_none() {
                break;
            }
        }
    }
    Ok(all.into_values().collect())
}

/// Returns the bytes of a key file, a root or a page.
pub(super) async fn read(store: &Store, name: Name, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let object = find(store, &name.to_string(), |size, _| size <= bytes_max as u64).await?;
    store.content(&object).await.map_err(|error| match error {
        Error::Damaged => Error::Unauthentic,
        error => error,
    })
}

/// Returns the object that holds a file.
pub(super) async fn holding(store: &Store, holder: &Holder) -> Result<Object, Error> {
    find(store, &holder.key, |size, etag| holder.accepts(size, etag)).await
}

/// Returns the newest version of an object whose length and entity tag are accepted.
async fn find(
    store: &Store,
    key: &str,
    accepts: impl Fn(u64, &str) -> bool,
) -> Result<Object, Error> {
    let (objects, bucket) = (&store.objects, &store.place.bucket);
    let name = ObjectName::new(bucket.clone(), key).or(Err(Error::NotArrived))?;
    let mut error = match objects.get(&name).await {
        Ok(object) if accepts(object.size(), &object.etag()) => return Ok(object),
        Ok(_) => Error::Unauthentic,
        Err(error) if is_absence(&error) => Error::NotArrived,
        Err(error) => return Err(failure(error)),
    };
    let request = ListRequest {
        prefix: format!("{key}\0"),
        ..ListRequest::first(VERSIONS_MAX)
    };
    let versions = match objects.list_history(bucket, &request, View::All).await {
        Err(failed) if is_absence(&failed) => return Err(error),
        page => page.map_err(failure)?.entries,
    };
    for (id, file) in versions
        .into_iter()
        .filter_map(|it| Some((it.id, it.file?)))
    {
        if accepts(file.size, &file.etag) {
            let version = objects.get_version(&name, Some(Selector::Id(id)));
            return version.await.map_err(failure);
        }
        error = Error::Unauthentic;
    }
    Err(error)
}

fn is_absence(error: &ObjectError) -> bool {
    matches!(
        error,
        ObjectError::NoSuchKey
            | ObjectError::NoSuchBucket
            | ObjectError::History(HistoryError::Off(_) | HistoryError::NoSuchVersion)
    )
}

/// Converts an error. The advice for a repository of restic does not apply to a copy.
pub(super) fn failure(error: ObjectError) -> Error {
    match error {
        _ if is_absence(&error) => Error::NotArrived,
        ObjectError::BlockLost | ObjectError::Unreadable => Error::Unauthentic,
        _ => Error::Unavailable,
    }
}
