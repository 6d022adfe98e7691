//! Translates the voters' reply into the result of a call.

use roundel_base::call::{CallError, Coverage, Reply, StrongReply};
use roundel_base::id::Id;
use roundel_base::item::{Item, Record};
use roundel_base::strong::etcd::EtcdError;
use roundel_base::strong::request::{Answer, Condition, Outcome, Revision};
use roundel_base::version::Version;
use roundel_wire::peer::strong::ClientReply;

use super::etcd::etcd_reply;
use super::{Output, Recipient, ReplyKind};
use crate::board::context::{Context, StrongPage};
use crate::board::strong::refusal::Refusal;

/// Returns the output that completes a request with this reply.
pub(super) fn complete(
    cx: &Context,
    recipient: Recipient,
    reply: ClientReply,
    leader: Id,
    is_stale_read: bool,
) -> Output {
    let result = match reply {
        ClientReply::Figures(stats) => return Output::Stats(recipient, stats),
        ClientReply::Refused(reason) => Err(CallError::unavailable(reason)),
        ClientReply::Etcd(revision, result)
        | ClientReply::Done {
            answer: Answer::Etcd(revision, result),
            ..
        } => etcd_reply(cx, revision, result),
        ClientReply::NoRoom(limit) if matches!(recipient.kind, ReplyKind::Etcd(_)) => {
            etcd_reply(cx, Revision::default(), Err(EtcdError::NoRoom(limit)))
        }
        ClientReply::NoRoom(limit) => Err(CallError::NoRoom(limit)),
        ClientReply::Lease(ttl_s) => {
            let lease = match recipient.kind {
                ReplyKind::Renew(lease) => lease,
                _ => Revision::default(),
            };
            let renewed = ttl_s.map(|ttl_s| Reply::Strong(StrongReply::Lease { lease, ttl_s }));
            renewed.ok_or(CallError::Over(lease.0))
        }
        ClientReply::Ordinary | ClientReply::Value { found: None, .. } => Err(CallError::NotFound),
        ClientReply::Turn | ClientReply::Chunk { .. } => Err(CallError::Internal(
            "the leader's reply does not match the request".into(),
        )),
        ClientReply::Seen(page) => Ok(Reply::Strong(StrongReply::Seen(page))),
        ClientReply::Value {
            found: Some((value, revision)),
            copies,
        } => {
            // A read that a quorum has confirmed is current, however small that quorum is.
            let mut coverage = coverage(cx, copies);
            coverage.degraded &= is_stale_read;
            Ok(Reply::Value {
                value,
                version: revision.into(),
                coverage,
            })
        }
        ClientReply::Done { answer, copies } => {
            write_reply(leader, &recipient.kind, answer, coverage(cx, copies))
        }
    };
    Output::Finished(recipient, result)
}

/// Converts the reply to a request of [`ReplyKind::Scan`].
pub(in crate::board) fn scan_page_of(reply: Reply) -> Option<StrongPage> {
    let Reply::Strong(StrongReply::Seen(page)) = reply else {
        return None;
    };
    let items = page.items.into_iter().map(|(key, value, revision)| {
        let version = revision.into();
        let record = Record { version, value };
        Item { key, record }
    });
    Some(StrongPage {
        items: items.collect(),
        ordinary: page.ordinary,
        leased: page.leased,
        next: page.next,
    })
}

/// Returns the result of a write whose log entry was applied.
pub(in crate::board) fn write_reply(
    leader: Id,
    kind: &ReplyKind,
    answer: Answer,
    coverage: Coverage,
) -> Result<Reply, CallError> {
    let (revision, unmet, results) = match answer {
        Answer::Over(lease) => return Err(CallError::Over(lease.0)),
        Answer::Full => return Err(CallError::Full),
        Answer::Ended(_) | Answer::Inherited(_) | Answer::Etcd(..) => {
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
    match kind {
        ReplyKind::Raw
        | ReplyKind::Renew(_)
        | ReplyKind::Etcd(_)
        | ReplyKind::Merge
        | ReplyKind::Stray
        | ReplyKind::Scan(_)
        | ReplyKind::Get => {
            let answer = Answer::Done {
                revision,
                unmet,
                results,
            };
            Ok(Reply::Strong(StrongReply::Done { answer, coverage }))
        }
        ReplyKind::Put | ReplyKind::Remove => match unmet {
            Some((condition, version)) => Err(unmet_error(condition, version)),
            None => Ok(Reply::Written {
                node: leader,
                version: revision.into(),
                existed,
                coverage,
            }),
        },
        ReplyKind::Lock(lock) => match unmet {
            None => Ok(Reply::Strong(StrongReply::Lease {
                lease: revision,
                ttl_s: lock.ttl_s,
            })),
            Some((_, version)) => Err(CallError::Unmet {
                reason: "another client holds the lock; wait for it with `wait_s`, or try \
                    again"
                    .into(),
                key: Some(lock.key.clone()),
                version: version.map(Into::into),
            }),
        },
    }
}

fn unmet_error(condition: Condition, version: Option<Revision>) -> CallError {
    let version = version.map(Version::from);
    match condition {
        _ if Refusal::from_condition(&condition) == Some(Refusal::OutOfTurn) => CallError::Unmet {
            reason: "other clients are waiting for this lock, so nothing was written".into(),
            key: None,
            version: None,
        },
        Condition::Held(lease) => CallError::Unmet {
            reason: format!(
                "lease {} has ended, so nothing was written; acquire the lock again",
                lease.0
            ),
            key: None,
            version: None,
        },
        Condition::Version(key, wanted) => {
            let reason = match (wanted, version) {
                (_, None) => format!("{key} no longer exists; nothing was written"),
                (None, Some(now)) => {
                    format!("{key} already exists with version {now}; nothing was written")
                }
                (Some(_), Some(now)) => format!(
                    "{key} has changed to version {now}, so nothing was written; read it and try \
                     again"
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

/// Returns the coverage of a result. A single replica counts as degraded in a ring that could have
/// more.
fn coverage(cx: &Context, replicas: u8) -> Coverage {
    Coverage {
        acks: replicas.into(),
        hinted: 0,
        degraded: replicas <= 1 && cx.storage_member_ids().len() > 1,
        is_buffered: false,
    }
}
