//! A bucket or a prefix of keys as a list of objects, and the responses to a copy's requests.
//!
//! A key travels as one object. Its name is the whole key, and its content is the value as a get
//! returns it. The content type tells JSON from bytes, and a merged value also has its type.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use md5::{Digest, Md5};

use roundel_base::call::{
    Call, CallError, Consistency, PageRequest, Reply, StrongCall, StrongReply,
};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::merge::{self, Kind, Mutation};
use roundel_base::object::{BucketName, KEY_BYTES_MAX, ObjectName, metadata_bytes};
use roundel_base::site::Share;
use roundel_base::strong::{PREFIX as STRONG_PREFIX, is_strong};
use roundel_base::version::{Stamp, Version};
use roundel_proto::object::history::Selector;
use roundel_proto::object::{
    Entry, ListRequest, ObjectError, Objects, Ring, after_all, before, unexpected_reply,
};
use roundel_wire::jsonrpc::Json;

use super::complete::pass_before;
use crate::wire::{
    Chunk, Comparison, Description, HEADS_BYTES_MAX, HEADS_MAX, Head, Refusal, Request,
    STRONG_KEYS, reason,
};

const CONTENT_TYPE: &str = "content-type";
const JSON: &str = "application/json";
const BINARY: &str = "application/octet-stream";
/// The header field with the type of a merged value.
const MERGED_TYPE: &str = "x-amz-meta-type";

/// The objects of a bucket, or the keys with a prefix.
pub struct Collection<'a, R> {
    /// The ring that has them.
    pub objects: &'a Objects<R>,
    /// The bucket or the prefix.
    pub share: &'a Share,
}

