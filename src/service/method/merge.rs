//! The methods that change merged values: counters, sets and maps.
//!
//! `base/merge` defines the semantics and the limits.

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::item::{Key, Value};
use roundel_base::merge::{COUNT_MAX, Kind, MergeError, Mutation};
use roundel_base::strong::is_strong;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Json;

use super::argument::{Args, CONSISTENCY, KEY};
use super::shape::{Content, CoverageRow, json, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes};
use crate::Failure;

/// The only built-in write whose repetition changes the result.
pub(crate) const ADD_COUNT: &str = "add_count";

const ELEMENTS: &[Param] = &[
    KEY,
    Param::required("elements", "1 to 64 texts of 1 to 1,024 bytes"),
    CONSISTENCY,
];

const fn method(
    name: &'static str,
    params: &'static [Param],
    doc: &'static str,
    run: Run,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(params),
        result: "{key, type, value, version, acks, hinted, degraded}",
        doc,
        run,
    }
}

/// The methods for merged values.
pub(super) const METHODS: &[Method] = &[
    method(
        ADD_COUNT,
        &[
            KEY,
            Param::optional("by", "a whole number, 1 by default"),
            CONSISTENCY,
        ],
        "Adds a number to a counter, which starts at 0.",
        Run::Board {
            call: |args| call(args, count(args.raw("by"))?),
            result: |_, args, reply| result(args, reply, Kind::Counter),
        },
    ),
    method(
        "add_elements",
        ELEMENTS,
        "Adds elements to a set, which starts empty.",
        Run::Board {
            call: |args| call(args, Mutation::AddElements(names(args, "elements")?)),
            result: |_, args, reply| result(args, reply, Kind::Set),
        },
    ),
    method(
        "remove_elements",
        ELEMENTS,
        "Removes elements from a set.",
        Run::Board {
            call: |args| call(args, Mutation::RemoveElements(names(args, "elements")?)),
            result: |_, args, reply| result(args, reply, Kind::Set),
        },
    ),
    method(
        "set_fields",
        &[
            KEY,
            Param::required("fields", "an object of 1 to 64 names with any JSON"),
            CONSISTENCY,
        ],
        "Sets fields of a map, and keeps its other fields.",
        Run::Board {
            call: |args| call(args, Mutation::SetFields(fields(args)?)),
            result: |_, args, reply| result(args, reply, Kind::Map),
        },
    ),
    method(
        "remove_fields",
        &[KEY, Param::required("fields", "1 to 64 names"), CONSISTENCY],
        "Removes fields from a map.",
        Run::Board {
            call: |args| call(args, Mutation::RemoveFields(names(args, "fields")?)),
            result: |_, args, reply| result(args, reply, Kind::Map),
        },
    ),
];

/// Builds the call for a change. An invalid change is refused here, so that it holds no memory
/// while it waits, and so that a dry run refuses it too.
pub(crate) fn mutate(
    key: Key,
    mutation: Mutation,
    consistency: Consistency,
) -> Result<Call, Failure> {
    if is_strong(&key) {
        return Err(MergeError::StrongKey.into());
    }
    mutation.check()?;
    Ok(Call::Mutate {
        key,
        mutation,
        consistency,
    })
}

/// Parses the amount of a count, which is 1 if it is omitted or null.
pub(crate) fn count(by: Option<Json<'_>>) -> Result<Mutation, Failure> {
    let text = by.filter(|by| !by.is_null()).map_or("1", |by| by.text());
    match text.parse() {
        Ok(by) if (-COUNT_MAX..=COUNT_MAX).contains(&by) => Ok(Mutation::Count(by)),
        Ok(_) => Err(MergeError::OutOfRange.into()),
        _ => Err(Failure::params(format!(
            "parameter 'by' must be a whole number from -{COUNT_MAX} to {COUNT_MAX}, without \
             quotes; to count fractions, use a smaller unit"
        ))),
    }
}

/// Parses the `type` and the value of a put that creates a merged value.
pub(crate) fn replacement(type_name: &str, value: Value) -> Result<Mutation, Failure> {
    let kind = Kind::from_name(type_name).ok_or_else(|| {
        Failure::params(
            "parameter 'type' must be \"pncounter\", \"orset\" or \"lwwmap\"; leave it out for a \
             plain value",
        )
    })?;
    match value {
        Value::Json(json) => Ok(Mutation::Replace { kind, json }),
        Value::Binary(_) => Err(MergeError::WrongShape(kind).into()),
    }
}

fn call(args: &Args<'_>, mutation: Mutation) -> Result<Call, Failure> {
    let key = args.key_required("key")?;
    let consistency = args.consistency(&key)?;
    mutate(key, mutation, consistency)
}

fn names(args: &Args<'_>, parameter: &str) -> Result<Vec<String>, Failure> {
    let list = args.raw(parameter).unwrap_or(Json::NULL);
    serde_json::from_slice(list.text().as_bytes()).map_err(|_| {
        Failure::params(format!(
            "parameter '{parameter}' must be an array of texts; write it like [\"a\", \"7\"]"
        ))
    })
}

fn fields(args: &Args<'_>) -> Result<Vec<(String, Bytes)>, Failure> {
    let members = args.raw("fields").and_then(|fields| fields.members());
    let members = members.ok_or_else(|| {
        Failure::params("parameter 'fields' must be an object; write it like {\"name\": 1}")
    })?;
    let fields = members.into_iter().map(|(name, value)| {
        let json = Bytes::copy_from_slice(value.text().as_bytes());
        (name.into_owned(), json)
    });
    Ok(fields.collect())
}

#[derive(Serialize)]
struct ChangeResult<'a> {
    key: Key,
    #[serde(rename = "type")]
    kind: &'static str,
    value: &'a RawValue,
    version: Version,
    #[serde(flatten)]
    covered: CoverageRow,
}

fn result(args: &Args<'_>, reply: Reply, kind: Kind) -> Outcome {
    let Reply::Mutated {
        value,
        version,
        coverage,
        ..
    } = reply
    else {
        return Err(unexpected_reply());
    };
    // A removal from a key without a value leaves the key as it is, and reports it as empty.
    let empty = if kind == Kind::Map { b"{}" } else { b"[]" };
    let value = value.unwrap_or(Value::Json(Bytes::from_static(empty)));
    let Content::Value(value) = Content::of(&value)? else {
        return Err(MergeError::Unreadable.into());
    };
    json(&ChangeResult {
        key: args.key_required("key")?,
        kind: kind.as_str(),
        value,
        version,
        covered: coverage.into(),
    })
}
