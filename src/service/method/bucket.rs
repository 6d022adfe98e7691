//! The key-value methods: `put`, `get`, `remove`, `list_items` and `scan_items`.
//!
//! `proto/replication` defines the semantics of the operations and their quorums.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::call::{Call, PageRequest, Reply, StrongCall};
use roundel_base::expiry;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::is_strong;
use roundel_base::strong::request::{LeaseBinding, Revision, Step};
use roundel_base::time::UNSET_BELOW_MS;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::argument::{consistency, within};
use super::result::{content, is_default, present, type_name};
use super::{
    CallOptions, Calls, Outcome, Prefix, Raw, Seconds, StoredValue, merge, strong, unexpected_reply,
};
use crate::context::CallContext;
use crate::{Environment, Failure, methods, params};

methods! {
    /// Stores a value under a key, and waits until the requested number of replicas is on disk.
    put: Write, Board, Changes, Plain;
    /// Reads the value under a key.
    get: Read, Board, Reads, Plain;
    /// Removes a key and reports whether it had a value.
    remove: Write, Board, Changes, Plain;
    /// Lists one page of the items stored on this board, in key order.
    list_items: Read, Board, Reads, Plain;
    /// Lists one page of the items in the whole ring, in key order.
    scan_items: Read, Board, Reads, Plain;
}

params! {
    struct Put {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// any JSON
        value: StoredValue,
        /// "one", "quorum" or "all"
        consistency: Option<String>,
        /// bytes in base64, instead of value
        value_base64: Option<Bytes>,
        /// strong keys only: the expected current version, or null if the key must not exist
        expect: Raw as "string null",
        /// remove the key after this many seconds
        ttl_s: Seconds,
        /// strong keys only: remove the key when this lease ends
        lease: Option<Revision>,
        /// strong keys only: succeed only while this lease is valid
        held: Option<Revision>,
        /// false: do not fire triggers; requires the scope admin
        triggers: Option<bool>,
        /// "pncounter", "orset" or "lwwmap": store a merged value
        r#type: Option<String>,
    }

    struct Get {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// "one", "quorum" or "all"
        consistency: Option<String>,
    }

    struct Remove {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// "one", "quorum" or "all"
        consistency: Option<String>,
        /// strong keys only: the expected current version, or null if the key must not exist
        expect: Raw as "string null",
        /// strong keys only: succeed only while this lease is valid
        held: Option<Revision>,
    }

    struct Listing {
        /// text
        prefix: Prefix,
        /// 1 to 1,000
        limit: Option<u64> = 1..=limit::PAGE_ITEMS_MAX as u64,
        /// a key
        after: Option<Key>,
        /// a key
        before: Option<Key>,
        /// true: in descending order
        reverse: Option<bool>,
    }
}

// The type parameters let a client read ids as plain text.
/// The result of `put` and `remove`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Written<N = Id, V = Version> {
    #[schemars(with = "String")]
    pub key: Key,
    /// The key's primary.
    #[schemars(with = "String")]
    pub node: N,
    /// For `remove`: whether the key had a value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<bool>,
    #[schemars(with = "String")]
    pub version: V,
    /// The replicas that have answered; for a write, those that have the value on disk.
    #[serde(default)]
    pub acks: usize,
    /// The boards that stand in for offline replicas.
    #[serde(default)]
    pub hinted: usize,
    /// Whether a replica was offline.
    #[serde(default)]
    pub degraded: bool,
    /// Whether the value is only in this board's memory so far.
    #[serde(default, skip_serializing_if = "is_default")]
    pub buffered: bool,
}

/// The result of `get`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Found<K = Key, V = Version> {
    #[schemars(with = "String")]
    pub key: K,
    /// The value exactly as it was stored, if it is JSON.
    #[serde(
        deserialize_with = "present",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub value: Option<Box<RawValue>>,
    /// The value, if it is binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "type")]
    pub kind: Option<String>,
    #[schemars(with = "String")]
    pub version: V,
    /// When an ordinary key was written, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_ms: Option<u64>,
    /// When the value of an ordinary key expires, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The replicas that have answered; for a write, those that have the value on disk.
    #[serde(default)]
    pub acks: usize,
    /// The boards that stand in for offline replicas.
    #[serde(default)]
    pub hinted: usize,
    /// Whether a replica was offline.
    #[serde(default)]
    pub degraded: bool,
}

