//! The list of backups. The page, `status` and the recovery sheet show it, and decide nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use roundel_base::access::Scope;
use roundel_base::health::{JobFault, SecretKind};
use roundel_base::object::BucketName;
use roundel_base::sync::lock;
use roundel_proto::object::ObjectError;

use super::evidence::Evidence;
use super::record::Record;
use super::{Backups, JobReport};
use crate::Failure;
use crate::file::Total;
use crate::front::site::OffSite;
use crate::program::StoredS3Key;

/// A bucket with more pages than this is listed without its size.
const PAGES_MAX: usize = 200;
/// A sum is reused for this many times as long as it took.
const REUSE_FACTOR: u32 = 100;
const REUSE_TIME_MAX: Duration = Duration::from_secs(600);

/// What writes a backup.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The job that the page has set up.
    Job,
    /// restic, without reports.
    Restic,
    /// Any other program, such as an app on a phone.
    Files,
}

/// The state of a backup. Of several, the first in this list counts.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It is kept for another ring.
    Copy,
    Retired,
    /// The ring does not have its key.
    Stopped,
    /// Its program tries a key that the ring refuses.
    Refused,
    Failed,
    Overdue,
    /// No backup has arrived yet, or none since it was set up again.
    Waiting,
    /// Backups have arrived, and nothing reports on them.
    Unverified,
    Good,
}

/// A row of `get_backups`.
#[derive(Serialize, Clone, Debug, Deserialize, JsonSchema)]
pub struct Row {
    pub bucket: String,
    pub kind: Kind,
    pub state: State,
    /// The state, or the fault, in a few words.
    pub label: String,
    #[schemars(with = "Option<Value>")]
    pub fault: Option<JobFault>,
    pub computer: Option<String>,
    /// The ring for which a copy is kept.
    pub site: Option<String>,
    pub good_ms: Option<u64>,
    pub files: Option<u64>,
    pub bytes: Option<u64>,
    pub every_s: Option<u64>,
    pub needs_sheet: bool,
    /// The owner has a sheet, which does not name the right sites.
    #[serde(default)]
    pub sheet_outdated: bool,
    pub off_site: Vec<OffSite>,
    pub keys: Vec<KeyRow>,
    pub(crate) job: Option<JobReport>,
}

/// An S3 key that is limited to the backup's bucket, or that the backup uses.
#[derive(Serialize, Clone, Debug, Deserialize, JsonSchema)]
pub struct KeyRow {
    pub access_key: String,
    pub name: Option<String>,
    #[schemars(with = "String")]
    pub scope: Scope,
    /// The backup is known to use it.
    pub in_use: bool,
    /// It is older than a revocation.
    pub exposed: bool,
}

