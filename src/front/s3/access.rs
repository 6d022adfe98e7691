//! Authenticates S3 requests, and decides what their keys may do.
//!
//! | Client | Reads, besides public buckets | Writes |
//! |---|---|---|
//! | an S3 key | its bucket, or all | the same, if its scope is `write` |
//! | the pair `roundel`/`roundel`, only in an open ring | all | the same |
//! | a restore key, or the pair `roundel-restore` | like the two above | nothing |
//!
//! In a private ring, everything but reading a public bucket also needs TLS or a local client.

use roundel_base::access::{Caller, Scope};
use roundel_base::object::BucketName;
use roundel_security::sigv4::{Chain, Signer};
use roundel_service::Service;
use roundel_service::stream::StreamRequest;

use super::call::S3Call;
use super::error::wrong_signature;
use crate::wire::{
    Authorization, BucketOperation, Code, Error, Head, ListKind, ListQuery, ObjectOperation,
    Operation, date, quoted,
};

/// The access key and the secret of a client of an open ring.
const DEFAULT_KEY: &str = "roundel";
/// The same for a client that restores from the only board that is left.
const RESTORE_KEY: &str = "roundel-restore";
/// The largest difference between a request's date and the ring's time, as in S3: 15 minutes.
const SKEW_MS_MAX: u64 = 15 * 60 * 1_000;

/// Returns whether everybody knows the secret of an access key.
pub(super) fn is_fixed(access_key: &str) -> bool {
    [DEFAULT_KEY, RESTORE_KEY].contains(&access_key)
}

/// Verifies the signature of a request's head.
pub(super) fn verify_signature(
    service: &Service,
    head: &Head,
    authorization: &Authorization,
) -> Result<Chain, Error> {
    let secret = match authorization.access_key.as_str() {
        key @ (DEFAULT_KEY | RESTORE_KEY) => key.to_owned(),
        id => {
            service
                .s3_key(id)
                .ok_or_else(|| unknown_key(service, id))?
                .secret
        }
    };
    let signer = Signer::new(&secret, &authorization.timestamp, &authorization.scope);
    let requests = authorization.canonical_requests(head);
    let verify = |request: &String| signer.verify(request, &authorization.signature);
    let chain = requests.iter().find_map(verify);
    chain.ok_or_else(|| wrong_signature("the request"))
}

/// Returns whether a client with a valid signature is exempt from the limits on
/// unauthenticated clients.
pub(super) fn is_authenticated(
    service: &Service,
    request: &StreamRequest,
    access_key: &str,
) -> bool {
    let caller = || service.identify_by_address(&request.head).caller;
    !is_fixed(access_key) || !matches!(caller(), Caller::Stranger { .. })
}

impl S3Call {
    /// Checks the client's rights. The result does not depend on which buckets and objects exist.
    pub(super) fn authorize(&self, operation: &Operation) -> Result<(), Error> {
        if is_fixed(&self.access_key) {
            let checked = self.service.check_open_key(operation.bucket());
            checked.map_err(|message| Error::new(Code::AccessDenied, message))?;
        }
        if let Some(source) = operation.source() {
            self.check_read(source.bucket())?;
        }
        match operation.bucket() {
            None => self.check_list_buckets(),
            Some(bucket) if !self.is_read() => self.check_write(bucket),
            Some(bucket) if lists_uploads(operation) => self.check_key(Scope::Read, Some(bucket)),
            Some(bucket) if matches!(operation, Operation::Bucket(..)) => {
                self.check_read(bucket)?;
                Ok(self
                    .service
                    .check_lister(self.request.head.from.ip(), bucket)?)
            }
            Some(bucket) => self.check_read(bucket),
        }
    }

    /// Returns whether the client accepts listings that may be incomplete.
    pub(super) fn is_restore(&self) -> bool {
        self.access_key == RESTORE_KEY || self.service.restore_key(&self.access_key).is_some()
    }

    pub(super) fn check_read(&self, bucket: &BucketName) -> Result<(), Error> {
        match self.service.is_public_for(&self.request, bucket) {
            true => Ok(()),
            false => self.check_private_read(bucket),
        }
    }

    /// Checks the right to read what is never public, such as old versions.
    pub(super) fn check_private_read(&self, bucket: &BucketName) -> Result<(), Error> {
        self.check_key(Scope::Read, Some(bucket))
    }

    /// Uploads check this again before they commit, because the key may have been removed.
    pub(super) fn check_write(&self, bucket: &BucketName) -> Result<(), Error> {
        self.check_key(Scope::Write, Some(bucket))?;
        Ok(self
            .service
            .check_writer(self.request.head.from.ip(), bucket)?)
    }

    /// A client that may read nothing is told why, and not that the ring has no buckets.
    fn check_list_buckets(&self) -> Result<(), Error> {
        let checked = self.check_key(Scope::Read, None);
        match self.service.is_private() || self.service.public_buckets().is_empty() {
            true => checked,
            false => Ok(()),
        }
    }

    /// Checks the rights that do not depend on a bucket being public.
    fn check_key(&self, needed: Scope, bucket: Option<&BucketName>) -> Result<(), Error> {
        let (service, key) = (&self.service, self.access_key.as_str());
        if !is_fixed(key) && service.s3_key(key).is_none() {
            return Err(unknown_key(service, key));
        }
        let checked = match is_fixed(key) {
            _ if needed > Scope::Read && self.is_restore() => {
                Err("a restore key may only read; restic needs --no-lock".to_owned())
            }
            true => (service.check_address(&self.request)).map_err(|it| it.to_string()),
            false => service.check_key(&self.request, key, needed, bucket),
        };
        checked.map_err(|message| Error::new(Code::AccessDenied, message))
    }
}

/// Checks that a signature is current at `now_ms`.
pub(super) fn check_date(authorization: &Authorization, now_ms: u64) -> Result<(), Error> {
    let signed_ms = authorization.time_ms;
    let error = match authorization.expires_s {
        Some(expires_s) if now_ms >= signed_ms + (expires_s + 1) * 1_000 => Error::new(
            Code::AccessDenied,
            "Request has expired; ask for a new link",
        ),
        Some(_) if signed_ms <= now_ms => return Ok(()),
        _ if signed_ms.abs_diff(now_ms) <= SKEW_MS_MAX => return Ok(()),
        _ => Error::new(
            Code::RequestTimeTooSkewed,
            format!(
                "the request's date differs from the ring's time, {}, by over 15 minutes; set the \
                 clock of the client or of the boards",
                date::extended(now_ms)
            ),
        )
        .with("RequestTime", authorization.timestamp.clone())
        .with("MaxAllowedSkewMilliseconds", SKEW_MS_MAX.to_string()),
    };
    Err(error.with("ServerTime", date::extended(now_ms)))
}

/// Uploads in progress are not public, even in a public bucket.
fn lists_uploads(operation: &Operation) -> bool {
    match operation {
        Operation::Bucket(_, BucketOperation::List(ListQuery { kind, .. })) => {
            matches!(kind, ListKind::Uploads { .. })
        }
        _ => matches!(
            operation,
            Operation::Object(_, ObjectOperation::ListParts { .. })
        ),
    }
}

fn unknown_key(service: &Service, access_key: &str) -> Error {
    if let Some(reason) = service.failover_state().why_keys_are_unknown() {
        return Error::new(Code::ServiceUnavailable, reason);
    }
    let message = format!(
        "this ring has no S3 key {}; create one with `roundel key s3`",
        quoted(access_key)
    );
    Error::new(Code::InvalidAccessKeyId, message)
}
