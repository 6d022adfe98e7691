//! Counts the running time of each history, and runs its passes.
//!
//! The first online replica of a bucket's counter does both. A pass follows writes, at most once an
//! hour, and otherwise runs once a day. The passes of a site's copy do this for their bucket.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use roundel_base::object::BucketName;
use roundel_base::object::history::{Role, WriteMark};
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::{History, Stopwatch};

use super::Histories;
use crate::{Service, race};

/// After a pass, a board pauses for this many times as long as it took.
const PAUSE_FACTOR: u32 = 50;
/// The periods, of an hour each, after which a pass is due in any case.
const PERIODS_MAX: u32 = 24;

/// This board's memory of one bucket.
#[derive(Default)]
struct Upkeep {
    stopwatch: Stopwatch,
    /// The beginning of the last complete pass, and the mark that it saw.
    last: Option<(Time, Option<WriteMark>)>,
    not_before: Time,
    /// The counter has advanced since the last pass.
    has_counted: bool,
}

impl Upkeep {
    fn is_due(&self, history: &History, role: &Role, now: Time) -> bool {
        let (Some((began, mark)), Some(totals)) = (self.last, history.totals) else {
            return now >= self.not_before;
        };
        let day = role.period() * PERIODS_MAX;
        let expires_soon = totals.has_trash && history.keep_s() < day.as_secs();
        let has_work =
            mark != history.mark || (self.has_counted && (totals.has_waiting || expires_soon));
        let pause = if has_work {
            role.period() - role.delay / 2
        } else {
            day
        };
        now >= self.not_before && now.since(began) >= pause
    }
}

/// Runs the upkeep for as long as the board does. It is started once the ring is raised.
pub async fn run(service: Service) {
    let histories = service.histories();
    histories.state.is_active.store(true, Ordering::Relaxed);
    tokio::join!(biased; histories.keep_up_all(), histories.apply_defaults());
}

impl Histories<'_> {
    async fn keep_up_all(&self) {
        let (state, mut all) = (self.state, BTreeMap::<BucketName, Upkeep>::new());
        loop {
            let pause = self.delay().await;
            race(state.wake.notified(), self.service.sleep(pause)).await;
            if self.read().await.is_ok() {
                self.mark_written().await;
                let known = lock(&state.known).histories.clone();
                lock(&state.requested).retain(|bucket, _| known.contains_key(bucket));
                lock(&state.counted_at_bytes).retain(|bucket, _| known.contains_key(bucket));
                all.retain(|bucket, _| known.contains_key(bucket));
                for (bucket, history) in known {
                    let upkeep = all.entry(bucket.clone()).or_default();
                    if let Err(error) = self.keep_up(&bucket, &history, upkeep).await {
                        lock(&state.errors).insert(bucket.clone(), error.to_string());
                        lock(&state.requested).remove(&bucket);
                    }
                }
            }
            let events = std::mem::take(&mut *lock(&state.events));
            for text in events {
                self.service
                    .scripts()
                    .raise_text_event("history", &text)
                    .await;
            }
        }
    }

    /// Tells the boards that run the passes which buckets this board has written to.
    async fn mark_written(&self) {
        let (mut written, objects) = (
            std::mem::take(&mut *lock(&self.state.written)),
            self.service.objects(),
        );
        written.retain(|bucket| lock(&self.state.known).histories.contains_key(bucket));
        for bucket in &written {
            if objects.mark_written(bucket).await.is_err() {
                self.note_write(bucket);
            }
        }
        if !written.is_empty() {
            let _ = self.read().await;
        }
    }

    async fn keep_up(
        &self,
        bucket: &BucketName,
        history: &History,
        upkeep: &mut Upkeep,
    ) -> Result<(), ObjectError> {
        let (objects, now) = (self.service.objects(), || self.service.now().time);
        let role = objects.role(bucket).await?;
        let is_copy = self.service.copied_site(bucket).is_some();
        let is_responsible = role.is_first && !is_copy;
        match is_responsible
            && history
                .totals
                .is_some_and(|it| it.has_trash || it.has_waiting)
        {
            true => {
                upkeep.has_counted |= objects
                    .count_time(bucket, &mut upkeep.stopwatch, now())
                    .await?
            }
            false => upkeep.stopwatch = Stopwatch::default(),
        }
        let (began, request) = (now(), lock(&self.state.requested).get(bucket).copied());
        if !(request.is_some() || is_responsible && upkeep.is_due(history, &role, began)) {
            return Ok(());
        }
        let tidied = Box::pin(objects.tidy(bucket, !is_copy)).await;
        upkeep.not_before = now() + now().since(began) * PAUSE_FACTOR;
        let tidied = tidied?;
        tidied
            .new_warning
            .inspect(|it| self.note_warning(bucket, it));
        // A bucket that is being created has its history first, but not two passes.
        if upkeep.last.is_some() && tidied.newest == Stamp(0) {
            Box::pin(objects.end_history(bucket)).await?;
        }
        let _ = self.read().await;
        lock(&self.state.errors).remove(bucket);
        // A request that came during the pass needs another.
        lock(&self.state.requested).retain(|it, number| it != bucket || Some(*number) != request);
        (upkeep.last, upkeep.has_counted) = (Some((began, history.mark)), false);
        Ok(())
    }
}
