//! File history: a bucket with history logs every write. The trash, earlier states and S3's
//! versions are views of that log. `base/object/history` describes the records.
//!
//! | Module | Procedures |
//! |---|---|
//! | `default` | gives a bucket the trash that its owner has not chosen, and ends an unused one |
//! | `write` | logs a write before its head; deletes a version by its id |
//! | `walk` | reads the heads, the log and the trash together, name by name |
//! | `view` | one version; listings of versions, of removed files, and as of a time |
//! | `undo` | writes an earlier state again |
//! | `clash` | finds the files that are in the way of an undo |
//! | `purge` | drops old versions at the owner's request |
//! | `pass` | the upkeep: retires, expires and adds up |
//! | `thinning` | selects the versions of a name that is written very often |
//! | `survey` | collects the changes for the detector |
//! | `warning` | records that much of a bucket has changed, and the owner's answer |
//! | `moves` | guesses which removed files were renamed |
//!
//! No acknowledged version is lost, because each writer logs its own version under a key that no
//! other writer uses. Concurrent writers, and the sides of a partition, compete only for the head.
//!
//! Age is counted, and never read from a clock: wrong dates and outages only lengthen retention.

mod clash;
mod default;
mod moves;
mod pass;
mod purge;
mod survey;
mod thinning;
mod undo;
mod view;
mod walk;
mod warning;
mod write;

use std::collections::BTreeMap;
use std::time::Duration;

pub use super::author::{Author, AuthorTag};
pub use super::detector::{Burst, Pattern};
pub use super::error::HistoryError;
pub use moves::Moves;
pub use pass::{COPY_HORIZON_STEP_MS, Tidied};
pub use purge::{Purge, Purged};
pub use undo::{LeftOut, Undo, Undone};
pub use view::{Listed, Selector, View};
pub use walk::Row;
pub use warning::Changes;
use warning::{Answers, Findings};

use super::list::Cursor;
use super::{ObjectError, Objects, Ring, unexpected_reply};
use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::item::Value;
use roundel_base::limit;
use roundel_base::object::history::{
    BucketRecord, Counter, Dismissal, HistoryCall, Horizon, RECORDS, Role, RunningTime, Settings,
    Totals, Versioning, WriteMark,
};
use roundel_base::object::{BucketName, FileCall, FileReply, Stored};
use roundel_base::time::Time;
use roundel_base::version::{Stamp, Version};

/// All records about the history of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The running time, and the beginning of the log.
    pub counter: Counter,
    /// `None` if S3 versioning has started the log of a bucket that had no trash.
    pub settings: Option<Settings>,
    /// `None` stands for [`Versioning::Off`].
    pub versioning: Option<Versioning>,
    /// `None` before the first pass, which logs the files that are older than the log.
    pub totals: Option<Totals>,
    /// Changes after writes.
    pub mark: Option<WriteMark>,
    horizon_ms: u64,
    dismissed_ms: u64,
    findings: Findings,
    answers: Answers,
}

impl History {
    /// Decodes the values of a bucket's records, by their kind.
    fn from_records(records: &BTreeMap<char, Value>) -> Result<Option<Self>, ObjectError> {
        fn get<T: BucketRecord>(all: &BTreeMap<char, Value>) -> Result<Option<T>, ObjectError> {
            all.get(&T::KIND).map(super::decode).transpose()
        }
        let Some(counter) = get(records)? else {
            return Ok(None);
        };
        Ok(Some(History {
            counter,
            settings: get(records)?,
            versioning: get(records)?,
            totals: get(records)?,
            mark: get(records)?,
            horizon_ms: get(records)?.map_or(0, |Horizon(ms)| ms),
            dismissed_ms: get(records)?.map_or(0, |Dismissal(ms)| ms),
            findings: get(records)?.unwrap_or_default(),
            answers: get(records)?.unwrap_or_default(),
        }))
    }

    /// Returns the seconds for which the trash keeps an entry, unless there is a warning.
    pub fn keep_s(&self) -> u64 {
        self.settings.map_or(0, |it| it.keep_s)
    }

    /// Returns the bytes of the removed and replaced files, without S3's numbered versions.
    pub fn trash_bytes(&self) -> u64 {
        let old_bytes = self.totals.map_or(0, |it| it.bytes);
        old_bytes.saturating_sub(self.numbered().1)
    }

    /// Returns the time of the oldest complete state, in milliseconds since 1970.
    pub fn oldest_ms(&self) -> u64 {
        self.horizon_ms.max(self.counter.began_ms)
    }

