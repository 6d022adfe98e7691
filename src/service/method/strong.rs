//! The methods for locks, leases and the state of strong keys, and the conditions of their writes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::health::Board;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, LeaseBinding, Revision};
use roundel_base::strong::{LOCKS, PREFIX, bounds, is_strong};
use roundel_base::version::Version;
use roundel_wire::jsonrpc::{Code, Json};

use super::result::{Removed, millis, texts};
use super::{Calls, Outcome, Raw, Required, Seconds, StoredValue, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, health, methods, params};

const TIMED_KEYS_MAX: usize = 100;

methods! {
    /// Acquires a lock (the key strong/lock/NAME) and holds it until its lease ends.
    take_lock: Write, Board, Changes, Plain;
    /// Renews a lease for its full duration.
    renew_lease: Write, Board, Changes, Plain;
    /// Ends a lease and removes the keys attached to it.
    end_lease: Write, Board, Changes, Plain;
    /// Shows the voters for strong keys and how much is stored.
    get_strong_state: Read, Board, Reads, Plain;
    /// Shows when strong keys were written, and when they expire. Only the leader lists them.
    /// `is_older` marks a write under an earlier leader, whose age is a lower bound.
    get_strong_times: Read, Board, Reads, Plain;
}

params! {
    pub(crate) struct Lock {
        /// text
        name: String,
        /// 5 to 3,600 seconds, 15 by default
        ttl_s: Seconds,
        /// 0 to 30 seconds
        wait_s: Seconds,
        /// any JSON that identifies the lock's holder
        value: StoredValue,
    }

    struct OfLease {
        /// a lease, as returned by take_lock
        lease: Revision,
    }

    struct Keys {
        /// up to 100 strong keys
        keys: Required<Raw> as "array",
    }
}

/// A lease that was granted or renewed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Leased {
    pub lease: u64,
    #[serde(default)]
    pub ttl_s: u32,
}

/// The result of `get_strong_state`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StrongState {
    pub state: String,
    pub epoch: u16,
    pub revision: u64,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    pub absent: Vec<String>,
    pub needed: usize,
    pub election: String,
    pub items: u64,
    pub bytes: u64,
    pub leases: u64,
    /// The reason why nothing can be committed, and the remedy.
    pub reason: Option<String>,
}

/// The result of `get_strong_times`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StrongTimes {
    pub keys: Vec<KeyTime>,
    pub leader: Option<String>,
}

/// The age of a strong key, and the time until it expires.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyTime {
    pub age_ms: u64,
    pub is_older: bool,
    pub key: String,
    pub lease: Option<u64>,
    pub left_ms: Option<u64>,
    pub version: String,
}

impl Lock {
    pub(crate) fn into_call(self) -> Outcome<Call> {
        if self.name.is_empty() {
            return Err(Failure::params(
                "parameter 'name' is empty; give the lock a name",
            ));
        }
        let key = Key::new(&format!("{LOCKS}{}", self.name)).map_err(|error| {
            let reason = format!("parameter 'name': {error}; choose a shorter one");
            Failure::new(Code::TooLarge, reason)
        })?;
        Ok(Call::Strong(StrongCall::Lock {
            key,
            value: self.value.0.unwrap_or(Value::Json("null".into())),
            ttl_s: bounds::lock_ttl_s(self.ttl_s.0)?,
            wait: bounds::lock_wait(self.wait_s.0)?,
        }))
    }
}

async fn take_lock(calls: Calls<'_>, params: Lock, context: &CallContext) -> Outcome<Leased> {
    leased(calls.call(params.into_call()?, context).await?)
}

async fn renew_lease(calls: Calls<'_>, params: OfLease, context: &CallContext) -> Outcome<Leased> {
    let call = Call::Strong(StrongCall::Renew(params.lease));
    leased(calls.call(call, context).await?)
}

async fn end_lease(calls: Calls<'_>, params: OfLease, context: &CallContext) -> Outcome<Removed> {
    let call = Call::Strong(StrongCall::End(params.lease));
    match calls.call(call, context).await? {
        Reply::Strong(StrongReply::Done {
            answer: Answer::Ended(count),
            ..
        }) => Ok(Removed { removed: count > 0 }),
        _ => Err(unexpected_reply()),
    }
}