impl Backups<'_> {
    /// Returns all backups, by the name of their bucket. One board suffices, since the owner needs
    /// the list most when the others have failed.
    pub(super) async fn list(mut self) -> Result<Vec<Row>, Failure> {
        self.is_degraded = true;
        let buckets = self.objects().buckets().await?;
        lock(&self.state.totals).retain(|name, _| buckets.iter().any(|it| it.0 == *name));
        let recorded = self.service.settings().list::<Record>().into_iter();
        let recorded = recorded.filter_map(|it| BucketName::new(&it.bucket).ok());
        let mut rows = Vec::new();
        for bucket in BTreeSet::from_iter(buckets.into_iter().map(|it| it.0).chain(recorded)) {
            if let Some(evidence) = self.read(&bucket).await? {
                rows.push(self.row(&bucket, evidence).await?);
            }
        }
        Ok(rows)
    }

    async fn row(&self, bucket: &BucketName, evidence: Evidence) -> Result<Row, Failure> {
        let (record, decision) = (
            self.current_record(bucket, &evidence),
            self.decision(bucket),
        );
        let site = self.service.copied_site(bucket).map(|it| it.to_string());
        if self.record(bucket).as_ref() != Some(&record) {
            self.read_again(bucket);
        }
        let (kind, (good_ms, files, bytes)) = match (&evidence.report, &evidence.repository) {
            (Some(it), _) => (Kind::Job, (it.good_ms, it.files, it.bytes)),
            // The report in a copy is encrypted, and is written after a failed run too.
            (None, Some(_)) if site.is_some() => {
                let time_ms = self.total(bucket, "snapshots/").await?;
                let time_ms = time_ms.and_then(|it| it.written_ms);
                (Kind::Restic, (time_ms, None, self.sum(bucket).await?.2))
            }
            (None, Some(_)) => {
                let (time_ms, _, bytes) = self.sum(bucket).await?;
                match record.has_job {
                    // The last write may be damage, or its undo.
                    true => (Kind::Job, (None, None, bytes)),
                    false => (Kind::Restic, (time_ms, None, bytes)),
                }
            }
            (None, None) if record.has_job => (Kind::Job, (None, None, None)),
            (None, None) => (Kind::Files, self.sum(bucket).await?),
        };
        let fault = record.fault.clone();
        let keys = self.keys(&record).await;
        let own_keys = keys.iter().filter(|it| it.scope == Scope::Write);
        let own_keys = Vec::from_iter(own_keys.map(|it| it.access_key.clone()));
        let is_refused = |key: &String| self.service.health().key_refusal(key).is_some();
        let notifier = self.service.notifier();
        let state = match kind {
            _ if site.is_some() => State::Copy,
            _ if decision.is_retired || self.is_made_elsewhere(bucket, &record) => State::Retired,
            _ if self.lacks_key(&record) => State::Stopped,
            _ if own_keys.iter().any(is_refused) => State::Refused,
            _ if fault.is_some() => State::Failed,
            _ if notifier.is_overdue(bucket) => State::Overdue,
            _ if !evidence.is_filled || self.set_up_ms(&record).is_some() => State::Waiting,
            Kind::Restic => State::Unverified,
            Kind::Job if evidence.report.is_none() => State::Unverified,
            Kind::Job | Kind::Files => State::Good,
        };
        let is_active = !matches!(state, State::Copy | State::Retired);
        let (off_site, lacks_sheet) = (self.off_site(bucket), record.lacks_sheet(&decision));
        let sheet_outdated = is_active && !lacks_sheet && decision.is_sheet_outdated(&off_site);
        Ok(Row {
            bucket: bucket.to_string(),
            label: label(state, kind, fault.as_ref(), site.as_deref(), good_ms),
            computer: evidence.report.as_ref().and_then(|it| it.computer.clone()),
            every_s: notifier.expected_s(bucket),
            needs_sheet: (is_active && lacks_sheet) || sheet_outdated,
            sheet_outdated,
            off_site,
            keys,
            job: evidence.report,
            kind,
            state,
            fault,
            site,
            good_ms,
            files,
            bytes,
        })
    }

    async fn keys(&self, record: &Record) -> Vec<KeyRow> {
        let exposure = self.service.secrets().exposure().await;
        let all = self.service.settings().list::<StoredS3Key>().into_iter();
        let rows = all.filter_map(|key| {
            let in_use = record.keys.contains(&key.access_key);
            (in_use || key.bucket.as_ref() == Some(&record.bucket)).then(|| KeyRow {
                exposed: exposure.has(SecretKind::S3Key, &key.access_key),
                name: key.name.as_deref().map(Into::into),
                access_key: key.access_key,
                scope: key.scope,
                in_use,
            })
        });
        rows.collect()
    }

    /// Returns the time of a bucket's last write, the number of its files, and their bytes.
    async fn sum(
        &self,
        bucket: &BucketName,
    ) -> Result<(Option<u64>, Option<u64>, Option<u64>), ObjectError> {
        let (service, began) = (self.service, self.service.now().time);
        let kept = lock(&self.state.totals).get(bucket).cloned();
        let total = match kept.filter(|it| began < it.1) {
            Some((total, _)) => total,
            None => {
                let (total, now) = (self.total(bucket, "").await?, service.now().time);
                let until = now + REUSE_TIME_MAX.min(now.since(began) * REUSE_FACTOR);
                lock(&self.state.totals).insert(bucket.clone(), (total.clone(), until));
                total
            }
        };
        Ok(total.map_or_else(Default::default, |it| {
            (it.written_ms, Some(it.files), Some(it.bytes))
        }))
    }

    /// Adds up a folder. Returns `None` if it has too many files.
    async fn total(&self, bucket: &BucketName, folder: &str) -> Result<Option<Total>, ObjectError> {
        let now_ms = self.service.ring_time_ms().await.unwrap_or(u64::MAX);
        let (objects, mut total, mut pages) = (self.objects(), Total::default(), 0);
        while pages < PAGES_MAX && total.add_page(&objects, bucket, folder, now_ms).await? {
            pages += 1;
        }
        Ok((pages < PAGES_MAX).then_some(total))
    }
}

fn label(
    state: State,
    kind: Kind,
    fault: Option<&JobFault>,
    site: Option<&str>,
    good_ms: Option<u64>,
) -> String {
    let words = match (state, fault) {
        (State::Copy, _) => return format!("Kept for {}", site.unwrap_or_default()),
        (State::Retired, _) => "Retired",
        (State::Stopped, _) => "Stopped",
        (State::Refused, _) => "Refused by the ring",
        (State::Failed, Some(JobFault::FolderMissing { .. })) => "A folder is missing",
        (State::Failed, Some(JobFault::FolderLeftOut { .. })) => "A folder is left out",
        (
            State::Failed,
            Some(JobFault::FilesUnreadable { .. } | JobFault::FoldersUnreadable { .. }),
        ) => "Incomplete",
        (State::Failed, Some(JobFault::Shrunk)) => "Much smaller than before",
        (State::Failed, Some(JobFault::Damaged)) => "Damaged",
        (State::Failed, Some(JobFault::BucketRemoved)) => "Its folder was removed",
        (State::Failed, Some(JobFault::Unscheduled)) => "Does not run daily",
        (State::Failed, _) => "The last attempt failed",
        (State::Overdue, _) => "Overdue",
        (State::Waiting, _) if kind == Kind::Files && good_ms.is_some() => {
            "Waiting for the next upload"
        }
        (State::Waiting, _) => "Waiting for the first backup",
        (State::Unverified, _) => "Not verified",
        (State::Good, _) if kind == Kind::Files => "Files arrive",
        (State::Good, _) => "Good",
    };
    words.to_owned()
}
