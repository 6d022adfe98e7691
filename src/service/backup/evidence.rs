//! Reads what a bucket holds, to tell whether it is a backup and of which kind.

use roundel_base::object::{BucketName, Content, Object, ObjectName};
use roundel_proto::object::{ListRequest, ObjectError};

use super::{Backups, JobReport};
use crate::file::{JOB_REPORT, is_content};

/// The length of the names of restic's files: a SHA-256 in hex.
const HASH_CHARS: usize = 64;
/// The names that are listed at once in search of a file. The first one usually suffices.
const PAGE_NAMES_MAX: usize = 8;

/// What a bucket shows of a backup.
pub(super) struct Evidence {
    pub(super) report: Option<JobReport>,
    /// Identifies the restic repository by its `config`, which is written only once.
    pub(super) repository: Option<String>,
    /// The `config` was written after the report, so no job has opened it yet.
    pub(super) is_config_newer: bool,
    /// It has a snapshot of restic, or else any file of another program.
    pub(super) is_filled: bool,
    /// The bucket no longer exists.
    pub(super) is_removed: bool,
}

impl Backups<'_> {
    /// Returns `None` unless the bucket is a backup, or was one and has not been retired.
    pub(super) async fn read(&self, bucket: &BucketName) -> Result<Option<Evidence>, ObjectError> {
        let (report, config) = (
            self.file(bucket, JOB_REPORT).await?,
            self.file(bucket, "config").await?,
        );
        let written_ms = |file: &Option<Object>| file.as_ref().map(|it| it.time_ms);
        let is_config_newer = written_ms(&config) > written_ms(&report);
        let report = report.and_then(parse_report);
        let is_restic = config.is_some() && {
            let key = self.first_below(bucket, "keys/").await?.unwrap_or_default();
            key.len() == HASH_CHARS && key.bytes().all(|it| it.is_ascii_hexdigit())
        };
        let repository = config.filter(|_| is_restic).map(|it| it.etag());
        let is_other = report.is_none() && repository.is_none();
        if is_other {
            return self.read_other(bucket).await;
        }
        Ok(Some(Evidence {
            is_filled: self.first_below(bucket, "snapshots/").await?.is_some(),
            is_removed: false,
            report,
            repository,
            is_config_newer,
        }))
    }

    /// Reads a bucket that has neither a report nor a repository.
    async fn read_other(&self, bucket: &BucketName) -> Result<Option<Evidence>, ObjectError> {
        let (record, is_retired) = (self.record(bucket), self.decision(bucket).is_retired);
        let is_watched = self.service.notifier().expected_s(bucket).is_some();
        if !(is_watched || is_retired || record.as_ref().is_some_and(|it| it.is_restic())) {
            return Ok(None);
        }
        let is_removed = match self.objects().bucket(bucket).await {
            Err(ObjectError::NoSuchBucket) => true,
            found => found.map(|_| false)?,
        };
        let is_filled = !is_removed && self.first_below(bucket, "").await?.is_some();
        // A retired backup is listed for as long as it has files.
        let has_ended = match is_removed {
            true => is_retired || record.is_none(),
            false => is_retired && !is_watched && !is_filled,
        };
        Ok((!has_ended).then_some(Evidence {
            report: None,
            repository: None,
            is_config_newer: false,
            is_filled,
            is_removed,
        }))
    }

    /// Returns the report of the bucket's job.
    pub(crate) async fn report(&self, name: &BucketName) -> Result<Option<JobReport>, ObjectError> {
        Ok(self.file(name, JOB_REPORT).await?.and_then(parse_report))
    }

    /// Returns the name of the first file in a folder.
    async fn first_below(
        &self,
        bucket: &BucketName,
        folder: &str,
    ) -> Result<Option<String>, ObjectError> {
        let mut request = ListRequest {
            prefix: folder.to_owned(),
            ..ListRequest::first(PAGE_NAMES_MAX)
        };
        loop {
            let page = self.objects().list(bucket, &request).await?;
            match (
                page.entries.iter().find(|it| is_content(&it.key)),
                page.next,
            ) {
                (Some(entry), _) => return Ok(entry.key.strip_prefix(folder).map(Into::into)),
                (None, None) => return Ok(None),
                (None, next) => request.after = next,
            }
        }
    }

    async fn file(&self, bucket: &BucketName, key: &str) -> Result<Option<Object>, ObjectError> {
        let name = ObjectName::new(bucket.clone(), key).expect("the key is short");
        match self.objects().get(&name).await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => Ok(None),
            found => found.map(Some),
        }
    }
}

fn parse_report(file: Object) -> Option<JobReport> {
    match file.content {
        Content::Inline(report) => JobReport::parse(&report),
        _ => None,
    }
}
