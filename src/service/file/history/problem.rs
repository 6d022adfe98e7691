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
use crate::race;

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

    /// Says how to free the room that history takes, if any bucket has one. The text names no
    /// bucket, since anybody may read it.
    pub(crate) fn room_advice(&self) -> Option<&'static str> {
        let histories = &lock(&self.state.known).histories;
        let text = match histories.values().any(|it| it.warning().is_some()) {
            true => {
                "Much of a bucket was replaced or removed, so its trash may hold the only good \
                     files; `roundel history` shows how to undo that first, or to accept it if \
                     it was meant, and then how to free room"
            }
            false => {
                "Removed and replaced files take room until you empty the trash; see \
                      `roundel history`"
            }
        };
        (!histories.is_empty()).then_some(text)
    }

    /// Returns the bytes of all old versions, as the last passes counted them.
    pub(crate) fn bytes(&self) -> u64 {
        let known = lock(&self.state.known);
        let totals = known.histories.values().filter_map(|it| it.totals);
        totals.fold(0, |sum, it| sum.saturating_add(it.bytes))
    }

    /// Returns [`Histories::room_advice`], and has the changed buckets counted again.
    pub(crate) fn describe_room(&self) -> Option<String> {
        let written = lock(&self.state.written).clone();
        written.iter().for_each(|bucket| self.request_pass(bucket));
        self.room_advice().map(str::to_owned)
    }

    /// Returns the earliest warning of a bucket. A later one may report the undo of that change.
    pub fn first_warning(&self, bucket: &BucketName) -> Option<Warning> {
        let warnings = lock(&self.state.known).histories.get(bucket)?.warnings();
        warnings.into_iter().next().map(Warning::from)
    }

    /// Adds the warnings of all buckets.
    pub(crate) fn add_alerts(&self, report: &mut Report) {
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
                let time = burst.main_ms.map(|_| format!(" {}", burst.time_ms));
                let key = format!("history {bucket}{}", time.unwrap_or_default());
                let (subject, text) = (
                    Subject::Bucket(bucket.to_string()),
                    self.describe_warning(&bucket, &burst.into(), &authors),
                );
                report
                    .alerts
                    .push(Alert::new(AlertKind::BucketChanged, subject, key, text));
            }
        }
    }

    pub(super) fn describe_warning(
        &self,
        bucket: &BucketName,
        warning: &Warning,
        authors: &[String],
    ) -> String {
        let by = if authors.is_empty() {
            String::new()
        } else {
            format!(", by {}", authors.join(" and "))
        };
        let (files, time) = (counted(warning.files, "file"), exact_time(warning.time_ms));
        let remedy = match self.service.copied_site(bucket) {
            Some(site) => format!(
                "Ask the owner of site {site} whether that was meant, or was the undo of an \
                 earlier change. If neither, `roundel site restore` with `--as-of {time}` brings \
                 them back there."
            ),
            None => format!(
                "If you did not mean that, stop the program that writes there, and run `roundel \
                 undo ring:{bucket} --as-of {time}`, after an attack with --remove-new."
            ),
        };
        format!(
            "{files} in the bucket {bucket} were replaced or removed after {}{by}. {remedy} To \
             accept the change, run `roundel history ring:{bucket} --dismiss --as-of {time}`, or \
             with --normal if it happens regularly.",
            self.local_time(warning.time_ms)
        )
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
