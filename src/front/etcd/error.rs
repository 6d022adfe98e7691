//! The status with which a call of etcd's API fails, and its derivation from typed refusals.
//!
//! etcd's clients recognise errors by their text. So the message is etcd's own wherever one fits,
//! and the sentence with the cause and the next step is carried beside it.
//!
//! Source: `api/v3rpc/rpctypes/error.go` of etcd.

use std::borrow::Cow;

use roundel_base::call::{CallError, Unavailability, WriteOutcome};
use roundel_base::strong::etcd::EtcdError;
use roundel_service::Failure;
use roundel_service::call::{Denial, ExecuteError};
use roundel_service::quota::Overload;

use crate::wire::Code;

pub(super) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
pub(super) const KEY_NOT_FOUND: &str = "etcdserver: key not found";
pub(super) const NO_LEADER: &str = "etcdserver: no leader";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const TOO_LARGE: &str = "etcdserver: request is too large";
const TOO_MANY_OPERATIONS: &str = "etcdserver: too many operations in txn request";

/// What to use instead of the calls whose path contains the first text. The first match counts.
const ALTERNATIVES: [(&str, &str); 8] = [
    (
        ".Auth/",
        "a ring has no users or roles; create a token with `roundel key token`, and give it as \
         the password",
    ),
    (
        ".Cluster/",
        "boards join by themselves; use `roundel join`, `roundel leave` or `roundel nodes \
         --forget ID`",
    ),
    ("/Snapshot", "save the keys with `roundel export`"),
    ("/Defragment", "a board reclaims its space by itself"),
    (
        ".Maintenance/",
        "a ring maintains itself; see `roundel status`",
    ),
    ("/RangeStream", "use Range with a limit"),
    (
        "v3lockpb",
        "use the locks of your client library, `etcdctl lock` or `roundel lock`",
    ),
    (
        "v3electionpb",
        "use the elections of your client library, or `etcdctl elect`",
    ),
];

/// A failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RpcError {
    /// The gRPC status code.
    pub(crate) code: Code,
    /// The status message.
    pub(crate) message: Cow<'static, str>,
    /// The cause and the next step, if `message` is a text of etcd.
    pub(crate) reason: Option<String>,
}

impl RpcError {
    /// Creates an error for which etcd has no text.
    pub(crate) fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        RpcError {
            code,
            message: message.into(),
            reason: None,
        }
    }

    /// Creates an error with etcd's text.
    pub(super) fn standard(code: Code, text: &'static str, reason: impl Into<String>) -> Self {
        RpcError {
            code,
            message: text.into(),
            reason: Some(reason.into()),
        }
    }

    /// Returns the error for a call that has outlasted the client's timeout.
    pub(crate) fn deadline_exceeded() -> Self {
        let reason = "the client's timeout elapsed, and a write may still take effect; see \
                      `roundel status`, or allow more time";
        RpcError::standard(Code::DeadlineExceeded, "context deadline exceeded", reason)
    }

    /// Returns the error for a gRPC path that is not served, such as `/etcdserverpb.Auth/UserAdd`.
    pub(crate) fn unimplemented(path: &str) -> Self {
        let known = ALTERNATIVES.iter().find(|(part, _)| path.contains(part));
        let advice = known.map_or("use KV, Watch or Lease of etcd's v3 API", |(_, advice)| {
            advice
        });
        let message = format!("roundel does not serve this call: {advice}");
        RpcError::new(Code::Unimplemented, message)
    }

    /// Returns the error for a reply of the board that does not belong to its call.
    pub(super) fn unexpected_reply() -> Self {
        CallError::Internal("the board's reply does not match the call".into()).into()
    }
}

