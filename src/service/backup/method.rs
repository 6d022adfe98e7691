//! Implements the methods of `method/backup`.

use serde_json::json;

use roundel_base::object::BucketName;
use roundel_wire::jsonrpc::Code;

use super::Backups;
use super::evidence::Evidence;
use super::record::{Decision, is_own};
use crate::Failure;
use crate::context::CallContext;
use crate::method::{Args, Outcome, encode_result};
use crate::program::StoredS3Key;

impl Backups<'_> {
    /// Implements `get_backups`.
    pub(crate) async fn describe(self) -> Outcome {
        encode_result(&json!({"backups": self.list().await?}))
    }

    /// Implements `retire_backup`. No file is changed.
    pub(crate) async fn retire(self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let (bucket, _) = self.find(args).await?;
        let (settings, name) = (self.service.settings(), bucket.as_str());
        let mut keys = settings.list::<StoredS3Key>();
        keys.retain(|it| is_own(it, &bucket));
        let keys = Vec::from_iter(keys.into_iter().map(|it| it.access_key));
        let decision = Decision {
            is_retired: true,
            ..self.decision(&bucket)
        };
        let removals = (keys.iter()).filter_map(|it| settings.removal::<StoredS3Key>(it));
        let changes = removals
            .chain(self.service.notifier().end_of_expectation(&bucket))
            .chain(settings.change(name, &decision));
        self.service.define(changes.collect(), context).await?;
        self.read_again(&bucket);
        encode_result(&json!({"bucket": name, "removed_keys": keys}))
    }

    /// Resumes a retired backup of plain files, which the owner has just asked to watch again. One
    /// of restic resumes with its next run.
    pub(crate) async fn resume(
        self,
        bucket: &BucketName,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let mut decision = self.decision(bucket);
        let is_restic = self.record(bucket).is_some_and(|it| it.is_restic());
        if std::mem::take(&mut decision.is_retired) && !is_restic {
            let settings = self.service.settings();
            settings.set(bucket.as_str(), &decision, context).await?;
        }
        Ok(())
    }

    /// Implements `confirm_sheet`.
    pub(crate) async fn confirm_sheet(self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let (bucket, evidence) = self.find(args).await?;
        let reason = "this backup has no password yet; paste its block on the computer first";
        let decision = Decision {
            sheet: Some(evidence.repository.ok_or_else(|| Failure::params(reason))?),
            sites: (self.off_site(&bucket).into_iter().map(|it| it.site)).collect(),
            ..self.decision(&bucket)
        };
        let settings = self.service.settings();
        settings.set(bucket.as_str(), &decision, context).await?;
        encode_result(&json!({"bucket": bucket.as_str()}))
    }

    /// Returns the backup that a call names, if it is one of this ring.
    async fn find(&self, args: &Args<'_>) -> Result<(BucketName, Evidence), Failure> {
        self.service.check_confirmed()?;
        let bucket = args.bucket_required("bucket")?;
        if let Some(site) = self.service.copied_site(&bucket) {
            return Err(Failure::params(format!(
                "this backup is kept for the site {site}; change it in the ring that makes it"
            )));
        }
        let reason = "this bucket holds no backup; `roundel status` lists the backups";
        let evidence = self.read(&bucket).await?;
        let evidence = evidence.ok_or_else(|| Failure::new(Code::NotFound, reason))?;
        Ok((bucket, evidence))
    }
}
