//! Exports the state of a backup for an off-site copy, and imports it when a new ring is restored.

use roundel_base::call::CallError;
use roundel_base::object::BucketName;

use super::Backups;
use super::record::{Decision, KEYS_MAX, Record};
use super::upkeep::RECORDS_MAX;
use crate::front::portable::PortableBackup;

/// Longer than any access key that a ring makes.
const KEY_BYTES_MAX: usize = 64;

impl Backups<'_> {
    pub(crate) fn export(&self, bucket: &BucketName) -> PortableBackup {
        PortableBackup {
            keys: self.record(bucket).map(|it| it.keys).unwrap_or_default(),
            is_retired: self.decision(bucket).is_retired,
        }
    }

    /// Stores the state of a restored backup. Keys that this ring has seen at work stay.
    pub(crate) async fn import(
        &self,
        bucket: &BucketName,
        backup: &PortableBackup,
    ) -> Result<(), CallError> {
        let (settings, name) = (self.service.settings(), bucket.as_str());
        let known = self.record(bucket);
        if known.is_none() && settings.list::<Record>().len() >= RECORDS_MAX {
            return Ok(());
        }
        let mut record = known.unwrap_or_else(|| Record {
            bucket: name.to_owned(),
            ..Record::default()
        });
        let mut changes = Vec::new();
        if record.keys.is_empty() && !backup.keys.is_empty() {
            let keys = backup.keys.iter().filter(|it| it.len() <= KEY_BYTES_MAX);
            record.keys = keys.take(KEYS_MAX).cloned().collect();
            changes.extend(settings.change(name, &record));
        }
        if backup.is_retired {
            let decision = Decision {
                is_retired: true,
                ..self.decision(bucket)
            };
            changes.extend(settings.change(name, &decision));
        }
        settings.apply(changes).await
    }
}
