//! The two settings of each backup, and the problems that follow from them.
//!
//! The ring writes one and the owner the other. A board that lags behind may write the first, and
//! must not undo a decision.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use roundel_base::access::{Access, Scope};
use roundel_base::object::BucketName;
use roundel_base::sync::lock;

use super::evidence::Evidence;
use super::{Backups, JobReport};
use crate::front::site::{OffSite, OffSiteState};
use crate::health::Report;
use crate::program::StoredS3Key;
use crate::setting::{Setting, Table};
use roundel_base::health::{Backup, JobFault};

/// The characters of a bucket's name that the page uses in the name of a job's key.
const KEY_NAME_CHARS_MAX: usize = 40;
/// The keys in one record.
pub(super) const KEYS_MAX: usize = 16;

/// What the ring has last seen of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) bucket: String,
    /// The S3 keys that the backup is known to use: the one in its job's report, or else those that
    /// have written to it. It has stopped once all are gone.
    pub(super) keys: BTreeSet<String>,
    /// A job has reported in the bucket.
    pub(super) has_job: bool,
    /// The bucket has held a restic repository that no job reports on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_plain_restic: bool,
    /// Without a job: the time at which the newest key that has written to it was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_ms: Option<u64>,
    pub(super) fault: Option<JobFault>,
    /// As in [`Evidence`] at the last report of a job, which has generated its password.
    pub(super) repository: Option<String>,
}

impl Setting for Record {
    const TABLE: Table = Table::BACKUPS;
}

/// What the owner has decided about a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Decision {
    pub(super) is_retired: bool,
    /// The repository whose recovery sheet the owner has.
    pub(super) sheet: Option<String>,
    /// The sites that this sheet names.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) sites: BTreeSet<String>,
}

impl Setting for Decision {
    const TABLE: Table = Table::BACKUP_DECISIONS;
}

impl Record {
    /// Returns whether restic writes this backup, with or without a job.
    pub(super) fn is_restic(&self) -> bool {
        self.has_job || self.has_plain_restic
    }

    pub(super) fn lacks_sheet(&self, decision: &Decision) -> bool {
        self.repository.is_some() && self.repository != decision.sheet
    }
}

impl Decision {
    /// Returns whether the owner's sheet lacks a site that has a copy, or names one that gets none.
    pub(super) fn is_sheet_outdated(&self, off_site: &[OffSite]) -> bool {
        let is_new = |it: &OffSite| {
            matches!(it.state, OffSiteState::Copied { .. }) && !self.sites.contains(&it.site)
        };
        let has_ended = |site: &String| off_site.iter().all(|it| it.site != *site);
        self.sheet.is_some() && (off_site.iter().any(is_new) || self.sites.iter().any(has_ended))
    }
}

/// Returns whether a key may write to this bucket and to no other.
pub(super) fn is_own(key: &StoredS3Key, bucket: &BucketName) -> bool {
    key.scope == Scope::Write && key.bucket.as_deref() == Some(bucket.as_str())
}

/// Returns whether the page has made a key for the bucket's job or phone: `NAME` or `NAME-2`.
pub(super) fn is_for_job(key: &StoredS3Key, bucket: &BucketName) -> bool {
    let name = String::from_iter(bucket.as_str().chars().take(KEY_NAME_CHARS_MAX));
    let rest = (key.name.as_deref()).and_then(|it| it.strip_prefix(&name.replace('.', "-")));
    let is_number = |it: &str| {
        it.strip_prefix('-')
            .is_some_and(|it| it.parse::<u32>().is_ok())
    };
    is_own(key, bucket) && rest.is_some_and(|it| it.is_empty() || is_number(it))
}

