//! The methods for files. `bucket` has those for buckets.
//!
//! In a dry run they check their parameters and read the ring as usual, but write nothing.

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bucket::{Bucket, list_buckets};
use super::history::Moment;
use roundel_base::limit;
use roundel_base::object::{BLOCK_BYTES, BucketName, Content, NameError, Object, ObjectName};
use roundel_base::site::mark_left_out;
use roundel_proto::object::{Attributes, Condition, ListRequest, ObjectError};
use roundel_wire::jsonrpc::Code;

use super::Fallback;
use super::checksum::Sums;
use super::history::list_request;
use crate::context::CallContext;
use crate::method::result::is_default;
use crate::method::{Outcome, Prefix};
use crate::{Failure, Service, methods, params};

/// The default lifetime of a share link: a week, in seconds.
const SHARE_S_DEFAULT: u64 = 7 * 86_400;
/// The longest lifetime of a share link that expires: ten years, in seconds.
const SHARE_S_MAX: u64 = 10 * 366 * 86_400;

methods! {
    /// Lists the buckets, or the files of one. A private bucket needs the scope write.
    list_objects: Read, Files, Reads, Plain;
    /// Reads a file of up to 512 KiB. A private bucket needs the scope write.
    get_object: Read, Files, Reads, Plain;
    /// Writes a file of up to 512 KiB, and creates its bucket if needed.
    put_object: Write, Files, ChangesUnlessDry, Plain;
    /// Copies a file of any size without moving data, and creates the new bucket if needed.
    copy_object: Write, Files, ChangesUnlessDry, Plain;
    /// Removes a file.
    remove_object: Write, Files, ChangesUnlessDry, Plain;
    /// Returns a link with which anybody can download a file.
    share_object: Write, Files, Reads, Plain;
}

params! {
    struct ListObjects {
        /// a bucket's name; leave it out to list the buckets
        bucket: Option<BucketName>,
        /// text that the keys begin with
        prefix: Prefix,
        /// text that ends the name of a folder, like "/"
        delimiter: Option<String>,
        /// the next of the previous page
        after: Option<String>,
        /// 1 to 1000 files and folders, 1000 by default
        limit: Option<u64> = 1..=limit::PAGE_ITEMS_MAX as u64,
        /// true: accept the only board left; adds synced_ms
        degraded: bool,
        /// an earlier time, in ms or as text; needs the scope write
        as_of: Option<Moment>,
        /// true: accept a time whose files have partly expired
        partial: bool,
    }

    struct GetObject {
        /// a bucket's name
        bucket: BucketName,
        /// the file's name in the bucket
        key: String,
        /// "base64" (the default) or "text"
        encoding: Option<String>,
        /// an earlier time, in ms or as text; needs the scope write
        as_of: Option<Moment>,
        /// true: accept a time whose files have partly expired
        partial: bool,
        /// an id from list_versions, instead of as_of
        version: Option<String>,
    }

    struct PutObject {
        /// a bucket's name
        bucket: BucketName,
        /// the file's name in the bucket
        key: String,
        /// the content
        value_base64: Option<Bytes>,
        /// the content as text, instead of value_base64
        text: Option<String>,
    }

    struct CopyObject {
        /// a bucket's name
        bucket: BucketName,
        /// the file's name in the bucket
        key: String,
        /// "BUCKET/KEY"
        to: String,
        /// an earlier time, in ms or as text; needs the scope write
        as_of: Option<Moment>,
        /// true: accept a time whose files have partly expired
        partial: bool,
        /// an id from list_versions, instead of as_of
        version: Option<String>,
    }

    struct OfFile {
        /// a bucket's name
        bucket: BucketName,
        /// the file's name in the bucket
        key: String,
    }

    struct ShareObject {
        /// a bucket's name
        bucket: BucketName,
        /// the file's name in the bucket
        key: String,
        /// seconds until it expires, 7 days by default; 0 for never
        expires_s: Option<u64> = 0..=SHARE_S_MAX,
    }
}

/// The result of `list_objects`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Listed {
    Files(FilePage),
    Buckets(Buckets),
}

