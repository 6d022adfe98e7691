//! Describes a large change of a bucket, and the room that history takes.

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
use crate::health::{Alert, AlertKind, Report, Subject};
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
        let histories = self.service.objects().histories().await?;
        let mut known = lock(&self.state.known);
        (known.histories, known.is_read) = (histories, true);
        known.read_at = Some(self.service.now().time);
        Ok(())
    }

    /// Brings [`Histories::add_alerts`] up to date, unless that takes long.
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

    /// Returns whether any bucket has history.
    pub(crate) fn is_used(&self) -> bool {
        !lock(&self.state.known).histories.is_empty()
    }

    /// Returns the bytes of all old versions, as the last passes counted them.
    pub(crate) fn bytes(&self) -> u64 {
        let known = lock(&self.state.known);
        let totals = known.histories.values().filter_map(|it| it.totals);
        totals.fold(0, |sum, it| sum.saturating_add(it.bytes))
    }

    /// Says that history takes room, and has the changed buckets counted again. It names no bucket,
    /// because the last counts may be an hour old.
    pub(crate) fn describe_room(&self) -> Option<String> {
        let written = lock(&self.state.written).clone();
        written.iter().for_each(|bucket| self.request_pass(bucket));
        let text = "Removed and replaced files take room, and are never dropped to make more; \
                    `roundel history ring:BUCKET --purge` counts those of a bucket, and asks \
                    before it drops them";
        self.is_used().then(|| text.to_owned())
    }

    /// Returns the warning of a bucket.
    pub(crate) fn warning(&self, bucket: &BucketName) -> Option<Warning> {
        lock(&self.state.known).histories.get(bucket)?.warning()
    }

    /// Adds the warnings of all buckets.
    pub(crate) fn add_alerts(&self, report: &mut Report) {
        let known = lock(&self.state.known);
        report
            .undecided
            .extend((!known.is_read).then(|| "history ".into()));
        let all = known.histories.iter();
        let warnings = Vec::from_iter(all.filter_map(|it| Some((it.0.clone(), it.1.warning()?))));
        drop(known);
        report
            .alerts
            .extend(warnings.iter().map(|(bucket, warning)| {
                let (key, text) = (
                    format!("history {bucket}"),
                    self.describe_warning(bucket, warning),
                );
                Alert::new(
                    AlertKind::BucketChanged,
                    Subject::Bucket(bucket.to_string()),
                    key,
                    text,
                )
            }));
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