impl<R: Ring> Collection<'_, R> {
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
            let (page, next) = match self.share {
                Share::Bucket(bucket) => self.list_bucket(bucket, after, time).await?,
                Share::Keys(prefix) if prefix == STRONG_KEYS => self.list_strong(after).await?,
                Share::Keys(prefix) => self.list_keys(prefix, after).await?,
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

    async fn list_bucket(
        &self,
        bucket: &BucketName,
        after: Option<String>,
        time: Option<Stamp>,
    ) -> Result<(Vec<Head>, Option<String>), ObjectError> {
        let request = ListRequest {
            after,
            ..ListRequest::first(HEADS_MAX)
        };
        let listing = self.objects.list_at(bucket, &request, time).await?;
        let heads = listing.entries.into_iter().map(head_of);
        Ok((heads.collect(), listing.next))
    }

    async fn list_keys(
        &self,
        prefix: &str,
        after: Option<String>,
    ) -> Result<(Vec<Head>, Option<String>), ObjectError> {
        let request = PageRequest {
            prefix: prefix.to_owned(),
            after: after.and_then(|after| Key::new(&after).ok()),
            limit: HEADS_MAX,
        };
        let (items, next) = match self.objects.ring().call(Call::ScanItems(request)).await? {
            Reply::Page { degraded: true, .. } => {
                let reason = "too few boards answered to list every key; reconnect the offline \
                              boards, or remove them with `roundel nodes --forget`";
                return Err(CallError::unavailable(reason).into());
            }
            Reply::Page { items, next, .. } => (items, next),
            _ => return Err(unexpected_reply()),
        };
        let ordinary = items.into_iter().filter(|item| !is_strong(&item.key));
        let heads = ordinary.filter_map(|item| {
            let description = describe_value(item.record.value.as_ref()?, item.record.version);
            Some(described_head(item.key.as_str(), description))
        });
        Ok((heads.collect(), next.map(|key| key.as_str().to_owned())))
    }

    /// Lists the strong keys. One with a lease ends with its holder, so it is left out.
    async fn list_strong(
        &self,
        after: Option<String>,
    ) -> Result<(Vec<Head>, Option<String>), ObjectError> {
        let call = Call::Strong(StrongCall::Watch {
            prefix: STRONG_PREFIX.to_owned(),
            since: None,
            after: after.and_then(|after| Key::new(&after).ok()),
            wait: Duration::ZERO,
        });
        let Reply::Strong(StrongReply::Seen(page)) = self.objects.ring().call(call).await? else {
            return Err(unexpected_reply());
        };
        let free = (page.items.iter()).filter(|(key, ..)| !page.leased.contains_key(key));
        let heads = free.filter_map(|(key, value, _)| {
            Some(described_head(
                key.as_str(),
                describe(value.as_ref()?, None, 0),
            ))
        });
        let next = page.next.as_ref().map(|key| key.as_str().to_owned());
        Ok((heads.collect(), next))
    }

    /// Answers a comparison or a read. The caller has checked that the site may read the
    /// collection. `now_ms` is the ring's clock.
    ///
    /// # Errors
    /// The refusal to send.
    pub async fn respond(&self, request: &Request, now_ms: u64) -> Result<Bytes, Refusal> {
        let time = match (request, self.share) {
            (
                Request::Compare { origin, .. } | Request::Read { origin, .. },
                Share::Bucket(bucket),
            ) => match origin.part() {
                (_, Some(time_ms)) => Some(
                    Box::pin(pass_before(
                        self.objects,
                        bucket,
                        time_ms,
                        origin.is_partial(),
                    ))
                    .await?,
                ),
                _ => None,
            },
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
                let listed = self
                    .heads_at(after.as_deref(), until.as_deref(), time)
                    .await;
                let (heads, has_more) = listed.map_err(refusal)?;
                Ok(compare(
                    heads,
                    has_more,
                    *digest,
                    time.map_or(now_ms, Stamp::wall_ms),
                )
                .encode())
            }
            Request::Read {
                key,
                etag,
                offset,
                length,
                ..
            } => {
                let wanted = Wanted {
                    etag: etag.as_deref(),
                    offset: *offset,
                    length: u64::from(*length),
                };
                let (description, bytes) = match self.share {
                    Share::Bucket(bucket) => {
                        self.read_object(bucket, (key, time.map(Selector::AsOf)), wanted)
                            .await?
                    }
                    Share::Keys(prefix) => self.read_key(prefix, key, wanted).await?,
                };
                let description = (*offset == 0).then_some(description);
                Ok(Chunk { description, bytes }.encode())
            }
        }
    }

    pub(super) async fn read_object(
        &self,
        bucket: &BucketName,
        (key, selector): (&str, Option<Selector>),
        wanted: Wanted<'_>,
    ) -> Result<(Description, Bytes), Refusal> {
        let name = ObjectName::new(bucket.clone(), key).map_err(|_| Refusal::Removed)?;
        let object = self
            .objects
            .get_version(&name, selector)
            .await
            .map_err(refusal)?;
        let parts = object.content.parts().iter().map(|part| part.size);
        let description = Description {
            size: object.size(),
            etag: object.etag(),
            time_ms: object.time_ms,
            metadata: object.metadata.clone(),
            checksum: object.checksum.clone(),
            parts: parts.filter(|_| object.upload.is_some()).collect(),
        };
        let mut reader = self.objects.reader(&object, wanted.range(&description)?);
        let mut bytes = BytesMut::new();
        while let Some(more) = reader.next(1).await.map_err(refusal)? {
            bytes.extend_from_slice(&more);
        }
        Ok((description, bytes.freeze()))
    }

    async fn read_key(
        &self,
        prefix: &str,
        key: &str,
        wanted: Wanted<'_>,
    ) -> Result<(Description, Bytes), Refusal> {
        let key = key_below(prefix, key).ok_or(Refusal::Removed)?;
        let consistency = Consistency::Quorum;
        match self
            .objects
            .ring()
            .call(Call::Get { key, consistency })
            .await
        {
            Ok(Reply::Value { value, version, .. }) => {
                let description = describe_value(&value, version);
                let range = wanted.range(&description)?;
                let bytes = (value.bytes()).slice(range.start as usize..range.end as usize);
                Ok((description, bytes))
            }
            Ok(_) => Err(refusal(unexpected_reply())),
            Err(CallError::NotFound) => Err(Refusal::Removed),
            Err(error) => Err(refusal(error.into())),
        }
    }
}