/// One page of the files and folders in a bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FilePage {
    #[serde(flatten)]
    pub gaps: Gaps,
    pub folders: Vec<String>,
    pub next: Option<String>,
    pub objects: Vec<FileEntry>,
    /// The files that are missing from an earlier state, because their versions were thinned.
    #[serde(default, skip_serializing_if = "is_default")]
    pub thinned: u64,
}

/// The buckets that the caller may read.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Buckets {
    pub buckets: Vec<Bucket>,
    #[serde(flatten)]
    pub gaps: Gaps,
}

/// The reasons why a listing may lack something.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Gaps {
    /// The listing comes from the only board that is online.
    #[serde(skip_serializing_if = "is_default")]
    pub degraded: bool,
    /// This board hides files that it does not have whole.
    #[serde(skip_serializing_if = "is_default")]
    pub incomplete: bool,
    /// The last time at which that board had everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synced_ms: Option<u64>,
}

/// A file in a listing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileEntry {
    /// The file's own time, if that is before 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub early_ms: Option<i64>,
    pub etag: String,
    pub key: String,
    /// The file's own time, if it has one. It is never negative.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modified_ms: Option<i64>,
    pub size: u64,
    pub time_ms: u64,
}

/// A file that was read or written.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct File {
    pub bucket: String,
    pub etag: String,
    pub key: String,
    pub size: u64,
    pub time_ms: u64,
}

/// The result of `get_object`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FileContent {
    #[serde(flatten)]
    pub file: File,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
}

/// The result of `remove_object`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovedFile {
    pub bucket: String,
    pub key: String,
    pub removed: bool,
}

/// The result of `share_object`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Link {
    pub expires: Option<u64>,
    pub url: String,
}

impl File {
    fn new(name: &ObjectName, object: &Object) -> Self {
        File {
            bucket: name.bucket().to_string(),
            etag: object.etag(),
            key: name.key().into(),
            size: object.size(),
            time_ms: object.time_ms,
        }
    }
}

async fn list_objects(
    service: &Service,
    params: ListObjects,
    context: &CallContext,
) -> Outcome<Listed> {
    let synced_ms = Arc::new(OnceLock::new());
    let fallback = match params.degraded {
        true => Fallback::Degraded(synced_ms.clone()),
        false => Fallback::Nothing,
    };
    let mut listed = list(service, params, fallback, context).await?;
    let incomplete = service.objects().poll_incomplete().await;
    let (Listed::Files(FilePage { gaps, .. }) | Listed::Buckets(Buckets { gaps, .. })) =
        &mut listed;
    *gaps = Gaps {
        degraded: synced_ms.get().is_some(),
        incomplete: incomplete.is_some_and(|it| it.are_hidden),
        synced_ms: synced_ms.get().copied(),
    };
    Ok(listed)
}

async fn list(
    service: &Service,
    params: ListObjects,
    fallback: Fallback,
    context: &CallContext,
) -> Outcome<Listed> {
    let request = list_request(params.prefix, params.delimiter, params.after, params.limit);
    let Some(bucket) = params.bucket else {
        if params.as_of.is_some() || request != ListRequest::first(limit::PAGE_ITEMS_MAX) {
            return Err(Failure::params(
                "the list of buckets has no filters or pages; give a 'bucket', or leave the other \
                 parameters out",
            ));
        }
        let buckets = list_buckets(service, context.caller, fallback).await?;
        let gaps = Gaps::default();
        return Ok(Listed::Buckets(Buckets { buckets, gaps }));
    };
    service.may_read_bucket(context.caller, &bucket)?;
    // The owner may look at both buckets. What she writes after an earlier listing is refused.
    let _ = context
        .from
        .map(|client| service.check_lister(client, &bucket));
    let objects = service.objects_with(fallback);
    let time = service
        .histories()
        .as_of(&bucket, (params.as_of, params.partial), context.caller)
        .await?;
    let (listing, thinned) = objects.list_thinned(&bucket, &request, time).await?;
    if listing.entries.is_empty() && listing.folders.is_empty() && time.is_none() {
        objects.bucket(&bucket).await?;
    }
    let objects = listing
        .entries
        .into_iter()
        .map(|(modified_ms, it)| FileEntry {
            early_ms: Some(modified_ms).filter(|ms| *ms < 0),
            modified_ms: (modified_ms != it.time_ms as i64).then_some(modified_ms.max(0)),
            etag: it.etag,
            key: it.key,
            size: it.size,
            time_ms: it.time_ms,
        });
    Ok(Listed::Files(FilePage {
        gaps: Gaps::default(),
        folders: listing.folders,
        next: listing.next,
        objects: objects.collect(),
        thinned,
    }))
}

