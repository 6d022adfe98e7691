//! Error responses: a code, its fixed message, and data with a `reason`, which is a sentence that
//! ends with what to do next.
//!
//! This is the only place where errors of the board become JSON-RPC codes.

use std::borrow::Cow;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::call::{CallError, Unavailability, WriteOutcome};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::merge::{Kind, MergeError};
use roundel_base::strong::bounds::{OutOfRange, TransactionTooLarge};
use roundel_base::text::shortened;
use roundel_base::version::Version;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::HistoryError;
use roundel_wire::jsonrpc::{Code, ErrorObject, Json};

/// A failed request. It is serialised as a JSON-RPC error object.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    /// The JSON-RPC error code. A code from another board may be unknown here.
    pub code: i64,
    /// The fixed message of the code.
    pub message: Cow<'static, str>,
    /// An object with at least `reason`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Box<RawValue>>,
    #[serde(skip)]
    pub(crate) remedy: Remedy,
}

/// The result of a method. By default it is encoded already.
pub type Outcome<T = Box<RawValue>> = Result<T, Failure>;

/// The way in which the service itself can recover from a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// The client gets the failure.
    None,
    /// The call has changed nothing, and would get further in a confirmed ring.
    Confirm,
    /// A dry run cannot simulate the call. It lists the call, with the result null.
    Skip,
}

/// The data of most failures.
#[derive(Serialize)]
struct Reason<'a> {
    reason: &'a str,
}

/// The data of -32003.
#[derive(Serialize)]
struct Shortfall<'a> {
    reason: &'a str,
    outcome: Option<&'static str>,
    acks: usize,
    needed: usize,
    absent: &'a [Id],
}

/// The data of -32010.
#[derive(Serialize)]
struct Unmet<'a> {
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a Key>,
    /// The key's current version; null if the key does not exist.
    version: Option<Version>,
}

/// The data of -32602 for a change of a key that has another type.
#[derive(Serialize)]
struct Mismatch<'a> {
    reason: &'a str,
    #[serde(rename = "type")]
    kind: &'static str,
}

impl Failure {
    /// Creates a failure with a reason.
    pub fn new(code: Code, reason: impl AsRef<str>) -> Self {
        let reason = &shortened(reason.as_ref());
        Failure::with(code, &Reason { reason })
    }

    /// Creates a failure with additional data, which must include a `reason`.
    pub fn with(code: Code, data: &impl Serialize) -> Self {
        Failure {
            code: code.number(),
            message: code.message().into(),
            data: to_raw_value(data).ok(),
            remedy: Remedy::None,
        }
    }

    /// Creates the failure of a call that needs a confirmed ring.
    pub(crate) fn unconfirmed() -> Self {
        let reason = "the ring is not confirmed yet; set a password on the web page, or run \
                      `roundel key confirm`";
        Failure {
            remedy: Remedy::Confirm,
            ..Failure::new(Code::Unauthorized, reason)
        }
    }

    /// Ends a method at a change that a dry run cannot simulate.
    pub(crate) fn not_simulated() -> Self {
        Failure {
            remedy: Remedy::Skip,
            ..Failure::params("this call has no dry run; run it for real")
        }
    }

    /// Creates a -32602 (invalid params) failure with a reason.
    pub fn params(reason: impl AsRef<str>) -> Self {
        Failure::new(Code::InvalidParams, reason)
    }

    /// Creates a -32003 failure for a board that is offline.
    pub fn absent(reason: &str, absent: Id) -> Self {
        Failure::with(
            Code::Unavailable,
            &Shortfall {
                reason,
                outcome: None,
                acks: 0,
                needed: 1,
                absent: &[absent],
            },
        )
    }

    /// Creates a failure from another board's error response.
    pub fn relayed(error: &ErrorObject<'_>) -> Self {
        Failure {
            code: error.code,
            message: error.message.clone().into_owned().into(),
            data: error.data.map(Json::to_raw),
            remedy: Remedy::None,
        }
    }

