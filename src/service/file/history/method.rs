//! The methods that show and set the history of buckets.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::author::AuthorView;
use super::{Moment, list_request};
use roundel_base::access::Caller;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::object::history::{Counter, Settings, Versioning};
use roundel_base::sync::lock;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::{History, HistoryError, Listed, View};

use super::Histories;
use crate::context::CallContext;
use crate::file::Fallback;
use crate::method::{Outcome, Prefix};
use crate::{Failure, methods, params};

/// The longest time to keep old versions: ten years, in seconds.
const KEEP_S_MAX: u64 = 3_650 * 86_400;

methods! {
    /// Reports how long each bucket keeps its trash, the room that it takes, and its warnings.
    get_history: Write, Files, Reads, Plain;
    /// Changes how long a bucket keeps removed and replaced files, or answers its warnings.
    set_history: Admin, Files, ChangesUnlessDry, Plain;
    /// Lists the versions of files from the newest, or the trash.
    list_versions: Write, Files, Reads, Plain;
}

params! {
    struct GetHistory {
        /// a bucket's name; all by default
        bucket: Option<BucketName>,
        /// a time to interpret, as for as_of
        time: Option<Moment>,
    }

    struct SetHistory {
        /// a bucket's name
        bucket: Option<BucketName>,
        /// true, instead of bucket: all buckets created later
        default: bool,
        /// seconds for which old versions stay; 0 keeps no trash
        keep_s: Option<u64> = 0..=KEEP_S_MAX,
        /// false: no warning when much changes at once
        warn: Option<bool>,
        /// true to end the warnings
        dismiss: bool,
        /// true to count the old versions again
        now: bool,
        /// the time of the one warning to answer
        as_of: Option<Moment>,
        /// true to drop versions from before a warning
        force: bool,
        /// true: no more warnings like this one; false: all again
        normal: Option<bool>,
    }

    struct ListVersions {
        /// a bucket's name
        bucket: BucketName,
        /// the name of one file, instead of prefix
        key: Option<String>,
        /// text that the keys begin with
        prefix: Prefix,
        /// text that ends the name of a folder, like "/"
        delimiter: Option<String>,
        /// true: only the last version of each removed file
        removed: bool,
        /// the next of the previous call
        after: Option<String>,
        /// 1 to 1000 versions and folders, 1000 by default
        limit: Option<u64> = 1..=limit::PAGE_ITEMS_MAX as u64,
    }
}

/// The result of `get_history`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryView {
    pub buckets: Vec<BucketHistory>,
    pub changes: Vec<HourOfChanges>,
    pub default_keep_s: Option<u64>,
    pub raised: bool,
    pub time: Option<LocalTime>,
}

/// The settings, totals and warnings of a bucket's history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BucketHistory {
    pub bytes: u64,
    #[serde(default = "is_chosen_if_omitted")]
    pub chosen: bool,
    pub counting: bool,
    pub error: Option<String>,
    pub keep_s: u64,
    pub name: String,
    pub needed_until_ms: Option<u64>,
    pub normal: Vec<NormalChange>,
    pub numbered: u64,
    pub numbered_bytes: u64,
    pub oldest_ms: u64,
    pub protected: bool,
    pub unwanted_after_ms: Option<u64>,
    pub versioning: String,
    pub versions: u64,
    pub warn: bool,
    pub warning: Option<Warning>,
    pub warnings: Vec<Warning>,
}

/// The last release does not report `chosen`. Its settings must not be shortened without asking.
fn is_chosen_if_omitted() -> bool {
    true
}

/// A large change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Warning {
    pub by: Vec<AuthorView>,
    pub bytes: u64,
    pub end_ms: Option<u64>,
    pub files: u64,
    pub text: String,
    pub time_ms: u64,
}

/// A change that the owner has called normal.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NormalChange {
    pub by: Vec<AuthorView>,
    pub files_max: u64,
}

/// The changes of a bucket in one hour.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HourOfChanges {
    pub before_ms: Option<u64>,
    pub by: Vec<AuthorView>,
    pub hour_ms: u64,
    pub removed: u64,
    pub replaced: u64,
    pub text: String,
    pub written: u64,
}