/// One page of items, in key order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Page<I = Item> {
    pub items: Vec<I>,
    /// The `after` of the next page, or its `before` in reverse order.
    pub next: Option<String>,
    /// For a scan: whether a board was offline, so that items may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<bool>,
}

/// An item of a page.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Item<V = Version> {
    #[schemars(with = "String")]
    pub key: Key,
    /// The value exactly as it was stored, if it is JSON.
    #[serde(
        deserialize_with = "present",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub value: Option<Box<RawValue>>,
    /// The value, if it is binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "type")]
    pub kind: Option<String>,
    #[schemars(with = "String")]
    pub version: V,
    /// When the value of an ordinary key expires, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The time to live of the item's lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u32>,
    /// Whether the item is a lock or is bound to one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locked: bool,
}

async fn put(calls: Calls<'_>, params: Put, context: &CallContext) -> Outcome<Written> {
    let (key, value) = (params.key, value(params.value, params.value_base64)?);
    let consistency = consistency(params.consistency, &key)?;
    let conditions = strong::conditions(&key, &params.expect, params.held)?;
    let ttl_s = ordinary_ttl(&key, params.ttl_s.0, params.r#type.is_some())?;
    let lease_ttl = Seconds(params.ttl_s.0.filter(|_| ttl_s.is_none()));
    let binding = strong::binding(&key, lease_ttl, params.lease)?;
    let call = match params.r#type {
        Some(name) => merge::mutate(key.clone(), merge::replacement(&name, value)?, consistency)?,
        None if conditions.is_empty() && binding == LeaseBinding::Free => Call::Put {
            key: key.clone(),
            value,
            consistency,
            ttl_s,
        },
        None => Call::Strong(StrongCall::Write {
            conditions,
            step: Step::Put(key.clone(), value, binding),
        }),
    };
    let options = CallOptions {
        skips_triggers: params.triggers == Some(false),
        watches_one_key: false,
    };
    let reply = calls.call_with(call, options, context).await?;
    Ok(Written {
        removed: None,
        ..written(calls.env(), key, reply)?
    })
}

async fn get(calls: Calls<'_>, params: Get, context: &CallContext) -> Outcome<Found> {
    let consistency = consistency(params.consistency, &params.key)?;
    let key = params.key.clone();
    let Reply::Value {
        value,
        version,
        coverage,
    } = calls.call(Call::Get { key, consistency }, context).await?
    else {
        return Err(unexpected_reply());
    };
    let (value, value_base64) = content(&value)?;
    Ok(Found {
        key: params.key,
        value,
        value_base64,
        kind: type_name(&version).map(Into::into),
        version,
        written_ms: written_ms(&version),
        expires_ms: expiry::deadline_ms(&version),
        acks: coverage.acks,
        hinted: coverage.hinted,
        degraded: coverage.degraded,
    })
}

async fn remove(calls: Calls<'_>, params: Remove, context: &CallContext) -> Outcome<Written> {
    let key = params.key.clone();
    let consistency = consistency(params.consistency, &key)?;
    let conditions = strong::conditions(&key, &params.expect, params.held)?;
    let call = match conditions.is_empty() {
        true => Call::Remove { key, consistency },
        false => Call::Strong(StrongCall::Write {
            conditions,
            step: Step::Remove(key),
        }),
    };
    written(calls.env(), params.key, calls.call(call, context).await?)
}

async fn list_items(calls: Calls<'_>, params: Listing, context: &CallContext) -> Outcome<Page> {
    let page = page(calls.call(Call::ListItems(params.into()), context).await?)?;
    Ok(Page {
        degraded: None,
        ..page
    })
}

