//! A share as a list of objects, and the responses to a copy's requests for it as it is.

use std::ops::Range;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::object::{BucketName, KEY_BYTES_MAX, Object, ObjectName, metadata_bytes};
use roundel_base::site::{LEFT_OUT_FIELD, Share};
use roundel_base::version::Stamp;
use roundel_offsite::{Name, is_readings};
use roundel_proto::object::history::Selector;
use roundel_proto::object::{Entry, ListRequest, ObjectError, Objects, Ring, after_all, before};

use super::complete::stamp_of;
use super::reading;
use super::value::{self, Files};
use crate::wire::{
    Chunk, Comparison, Description, HEADS_BYTES_MAX, HEADS_MAX, Head, Refusal, Request, reason,
};

/// The name of the only file of [`Share::Settings`].
pub const SETTINGS_FILE: &str = "settings.json";

/// The response to a request of a copy.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The caller adds what it knows about the ring.
    Comparison(Comparison),
    Chunk(Chunk),
}

impl Answer {
    /// Encodes the response.
    pub fn encode(&self) -> Bytes {
        match self {
            Answer::Comparison(comparison) => comparison.encode(),
            Answer::Chunk(chunk) => chunk.encode(),
        }
    }
}

/// The objects of a bucket, the keys with a prefix, or the settings.
pub struct Collection<'a, R> {
    /// The ring that has them.
    pub objects: &'a Objects<R>,
    pub share: &'a Share,
    /// What stays at home: these shares, and the files that have come from them.
    pub left_out: &'a [Share],
    /// The file of [`Share::Settings`].
    pub settings: Option<Object>,
}

impl<'a, R: Ring> Collection<'a, R> {
    /// Returns all of a bucket or of some keys.
    pub fn new(objects: &'a Objects<R>, share: &'a Share) -> Self {
        Collection {
            objects,
            share,
            left_out: &[],
            settings: None,
        }
    }

    /// Lists the first [`HEADS_MAX`] objects after a key and up to another. Also returns whether
    /// more may follow in that range.
    ///
    /// # Errors
    /// If an object could be missing from the list.
    pub async fn heads(
        &self,
        after: Option<&str>,
        until: Option<&str>,
    ) -> Result<(Vec<Head>, bool), ObjectError> {
        self.heads_at(after, until, None).await
    }

    /// Like [`Collection::heads`], for the state at a time if one is given.
    async fn heads_at(
        &self,
        after: Option<&str>,
        until: Option<&str>,
        time: Option<Stamp>,
    ) -> Result<(Vec<Head>, bool), ObjectError> {
        let (mut heads, mut after) = (Vec::new(), after.map(str::to_owned));
        let is_beyond = |key: &str| until.is_some_and(|until| key > until);
        loop {
            let (page, next) = match (self.share, time) {
                (Share::Bucket(bucket), Some(_)) => {
                    let page = self
                        .objects
                        .list_at(bucket, &page_after(after), time)
                        .await?;
                    (
                        Vec::from_iter(page.entries.into_iter().map(head_of)),
                        page.next,
                    )
                }
                _ => {
                    let (files, next) = self.files(after, None).await?;
                    let shared = files.iter().filter(|(_, file)| !self.is_left_out(file));
                    let heads = shared.map(|(name, file)| head(name, file));
                    (heads.collect(), next)
                }
            };
            heads.extend(page.into_iter().take_while(|head| !is_beyond(&head.key)));
            after = next.filter(|next| until.is_none_or(|until| next.as_str() < until));
            if after.is_none() || heads.len() >= HEADS_MAX {
                let has_more = after.is_some() || heads.len() > HEADS_MAX;
                heads.truncate(HEADS_MAX);
                return Ok((heads, has_more));
            }
        }
    }

