//! A pass, which brings the copy of another site's share up to date, or restores a copy.
//!
//! The ring that keeps a copy pulls it, so a broken source cannot destroy it. Like the procedures
//! on files, a pass is an `async` function without I/O, and may be dropped at any point.
//!
//! | Step | Module | Work |
//! |---|---|---|
//! | compare | `compare` | finds the objects that are lacking, and those that the source removed |
//! | judge | `past`, `hold` | holds the copy if the source has lost much of it |
//! | expire | `old` | deletes the old objects whose days have passed |
//! | share | `content` | writes the lacking objects whose content the keeper has already |
//! | fetch | `fetch`, `download` | the oldest first, so that a backup's data precedes its index |
//! | remove | `old` | only after a whole list, and when nothing is lacking that has room |
//! | update | `metadata` | the dates and metadata of objects whose content is the same |
//!
//! An encrypted copy is one of objects that are never replaced. Those of its inventory arrive
//! first, and count as no files. `restore` has the steps of a restore.
//!
//! A removed or replaced object is first moved to the bucket of old objects, which copies no data.
//! If the copy has history, that keeps it instead (`history`).
//! A held copy removes nothing, and lets nothing expire. A restore only adds objects.
//!
//! Two boards may run passes at once while a link moves. Each write to a copy is therefore
//! conditional: the name must be free, or have the version that this pass has kept.
//!
//! A conditional write costs two strong writes. One lock for the whole pass would be cheaper, but
//! could not stop the late write of a board that has lost the lock.

mod compare;
mod content;
mod download;
mod fetch;
mod history;
mod hold;
mod keeper;
mod metadata;
mod miss;
mod old;
mod past;
mod report;
mod restore;
mod restore_key;
mod state;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

pub use hold::{HOLD_DAYS, set_normal};
pub use keeper::{Restore, read_settings};
pub use report::{Findings, REPORT_BUCKET};
pub use state::CopyState;

use crate::wire::{Head, Origin, Refusal, Request, reason};
use compare::{Difference, Wanted};
use hold::Hold;
use old::Folder;
use past::Past;
use roundel_base::member::ClusterId;
use roundel_base::object::BucketName;
use roundel_base::object::history::Warning;
use roundel_base::site::{CopyProblem, CopyStatus, KEYS_MAX, Share};
use roundel_base::time::{Now, Time};
use roundel_base::version::Stamp;
use roundel_offsite::Name;
use roundel_proto::object::history::Stopwatch;
use roundel_proto::object::{ObjectError, Objects, Ring};

/// The pending response to a request.
pub type Response = Pin<Box<dyn Future<Output = Result<Bytes, Refusal>> + Send>>;

/// The surroundings of a pass.
pub trait Host: Send + Sync {
    /// Sends a request to the other site at once, whether or not the result is polled.
    fn request(&self, request: Request) -> Response;

    /// Returns the time.
    fn now(&self) -> Now;

    /// Publishes the progress.
    fn report(&self, status: &CopyStatus);

    /// Publishes a new warning of the copy's history.
    fn warn(&self, _bucket: &BucketName, _warning: &Warning) {}

    /// Returns the buckets that share the copy's limit and their content, its own included.
    /// Without any, each object of the copy travels and counts.
    fn buckets(&self) -> Vec<BucketName> {
        Vec::new()
    }

    /// Returns whether one of those buckets is encrypted, or is being converted.
    fn is_encrypted(&self, _bucket: &BucketName) -> bool {
        false
    }

    /// Takes what a pass has found out, just before it ends as complete.
    fn finish(&self, _findings: Findings) {}

    /// Returns whether other copies have yet to find out what they lack. They go first, so that
    /// the owner learns the whole size at once.
    fn has_unmeasured_copies(&self) -> bool {
        false
    }
}

/// The work of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The objects at the other site.
    pub origin: Origin,
    /// The bucket or prefix that receives them. A copy's is always a bucket.
    pub target: Share,
    /// The rules of a copy; `None` for a restore.
    pub rules: Option<Rules>,
    /// What a restore needs besides.
    pub restore: Restore,
}

/// The owner's settings of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The bucket of removed and replaced objects.
    pub old: BucketName,
    /// The limit on the bytes of both buckets, including their records.
    pub max_bytes: u64,
    /// Days of running time for which old objects stay.
    pub keep_days: u32,
    /// The id of the other site's ring now.
    pub ring: ClusterId,
    /// Changes when the owner binds the copy to the ring that the site then has.
    pub binding: u64,
    /// Changes when the owner accepts held removals. Each value counts until the copy is whole.
    pub acceptance: u64,
    /// The copy is encrypted, but may still have plain files.
    pub is_converting: bool,
}