async fn scan_items(calls: Calls<'_>, params: Listing, context: &CallContext) -> Outcome<Page> {
    page(calls.call(Call::ScanItems(params.into()), context).await?)
}

impl From<Listing> for PageRequest {
    fn from(params: Listing) -> Self {
        PageRequest {
            prefix: params.prefix.0,
            after: params.after,
            limit: params.limit.map_or(limit::PAGE_ITEMS_MAX, |it| it as usize),
            before: params.before,
            is_reverse: params.reverse == Some(true),
        }
    }
}

/// Returns the value of a put, from exactly one of `value` and `value_base64`.
pub fn value(json: StoredValue, bytes: Option<Bytes>) -> Outcome<Value> {
    match (json.0, bytes.map(Value::Binary)) {
        (Some(value), None) | (None, Some(value)) => check_value_size(value),
        (None, None) => Err(Failure::params(
            "put needs parameter 'value' (any JSON) or 'value_base64' (bytes); add one",
        )),
        (Some(_), Some(_)) => Err(Failure::params(
            "put takes 'value' or 'value_base64', not both; leave one out",
        )),
    }
}

/// Checks the time to live of a put. Returns `None` for a strong key, which has a lease instead.
pub fn ordinary_ttl(key: &Key, ttl_s: Option<u64>, is_merged: bool) -> Outcome<Option<u32>> {
    match ttl_s.filter(|_| !is_strong(key)) {
        Some(_) if is_merged => Err(Failure::params(
            "a merged value cannot expire; leave 'ttl_s' or 'type' out",
        )),
        Some(ttl_s) => Ok(Some(within("ttl_s", Some(ttl_s), expiry::TTL_S)? as u32)),
        None => Ok(None),
    }
}

/// Returns the time of a write in milliseconds since 1970. A strong key's version has none, nor has
/// that of a board without a clock.
pub(crate) fn written_ms(version: &Version) -> Option<u64> {
    Some(version.stamp.wall_ms()).filter(|it| *it >= UNSET_BELOW_MS && version.node != Id::ZERO)
}

/// Returns the value, unless it is too large to store.
pub fn check_value_size(value: Value) -> Result<Value, Failure> {
    let got = value.bytes().len();
    if got > limit::VALUE_BYTES_MAX {
        return Err(Failure::new(
            Code::TooLarge,
            format!(
                "the value has {got} bytes, but the limit is {}; store it in several smaller \
                 pieces",
                limit::VALUE_BYTES_MAX
            ),
        ));
    }
    Ok(value)
}

fn written(env: &Environment, key: Key, reply: Reply) -> Outcome<Written> {
    let (node, version, existed, coverage) = match reply {
        Reply::Written {
            node,
            version,
            existed,
            coverage,
        } => (node, version, existed, coverage),
        Reply::Mutated {
            version, coverage, ..
        } => (env.id, version, false, coverage),
        _ => return Err(unexpected_reply()),
    };
    Ok(Written {
        key,
        node,
        removed: Some(existed),
        version,
        acks: coverage.acks,
        hinted: coverage.hinted,
        degraded: coverage.degraded,
        buffered: coverage.is_buffered,
    })
}

/// Converts the reply to a scan, and omits its tombstones.
pub(crate) fn page(reply: Reply) -> Outcome<Page> {
    let Reply::Page {
        items: records,
        next,
        degraded,
        leased,
    } = reply
    else {
        return Err(unexpected_reply());
    };
    let mut items = Vec::with_capacity(records.len());
    for item in records {
        let Some(stored) = &item.record.value else {
            continue;
        };
        let ((value, value_base64), lease) = (content(stored)?, leased.get(&item.key));
        items.push(Item {
            key: item.key,
            value,
            value_base64,
            kind: type_name(&item.record.version).map(Into::into),
            version: item.record.version,
            expires_ms: expiry::deadline_ms(&item.record.version),
            ttl_s: lease.map(|it| it.ttl_s),
            locked: lease.is_some_and(|it| it.is_locked),
        });
    }
    Ok(Page {
        items,
        next: next.map(Into::into),
        degraded: Some(degraded),
    })
}
