//! Gives a trash to the buckets that lack one, because the last release has created them.
//!
//! The task waits until every member is online and runs this release. The raise to format 4 then
//! waits for the end of their trials, so a rollback finds the store as it has left it.

use std::time::Duration;

use roundel_base::object::history::Settings;
use roundel_proto::object::ObjectError;

use super::Histories;

/// The interval of the attempts while a member is offline or not updated.
const RETRY_TIME: Duration = Duration::from_secs(3);

impl Histories<'_> {
    /// Runs for as long as the board does, since a board that joins may bring such a bucket.
    pub(super) async fn apply_defaults(&self) {
        let mut pause = RETRY_TIME;
        loop {
            self.service.sleep(pause).await;
            pause = match self.is_updated().await && self.apply_default().await.is_ok() {
                true => self.delay().await,
                false => RETRY_TIME,
            };
        }
    }

    /// Returns whether all members are online, have all their records and run this release.
    async fn is_updated(&self) -> bool {
        let (Ok(role), Ok(overview)) = (self.role().await, self.service.overview().await) else {
            return false;
        };
        let own = Some(&self.service.env().version);
        role.is_whole && overview.members.iter().all(|it| it.version.as_ref() == own)
    }

    async fn apply_default(&self) -> Result<(), ObjectError> {
        let objects = self.service.objects();
        objects.raise_for_history().await?;
        // The owner has chosen a default for new buckets, and these are older.
        let default = Settings {
            is_default: true,
            ..objects.default_history().await?
        };
        let histories = objects.histories().await?;
        for (bucket, _) in objects.buckets().await? {
            let is_set = histories
                .get(&bucket)
                .is_some_and(|it| it.settings.is_some())
                || (objects.nearest::<Settings>(&bucket).await?).is_some_and(|it| it.keep_s == 0);
            // A site's copy keeps its old files for the days that its keeper has chosen.
            if !is_set && self.service.copied_site(&bucket).is_none() {
                objects.apply_default(&bucket, default).await?;
                self.request_pass(&bucket);
            }
        }
        Ok(())
    }
}
