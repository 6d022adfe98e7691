//! The hold of a copy, which pins what the copy had before a large change.
//!
//! A held copy goes on fetching, but removes nothing, and none of its old objects expires. Only the
//! keeper ends a hold, or [`HOLD_DAYS`] of running time. The source cannot, since malware there
//! could put the files back for one pass.

use serde::{Deserialize, Serialize};

use roundel_base::object::{BucketName, Stored};
use roundel_base::site::Share;
use roundel_proto::object::detector::{HOUR_MS, Pattern};
use roundel_proto::object::history::HistoryError;
use roundel_proto::object::{ObjectError, Objects, Ring};

use super::compare::Difference;
use super::old::count_time;
use super::past::Past;
use super::state::{key_beside_state, read};
use super::{Pass, Stop};
use crate::machine::complete;

/// The days of running time after which a hold ends as if the keeper had accepted the change.
pub const HOLD_DAYS: u64 = 180;

/// The record of the last hold. `CopyState::held_cost` says whether it is in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hold {
    /// Differs from `CopyState::held_cost` if an older release has begun another hold since.
    cost: u64,
    running_ms: u64,
    patterns: Vec<Pattern>,
    /// The folder of old objects that gets the first replaced version of each name.
    pub(super) folder: String,
}

impl Stored for Hold {}

/// The changes that the keeper has called normal. Passes only read this record.
#[derive(Default, Serialize, Deserialize)]
struct Normal(Vec<Pattern>);

impl Stored for Normal {}

/// Lets changes like the one that has caused the hold pass from now on, or none any more.
///
/// # Errors
/// If too few boards answer.
pub async fn set_normal<R: Ring>(
    objects: &Objects<R>,
    bucket: &BucketName,
    is_normal: bool,
) -> Result<(), ObjectError> {
    let (key, mut normal) = (key_beside_state(bucket, "normal"), Normal::default());
    if is_normal {
        normal = read(objects, key.clone()).await?;
        let hold: Hold = read(objects, key_beside_state(bucket, "hold")).await?;
        hold.patterns
            .iter()
            .for_each(|pattern| pattern.merge_into(&mut normal.0));
    }
    objects.write(key, normal.to_value()).await?;
    let answered = match is_normal {
        true => objects.add_normal(bucket, &normal.0).await,
        false => objects.forget_normal(bucket).await,
    };
    match answered {
        Err(ObjectError::History(HistoryError::Off(_))) => Ok(()),
        answered => answered,
    }
}

impl<R: Ring> Pass<'_, R> {
    /// Lets this pass follow the source, unless that has lost more than the owner knew.
    pub(super) async fn accept(&mut self, difference: &Difference) -> Result<(), Stop> {
        let count = difference.removed.objects + difference.replaced.objects;
        let usual = self.normal().await?.first().map_or(0, Pattern::files_max);
        let unusual = count.saturating_sub(usual);
        if self.past.as_ref().is_some_and(|it| !it.covers(unusual)) {
            return self.use_up_acceptance().await;
        }
        self.past.insert(Past::accepted()).reported = count.max(1);
        self.unstored += 1;
        self.store_past().await?;
        self.past = None;
        Ok(())
    }

    pub(super) async fn use_up_acceptance(&mut self) -> Result<(), Stop> {
        if let Some(rules) = &self.plan.rules {
            self.update_state(|state| state.acceptance = rules.acceptance)
                .await?;
            self.unstored += usize::from(self.past.is_none());
            self.past.get_or_insert_with(Past::accepted);
        }
        Ok(())
    }

    async fn normal(&self) -> Result<Vec<Pattern>, ObjectError> {
        let key = key_beside_state(&self.plan.target, "normal");
        read(self.objects, key).await.map(|Normal(all)| all)
    }

    /// Returns the number of objects that the source has removed or replaced, if the copy is held.
    pub(super) async fn check_hold(
        &mut self,
        difference: &mut Difference,
    ) -> Result<Option<u64>, Stop> {
        if difference.is_stale {
            return Ok(None);
        }
        let count = difference.removed.objects + difference.replaced.objects;
        let normal = match self.past.is_some() && count > 0 {
            true => self.normal().await?,
            false => Vec::new(),
        };
        let (mut held, mut found) = (None, None);
        if let Some(past) = &mut self.past {
            let before = past.clone();
            found = difference
                .census
                .take()
                .and_then(|census| past.judge(census, &normal));
            held = (self.was_held || found.is_some()).then_some(count.max(past.held_files));
            past.reported = held.map_or(0, |_| count.max(1));
            self.unstored += usize::from(*past != before);
        }
        self.store_past().await?;
        if let (Some((alarm_ms, _)), false, Share::Bucket(bucket)) =
            (&found, self.was_held, &self.plan.target)
        {
            complete::record_hold(self.objects, bucket, *alarm_ms).await?;
        }
        let cost = difference.present.cost;
        let state = self
            .update_state(|state| state.held_cost = held.map(|_| state.held_cost.unwrap_or(cost)));
        if let Some(cost) = state.await?.held_cost {
            let (_, patterns) = found.unwrap_or_default();
            self.continue_hold(cost, patterns).await?;
        }
        Ok(held)
    }

    /// Counts the time of the hold. `patterns` are those that this pass has found.
    async fn continue_hold(
        &mut self,
        cost: u64,
        patterns: Vec<Pattern>,
    ) -> Result<(), ObjectError> {
        let key = key_beside_state(&self.plan.target, "hold");
        let stored: Hold = read(self.objects, key.clone()).await?;
        let mut hold = stored.clone();
        if !self.was_held || hold.cost != cost || hold.folder.is_empty() {
            hold = Hold {
                cost,
                running_ms: 0,
                patterns,
                folder: self.new_folder().await? + ".before/",
            };
        }
        count_time(
            &mut hold.running_ms,
            &mut self.memory.held,
            self.host.now().time,
        );
        if hold != stored {
            self.objects.write(key, hold.to_value()).await?;
        }
        if let Some(rules) = &self.plan.rules
            && hold.running_ms >= HOLD_DAYS * 24 * HOUR_MS
        {
            self.update_state(|state| state.acceptance = !rules.acceptance)
                .await?;
        }
        self.hold = Some(hold);
        Ok(())
    }
}
