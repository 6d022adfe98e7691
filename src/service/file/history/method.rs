//! Implements the methods of `method/history`, and the parameters with which other methods and
//! `/files` name a version or a time.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};

use roundel_base::access::Caller;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::object::history::{Counter, Settings, VersionId, Versioning};
use roundel_base::sync::lock;
use roundel_base::version::Stamp;
use roundel_proto::object::history::{History, HistoryError, Listed, Selector, View};
use roundel_proto::object::{ListRequest, ObjectError};
use roundel_proto::schedule::zone::moment;

use super::Histories;
use crate::Failure;
use crate::call::Denial;
use crate::context::CallContext;
use crate::file::Fallback;
use crate::method::{Args, HistoryMethod};
use crate::program::flag;

/// The longest time to keep old versions: ten years, in seconds.
const KEEP_S_MAX: u64 = 3_650 * 86_400;
/// The latest time that a timestamp can hold, in milliseconds since 1970.
const TIME_MS_MAX: u64 = (1 << 48) - 1;

impl Histories<'_> {
    pub(crate) async fn run_method(
        &self,
        op: HistoryMethod,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let bucket = args.bucket("bucket")?;
        if let Some(bucket) = &bucket {
            self.service.check_bucket_reach(context.caller, bucket)?;
            // A misspelt name must not look like a bucket whose files are lost.
            let objects = self.service.objects();
            if !matches!(op, HistoryMethod::Get)
                && objects.nearest::<Counter>(bucket).await == Ok(None)
                && objects.check_bucket(bucket).await == Err(ObjectError::NoSuchBucket)
            {
                return Err(ObjectError::NoSuchBucket.into());
            }
        }
        let named = || args.bucket_required("bucket");
        match op {
            HistoryMethod::Get => self.get(bucket, args, context.caller).await,
            HistoryMethod::Set => self.set(bucket, args, context).await,
            HistoryMethod::ListVersions => {
                self.list_versions(&named()?, args, context.caller).await
            }
            HistoryMethod::Undo => self.undo(&named()?, args, context).await,
            HistoryMethod::Purge => self.purge(&named()?, args, context).await,
        }
    }

    /// Checks that a caller may read a bucket's history, which is never public.
    pub(crate) fn check_reader(&self, caller: Caller, bucket: &BucketName) -> Result<(), Denial> {
        self.service.check_files(caller)?;
        self.service.check_bucket_reach(caller, bucket)
    }

    /// Reads a time as people type it, or in milliseconds since 1970.
    pub(crate) async fn parse_time(&self, text: &str) -> Result<u64, String> {
        if let Ok(time_ms @ 1_000_000_000_000..=TIME_MS_MAX) = text.parse() {
            return Ok(time_ms);
        }
        let parsed = moment::parse(text, &self.zone(), self.service.write_time_ms().await);
        parsed.map_err(|error| format!("{:?}: {error}", format!("{text:.64}")))
    }

    /// Returns the time in a parameter, in milliseconds since 1970.
    pub async fn time(&self, args: &Args<'_>, name: &str) -> Result<Option<u64>, Failure> {
        match args.text_of(name) {
            Ok(Some(text)) => self
                .parse_time(&text)
                .await
                .map(Some)
                .map_err(Failure::params),
            _ => args.number(name, 0, TIME_MS_MAX),
        }
    }

    /// Returns the state that `as_of` and `partial` name, after checking the caller and the time.
    pub(crate) async fn as_of(
        &self,
        bucket: &BucketName,
        args: &Args<'_>,
        caller: Caller,
    ) -> Result<Option<Stamp>, Failure> {
        let Some(time_ms) = self.time(args, "as_of").await? else {
            return Ok(None);
        };
        self.check_reader(caller, bucket)?;
        let objects = self.service.objects_with(Fallback::for_read(true));
        let time = objects.moment(bucket, time_ms, flag(args, "partial")?);
        Ok(Some(time.await?))
    }

    /// Returns the version that `version` or `as_of` names, after checking the caller.
    pub(crate) async fn selector(
        &self,
        bucket: &BucketName,
        args: &Args<'_>,
        caller: Caller,
    ) -> Result<Option<Selector>, Failure> {
        let as_of = self.as_of(bucket, args, caller).await?;
        match args.text_of("version")? {
            None => Ok(as_of.map(Selector::AsOf)),
            Some(_) if as_of.is_some() => Err(Failure::params("give either 'version' or 'as_of'")),
            Some(text) => {
                self.check_reader(caller, bucket)?;
                Ok(Some(parse_version(&text).map_err(Failure::params)?))
            }
        }
    }

    async fn get(
        &self,
        bucket: Option<BucketName>,
        args: &Args<'_>,
        caller: Caller,
    ) -> Result<Value, Failure> {
        let (objects, time_ms) = (self.service.objects(), self.time(args, "time").await?);
        let is_raised = self.role().await?.has_history;
        // A ring that has files in format 3 gives no bucket a trash.
        let default_keep_s = match is_raised || !self.state.is_active.load(Ordering::Relaxed) {
            true => objects.default_history().await?.keep_s,
            false => 0,
        };
        // Read first: a pass that has ended has stored its totals.
        let requested = lock(&self.state.requested).clone();
        if is_raised {
            self.read().await?;
        }
        let mut histories = lock(&self.state.known).histories.clone();
        histories.retain(|name, _| {
            bucket.as_ref().is_none_or(|it| it == name) && self.check_reader(caller, name).is_ok()
        });
        let rows = histories
            .iter()
            .map(|(name, it)| self.describe(name, it, requested.contains_key(name), caller));
        let rows: Value = rows.collect();
        let named = bucket.and_then(|it| histories.get(&it));
        let changes = named
            .iter()
            .flat_map(|it| it.changes())
            .map(|(hour_ms, it)| {
                let by =
                    named.map(|it| self.describe_authors(it, &it.authors_in(*hour_ms), caller));
                json!({"hour_ms": hour_ms, "written": it.written, "replaced": it.replaced,
                "removed": it.removed, "before_ms": it.before_ms, "by": by,
                "text": self.local_time(it.before_ms.unwrap_or(*hour_ms))})
            });
        Ok(json!({
            "raised": is_raised,
            "default_keep_s": (default_keep_s > 0).then_some(default_keep_s),
            "buckets": rows,
            "changes": changes.collect::<Value>(),
            "time": time_ms.map(|it| self.describe_time(it)),
        }))
    }

    fn describe_time(&self, time_ms: u64) -> Value {
        json!({"time_ms": time_ms, "text": self.local_time(time_ms)})
    }

    fn describe(
        &self,
        bucket: &BucketName,
        history: &History,
        is_counting: bool,
        caller: Caller,
    ) -> Value {
        let totals = history.totals.unwrap_or_default();
        let warnings = Vec::from_iter(history.warnings().iter().map(|it| {
            json!({"time_ms": it.time_ms, "text": self.local_time(it.time_ms), "files": it.files,
                "bytes": it.bytes, "end_ms": it.end_ms,
                "by": self.describe_authors(history, &history.authors_of(it.time_ms), caller)})
        }));
        let normal = Value::from_iter(history.normal().iter().map(|it| {
            let by = self.describe_authors(history, &[it.author], caller);
            json!({"by": by, "files_max": it.files_max()})
        }));
        let (numbered, numbered_bytes) = history.numbered();
        let versioning = match history.versioning.unwrap_or_default() {
            Versioning::Off => "off",
            Versioning::Enabled => "enabled",
            Versioning::Suspended => "suspended",
        };
        json!({"name": bucket.as_str(), "keep_s": history.keep_s(),
            "chosen": history.settings.is_some_and(|it| !it.is_default),
            "warn": history.settings.is_some_and(|it| it.warns), "versioning": versioning,
            "protected": history.totals.is_some(), "oldest_ms": history.oldest_ms(),
            "versions": totals.versions, "bytes": totals.bytes, "warning": warnings.last(),
            "warnings": warnings, "numbered": numbered, "numbered_bytes": numbered_bytes,
            "needed_until_ms": history.needed_until_ms(), "normal": normal,
            "unwanted_after_ms": history.unwanted_after_ms(),
            "counting": is_counting, "error": lock(&self.state.errors).get(bucket)})
    }

    async fn set(
        &self,
        bucket: Option<BucketName>,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let (objects, keep_s) = (
            self.service.objects(),
            args.number("keep_s", 0, KEEP_S_MAX)?,
        );
        let warns = args.switch("warn")?;
        let (dismisses, is_now) = (flag(args, "dismiss")?, flag(args, "now")?);
        let old = match (&bucket, flag(args, "default")?) {
            (None, true) if keep_s.is_some() && !dismisses && !is_now => {
                Some(objects.default_history().await?)
            }
            (Some(bucket), false) => match objects.history(bucket).await {
                Err(ObjectError::History(HistoryError::Off(_))) if keep_s.is_some() => {
                    objects.check_bucket(bucket).await?;
                    None
                }
                Ok(history) if keep_s.is_some_and(|it| it < history.keep_s()) && !dismisses => {
                    self.check_drop(bucket, &history, None, args)?;
                    history.settings
                }
                history => history?.settings,
            },
            _ => {
                return Err(Failure::params(
                    "give a 'bucket', or 'default' with 'keep_s'",
                ));
            }
        };
        let settings = Settings {
            keep_s: keep_s.or(old.map(|it| it.keep_s)).unwrap_or(0),
            warns: warns.or(old.map(|it| it.warns)).unwrap_or(true),
            is_copy: old.is_some_and(|it| it.is_copy),
            is_default: keep_s.is_none() && old.is_some_and(|it| it.is_default),
        };
        if context.dry.is_none() {
            if keep_s.is_some() || warns.is_some() {
                objects.set_history(bucket.as_ref(), settings).await?;
            }
            if let Some(bucket) = &bucket {
                self.answer(bucket, args).await?;
            }
            bucket
                .iter()
                .filter(|_| is_now || keep_s.is_some())
                .for_each(|it| self.request_pass(it));
            let _ = self.read().await;
        }
        Ok(
            json!({"bucket": bucket.as_ref().map(BucketName::as_str), "keep_s": settings.keep_s,
            "warn": settings.warns}),
        )
    }

    /// Stores the owner's answer to the warnings, if the call has one.
    async fn answer(&self, bucket: &BucketName, args: &Args<'_>) -> Result<(), Failure> {
        match args.switch("normal")? {
            Some(true) => {
                return self
                    .add_normal(bucket, self.time(args, "as_of").await?)
                    .await;
            }
            Some(false) => self.service.objects().forget_normal(bucket).await?,
            None => {}
        }
        match flag(args, "dismiss")? {
            true => self.dismiss(bucket, self.time(args, "as_of").await?).await,
            false => Ok(()),
        }
    }

    /// Ends the warning of a time, or else all.
    async fn dismiss(&self, bucket: &BucketName, time_ms: Option<u64>) -> Result<(), Failure> {
        let objects = self.service.objects();
        let Some(time_ms) = time_ms else {
            return Ok(objects.dismiss(bucket).await?);
        };
        let warnings = objects.history(bucket).await?.warnings();
        if !warnings.is_empty() && warnings.iter().all(|it| it.time_ms != time_ms) {
            return Err(Failure::params(format!(
                "no warning has exactly this time; `roundel history ring:{bucket}` shows those \
                 that stand"
            )));
        }
        Ok(objects.dismiss_one(bucket, time_ms).await?)
    }

    async fn list_versions(
        &self,
        bucket: &BucketName,
        args: &Args<'_>,
        caller: Caller,
    ) -> Result<Value, Failure> {
        let (synced_ms, mut request) = (Arc::<OnceLock<u64>>::default(), list_request(args)?);
        let objects = self
            .service
            .objects_with(Fallback::Degraded(synced_ms.clone()));
        if let Some(key) = args.text_of("key")? {
            request.prefix = format!("{key}\0");
            request.delimiter.clear();
        }
        let view = if flag(args, "removed")? {
            View::Removed
        } else {
            View::All
        };
        objects.history(bucket).await?;
        let page = objects.list_history(bucket, &request, view).await?;
        let rows = page.entries.iter().map(|it: &Listed| {
            let file = it.file.as_ref();
            json!({"key": it.key, "version": it.id.to_string(), "written_ms": it.id.time_ms(),
                "current": it.is_current, "size": file.map(|it| it.size),
                "etag": file.map(|it| &it.etag), "time_ms": file.map(|it| it.time_ms),
                "author": it.author.as_ref().and_then(|it| self.describe_author(it, caller)),
                "removed_ms": it.removed_ms.or(file.is_none().then(|| it.id.time_ms()))})
        });
        Ok(
            json!({"versions": rows.collect::<Value>(), "folders": page.folders, "next": page.next,
            "synced_ms": synced_ms.get()}),
        )
    }
}

/// Reads the id of a version.
pub(crate) fn parse_version(text: &str) -> Result<Selector, &'static str> {
    let reason = "a version is 32 hex digits; list the versions with `roundel ls --versions`";
    VersionId::parse(text).map(Selector::Id).ok_or(reason)
}

/// Reads the parameters of a listing.
pub(crate) fn list_request(args: &Args<'_>) -> Result<ListRequest, Failure> {
    Ok(ListRequest {
        prefix: args.prefix()?,
        delimiter: args.text_of("delimiter")?.unwrap_or_default().into_owned(),
        after: args.text_of("after")?.map(Into::into),
        limit: args
            .number("limit", 1, limit::PAGE_ITEMS_MAX)?
            .unwrap_or(limit::PAGE_ITEMS_MAX),
    })
}