    /// Returns the reason, or the fixed message if there is none.
    pub fn reason(&self) -> String {
        let data = self.data.as_deref().map(Json::from_raw);
        let members = data.and_then(|data| data.members()).unwrap_or_default();
        let reason = members.into_iter().find(|(name, _)| name == "reason");
        let reason = reason.and_then(|(_, reason)| reason.as_string());
        reason.map_or_else(|| self.message.to_string(), |reason| reason.into_owned())
    }

    /// Prefixes the reason with the position of an entry in a list.
    pub(crate) fn in_entry(self, list: &str, entry: usize) -> Self {
        self.about(&format!("entry {entry} of '{list}'"))
    }

    /// Prefixes the reason with the name of its subject.
    pub fn about(self, subject: &str) -> Self {
        let reason = format!("{subject}: {}", self.reason());
        Failure {
            data: to_raw_value(&Reason { reason: &reason }).ok(),
            ..self
        }
    }

    /// Returns the HTTP status for a single request with this failure.
    pub fn status(&self) -> u16 {
        Code::status_of(self.code)
    }

    /// Returns the failure as a JSON-RPC error object.
    pub fn error_object(&self) -> ErrorObject<'_> {
        ErrorObject {
            code: self.code,
            message: self.message.as_ref().into(),
            data: self.data.as_deref().map(Json::from_raw),
        }
    }
}

impl From<OutOfRange> for Failure {
    fn from(error: OutOfRange) -> Self {
        Failure::params(error.to_string())
    }
}

impl From<TransactionTooLarge> for Failure {
    fn from(error: TransactionTooLarge) -> Self {
        Failure::new(Code::TooLarge, error.to_string())
    }
}

impl From<MergeError> for Failure {
    fn from(error: MergeError) -> Self {
        CallError::Merge(error).into()
    }
}

