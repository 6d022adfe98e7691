//! The form of a call on strong keys: the wish that it becomes, and the reply to what was decided.

use std::time::Duration;

use roundel_base::call::{CallError, Coverage, Reply, StrongCall, StrongReply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{
    Answer, Condition, Outcome, Request, Revision, Seen, Step, Tie, Transaction,
};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::strong::{Told, Wish};

use super::queue::holder_of;
use super::refusal::Refusal;

/// How a client wants its answer.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// As that to a put.
    Put,
    /// As that to a remove.
    Remove,
    /// As that to a get.
    Get,
    /// As it is.
    Plain,
    /// This lease goes on.
    Renew(Revision),
    /// A lock is taken, and waited for until then.
    Lock(Box<Lock>),
    /// As a part of this scan.
    Scan(u64),
    /// This board's own: keys of a ring that has ended are there.
    Inherited,
    /// This board's own: a step in reconciling a stray put.
    Stray,
}

/// A lock that somebody wants.
#[derive(Clone, Debug)]
pub(super) struct Lock {
    key: Key,
    value: Value,
    /// Identifies the client in the lock's queue.
    holder: Id,
    ttl_s: u32,
    until: Time,
}

/// What a call wants, in which form, and how long it may wait for that beside the usual time.
pub(super) fn wish_of(call: StrongCall, now: Now) -> (Form, Wish, Duration) {
    let (form, wish) = match call {
        StrongCall::Write { conditions, step } => {
            let form = match step {
                Step::Remove(_) => Form::Remove,
                Step::Put(..) | Step::Get(_) => Form::Put,
            };
            let transaction = Transaction {
                conditions,
                then: vec![step],
                ..Transaction::default()
            };
            (form, Wish::Act(Request::Transact(transaction)))
        }
        StrongCall::Transact(transaction) => {
            (Form::Plain, Wish::Act(Request::Transact(transaction)))
        }
        StrongCall::End(lease) => (Form::Plain, Wish::Act(Request::End(vec![lease]))),
        StrongCall::Renew(lease) => (Form::Renew(lease), Wish::Renew(lease)),
        StrongCall::State => (Form::Plain, Wish::Figures),
        StrongCall::Watch {
            prefix,
            since,
            after,
            wait,
        } => {
            let wait_ms = wait.as_millis() as u32;
            let wish = Wish::Watch {
                prefix,
                since,
                after,
                wait_ms,
            };
            return (Form::Plain, wish, wait);
        }
        StrongCall::Lock {
            key,
            value,
            ttl_s,
            wait,
        } => {
            let (form, wish) = take_lock(key, value, ttl_s, now.time + wait);
            return (form, wish, wait);
        }
    };
    (form, wish, Duration::ZERO)
}

pub(super) fn put(key: Key, value: Value) -> Wish {
    Wish::Act(Request::Transact(Transaction {
        then: vec![Step::Put(key, value, Tie::Free)],
        ..Transaction::default()
    }))
}

pub(super) fn remove(key: Key) -> Wish {
    Wish::Act(Request::Transact(Transaction {
        then: vec![Step::Remove(key)],
        ..Transaction::default()
    }))
}

/// Takes a lock, or waits for it until then.
fn take_lock(key: Key, value: Value, ttl_s: u32, until: Time) -> (Form, Wish) {
    let wanted = Lock {
        key,
        holder: holder_of(&value),
        value,
        ttl_s,
        until,
    };
    let wish = lock(&wanted);
    (Form::Lock(Box::new(wanted)), wish)
}

fn lock(lock: &Lock) -> Wish {
    let key = lock.key.clone();
    Wish::Act(Request::Transact(Transaction {
        conditions: vec![Condition::Version(key.clone(), None)],
        then: vec![Step::Put(key, lock.value.clone(), Tie::Granted(lock.ttl_s))],
        ..Transaction::default()
    }))
}