impl From<EtcdError> for RpcError {
    fn from(error: EtcdError) -> Self {
        use Code::{FailedPrecondition, InvalidArgument, NotFound, OutOfRange, ResourceExhausted};
        let (code, text) = match error {
            EtcdError::EmptyKey => (InvalidArgument, "etcdserver: key is not provided"),
            EtcdError::DuplicateKey => (
                InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            EtcdError::TooManySteps => (InvalidArgument, TOO_MANY_OPERATIONS),
            EtcdError::RequestTooLarge => (InvalidArgument, TOO_LARGE),
            EtcdError::KeyNotFound => (InvalidArgument, KEY_NOT_FOUND),
            EtcdError::Compacted(_) => (OutOfRange, COMPACTED),
            EtcdError::FutureRevision => (
                OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            EtcdError::LeaseNotFound => (NotFound, "etcdserver: requested lease not found"),
            EtcdError::LeaseExists => (FailedPrecondition, "etcdserver: lease already exists"),
            EtcdError::LeaseTooLong => (OutOfRange, "etcdserver: too large lease TTL"),
            EtcdError::NoRoom(_) => (ResourceExhausted, NO_SPACE),
            EtcdError::KeyTooLong(_) | EtcdError::KeyNotText | EtcdError::TooDeep => {
                return RpcError::new(InvalidArgument, error.to_string());
            }
            EtcdError::PastReadInWrite => {
                return RpcError::new(Code::Unimplemented, error.to_string());
            }
            EtcdError::ReplyTooLarge(_) | EtcdError::TooManyKeys => {
                return RpcError::new(ResourceExhausted, error.to_string());
            }
        };
        RpcError::standard(code, text, error.to_string())
    }
}

impl From<CallError> for RpcError {
    fn from(error: CallError) -> Self {
        let (code, text) = match &error {
            CallError::NotServed { reason, outcome } => match (reason, outcome) {
                (_, Some(WriteOutcome::Unknown)) => {
                    (Code::Unavailable, Some("etcdserver: request timed out"))
                }
                (Unavailability::NoQuorum(_), _) => (Code::Unavailable, Some(NO_LEADER)),
                (
                    Unavailability::RaiseNeedsBoards(_)
                    | Unavailability::RaiseNeedsUpdate(_)
                    | Unavailability::StrongKeysTooNew,
                    _,
                ) => (Code::FailedPrecondition, None),
                _ => (Code::Unavailable, None),
            },
            CallError::Unavailable { .. } => (Code::Unavailable, None),
            CallError::Rejected(_) | CallError::Unmet { .. } => (Code::FailedPrecondition, None),
            CallError::Full | CallError::NoRoom(_) => (Code::ResourceExhausted, Some(NO_SPACE)),
            CallError::TooLarge { .. } => (Code::InvalidArgument, Some(TOO_LARGE)),
            CallError::Invalid(_) | CallError::Merge(_) => (Code::InvalidArgument, None),
            CallError::NotFound | CallError::Over(_) | CallError::UnknownNode(_) => {
                (Code::NotFound, None)
            }
            CallError::Internal(_) => (Code::Internal, None),
        };
        let reason = Failure::from(error).reason();
        match text {
            Some(text) => RpcError::standard(code, text, reason),
            None => RpcError::new(code, reason),
        }
    }
}

impl From<Denial> for RpcError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::NeedsCredentials => RpcError::new(
                Code::Unauthenticated,
                "this ring is private; connect over https://, with any user name and a token of \
                 `roundel key token` as the password",
            ),
            Denial::NeedsTls => RpcError::new(Code::Unauthenticated, denial.to_string()),
            Denial::Scope(_)
            | Denial::Secret(_)
            | Denial::SkipsTriggers
            | Denial::Limited
            | Denial::NeedsOwner
            | Denial::NoOwner
            | Denial::Unpublished => RpcError::standard(
                Code::PermissionDenied,
                "etcdserver: permission denied",
                denial.to_string(),
            ),
        }
    }
}

impl From<Overload> for RpcError {
    fn from(overload: Overload) -> Self {
        match overload {
            Overload::Bodies => RpcError::standard(
                Code::ResourceExhausted,
                "etcdserver: too many requests",
                overload.to_string(),
            ),
            // Only after this code do clients turn to another board and resume their watches.
            _ => RpcError::new(Code::Unavailable, overload.to_string()),
        }
    }
}

impl From<ExecuteError> for RpcError {
    fn from(error: ExecuteError) -> Self {
        match error {
            ExecuteError::Denied(denial) => denial.into(),
            ExecuteError::Overloaded(overload) => overload.into(),
            ExecuteError::Board(error) => error.into(),
            ExecuteError::Unsupported => RpcError::new(Code::Unimplemented, error.to_string()),
            ExecuteError::Withheld => RpcError::new(Code::Unavailable, error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use roundel_base::call::Rejection;

    use super::*;

    #[test]
    fn a_ring_that_cannot_be_raised_names_the_board_in_the_message() {
        let refusal = CallError::from(Unavailability::RaiseNeedsUpdate("attic".into()));
        let error = RpcError::from(refusal);
        assert_eq!(error.code, Code::FailedPrecondition);
        assert!(error.message.contains("attic"), "{error:?}");
        let partial = RpcError::from(CallError::from(Rejection::StrongKeysNeedFullMode));
        assert_eq!(partial.code, Code::FailedPrecondition);
    }

    #[test]
    fn a_write_with_an_unknown_outcome_is_reported_as_a_timeout() {
        let error = RpcError::from(CallError::NotServed {
            reason: Unavailability::Left,
            outcome: Some(WriteOutcome::Unknown),
        });
        assert_eq!(error.code, Code::Unavailable);
        assert_eq!(error.message, "etcdserver: request timed out");
        assert_eq!(error.reason, Some(Unavailability::Left.to_string()));
    }

    #[test]
    fn a_call_that_is_not_served_names_the_alternative() {
        for (path, alternative) in [
            ("/etcdserverpb.Auth/UserAdd", "roundel key token"),
            ("/etcdserverpb.Cluster/MemberAdd", "roundel join"),
            ("/etcdserverpb.Maintenance/Snapshot", "roundel export"),
            ("/etcdserverpb.Maintenance/MoveLeader", "roundel status"),
            ("/v3lockpb.Lock/Lock", "etcdctl lock"),
            ("/other.Service/Call", "v3 API"),
        ] {
            let error = RpcError::unimplemented(path);
            assert_eq!(error.code, Code::Unimplemented);
            assert!(error.message.contains(alternative), "{path}: {error:?}");
        }
    }
}