impl Backups<'_> {
    pub(super) fn record(&self, bucket: &BucketName) -> Option<Record> {
        Record::get(&self.service.env().program.borrow(), bucket.as_str())
    }

    pub(super) fn decision(&self, bucket: &BucketName) -> Decision {
        Decision::get(&self.service.env().program.borrow(), bucket.as_str()).unwrap_or_default()
    }

    pub(super) fn off_site(&self, bucket: &BucketName) -> Vec<OffSite> {
        let links = self.service.site_links();
        links.map(|it| it.off_site(bucket)).unwrap_or_default()
    }

    /// Returns whether the ring has a record of a backup in this bucket.
    pub(crate) fn has_record(&self, bucket: &str) -> bool {
        self.service.settings().has::<Record>(bucket)
    }

    /// Returns the record that the evidence calls for.
    pub(super) fn current_record(&self, bucket: &BucketName, evidence: &Evidence) -> Record {
        let (report, old) = (evidence.report.as_ref(), self.record(bucket));
        let old_keys = || old.iter().flat_map(|it| it.keys.clone()).collect();
        let has_job = report.is_some() || old.as_ref().is_some_and(|it| it.has_job);
        let known = old.as_ref().and_then(|it| it.repository.clone());
        let repository = match report {
            Some(_) if known.is_none() || !evidence.is_config_newer => {
                evidence.repository.clone().or(known)
            }
            _ => known,
        };
        let was_good = report.map_or(has_job, |it| it.good_ms.is_some());
        let is_emptied = was_good && !(evidence.is_filled && evidence.repository.is_some());
        let is_overwritten = repository.is_some() && repository != evidence.repository;
        let fault = match evidence.is_removed {
            true => Some(JobFault::BucketRemoved),
            false => report.and_then(|it| it.fault.clone()),
        };
        let keys = match report {
            Some(report) => self.job_keys(bucket, report, old.as_ref()),
            None => self.writers(bucket, old_keys()),
        };
        let mut stored = self.service.settings().list::<StoredS3Key>();
        stored.retain(|it| keys.contains(&it.access_key));
        let times_ms = stored.iter().map(|it| it.time_ms);
        let key_ms = times_ms.chain(old.as_ref().and_then(|it| it.key_ms)).max();
        let is_restic = evidence.repository.is_some() || old.is_some_and(|it| it.is_restic());
        Record {
            bucket: bucket.to_string(),
            keys,
            has_job,
            has_plain_restic: is_restic && !has_job,
            key_ms: key_ms.filter(|_| !has_job),
            fault: fault.or((is_emptied || is_overwritten).then_some(JobFault::Damaged)),
            repository,
        }
    }

    /// Returns the key in a job's report, unless that is revoked and the job is known to have a
    /// valid one. An undo has then brought back an earlier report.
    fn job_keys(
        &self,
        bucket: &BucketName,
        report: &JobReport,
        old: Option<&Record>,
    ) -> BTreeSet<String> {
        let reported = BTreeSet::from_iter(report.access_key.clone());
        let is_revoked = reported.iter().any(|it| self.service.s3_key(it).is_none());
        let mut known = old
            .filter(|it| it.has_job && is_revoked)
            .map(|it| it.keys.clone())
            .unwrap_or_default();
        known.retain(|key| {
            (self.service.s3_key(key)).is_some_and(|it| it.bucket.as_ref() == Some(bucket))
        });
        if known.is_empty() { reported } else { known }
    }

    /// Adds the keys that this board has seen at work in a bucket. Revoked keys stay only while
    /// there is no other, as the evidence that the backup has stopped.
    fn writers(&self, bucket: &BucketName, known: BTreeSet<String>) -> BTreeSet<String> {
        let mut all = known.clone();
        let seen = lock(&self.state.writers).clone().into_iter();
        all.extend(seen.filter(|it| it.1.contains(bucket)).map(|it| it.0));
        let is_valid = |key: &String| self.service.s3_key(key).is_some();
        if all.iter().any(is_valid) {
            all.retain(is_valid);
        } else if !known.is_empty() {
            return known;
        }
        all.into_iter().take(KEYS_MAX).collect()
    }

    /// Returns the time at which the page has set up a backup without a job, if it has no working
    /// key and the new one has not written yet. Only a watched backup waits like this, because it
    /// becomes overdue if the new key is never used.
    pub(super) fn set_up_ms(&self, record: &Record) -> Option<u64> {
        let bucket = BucketName::new(&record.bucket).ok()?;
        self.service.notifier().expected_s(&bucket)?;
        if record.has_job
            || record
                .keys
                .iter()
                .any(|it| self.service.s3_key(it).is_some())
        {
            return None;
        }
        let keys = self.service.settings().list::<StoredS3Key>().into_iter();
        let times_ms = keys
            .filter(|it| is_for_job(it, &bucket))
            .map(|it| it.time_ms);
        times_ms.max().filter(|it| Some(*it) > record.key_ms)
    }

    /// Returns the time since which a backup waits for the first upload with its new key.
    pub(crate) fn waiting_since_ms(&self, bucket: &BucketName) -> Option<u64> {
        self.set_up_ms(&self.record(bucket)?)
    }

    /// Returns whether the ring is known to have none of the backup's keys, nor a new one for it.
    pub(super) fn lacks_key(&self, record: &Record) -> bool {
        let is_unknown = |key: &String| self.service.s3_key(key).is_none();
        let has_none = !record.keys.is_empty() && record.keys.iter().all(is_unknown);
        self.knows_keys() && has_none && self.set_up_ms(record).is_none()
    }

    /// Returns whether a bucket is only a copy of a backup that is made elsewhere: in another ring,
    /// or in the bucket of its job's key.
    pub(super) fn is_made_elsewhere(&self, bucket: &BucketName, record: &Record) -> bool {
        let mut keys = record.keys.iter().filter_map(|it| self.service.s3_key(it));
        self.service.copied_site(bucket).is_some()
            || keys.any(|key| key.bucket.is_some_and(|own| own != *bucket))
    }

    pub(super) fn knows_keys(&self) -> bool {
        self.service.keys().access == Access::Keyed
            && self
                .service
                .failover_state()
                .why_keys_are_unknown()
                .is_none()
    }

    /// Adds the backups that cannot run, have failed, or lack their recovery sheet.
    pub(crate) fn add_problems(&self, report: &mut Report) {
        if !self.knows_keys() {
            report.undecided.push(Backup::STOPPED_PREFIX.to_owned());
        }
        for record in self.service.settings().list::<Record>() {
            let Ok(name) = BucketName::new(&record.bucket) else {
                continue;
            };
            let (decision, bucket) = (self.decision(&name), || record.bucket.clone());
            if decision.is_retired || self.service.copied_site(&name).is_some() {
                continue;
            }
            if self.lacks_key(&record) {
                report.add(Backup::Stopped { bucket: bucket() });
                report.undecided.extend(Backup::hidden_keys(&record.bucket));
            }
            report.add_all(record.fault.clone().map(|fault| Backup::Failed {
                bucket: bucket(),
                fault,
            }));
            let off_site = self.off_site(&name);
            if record.lacks_sheet(&decision) {
                report.add(Backup::SheetMissing { bucket: bucket() });
            } else if decision.is_sheet_outdated(&off_site) {
                report.add(Backup::SheetOutdated { bucket: bucket() });
            } else if off_site.iter().any(|it| it.state == OffSiteState::Unknown) {
                report.undecided.push(format!("outdated sheet {name}$"));
            }
        }
    }
}
