//! The S3 front end. A request with an AWS signature is an S3 request, whatever its path.
//!
//! A request passes these steps, and its body is not read before the last: the signature and its
//! date, the limits of the source, parsing, the key's rights, the operation. Content becomes
//! visible only after all its signatures and checksums have been verified.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the wire format |
//! | `call` | the state of one request |
//! | `access` | signatures, dates, and the rights of a key |
//! | `host` | the bucket in the Host, and foreign hosts |
//! | `cors` | presigned URLs in pages of other sites |
//! | `body` | decodes and verifies bodies |
//! | `bucket`, `list`, `object`, `multipart` | the operations |
//! | `version` | versioning |
//! | `response` | the parts that responses share, and the response of a slow operation |
//! | `error` | failures as S3's codes |
//!
//! S3 has no port of its own, which owners would have to open, and no path prefix, which many
//! clients cannot use. A missing feature is refused with 501. If it were ignored, a client would
//! believe that its data is encrypted or locked.

mod access;
mod body;
mod bucket;
mod call;
mod cors;
mod error;
mod host;
mod list;
mod multipart;
mod object;
mod response;
mod version;
pub mod wire;

use bytes::Bytes;

use roundel_base::health::Refusal;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::rng::RngExt;
use roundel_service::Service;
use roundel_service::front::{FrontEnd, StreamRoute};
use roundel_service::stream::{StreamAnswer, StreamRequest};
use roundel_wire::conditional::format_date;

use crate::wire::{
    Authorization, BucketOperation, Code, Error, Head, ObjectOperation, Operation, Payload,
};
use call::{Outcome, S3Call};
use host::Host;

/// The S3 API. It has no state of its own.
#[derive(Default)]
pub struct S3FrontEnd;

impl FrontEnd for S3FrontEnd {
    fn stream_routes(&self) -> &'static [StreamRoute] {
        const SIGNED: StreamRoute = StreamRoute {
            has_own_errors: true,
            // boto3 and the AWS CLI take the names of an object's metadata from them as they are.
            has_lowercase_fields: true,
            ..StreamRoute::new(wire::is_signed, |service, request| {
                Box::pin(async {
                    let host = Host::check(service, &request.head)?;
                    Ok(handle(service, request, host).await)
                })
            })
        };
        &[SIGNED]
    }
}

async fn handle(service: &Service, request: StreamRequest, host: Host) -> StreamAnswer {
    if let Some(answer) = cors::preflight(&request) {
        return answer;
    }
    let mut is_presigned = false;
    let id = format!("{:016X}", service.rng().random::<u64>());
    let mut time_ms = service.ring_time_ms().await;
    let admitted = admit(service, request, host, &mut time_ms, &mut is_presigned);
    let answer = match admitted.await {
        Ok((call, operation)) => call.answer(operation, &id).await,
        Err(error) => {
            error::count("s3_refused", Some(&error));
            error::answer(&error, &id)
        }
    };
    let mut answer = answer.with("x-amz-request-id", id);
    if is_presigned {
        answer = cors::allow(answer);
    }
    match time_ms {
        Some(time_ms) => answer.with("date", format_date(time_ms)),
        None => answer,
    }
}

/// Authenticates and parses a request. If no board has a clock, `time_ms` becomes the date of
/// the request, because clients adjust their clocks to the date of the response. `is_presigned`
/// is set if the URL has a valid signature by a secret key.
async fn admit(
    service: &Service,
    request: StreamRequest,
    host: Host,
    time_ms: &mut Option<u64>,
    is_presigned: &mut bool,
) -> Result<(Box<S3Call>, Operation), Error> {
    let (method, target) = (&request.head.method, &request.head.target);
    let head = Head::parse(method, target, &request.headers.0)?;
    let authorization = Authorization::parse(&head)?;
    let chain = access::verify_signature(service, &head, &authorization)?;
    // Any page can sign with a fixed pair, so only Host and Origin keep other sites out.
    let is_secret = !access::is_fixed(&authorization.access_key);
    if let Some(reason) = host.foreign.filter(|_| !is_secret) {
        let message = format!("{reason}. A key from `roundel key s3` has no such limit");
        return Err(Error::new(Code::AccessDenied, message));
    }
    *is_presigned = is_secret && authorization.expires_s.is_some();
    // A guessed clock is behind, so a link that has expired by it has expired for certain.
    let guess_ms = authorization.expires_s.map_or(0, |_| service.now().wall.0);
    let time_ms = *time_ms.get_or_insert(authorization.time_ms.max(guess_ms));
    access::check_date(&authorization, time_ms).inspect_err(|_| {
        // Whoever has a link does not have its key.
        if !*is_presigned {
            service.note_key_outcome(&authorization.access_key, Some(Refusal::WrongClock));
        }
    })?;
    service.note_s3_use(&authorization.access_key);
    if is_secret {
        request.account.set_credential(&authorization.access_key);
    }
    let is_authenticated = access::is_authenticated(service, &request, &authorization.access_key);
    service.admit(&request, is_authenticated).await?;
    let operation = Operation::parse(&head, host.bucket.as_ref())?;
    let call = S3Call {
        service: service.clone(),
        payload: Payload::parse(&head)?,
        access_key: authorization.access_key,
        host_bucket: host.bucket,
        request,
        head,
        chain,
        time_ms,
    };
    Ok((Box::new(call), operation))
}

