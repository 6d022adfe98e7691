//! The record that a ring stores for each copy. A pass that changes nothing does not write it.

use serde::{Deserialize, Serialize};

use super::Pass;
use super::compare::cost;
use super::hold::{Baselines, Departure};
use crate::object::{ObjectError, Objects, Ring, decode, unexpected_reply};
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::object::{BucketName, FileCall, FileReply, Stored, key};
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_wire::site::Head;

/// The stored time of the last complete copy may lag by this much while nothing changes: a week.
const WHOLE_AT_LAG_MS_MAX: u64 = 7 * 86_400_000;

/// The state of a copy, under the own key `rs` and its bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyState {
    /// The site and the share that the bucket is a copy of, as `SITE/SHARE`.
    pub source: String,
    /// The ring that the copy was made of.
    pub ring: Option<ClusterId>,
    /// The [`Rules::binding`](super::Rules::binding) under which `ring` was learnt.
    pub binding: u64,
    /// The last [`Rules::acceptance`](super::Rules::acceptance) that is used up.
    pub acceptance: u64,
    /// While removals are held, the size that the copy had when the hold began. New objects are
    /// still fetched, and must not end the hold by making the copy larger.
    pub held_cost: Option<u64>,
    /// The running time by which old objects age, in milliseconds.
    pub running_ms: u64,
    /// The status after the last pass that changed something.
    pub status: CopyStatus,
}

impl Stored for CopyState {}

impl CopyState {
    /// Reads the state of the copy in a bucket from a majority of its replicas.
    ///
    /// # Errors
    /// If too few boards answer.
    pub async fn read<R: Ring>(
        objects: &Objects<R>,
        bucket: &BucketName,
    ) -> Result<CopyState, ObjectError> {
        read(objects, key::copy_state(bucket)).await
    }

    /// Stores the state of the copy in a bucket.
    ///
    /// # Errors
    /// If too few boards answer.
    pub async fn write<R: Ring>(
        &self,
        objects: &Objects<R>,
        bucket: &BucketName,
    ) -> Result<(), ObjectError> {
        let written = objects.write(key::copy_state(bucket), self.to_value());
        written.await.map(drop)
    }
}

async fn read<T: Stored + Default, R: Ring>(
    objects: &Objects<R>,
    key: Key,
) -> Result<T, ObjectError> {
    let FileReply::Record(record) = objects.file_call(FileCall::ReadStrictly(key)).await? else {
        return Err(unexpected_reply());
    };
    let value = record.and_then(|record| record.value);
    Ok(value.as_ref().map(decode).transpose()?.unwrap_or_default())
}

impl<R: Ring> Pass<'_, R> {
    /// Returns the key of the baselines, beside that of the state. Older releases ignore it.
    fn baselines_key(&self) -> Key {
        Key::own(&format!("rs{}/baselines", self.plan.target)).expect("a bucket's name is short")
    }

    /// Reads the baselines, or clears them if the owner has accepted the losses.
    pub(super) async fn load_baselines(&mut self, is_accepted: bool) -> Result<(), ObjectError> {
        let (key, none) = (self.baselines_key(), Baselines::default());
        let mut stored: Baselines = read(self.objects, key.clone()).await?;
        if !is_accepted {
            stored.expire(self.judged_at(&stored));
            self.baselines = Some(stored);
        } else if stored != none {
            self.objects.write(key, none.to_value()).await?;
        }
        Ok(())
    }

    /// Returns the time at which the losses are judged. It stands still during a hold.
    pub(super) fn judged_at(&self, baselines: &Baselines) -> u64 {
        let began_ms = baselines.newest_at().filter(|_| self.was_held);
        began_ms.unwrap_or(self.host.now().wall.0)
    }

    /// Records that an object has left the copy.
    pub(super) async fn count_loss(
        &mut self,
        head: &Head,
        departure: Departure,
    ) -> Result<(), ObjectError> {
        if let Some(baselines) = &mut self.baselines
            && baselines.add(departure, head.time_ms, cost(head))
        {
            let value = baselines.to_value();
            self.objects.write(self.baselines_key(), value).await?;
        }
        Ok(())
    }

    /// Reads the state, changes it, and stores it if it differs. A restore has no state.
    pub(super) async fn update_state(
        &self,
        change: impl FnOnce(&mut CopyState),
    ) -> Result<CopyState, ObjectError> {
        let (Share::Bucket(bucket), Some(_)) = (&self.plan.target, &self.plan.rules) else {
            return Ok(CopyState::default());
        };
        let stored = CopyState::read(self.objects, bucket).await?;
        let mut state = stored.clone();
        change(&mut state);
        if state != stored {
            state.write(self.objects, bucket).await?;
        }
        Ok(state)
    }

    /// Stores the status, so that it outlives a restart. The other site decides what a pass
    /// reports, so only a write or a new kind of problem is a reason to store it.
    pub(super) async fn store_status(&self) -> Result<(), ObjectError> {
        let status = &self.status;
        let store = |state: &mut CopyState| {
            let stored_at = state.status.whole_at;
            let is_outdated = status.whole_at.is_some_and(|at| {
                stored_at.is_none_or(|stored| at.abs_diff(stored) > WHOLE_AT_LAG_MS_MAX)
            });
            let is_stopped = |it: &CopyStatus| it.problem == Some(CopyProblem::OtherRing);
            if self.has_written || is_outdated || is_stopped(status) != is_stopped(&state.status) {
                state.status = CopyStatus {
                    problem: status.problem.clone().filter(|_| is_stopped(status)),
                    // The stored time may come from a clock that was ahead.
                    whole_at: status.whole_at.or(stored_at),
                    ..*status
                };
            }
        };
        self.update_state(store).await.map(drop)
    }
}
