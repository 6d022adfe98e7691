//! The removed and replaced objects of a copy, and the running time by which they age.
//!
//! Each pass moves them into a folder `DATE.HOUR.RANDOM/` of a second bucket, so that none replaces
//! another. `HOUR` is the copy's running time, which only grows while a board makes passes. No wall
//! clock takes part, so a wrong date cannot shorten the days, and nothing expires while the source
//! is lost.

use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::object::{BucketName, KEY_BYTES_MAX, ObjectName};
use roundel_base::site::Share;
use roundel_base::time::Time;
use roundel_offsite::Name;
use roundel_proto::object::{Condition, ObjectError, Ring};

use super::compare::Total;
use super::past::file_bytes;
use super::{Pass, Stop};
use crate::machine::collection::Collection;
use crate::wire::{Head, Origin};

const HOUR_MS: u64 = 3_600_000;
/// The running time is stored at most this often. Passes are an hour apart.
const STEP_MIN: Duration = Duration::from_secs(50 * 60);
/// The running time grows by at most this much at once.
const STEP_MAX: Duration = Duration::from_secs(2 * 3_600);
/// A folder receives objects for this long.
const FOLDER_TIME_MAX: Duration = Duration::from_secs(3_600);
/// A folder's hour lies this far ahead of the stored running time: for the time that a board has
/// not added yet, for the time in which the folder is filled, and to round up.
const MARGIN_HOURS: u64 = 4;

/// The folder that receives old objects.
pub(super) struct Folder {
    name: String,
    created: Time,
}

impl<R: Ring> Pass<'_, R> {
    /// Deletes the old objects whose days have passed, unless the copy is held: they may then be
    /// the last good versions. Returns the cost of the others.
    pub(super) async fn expire_old(&mut self, is_held: bool) -> Result<u64, Stop> {
        let Some(rules) = &self.plan.rules else {
            return Ok(0);
        };
        let share = Share::Bucket(rules.old.clone());
        let old = Collection::new(self.objects, &share);
        let (mut heads, mut has_more) = old.heads(None, None).await?;
        let hours = match heads.is_empty() || is_held {
            true => 0,
            false => self.count_running_time().await? / HOUR_MS,
        };
        let keep_hours = u64::from(rules.keep_days) * 24;
        let mut kept = Total::default();
        loop {
            for head in &heads {
                let born = head
                    .key
                    .split('.')
                    .nth(1)
                    .and_then(|field| field.parse().ok());
                if born.is_some_and(|born: u64| born.saturating_add(keep_hours) <= hours) {
                    let name = name_in(&rules.old, &head.key)?;
                    self.has_written = true;
                    self.objects.delete(&name, &Condition::None).await?;
                } else {
                    kept.add(head);
                }
            }
            let Some(last) = heads.pop().filter(|_| has_more) else {
                self.status.old_bytes = kept.bytes;
                return Ok(kept.cost);
            };
            (heads, has_more) = old.heads(Some(&last.key), None).await?;
        }
    }

    /// Adds the time since the last count to the stored running time, and returns that.
    async fn count_running_time(&mut self) -> Result<u64, ObjectError> {
        let (now, mut last) = (self.host.now().time, self.memory.running);
        let state = self.update_state(|state| count_time(&mut state.running_ms, &mut last, now));
        let running_ms = state.await?.running_ms;
        self.memory.running = last;
        Ok(running_ms)
    }

    /// Copies the current version of an object to the old objects. Returns its size, and the
    /// condition under which it may leave the copy, or `None` if there is none.
    pub(super) async fn keep_old(
        &mut self,
        name: &ObjectName,
    ) -> Result<Option<(u64, Condition)>, Stop> {
        let Some(rules) = &self.plan.rules else {
            return Ok(None);
        };
        let source = match self.objects.source(name).await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => return Ok(None),
            source => source?,
        };
        let (size, is_kept) = (
            source.object.size(),
            Condition::Matches(vec![source.object.etag()]),
        );
        self.has_written = true;
        if !self.skips_old {
            let (old, condition) = self.old_name(&rules.old, name.key()).await?;
            self.objects.copy(source, &old, &condition).await?;
        }
        self.status.old_bytes += size;
        Ok(Some((size, is_kept)))
    }

    /// Moves an object to the old objects.
    pub(super) async fn remove(&mut self, head: &Head) -> Result<(), Stop> {
        let Share::Bucket(bucket) = &self.plan.target else {
            return Ok(());
        };
        let name = name_in(bucket, &head.key)?;
        if let Some((size, is_kept)) = self.keep_old(&name).await? {
            self.objects.delete(&name, &is_kept).await?;
            if Name::is_inventory(&head.key) && matches!(self.plan.origin, Origin::Encrypted(_)) {
                return Ok(());
            }
            self.status.objects = self.status.objects.saturating_sub(1);
            self.status.bytes = self
                .status
                .bytes
                .saturating_sub(file_bytes(&head.key, size));
            self.host.report(&self.status);
            self.count_loss(head, true).await?;
        }
        Ok(())
    }

    /// Returns the name of an old object, and the condition for writing it.
    async fn old_name(
        &mut self,
        bucket: &BucketName,
        key: &str,
    ) -> Result<(ObjectName, Condition), ObjectError> {
        if let Some(hold) = &self.hold {
            let name = name_in(bucket, &key_in(&hold.folder, key))?;
            if self.objects.current(&name).await?.is_none() {
                return Ok((name, Condition::Absent));
            }
        }
        let (now, current) = (self.host.now().time, self.folder.take());
        let folder = match current.filter(|folder| now.since(folder.created) < FOLDER_TIME_MAX) {
            Some(folder) => folder,
            None => Folder {
                name: self.new_folder().await? + "/",
                created: now,
            },
        };
        let key = key_in(&self.folder.insert(folder).name, key);
        Ok((name_in(bucket, &key)?, Condition::None))
    }

    /// Returns the name of a new folder, without its slash.
    pub(super) async fn new_folder(&self) -> Result<String, ObjectError> {
        let hour = self.update_state(|_| {}).await?.running_ms / HOUR_MS + MARGIN_HOURS;
        let random = u128::from_be_bytes(self.objects.ring().random()) as u64;
        let date = self.host.now().wall.to_string();
        Ok(format!("{date:.10}.{hour}.{random:016x}"))
    }
}

/// Adds the time since `last` to a stored running time, unless another board has added to it.
pub(super) fn count_time(running_ms: &mut u64, last: &mut Option<(u64, Time)>, now: Time) {
    match last.filter(|(seen, _)| seen == running_ms) {
        Some((_, at)) if now.since(at) < STEP_MIN => return,
        Some((_, at)) => *running_ms += now.since(at).min(STEP_MAX).as_millis() as u64,
        None => {}
    }
    *last = Some((*running_ms, now));
}

/// Returns the key of an old object. One that would be too long ends in a hash instead.
fn key_in(folder: &str, key: &str) -> String {
    let mut old = format!("{folder}{key}");
    if old.len() > KEY_BYTES_MAX {
        // The hash covers the random folder, so the source cannot choose a key that equals it.
        let hash = format!("~{}", Id::of(old.as_bytes()));
        while old.len() + hash.len() > KEY_BYTES_MAX {
            old.pop();
        }
        old += &hash;
    }
    old
}

/// Returns the name of an object that was listed in a bucket.
pub(super) fn name_in(bucket: &BucketName, key: &str) -> Result<ObjectName, ObjectError> {
    ObjectName::new(bucket.clone(), key).map_err(|_| ObjectError::Unreadable)
}
