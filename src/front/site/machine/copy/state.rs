//! The record that a ring stores for each copy. A pass that changes nothing does not write it.

use serde::{Deserialize, Serialize};

use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::object::{BucketName, FileCall, FileReply, Stored, key};
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_proto::object::{ObjectError, Objects, Ring, decode, unexpected_reply};

use super::Pass;
use crate::wire::Head;

/// The stored time of the last complete copy may lag by this much while nothing changes: a week.
const WHOLE_AT_LAG_MS_MAX: u64 = 7 * 86_400_000;
/// A pass that is cut off forgets at most this many of the objects that have left the copy.
const UNSTORED_MAX: usize = 512;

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
    /// While removals are held, the size that the copy had when the hold began.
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

/// Returns the key of a further record of a copy. Releases that do not know it ignore it.
pub(super) fn key_beside_state(bucket: &impl std::fmt::Display, name: &str) -> Key {
    Key::own(&format!("rs{bucket}/{name}")).expect("a bucket's name is short")
}

pub(super) async fn read<T: Stored + Default, R: Ring>(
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
    fn past_key(&self) -> Key {
        key_beside_state(&self.plan.target, "past")
    }

    pub(super) async fn load_past(&mut self) -> Result<(), ObjectError> {
        self.past = Some(read(self.objects, self.past_key()).await?);
        Ok(())
    }

    pub(super) async fn store_past(&mut self) -> Result<(), ObjectError> {
        if let Some(past) = self.past.as_ref().filter(|_| self.unstored > 0) {
            self.objects.write(self.past_key(), past.to_value()).await?;
            self.unstored = 0;
        }
        Ok(())
    }

    /// Records that an object has left the copy. For keys, only the removals of one pass count.
    pub(super) async fn count_loss(
        &mut self,
        head: &Head,
        is_removal: bool,
    ) -> Result<(), ObjectError> {
        if self.copies_bucket()
            && !self.plan.rules.as_ref().is_some_and(|it| it.is_converting)
            && let Some(past) = &mut self.past
        {
            past.add(head, self.began_ms, is_removal);
            self.unstored += 1;
        }
        if self.unstored >= UNSTORED_MAX {
            self.store_past().await?;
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

    /// Stores that an empty copy lacks files. After a restart in the middle of this pass, a restore
    /// would otherwise take it for the copy of an empty bucket.
    pub(super) async fn store_first_lack(&self) -> Result<(), ObjectError> {
        let store = |CopyState { status, .. }: &mut CopyState| {
            if status.lacking == 0 {
                status.lacking = self.status.lacking;
                status.lacking_bytes = self.status.lacking_bytes;
            }
        };
        self.update_state(store).await.map(drop)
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
            let is_held = |problem: &&CopyProblem| {
                state.held_cost.is_some() && matches!(problem, CopyProblem::Held(_))
            };
            let lasting = match &status.problem {
                stopped @ Some(CopyProblem::OtherRing) => stopped.clone(),
                problem => problem
                    .iter()
                    .chain(&state.status.problem)
                    .find(is_held)
                    .cloned(),
            };
            let kinds = [&lasting, &state.status.problem]
                .map(|problem| problem.as_ref().map(std::mem::discriminant));
            if self.has_written || is_outdated || kinds[0] != kinds[1] {
                state.status = CopyStatus {
                    problem: lasting,
                    // The stored time may come from a clock that was ahead.
                    whole_at: status.whole_at.or(stored_at),
                    ..*status
                };
            }
        };
        self.update_state(store).await.map(drop)
    }
}
