//! The methods for strong keys: transactions, watches and locks. Put, get and remove are the
//! ordinary key-value methods, with conditions.

use base64::Engine;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::health;
use crate::{Environment, Failure};
use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::health::Board;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::bounds;
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome as StepOutcome, Revision, Step, Transaction,
};
use roundel_base::strong::{LOCKS, PREFIX, is_strong};
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::argument::{Args, revision, seconds};
use super::shape::{Content, json, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes, watch};

/// The first of a put's parameters for strong keys. Remove takes only `expect` and `held`.
pub(super) const EXPECT: Param = Param::optional(
    "expect",
    "strong keys only: the expected current version, or null if the key must not exist",
);
pub(super) const TTL: Param = Param::optional(
    "ttl_s",
    "strong keys only: remove the key after this many seconds",
);
pub(super) const LEASE: Param = Param::optional(
    "lease",
    "strong keys only: remove the key when this lease ends",
);
pub(super) const HELD: Param = Param::optional(
    "held",
    "strong keys only: succeed only while this lease is valid",
);
const TIMED_KEYS_MAX: usize = 100;
const LEASE_REQUIRED: Param = Param::required("lease", "a lease, as returned by take_lock");

/// The methods for strong keys.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "transact",
        aliases: &[],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[
            Param::required(
                "then",
                "[{put, get or remove: {key, …}}], run if all conditions in `if` are true",
            ),
            Param::optional("if", "[{key, version or null} or {lease}]"),
            Param::optional("else", "like then, run if a condition in `if` is false"),
        ]),
        result: "{done, results, revision}",
        doc: "Runs several steps on strong keys atomically.",
        run: Run::Board {
            call: |args| transaction(args).map(|it| Call::Strong(StrongCall::Transact(it))),
            result: transaction_result,
        },
    },
    Method {
        name: "watch_items",
        aliases: &["watch-items"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[
            Param::required("prefix", "text that begins with strong/"),
            Param::optional("since", "`since` from the previous response"),
            Param::optional("wait_s", "0 to 60 seconds, 30 by default"),
            Param::optional("after", "`next` from the previous response"),
            Param::optional("exact", "true: `prefix` is one complete key"),
        ]),
        result: "{items: [{key, value | value_base64 | removed, version}], since, whole, next}",
        doc: "Waits until a strong key, or any strong key with a prefix, changes.",
        run: Run::Board {
            call: watch::call,
            result: watch::result,
        },
    },
    Method {
        name: "take_lock",
        aliases: &["take-lock"],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[
            Param::required("name", "text"),
            Param::optional("ttl_s", "5 to 3,600 seconds, 15 by default"),
            Param::optional("wait_s", "0 to 30 seconds"),
            Param::optional("value", "any JSON that identifies the lock's holder"),
        ]),
        result: "{lease, ttl_s}",
        doc: "Acquires a lock (the key strong/lock/NAME) and holds it until its lease ends.",
        run: Run::Board {
            call: lock_call,
            result: lease_result,
        },
    },
    Method {
        name: "renew_lease",
        aliases: &["renew-lease"],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[LEASE_REQUIRED]),
        result: "{lease, ttl_s}",
        doc: "Renews a lease for its full duration.",
        run: Run::Board {
            call: |args| Ok(Call::Strong(StrongCall::Renew(lease_required(args)?))),
            result: lease_result,
        },
    },
    Method {
        name: "end_lease",
        aliases: &["end-lease"],
        reads: false,
        scope: Scope::Write,
        takes: Takes::Params(&[LEASE_REQUIRED]),
        result: "{removed}",
        doc: "Ends a lease and removes the keys attached to it.",
        run: Run::Board {
            call: |args| Ok(Call::Strong(StrongCall::End(lease_required(args)?))),
            result: |_, _, reply| match reply {
                Reply::Strong(StrongReply::Done {
                    answer: Answer::Ended(count),
                    ..
                }) => json(&Ended { removed: count > 0 }),
                _ => Err(unexpected_reply()),
            },
        },
    },
    Method {
        name: "get_strong_state",
        aliases: &["get-strong-state"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{state, epoch, revision, leader, voters, absent, needed, election, items, bytes, \
                 leases, reason}",
        doc: "Shows the voters for strong keys and how much is stored.",
        run: Run::Board {
            call: |_| Ok(Call::Strong(StrongCall::State)),
            result: state_result,
        },
    },
    Method {
        name: "get_strong_times",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[Param::required("keys", "up to 100 strong keys")]),
        result: "{leader, keys: [{key, version, age_ms, is_older, lease, left_ms}]}",
        doc: "Shows when strong keys were written, and when they expire. Only the leader lists \
              them. `is_older` marks a write under an earlier leader, whose age is a lower bound.",
        run: Run::Board {
            call: times_call,
            result: times_result,
        },
    },
];