/// Like [`Collection::respond`], for a collection of one file with its name, or of none.
pub(crate) fn respond_with(
    file: Option<(&str, Value)>,
    request: &Request,
    now_ms: u64,
) -> Result<Bytes, Refusal> {
    let file = file.map(|(name, value)| (name, describe(&value, None, now_ms), value));
    match request {
        Request::Call { .. } => Err(Refusal::NotShared),
        Request::Compare {
            after,
            until,
            digest,
            ..
        } => {
            let head = file.map(|(name, description, _)| described_head(name, description));
            let head = head.filter(|head| {
                after.as_ref().is_none_or(|after| head.key > *after)
                    && until.as_ref().is_none_or(|until| head.key <= *until)
            });
            Ok(compare(Vec::from_iter(head), false, *digest, now_ms).encode())
        }
        Request::Read {
            key,
            etag,
            offset,
            length,
            ..
        } => {
            let (_, description, value) = file.filter(|it| it.0 == key).ok_or(Refusal::Removed)?;
            let wanted = Wanted {
                etag: etag.as_deref(),
                offset: *offset,
                length: u64::from(*length),
            };
            let range = wanted.range(&description)?;
            let bytes = (value.bytes()).slice(range.start as usize..range.end as usize);
            let description = (*offset == 0).then_some(description);
            Ok(Chunk { description, bytes }.encode())
        }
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

/// The bytes that a read asks for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) etag: Option<&'a str>,
    pub(super) offset: u64,
    pub(super) length: u64,
}

impl Wanted<'_> {
    fn range(self, object: &Description) -> Result<std::ops::Range<u64>, Refusal> {
        let is_wanted = match self.etag {
            Some(etag) => etag == object.etag,
            None => object.size <= self.length,
        };
        let end = self.offset.saturating_add(self.length).min(object.size);
        (is_wanted.then_some(self.offset.min(end)..end)).ok_or(Refusal::Changed)
    }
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
    }
}

pub(super) fn refusal(error: ObjectError) -> Refusal {
    match error {
        ObjectError::NoSuchKey | ObjectError::NoSuchBucket => Refusal::Removed,
        error => Refusal::Unavailable(reason(&error)),
    }
}

pub(super) fn head_of(entry: Entry) -> Head {
    Head {
        key: entry.key,
        size: entry.size,
        etag: entry.etag,
        time_ms: entry.time_ms,
        metadata_bytes: entry.metadata_bytes as u16,
    }
}

fn described_head(key: &str, description: Description) -> Head {
    Head {
        key: key.to_owned(),
        size: description.size,
        metadata_bytes: metadata_bytes(&description.metadata) as u16,
        etag: description.etag,
        time_ms: description.time_ms,
    }
}

/// Returns the key with this name, if it belongs to the share with this prefix.
fn key_below(prefix: &str, name: &str) -> Option<Key> {
    let key = Key::new(name).ok()?;
    match prefix == STRONG_KEYS {
        true => is_strong(&key),
        false => name.starts_with(prefix) && !is_strong(&key),
    }
    .then_some(key)
}

fn describe_value(value: &Value, version: Version) -> Description {
    describe(value, merge::kind_of(&version), version.stamp.wall_ms())
}

fn describe(value: &Value, kind: Option<Kind>, time_ms: u64) -> Description {
    let content_type = match value {
        Value::Json(_) => JSON,
        Value::Binary(_) => BINARY,
    };
    let kind = kind.map(|kind| (MERGED_TYPE, kind.as_str()));
    let fields = [(CONTENT_TYPE, content_type)].into_iter().chain(kind);
    Description {
        size: value.bytes().len() as u64,
        etag: md5_etag(value.bytes()),
        time_ms,
        metadata: (fields.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect(),
        checksum: None,
        parts: Vec::new(),
    }
}

fn md5_etag(bytes: &[u8]) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(bytes).into()))
}

/// Returns the call that writes an object back to its key, or `None` if the object is not a valid
/// copy of a key with this prefix.
pub(super) fn restoring_call(
    prefix: &str,
    name: &str,
    description: &Description,
    bytes: Bytes,
) -> Option<Call> {
    let key = key_below(prefix, name).filter(|_| md5_etag(&bytes) == description.etag)?;
    let field = |name: &str| {
        let found = description
            .metadata
            .iter()
            .find(|(field, _)| *field == name);
        found.map(|(_, value)| value.as_str())
    };
    let consistency = Consistency::Quorum;
    let value = match field(CONTENT_TYPE) {
        Some(JSON) => Json::parse_bytes(&bytes)
            .is_ok()
            .then_some(Value::Json(bytes))?,
        _ => Value::Binary(bytes),
    };
    match (field(MERGED_TYPE), value) {
        (None, value) => Some(Call::Put {
            key,
            value,
            consistency,
        }),
        (Some(kind), Value::Json(json)) => {
            let kind = Kind::from_name(kind)?;
            let mutation = Mutation::Replace { kind, json };
            mutation.check().is_ok().then_some(Call::Mutate {
                key,
                mutation,
                consistency,
            })
        }
        (Some(_), Value::Binary(_)) => None,
    }
}