impl Lock {
    /// The request that waits for the lock: in the leader's queue if all boards know queues, and
    /// otherwise by watching its key from revision `since`.
    pub(super) fn wait(&self, now: Now, has_queues: bool, since: Option<Revision>) -> Wish {
        // Rounded up: an answer before the time is over would only be asked for again.
        let wait_ms = self.until.since(now.time).as_micros().div_ceil(1_000) as u32;
        match has_queues {
            true => Wish::Queue {
                key: self.key.clone(),
                holder: self.holder,
                wait_ms,
            },
            false => Wish::Watch {
                prefix: self.key.as_str().to_owned(),
                since,
                after: None,
                wait_ms,
            },
        }
    }

    /// The request that follows an answer. A lock that somebody has is waited for, and tried again
    /// when it is free. When the time is over it is tried for the last time, which says who has it.
    pub(super) fn next(&self, told: &Told, now: Now, has_queues: bool) -> Option<Wish> {
        let is_late = now.time >= self.until;
        let since = match told {
            Told::Done {
                answer:
                    Answer::Done {
                        revision,
                        unmet: Some(_),
                        ..
                    },
                ..
            } if !is_late => *revision,
            Told::Turn => return Some(lock(self)),
            Told::Seen(seen) => match is_late || is_free(&self.key, seen) {
                true => return Some(lock(self)),
                false => seen.since,
            },
            _ => return None,
        };
        Some(self.wait(now, has_queues, Some(since)))
    }
}

/// A lock that was taken is not any more. Others have names that begin with its own.
fn is_free(lock: &Key, seen: &Seen) -> bool {
    let mut items = seen.items.iter();
    let change = items.find(|(key, ..)| key == lock);
    change.map_or(seen.whole, |(_, value, _)| value.is_none())
}

/// The reply to a client whose entry was decided.
pub(super) fn done(
    leader: Id,
    form: &Form,
    answer: Answer,
    coverage: Coverage,
) -> Result<Reply, CallError> {
    let (revision, unmet, results) = match answer {
        Answer::Over(lease) => return Err(CallError::Over(lease.0)),
        Answer::Full => return Err(CallError::Full),
        Answer::Ended(_) | Answer::Inherited(_) => {
            let answer = StrongReply::Done { answer, coverage };
            return Ok(Reply::Strong(answer));
        }
        Answer::Done {
            revision,
            unmet,
            results,
        } => (revision, unmet, results),
    };
    let existed = matches!(results.first(), Some(Outcome::Removed(true)));
    match form {
        Form::Plain
        | Form::Renew(_)
        | Form::Inherited
        | Form::Stray
        | Form::Scan(_)
        | Form::Get => {
            let answer = Answer::Done {
                revision,
                unmet,
                results,
            };
            Ok(Reply::Strong(StrongReply::Done { answer, coverage }))
        }
        Form::Put | Form::Remove => match unmet {
            Some((condition, version)) => Err(unmet_error(condition, version)),
            None => Ok(Reply::Written {
                node: leader,
                version: revision.into(),
                existed,
                coverage,
            }),
        },
        Form::Lock(lock) => match unmet {
            None => Ok(Reply::Strong(StrongReply::Lease {
                lease: revision,
                ttl_s: lock.ttl_s,
            })),
            Some((_, version)) => Err(CallError::Unmet {
                reason: "another holds the lock; wait for it with `wait_s`, or try again".into(),
                key: Some(lock.key.clone()),
                version: version.map(Into::into),
            }),
        },
    }
}

fn unmet_error(condition: Condition, version: Option<Revision>) -> CallError {
    let version = version.map(Version::from);
    match condition {
        _ if Refusal::of(&condition) == Some(Refusal::OutOfTurn) => CallError::Unmet {
            reason: "other clients wait for this lock, so nothing was written".into(),
            key: None,
            version: None,
        },
        Condition::Held(lease) => CallError::Unmet {
            reason: format!(
                "lease {} is over, so nothing was written; take the lock anew",
                lease.0
            ),
            key: None,
            version: None,
        },
        Condition::Version(key, wanted) => {
            let reason = match (wanted, version) {
                (_, None) => format!("{key} is not there any longer; nothing was written"),
                (None, Some(now)) => {
                    format!("{key} is there already, as version {now}; nothing was written")
                }
                (Some(_), Some(now)) => format!(
                    "{key} was changed since, to version {now}, so nothing was written; read it, \
                     and try again"
                ),
            };
            CallError::Unmet {
                reason,
                key: Some(key),
                version,
            }
        }
    }
}