    /// Returns a lower bound of the running time since a reading, or `None` for that of another
    /// counter. A reading may lag by one step, and the next step covers time before it.
    fn age(&self, at: RunningTime, role: &Role) -> Option<Duration> {
        let now = self.counter.now;
        let counted = Duration::from_secs(now.seconds.saturating_sub(at.seconds));
        (now.epoch == at.epoch).then(|| counted.saturating_sub(2 * role.period()))
    }
}

/// The counter as a board last saw it, and when. The board adds the time since then only if the
/// counter is unchanged, so two boards never count the same hour.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stopwatch(Option<(RunningTime, Time)>);

impl<R: Ring> Objects<R> {
    /// Reads the history of a bucket by quorum.
    ///
    /// # Errors
    /// [`HistoryError::Off`], or if too few replicas answer.
    pub async fn history(&self, bucket: &BucketName) -> Result<History, ObjectError> {
        let off = || HistoryError::Off(bucket.clone()).into();
        self.nearest::<Counter>(bucket).await?.ok_or_else(off)?;
        let mut records = BTreeMap::new();
        for (kind, key) in default::record_keys(bucket) {
            let value = self.read_value(key, Consistency::Quorum).await?;
            records.extend(value.map(|value| (kind, value)));
        }
        History::from_records(&records)?.ok_or_else(off)
    }

    /// Returns the histories that the online boards know of, for display.
    ///
    /// # Errors
    /// If the board is in no ring.
    pub async fn histories(&self) -> Result<BTreeMap<BucketName, History>, ObjectError> {
        let mut cursor = Cursor::new(RECORDS, "").accepting_degraded(true);
        let mut records = BTreeMap::<BucketName, BTreeMap<char, Value>>::new();
        while let Some(page) = cursor.next_page(self, limit::PAGE_ITEMS_MAX).await? {
            for (text, value) in page {
                let mut rest = text.chars();
                if let (Some(kind), Ok(bucket)) = (rest.next(), BucketName::new(rest.as_str())) {
                    records.entry(bucket).or_default().insert(kind, value);
                }
            }
        }
        let decoded = records
            .into_iter()
            .filter_map(|(bucket, records)| Some((bucket, History::from_records(&records).ok()??)));
        Ok(decoded.collect())
    }

    /// Reads a record from the nearest replica. Without format 4 this needs no storage.
    ///
    /// # Errors
    /// If this board is no replica or is catching up, and too few others answer.
    pub async fn nearest<T: BucketRecord>(
        &self,
        of: &BucketName,
    ) -> Result<Option<T>, ObjectError> {
        self.read(T::key(Some(of)), Consistency::One).await
    }

    /// Raises the ring to format 4, and checks that every member can receive a change of settings.
    ///
    /// # Errors
    /// If a board is offline or is testing an update.
    pub async fn raise_for_history(&self) -> Result<(), ObjectError> {
        self.history_call(HistoryCall::Raise).await.map(drop)
    }

    /// Stores the settings of a bucket and starts its log, or stores those of new buckets. Raises
    /// the ring to format 4 first.
    ///
    /// # Errors
    /// If a board is offline or is testing an update.
    pub async fn set_history(
        &self,
        bucket: Option<&BucketName>,
        settings: Settings,
    ) -> Result<(), ObjectError> {
        self.raise_for_history().await?;
        self.write_record(bucket, &settings, Consistency::All)
            .await?;
        match bucket {
            Some(bucket) => self.start_log(bucket, Consistency::All).await,
            None => Ok(()),
        }
    }

    /// Enables or suspends S3 versioning, and starts the log.
    ///
    /// # Errors
    /// [`HistoryError::NotRaised`], or if a board is offline.
    pub async fn set_versioning(
        &self,
        bucket: &BucketName,
        versioning: Versioning,
    ) -> Result<(), ObjectError> {
        if !self.role(bucket).await?.has_history {
            return Err(HistoryError::NotRaised.into());
        }
        self.raise_for_history().await?;
        self.write_record(Some(bucket), &versioning, Consistency::All)
            .await?;
        self.start_log(bucket, Consistency::All).await
    }

    /// Returns the state of S3 versioning.
    ///
    /// # Errors
    /// As [`Objects::nearest`].
    pub async fn versioning(&self, bucket: &BucketName) -> Result<Versioning, ObjectError> {
        Ok(self.nearest(bucket).await?.unwrap_or_default())
    }

