//! Describes a large change of a bucket, and the room that history takes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use roundel_base::object::BucketName;
use roundel_base::object::history::Warning;
use roundel_base::sync::lock;
use roundel_base::time::WallTime;
use roundel_proto::object::ObjectError;
use roundel_proto::schedule::zone;

use super::Histories;
use crate::health::Report;
use crate::program::ring_zone;
use crate::race;
use roundel_base::health::{Backup, Change, Trash};

/// `status` reads the histories again if they are this old, and waits at most that long for them.
const AGE_MAX: Duration = Duration::from_secs(5);
const READ_TIME_MAX: Duration = Duration::from_millis(500);

/// Returns a time in RFC 3339, to the millisecond, for the option `--as-of`.
pub fn exact_time(time_ms: u64) -> String {
    let text = WallTime(time_ms).to_string().replace(' ', "T");
    format!("{text}.{:03}Z", time_ms % 1_000)
}

impl Histories<'_> {
    /// Reads the histories of all buckets.
    pub(super) async fn read(&self) -> Result<(), ObjectError> {
        let histories = self.service.objects().histories().await?;
        let mut known = lock(&self.state.known);
        (known.histories, known.is_read) = (histories, true);
        known.read_at = Some(self.service.now().time);
        Ok(())
    }

    /// Brings [`Histories::add_problems`] up to date, unless that takes long.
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

    /// Returns the kind of old versions that take room, if any bucket has a history.
    pub(crate) fn trash(&self) -> Option<Trash> {
        let histories = &lock(&self.state.known).histories;
        let trash = match histories.values().any(|it| it.warning().is_some()) {
            true => Trash::Precious,
            false => Trash::Ordinary,
        };
        (!histories.is_empty()).then_some(trash)
    }

    /// Returns the bytes of all old versions, as the last passes counted them.
    pub(crate) fn bytes(&self) -> u64 {
        let known = lock(&self.state.known);
        let totals = known.histories.values().filter_map(|it| it.totals);
        totals.fold(0, |sum, it| sum.saturating_add(it.bytes))
    }

    /// Says how to free the room that history takes, and has the changed buckets counted again.
    pub(crate) fn describe_room(&self) -> Option<String> {
        let written = lock(&self.state.written).clone();
        written.iter().for_each(|bucket| self.request_pass(bucket));
        self.trash().map(|it| it.advice().to_owned())
    }

    /// Returns the earliest warning of a bucket. A later one may report the undo of that change.
    pub fn first_warning(&self, bucket: &BucketName) -> Option<Warning> {
        let warnings = lock(&self.state.known).histories.get(bucket)?.warnings();
        warnings.into_iter().next().map(Warning::from)
    }

    /// Adds the warnings of all buckets, and the problems of their room.
    pub(crate) fn add_problems(&self, report: &mut Report) {
        self.add_room_problems(report);
        let known = lock(&self.state.known);
        report
            .undecided
            .extend((!known.is_read).then(|| "history ".into()));
        let all = known.histories.iter().filter(|it| it.1.warning().is_some());
        let all = Vec::from_iter(all.map(|it| (it.0.clone(), it.1.clone())));
        drop(known);
        for (bucket, history) in all {
            for burst in history.warnings() {
                let tags = history.authors_of(burst.time_ms);
                let authors =
                    Vec::from_iter(tags.iter().map(|it| history.authors()[it].to_string()));
                // The warning of an older release keeps its key, so that it is not sent again.
                let id = burst.main_ms.map(|_| burst.time_ms);
                let change = self.change_of(&bucket, &burst.into());
                report.add(Backup::BucketChanged(Change {
                    id,
                    authors,
                    ..change
                }));
            }
        }
    }

    pub(super) fn change_of(&self, bucket: &BucketName, warning: &Warning) -> Change {
        Change {
            bucket: bucket.to_string(),
            id: None,
            file_count: warning.files,
            local_time: self.local_time(warning.time_ms),
            exact_time: exact_time(warning.time_ms),
            authors: Vec::new(),
            site: self.service.copied_site(bucket).map(|it| it.to_string()),
        }
    }

    /// Returns the ring's time zone.
    pub(super) fn zone(&self) -> String {
        ring_zone(&self.service.env().program.borrow()).unwrap_or_else(|| "UTC".to_owned())
    }

    /// Formats a time in the ring's zone, with its weekday, so that `--as-of` reads it back. The
    /// hour that a zone has twice may therefore be in UTC.
    pub(super) fn local_time(&self, time_ms: u64) -> String {
        let format = |zone: &str| {
            let local = zone::to_local(zone, WallTime(time_ms)).unwrap_or(WallTime(time_ms));
            let (day, ms) = (zone::moment::weekday(local.0), time_ms % 1_000);
            format!("{day} {local}.{ms:03} {zone}")
        };
        let zone = self.zone();
        let is_exact = |text: &String| zone::moment::parse(text, &zone, time_ms) == Ok(time_ms);
        Some(format(&zone))
            .filter(is_exact)
            .unwrap_or_else(|| format("UTC"))
    }
}
