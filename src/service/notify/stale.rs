//! Finds the buckets that lack an expected write.
//!
//! The evidence is the newest file, so it takes a listing. The sender lists a bucket when its time
//! has run out, after a write to a stale one, and otherwise once a day.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roundel_base::object::{BucketName, ObjectName};
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::object::ObjectError;

use super::Notifier;
use super::definition::Expectation;
use crate::file::{JOB_REPORT, SKEW_MS_MAX, Total};
use crate::setting::{Change, Setting};

const LIST_PERIOD: Duration = Duration::from_secs(86_400);
const RETRY_DELAY: Duration = Duration::from_secs(60);

impl Notifier<'_> {
    /// Has the sender list a bucket again after a change that may start or end a problem.
    pub(crate) fn note_change(&self, name: &ObjectName, removed: bool) {
        let bucket = name.bucket().as_str();
        if name.key() == JOB_REPORT {
            self.judge_again(bucket);
        } else if !removed && self.ledger().stale.contains_key(bucket) {
            lock(&self.state.written).insert(bucket.to_owned());
        }
    }

    /// Has the sender list a bucket again, if it is watched.
    pub(crate) fn judge_again(&self, bucket: &str) {
        if self.service.settings().has::<Expectation>(bucket) {
            lock(&self.state.written).insert(bucket.to_owned());
        }
    }

    /// Returns whether some bucket is watched for overdue backups.
    pub(crate) fn expects_backups(&self) -> bool {
        !self.definitions().expectations.is_empty()
    }

    pub(crate) fn expected_buckets(&self) -> impl Iterator<Item = String> + use<> {
        let all = self.service.settings().list::<Expectation>();
        all.into_iter().map(|it| it.bucket)
    }

    /// Returns the longest time between two writes to a bucket, if it is watched.
    pub(crate) fn expected_s(&self, bucket: &BucketName) -> Option<u64> {
        Expectation::get(&self.service.env().program.borrow(), bucket.as_str()).map(|it| it.every_s)
    }

    pub(crate) fn is_overdue(&self, bucket: &BucketName) -> bool {
        self.expected_s(bucket).is_some() && self.ledger().stale.contains_key(bucket.as_str())
    }

    /// Returns the change after which a bucket is no longer watched.
    pub(crate) fn end_of_expectation(&self, bucket: &BucketName) -> Option<Change> {
        (self.service.settings()).removal::<Expectation>(bucket.as_str())
    }

    pub(super) async fn watch_buckets(&self) {
        // The next listing of each definition.
        let mut due = BTreeMap::<(String, u64), Time>::new();
        loop {
            self.service.sleep(self.definitions().period()).await;
            if !self.state.is_sender.load(Ordering::Relaxed) {
                continue;
            }
            let (all, before) = (self.definitions().expectations, std::mem::take(&mut due));
            let is_watched = |bucket: &String| all.iter().any(|it| it.bucket == *bucket);
            self.ledger().stale.retain(|it, _| is_watched(it));
            for expectation in all {
                let key = (expectation.bucket.clone(), expectation.time_ms);
                let is_written = lock(&self.state.written).remove(&key.0);
                let now = self.service.now().time;
                let next = match before.get(&key) {
                    Some(next) if now < *next && !is_written => *next,
                    _ => now + self.judge(&expectation).await.unwrap_or(RETRY_DELAY),
                };
                due.insert(key, next);
            }
        }
    }

    /// Returns the time of the last good backup if later ones do not count.
    async fn judge_report(&self, bucket: &BucketName) -> Result<Option<u64>, ObjectError> {
        let backups = self.service.backups();
        let report = backups.report(bucket).await?.unwrap_or_default();
        Ok(report.fault.and(report.good_ms))
    }

    /// Lists a bucket, and returns the time until it must be listed again. Without a clock or a
    /// complete listing, the last verdict stands.
    async fn judge(&self, expectation: &Expectation) -> Option<Duration> {
        let (bucket, objects) = (
            BucketName::new(&expectation.bucket).ok()?,
            self.service.objects(),
        );
        let good_ms = self.judge_report(&bucket).await.ok()?;
        let (now_ms, mut total) = (self.service.ring_time_ms().await?, Total::default());
        while total.add_page(&objects, &bucket, "", now_ms).await.ok()? {}
        let written_ms = match objects.bucket(&bucket).await {
            Err(ObjectError::NoSuchBucket) => now_ms,
            found => total
                .written_ms
                .unwrap_or(expectation.time_ms.max(found.ok()?.time_ms)),
        };
        let written_ms = good_ms.map_or(written_ms, |it| it.min(written_ms));
        // A phone that was set up again has the whole time for its next upload.
        let set_up_ms = self.service.backups().waiting_since_ms(&bucket);
        let set_up_ms = set_up_ms.filter(|it| *it <= now_ms.saturating_add(SKEW_MS_MAX));
        let age =
            Duration::from_millis(now_ms.saturating_sub(written_ms.max(set_up_ms.unwrap_or(0))));
        let left = Duration::from_secs(expectation.every_s).checked_sub(age);
        let mut ledger = self.ledger();
        let before = match left {
            Some(_) => ledger.stale.remove(&expectation.bucket),
            None => ledger.stale.insert(expectation.bucket.clone(), written_ms),
        };
        if before.is_some() == left.is_some() {
            ledger.note_change();
        }
        Some(left.map_or(LIST_PERIOD, |left| left.min(LIST_PERIOD)))
    }
}
