//! The method `transact`: several steps on strong keys, with conditions.

use base64::Engine;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome as StepOutcome, Revision, Step, Transaction,
};
use roundel_base::version::Version;

use super::result::{content, present};
use super::strong::check_strong;
use super::{Calls, Outcome, Raw, Required, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, methods, params};

methods! {
    /// Runs several steps on strong keys atomically.
    transact: Write, Board, Changes, Plain;
}

params! {
    struct Transact {
        /// [{put, get or remove: {key, …}}], run if all conditions in `if` are true
        then: Required<Raw> as "array",
        /// [{key, version or null} or {lease}]
        r#if: Raw as "array",
        /// like then, run if a condition in `if` is false
        r#else: Raw as "array",
    }
}

/// The result of `transact`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Transacted {
    /// Whether all conditions were true.
    pub done: bool,
    /// One for each step; null for a get of a missing key.
    pub results: Vec<Option<StepResult>>,
    pub revision: u64,
}

/// The result of one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StepResult {
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<bool>,
}

/// Not an untagged enum, because serde would first build a tree of whatever the client has sent.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct ConditionText {
    key: Option<Key>,
    version: Option<Version>,
    lease: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum StepText<'a> {
    #[serde(borrow)]
    Put(PutText<'a>),
    Get(KeyText),
    Remove(KeyText),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutText<'a> {
    key: Key,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    ttl_s: Option<u32>,
    lease: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyText {
    key: Key,
}

async fn transact(
    calls: Calls<'_>,
    params: Transact,
    context: &CallContext,
) -> Outcome<Transacted> {
    let conditions = list::<&RawValue>(&params.r#if, "if")?.into_iter();
    let conditions = conditions.map(read_condition).collect::<Outcome<_>>()?;
    let (then, otherwise) = (
        steps(&params.then.0, "then")?,
        steps(&params.r#else, "else")?,
    );
    let call = StrongCall::Transact(Transaction::new(conditions, then, otherwise)?);
    let Reply::Strong(StrongReply::Done {
        answer:
            Answer::Done {
                revision,
                unmet,
                results,
            },
        ..
    }) = calls.call(Call::Strong(call), context).await?
    else {
        return Err(unexpected_reply());
    };
    let results = results.iter().map(|it| step_result(it, revision));
    Ok(Transacted {
        done: unmet.is_none(),
        results: results.collect::<Outcome<_>>()?,
        revision: revision.0,
    })
}

fn list<'a, T: Deserialize<'a>>(argument: &'a Raw, name: &str) -> Outcome<Vec<T>> {
    serde_json::from_str(argument.given().map_or("[]", |it| it.text()))
        .map_err(|error| Failure::params(format!("parameter '{name}' cannot be read: {error}")))
}

fn steps(argument: &Raw, name: &str) -> Outcome<Vec<Step>> {
    let steps = list::<StepText<'_>>(argument, name)?.into_iter();
    steps.map(|step| read_step(step, name)).collect()
}

fn read_step(step: StepText<'_>, name: &str) -> Result<Step, Failure> {
    let step = match step {
        StepText::Get(KeyText { key }) => Step::Get(key),
        StepText::Remove(KeyText { key }) => Step::Remove(key),
        StepText::Put(put) => {
            let value = match (put.value, put.value_base64) {
                (Some(json), None) => Value::Json(Bytes::copy_from_slice(json.get().as_bytes())),
                (None, Some(text)) => {
                    let bytes = base64::engine::general_purpose::STANDARD.decode(text.as_bytes());
                    let bytes = bytes.map_err(|_| {
                        Failure::params("'value_base64' must be base64 with padding (RFC 4648 §4)")
                    })?;
                    Value::Binary(bytes.into())
                }
                _ => {
                    return Err(Failure::params(
                        "each put needs 'value' (any JSON) or 'value_base64' (bytes), but not \
                         both",
                    ));
                }
            };
            let expiring = put.ttl_s.map(|ttl_s| LeaseBinding::with_ttl(ttl_s.into()));
            let binding = match (expiring, put.lease) {
                (Some(Ok(binding)), None) => binding,
                (None, Some(lease)) => LeaseBinding::Lease(Revision(lease)),
                (None, None) => LeaseBinding::Free,
                _ => {
                    return Err(Failure::params(
                        "a put takes 'ttl_s' (1 second to 30 days) or 'lease', but not both",
                    ));
                }
            };
            Step::Put(put.key, value, binding)
        }
    };
    let (Step::Put(key, ..) | Step::Get(key) | Step::Remove(key)) = &step;
    check_strong(key, name)?;
    Ok(step)
}

fn read_condition(json: &RawValue) -> Result<Condition, Failure> {
    let object = Some(json.get()).filter(|text| text.starts_with('{'));
    let text = object.and_then(|text| serde_json::from_str(text).ok());
    let text: ConditionText = text.unwrap_or_default();
    match (text.key, text.version, text.lease) {
        (None, None, Some(lease)) => Ok(Condition::Held(Revision(lease))),
        (Some(key), version, None) => {
            check_strong(&key, "if")?;
            Ok(Condition::Version(key, version.map(Into::into)))
        }
        _ => Err(Failure::params(
            "parameter 'if' cannot be read: a condition needs either 'key' and 'version' (from \
             an earlier response, or null), or 'lease'",
        )),
    }
}

fn step_result(result: &StepOutcome, revision: Revision) -> Outcome<Option<StepResult>> {
    let mut row = StepResult::default();
    match result {
        StepOutcome::Put => row.version = Some(Version::from(revision).to_string()),
        StepOutcome::Removed(removed) => row.removed = Some(*removed),
        StepOutcome::Found(None) => return Ok(None),
        StepOutcome::Found(Some((value, revision))) => {
            (row.value, row.value_base64) = content(value)?;
            row.version = Some(Version::from(*revision).to_string());
        }
    }
    Ok(Some(row))
}