fn times_call(args: &Args<'_>) -> Result<Call, Failure> {
    let keys = (args.raw("keys")).and_then(|it| serde_json::from_str::<Vec<Key>>(it.text()).ok());
    let keys = keys.filter(|it| it.len() <= TIMED_KEYS_MAX);
    keys.map(Call::StrongTimes).ok_or_else(|| {
        Failure::params(format!(
            "parameter 'keys' must be a list of at most {TIMED_KEYS_MAX} keys; send more in \
             several calls"
        ))
    })
}

fn times_result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Strong(StrongReply::Times { leader, keys }) = reply else {
        return Err(unexpected_reply());
    };
    let rows = keys.iter().map(|it| {
        serde_json::json!({"key": it.key, "version": Version::from(it.revision),
            "age_ms": it.age.as_millis(), "is_older": it.is_older,
            "lease": it.lease.map(|(lease, _)| lease.0),
            "left_ms": it.lease.map(|(_, left)| left.as_millis())})
    });
    json(&serde_json::json!({"leader": leader, "keys": Vec::from_iter(rows)}))
}

fn lease_required(args: &Args<'_>) -> Result<Revision, Failure> {
    let lease = revision(args, "lease")?;
    lease.ok_or_else(|| Failure::params("parameter 'lease' is null; give the number of a lease"))
}

/// Returns the version that the key must have, if one was given. Null means that it must not exist.
fn expected(args: &Args<'_>) -> Result<Option<Option<Revision>>, Failure> {
    let Some(value) = args.raw("expect") else {
        return Ok(None);
    };
    if value.is_null() {
        return Ok(Some(None));
    }
    let version = value
        .as_string()
        .and_then(|text| text.parse::<Version>().ok());
    let version = version.ok_or_else(|| {
        Failure::params(
            "parameter 'expect' must be a `version` from an earlier response, or null if the key \
             must not exist",
        )
    })?;
    Ok(Some(Some(version.into())))
}

/// Returns the conditions of a put or a remove.
fn conditions(args: &Args<'_>, key: &Key) -> Result<Vec<Condition>, Failure> {
    let version = expected(args)?.map(|version| Condition::Version(key.clone(), version));
    let held = revision(args, "held")?.map(Condition::Held);
    Ok(version.into_iter().chain(held).collect())
}

fn check_strong(key: &Key, name: &str) -> Result<(), Failure> {
    match is_strong(key) {
        true => Ok(()),
        false => Err(Failure::params(format!(
            "parameter '{name}' applies only to strong keys; name the key '{PREFIX}{key}'"
        ))),
    }
}

fn first_given(args: &Args<'_>, names: &[&'static str]) -> Option<&'static str> {
    let is_given = |name: &&&str| match **name {
        "expect" => args.raw("expect").is_some(),
        name => args.raw(name).is_some_and(|value| !value.is_null()),
    };
    names.iter().find(is_given).copied()
}

/// Returns the call for a put with strong-key parameters, or `None` for an ordinary put.
pub(super) fn put(args: &Args<'_>, key: &Key, value: &Value) -> Result<Option<Call>, Failure> {
    let Some(name) = first_given(args, &["expect", "ttl_s", "lease", "held"]) else {
        return Ok(None);
    };
    check_strong(key, name)?;
    let expiring = seconds(args, "ttl_s")
        .map(LeaseBinding::with_ttl)
        .transpose()?;
    let binding = match (expiring, revision(args, "lease")?) {
        (None, None) => LeaseBinding::Free,
        (Some(binding), None) => binding,
        (None, Some(lease)) => LeaseBinding::Lease(lease),
        (Some(_), Some(_)) => {
            return Err(Failure::params(
                "put takes 'ttl_s' or 'lease', not both; leave one out",
            ));
        }
    };
    Ok(Some(Call::Strong(StrongCall::Write {
        conditions: conditions(args, key)?,
        step: Step::Put(key.clone(), value.clone(), binding),
    })))
}

