//! Keeps the records of backups current, and ends the keys that a job has replaced.
//!
//! The board that receives a report reads that bucket. All buckets are read after a start and after
//! a change of the members or the keys, because a board that joins brings backups without their
//! keys. While a ring has backups, that is also done daily, in case a board stopped first.

use std::collections::BTreeSet;
use std::time::Duration;

use roundel_base::call::Overview;
use roundel_base::health::JobFault;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::sync::lock;
use roundel_proto::object::ObjectError;

use super::Backups;
use super::record::{Decision, Record, is_for_job, is_own};
use crate::Service;
use crate::file::JOB_REPORT;
use crate::program::StoredS3Key;
use crate::setting::{Change, Setting};

/// The backups that have a record. Each takes up to two of the ring's definitions.
pub(super) const RECORDS_MAX: usize = 48;
/// In a larger ring, only the boards with the lowest ids read all buckets.
const READERS_MAX: usize = 8;
/// Lets several changes share one reading.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A board that has started or joined has received the ring's settings and files by then.
const SECOND_READING: Duration = Duration::from_secs(60);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
const PERIOD: Duration = Duration::from_secs(86_400);

/// The work that waits for the upkeep.
#[derive(Default)]
pub(super) struct Pending {
    /// The upkeep runs. Until then nothing is queued.
    is_active: bool,
    buckets: BTreeSet<BucketName>,
    needs_all: bool,
    /// The members when they were last seen, and whether they have changed since the last reading.
    members: Vec<(Id, Standing)>,
    has_new_members: bool,
}