/// The result of a pass, which determines when the next one is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The copy is complete.
    Whole,
    /// The pass has done its share, and more is left.
    More,
    /// Something failed that may work soon.
    Failed,
    /// The copy waits for an owner, or for the source to change.
    Blocked,
}

/// The state that a board keeps from one pass of a copy to the next.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// The stored running time as this board last saw it, and when. The board adds the time since
    /// then only if the stored one is unchanged, so two boards never count the same hour.
    running: Option<(u64, Time)>,
    /// The same for the time of a hold.
    held: Option<(u64, Time)>,
    /// The passes in a row that ended because the source could not read an object.
    failed_reads: u32,
    stopwatch: Stopwatch,
}

/// The reason why a pass ends early.
enum Stop {
    /// The link has ended, which is not a problem of the copy.
    Closed,
    /// The source is making its inventory, and has found this many new files and bytes.
    Preparing(u64, u64),
    Problem(CopyProblem),
}

impl From<CopyProblem> for Stop {
    fn from(problem: CopyProblem) -> Self {
        Stop::Problem(problem)
    }
}

impl From<ObjectError> for Stop {
    fn from(error: ObjectError) -> Self {
        Stop::Problem(match error {
            ObjectError::Full(_) => CopyProblem::DiskFull,
            error => CopyProblem::Local(reason(&error)),
        })
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Closed => Stop::Closed,
            Refusal::Preparing { objects, bytes } => Stop::Preparing(objects, bytes),
            Refusal::NotShared => CopyProblem::NotShared.into(),
            Refusal::Unavailable(reason) => CopyProblem::Remote(reason).into(),
            _ => CopyProblem::InvalidList.into(),
        }
    }
}

/// A pass in progress.
struct Pass<'a, R> {
    objects: &'a Objects<R>,
    host: &'a dyn Host,
    plan: &'a Plan,
    memory: &'a mut Memory,
    status: CopyStatus,
    /// The folder that receives old objects.
    folder: Option<Folder>,
    /// An object was written or removed.
    has_written: bool,
    /// The wall clock at the beginning, in milliseconds since 1970.
    began_ms: u64,
    /// `None` for a restore, and while the owner's acceptance counts.
    past: Option<Past>,
    /// The number of changes to `past` that are not stored.
    unstored: usize,
    /// The copy was held when the pass began.
    was_held: bool,
    /// Set while the copy is held.
    hold: Option<Hold>,
    /// The copy's history keeps the removed and replaced objects.
    skips_old: bool,
    /// If the copy has history: the timestamp of its newest entry before this pass wrote any.
    newest_entry: Option<Stamp>,
    /// The objects that are being fetched are no files, so their progress is not published.
    is_quiet: bool,
    /// What a restore has found out so far.
    notes: report::Notes,
}

/// Runs one pass. `status` is the last one that was reported, and `memory` belongs to this copy
/// on this board.
pub async fn run<R: Ring>(
    objects: &Objects<R>,
    host: &dyn Host,
    plan: &Plan,
    status: CopyStatus,
    memory: &mut Memory,
) -> Outcome {
    let mut pass = Pass {
        objects: &objects.clone().with_local_claims(),
        host,
        plan,
        memory,
        status,
        folder: None,
        has_written: false,
        began_ms: host.now().wall.0,
        past: None,
        unstored: 0,
        was_held: false,
        hold: None,
        skips_old: false,
        newest_entry: None,
        is_quiet: false,
        notes: report::Notes::default(),
    };
    pass.status.running = true;
    host.report(&pass.status);
    let result = match plan.rules {
        Some(_) => Box::pin(pass.run()).await,
        None => Box::pin(pass.restore()).await,
    };
    let stored = pass.store_past().await;
    let result = result.and_then(|outcome| Ok(stored.map(|()| outcome)?));
    pass.status.running = false;
    let outcome = match result {
        Ok(outcome) => {
            pass.status.problem.take_if(|_| pass.hold.is_none());
            outcome
        }
        Err(Stop::Closed) => Outcome::Failed,
        Err(Stop::Preparing(objects, bytes)) => {
            (pass.status.lacking, pass.status.lacking_bytes) = (objects, bytes);
            Outcome::More
        }
        Err(Stop::Problem(problem)) => {
            // Nothing announces the return of the source's other board.
            let is_passing = problem.is_passing() || problem == CopyProblem::SourceOutdated;
            // Owners are not told of a passing problem, so it must not take the place of a hold.
            if !(problem.is_passing() && matches!(pass.status.problem, Some(CopyProblem::Held(_))))
            {
                pass.status.problem = Some(problem);
            }
            if is_passing {
                Outcome::Failed
            } else {
                Outcome::Blocked
            }
        }
    };
    // A status that is not stored is found again by the next pass.
    let _ = pass.store_status().await;
    host.report(&pass.status);
    outcome
}

