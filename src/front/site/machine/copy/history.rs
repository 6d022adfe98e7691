//! A copy whose bucket has history. Its passes do the upkeep, so that nothing expires while the
//! source is lost, and record the times at which the copy was complete.

use roundel_base::object::BucketName;
use roundel_base::site::Share;
use roundel_proto::object::history::HistoryError;
use roundel_proto::object::{ObjectError, Ring};

use super::{Pass, Stop};
use crate::machine::complete;

impl<R: Ring> Pass<'_, R> {
    fn copy_bucket(&self) -> Option<&BucketName> {
        match (&self.plan.target, &self.plan.rules) {
            (Share::Bucket(bucket), Some(_)) => Some(bucket),
            _ => None,
        }
    }

    /// Does the upkeep of the copy's history, if it has one. Returns the cost of its old versions.
    pub(super) async fn tidy_history(&mut self, is_held: bool) -> Result<u64, Stop> {
        let (objects, Some(bucket)) = (self.objects, self.copy_bucket().cloned()) else {
            return Ok(0);
        };
        let history = match objects.history(&bucket).await {
            Err(ObjectError::History(HistoryError::Off(_))) => return Ok(0),
            history => history?,
        };
        self.skips_old = history
            .settings
            .is_some_and(|settings| settings.is_copy && settings.keep_s > 0);
        if !is_held
            && history
                .totals
                .is_some_and(|totals| totals.has_trash || totals.has_waiting)
        {
            let now = self.host.now().time;
            objects
                .count_time(&bucket, &mut self.memory.stopwatch, now)
                .await?;
        }
        let tidied = objects.tidy(&bucket, !is_held).await?;
        self.newest_entry = Some(tidied.newest);
        tidied
            .new_warning
            .inspect(|warning| self.host.warn(&bucket, warning));
        if !self.skips_old {
            return Ok(0);
        }
        self.status.old_bytes = self.status.old_bytes.saturating_add(tidied.totals.bytes);
        Ok(tidied.totals.bytes.saturating_add(tidied.record_bytes))
    }

    /// Records that the copy is complete, if it has history and has changed since it last was.
    pub(super) async fn record_complete(&self) -> Result<(), ObjectError> {
        let (objects, Some((bucket, newest))) =
            (self.objects, self.copy_bucket().zip(self.newest_entry))
        else {
            return Ok(());
        };
        complete::record(objects, bucket, newest, self.has_written).await?;
        // The warning about this pass's changes must not wait for the next one.
        if self.has_written {
            let tidied = objects.tidy(bucket, false).await?;
            tidied
                .new_warning
                .inspect(|warning| self.host.warn(bucket, warning));
        }
        Ok(())
    }
}