impl S3Call {
    async fn answer(mut self: Box<Self>, operation: Operation, id: &str) -> StreamAnswer {
        use ObjectOperation::{Complete, Copy, CopyPart};
        let label = label(&operation);
        let may_be_slow = matches!(
            operation,
            Operation::Object(_, Copy(..) | CopyPart(..) | Complete(_))
        );
        let document = self.prepare(&operation).await;
        let (service, id) = (self.service.clone(), id.to_owned());
        let work = Box::pin(async move {
            let mut outcome = match document {
                Ok(document) => self.run(operation, &document).await,
                Err(error) => Err(error),
            };
            if let Err(error) = &mut outcome
                && error.code == Code::InsufficientStorage
            {
                error.message = Box::pin(self.service.explain_full(&error.message)).await;
            }
            if let Err(error) = &mut outcome
                && self
                    .request
                    .account
                    .grant()
                    .is_some_and(|is_granted| !is_granted())
                && error.code.status() == 400
            {
                *error = Error::new(
                    Code::InvalidAccessKeyId,
                    "this S3 key was removed during the request; ask the owner for a new one",
                );
            }
            error::count(label, outcome.as_ref().err());
            outcome.unwrap_or_else(|error| error::answer(&error, &id))
        });
        match may_be_slow {
            true => response::keep_alive(service, work).await,
            false => work.await,
        }
    }

    /// Checks the client's rights, and reads the body unless it is content.
    async fn prepare(&mut self, operation: &Operation) -> Result<Bytes, Error> {
        use ObjectOperation::{Complete, Put, PutPart};
        self.authorize(operation)?;
        if let Operation::Object(name, _) = operation {
            self.check_acl(name.bucket())?;
        }
        let takes_document = match operation {
            _ if self.is_read() => return Ok(Bytes::new()),
            Operation::Object(_, Put(..) | PutPart(..)) => return Ok(Bytes::new()),
            Operation::Object(_, Complete(_)) => return self.read_document(None).await,
            Operation::Bucket(
                _,
                BucketOperation::Create
                | BucketOperation::DeleteObjects
                | BucketOperation::SetVersioning,
            ) => true,
            _ => false,
        };
        let document = self.read_document(self.payload.checksum.clone()).await?;
        match takes_document || document.is_empty() {
            true => Ok(document),
            false => Err(Error::not_implemented("a body with this request")),
        }
    }

    async fn run(&mut self, operation: Operation, document: &[u8]) -> Outcome {
        match operation {
            Operation::ListBuckets {
                prefix,
                after,
                limit,
            } => self.list_buckets(&prefix, &after, limit).await,
            Operation::Bucket(bucket, operation) => {
                self.run_on_bucket(&bucket, operation, document).await
            }
            Operation::Object(name, operation) => {
                self.run_on_object(&name, operation, document).await
            }
        }
    }

    async fn run_on_bucket(
        &self,
        bucket: &BucketName,
        operation: BucketOperation,
        document: &[u8],
    ) -> Outcome {
        match operation {
            BucketOperation::Create => self.create_bucket(bucket, document).await,
            BucketOperation::Delete => self.delete_bucket(bucket).await,
            BucketOperation::List(query) => self.list(bucket, &query).await,
            BucketOperation::DeleteObjects => self.delete_objects(bucket, document).await,
            BucketOperation::SetVersioning => self.set_versioning(bucket, document).await,
            BucketOperation::Setting(setting) => self.bucket_setting(bucket, setting).await,
        }
    }

    async fn run_on_object(
        &mut self,
        name: &ObjectName,
        operation: ObjectOperation,
        document: &[u8],
    ) -> Outcome {
        match operation {
            ObjectOperation::Get {
                part,
                overrides,
                has_checksum,
            } => self.get(name, part, &overrides, has_checksum).await,
            ObjectOperation::Put(metadata, condition) => self.put(name, metadata, condition).await,
            ObjectOperation::Copy(source, metadata, condition) => {
                self.copy(name, &source, metadata, condition).await
            }
            ObjectOperation::Delete(condition) => self.delete(name, condition).await,
            ObjectOperation::Setting(setting) => self.object_setting(name, setting).await,
            ObjectOperation::CreateUpload {
                metadata,
                algorithm,
                is_composite,
            } => (self.create_upload(name, metadata, algorithm, is_composite)).await,
            ObjectOperation::PutPart(id, number) => self.put_part(name, id, number, None).await,
            ObjectOperation::CopyPart(id, number, source) => {
                self.put_part(name, id, number, Some(&source)).await
            }
            ObjectOperation::Complete(request) => self.complete(name, request, document).await,
            ObjectOperation::Abort(id) => self.abort(name, id).await,
            ObjectOperation::ListParts { id, after, limit } => {
                self.list_parts(name, id, after, limit).await
            }
        }
    }
}

/// Returns the name under which an operation is counted.
fn label(operation: &Operation) -> &'static str {
    match operation {
        Operation::ListBuckets { .. } => "s3_list_buckets",
        Operation::Bucket(_, operation) => match operation {
            BucketOperation::Create => "s3_create_bucket",
            BucketOperation::Delete => "s3_delete_bucket",
            BucketOperation::List(_) => "s3_list",
            BucketOperation::DeleteObjects => "s3_delete_objects",
            BucketOperation::Setting(_) | BucketOperation::SetVersioning => "s3_bucket_setting",
        },
        Operation::Object(_, operation) => match operation {
            ObjectOperation::Get { .. } => "s3_get_object",
            ObjectOperation::Put(..) => "s3_put_object",
            ObjectOperation::Copy(..) => "s3_copy_object",
            ObjectOperation::Delete(_) => "s3_delete_object",
            ObjectOperation::Setting(_) => "s3_object_setting",
            ObjectOperation::CreateUpload { .. } => "s3_create_upload",
            ObjectOperation::PutPart(..) | ObjectOperation::CopyPart(..) => "s3_upload_part",
            ObjectOperation::Complete(_) => "s3_complete_upload",
            ObjectOperation::Abort(_) => "s3_abort_upload",
            ObjectOperation::ListParts { .. } => "s3_list_parts",
        },
    }
}
