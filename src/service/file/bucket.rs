//! The methods for buckets and for the state of all files.

use serde_json::{Value, json};

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::object::BucketName;
use roundel_proto::object::{ListRequest, ObjectError};

use super::{Fallback, Total};
use crate::context::CallContext;
use crate::method::{Args, Method};
use crate::{Failure, Service};

/// The pages that one `sum_objects` lists.
const SUMMED_PAGES_MAX: usize = 5;

impl Service {
    pub(super) async fn sum_objects(
        &self,
        args: &Args<'_>,
        caller: Caller,
    ) -> Result<Value, Failure> {
        let (bucket, prefix) = (args.bucket_required("bucket")?, args.prefix()?);
        self.may_read_bucket(caller, &bucket)?;
        let (objects, now_ms) = (
            self.objects(),
            self.ring_time_ms().await.unwrap_or(u64::MAX),
        );
        objects.check_bucket(&bucket).await?;
        let mut total = Total {
            next: args.text_of("after")?.map(Into::into),
            ..Total::default()
        };
        for _ in 0..SUMMED_PAGES_MAX {
            if !total.add_page(&objects, &bucket, &prefix, now_ms).await? {
                break;
            }
        }
        Ok(json!(total))
    }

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

    /// Implements `remove_bucket`.
    pub(super) async fn run_remove_bucket(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let bucket = args.bucket_required("bucket")?;
        if context.dry.is_some() {
            self.objects().bucket(&bucket).await?;
            self.check_empty(&bucket).await?;
        } else {
            self.remove_bucket(&bucket).await?;
        }
        Ok(json!({"name": bucket.as_str()}))
    }

    /// Implements `set_bucket`. With `public`, it is authorised and audited as an administrative
    /// method.
    pub(super) async fn run_set_bucket(
        &self,
        method: &Method,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let bucket = args.bucket_required("bucket")?;
        let public = args.raw("public").filter(|value| !value.is_null());
        let Some(public) = public else {
            return self.set_bucket(&bucket, None, context).await;
        };
        let is_public = public.as_bool();
        let is_public =
            is_public.ok_or_else(|| Failure::params("parameter 'public' must be true or false"))?;
        let scope = Scope::Admin;
        let method = Method { scope, ..*method };
        let run = || async {
            self.authorize(context.caller, scope)?;
            self.set_bucket(&bucket, Some(is_public), context).await
        };
        // A refusal is not recorded, because only administrators may add to the log without limit.
        let is_unrecorded = context.dry.is_some() || self.granted_scope(context.caller) < scope;
        self.run_audited(&method, context, is_unrecorded, run).await
    }

    async fn set_bucket(
        &self,
        bucket: &BucketName,
        public: Option<bool>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let was_public = self.is_bucket_public(bucket);
        let change = public.filter(|is_public| *is_public != was_public);
        if change.is_some() && self.keys().access == Access::Open {
            return Err(Failure::params(
                "every bucket of an open ring is public; give the ring a cluster key first",
            ));
        } else if change.is_some() {
            self.check_confirmed()?;
        }
        let objects = self.objects();
        let created = match context.dry {
            Some(_) => objects.bucket(bucket).await == Err(ObjectError::NoSuchBucket),
            None => {
                objects
                    .create_bucket(bucket, self.write_time_ms().await)
                    .await?
            }
        };
        if created && self.backups().has_record(bucket.as_str()) {
            self.backups().read_again(bucket);
        }
        if let Some(is_public) = change {
            self.mark_bucket(bucket, is_public, context).await?;
        }
        let is_public = public.unwrap_or(was_public);
        Ok(json!({"name": bucket.as_str(), "public": is_public, "created": created}))
    }

    /// Lists the buckets that a caller may read.
    pub(super) async fn list_buckets(
        &self,
        caller: Caller,
        fallback: Fallback,
    ) -> Result<Value, Failure> {
        let sees_none = self.check_files(caller).is_err()
            && self.reach(caller).is_none()
            && self.keys().access != Access::Open
            && self.public_buckets().is_empty();
        let mut buckets = match sees_none {
            true => Vec::new(),
            false => self.objects_with(fallback).buckets().await?,
        };
        buckets.retain(|(name, _)| self.may_read_bucket(caller, name).is_ok());
        let rows = buckets.iter().map(|(name, bucket)| {
            json!({"name": name.as_str(), "public": self.is_bucket_public(name),
                "time_ms": bucket.time_ms})
        });
        Ok(json!({"buckets": rows.collect::<Value>()}))
    }

    /// Implements `drop_uploads`. No client was told that these files are stored.
    pub(super) async fn drop_uploads(&self, context: &CallContext) -> Result<Value, Failure> {
        self.authorize(context.caller, Scope::Write)?;
        let (objects, mut dropped) = (self.objects(), 0);
        if context.dry.is_none() {
            for (bucket, _) in objects.buckets().await? {
                dropped += objects.abort_all(&bucket).await?;
            }
        }
        Ok(json!({"dropped": dropped}))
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

    /// Implements `get_file_state`.
    pub(super) async fn file_state(&self, caller: Caller) -> Result<Value, Failure> {
        let replicas = self.objects().replicas().await?;
        let usage = replicas.usage;
        let mut damaged = self.damaged_buckets().await;
        damaged.retain(|bucket| self.may_read_bucket(caller, bucket).is_ok());
        let unfinished_bytes = match usage.bytes {
            0 => 0,
            _ => self.objects().unfinished_bytes().await,
        };
        self.histories().refresh().await;
        let full = replicas.boards.iter().filter(|it| it.is_full);
        let boards = usage.freeing_waits_for.iter();
        let names = boards.clone().map(|(_, name)| name.as_str());
        let awaited = boards.map(|(id, name)| json!({"id": id.to_string(), "name": name}));
        Ok(json!({
            "raised": usage.is_raised,
            "bytes": usage.bytes,
            "unfinished_bytes": unfinished_bytes,
            "history_bytes": self.histories().bytes(),
            "room_bytes": usage.room_bytes,
            "writable_bytes": usage.writable_bytes,
            "limited_by": usage.limited_by,
            "under_replicated_bytes": usage.under_replicated_bytes,
            "bytes_by_replicas": replicas.bytes_by_replicas,
            "estimated": roundel_base::capacity::is_estimate(&replicas.boards),
            "room_by_replicas": replicas.room_by_replicas,
            "full_boards": Value::from_iter(full.map(|it| it.name.as_str())),
            "accepts_two_replicas": replicas.accepts_two,
            "freeing_waits_for": names.collect::<Value>(),
            "awaited": awaited.collect::<Value>(),
            "damaged_buckets": damaged.iter().map(BucketName::as_str).collect::<Value>(),
        }))
    }

    async fn check_empty(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let listing = self.objects().list(bucket, &ListRequest::first(1)).await?;
        match listing.entries.is_empty() {
            true => Ok(()),
            false => Err(ObjectError::BucketNotEmpty),
        }
    }
}
