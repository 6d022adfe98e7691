//! A key as a file.
//!
//! The file's name is the whole key, and its content is the value as a get returns it. The content
//! type tells JSON from bytes. A merged value also has its type, and one that expires its deadline.

use std::time::Duration;

use bytes::Bytes;
use md5::{Digest, Md5};

use roundel_base::call::{
    Call, CallError, Consistency, PageRequest, Reply, StrongCall, StrongReply,
};
use roundel_base::expiry;
use roundel_base::item::{Item, Key, Value};
use roundel_base::merge::{self, Kind, Mutation};
use roundel_base::object::{Content, Object};
use roundel_base::site::Share;
use roundel_base::strong::bounds::TTL_S;
use roundel_base::strong::etcd::{
    EtcdCall, EtcdResult, KeyRange, Op, OpResult, Range, Txn, etcd_key,
};
use roundel_base::strong::request::{Condition, LeaseBinding, Step};
use roundel_base::strong::{LOCKS, PREFIX as STRONG_PREFIX, is_strong};
use roundel_base::version::{Stamp, Version};
use roundel_proto::object::{ObjectError, Ring, unexpected_reply};
use roundel_wire::jsonrpc::Json;

use crate::wire::{Description, HEADS_MAX};

/// Files by name, and the name after which more may follow.
pub(super) type Files = (Vec<(String, Object)>, Option<String>);

const CONTENT_TYPE: &str = "content-type";
const JSON: &str = "application/json";
const BINARY: &str = "application/octet-stream";
/// The header field with the type of a merged value.
const MERGED_TYPE: &str = "x-amz-meta-type";
/// The header field with a key's deadline or the end of its lease, in milliseconds since 1970.
pub(super) const EXPIRY: &str = "x-amz-meta-expires-ms";

/// Lists the next ordinary keys with a prefix, with or without those that expire.
pub(super) async fn list_keys(
    ring: &impl Ring,
    prefix: &str,
    after: Option<String>,
    has_expiring: bool,
) -> Result<Files, ObjectError> {
    let request = PageRequest {
        prefix: prefix.to_owned(),
        after: after.and_then(|after| Key::new(&after).ok()),
        limit: HEADS_MAX,
        ..PageRequest::default()
    };
    let (items, next) = scan(ring, request).await?;
    let ordinary = items.into_iter().filter(|item| !is_strong(&item.key));
    let files = ordinary.filter_map(|item| {
        let file = versioned(item.record.value.as_ref()?, item.record.version);
        (has_expiring || file.header(EXPIRY).is_none())
            .then(|| (item.key.as_str().to_owned(), file))
    });
    Ok((files.collect(), next.map(|key| key.as_str().to_owned())))
}

/// Returns a page and the key after which the next begins, or fails if it may lack an item.
pub(super) async fn scan(
    ring: &impl Ring,
    request: PageRequest,
) -> Result<(Vec<Item>, Option<Key>), ObjectError> {
    match ring.call(Call::ScanItems(request)).await? {
        Reply::Page { degraded: true, .. } => {
            let reason = "too few boards answered to list every key; reconnect the offline \
                          boards, or remove them with `roundel nodes --forget`";
            Err(CallError::unavailable(reason).into())
        }
        Reply::Page { items, next, .. } => Ok((items, next)),
        _ => Err(unexpected_reply()),
    }
}

/// Lists the next strong keys. A lock ends with its holder, so it is left out. So are other keys
/// with a lease, unless the time is given.
pub(super) async fn list_strong(
    ring: &impl Ring,
    after: Option<String>,
    now_ms: Option<u64>,
) -> Result<Files, ObjectError> {
    let call = Call::Strong(StrongCall::Watch {
        prefix: STRONG_PREFIX.to_owned(),
        since: None,
        after: after.and_then(|after| Key::new(&after).ok()),
        wait: Duration::ZERO,
    });
    let Reply::Strong(StrongReply::Seen(page)) = ring.call(call).await? else {
        return Err(unexpected_reply());
    };
    let mut files = Vec::new();
    for (key, value, _) in &page.items {
        let Some(mut file) = value.as_ref().map(|value| file_of(value, None, 0)) else {
            continue;
        };
        if let Some(lease) = page.leased.get(key) {
            let is_lock = lease.is_locked || key.as_str().starts_with(LOCKS);
            let Some(now_ms) = now_ms.filter(|_| !is_lock) else {
                continue;
            };
            let Some(left_s) = remaining_s(ring, key).await? else {
                continue;
            };
            let end_ms = now_ms + u64::from(left_s) * 1_000;
            file.metadata.push((EXPIRY.to_owned(), end_ms.to_string()));
        }
        files.push((key.as_str().to_owned(), file));
    }
    Ok((files, page.next.as_ref().map(|key| key.as_str().to_owned())))
}

