//! The key-value methods: `put`, `get`, `remove`, `list_items` and `scan_items`.
//!
//! `proto/replication` defines the semantics of the operations and their quorums.

use bytes::Bytes;
use serde::Serialize;

use crate::{Environment, Failure};
use roundel_base::call::{Call, PageRequest, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::argument::{Args, CONSISTENCY, KEY};
use super::shape::{Content, CoverageRow, ItemRow, items, json, type_name, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes, merge, strong};

const PAGE: &[Param] = &[
    Param::optional("prefix", "text"),
    Param::optional("limit", "1 to 1,000"),
    Param::optional("after", "a key"),
];

/// The key-value methods.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "put",
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[
            KEY,
            Param::optional("value", "any JSON"),
            CONSISTENCY,
            Param::optional("value_base64", "bytes in base64, instead of value"),
            strong::EXPECT,
            strong::TTL,
            strong::LEASE,
            strong::HELD,
            Param::optional(
                "triggers",
                "false: do not fire triggers; requires the scope admin",
            ),
            Param::optional(
                "type",
                "\"pncounter\", \"orset\" or \"lwwmap\": store a merged value",
            ),
        ]),
        result: "{key, node, version, acks, hinted, degraded}",
        doc: "Stores a value under a key, and waits until the requested number of replicas is on \
             disk.",
        run: Run::Board {
            call: |args| {
                let (key, value) = (args.key_required("key")?, value(args)?);
                let consistency = args.consistency(&key)?;
                args.skips_triggers()?;
                let strong = strong::put(args, &key, &value)?;
                if let Some(name) = args.text_of("type")? {
                    return merge::mutate(key, merge::replacement(&name, value)?, consistency);
                }
                Ok(strong.unwrap_or(Call::Put {
                    key,
                    value,
                    consistency,
                }))
            },
            result: |env, args, reply| write_result(env, args, reply, false),
        },
    },
    Method {
        name: "get",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[KEY, CONSISTENCY]),
        result: "{key, value | value_base64, type?, version, acks, hinted, degraded}",
        doc: "Reads the value under a key.",
        run: Run::Board {
            call: |args| {
                let key = args.key_required("key")?;
                let consistency = args.consistency(&key)?;
                Ok(Call::Get { key, consistency })
            },
            result: get_result,
        },
    },
    Method {
        name: "remove",
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[KEY, CONSISTENCY, strong::EXPECT, strong::HELD]),
        result: "{key, node, removed, version, acks, hinted, degraded}",
        doc: "Removes a key and reports whether it had a value.",
        run: Run::Board {
            call: |args| {
                let key = args.key_required("key")?;
                let consistency = args.consistency(&key)?;
                let strong = strong::remove(args, &key)?;
                Ok(strong.unwrap_or(Call::Remove { key, consistency }))
            },
            result: |env, args, reply| write_result(env, args, reply, true),
        },
    },
    Method {
        name: "list_items",
        aliases: &["list-items"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(PAGE),
        result: "{items: [{key, value | value_base64, type?, version}], next}",
        doc: "Lists one page of the items stored on this board, in key order.",
        run: Run::Board {
            call: |args| page_request(args).map(Call::ListItems),
            result: |_, _, reply| page_result(&reply, false),
        },
    },
    Method {
        name: "scan_items",
        aliases: &["scan-items"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(PAGE),
        result: "{items: [{key, value | value_base64, type?, version, ttl_s?, locked?}], next, \
                 degraded}",
        doc: "Lists one page of the items in the whole ring, in key order.",
        run: Run::Board {
            call: |args| page_request(args).map(Call::ScanItems),
            result: |_, _, reply| page_result(&reply, true),
        },
    },
];

/// Returns the value of a put, from exactly one of `value` and `value_base64`.
pub fn value(args: &Args<'_>) -> Result<Value, Failure> {
    let value = match (args.raw("value"), args.base64("value_base64")?) {
        (Some(json), None) => Value::Json(Bytes::copy_from_slice(json.text().as_bytes())),
        (None, Some(bytes)) => Value::Binary(bytes),
        (None, None) => {
            return Err(Failure::params(
                "put needs parameter 'value' (any JSON) or 'value_base64' (bytes); add one",
            ));
        }
        (Some(_), Some(_)) => {
            return Err(Failure::params(
                "put takes 'value' or 'value_base64', not both; leave one out",
            ));
        }
    };
    check_value_size(value)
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

fn page_request(args: &Args<'_>) -> Result<PageRequest, Failure> {
    Ok(PageRequest {
        prefix: args.prefix()?,
        after: args.key("after")?,
        limit: args
            .number("limit", 1, limit::PAGE_ITEMS_MAX)?
            .unwrap_or(limit::PAGE_ITEMS_MAX),
    })
}

#[derive(Serialize)]
struct WriteResult<'a> {
    key: &'a str,
    node: Id,
    #[serde(skip_serializing_if = "Option::is_none")]
    removed: Option<bool>,
    version: Version,
    #[serde(flatten)]
    covered: CoverageRow,
}

fn write_result(env: &Environment, args: &Args<'_>, reply: Reply, remove: bool) -> Outcome {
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
    json(&WriteResult {
        key: &args.text_required("key")?,
        node,
        removed: remove.then_some(existed),
        version,
        covered: coverage.into(),
    })
}

#[derive(Serialize)]
struct GetResult<'a> {
    key: &'a str,
    #[serde(flatten)]
    content: Content<'a>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    version: Version,
    #[serde(flatten)]
    covered: CoverageRow,
}

fn get_result(_: &Environment, args: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Value {
        value,
        version,
        coverage,
    } = reply
    else {
        return Err(unexpected_reply());
    };
    json(&GetResult {
        key: &args.text_required("key")?,
        content: Content::of(&value)?,
        kind: type_name(&version),
        version,
        covered: coverage.into(),
    })
}

#[derive(Serialize)]
struct Page<'a> {
    items: Vec<ItemRow<'a>>,
    next: Option<&'a Key>,
    #[serde(skip_serializing_if = "Option::is_none")]
    degraded: Option<bool>,
}

/// Renders a page of items. That of a scan also says whether items may be missing.
pub(crate) fn page_result(reply: &Reply, scan: bool) -> Outcome {
    let Reply::Page {
        items: rows,
        next,
        degraded,
        leased,
    } = reply
    else {
        return Err(unexpected_reply());
    };
    json(&Page {
        items: items(rows, leased)?,
        next: next.as_ref(),
        degraded: scan.then_some(*degraded),
    })
}