async fn get_object(
    service: &Service,
    params: GetObject,
    context: &CallContext,
) -> Outcome<FileContent> {
    let name = object_name(params.bucket, &params.key)?;
    let is_text = match params.encoding.as_deref() {
        None | Some("base64") => false,
        Some("text") => true,
        Some(_) => {
            return Err(Failure::params(
                "parameter 'encoding' must be \"base64\" or \"text\"",
            ));
        }
    };
    service.may_read_bucket(context.caller, name.bucket())?;
    let version = service
        .histories()
        .selector(
            name.bucket(),
            (params.as_of, params.partial),
            params.version,
            context.caller,
        )
        .await?;
    let object = service
        .objects_with(Fallback::for_read(version.is_some()))
        .get_version(&name, version)
        .await?;
    check_size(object.size())?;
    let content = read_content(service, &name, &object).await?;
    let mut result = FileContent {
        file: File::new(&name, &object),
        text: None,
        value_base64: None,
    };
    match is_text {
        false => result.value_base64 = Some(STANDARD.encode(content)),
        true => {
            let reason = "this file is not UTF-8 text; leave 'encoding' out to get base64";
            result.text = Some(String::from_utf8(content).map_err(|_| Failure::params(reason))?);
        }
    }
    Ok(result)
}

async fn read_content(
    service: &Service,
    name: &ObjectName,
    object: &Object,
) -> Result<Vec<u8>, ObjectError> {
    let mut reader = service.objects().reader(object, 0..object.size());
    let mut content = Vec::new();
    loop {
        match reader.next(1).await {
            Ok(Some(bytes)) => content.extend_from_slice(&bytes),
            Ok(None) => return Ok(content),
            Err(error) => {
                if error == ObjectError::BlockLost {
                    service.report_lost_block(name, content.len() as u64).await;
                }
                return Err(error);
            }
        }
    }
}

async fn put_object(service: &Service, params: PutObject, context: &CallContext) -> Outcome<File> {
    let name = writable(service, object_name(params.bucket, &params.key)?, context)?;
    let content = match (params.value_base64, params.text) {
        (Some(bytes), None) => bytes,
        (None, Some(text)) => Bytes::from(text),
        _ => {
            let reason = "put_object needs either 'value_base64' or 'text'; give one of them";
            return Err(Failure::params(reason));
        }
    };
    check_size(content.len() as u64)?;
    let (time_ms, md5) = (service.write_time_ms().await, Sums::of(&content, &[]).md5);
    if context.dry.is_some() {
        let object = Object {
            time_ms,
            md5,
            upload: None,
            metadata: Vec::new(),
            checksum: None,
            content: Content::Inline(content),
        };
        return Ok(File::new(&name, &object));
    }
    service
        .create_missing_bucket(name.bucket(), time_ms)
        .await?;
    (service
        .histories()
        .check_room(name.bucket(), content.len() as u64))
    .await?;
    let objects = service.objects_for(context);
    let mut writer = objects.writer();
    writer.write(&content, 1).await?;
    let attributes = Attributes {
        time_ms,
        md5,
        ..Attributes::default()
    };
    let written = writer.finish().await?;
    let committed = objects
        .put(&name, written, attributes, &Condition::None)
        .await?;
    (service.notify_file_triggers(&name, false, committed.version, context.hops)).await;
    Ok(File::new(&name, &committed.object))
}

