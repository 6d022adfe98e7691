//! Turns the method, path, query and header fields of a request into a typed operation.
//!
//! Each operation lists the parameters and fields that it honours. Any other is refused, so that a
//! request for an unknown subresource never reads, replaces or deletes the object itself.

use roundel_base::object::{
    BucketName, ChecksumAlgorithm, Metadata, ObjectName, PARTS_MAX, UploadId,
};

use super::checksum;
use super::error::{Code, Error, quoted};
use super::field::{self, CopySource, WriteCondition};
use super::head::{Head, is_amz};
use super::list::{ListKind, ListQuery, count, key_of_token};

/// The fields that describe a new object.
const NEW_OBJECT: &str = "meta- acl storage-class";
/// The fields that name and constrain the source of a copy.
const SOURCE: &str = "copy-source copy-source-if-match copy-source-if-none-match \
                      copy-source-if-modified-since copy-source-if-unmodified-since";
/// The fields of a conditional write.
const CONDITION: &str = "if-match if-none-match";
/// The features that no bucket has, with S3's answer for a bucket without them.
#[rustfmt::skip]
const UNSET: &[(&str, Setting)] = &[
    ("cors", Setting::Missing(Code::NoSuchCORSConfiguration)),
    ("encryption", Setting::Missing(Code::ServerSideEncryptionConfigurationNotFoundError)),
    ("lifecycle", Setting::Missing(Code::NoSuchLifecycleConfiguration)),
    ("object-lock", Setting::Missing(Code::ObjectLockConfigurationNotFoundError)),
    ("policy", Setting::Missing(Code::NoSuchBucketPolicy)),
    ("publicAccessBlock", Setting::Missing(Code::NoSuchPublicAccessBlockConfiguration)),
    ("replication", Setting::Missing(Code::ReplicationConfigurationNotFoundError)),
    ("website", Setting::Missing(Code::NoSuchWebsiteConfiguration)),
    ("accelerate", Setting::Empty("AccelerateConfiguration")),
    ("logging", Setting::Empty("BucketLoggingStatus")),
    ("notification", Setting::Empty("NotificationConfiguration")),
];

/// A request that roundel supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// ListBuckets.
    ListBuckets {
        /// Names start with this; may be empty.
        prefix: String,
        /// Names come after this one; may be empty.
        after: String,
        /// The largest number of buckets, at least 1.
        limit: usize,
    },
    /// An operation on a bucket.
    Bucket(BucketName, BucketOperation),
    /// An operation on an object.
    Object(ObjectName, ObjectOperation),
}

/// An operation on a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketOperation {
    /// CreateBucket.
    Create,
    /// DeleteBucket.
    Delete,
    /// A request that has a fixed answer.
    Setting(Setting),
    /// A list of objects, versions or uploads.
    List(ListQuery),
    /// DeleteObjects.
    DeleteObjects,
    /// PutBucketVersioning.
    SetVersioning,
}

/// An operation on an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectOperation {
    /// GetObject or HeadObject.
    Get {
        /// The only part to return.
        part: Option<u16>,
        /// Fields that replace the stored ones in the response.
        overrides: Metadata,
        /// The response carries the object's checksum.
        has_checksum: bool,
    },
    /// PutObject.
    Put(Metadata, WriteCondition),
    /// CopyObject, with the metadata that replaces the source's, if any.
    Copy(Box<CopySource>, Option<Metadata>, WriteCondition),
    /// DeleteObject.
    Delete(WriteCondition),
    /// A request that has a fixed answer.
    Setting(Setting),
    /// CreateMultipartUpload.
    CreateUpload {
        /// The metadata of the future object.
        metadata: Metadata,
        /// The algorithm of its checksum.
        algorithm: Option<ChecksumAlgorithm>,
        /// The checksum covers those of the parts, and not the content.
        is_composite: bool,
    },
    /// UploadPart, with the part's number.
    PutPart(UploadId, u16),
    /// UploadPartCopy, with the part's number.
    CopyPart(UploadId, u16, Box<CopySource>),
    /// CompleteMultipartUpload.
    Complete(CompleteRequest),
    /// AbortMultipartUpload.
    Abort(UploadId),
    /// ListParts.
    ListParts {
        /// The upload.
        id: UploadId,
        /// Parts have a higher number than this.
        after: usize,
        /// The number of parts, 0 to 1,000.
        limit: usize,
    },
}