/// Returns the call for a remove with strong-key parameters, or `None` for an ordinary remove.
pub(super) fn remove(args: &Args<'_>, key: &Key) -> Result<Option<Call>, Failure> {
    let Some(name) = first_given(args, &["expect", "held"]) else {
        return Ok(None);
    };
    check_strong(key, name)?;
    Ok(Some(Call::Strong(StrongCall::Write {
        conditions: conditions(args, key)?,
        step: Step::Remove(key.clone()),
    })))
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

/// Deserialises a member for which null is a value, not an omission.
fn present<'a, D: Deserializer<'a>>(from: D) -> Result<Option<&'a RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

fn list<'a, T: Deserialize<'a>>(args: &Args<'a>, name: &str) -> Result<Vec<T>, Failure> {
    let Some(value) = args.raw(name).filter(|value| !value.is_null()) else {
        return Ok(Vec::new());
    };
    serde_json::from_str(value.text())
        .map_err(|error| Failure::params(format!("parameter '{name}' cannot be read: {error}")))
}

fn steps(args: &Args<'_>, name: &str) -> Result<Vec<Step>, Failure> {
    let steps = list::<StepText<'_>>(args, name)?;
    steps
        .into_iter()
        .map(|step| read_step(step, name))
        .collect()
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

fn transaction(args: &Args<'_>) -> Result<Transaction, Failure> {
    let conditions = list::<&RawValue>(args, "if")?
        .into_iter()
        .map(read_condition);
    let conditions = conditions.collect::<Result<_, Failure>>()?;
    let (then, otherwise) = (steps(args, "then")?, steps(args, "else")?);
    Ok(Transaction::new(conditions, then, otherwise)?)
}

#[derive(Serialize)]
struct Transacted<'a> {
    done: bool,
    results: Vec<Option<StepRow<'a>>>,
    revision: u64,
}

#[derive(Serialize)]
#[serde(untagged)]
enum StepRow<'a> {
    Put {
        version: Version,
    },
    Got {
        #[serde(flatten)]
        content: Content<'a>,
        version: Version,
    },
    Removed {
        removed: bool,
    },
}

fn transaction_result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Strong(StrongReply::Done {
        answer:
            Answer::Done {
                revision,
                unmet,
                results,
            },
        ..
    }) = reply
    else {
        return Err(unexpected_reply());
    };
    let mut rows = Vec::with_capacity(results.len());
    for result in &results {
        rows.push(step_row(result, revision)?);
    }
    json(&Transacted {
        done: unmet.is_none(),
        results: rows,
        revision: revision.0,
    })
}

fn step_row(result: &StepOutcome, revision: Revision) -> Result<Option<StepRow<'_>>, Failure> {
    Ok(match result {
        StepOutcome::Put => Some(StepRow::Put {
            version: revision.into(),
        }),
        StepOutcome::Removed(removed) => Some(StepRow::Removed { removed: *removed }),
        StepOutcome::Found(None) => None,
        StepOutcome::Found(Some((value, revision))) => Some(StepRow::Got {
            content: Content::of(value)?,
            version: (*revision).into(),
        }),
    })
}

fn lock_call(args: &Args<'_>) -> Result<Call, Failure> {
    let name = args.text_of("name")?.unwrap_or_default();
    if name.is_empty() {
        return Err(Failure::params(
            "parameter 'name' is empty; give the lock a name",
        ));
    }
    let key = Key::new(&format!("{LOCKS}{name}")).map_err(|error| {
        Failure::new(
            Code::TooLarge,
            format!("parameter 'name': {error}; choose a shorter one"),
        )
    })?;
    let ttl_s = bounds::lock_ttl_s(seconds(args, "ttl_s"))?;
    let wait = bounds::lock_wait(seconds(args, "wait_s"))?;
    let value = args.raw("value");
    let value = value.map_or("null".to_owned(), |value| value.text().to_owned());
    Ok(Call::Strong(StrongCall::Lock {
        key,
        value: Value::Json(value.into()),
        ttl_s,
        wait,
    }))
}

#[derive(Serialize)]
struct Leased {
    lease: u64,
    ttl_s: u32,
}

#[derive(Serialize)]
struct Ended {
    removed: bool,
}

fn lease_result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    match reply {
        Reply::Strong(StrongReply::Lease { lease, ttl_s }) => json(&Leased {
            lease: lease.0,
            ttl_s,
        }),
        _ => Err(unexpected_reply()),
    }
}

#[derive(Serialize)]
struct StateRow<'a> {
    state: &'static str,
    epoch: u16,
    revision: u64,
    leader: Option<Id>,
    voters: &'a [Id],
    absent: &'a [Id],
    needed: usize,
    election: &'static str,
    items: u64,
    bytes: u64,
    leases: u64,
    /// The reason why nothing can be committed, and the remedy.
    reason: Option<String>,
}

fn state_result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Strong(StrongReply::State(view)) = reply else {
        return Err(unexpected_reply());
    };
    let voters = &view.voters;
    json(&StateRow {
        state: match (
            voters.voters.is_empty() && !voters.lacks_logs,
            voters.can_decide,
        ) {
            (true, _) => "unused",
            (false, true) => "deciding",
            (false, false) => "stopped",
        },
        epoch: voters.epoch,
        revision: view.revision.0,
        leader: voters.leader,
        voters: &voters.voters,
        absent: &voters.absent,
        needed: voters.needed,
        election: view.election,
        items: view.items,
        bytes: view.bytes,
        leases: view.leases,
        reason: voters
            .problem(Board::unnamed)
            .map(|it| health::describe(&it, &Board::default())),
    })
}
