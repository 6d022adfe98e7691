//! The default trash: every bucket gets the ring's default settings, unless it has its own.
//!
//! The ring writes and removes these records at a version that it has drawn before it read them. So
//! a choice of the owner, or a new bucket, that comes in between wins.

use super::walk::Walk;
use super::warning::{Answers, Findings};
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::item::Key;
use roundel_base::object::history::{
    BucketRecord, Counter, Dismissal, Horizon, Settings, Totals, Versioning, WriteMark,
};
use roundel_base::object::{BucketName, Stored};

impl<R: Ring> Objects<R> {
    /// Returns the settings that new buckets get.
    ///
    /// # Errors
    /// As [`Objects::nearest`].
    pub async fn default_history(&self) -> Result<Settings, ObjectError> {
        let chosen = self.read(Settings::key(None), Consistency::One).await?;
        Ok(chosen.unwrap_or(Settings::DEFAULT))
    }

    /// Gives a bucket these settings unless it has some, and starts its log if they keep anything.
    /// Does nothing in a ring without format 4.
    ///
    /// # Errors
    /// If too few replicas answer. It may be repeated.
    pub async fn apply_default(
        &self,
        bucket: &BucketName,
        default: Settings,
    ) -> Result<(), ObjectError> {
        if !self.role(bucket).await?.has_history {
            return Ok(());
        }
        let drawn = self.next_version().await?;
        let own = self.nearest::<Settings>(bucket).await?;
        let settings = own.unwrap_or(default);
        // Writing them again cancels an `end_history` that is in progress.
        if own.is_none_or(|it| it.is_default) {
            let (key, value) = (Settings::key(Some(bucket)), settings.to_value());
            self.write_at(key, Some(value), drawn, None).await?;
        }
        if settings.keep_s == 0 {
            return Ok(());
        }
        // Each write reads this record. With two boards offline, its absence would be uncertain.
        if self.nearest::<Versioning>(bucket).await?.is_none() {
            let (key, value) = (Versioning::key(Some(bucket)), Versioning::Off.to_value());
            self.write_at(key, Some(value), drawn, None).await?;
        }
        self.start_log(bucket, Consistency::Quorum).await?;
        // Without files, there is nothing for a first pass to add to the log.
        if own.is_none() && self.has_objects(bucket).await == Ok(false) {
            self.write_record(Some(bucket), &Totals::default(), Consistency::Quorum)
                .await?;
        }
        Ok(())
    }

    /// Removes the records of a default trash whose bucket is removed, once nothing is left in it.
    /// Returns whether it did.
    ///
    /// # Errors
    /// As [`Objects::list`] and [`Objects::delete`].
    pub async fn end_history(&self, bucket: &BucketName) -> Result<bool, ObjectError> {
        let (hold, drawn) = (
            self.hold(Vec::new(), None).await?,
            self.next_version().await?,
        );
        let is_unused = self.role(bucket).await?.is_whole
            && (self.history(bucket).await?.settings).is_none_or(|it| it.is_default)
            && self.bucket(bucket).await == Err(ObjectError::NoSuchBucket)
            && Walk::new(self, bucket, "").next_name().await?.is_none();
        if is_unused {
            // All members are online, and list no file, version or choice of the owner. The counter
            // goes last, so that an attempt that fails is repeated.
            for (_, key) in record_keys(bucket).into_iter().rev() {
                self.write_at(key, None, drawn, Some(hold)).await?;
            }
        }
        Ok(is_unused)
    }
}

/// Returns the kinds and the keys of all records about a bucket's history, the counter's first.
pub(super) fn record_keys(bucket: &BucketName) -> [(char, Key); 9] {
    fn of<T: BucketRecord>(bucket: &BucketName) -> (char, Key) {
        (T::KIND, T::key(Some(bucket)))
    }
    [
        of::<Counter>(bucket),
        of::<Settings>(bucket),
        of::<Versioning>(bucket),
        of::<Totals>(bucket),
        of::<WriteMark>(bucket),
        of::<Horizon>(bucket),
        of::<Dismissal>(bucket),
        of::<Findings>(bucket),
        of::<Answers>(bucket),
    ]
}
