//! Translates a call into the operation that is sent to the voters.

use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Consistency, StrongCall};
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::bounds::WATCH_WAIT_S;
use roundel_base::strong::etcd::EtcdCall;
use roundel_base::strong::request::{LeaseBinding, Request, Revision, Step, Transaction};
use roundel_base::time::Now;
use roundel_wire::peer::strong::ClientOp;

use super::etcd::Download;
use super::lock::LockRequest;
use crate::board::context::Context;
use crate::board::strong::size;

/// Selects how the voters' reply is presented, and to which component.
#[derive(Clone, Debug)]
pub(in crate::board) enum ReplyKind {
    /// Like the reply to an ordinary put.
    Put,
    /// Like the reply to an ordinary remove.
    Remove,
    /// Like the reply to an ordinary get.
    Get,
    /// As the voters sent it.
    Raw,
    /// As the renewal of this lease.
    Renew(Revision),
    /// As the lease of this lock. The call may take several requests while it waits.
    Lock(Box<LockRequest>),
    /// As a page for the scan with this number.
    Scan(u64),
    /// As the reply to a call of etcd's API, with the chunks received so far if it is large.
    Etcd(Option<Box<Download>>),
    /// Internal: the result of merging the keys of a retired ring.
    Merge,
    /// Internal: a step in reconciling a stray put.
    Stray,
}

/// The receiver of a request's result.
#[derive(Clone, Debug)]
pub(in crate::board) struct Recipient {
    /// The call to answer, or `None` for a request of the board itself.
    pub(in crate::board) call: Option<CallId>,
    pub(in crate::board) kind: ReplyKind,
}

/// A request for [`Client::submit`](super::Client::submit).
#[derive(Debug)]
pub(in crate::board) struct Submission {
    pub(super) recipient: Recipient,
    /// The call to run if the key turns out to be an ordinary one.
    pub(super) fallback: Option<Box<Call>>,
    pub(super) op: ClientOp,
    pub(super) timeout: Duration,
}

impl Submission {
    /// Creates a request of the board itself.
    pub(in crate::board) fn internal(kind: ReplyKind, op: ClientOp, timeout: Duration) -> Self {
        Submission {
            recipient: Recipient { call: None, kind },
            fallback: None,
            op,
            timeout,
        }
    }

    /// Creates the request for a put, get or remove.
    pub(in crate::board) fn for_key_call(id: CallId, call: &Call) -> Result<Self, CallError> {
        let (kind, op) = match call {
            Call::Put { key, value, .. } => (ReplyKind::Put, put_op(key.clone(), value.clone())),
            Call::Remove { key, .. } => (ReplyKind::Remove, remove_op(key.clone())),
            Call::Get { key, consistency } => {
                let may_be_old = *consistency == Consistency::One;
                let key = key.clone();
                (ReplyKind::Get, ClientOp::Read { key, may_be_old })
            }
            _ => {
                return Err(CallError::Internal(
                    "the call is not an operation on a key".into(),
                ));
            }
        };
        Ok(Submission {
            recipient: Recipient {
                call: Some(id),
                kind,
            },
            fallback: Some(Box::new(call.clone())),
            op,
            timeout: limit::OPERATION_TIME_MAX,
        })
    }

    /// Creates the first request for a call that exists only for strong keys.
    pub(in crate::board) fn for_strong_call(
        cx: &Context,
        id: CallId,
        call: StrongCall,
    ) -> Result<Self, CallError> {
        let (kind, mut op, wait) = strong_op(call, cx.now);
        if let (ReplyKind::Lock(lock), ClientOp::Act(request)) = (&kind, &op)
            && !wait.is_zero()
        {
            // The size is checked now, and not when the client's turn comes.
            size::check(request)?;
            op = lock.wait_op(cx.now);
        }
        Ok(Submission {
            recipient: Recipient {
                call: Some(id),
                kind,
            },
            fallback: None,
            op,
            timeout: limit::OPERATION_TIME_MAX + wait,
        })
    }
}

/// Returns a call's kind of reply, its operation, and how long it may wait beyond the usual
/// timeout.
pub(in crate::board) fn strong_op(call: StrongCall, now: Now) -> (ReplyKind, ClientOp, Duration) {
    let (kind, op) = match call {
        StrongCall::Write { conditions, step } => {
            let kind = match step {
                Step::Remove(_) => ReplyKind::Remove,
                Step::Put(..) | Step::Get(_) => ReplyKind::Put,
            };
            let transaction = Transaction {
                conditions,
                then: vec![step],
                ..Transaction::default()
            };
            (kind, ClientOp::Act(Request::Transact(transaction)))
        }
        StrongCall::Transact(transaction) => (
            ReplyKind::Raw,
            ClientOp::Act(Request::Transact(transaction)),
        ),
        StrongCall::End(lease) => (ReplyKind::Raw, ClientOp::Act(Request::End(vec![lease]))),
        StrongCall::Renew(lease) => (ReplyKind::Renew(lease), ClientOp::Renew(lease)),
        StrongCall::State => (ReplyKind::Raw, ClientOp::Figures),
        StrongCall::Etcd(call) if call.is_write() => {
            (ReplyKind::Etcd(None), ClientOp::Act(Request::Etcd(call)))
        }
        StrongCall::Etcd(EtcdCall::Events(mut query)) => {
            query.wait = query.wait.min(Duration::from_secs(*WATCH_WAIT_S.end()));
            let wait = query.wait;
            return (
                ReplyKind::Etcd(None),
                ClientOp::Etcd(EtcdCall::Events(query)),
                wait,
            );
        }
        StrongCall::Etcd(call) => (ReplyKind::Etcd(None), ClientOp::Etcd(call)),
        StrongCall::Watch {
            prefix,
            since,
            after,
            wait,
        } => {
            let wait_ms = wait.as_millis() as u32;
            let op = ClientOp::Watch {
                prefix,
                since,
                after,
                wait_ms,
            };
            return (ReplyKind::Raw, op, wait);
        }
        StrongCall::Lock {
            key,
            value,
            ttl_s,
            wait,
        } => {
            let lock = LockRequest::new(key, value, ttl_s, now.time + wait);
            let op = lock.acquire_op();
            return (ReplyKind::Lock(Box::new(lock)), op, wait);
        }
    };
    (kind, op, Duration::ZERO)
}

/// Returns the operation that puts a value without a condition or a lease.
pub(in crate::board) fn put_op(key: Key, value: Value) -> ClientOp {
    ClientOp::Act(Request::Transact(Transaction {
        then: vec![Step::Put(key, value, LeaseBinding::Free)],
        ..Transaction::default()
    }))
}

/// Returns the operation that removes a key without a condition.
pub(in crate::board) fn remove_op(key: Key) -> ClientOp {
    ClientOp::Act(Request::Transact(Transaction {
        then: vec![Step::Remove(key)],
        ..Transaction::default()
    }))
}
