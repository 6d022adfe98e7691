//! Streams a folder as a ZIP archive.
//!
//! The names are listed first, because the archive ends with all of them. A file that is removed
//! meanwhile is left out. Any other failure breaks the response, so that no client takes a part
//! for the whole.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use roundel_base::limit;
use roundel_base::object::{BucketName, ObjectName};
use roundel_proto::object::{ListRequest, ObjectError};

use super::FileError;
use super::download::Download;
use super::slot::Transfer;
use super::zip::{self, Member};
use crate::Service;
use crate::stream::{BodyError, PieceFuture, Pieces, StreamRequest};

/// The memory for the names of an archive. Only one at a time may exceed the first figure.
const NAMES_BYTES_MAX: (usize, usize) = (1 << 20, 24 << 20);
/// The memory for each name besides its text.
const MEMBER_BYTES: usize = 96;
/// Directory entries in one piece of the response.
const ENTRIES_AT_ONCE: usize = 100;

/// The body of a response with an archive.
pub(crate) struct Archive {
    service: Service,
    transfer: Arc<Transfer>,
    large: Option<OwnedMutexGuard<()>>,
    bucket: BucketName,
    prefix: String,
    /// The keys that are left, without the prefix.
    keys: VecDeque<String>,
    current: Option<(Member, Download, crc32fast::Hasher)>,
    finished: VecDeque<Member>,
    /// The number of files, and the offset of the directory, once that has begun.
    directory: Option<(u64, u64)>,
    offset: u64,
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
    ) -> Result<Option<Self>, FileError> {
        let mut archive = Archive {
            service: service.clone(),
            transfer: Arc::new(service.take_transfer(request).await?),
            large: None,
            bucket,
            prefix,
            keys: VecDeque::new(),
            current: None,
            finished: VecDeque::new(),
            directory: None,
            offset: 0,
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
        self.finished.reserve_exact(self.keys.len());
        (!self.keys.is_empty())
            .then_some(true)
            .ok_or(ObjectError::NoSuchKey.into())
    }

    async fn read(&mut self) -> Result<Option<Bytes>, BodyError> {
        if let Some((_, download, crc)) = &mut self.current
            && let Some(bytes) = download.next().await?
        {
            crc.update(&bytes);
            return Ok(Some(bytes));
        }
        if let Some((mut member, _, crc)) = self.current.take() {
            member.crc = crc.finalize();
            let descriptor = member.descriptor();
            self.finished.push_back(member);
            return Ok(Some(descriptor.into()));
        }
        while let Some(key) = self.keys.pop_front() {
            let name = ObjectName::new(self.bucket.clone(), &format!("{}{key}", self.prefix));
            let name = name.map_err(|_| BodyError::Broken)?;
            let object = match self.service.objects().get(&name).await {
                Err(ObjectError::NoSuchKey) => continue,
                // S3 clients mark the folder itself with an empty file.
                Ok(object) if key.is_empty() && object.size() == 0 => continue,
                found => found.map_err(|_| BodyError::Broken)?,
            };
            let member = Member {
                name: zip::safe_name(&key, object.size()),
                size: object.size(),
                time_ms: object.modified_ms(),
                offset: self.offset,
                ..Member::default()
            };
            let (header, transfer) = (member.header(), Some(self.transfer.clone()));
            let download = Download::new(&self.service, &name, &object, 0..member.size, transfer);
            self.current = Some((member, download, crc32fast::Hasher::new()));
            return Ok(Some(header.into()));
        }
        Ok(self.read_directory())
    }

    fn read_directory(&mut self) -> Option<Bytes> {
        let left = self.finished.len();
        if left == 0 && self.directory.is_some() {
            return None;
        }
        let (count, start) = *self.directory.get_or_insert((left as u64, self.offset));
        let members = self.finished.drain(..left.min(ENTRIES_AT_ONCE));
        let mut piece = Vec::from_iter(members.flat_map(|it| it.directory_entry()));
        if self.finished.is_empty() {
            piece.extend(zip::trailer(count, start, self.offset + piece.len() as u64));
        }
        Some(piece.into())
    }
}

impl Pieces for Archive {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async move {
            let piece = self.read().await?;
            self.offset += piece.as_ref().map_or(0, |it| it.len() as u64);
            Ok(piece)
        })
    }
}
