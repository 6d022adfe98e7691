//! The methods for backups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::list::Row;
use roundel_base::object::BucketName;
use roundel_wire::jsonrpc::Code;

use super::Backups;
use super::evidence::Evidence;
use super::record::{Decision, is_own};
use crate::context::CallContext;
use crate::method::Outcome;
use crate::method::result::InBucket;
use crate::program::StoredS3Key;
use crate::{Failure, methods, params};

methods! {
    /// Lists the backups, each with its state, its last good run, its size and its keys.
    get_backups: Admin, Ring, Reads, Plain;
    /// Removes the keys that write a backup, and ends its problems. Its files stay.
    retire_backup: Admin, Ring, Changes, Plain;
    /// Records that the owner has the backup's recovery sheet, with the password on it.
    confirm_sheet: Admin, Ring, Changes, Plain;
}

params! {
    struct OfBackup {
        /// the backup's bucket
        bucket: BucketName,
    }
}

/// The result of `get_backups`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupList {
    pub backups: Vec<Row>,
}

/// The result of `retire_backup`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Retired {
    pub bucket: String,
    pub removed_keys: Vec<String>,
}

async fn get_backups(backups: Backups<'_>, (): (), _: &CallContext) -> Outcome<BackupList> {
    let backups = backups.list().await?;
    Ok(BackupList { backups })
}

async fn retire_backup(
    backups: Backups<'_>,
    params: OfBackup,
    context: &CallContext,
) -> Outcome<Retired> {
    let bucket = params.bucket;
    backups.find(&bucket).await?;
    let (settings, name) = (backups.service.settings(), bucket.as_str());
    let mut keys = settings.list::<StoredS3Key>();
    keys.retain(|it| is_own(it, &bucket));
    let keys = Vec::from_iter(keys.into_iter().map(|it| it.access_key));
    let decision = Decision {
        is_retired: true,
        ..backups.decision(&bucket)
    };
    let removals = (keys.iter()).filter_map(|it| settings.removal::<StoredS3Key>(it));
    let changes = removals
        .chain(backups.service.notifier().end_of_expectation(&bucket))
        .chain(settings.change(name, &decision));
    backups.service.define(changes.collect(), context).await?;
    backups.read_again(&bucket);
    Ok(Retired {
        bucket: name.into(),
        removed_keys: keys,
    })
}

async fn confirm_sheet(
    backups: Backups<'_>,
    params: OfBackup,
    context: &CallContext,
) -> Outcome<InBucket> {
    let bucket = params.bucket;
    let evidence = backups.find(&bucket).await?;
    let reason = "this backup has no password yet; paste its block on the computer first";
    let decision = Decision {
        sheet: Some(evidence.repository.ok_or_else(|| Failure::params(reason))?),
        sites: (backups.off_site(&bucket).into_iter().map(|it| it.site)).collect(),
        ..backups.decision(&bucket)
    };
    let settings = backups.service.settings();
    settings.set(bucket.as_str(), &decision, context).await?;
    Ok(InBucket {
        bucket: bucket.to_string(),
    })
}

impl Backups<'_> {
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

    /// Returns the backup that a call names, if it is one of this ring.
    async fn find(&self, bucket: &BucketName) -> Outcome<Evidence> {
        self.service.check_confirmed()?;

        if let Some(site) = self.service.copied_site(bucket) {
            return Err(Failure::params(format!(
                "this backup is kept for the site {site}; change it in the ring that makes it"
            )));
        }
        let reason = "this bucket holds no backup; `roundel status` lists the backups";
        let evidence = self.read(bucket).await?;
        evidence.ok_or_else(|| Failure::new(Code::NotFound, reason))
    }
}
