//! Streams a folder as a ZIP archive.
//!
//! The keys are listed first, because a name may depend on the others in its folder. A file that is
//! removed meanwhile is left out. Any other failure breaks the response, so that no client takes a
//! part for the whole.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use roundel_base::limit;
use roundel_base::object::{BucketName, ObjectName};
use roundel_proto::object::{ListRequest, ObjectError};

use super::FileError;
use super::download::Download;
use super::slot::Transfer;
use super::zip::{Entry, Folder, Recipient, System, Writer};
use crate::Service;
use crate::stream::{BodyError, PieceFuture, Pieces, StreamRequest};

/// The memory for the names of an archive. Only one at a time may exceed the first figure.
const NAMES_BYTES_MAX: (usize, usize) = (1 << 20, 24 << 20);
/// The memory for each name besides its text.
const MEMBER_BYTES: usize = 96;

/// The body of a response with an archive.
pub(crate) struct Archive {
    service: Service,
    transfer: Arc<Transfer>,
    large: Option<OwnedMutexGuard<()>>,
    bucket: BucketName,
    prefix: String,
    /// Sorted, and without the prefix.
    keys: Vec<String>,
    system: System,
    /// The folders around the next entry.
    levels: Vec<Level>,
    current: Option<Download>,
    writer: Writer,
}

/// A folder whose entries are being written.
struct Level {
    /// The length of its part of the keys, with the slash.
    key_bytes: usize,
    /// The positions of the keys of each entry. Folders are first, so that they keep their names.
    entries: Vec<Range<usize>>,
    next: usize,
    names: Folder,
}

impl Archive {
    /// Lists the files below `prefix`, or `only` those files and folders in it. Returns `None` if
    /// they are too many.
    pub(crate) async fn open(
        service: &Service,
        request: &StreamRequest,
        bucket: BucketName,
        prefix: String,
        only: &[String],
        recipient: Recipient,
    ) -> Result<Option<Self>, FileError> {
        let mut archive = Archive {
            service: service.clone(),
            transfer: Arc::new(service.take_transfer(request).await?),
            large: None,
            bucket,
            prefix,
            keys: Vec::new(),
            system: recipient.system,
            levels: Vec::new(),
            current: None,
            writer: Writer::new(&recipient.zone),
        };
        Ok(archive.list(only).await?.then_some(archive))
    }

    async fn list(&mut self, only: &[String]) -> Result<bool, FileError> {
        let (objects, mut bytes) = (self.service.objects(), 0);
        let is_folder = |name: &str| name.is_empty() || name.ends_with('/');
        for name in only {
            let limit = if is_folder(name) {
                limit::PAGE_ITEMS_MAX
            } else {
                1
            };
            let prefix = format!("{}{name}", self.prefix);
            let mut request = ListRequest {
                prefix,
                ..ListRequest::first(limit)
            };
            loop {
                let rest = |key: &str, _| key.strip_prefix(&self.prefix).unwrap_or(key).to_owned();
                let mut page = objects.list_with(&self.bucket, &request, rest).await?;
                page.entries.retain(|key| is_folder(name) || key == name);
                bytes += page
                    .entries
                    .iter()
                    .map(|it| it.len() + MEMBER_BYTES)
                    .sum::<usize>();
                if bytes > NAMES_BYTES_MAX.1 {
                    return Ok(false);
                } else if bytes > NAMES_BYTES_MAX.0 && self.large.is_none() {
                    let large = self.service.shared.files.large_archive.clone();
                    self.large = Some(large.try_lock_owned().map_err(|_| FileError::Busy)?);
                }
                self.keys.extend(page.entries);
                request.after = page.next.filter(|_| is_folder(name));
                if request.after.is_none() {
                    break;
                }
            }
        }
        self.keys.sort_unstable();
        self.keys.dedup();
        self.enter(0..self.keys.len(), 0, Vec::new());
        (!self.keys.is_empty())
            .then_some(true)
            .ok_or(ObjectError::NoSuchKey.into())
    }

    /// Continues in the folder that has these keys, and this `path` in the archive.
    fn enter(&mut self, keys: Range<usize>, key_bytes: usize, path: Vec<u8>) {
        let (mut entries, mut start) = (Vec::new(), keys.start);
        let is_same = |a: &String, b: &String| segment(a, key_bytes) == segment(b, key_bytes);
        for group in self.keys[keys].chunk_by(is_same) {
            entries.push(start..start + group.len());
            start += group.len();
        }
        let first = |entry: &Range<usize>| segment(&self.keys[entry.start], key_bytes);
        entries.sort_by_key(|entry| !first(entry).1);
        let names = entries.iter().map(|entry| first(entry).0);
        self.levels.push(Level {
            key_bytes,
            names: Folder::new(self.system, path, names),
            entries,
            next: 0,
        });
    }

    /// Returns the position of the next key, and its path as a file.
    fn next_key(&mut self) -> Option<(usize, Vec<u8>)> {
        loop {
            let level = self.levels.last_mut()?;
            let Some(keys) = level.entries.get(level.next).cloned() else {
                self.levels.pop();
                continue;
            };
            let (name, is_folder) = segment(&self.keys[keys.start], level.key_bytes);
            let path = level.names.path_of(level.next, name, is_folder);
            level.next += 1;
            if !is_folder {
                return Some((keys.start, path));
            }
            let key_bytes = level.key_bytes + name.len() + 1;
            self.enter(keys, key_bytes, path);
        }
    }

    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        if let Some(download) = &mut self.current {
            if let Some(bytes) = download.next().await.map_err(io::Error::other)? {
                return self.writer.content(&bytes).map(Some);
            }
            self.current = None;
            return self.writer.end().map(Some);
        }
        while let Some((at, path)) = self.next_key() {
            let key = &self.keys[at];
            let name = ObjectName::new(self.bucket.clone(), &format!("{}{key}", self.prefix));
            let name = name.map_err(io::Error::other)?;
            let object = match self.service.objects().get(&name).await {
                Err(ObjectError::NoSuchKey) => continue,
                // S3 clients mark the folder itself with an empty file.
                Ok(object) if key.is_empty() && object.size() == 0 => continue,
                found => found.map_err(io::Error::other)?,
            };
            let mut entry = Entry {
                path,
                size: object.size(),
                time_ms: object.modified_ms(),
                mode: 0o100_644,
            };
            if let Some(level) = self.levels.last()
                && key.ends_with('/')
                && entry.size == 0
            {
                (entry.path, entry.mode) = (level.names.path().to_vec(), 0o040_755);
                return self.writer.whole(entry, &[]).map(Some);
            }
            let transfer = Some(self.transfer.clone());
            let download = Download::new(&self.service, &name, &object, 0..entry.size, transfer);
            self.current = Some(download);
            return self.writer.begin(entry).map(Some);
        }
        self.writer.finish()
    }
}

impl Pieces for Archive {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async move { self.read().await.map_err(|_| BodyError::Broken) })
    }
}

/// Returns the name that begins at `start` in a key, and whether it is that of a folder.
fn segment(key: &str, start: usize) -> (&[u8], bool) {
    let rest = &key[start..];
    (rest.split_once('/')).map_or((rest.as_bytes(), false), |it| (it.0.as_bytes(), true))
}