async fn get_strong_state(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<StrongState> {
    let reply = calls.call(Call::Strong(StrongCall::State), context).await?;
    let Reply::Strong(StrongReply::State(view)) = reply else {
        return Err(unexpected_reply());
    };
    let voters = &view.voters;
    Ok(StrongState {
        state: match (
            voters.voters.is_empty() && !voters.lacks_logs,
            voters.can_decide,
        ) {
            (true, _) => "unused",
            (false, true) => "deciding",
            (false, false) => "stopped",
        }
        .into(),
        epoch: voters.epoch,
        revision: view.revision.0,
        leader: voters.leader.map(|it| it.to_string()),
        voters: texts(&voters.voters),
        absent: texts(&voters.absent),
        needed: voters.needed,
        election: view.election.into(),
        items: view.items,
        bytes: view.bytes,
        leases: view.leases,
        reason: voters
            .problem(Board::unnamed)
            .map(|it| health::describe(&it, &Board::default())),
    })
}

async fn get_strong_times(
    calls: Calls<'_>,
    params: Keys,
    context: &CallContext,
) -> Outcome<StrongTimes> {
    let keys =
        (params.keys.0.json()).and_then(|it| serde_json::from_str::<Vec<Key>>(it.text()).ok());
    let keys = keys
        .filter(|it| it.len() <= TIMED_KEYS_MAX)
        .ok_or_else(|| {
            Failure::params(format!(
                "parameter 'keys' must be a list of at most {TIMED_KEYS_MAX} keys; send more in \
             several calls"
            ))
        })?;
    let reply = calls.call(Call::StrongTimes(keys), context).await?;
    let Reply::Strong(StrongReply::Times { leader, keys }) = reply else {
        return Err(unexpected_reply());
    };
    let keys = keys.iter().map(|it| KeyTime {
        age_ms: millis(it.age),
        is_older: it.is_older,
        key: it.key.to_string(),
        lease: it.lease.map(|(lease, _)| lease.0),
        left_ms: it.lease.map(|(_, left)| millis(left)),
        version: Version::from(it.revision).to_string(),
    });
    Ok(StrongTimes {
        keys: keys.collect(),
        leader: leader.map(|it| it.to_string()),
    })
}

fn leased(reply: Reply) -> Outcome<Leased> {
    match reply {
        Reply::Strong(StrongReply::Lease { lease, ttl_s }) => Ok(Leased {
            lease: lease.0,
            ttl_s,
        }),
        _ => Err(unexpected_reply()),
    }
}

/// Returns the conditions of a put or a remove. A null in `expect` means that the key must not
/// exist.
pub(super) fn conditions(
    key: &Key,
    expect: &Raw,
    held: Option<Revision>,
) -> Outcome<Vec<Condition>> {
    let mut conditions = Vec::new();
    if expect.json().is_some() {
        check_strong(key, "expect")?;
        let reason = "parameter 'expect' must be a `version` from an earlier response, or null if \
                      the key must not exist";
        let parse = |it: Json<'_>| it.as_string()?.parse::<Version>().ok();
        let version = (expect.given()).map(|it| parse(it).ok_or_else(|| Failure::params(reason)));
        let version = version.transpose()?.map(Into::into);
        conditions.push(Condition::Version(key.clone(), version));
    }
    if let Some(lease) = held {
        check_strong(key, "held")?;
        conditions.push(Condition::Held(lease));
    }
    Ok(conditions)
}

/// Returns the lease to which a put binds its key.
pub(super) fn binding(key: &Key, ttl_s: Seconds, lease: Option<Revision>) -> Outcome<LeaseBinding> {
    match (ttl_s.0, lease) {
        (None, None) => Ok(LeaseBinding::Free),
        (None, Some(lease)) => check_strong(key, "lease").map(|()| LeaseBinding::Lease(lease)),
        (Some(ttl_s), lease) => {
            let binding = LeaseBinding::with_ttl(ttl_s)?;
            let reason = "put takes 'ttl_s' or 'lease', not both; leave one out";
            lease.map_or(Ok(binding), |_| Err(Failure::params(reason)))
        }
    }
}

pub(super) fn check_strong(key: &Key, name: &str) -> Result<(), Failure> {
    match is_strong(key) {
        true => Ok(()),
        false => Err(Failure::params(format!(
            "parameter '{name}' applies only to strong keys; name the key '{PREFIX}{key}'"
        ))),
    }
}
