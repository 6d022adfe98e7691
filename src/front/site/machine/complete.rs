//! The times at which a copy with history was complete. A restore goes back to one of them.

use serde::{Deserialize, Serialize};

use roundel_base::call::Consistency;
use roundel_base::item::Key;
use roundel_base::object::{BucketName, Stored};
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;
use roundel_proto::object::history::{COPY_HORIZON_STEP_MS, HistoryError};
use roundel_proto::object::{ObjectError, Objects, Ring};

use crate::wire::{Refusal, When};

/// Beyond this number of complete passes, every second one of the older half is forgotten.
const STAMPS_MAX: usize = 2_048;

/// The ends of the complete passes that changed the copy, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
struct CompletePasses(Vec<Stamp>);

impl Stored for CompletePasses {}

impl CompletePasses {
    fn key(bucket: &BucketName) -> Key {
        Key::own(&format!("rs{bucket}/passes")).expect("a bucket's name is short")
    }

    /// Reads the passes whose state the history still has.
    async fn read<R: Ring>(objects: &Objects<R>, bucket: &BucketName) -> Result<Self, ObjectError> {
        let oldest_ms = objects.history(bucket).await?.oldest_ms();
        let stored = objects.read::<Self>(Self::key(bucket), Consistency::Quorum);
        let mut passes = stored.await?.unwrap_or_default();
        passes
            .0
            .retain(|pass| pass.wall_ms() + COPY_HORIZON_STEP_MS >= oldest_ms);
        Ok(passes)
    }
}

/// The state of a copy before the change that caused its last hold.
#[derive(Serialize, Deserialize)]
struct BeforeHold(Stamp);

impl Stored for BeforeHold {}

impl BeforeHold {
    fn key(bucket: &BucketName) -> Key {
        Key::own(&format!("rs{bucket}/before")).expect("a bucket's name is short")
    }
}

/// Records the state to go back to, as a hold begins and before its pass writes. `alarm_ms` is the
/// last time before the change.
pub(super) async fn record_hold<R: Ring>(
    objects: &Objects<R>,
    bucket: &BucketName,
    alarm_ms: u64,
) -> Result<(), ObjectError> {
    let CompletePasses(passes) = match CompletePasses::read(objects, bucket).await {
        Err(ObjectError::History(HistoryError::Off(_))) => return Ok(()),
        passes => passes?,
    };
    // The dates of files come from the source's clock, so the alarm may precede the copy itself.
    let before = BeforeHold(match passes.first() {
        Some(first) => Stamp::new(alarm_ms.min((1 << 47) - 1), u16::MAX).max(*first),
        None => objects.next_version().await?.stamp,
    });
    let written = objects.write(BeforeHold::key(bucket), before.to_value());
    written.await.map(drop)
}

/// Returns the timestamp of an earlier state, or `None` for the latest.
pub(super) async fn stamp_of<R: Ring>(
    objects: &Objects<R>,
    bucket: &BucketName,
    when: When,
) -> Result<Option<Stamp>, Refusal> {
    let (time_ms, is_partial) = match when {
        When::Latest => return Ok(None),
        When::Complete(time_ms) => (time_ms, false),
        When::Partial(time_ms) => (time_ms, true),
        When::BeforeHold => return before_hold(objects, bucket).await.map(Some),
    };
    pass_before(objects, bucket, time_ms, is_partial)
        .await
        .map(Some)
}

async fn before_hold<R: Ring>(objects: &Objects<R>, bucket: &BucketName) -> Result<Stamp, Refusal> {
    let read = objects.read(BeforeHold::key(bucket), Consistency::Quorum);
    let found = read
        .await
        .map_err(|error| Refusal::Unavailable(crate::wire::reason(&error)))?;
    let unknown = || Refusal::Unavailable("it does not know when the change began".into());
    found.map(|BeforeHold(stamp)| stamp).ok_or_else(unknown)
}

/// Returns the end of the last complete pass before a time, which is in milliseconds since 1970.
/// `is_partial` asks for whatever the copy had at that time instead.
async fn pass_before<R: Ring>(
    objects: &Objects<R>,
    bucket: &BucketName,
    time_ms: u64,
    is_partial: bool,
) -> Result<Stamp, Refusal> {
    let passes = match CompletePasses::read(objects, bucket).await {
        Err(ObjectError::History(HistoryError::Off(_))) => {
            let reason = "its copy has no history, which `roundel site keep --history` starts";
            return Err(Refusal::Unavailable(reason.into()));
        }
        passes => passes.map_err(|error| Refusal::Unavailable(crate::wire::reason(&error)))?,
    };
    let found = passes.0.iter().rfind(|pass| pass.wall_ms() <= time_ms);
    let rest = is_partial.then(|| Stamp::new(time_ms.min((1 << 47) - 1), u16::MAX));
    rest.or(found.copied()).ok_or_else(|| {
        Refusal::Unavailable(match passes.0.first() {
            Some(first) => format!(
                "its oldest state is from {} UTC; choose that time or a later one, or add \
                 --partial to get what may be left",
                WallTime(first.wall_ms() + 999)
            ),
            None => "its copy has not been complete since its history began; add --partial".into(),
        })
    })
}

/// Records that a pass is complete, unless the copy is as the last recorded one left it. `newest`
/// is the timestamp of its newest entry before this pass.
pub(super) async fn record<R: Ring>(
    objects: &Objects<R>,
    bucket: &BucketName,
    newest: Stamp,
    has_written: bool,
) -> Result<(), ObjectError> {
    let CompletePasses(mut stamps) = CompletePasses::read(objects, bucket).await?;
    if !has_written && stamps.last().is_some_and(|last| *last >= newest) {
        return Ok(());
    }
    if stamps.len() >= STAMPS_MAX {
        let indexes = (0..stamps.len()).filter(|index| index % 2 == 0 || *index > STAMPS_MAX / 2);
        stamps = indexes.map(|index| stamps[index]).collect();
    }
    stamps.push(objects.next_version().await?.stamp);
    let (key, value) = (
        CompletePasses::key(bucket),
        CompletePasses(stamps).to_value(),
    );
    objects.write(key, value).await.map(drop)
}