    /// Lists the next files, also those that are left out. Keys that expire are among them only if
    /// the time is given, because a restore by 0.2.0 would make them last forever.
    pub(super) async fn files(
        &self,
        after: Option<String>,
        now_ms: Option<u64>,
    ) -> Result<Files, ObjectError> {
        let ring = self.objects.ring();
        match self.share {
            share if self.left_out.contains(share) => Ok(Files::default()),
            // Only an inventory lists these files, so they never travel without encryption.
            share if is_readings(share) => Ok(Files::default()),
            Share::Bucket(bucket) => {
                let (request, file) = (page_after(after), |key: &str, it| (key.to_owned(), it));
                let page = self
                    .objects
                    .list_complete_with(bucket, &request, file)
                    .await?;
                Ok((page.entries, page.next))
            }
            Share::Keys(prefix) => value::list_keys(ring, prefix, after, now_ms.is_some()).await,
            Share::StrongKeys => value::list_strong(ring, after, now_ms).await,
            Share::Settings => {
                let is_listed = after.is_none_or(|after| *after < *SETTINGS_FILE);
                let file = self.settings.clone().filter(|_| is_listed);
                let files = file.map(|file| (SETTINGS_FILE.to_owned(), file));
                Ok((Vec::from_iter(files), None))
            }
        }
    }

    /// Returns whether a file is a key that expires.
    pub(super) fn is_expiring(&self, file: &Object) -> bool {
        self.share.bucket().is_none() && file.header(value::EXPIRY).is_some()
    }

    pub(super) fn is_left_out(&self, file: &Object) -> bool {
        file.header(LEFT_OUT_FIELD).is_some_and(|origin| {
            let mut buckets = self.left_out.iter().filter_map(Share::bucket);
            buckets.any(|bucket| bucket.as_str() == origin)
        })
    }

    /// Returns a file, or that version of it.
    pub(super) async fn file(
        &self,
        name: &str,
        selector: Option<Selector>,
    ) -> Result<Object, ObjectError> {
        let file = match (self.share, value::key_of(self.share, name)) {
            (share, _) if self.left_out.contains(share) => None,
            (share, _) if is_readings(share) => {
                Some(reading::read(self.objects.ring(), name).await?)
            }
            (Share::Bucket(bucket), _) => Some(self.object(bucket, name, selector).await?),
            (Share::Settings, _) => self.settings.clone().filter(|_| name == SETTINGS_FILE),
            (_, Some(key)) => Some(value::read(self.objects.ring(), key).await?),
            (_, None) => None,
        };
        (file.filter(|file| !self.is_left_out(file))).ok_or(ObjectError::NoSuchKey)
    }

    pub(super) async fn object(
        &self,
        bucket: &BucketName,
        key: &str,
        selector: Option<Selector>,
    ) -> Result<Object, ObjectError> {
        let name = ObjectName::new(bucket.clone(), key).map_err(|_| ObjectError::NoSuchKey)?;
        self.objects.get_version(&name, selector).await
    }

    /// Answers a comparison or a read. The caller has checked that the site may read the
    /// collection. `now_ms` is the ring's clock.
    ///
    /// # Errors
    /// The refusal to send.
    pub async fn respond(&self, request: &Request, now_ms: u64) -> Result<Answer, Refusal> {
        let time = match (request.origin(), self.share) {
            (Some(origin), Share::Bucket(bucket)) => {
                Box::pin(stamp_of(self.objects, bucket, origin.when())).await?
            }
            _ => None,
        };
        match request {
            Request::Call { .. } => Err(Refusal::NotShared),
            Request::Compare {
                after,
                until,
                digest,
                ..
            } => {
                let listed = self.heads_at(after.as_deref(), until.as_deref(), time);
                let (heads, has_more) = listed.await.map_err(refusal)?;
                let now_ms = time.map_or(now_ms, Stamp::wall_ms);
                Ok(Answer::Comparison(compare(
                    heads, has_more, *digest, now_ms,
                )))
            }
            Request::Read { key, .. } => {
                let file = self.file(key, time.map(Selector::AsOf)).await;
                match file.map_err(refusal)? {
                    // It has got its deadline since it was listed.
                    file if self.is_expiring(&file) => Err(Refusal::Removed),
                    file => self.chunk(key, &file, request).await,
                }
            }
        }
    }

    /// Answers a read of a file.
    pub(super) async fn chunk(
        &self,
        key: &str,
        file: &Object,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        let description = describe(key, file);
        let range = wanted_range(request, &description)?;
        Ok(Answer::Chunk(Chunk {
            description: (range.start == 0).then_some(description),
            bytes: self.content(file, range).await.map_err(refusal)?,
        }))
    }