/// A time, also as text in the ring's zone.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LocalTime {
    pub text: String,
    pub time_ms: u64,
}

/// The result of `set_history`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistorySettings {
    pub bucket: Option<String>,
    pub keep_s: u64,
    pub warn: bool,
}

/// The result of `list_versions`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Versions {
    pub folders: Vec<String>,
    pub next: Option<String>,
    pub synced_ms: Option<u64>,
    pub versions: Vec<FileVersion>,
}

/// A version of a file, or its removal.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileVersion {
    pub author: Option<AuthorView>,
    pub current: bool,
    pub etag: Option<String>,
    pub key: String,
    pub removed_ms: Option<u64>,
    pub size: Option<u64>,
    pub time_ms: Option<u64>,
    pub version: String,
    pub written_ms: u64,
}

async fn get_history(
    histories: Histories<'_>,
    params: GetHistory,
    context: &CallContext,
) -> Outcome<HistoryView> {
    let (bucket, caller) = (params.bucket, context.caller);
    let (objects, time_ms) = (
        histories.service.objects(),
        histories.time(params.time).await?,
    );
    let is_raised = histories.role().await?.has_history;
    // A ring that has files in format 3 gives no bucket a trash.
    let default_keep_s = match is_raised || !histories.state.is_active.load(Ordering::Relaxed) {
        true => objects.default_history().await?.keep_s,
        false => 0,
    };
    // Read first: a pass that has ended has stored its totals.
    let requested = lock(&histories.state.requested).clone();
    if is_raised {
        histories.read().await?;
    }
    let mut known = lock(&histories.state.known).histories.clone();
    known.retain(|name, _| {
        bucket.as_ref().is_none_or(|it| it == name) && histories.check_reader(caller, name).is_ok()
    });
    let rows = known
        .iter()
        .map(|(name, it)| histories.describe(name, it, requested.contains_key(name), caller));
    let buckets = rows.collect();
    let named = bucket.and_then(|it| known.get(&it));
    let changes = named.iter().flat_map(|history| {
        history.changes().iter().map(|(hour_ms, it)| HourOfChanges {
            before_ms: it.before_ms,
            by: histories.describe_authors(history, &history.authors_in(*hour_ms), caller),
            hour_ms: *hour_ms,
            removed: it.removed,
            replaced: it.replaced,
            text: histories.local_time(it.before_ms.unwrap_or(*hour_ms)),
            written: it.written,
        })
    });
    Ok(HistoryView {
        buckets,
        changes: changes.collect(),
        default_keep_s: (default_keep_s > 0).then_some(default_keep_s),
        raised: is_raised,
        time: time_ms.map(|time_ms| LocalTime {
            text: histories.local_time(time_ms),
            time_ms,
        }),
    })
}

