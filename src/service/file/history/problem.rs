//! Describes a large change of a bucket, and a ring that its history has nearly filled.

use std::sync::atomic::Ordering;
use std::time::Duration;

use roundel_base::object::BucketName;
use roundel_base::object::history::Warning;
use roundel_base::sync::lock;
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_proto::object::ObjectError;
use roundel_proto::schedule::zone;

use super::Histories;
use crate::program::ring_zone;
use crate::{Backend, race};

/// `status` reads the histories again if they are this old, and waits at most that long for them.
const AGE_MAX: Duration = Duration::from_secs(5);
const READ_TIME_MAX: Duration = Duration::from_millis(500);

/// Returns a time in RFC 3339, to the millisecond, for the option `--as-of`.
pub(crate) fn exact_time(time_ms: u64) -> String {
    let text = WallTime(time_ms).to_string().replace(' ', "T");
    format!("{text}.{:03}Z", time_ms % 1_000)
}

impl<B: Backend> Histories<'_, B> {
    /// Reads the histories of all buckets.
    pub(super) async fn read(&self) -> Result<(), ObjectError> {
        let objects = self.service.objects();
        let histories = objects.histories().await?;
        lock(&self.state.known).histories = histories;
        let usage = match self.largest() {
            Some(_) => Some(objects.usage().await?),
            None => None,
        };
        let mut known = lock(&self.state.known);
        known.is_nearly_full = usage.is_some_and(|it| it.writable_bytes < it.bytes / 9);
        known.read_at = Some(self.service.now().time);
        Ok(())
    }

    /// Brings [`Histories::problems`] up to date, unless that takes long.
    pub(crate) async fn refresh(&self) {
        if !self.state.is_active.load(Ordering::Relaxed) {
            return;
        }
        let now = self.service.now().time;
        let is_recent = lock(&self.state.known)
            .read_at
            .is_some_and(|at| now.since(at) < AGE_MAX);
        if !is_recent {
            lock(&self.state.known).read_at = Some(now);
            Box::pin(race(self.read(), self.service.sleep(READ_TIME_MAX))).await;
        }
    }

    /// Returns the bytes of all old versions, as the last passes counted them.
    pub(crate) fn bytes(&self) -> u64 {
        let known = lock(&self.state.known);
        let totals = known.histories.values().filter_map(|it| it.totals);
        totals.fold(0, |sum, it| sum.saturating_add(it.bytes))
    }

    /// Returns the bucket whose history takes the most room, if any takes some.
    fn largest(&self) -> Option<BucketName> {
        let known = lock(&self.state.known);
        let sizes = known
            .histories
            .iter()
            .filter_map(|(bucket, it)| Some((it.totals?.bytes, bucket)));
        sizes.max().filter(|it| it.0 > 0).map(|it| it.1.clone())
    }

    /// Names the room that history takes, and the command that frees it.
    pub(crate) fn describe_room(&self) -> Option<String> {
        let (bucket, mb) = (self.largest()?, self.bytes().div_ceil(1_000_000));
        Some(format!(
            "Removed and replaced files take {mb} MB, and are never dropped to make room; \
             `roundel history ring:{bucket} --purge` drops those of that bucket"
        ))
    }

    /// Returns the warning of a bucket.
    pub(crate) fn warning(&self, bucket: &BucketName) -> Option<Warning> {
        lock(&self.state.known).histories.get(bucket)?.warning()
    }

    /// Returns the problems, each with a key that stays the same while it lasts.
    pub(crate) fn problems(&self) -> Vec<(String, String)> {
        let (warnings, is_nearly_full) = {
            let known = lock(&self.state.known);
            let all = known.histories.iter();
            let warnings = all.filter_map(|(bucket, it)| Some((bucket.clone(), it.warning()?)));
            (Vec::from_iter(warnings), known.is_nearly_full)
        };
        let warnings = warnings.iter().map(|(bucket, it)| {
            (
                format!("history {bucket}"),
                self.describe_warning(bucket, it),
            )
        });
        let room = is_nearly_full.then(|| self.describe_room()).flatten();
        let room = room.map(|it| {
            (
                "history".to_owned(),
                format!(
                    "The ring is over nine tenths full. Remove files, or use a larger disk. {it}."
                ),
            )
        });
        warnings.chain(room).collect()
    }

    pub(super) fn describe_warning(&self, bucket: &BucketName, warning: &Warning) -> String {
        let (files, time) = (counted(warning.files, "file"), exact_time(warning.time_ms));
        let remedy = match self.service.sites().copied_site(bucket) {
            Some(site) => format!(
                "Ask the owner of site {site} whether that was meant. `roundel site restore` with \
                 `--as-of {time}` brings them back there."
            ),
            None => format!(
                "If you did not mean that, stop the program that writes there, and run `roundel \
                 undo ring:{bucket} --as-of {time}`."
            ),
        };
        format!(
            "{files} in the bucket {bucket} were replaced or removed after {}. {remedy} To accept \
             the change, run `roundel history ring:{bucket} --dismiss`.",
            self.local_time(warning.time_ms)
        )
    }

    /// Returns the ring's time zone.
    pub(super) fn zone(&self) -> String {
        ring_zone(&self.service.env().program.borrow()).unwrap_or_else(|| "UTC".to_owned())
    }

    /// Formats a time in the ring's zone, with its weekday.
    pub(super) fn local_time(&self, time_ms: u64) -> String {
        let zone = self.zone();
        let local = zone::to_local(&zone, WallTime(time_ms)).unwrap_or(WallTime(time_ms));
        format!("{} {local} {zone}", zone::moment::weekday(local.0))
    }
}