/// Returns the JSON-RPC code of an error of the board.
pub(crate) fn code_of(error: &CallError) -> Code {
    match error {
        CallError::Unavailable { .. } | CallError::NotServed { .. } => Code::Unavailable,
        CallError::NotFound | CallError::Over(_) | CallError::UnknownNode(_) => Code::NotFound,
        CallError::Full | CallError::NoRoom(_) | CallError::TooLarge { .. } => Code::TooLarge,
        CallError::Unmet { .. } => Code::Unmet,
        CallError::Invalid(_) | CallError::Rejected(_) => Code::InvalidParams,
        CallError::Merge(MergeError::TooLarge { .. }) => Code::TooLarge,
        CallError::Internal(_) | CallError::Merge(MergeError::Unreadable) => Code::InternalError,
        CallError::Merge(_) => Code::InvalidParams,
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let code = code_of(&error);
        let advise = |advice: &str| Failure::new(code, format!("{error}; {advice}"));
        match &error {
            CallError::Unavailable {
                reason,
                outcome,
                acks,
                needed,
                absent,
            } => Failure::with(
                code,
                &Shortfall {
                    reason,
                    outcome: outcome.map(outcome_name),
                    acks: *acks,
                    needed: *needed,
                    absent,
                },
            ),
            CallError::NotServed { reason, outcome } => {
                let (needed, absent) = match reason {
                    Unavailability::NoQuorum(timeout) => {
                        (timeout.needed, timeout.offline.as_slice())
                    }
                    _ => (0, [].as_slice()),
                };
                let shortfall = Shortfall {
                    reason: &reason.to_string(),
                    outcome: outcome.map(outcome_name),
                    acks: 0,
                    needed,
                    absent,
                };
                Failure::with(code, &shortfall)
            }
            CallError::Unmet {
                reason,
                key,
                version,
            } => Failure::with(
                code,
                &Unmet {
                    reason,
                    key: key.as_ref(),
                    version: *version,
                },
            ),
            CallError::Merge(MergeError::WrongType { found, .. }) => {
                let (reason, kind) = (&error.to_string(), found.map_or("plain", Kind::as_str));
                Failure::with(code, &Mismatch { reason, kind })
            }
            CallError::NotFound => advise("list the keys with `roundel scan`"),
            CallError::TooLarge { .. } => advise("store it in several smaller pieces"),
            CallError::Internal(_) => advise("please report this with the board's log"),
            CallError::Over(_)
            | CallError::Full
            | CallError::NoRoom(_)
            | CallError::UnknownNode(_)
            | CallError::Invalid(_)
            | CallError::Merge(_)
            | CallError::Rejected(_) => Failure::new(code, error.to_string()),
        }
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Self {
        let code = match error {
            ObjectError::Ring(error) => return error.into(),
            ObjectError::NoSuchBucket | ObjectError::NoSuchKey | ObjectError::NoSuchUpload => {
                Code::NotFound
            }
            ObjectError::BucketNotEmpty
            | ObjectError::PreconditionFailed
            | ObjectError::Conflict => Code::Unmet,
            ObjectError::InvalidPart(_)
            | ObjectError::InvalidPartOrder
            | ObjectError::PartTooSmall(_)
            | ObjectError::MetadataTooLarge => Code::InvalidParams,
            ObjectError::History(HistoryError::NoSuchVersion) => Code::NotFound,
            ObjectError::History(_) => Code::InvalidParams,
            ObjectError::ListIncomplete => Code::Unavailable,
            ObjectError::Full(_) | ObjectError::TrashFull(_) => Code::TooLarge,
            ObjectError::BlockLost | ObjectError::Unreadable => Code::InternalError,
        };
        Failure::new(code, error.to_string())
    }
}

fn outcome_name(outcome: WriteOutcome) -> &'static str {
    match outcome {
        WriteOutcome::NotWritten => "not_written",
        WriteOutcome::Unknown => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_write_reports_outcome_and_offline_boards() {
        let absent = Id::of(b"absent");
        let failure = Failure::from(CallError::Unavailable {
            reason: "one of two copies is absent; wait".into(),
            outcome: Some(WriteOutcome::Unknown),
            acks: 1,
            needed: 2,
            absent: vec![absent],
        });
        assert_eq!((failure.code, failure.status()), (-32003, 503));
        let data: serde_json::Value = serde_json::from_str(failure.data.unwrap().get()).unwrap();
        assert_eq!(
            data,
            serde_json::json!({
                "reason": "one of two copies is absent; wait", "outcome": "unknown",
                "acks": 1, "needed": 2, "absent": [absent.to_string()],
            })
        );
    }

    #[test]
    fn typed_reasons_are_answered_like_reasons_in_text() {
        use roundel_base::call::Rejection;
        let answer = |error: CallError| {
            let failure = Failure::from(error);
            (failure.code, failure.data.unwrap().get().to_owned())
        };
        let busy = CallError::unavailable("the board is busy; try again in a moment");
        assert_eq!(answer(Unavailability::Busy.into()), answer(busy));
        let member = CallError::Invalid("this board is already a member of the ring".into());
        assert_eq!(answer(Rejection::AlreadyMember.into()), answer(member));
    }

    #[test]
    fn every_call_error_has_a_code_and_a_reason() {
        let id = Id::ZERO;
        for (error, code) in [
            (CallError::unavailable("starting; wait"), -32003),
            (CallError::NotFound, -32004),
            (CallError::UnknownNode(id), -32004),
            (CallError::Over(7), -32004),
            (CallError::Full, -32005),
            (
                CallError::Unmet {
                    reason: "it is there; look".into(),
                    key: None,
                    version: None,
                },
                -32010,
            ),
            (CallError::Invalid("no; try yes".into()), -32602),
            (
                CallError::TooLarge {
                    what: "the value",
                    got: 9,
                    max: 1,
                },
                -32005,
            ),
            (CallError::Internal("broken".into()), -32603),
        ] {
            let failure = Failure::from(error);
            assert_eq!(failure.code, code);
            assert!(failure.data.unwrap().get().contains(r#""reason":""#));
        }
    }
}