/// Runs the upkeep. It is started once the ring may have files.
pub async fn run(service: Service) {
    let (backups, mut program) = (service.backups(), service.env().program.clone());
    let (state, now) = (backups.state, || service.now().time);
    *lock(&state.pending) = Pending {
        is_active: true,
        needs_all: true,
        ..Pending::default()
    };
    let (mut settings, mut due, mut retry_delay) = (Vec::new(), None, RETRY_DELAY_MIN);
    loop {
        let is_changed = backups.note_settings(&mut settings);
        let is_due = due.is_some_and(|it| it <= now());
        lock(&state.pending).needs_all |= is_changed || is_due;
        if backups.has_work() && service.check_confirmed().is_ok() {
            backups.settle().await;
            let is_done = Box::pin(backups.work()).await.is_ok();
            let is_new = std::mem::take(&mut lock(&state.pending).has_new_members);
            let has_records = !service.settings().list::<Record>().is_empty();
            let delay = match is_done {
                false => Some(retry_delay),
                true if is_new => Some(SECOND_READING),
                true => has_records.then_some(PERIOD),
            };
            let earlier = due.filter(|_| !is_due);
            due = earlier.into_iter().chain(delay.map(|it| now() + it)).min();
            retry_delay = match is_done {
                true => RETRY_DELAY_MIN,
                false => RETRY_DELAY_MAX.min(retry_delay * 2),
            };
        } else if is_due {
            due = None;
        }
        let wait = async {
            match due {
                Some(time) => service.sleep(time.since(now())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = program.changed() => match changed {
                Ok(()) => backups.note_missing_writers(),
                Err(_) => return,
            },
            () = state.wake.notified() => {}
            () = wait => {}
        }
    }
}

impl Backups<'_> {
    /// Has a bucket read after a change that may make it a backup, or alter its record.
    pub(crate) fn note_change(&self, name: &ObjectName) {
        let is_back = |it: Record| it.fault == Some(JobFault::BucketRemoved);
        if [JOB_REPORT, "config"].contains(&name.key())
            || name.key().starts_with("snapshots/")
            || self.record(name.bucket()).is_some_and(is_back)
        {
            self.read_again(name.bucket());
        }
    }

    /// Records that an S3 key has uploaded a file to a bucket.
    pub(crate) fn note_writer(&self, access_key: &str, bucket: &BucketName) {
        let mut writers = lock(&self.state.writers);
        if writers
            .get(access_key)
            .is_some_and(|it| it.contains(bucket))
        {
            return;
        }
        writers.retain(|key, _| self.service.s3_key(key).is_some());
        let buckets = writers.entry(access_key.to_owned()).or_default();
        if buckets.len() >= RECORDS_MAX {
            buckets.retain(|it| self.has_record(it.as_str()));
        }
        buckets.insert(bucket.clone());
        drop(writers);
        if self.has_record(bucket.as_str()) {
            self.read_again(bucket);
        }
    }

    /// Queues each bucket whose record lacks an S3 key that has uploaded to it through this board.
    /// Two boards may write a record at the same time, and the later write wins.
    fn note_missing_writers(&self) {
        let writers = lock(&self.state.writers).clone();
        for (key, buckets) in writers {
            let is_valid = self.service.s3_key(&key).is_some();
            let lacks_key = |it: Record| {
                !it.has_job && (it.keys.is_empty() || is_valid && !it.keys.contains(&key))
            };
            for bucket in buckets {
                if self.record(&bucket).is_some_and(lacks_key) {
                    self.read_again(&bucket);
                }
            }
        }
    }

    pub(crate) fn read_again(&self, bucket: &BucketName) {
        let mut pending = lock(&self.state.pending);
        match pending.buckets.len() < RECORDS_MAX {
            _ if !pending.is_active => return,
            true => drop(pending.buckets.insert(bucket.clone())),
            false => pending.needs_all = true,
        }
        self.state.wake.notify_one();
    }

    /// Has all buckets read if the members have changed.
    pub(crate) fn note_members(&self, overview: &Overview) {
        let members = overview.members.iter().map(|it| (it.id, it.standing));
        let mut pending = lock(&self.state.pending);
        if pending.is_active && !members.clone().eq(pending.members.iter().copied()) {
            pending.members = members.collect();
            (pending.needs_all, pending.has_new_members) = (true, true);
            self.state.wake.notify_one();
        }
    }

    /// Returns whether the S3 keys or the buckets that expect writes differ from `last`.
    fn note_settings(&self, last: &mut Vec<String>) -> bool {
        let keys = self.service.settings().list::<StoredS3Key>().into_iter();
        let keys = keys.map(|it| it.access_key);
        let names = Vec::from_iter(keys.chain(self.service.notifier().expected_buckets()));
        std::mem::replace(last, names) != *last
    }

    /// Waits before a reading. A board that joins is refilled more slowly after each read, so a
    /// short refill may end first.
    async fn settle(&self) {
        for _ in 0..SECOND_READING.as_secs() / SETTLE_TIME.as_secs() {
            self.service.sleep(SETTLE_TIME).await;
            let overview = self.service.overview().await;
            let mut members = overview.iter().flat_map(|it| &it.members);
            if !members.any(|it| it.alive && it.standing == Standing::Joining) {
                return;
            }
        }
    }

    fn has_work(&self) -> bool {
        let pending = lock(&self.state.pending);
        pending.needs_all || !pending.buckets.is_empty()
    }

    /// Reads the pending buckets. Those that fail stay pending.
    async fn work(&self) -> Result<(), ObjectError> {
        let overview = self.service.overview().await?;
        self.note_members(&overview);
        let mut result = Ok(());
        let mut buckets = std::mem::take(&mut lock(&self.state.pending).buckets);
        let mut readers = overview.members.iter().take(READERS_MAX);
        let is_reader = readers.any(|it| it.id == overview.id);
        if std::mem::take(&mut lock(&self.state.pending).needs_all) && is_reader {
            let recorded = self.service.settings().list::<Record>().into_iter();
            buckets.extend(recorded.filter_map(|it| BucketName::new(&it.bucket).ok()));
            match self.service.objects().buckets().await {
                Ok(all) => buckets.extend(all.into_iter().map(|it| it.0)),
                Err(error) => result = Err(error),
            }
        }
        for bucket in buckets {
            if let Err(error) = self.update(&bucket).await {
                lock(&self.state.pending).buckets.insert(bucket);
                result = Err(error);
            }
        }
        result
    }

    /// Brings the settings of one bucket into line with its files.
    pub(super) async fn update(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let (settings, name) = (self.service.settings(), bucket.as_str());
        let version = || Record::version(&self.service.env().program.borrow(), name);
        let before = version();
        let evidence = self.read(bucket).await?;
        if version() != before {
            // Another board may have read a newer report meanwhile.
            self.read_again(bucket);
            return Ok(());
        }
        let (old, mut changes) = (self.record(bucket), Vec::new());
        match evidence {
            None => {
                changes.extend(settings.removal::<Record>(name));
                changes.extend(settings.removal::<Decision>(name));
            }
            Some(_) if old.is_none() && settings.list::<Record>().len() >= RECORDS_MAX => {}
            Some(evidence) => {
                let new = self.current_record(bucket, &evidence);
                let mut decision = self.decision(bucket);
                if !self.is_made_elsewhere(bucket, &new) {
                    changes = self.changes_for_key(bucket, &new, evidence.report.is_some());
                } else if !std::mem::replace(&mut decision.is_retired, true) {
                    // It then raises nothing, even after the copy has ended or that key has.
                    changes.extend(settings.change(name, &decision));
                }
                if old.as_ref() != Some(&new) {
                    changes.extend(settings.change(name, &new));
                }
            }
        }
        Ok(settings.apply(changes).await?)
    }

    /// Returns what follows if a backup has a valid key of its own: it is no longer retired, and
    /// its job has replaced the earlier keys.
    fn changes_for_key(&self, bucket: &BucketName, new: &Record, has_job: bool) -> Vec<Change> {
        let settings = self.service.settings();
        let keys = settings.list::<StoredS3Key>();
        let is_used = |it: &&StoredS3Key| new.keys.contains(&it.access_key) && is_own(it, bucket);
        let Some(used) = keys.iter().find(is_used) else {
            return Vec::new();
        };
        // The job has written a report with the newer key, which proves that it needs no other. A
        // key that is newer still belongs to a block that has not been pasted yet.
        let last = self.record(bucket).map(|it| it.keys).unwrap_or_default();
        let is_earlier = |it: &&StoredS3Key| {
            it.access_key != used.access_key
                && is_for_job(it, bucket)
                && (it.time_ms < used.time_ms || last.contains(&it.access_key))
        };
        let replaced = keys.iter().filter(is_earlier).filter(|_| has_job);
        let removals = replaced.filter_map(|it| settings.removal::<StoredS3Key>(&it.access_key));
        let (mut changes, mut decision) = (Vec::from_iter(removals), self.decision(bucket));
        if std::mem::take(&mut decision.is_retired) {
            changes.extend(settings.change(bucket.as_str(), &decision));
        }
        changes
    }
}