async fn copy_object(
    service: &Service,
    params: CopyObject,
    context: &CallContext,
) -> Outcome<File> {
    let from = object_name(params.bucket, &params.key)?;
    let to = ObjectName::parse(&params.to).map_err(|it| invalid_name("'to' (BUCKET/KEY)", it))?;
    let to = writable(service, to, context)?;
    service.check_bucket_reach(context.caller, to.bucket())?;
    let objects = service.objects_for(context);
    let version = service
        .histories()
        .selector(
            from.bucket(),
            (params.as_of, params.partial),
            params.version,
            context.caller,
        )
        .await?;
    let mut source = objects.source_version(&from, version).await?;
    let time_ms = service.write_time_ms().await;
    source.object.set_copy_time(time_ms);
    if context.dry.is_some() {
        return Ok(File::new(&to, &source.object));
    }
    if service.follow_left_out(from.bucket(), to.bucket()).await? {
        mark_left_out(&mut source.object.metadata, from.bucket().as_str());
        roundel_proto::object::check_metadata(&source.object.metadata)?;
    }
    service.create_missing_bucket(to.bucket(), time_ms).await?;
    let committed = objects.copy(source, &to, &Condition::None).await?;
    (service.notify_file_triggers(&to, false, committed.version, context.hops)).await;
    Ok(File::new(&to, &committed.object))
}

async fn remove_object(
    service: &Service,
    params: OfFile,
    context: &CallContext,
) -> Outcome<RemovedFile> {
    let name = writable(service, object_name(params.bucket, &params.key)?, context)?;
    let objects = service.objects_for(context);
    objects.check_bucket(name.bucket()).await?;
    let removed = if context.dry.is_some() {
        match objects.get(&name).await {
            Err(ObjectError::NoSuchKey) => false,
            found => found.map(|_| true)?,
        }
    } else if let Some(version) = objects.delete(&name, &Condition::None).await? {
        service
            .notify_file_triggers(&name, true, version, context.hops)
            .await;
        true
    } else {
        false
    };
    Ok(RemovedFile {
        bucket: name.bucket().to_string(),
        key: params.key,
        removed,
    })
}

async fn share_object(
    service: &Service,
    params: ShareObject,
    context: &CallContext,
) -> Outcome<Link> {
    let name = object_name(params.bucket, &params.key)?;

    // In an open ring, the link is the file's plain URL.
    let lifetime_s = Some(params.expires_s.unwrap_or(SHARE_S_DEFAULT))
        .filter(|seconds| *seconds > 0 && service.keys().keyring.is_some());
    let policy = &service.env().entrance;
    if lifetime_s.is_some() && !(policy.is_clock_set)() {
        return Err(Failure::params(
            "the board's clock is not set; connect the router to the internet. Until then, \
                 only `share_object` with 'expires_s' 0 makes a link, which does not expire",
        ));
    }
    let file = service.objects().get_written(&name, None).await?;
    let expires = lifetime_s.map(|seconds| (policy.now)().wall.0 / 1_000 + seconds);
    let mut lifetime = context.token;
    lifetime.expires = expires.into_iter().chain(lifetime.expires).min();
    let url = service.share_link(&name, &file, lifetime);
    Ok(Link {
        expires: lifetime.expires,
        url,
    })
}

fn writable(
    service: &Service,
    name: ObjectName,
    context: &CallContext,
) -> Result<ObjectName, Failure> {
    let writable = match context.from {
        Some(client) => service.check_writer(client, name.bucket()),
        None => service.check_writable(name.bucket()),
    };
    writable.map_err(|error| Failure::params(error.to_string()))?;
    Ok(name)
}

fn object_name(bucket: BucketName, key: &str) -> Outcome<ObjectName> {
    ObjectName::new(bucket, key).map_err(|error| invalid_name("'key'", error))
}

fn invalid_name(parameter: &str, error: NameError) -> Failure {
    Failure::params(format!("parameter {parameter}: {error}"))
}

fn check_size(bytes: u64) -> Result<(), Failure> {
    match bytes <= BLOCK_BYTES as u64 {
        true => Ok(()),
        false => Err(Failure::new(
            Code::TooLarge,
            format!(
                "the file has {bytes} bytes, but JSON-RPC carries at most {BLOCK_BYTES}; use \
                 `roundel cp`, /files or S3"
            ),
        )),
    }
}