    async fn start_log(&self, bucket: &BucketName, to: Consistency) -> Result<(), ObjectError> {
        let counter = match self.nearest::<Counter>(bucket).await? {
            // An earlier attempt may have reached only some replicas.
            Some(counter) => counter,
            None => Counter {
                now: RunningTime {
                    epoch: u128::from_be_bytes(self.ring.random()) as u32 | 1,
                    seconds: 0,
                },
                began_ms: self.next_version().await?.stamp.wall_ms(),
            },
        };
        self.write_record(Some(bucket), &counter, to).await
    }

    /// Records that the bucket was written, so that a pass follows.
    ///
    /// # Errors
    /// If too few replicas answer.
    pub async fn mark_written(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let mark = WriteMark(self.ring.random());
        self.write_record(Some(bucket), &mark, Consistency::Quorum)
            .await
    }

    /// Adds the time since the last step to the counter, if that is about a period and all members
    /// are online. Returns whether it did.
    ///
    /// # Errors
    /// If too few replicas answer.
    pub async fn count_time(
        &self,
        bucket: &BucketName,
        stopwatch: &mut Stopwatch,
        now: Time,
    ) -> Result<bool, ObjectError> {
        let (role, last) = (self.role(bucket).await?, stopwatch.0.take());
        let key = Counter::key(Some(bucket));
        let counter = self.read::<Counter>(key, Consistency::Quorum).await?;
        let Some(mut counter) = counter.filter(|_| role.is_whole) else {
            return Ok(false);
        };
        let began = last
            .filter(|(seen, _)| *seen == counter.now)
            .map_or(now, |it| it.1);
        let is_due = now.since(began) > role.period() - role.delay / 2;
        if is_due {
            counter.now.seconds += now.since(began).min(role.period()).as_secs();
            self.write_record(Some(bucket), &counter, Consistency::Quorum)
                .await?;
        }
        stopwatch.0 = Some((counter.now, if is_due { now } else { began }));
        Ok(is_due)
    }

    /// Returns this board's part in the upkeep of a bucket.
    ///
    /// # Errors
    /// If the board has stopped.
    pub async fn role(&self, bucket: &BucketName) -> Result<Role, ObjectError> {
        let call = HistoryCall::Role(Counter::key(Some(bucket)));
        match self.history_call(call).await? {
            Reply::File(FileReply::Role(role)) => Ok(role),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the last timestamp of a time, if the bucket's state then is known. `is_partial`
    /// accepts a state that is no longer complete.
    ///
    /// # Errors
    /// [`HistoryError::Off`], [`HistoryError::Future`] or [`HistoryError::TooOld`].
    pub async fn moment(
        &self,
        bucket: &BucketName,
        time_ms: u64,
        is_partial: bool,
    ) -> Result<Stamp, ObjectError> {
        let oldest_ms = self.history(bucket).await?.oldest_ms();
        let now_ms = self.next_version().await?.stamp.wall_ms();
        // The client may have asked another board, whose clock differs a little.
        if time_ms > now_ms + 2_000 {
            Err(HistoryError::Future { oldest_ms, now_ms }.into())
        } else if time_ms < oldest_ms && !is_partial {
            Err(HistoryError::TooOld { oldest_ms, now_ms }.into())
        } else {
            Ok(Stamp::new(time_ms, u16::MAX))
        }
    }

    /// Records that states before a time will be incomplete.
    async fn advance_horizon(&self, bucket: &BucketName, time_ms: u64) -> Result<(), ObjectError> {
        let stored = self.read::<Horizon>(Horizon::key(Some(bucket)), Consistency::Quorum);
        match stored.await? {
            Some(Horizon(stored_ms)) if stored_ms >= time_ms => Ok(()),
            _ => (self.write_record(Some(bucket), &Horizon(time_ms), Consistency::Quorum)).await,
        }
    }

    pub(super) async fn write_record<T: BucketRecord>(
        &self,
        bucket: Option<&BucketName>,
        record: &T,
        consistency: Consistency,
    ) -> Result<(), ObjectError> {
        let put = Call::Put {
            key: T::key(bucket),
            value: Stored::to_value(record),
            consistency,
            ttl_s: None,
        };
        Ok(self.ring.call(put).await.map(drop)?)
    }

    /// Issues a version above all that this board has read.
    pub async fn next_version(&self) -> Result<Version, ObjectError> {
        match self.file_call(FileCall::NextVersion(None)).await? {
            FileReply::Version(version) => Ok(version),
            _ => Err(unexpected_reply()),
        }
    }

    async fn history_call(&self, call: HistoryCall) -> Result<Reply, ObjectError> {
        Ok(self.ring.call(Call::File(FileCall::History(call))).await?)
    }
}