async fn set_history(
    histories: Histories<'_>,
    params: SetHistory,
    context: &CallContext,
) -> Outcome<HistorySettings> {
    let (bucket, keep_s, warns) = (params.bucket, params.keep_s, params.warn);
    if let Some(bucket) = &bucket {
        histories.check_known(bucket).await?;
    }
    let objects = histories.service.objects();
    let (dismisses, is_now) = (params.dismiss, params.now);
    let old = match (&bucket, params.default) {
        (None, true) if keep_s.is_some() && !dismisses && !is_now => {
            Some(objects.default_history().await?)
        }
        (Some(bucket), false) => match objects.history(bucket).await {
            Err(ObjectError::History(HistoryError::Off(_))) if keep_s.is_some() => {
                objects.check_bucket(bucket).await?;
                None
            }
            Ok(history) if keep_s.is_some_and(|it| it < history.keep_s()) && !dismisses => {
                histories.check_drop(bucket, &history, None, params.force)?;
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
            histories
                .answer(bucket, params.normal, dismisses, params.as_of)
                .await?;
        }
        bucket
            .iter()
            .filter(|_| is_now || keep_s.is_some())
            .for_each(|it| histories.request_pass(it));
        let _ = histories.read().await;
    }
    Ok(HistorySettings {
        bucket: bucket.map(|it| it.to_string()),
        keep_s: settings.keep_s,
        warn: settings.warns,
    })
}

async fn list_versions(
    histories: Histories<'_>,
    params: ListVersions,
    context: &CallContext,
) -> Outcome<Versions> {
    let (bucket, caller) = (&params.bucket, context.caller);
    histories.check_known(bucket).await?;
    let mut request = list_request(params.prefix, params.delimiter, params.after, params.limit);
    let synced_ms = Arc::<OnceLock<u64>>::default();
    let objects = histories
        .service
        .objects_with(Fallback::Degraded(synced_ms.clone()));
    if let Some(key) = params.key {
        request.prefix = format!("{key}\0");
        request.delimiter.clear();
    }
    let view = if params.removed {
        View::Removed
    } else {
        View::All
    };
    objects.history(bucket).await?;
    let page = objects.list_history(bucket, &request, view).await?;
    let rows = page.entries.iter().map(|it: &Listed| {
        let file = it.file.as_ref();
        FileVersion {
            author: (it.author.as_ref()).and_then(|it| histories.describe_author(it, caller)),
            current: it.is_current,
            etag: file.map(|it| it.etag.clone()),
            key: it.key.clone(),
            removed_ms: it.removed_ms.or(file.is_none().then(|| it.id.time_ms())),
            size: file.map(|it| it.size),
            time_ms: file.map(|it| it.time_ms),
            version: it.id.to_string(),
            written_ms: it.id.time_ms(),
        }
    });
    Ok(Versions {
        versions: rows.collect(),
        folders: page.folders,
        next: page.next,
        synced_ms: synced_ms.get().copied(),
    })
}

impl Histories<'_> {
    fn describe(
        &self,
        bucket: &BucketName,
        history: &History,
        is_counting: bool,
        caller: Caller,
    ) -> BucketHistory {
        let totals = history.totals.unwrap_or_default();
        let warnings = Vec::from_iter(history.warnings().iter().map(|it| Warning {
            by: self.describe_authors(history, &history.authors_of(it.time_ms), caller),
            bytes: it.bytes,
            end_ms: it.end_ms.into(),
            files: it.files,
            text: self.local_time(it.time_ms),
            time_ms: it.time_ms,
        }));
        let normal = Vec::from_iter(history.normal().iter().map(|it| NormalChange {
            by: self.describe_authors(history, &[it.author], caller),
            files_max: it.files_max(),
        }));
        let (numbered, numbered_bytes) = history.numbered();
        let versioning = match history.versioning.unwrap_or_default() {
            Versioning::Off => "off",
            Versioning::Enabled => "enabled",
            Versioning::Suspended => "suspended",
        };
        BucketHistory {
            bytes: totals.bytes,
            chosen: history.settings.is_some_and(|it| !it.is_default),
            counting: is_counting,
            error: lock(&self.state.errors).get(bucket).cloned(),
            keep_s: history.keep_s(),
            name: bucket.to_string(),
            needed_until_ms: history.needed_until_ms(),
            normal,
            numbered,
            numbered_bytes,
            oldest_ms: history.oldest_ms(),
            protected: history.totals.is_some(),
            unwanted_after_ms: history.unwanted_after_ms(),
            versioning: versioning.into(),
            versions: totals.versions,
            warn: history.settings.is_some_and(|it| it.warns),
            warning: warnings.last().cloned(),
            warnings,
        }
    }

    /// Refuses a misspelt name, which must not look like a bucket whose files are lost.
    pub(super) async fn check_known(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let objects = self.service.objects();
        let is_unknown = objects.nearest::<Counter>(bucket).await == Ok(None)
            && objects.check_bucket(bucket).await == Err(ObjectError::NoSuchBucket);
        match is_unknown {
            true => Err(ObjectError::NoSuchBucket),
            false => Ok(()),
        }
    }

    /// Stores the owner's answer to the warnings, if the call has one.
    async fn answer(
        &self,
        bucket: &BucketName,
        normal: Option<bool>,
        dismisses: bool,
        as_of: Option<Moment>,
    ) -> Outcome<()> {
        match normal {
            Some(true) => return self.add_normal(bucket, self.time(as_of).await?).await,
            Some(false) => self.service.objects().forget_normal(bucket).await?,
            None => {}
        }
        match dismisses {
            true => self.dismiss(bucket, self.time(as_of).await?).await,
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
}