    /// Reads a range of a file that is about as long as a block.
    pub(super) async fn content(
        &self,
        file: &Object,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        let (mut reader, mut pieces) = (self.objects.reader(file, range), Vec::new());
        while let Some(piece) = reader.next(2).await? {
            pieces.push(piece);
        }
        Ok(match pieces.len() {
            1 => pieces.remove(0),
            _ => pieces.concat().into(),
        })
    }
}

fn page_after(after: Option<String>) -> ListRequest {
    ListRequest {
        after,
        ..ListRequest::first(HEADS_MAX)
    }
}

/// Returns the key after which the keys with a prefix begin, and the one with which they end.
pub fn bounds(prefix: &str) -> [Option<String>; 2] {
    [before, after_all].map(|bound| {
        let mut key = bound(prefix);
        while key.len() > KEY_BYTES_MAX {
            key.pop();
        }
        (!prefix.is_empty()).then_some(key)
    })
}

/// Returns the bytes that a read asks for, if it wants this version.
pub(super) fn wanted_range(request: &Request, file: &Description) -> Result<Range<u64>, Refusal> {
    let Request::Read {
        etag,
        offset,
        length,
        ..
    } = request
    else {
        return Err(Refusal::NotShared);
    };
    let is_wanted = match etag {
        Some(etag) => *etag == file.etag,
        None => file.size <= u64::from(*length),
    };
    let end = offset.saturating_add(u64::from(*length)).min(file.size);
    (is_wanted.then_some(end.min(*offset)..end)).ok_or(Refusal::Changed)
}

pub(super) fn compare(mut heads: Vec<Head>, has_more: bool, digest: Id, now_ms: u64) -> Comparison {
    let is_same =
        !has_more && (Head::dated_digest(&heads) == digest || Head::digest(&heads) == digest);
    let (count, mut bytes) = (heads.len(), 0);
    heads.retain(|head| {
        bytes += head.encoded_bytes();
        bytes <= HEADS_BYTES_MAX
    });
    Comparison {
        now_ms,
        has_more: !is_same && (has_more || heads.len() < count),
        heads: (!is_same).then_some(heads),
        ..Comparison::default()
    }
}

pub(super) fn refusal(error: ObjectError) -> Refusal {
    match error {
        ObjectError::NoSuchKey | ObjectError::NoSuchBucket => Refusal::Removed,
        error => Refusal::Unavailable(reason(&error)),
    }
}

/// Returns the entity tag under which an object travels. An encrypted one has the identity in its
/// name, so that the source need not encrypt it twice, once only to compute its MD5.
pub(super) fn etag_of(key: &str, stored: String) -> String {
    Name::parse(key).map_or(stored, |name| name.id().to_string())
}

pub(super) fn head_of(entry: Entry) -> Head {
    Head {
        etag: etag_of(&entry.key, entry.etag),
        key: entry.key,
        size: entry.size,
        time_ms: entry.time_ms,
        metadata_bytes: entry.metadata_bytes as u16,
    }
}

fn head(key: &str, file: &Object) -> Head {
    Head {
        key: key.to_owned(),
        size: file.size(),
        etag: etag_of(key, file.etag()),
        time_ms: file.time_ms,
        metadata_bytes: metadata_bytes(&file.metadata) as u16,
    }
}

pub(super) fn describe(key: &str, file: &Object) -> Description {
    let parts = file.content.parts().iter().map(|part| part.size);
    Description {
        size: file.size(),
        etag: etag_of(key, file.etag()),
        time_ms: file.time_ms,
        metadata: file.metadata.clone(),
        checksum: file.checksum.clone(),
        parts: parts.filter(|_| file.upload.is_some()).collect(),
    }
}

/// Returns the head of a file in an encrypted listing, as it was before encryption.
pub(super) fn plain_head(entry: &roundel_offsite::Entry) -> Head {
    Head {
        key: entry.name.clone(),
        size: entry.size,
        etag: entry.etag(),
        time_ms: entry.time_ms,
        metadata_bytes: metadata_bytes(&entry.metadata) as u16,
    }
}
