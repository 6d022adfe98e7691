//! The methods that change merged values: counters, sets and maps.
//!
//! `base/merge` defines the semantics and the limits.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::item::{Key, Value};
use roundel_base::merge::{COUNT_MAX, Kind, MergeError, Mutation};
use roundel_base::strong::is_strong;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Json;

use super::argument::consistency;
use super::result::content;
use super::{Calls, Outcome, Raw, Required, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, methods, params};

/// The only built-in write whose repetition changes the result.
pub(crate) const ADD_COUNT: &str = "add_count";

methods! {
    /// Adds a number to a counter, which starts at 0.
    add_count: Write, Board, Changes, Plain;
    /// Adds elements to a set, which starts empty.
    add_elements: Write, Board, Changes, Plain;
    /// Removes elements from a set.
    remove_elements: Write, Board, Changes, Plain;
    /// Sets fields of a map, and keeps its other fields.
    set_fields: Write, Board, Changes, Plain;
    /// Removes fields from a map.
    remove_fields: Write, Board, Changes, Plain;
}

params! {
    struct Count {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// a whole number, 1 by default
        by: Raw as "integer",
        /// "one", "quorum" or "all"
        consistency: Option<String>,
    }

    struct Elements {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// 1 to 64 texts of 1 to 1,024 bytes
        elements: Vec<String>,
        /// "one", "quorum" or "all"
        consistency: Option<String>,
    }

    struct Fields {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// an object of 1 to 64 names with any JSON
        fields: Required<Raw> as "object",
        /// "one", "quorum" or "all"
        consistency: Option<String>,
    }

    struct FieldNames {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// 1 to 64 names
        fields: Vec<String>,
        /// "one", "quorum" or "all"
        consistency: Option<String>,
    }
}

/// A merged value after a change.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Merged<V = Version> {
    #[schemars(with = "String")]
    pub key: Key,
    #[serde(rename = "type")]
    pub kind: String,
    pub value: Box<RawValue>,
    #[schemars(with = "String")]
    pub version: V,
    #[serde(default)]
    pub acks: usize,
    #[serde(default)]
    pub hinted: usize,
    #[serde(default)]
    pub degraded: bool,
}

async fn add_count(calls: Calls<'_>, params: Count, context: &CallContext) -> Outcome<Merged> {
    let mutation = (Kind::Counter, count(params.by.json())?);
    change(calls, params.key, mutation, params.consistency, context).await
}

async fn add_elements(
    calls: Calls<'_>,
    params: Elements,
    context: &CallContext,
) -> Outcome<Merged> {
    let mutation = (Kind::Set, Mutation::AddElements(params.elements));
    change(calls, params.key, mutation, params.consistency, context).await
}

async fn remove_elements(
    calls: Calls<'_>,
    params: Elements,
    context: &CallContext,
) -> Outcome<Merged> {
    let mutation = (Kind::Set, Mutation::RemoveElements(params.elements));
    change(calls, params.key, mutation, params.consistency, context).await
}

async fn set_fields(calls: Calls<'_>, params: Fields, context: &CallContext) -> Outcome<Merged> {
    let reason = "parameter 'fields' must be an object; write it like {\"name\": 1}";
    let members = params.fields.0.json().and_then(|it| it.members());
    let fields = members.ok_or_else(|| Failure::params(reason))?.into_iter();
    let fields = fields.map(|(name, value)| (name.into_owned(), value.text().to_owned().into()));
    let mutation = (Kind::Map, Mutation::SetFields(fields.collect()));
    change(calls, params.key, mutation, params.consistency, context).await
}

async fn remove_fields(
    calls: Calls<'_>,
    params: FieldNames,
    context: &CallContext,
) -> Outcome<Merged> {
    let mutation = (Kind::Map, Mutation::RemoveFields(params.fields));
    change(calls, params.key, mutation, params.consistency, context).await
}

async fn change(
    calls: Calls<'_>,
    key: Key,
    (kind, mutation): (Kind, Mutation),
    level: Option<String>,
    context: &CallContext,
) -> Outcome<Merged> {
    let call = mutate(key.clone(), mutation, consistency(level, &key)?)?;
    let Reply::Mutated {
        value,
        version,
        coverage,
        ..
    } = calls.call(call, context).await?
    else {
        return Err(unexpected_reply());
    };
    // A removal from a key without a value leaves the key as it is, and reports it as empty.
    let empty = if kind == Kind::Map { b"{}" } else { b"[]" };
    let value = value.unwrap_or(Value::Json(Bytes::from_static(empty)));
    Ok(Merged {
        key,
        kind: kind.as_str().into(),
        value: content(&value)?.0.ok_or(MergeError::Unreadable)?,
        version,
        acks: coverage.acks,
        hinted: coverage.hinted,
        degraded: coverage.degraded,
    })
}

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