/// Returns the time that a key's lease has left, unless it has ended.
async fn remaining_s(ring: &impl Ring, key: &Key) -> Result<Option<u32>, ObjectError> {
    let ask = async |call| match ring.call(Call::Strong(StrongCall::Etcd(call))).await? {
        Reply::Strong(StrongReply::Etcd(reply)) => {
            (reply.result).map_err(|error| CallError::unavailable(error.to_string()).into())
        }
        _ => Err(unexpected_reply()),
    };
    let range = Range {
        keys: KeyRange::single(etcd_key(key).unwrap_or_default().to_owned()),
        keys_only: true,
        ..Range::default()
    };
    let EtcdResult::Txn(results) = ask(EtcdCall::Txn(Txn::of(Op::Range(range.into())))).await?
    else {
        return Err(unexpected_reply());
    };
    let lease = results.iter().find_map(|result| match result {
        OpResult::Range { kvs, .. } => kvs.first()?.lease,
        _ => None,
    });
    let Some(id) = lease else {
        return Ok(None);
    };
    match ask(EtcdCall::TimeToLive { id, keys: false }).await? {
        EtcdResult::TimeToLive(status) => Ok(status.map(|it| it.remaining_s)),
        _ => Err(unexpected_reply()),
    }
}

/// Returns the key with this name, if it belongs to the share.
pub(super) fn key_of(share: &Share, name: &str) -> Option<Key> {
    Key::new(name).ok().filter(|key| match share {
        Share::StrongKeys => is_strong(key),
        Share::Keys(prefix) => name.starts_with(prefix) && !is_strong(key),
        Share::Bucket(_) | Share::Settings => false,
    })
}

/// Reads a key.
pub(super) async fn read(ring: &impl Ring, key: Key) -> Result<Object, ObjectError> {
    let consistency = Consistency::Quorum;
    match ring.call(Call::Get { key, consistency }).await {
        Ok(Reply::Value { value, version, .. }) => Ok(versioned(&value, version)),
        Ok(_) => Err(unexpected_reply()),
        Err(CallError::NotFound) => Err(ObjectError::NoSuchKey),
        Err(error) => Err(error.into()),
    }
}

fn versioned(value: &Value, version: Version) -> Object {
    let mut file = file_of(value, merge::kind_of(&version), version.stamp.wall_ms());
    let deadline = expiry::deadline_ms(&version).map(|it| (EXPIRY.to_owned(), it.to_string()));
    file.metadata.extend(deadline);
    file
}

/// Returns the file with a value.
pub(crate) fn file_of(value: &Value, kind: Option<Kind>, time_ms: u64) -> Object {
    let content_type = match value {
        Value::Json(_) => JSON,
        Value::Binary(_) => BINARY,
    };
    let kind = kind.map(|kind| (MERGED_TYPE, kind.as_str()));
    let fields = [(CONTENT_TYPE, content_type)].into_iter().chain(kind);
    Object {
        time_ms,
        md5: Md5::digest(value.bytes()).into(),
        upload: None,
        metadata: (fields.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect(),
        checksum: None,
        content: Content::Inline(value.bytes().clone()),
    }
}

/// The copy of a key.
pub(super) struct Copied {
    pub(super) value: Value,
    kind: Option<Kind>,
    expiry_ms: Option<u64>,
}

impl Copied {
    /// Returns `None` unless the file is a valid copy of a key.
    pub(super) fn new(description: &Description, bytes: Bytes) -> Option<Self> {
        let field = |name: &str| {
            let found = description.metadata.iter().find(|it| it.0 == name);
            found.map(|(_, value)| value.as_str())
        };
        let value = match field(CONTENT_TYPE) {
            Some(JSON) => (Json::parse_bytes(&bytes).is_ok()).then_some(Value::Json(bytes))?,
            _ => Value::Binary(bytes),
        };
        let kind = match field(MERGED_TYPE) {
            Some(name) => Some(Kind::from_name(name)?),
            None => None,
        };
        let expiry_ms = field(EXPIRY).map(str::parse).transpose().ok()?;
        (file_of(&value, None, 0).etag() == description.etag).then_some(Copied {
            value,
            kind,
            expiry_ms,
        })
    }

    /// Returns whether this and a present value are merged values of one type.
    pub(super) fn can_join(&self, present: &Object) -> bool {
        (self.kind).is_some_and(|kind| present.header(MERGED_TYPE) == Some(kind.as_str()))
    }

    pub(super) fn has_expired(&self, now: Stamp) -> bool {
        self.expiry_ms.is_some_and(|end| end <= now.wall_ms())
    }

    /// Returns the call that writes the value, or `None` if it does not fit its type.
    pub(super) fn restoring_call(&self, key: Key, now: Stamp) -> Option<Call> {
        let (value, consistency) = (self.value.clone(), Consistency::Quorum);
        let left_s = (self.expiry_ms).map(|it| it.saturating_sub(now.wall_ms()).div_ceil(1_000));
        Some(match (self.kind, left_s) {
            (Some(kind), _) => Call::Mutate {
                key,
                mutation: Mutation::restoring(kind, value.bytes(), now).ok()?,
                consistency,
            },
            (None, Some(left_s)) if is_strong(&key) => {
                let ttl_s = left_s.clamp(*TTL_S.start(), *TTL_S.end()) as u32;
                Call::Strong(StrongCall::Write {
                    conditions: vec![Condition::Version(key.clone(), None)],
                    step: Step::Put(key, value, LeaseBinding::Granted(ttl_s)),
                })
            }
            (None, _) => Call::Put {
                key,
                value,
                consistency,
                ttl_s: left_s.map(|it| it.clamp(1, *expiry::TTL_S.end()) as u32),
            },
        })
    }
}