/// A property that is the same for all buckets or objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// HeadBucket.
    Region,
    /// GetBucketLocation.
    Location,
    /// GetBucketVersioning.
    Versioning,
    /// GetBucketAcl or GetObjectAcl.
    Acl,
    /// PutBucketAcl or PutObjectAcl, with a canned private ACL.
    PrivateAcl,
    /// GetBucketTagging or GetObjectTagging.
    Tagging,
    /// A feature whose absence S3 reports with this error.
    Missing(Code),
    /// A feature whose absence S3 reports with this empty element.
    Empty(&'static str),
}

/// The head of a CompleteMultipartUpload request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteRequest {
    /// The upload.
    pub id: UploadId,
    /// The condition on the object that is replaced.
    pub condition: WriteCondition,
    /// The length that the object must have, in bytes.
    pub size: Option<u64>,
    /// The type of checksum that the upload must have.
    pub is_composite: Option<bool>,
}

impl Operation {
    /// Interprets a request. `host_bucket` is the bucket that its Host names, if any.
    ///
    /// # Errors
    /// [`Code::NotImplemented`] for anything unknown, or the code for an invalid name or value.
    pub fn parse(head: &Head, host_bucket: Option<&BucketName>) -> Result<Self, Error> {
        let path = head.path.strip_prefix('/').unwrap_or_default();
        let (bucket, key) = match host_bucket {
            Some(bucket) => (bucket.as_str(), path),
            None if path.is_empty() => return list_buckets(head),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let bucket = BucketName::new(bucket)?;
        if key.is_empty() {
            return Ok(Operation::Bucket(bucket, bucket_operation(head)?));
        }
        let name = ObjectName::new(bucket, key)?;
        let operation = match head.parameter("uploadId") {
            Some(id) => upload_operation(head, id)?,
            None => object_operation(head)?,
        };
        Ok(Operation::Object(name, operation))
    }

    /// Returns the bucket that the operation reads or changes, apart from the source of a copy.
    pub fn bucket(&self) -> Option<&BucketName> {
        match self {
            Operation::ListBuckets { .. } => None,
            Operation::Bucket(bucket, _) => Some(bucket),
            Operation::Object(name, _) => Some(name.bucket()),
        }
    }

    /// Returns the object that a copy reads.
    pub fn source(&self) -> Option<&ObjectName> {
        use ObjectOperation::{Copy, CopyPart};
        match self {
            Operation::Object(_, Copy(source, ..) | CopyPart(.., source)) => Some(&source.name),
            _ => None,
        }
    }
}

/// The parameters that choose what a read returns, in S3 and in MinIO. A read that ignored one
/// would answer another question.
const SELECTORS: &str = "continuation-token delimiter encoding-type events key-marker lambdaArn \
    list-type marker part-number-marker partNumber prefix start-after upload-id-marker uploadId \
    version-id-marker versionId";

/// Checks that the request has no parameters and fields but the general ones, those listed, and
/// extras that a read may ignore.
fn allow(head: &Head, parameters: &str, fields: &[&str]) -> Result<(), Error> {
    for (name, value) in &head.parameters {
        let overridden = name.strip_prefix("response-");
        let word = match overridden.filter(|name| field::STORED.contains(name)) {
            Some(_) => "response-*",
            None if name.ends_with('*') => "",
            None => name,
        };
        // The AWS SDKs add the operation's name as `x-id`.
        let is_listed = parameters
            .split_whitespace()
            .any(|parameter| parameter == word);
        // A parameter without a value names another operation.
        let is_extra = matches!(head.method(), "GET" | "HEAD")
            && !value.is_empty()
            && overridden.is_none()
            && !SELECTORS
                .split_whitespace()
                .any(|selector| selector == name);
        if !(is_listed || is_extra || is_amz(name) || name == "x-id") {
            let what = format!("{} with the parameter {}", head.method, quoted(name));
            return Err(Error::not_implemented(&what));
        }
    }
    field::check_version(head.parameter("versionId"))?;
    field::check_supported(head, &fields.join(" "))
}

/// Returns the error for a request that matches no operation.
fn unsupported(head: &Head) -> Error {
    let message = format!(
        "S3 has no {} request for this resource; check the client's endpoint",
        quoted(&head.method)
    );
    (allow(head, "", &[]).err()).unwrap_or(Error::new(Code::MethodNotAllowed, message))
}

fn list_buckets(head: &Head) -> Result<Operation, Error> {
    if !matches!(head.method(), "GET" | "HEAD") {
        return Err(unsupported(head));
    }
    allow(
        head,
        "prefix continuation-token max-buckets bucket-region",
        &[],
    )?;
    Ok(Operation::ListBuckets {
        prefix: head.parameter("prefix").unwrap_or_default().to_owned(),
        after: key_of_token(head.parameter("continuation-token"))?.unwrap_or_default(),
        limit: count(head, "max-buckets")?.unwrap_or(usize::MAX).max(1),
    })
}

fn bucket_operation(head: &Head) -> Result<BucketOperation, Error> {
    let has = |name| head.parameter(name).is_some();
    let fixed = BucketOperation::Setting;
    let (operation, parameters, fields) = match head.method() {
        "GET" if has("location") => (fixed(Setting::Location), "location", ""),
        "GET" if has("versioning") => (fixed(Setting::Versioning), "versioning", ""),
        "GET" if has("acl") => (fixed(Setting::Acl), "acl", ""),
        "GET" if has("tagging") => (fixed(Setting::Tagging), "tagging", ""),
        "GET" => match UNSET.iter().find(|(name, _)| has(name)) {
            Some(&(name, setting)) => (fixed(setting), name, ""),
            None => return list(head).map(BucketOperation::List),
        },
        "HEAD" => (fixed(Setting::Region), "", ""),
        "PUT" if is_canned_acl(head) => (fixed(Setting::PrivateAcl), "acl", "acl"),
        "PUT" if has("versioning") => (BucketOperation::SetVersioning, "versioning", ""),
        "PUT" => (
            BucketOperation::Create,
            "",
            "acl object-ownership storage-class",
        ),
        "DELETE" => (BucketOperation::Delete, "", ""),
        "POST" if has("delete") => (BucketOperation::DeleteObjects, "delete", ""),
        "POST" if head.parameters.is_empty() => {
            return Err(Error::not_implemented("an upload by a form"));
        }
        _ => return Err(unsupported(head)),
    };
    allow(head, parameters, &[fields]).map(|()| operation)
}

fn list(head: &Head) -> Result<ListQuery, Error> {
    let text = |name| head.parameter(name).map(str::to_owned);
    let (kind, own) = if head.parameter("uploads").is_some() {
        let id_marker = text("upload-id-marker").unwrap_or_default();
        let own = "uploads key-marker upload-id-marker max-uploads";
        (ListKind::Uploads { id_marker }, own)
    } else if head.parameter("versions").is_some() {
        let version = head.parameter("version-id-marker");
        field::check_version(version.filter(|it| !it.is_empty()))?;
        let own = "versions key-marker version-id-marker max-keys";
        (ListKind::Versions, own)
    } else if head.parameter("list-type") == Some("2") {
        let kind = ListKind::ObjectsV2 {
            token: text("continuation-token"),
            has_owner: text("fetch-owner").is_some_and(|value| value.eq_ignore_ascii_case("true")),
        };
        let own = "list-type continuation-token start-after fetch-owner max-keys";
        (kind, own)
    } else {
        (ListKind::Objects, "marker max-keys")
    };
    allow(head, &format!("prefix delimiter encoding-type {own}"), &[])?;
    ListQuery::parse(head, kind)
}

fn object_operation(head: &Head) -> Result<ObjectOperation, Error> {
    let has = |name| head.parameter(name).is_some();
    let fixed = |setting, parameters, fields| {
        allow(head, parameters, &[fields]).map(|()| ObjectOperation::Setting(setting))
    };
    match head.method() {
        "GET" if has("acl") => fixed(Setting::Acl, "acl versionId", ""),
        "GET" if has("tagging") => fixed(Setting::Tagging, "tagging versionId", ""),
        "GET" | "HEAD" => {
            allow(head, "partNumber versionId response-*", &[])?;
            if has("partNumber") && head.field("range").is_some() {
                let message = "the request has both Range and partNumber; send one of them";
                return Err(Error::new(Code::InvalidRequest, message));
            }
            let mode = head.field("x-amz-checksum-mode");
            Ok(ObjectOperation::Get {
                part: has("partNumber").then(|| part_number(head)).transpose()?,
                overrides: field::overrides(head)?,
                has_checksum: mode.is_some_and(|it| it.eq_ignore_ascii_case("enabled")),
            })
        }
        "PUT" if is_canned_acl(head) => fixed(Setting::PrivateAcl, "acl versionId", "acl"),
        "PUT" if head.field("x-amz-copy-source").is_some() => copy(head),
        "PUT" => {
            // s3fs sends the directive of a copy, which means nothing here.
            allow(head, "", &[NEW_OBJECT, CONDITION, "metadata-directive"])?;
            let condition = WriteCondition::parse(head)?;
            Ok(ObjectOperation::Put(field::metadata(head), condition))
        }
        "DELETE" => {
            allow(head, "versionId", &["if-match"])?;
            WriteCondition::parse(head).map(ObjectOperation::Delete)
        }
        "POST" if has("uploads") => create_upload(head),
        _ => Err(unsupported(head)),
    }
}

fn copy(head: &Head) -> Result<ObjectOperation, Error> {
    const FIELD: &str = "x-amz-metadata-directive";
    let directives = "metadata-directive tagging-directive";
    allow(head, "", &[NEW_OBJECT, CONDITION, SOURCE, directives])?;
    let metadata = match head.field(FIELD) {
        None | Some("COPY") => None,
        Some("REPLACE") => Some(field::metadata(head)),
        Some(other) => return Err(Error::invalid_argument(FIELD, other, "COPY or REPLACE")),
    };
    let (source, condition) = (CopySource::parse(head)?, WriteCondition::parse(head)?);
    Ok(ObjectOperation::Copy(source.into(), metadata, condition))
}

fn create_upload(head: &Head) -> Result<ObjectOperation, Error> {
    use ChecksumAlgorithm::{Crc64Nvme, Sha1, Sha256};
    // Some clients repeat the directives of the copy that they split into parts.
    let directives = "metadata-directive tagging-directive";
    allow(head, "uploads", &[NEW_OBJECT, directives])?;
    let algorithm = checksum::algorithm_in(head, "x-amz-checksum-algorithm")?;
    let is_composite = match (algorithm, checksum_type(head)?) {
        (None, Some(_)) | (Some(Crc64Nvme), Some(true)) | (Some(Sha1 | Sha256), Some(false)) => {
            let message = "x-amz-checksum-type does not suit x-amz-checksum-algorithm; use \
                           FULL_OBJECT with a CRC, or COMPOSITE with any but CRC64NVME";
            return Err(Error::new(Code::InvalidRequest, message));
        }
        (_, Some(is_composite)) => is_composite,
        (algorithm, None) => algorithm.is_some_and(|it| it != Crc64Nvme),
    };
    Ok(ObjectOperation::CreateUpload {
        metadata: field::metadata(head),
        algorithm,
        is_composite,
    })
}

fn upload_operation(head: &Head, id: &str) -> Result<ObjectOperation, Error> {
    let id = UploadId::parse(id).ok_or_else(|| {
        let message = format!("{} is no upload's id; begin a new upload", quoted(id));
        Error::new(Code::NoSuchUpload, message)
    })?;
    match head.method() {
        "GET" => {
            allow(head, "uploadId part-number-marker max-parts", &[])?;
            let after = count(head, "part-number-marker")?.unwrap_or(0);
            let limit = count(head, "max-parts")?.unwrap_or(1_000).min(1_000);
            Ok(ObjectOperation::ListParts { id, after, limit })
        }
        "PUT" if head.field("x-amz-copy-source").is_some() => {
            allow(head, "uploadId partNumber", &[SOURCE, "copy-source-range"])?;
            let source = CopySource::parse(head)?.into();
            Ok(ObjectOperation::CopyPart(id, part_number(head)?, source))
        }
        "PUT" => {
            allow(head, "uploadId partNumber", &[])?;
            Ok(ObjectOperation::PutPart(id, part_number(head)?))
        }
        "POST" => {
            const SIZE: &str = "x-amz-mp-object-size";
            allow(head, "uploadId", &[CONDITION, "mp-object-size"])?;
            let invalid = |text| Error::invalid_argument(SIZE, text, "a number");
            let size = (head.field(SIZE)).map(|text| text.parse().map_err(|_| invalid(text)));
            Ok(ObjectOperation::Complete(CompleteRequest {
                id,
                condition: WriteCondition::parse(head)?,
                size: size.transpose()?,
                is_composite: checksum_type(head)?,
            }))
        }
        "DELETE" => allow(head, "uploadId", &[]).map(|()| ObjectOperation::Abort(id)),
        _ => Err(unsupported(head)),
    }
}

fn is_canned_acl(head: &Head) -> bool {
    head.parameter("acl").is_some() && head.field("x-amz-acl").is_some()
}

fn part_number(head: &Head) -> Result<u16, Error> {
    let text = head.parameter("partNumber").unwrap_or_default();
    let number = text
        .parse()
        .ok()
        .filter(|number| (1..=PARTS_MAX).contains(number));
    number.ok_or_else(|| Error::invalid_argument("partNumber", text, "1 to 10000"))
}

/// Returns whether the requested type of checksum is composite, if one is requested.
fn checksum_type(head: &Head) -> Result<Option<bool>, Error> {
    const FIELD: &str = "x-amz-checksum-type";
    match head.field(FIELD) {
        None => Ok(None),
        Some("COMPOSITE") => Ok(Some(true)),
        Some("FULL_OBJECT") => Ok(Some(false)),
        Some(other) => Err(Error::invalid_argument(
            FIELD,
            other,
            "COMPOSITE or FULL_OBJECT",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use roundel_wire::form;

    fn parse(request: &str) -> Result<Operation, Code> {
        let request = request.replace("=ID", &format!("={}", "a".repeat(32)));
        Operation::parse(&Head::of(&request), None).map_err(|error| error.code)
    }

    #[test]
    fn unsupported_features_are_never_ignored() {
        for request in [
            "PUT /abc?policy",
            "GET /abc?list-type=3",
            "PUT /abc?object-lock",
            "PUT /abc?acl",
            "PUT /abc\nx-amz-bucket-object-lock-enabled: true",
            "DELETE /abc?lifecycle",
            "POST /abc",
            "GET /abc/k?attributes",
            "GET /abc/k?response-set-cookie=a",
            "GET /abc?events=all",
            "GET /abc/k\nx-amz-server-side-encryption-customer-key: a",
            "PUT /abc/k?tagging",
            "PUT /abc/k?partNumber=1",
            "PUT /abc/k\nx-amz-acl: public-read",
            "PUT /abc/k\nx-amz-tagging: a=b",
            "PUT /abc/k?X-Amz-Server-Side-Encryption=AES256",
            "PUT /abc/k\nx-amz-write-offset-bytes: 5",
            "PUT /abc/k\nx-amz-checksum-xxhash3: AAAA",
            "PUT /abc/k\nContent-Range: bytes 0-1/5",
            "PUT /abc/k\nIf-None-Match: \"a\"",
            "PUT /abc/k\nIf-Unmodified-Since: Thu, 01 Jan 1970 00:00:00 GMT",
            "PUT /abc/k\nx-amz-copy-source: abc/j\nx-amz-copy-source-range: bytes=0-1",
            "PUT /abc/k?uploadId=ID&partNumber=1\nIf-Match: a",
            "DELETE /abc/k?tagging",
            "DELETE /abc/k\nx-amz-if-match-size: 1",
            "POST /abc/k?restore",
        ] {
            assert_eq!(parse(request), Err(Code::NotImplemented), "{request}");
        }
    }

    #[test]
    fn reads_ignore_the_extras_of_mc() {
        for (plain, extra) in [
            ("GET /abc?list-type=2", "&metadata=true"),
            ("GET /abc/k", "\nx-amz-tagging-directive: ACCESS"),
        ] {
            assert_eq!(
                parse(&[plain, extra].concat()).unwrap(),
                parse(plain).unwrap()
            );
        }
    }

    #[test]
    fn put_ignores_the_directive_that_s3fs_sends() {
        let put = parse("PUT /abc/k\nx-amz-metadata-directive: REPLACE");
        assert_eq!(put, parse("PUT /abc/k"));
    }

    #[test]
    fn invalid_values_have_the_codes_of_s3() {
        let long = format!("GET /abc/{}", "k".repeat(1_025));
        let sha = "POST /abc/k?uploads\nx-amz-checksum-algorithm: SHA1\n\
                   x-amz-checksum-type: FULL_OBJECT";
        for (request, code) in [
            ("GET /Abc", Code::InvalidBucketName),
            ("GET //k", Code::InvalidBucketName),
            (&long, Code::KeyTooLongError),
            ("PUT /abc/a%00", Code::InvalidArgument),
            ("GET /abc?max-keys=-1", Code::InvalidArgument),
            (
                "GET /abc?list-type=2&continuation-token=!",
                Code::InvalidArgument,
            ),
            ("GET /abc/k?response-expires=a%0Db", Code::InvalidArgument),
            ("DELETE /abc/k?versionId=1", Code::InvalidArgument),
            ("DELETE /abc/k?uploadId=", Code::NoSuchUpload),
            ("PUT /abc/k?uploadId=ID", Code::InvalidArgument),
            (
                "PUT /abc/k?uploadId=ID&partNumber=10001",
                Code::InvalidArgument,
            ),
            ("GET /\nx-amz-security-token: a", Code::InvalidToken),
            ("PATCH /abc/k", Code::MethodNotAllowed),
            (sha, Code::InvalidRequest),
        ] {
            assert_eq!(parse(request), Err(code), "{request}");
        }
    }

    #[test]
    fn token_takes_precedence_over_start_after() {
        let token = ListQuery::token("b\u{1}");
        let request = format!("GET /abc/?list-type=2&start-after=a&continuation-token={token}");
        let Ok(Operation::Bucket(_, BucketOperation::List(query))) = parse(&request) else {
            panic!("no list");
        };
        assert_eq!(query.after.as_deref(), Some("b\u{1}"));
        assert_eq!((query.marker.as_deref(), query.limit), (Some("a"), 1_000));
    }

    proptest! {
        #[test]
        fn key_is_never_normalised_in_either_style(key in "([/.+ %?]|\\PC){1,12}") {
            let encoded = form::encode(&key);
            let name = ObjectName::parse(&format!("abc/{key}")).unwrap();
            for (prefix, host) in [("/abc/", None), ("/", Some(name.bucket()))] {
                let head = Head::of(&format!("DELETE {prefix}{encoded}?x-id=DeleteObject"));
                let delete = ObjectOperation::Delete(WriteCondition::None);
                let expected = Operation::Object(name.clone(), delete);
                prop_assert_eq!(Operation::parse(&head, host), Ok(expected));
            }
        }
    }
}