impl<R: Ring> Pass<'_, R> {
    async fn run(&mut self) -> Result<Outcome, Stop> {
        let is_accepted = self.check_rules().await?;
        self.load_past().await?;
        let mut difference = self.compare(&self.plan.origin).await?;
        self.status = CopyStatus {
            objects: difference.present.objects,
            bytes: difference.present.bytes,
            lacking: difference.lacking.objects,
            lacking_bytes: difference.lacking.bytes,
            problem: None,
            ..self.status.clone()
        };
        if matches!(self.plan.origin, Origin::Encrypted(_)) && self.status.objects == 0 {
            self.store_first_lack().await?;
        }
        if is_accepted && !difference.is_stale {
            self.accept(&difference).await?;
        }
        let held = self.check_hold(&mut difference).await?;
        let keeps_all = held.is_some() || difference.withheld > 0;
        let old_cost = self.expire_old(keeps_all).await?;
        let old_cost = old_cost.saturating_add(Box::pin(self.tidy_history(keeps_all)).await?);
        self.status.problem = held
            .map(CopyProblem::Held)
            .or_else(|| keeps_all.then_some(CopyProblem::SourceOutdated));
        self.host.report(&self.status);
        if self.status.lacking > 0 && self.host.has_unmeasured_copies() {
            return Ok(Outcome::More);
        }
        let whole_at = self.began_ms.saturating_sub(difference.age_ms);
        let mut used = difference.present.cost.saturating_add(old_cost);
        let has_tried_all_keys = !self.copies_bucket() && self.status.lacking <= KEYS_MAX;
        let fetched = Box::pin(self.obtain(&mut difference, &mut used)).await;
        match (fetched, held) {
            // The owner's decision comes before any other remedy.
            (Err(Stop::Problem(_)), Some(count)) => Err(CopyProblem::Held(count).into()),
            // Removed objects must begin to age, or there would never be room again.
            (Err(Stop::Problem(problem)), None) if lacks_room(&problem) && !keeps_all => {
                if !self.remove_all(&difference, true).await? {
                    return Ok(Outcome::More);
                }
                if matches!(problem, CopyProblem::TooLarge(_)) || difference.replaced.objects == 0 {
                    self.use_up_acceptance().await?;
                }
                if matches!(problem, CopyProblem::TooLarge(_)) {
                    // The copy has all that it can take, and must be restorable as such.
                    Box::pin(self.record_complete()).await?;
                }
                Err(problem.into())
            }
            (Err(stop), _) => Err(stop),
            // The rest has changed since it was listed, and may well do so in every pass.
            (Ok(true), _) if self.status.lacking > 0 && has_tried_all_keys => Ok(Outcome::Failed),
            (Ok(true), _) if self.status.lacking > 0 => Ok(Outcome::More),
            (_, Some(count)) => {
                if self.status.lacking == 0 {
                    Box::pin(self.record_complete()).await?;
                    self.status.whole_at = Some(whole_at);
                }
                Err(CopyProblem::Held(count).into())
            }
            (Ok(false), _) if self.status.lacking > 0 => Ok(Outcome::Failed),
            (Ok(_), None) if keeps_all => Err(CopyProblem::SourceOutdated.into()),
            (Ok(_), None) => self.finish(difference, used, whole_at).await,
        }
    }

    /// Stores the lacking objects, and returns whether one was added. `used` is the cost of the
    /// copy, and becomes that of all its buckets before anything has travelled.
    async fn obtain(&mut self, difference: &mut Difference, used: &mut u64) -> Result<bool, Stop> {
        let mut wanted = Vec::from_iter(std::mem::take(&mut difference.wanted).into_values());
        if self.plan.rules.as_ref().is_some_and(|it| it.is_converting) {
            // What the copy lacks in any form is the newest. The files of restic keep their order.
            let first = wanted.partition_point(|it| Name::parse(&it.head.key).is_none());
            wanted[first..].sort_by_key(|it| std::cmp::Reverse(it.head.time_ms));
        }
        let inventory = std::mem::take(&mut difference.inventory);
        let (buckets, lacking) = (self.host.buckets(), self.status.lacking);
        let has_work = !wanted.is_empty()
            || !inventory.is_empty()
            || (self.copies_bucket() && !difference.touched.is_empty());
        let mut survey = None;
        if has_work && !buckets.is_empty() {
            *used = survey.insert(self.survey(&buckets, &wanted).await?).cost;
        }
        *used = used.saturating_add(self.fetch_inventory(inventory, *used).await?);
        difference.has_inventory = true;
        if let Some(mut survey) = survey {
            let bytes = self.status.lacking_bytes;
            survey.cost = *used;
            wanted = self.share_content(wanted, &mut survey).await?;
            *used = survey.cost;
            let shared_bytes = bytes - self.status.lacking_bytes;
            difference.lacking.cost = difference.lacking.cost.saturating_sub(shared_bytes);
        }
        let has_shared = self.status.lacking < lacking;
        Ok(self.fetch(wanted, *used).await? || has_shared)
    }

    /// Stores the key file, the pages and then the root. Returns their cost.
    async fn fetch_inventory(&mut self, mut wanted: Vec<Wanted>, used: u64) -> Result<u64, Stop> {
        wanted.sort_by_key(|it| matches!(Name::parse(&it.head.key), Some(Name::Root(_))));
        let (status, cost) = (
            self.status.clone(),
            wanted.iter().map(|it| past::cost(&it.head)).sum(),
        );
        if !wanted.is_empty() {
            (self.is_quiet, self.status.lacking) = (true, wanted.len() as u64);
            let fetched = self.fetch(wanted, used).await;
            let left = std::mem::replace(&mut self.status, status).lacking;
            self.is_quiet = false;
            if fetched.map(|_| left > 0)? {
                return Err(CopyProblem::Remote("its list of files has changed".into()).into());
            }
        }
        Ok(cost)
    }

    fn report(&self) {
        if !self.is_quiet {
            self.host.report(&self.status);
        }
    }

    /// Returns whether this is a copy, and of a bucket.
    fn copies_bucket(&self) -> bool {
        self.plan.rules.is_some() && matches!(self.plan.origin.share(), Share::Bucket(_))
    }

    /// Removes what the source has removed. Returns false if more is left for the next pass. While
    /// the copy `lacks_files`, it keeps their earlier versions, and the inventories with those.
    async fn remove_all(
        &mut self,
        difference: &Difference,
        lacks_files: bool,
    ) -> Result<bool, Stop> {
        if difference.is_repacking && difference.is_pruned {
            return Ok(false);
        }
        let is_needed = |head: &&Head| lacks_files && difference.may_be_replaced(head);
        let (needed, files): (Vec<_>, Vec<_>) =
            difference.removals.values().rev().partition(is_needed);
        let is_all =
            difference.removals.len() as u64 == difference.removed.objects + difference.converted;
        let is_replaced = difference.has_inventory && needed.is_empty();
        let inventory = difference.old_inventory.iter().filter(|_| is_replaced);
        // A root goes before what it lists.
        let is_root = |head: &&Head| matches!(Name::parse(&head.key), Some(Name::Root(_)));
        let (roots, pages): (Vec<_>, Vec<_>) = inventory.partition(is_root);
        for head in roots.iter().chain(&files).chain(&pages) {
            self.remove(head).await?;
        }
        Ok(is_all || files.is_empty())
    }

    /// Ends a pass after which nothing is lacking. `used` is the cost of the copy before it.
    async fn finish(
        &mut self,
        difference: Difference,
        used: u64,
        whole_at: u64,
    ) -> Result<Outcome, Stop> {
        let mut is_whole = self.remove_all(&difference, false).await?;
        if let Some(rules) = self.plan.rules.as_ref().filter(|_| self.copies_bucket()) {
            let mut room = rules
                .max_bytes
                .saturating_sub(used.saturating_add(difference.lacking.cost));
            for head in &difference.touched {
                let is_changed = self.update_metadata(head, &mut room).await?;
                is_whole &= !is_changed || difference.touched.len() < compare::BATCH_MAX;
            }
        }
        if !is_whole {
            return Ok(Outcome::More);
        }
        self.use_up_acceptance().await?;
        Box::pin(self.record_complete()).await?;
        self.status.whole_at = Some(whole_at);
        self.host.finish(Findings {
            is_public: difference.is_public,
            ..Findings::default()
        });
        Ok(Outcome::Whole)
    }

    /// Checks that the source is the ring that the copy was made of. Returns whether the owner has
    /// accepted removals since the copy was last complete.
    async fn check_rules(&mut self) -> Result<bool, Stop> {
        let Some(rules) = &self.plan.rules else {
            return Ok(false);
        };
        let bind = |state: &mut CopyState| {
            if state.binding != rules.binding || state.ring.is_none() {
                (state.binding, state.ring) = (rules.binding, Some(rules.ring));
            }
        };
        let state = self.update_state(bind).await?;
        self.status.whole_at = self.status.whole_at.max(state.status.whole_at);
        self.was_held = state.held_cost.is_some();
        match state.ring == Some(rules.ring) {
            true => Ok(state.acceptance != rules.acceptance),
            false => Err(CopyProblem::OtherRing.into()),
        }
    }
}

fn lacks_room(problem: &CopyProblem) -> bool {
    matches!(problem, CopyProblem::LimitReached | CopyProblem::DiskFull)
        || matches!(problem, CopyProblem::TooLarge(_))
}
