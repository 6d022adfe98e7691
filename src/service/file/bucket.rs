//! The methods for buckets and for the state of all files.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::object::BucketName;
use roundel_proto::object::{ListRequest, ObjectError};

use super::{Fallback, Total};
use crate::context::CallContext;
use crate::method::result::{Named, texts};
use crate::method::{Method, Outcome, Prefix};
use crate::{Failure, Service, methods, params};

/// The pages that one `sum_objects` lists.
const SUMMED_PAGES_MAX: usize = 5;

methods! {
    /// Adds up at most 5,000 files, and finds the newest. It needs the rights of list_objects.
    sum_objects: Read, Files, Reads, Plain;
    /// Creates a bucket if it is missing, and makes it public or private.
    set_bucket: Write, Files, ChangesUnlessDry, Plain;
    /// Removes an empty bucket.
    remove_bucket: Write, Files, ChangesUnlessDry, Plain;
    /// Aborts all unfinished multipart uploads, including those that are running.
    drop_uploads: Write, Files, ChangesUnlessDry, Plain;
    /// Reports the space that files take, the room that is left, and missing replicas.
    get_file_state: Read, Files, Reads, Plain;
    /// Upgrades every board to the storage format for files. This cannot be undone.
    raise_ring: Admin, Files, ChangesUnlessDry, Plain;
}

params! {
    struct SumObjects {
        /// a bucket's name
        bucket: BucketName,
        /// text that the keys begin with
        prefix: Prefix,
        /// the next of the previous call
        after: Option<String>,
    }

    struct SetBucket {
        /// a bucket's name
        bucket: BucketName,
        /// true: anybody may read and list it; needs admin
        public: Option<bool>,
    }

    struct OfBucket {
        /// a bucket's name
        bucket: BucketName,
    }
}

/// A bucket in a listing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Bucket {
    pub name: String,
    pub public: bool,
    pub time_ms: u64,
}

/// The result of `set_bucket`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BucketChange {
    pub created: bool,
    pub name: String,
    pub public: bool,
}

/// The result of `drop_uploads`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DroppedUploads {
    pub dropped: usize,
}

/// The result of `raise_ring`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Raised {
    pub raised: bool,
}

/// The result of `get_file_state`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileSpace {
    pub accepts_two_replicas: bool,
    pub awaited: Vec<Awaited>,
    pub bytes: u64,
    pub bytes_by_replicas: Vec<u64>,
    pub damaged_buckets: Vec<String>,
    pub estimated: bool,
    pub freeing_waits_for: Vec<String>,
    pub full_boards: Vec<String>,
    pub history_bytes: u64,
    /// Whether `bytes` includes the history of keys.
    pub includes_keys: bool,
    pub limited_by: Option<String>,
    pub raised: bool,
    pub room_by_replicas: Vec<u64>,
    pub room_bytes: u64,
    pub under_replicated_bytes: u64,
    pub unfinished_bytes: u64,
    pub writable_bytes: u64,
}

/// A board for which the freeing of blocks waits.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Awaited {
    pub id: String,
    pub name: String,
}

async fn sum_objects(
    service: &Service,
    params: SumObjects,
    context: &CallContext,
) -> Outcome<Total> {
    let (bucket, prefix) = (params.bucket, params.prefix.0);
    service.may_read_bucket(context.caller, &bucket)?;
    let (objects, now_ms) = (
        service.objects(),
        service.ring_time_ms().await.unwrap_or(u64::MAX),
    );
    objects.check_bucket(&bucket).await?;
    let mut total = Total {
        next: params.after,
        ..Total::default()
    };
    for _ in 0..SUMMED_PAGES_MAX {
        if !total.add_page(&objects, &bucket, &prefix, now_ms).await? {
            break;
        }
    }
    Ok(total)
}

/// With `public`, the method is authorised and audited as an administrative one.
async fn set_bucket(
    service: &Service,
    params: SetBucket,
    context: &CallContext,
) -> Outcome<BucketChange> {
    let change = || change_bucket(service, &params.bucket, params.public, context);
    if params.public.is_none() {
        return change().await;
    }
    let scope = Scope::Admin;
    let method = Method {
        scope,
        ..*service.table().find("set_bucket").expect("it is running")
    };
    let run = || async {
        service.authorize(context.caller, scope)?;
        change().await
    };
    // A refusal is not recorded, because only administrators may add to the log without limit.
    let is_unrecorded = context.dry.is_some() || service.granted_scope(context.caller) < scope;
    (service.run_audited(&method, context, is_unrecorded, run)).await
}

async fn change_bucket(
    service: &Service,
    bucket: &BucketName,
    public: Option<bool>,
    context: &CallContext,
) -> Outcome<BucketChange> {
    let was_public = service.is_bucket_public(bucket);
    let change = public.filter(|is_public| *is_public != was_public);
    if change.is_some() && service.keys().access == Access::Open {
        return Err(Failure::params(
            "every bucket of an open ring is public; give the ring a cluster key first",
        ));
    } else if change.is_some() {
        service.check_confirmed()?;
    }
    let objects = service.objects();
    let created = match context.dry {
        Some(_) => objects.bucket(bucket).await == Err(ObjectError::NoSuchBucket),
        None => {
            objects
                .create_bucket(bucket, service.write_time_ms().await)
                .await?
        }
    };
    if created && service.backups().has_record(bucket.as_str()) {
        service.backups().read_again(bucket);
    }
    if let Some(is_public) = change {
        service.mark_bucket(bucket, is_public, context).await?;
    }
    let is_public = public.unwrap_or(was_public);
    Ok(BucketChange {
        created,
        name: bucket.to_string(),
        public: is_public,
    })
}

