//! The state of one S3 request. The other modules add its operations as methods.

use roundel_base::object::BucketName;
use roundel_proto::object::{Condition, Objects};
use roundel_security::sigv4::Chain;
use roundel_service::Service;
use roundel_service::file::{Fallback, ServiceRing};
use roundel_service::stream::{StreamAnswer, StreamRequest};

use crate::wire::{Error, Head, Payload, WriteCondition};

/// The result of an operation.
pub(super) type Outcome = Result<StreamAnswer, Error>;

/// A request whose signature is valid.
pub(super) struct S3Call {
    /// The bucket in a Host of the form `BUCKET.NAME`.
    pub(super) host_bucket: Option<BucketName>,
    pub(super) service: Service,
    pub(super) request: StreamRequest,
    pub(super) head: Head,
    pub(super) payload: Payload,
    pub(super) access_key: String,
    /// Verifies the signatures of the body's chunks.
    pub(super) chain: Chain,
    /// The ring's time when the request arrived, or else the request's own date, in milliseconds
    /// since 1970.
    pub(super) time_ms: u64,
}

impl S3Call {
    pub(super) fn objects(&self) -> Objects<ServiceRing> {
        self.service.objects_with(match self.is_read() {
            true if self.is_restore() => Fallback::Degraded(Default::default()),
            true => Fallback::Found,
            false => {
                return self
                    .service
                    .objects()
                    .by(self.service.key_author(&self.access_key));
            }
        })
    }

    /// Returns whether the request changes nothing.
    pub(super) fn is_read(&self) -> bool {
        matches!(self.head.method(), "GET" | "HEAD")
    }
}

pub(super) fn condition(condition: WriteCondition) -> Condition {
    match condition {
        WriteCondition::None => Condition::None,
        WriteCondition::Absent => Condition::Absent,
        WriteCondition::Exists => Condition::Exists,
        WriteCondition::Matches(etags) => Condition::Matches(etags),
    }
}