async fn remove_bucket(
    service: &Service,
    params: OfBucket,
    context: &CallContext,
) -> Outcome<Named> {
    let bucket = params.bucket;
    if context.dry.is_some() {
        service.objects().bucket(&bucket).await?;
        service.check_empty(&bucket).await?;
    } else {
        service.remove_bucket(&bucket).await?;
    }
    Ok(Named {
        name: bucket.to_string(),
    })
}

/// No client was told that these files are stored.
async fn drop_uploads(service: &Service, (): (), context: &CallContext) -> Outcome<DroppedUploads> {
    service.authorize(context.caller, Scope::Write)?;
    let (objects, mut dropped) = (service.objects(), 0);
    if context.dry.is_none() {
        for (bucket, _) in objects.buckets().await? {
            dropped += objects.abort_all(&bucket).await?;
        }
    }
    Ok(DroppedUploads { dropped })
}

async fn get_file_state(service: &Service, (): (), context: &CallContext) -> Outcome<FileSpace> {
    let replicas = service.objects().replicas().await?;
    let usage = replicas.usage;
    let mut damaged = service.damaged_buckets().await;
    damaged.retain(|bucket| service.may_read_bucket(context.caller, bucket).is_ok());
    let unfinished_bytes = match usage.bytes {
        0 => 0,
        _ => service.objects().unfinished_bytes().await,
    };
    service.histories().refresh().await;
    let full = replicas.boards.iter().filter(|it| it.is_full);
    let boards = usage.freeing_waits_for.iter();
    let awaited = boards.clone().map(|(id, name)| Awaited {
        id: id.to_string(),
        name: name.to_string(),
    });
    Ok(FileSpace {
        accepts_two_replicas: replicas.accepts_two,
        awaited: awaited.collect(),
        bytes: usage.bytes,
        bytes_by_replicas: replicas.bytes_by_replicas.to_vec(),
        damaged_buckets: texts(damaged),
        estimated: roundel_base::capacity::is_estimate(&replicas.boards),
        freeing_waits_for: texts(boards.map(|(_, name)| name)),
        full_boards: texts(full.map(|it| &it.name)),
        history_bytes: service.histories().bytes(),
        includes_keys: !crate::reading::rules(service).0.is_empty(),
        limited_by: usage.limited_by.as_ref().map(ToString::to_string),
        raised: usage.is_raised,
        room_by_replicas: replicas.room_by_replicas.to_vec(),
        room_bytes: usage.room_bytes,
        under_replicated_bytes: usage.under_replicated_bytes,
        unfinished_bytes,
        writable_bytes: usage.writable_bytes,
    })
}

async fn raise_ring(service: &Service, (): (), context: &CallContext) -> Outcome<Raised> {
    if context.dry.is_none() {
        service.objects().raise().await?;
    }
    Ok(Raised { raised: true })
}

/// Lists the buckets that a caller may read.
pub(super) async fn list_buckets(
    service: &Service,
    caller: Caller,
    fallback: Fallback,
) -> Outcome<Vec<Bucket>> {
    let sees_none = service.check_files(caller).is_err()
        && service.reach(caller).is_none()
        && service.keys().access != Access::Open
        && service.public_buckets().is_empty();
    let mut buckets = match sees_none {
        true => Vec::new(),
        false => service.objects_with(fallback).buckets().await?,
    };
    buckets.retain(|(name, _)| service.may_read_bucket(caller, name).is_ok());
    let rows = buckets.iter().map(|(name, bucket)| Bucket {
        name: name.to_string(),
        public: service.is_bucket_public(name),
        time_ms: bucket.time_ms,
    });
    Ok(rows.collect())
}

impl Service {
    /// Removes an empty bucket. Every front end uses this instead of `Objects::delete_bucket`.
    ///
    /// The public mark is removed first. A failure can then leave a private bucket, but never a
    /// mark that would make a new bucket of that name public.
    ///
    /// # Errors
    /// As `Objects::delete_bucket`.
    pub async fn remove_bucket(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        if self.is_bucket_marked(bucket) {
            self.check_empty(bucket).await?;
            self.unmark_bucket(bucket).await?;
        }
        self.objects().delete_bucket(bucket).await?;
        self.notifier().judge_again(bucket.as_str());
        self.backups().read_again(bucket);
        Ok(())
    }

    /// Records a refusal for lack of room, and adds the bytes that no listing shows to its message.
    pub async fn explain_full(&self, message: &str) -> String {
        self.health().note_refused_upload().await;
        let mb = self.objects().unfinished_bytes().await.div_ceil(1_000_000);
        let unfinished =
            format!("Unfinished uploads take {mb} MB; `roundel rm --unfinished` drops them");
        self.histories().refresh().await;
        let report = Box::pin(self.health().try_report(crate::health::GUEST)).await;
        let parts = [
            Some(message.to_owned()),
            (mb > 0).then_some(unfinished),
            self.histories().describe_room(),
            (report.as_ref())
                .and_then(|it| roundel_base::health::describe_kept(it.overview.health.kept_bytes)),
            report.and_then(|it| it.freeing_obstacle()),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(". ")
    }

    pub(super) async fn create_missing_bucket(
        &self,
        bucket: &BucketName,
        time_ms: u64,
    ) -> Result<(), ObjectError> {
        let objects = self.objects();
        match objects.check_bucket(bucket).await {
            Ok(()) => Ok(()),
            Err(_) => objects.create_bucket(bucket, time_ms).await.map(drop),
        }
    }

    async fn check_empty(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let listing = self.objects().list(bucket, &ListRequest::first(1)).await?;
        match listing.entries.is_empty() {
            true => Ok(()),
            false => Err(ObjectError::BucketNotEmpty),
        }
    }
}
