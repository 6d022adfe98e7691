//! A record that only this board has may be the last replica, or may have been removed on purpose.
//! For example, an old SD card holds a photo that the ring lacks.
//!
//! This module reviews the records that were set aside (`repair/discard.rs`), once this board is a
//! member again and has received what the others have.
//!
//! ```text
//! Surveying ──▶ Loading a page ──▶ Local lookup ──▶ Remote lookup ──▶ Storing the verdicts
//!                    ▲                                                       │ more pages
//!                    ╰───────────────────────────────────────────────────────╯
//! ```
//!
//! Nearly all records are back in the local store by then, and need no other board. A review in
//! which some record has to wait is repeated. The owner's commands use the same walk, and so
//! does the plan that `import` makes first, if some records were written outside the ring.

use std::cmp::Ordering;
use std::time::Duration;

use super::horizon::Testimony;
use super::import::{self, Addition, Naming, Plan, RingTag};
use super::lookup::{Answer, KEYS_MAX, Lookup};
use super::survey::Purpose;
use super::verdict::{Verdict, judge};
use super::{Integrity, KEEP_HOURS, Retry, replica_count};
use crate::board::context::{
    AsideReason, Context, DataLoad, DataStore, LoadPurpose, Notice, Phase, StorePurpose,
};
use crate::placement::View;
use crate::roster::Roster;
use roundel_base::id::Id;
use roundel_base::integrity::{Action, shown_name};
use roundel_base::item::{Item, Key, Record};
use roundel_base::member::Standing;
use roundel_base::merge;
use roundel_base::store::{Batch, Change, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_wire::peer::PlacementDigest;

/// Reviews are repeated with a shorter delay than this while the other boards are only busy.
const WAIT_TIME: Duration = Duration::from_secs(10);

/// The purpose of a review.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// Compare the buckets with those of the ring.
    Plan,
    /// Find a verdict for each record.
    Decide,
    /// Restore the records whose names have this prefix.
    Restore(String),
    /// Release the records that count as removed.
    ReleaseKept,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Surveying,
    Loading,
    Local,
    Remote,
    Storing,
}

#[derive(Debug)]
struct Pass {
    number: u64,
    goal: Goal,
    step: Step,
    roster: PlacementDigest,
    /// The records of the current page that have no verdict yet.
    page: Vec<Item>,
    next: Option<Key>,
    changes: Vec<Change>,
    /// Records of the current page that are restored in doubt.
    doubtful: u64,
    /// Records that stay aside.
    left: u64,
    has_waiting: bool,
    plan: Plan,
}

/// The state of the reviews.
#[derive(Debug, Default)]
pub(super) struct Review {
    pass: Option<Pass>,
    pub(super) lookup: Lookup,
    /// A goal other than [`Goal::Decide`] that has not been reached.
    pub(super) requested: Option<Goal>,
    pub(super) retry: Retry,
    /// Records were restored that the other replicas have not been offered.
    has_restored: bool,
    /// Some record has had to wait for about twice [`WAIT_TIME`].
    pub(super) has_waited: bool,
    pub(super) naming: Option<Naming>,
    /// The ring in which all buckets that are set aside have their names.
    pub(super) named_in: Option<RingTag>,
}

impl Review {
    pub(super) fn due(&self) -> Option<Time> {
        self.lookup.due().or(self.retry.due)
    }
}

pub(super) fn page_after(after: Option<Key>) -> Load {
    let items_max = KEYS_MAX;
    Load::Aside { after, items_max }
}

impl Integrity {
    /// Records, before any record is moved, that they will need a verdict.
    pub(super) fn begin_aside(&mut self, cx: &mut Context, reason: AsideReason) {
        if !matches!(reason, AsideReason::Yielded(_)) {
            self.note_origin(cx);
        }
        if let Some((_, confirmed)) = &mut self.ledger.taken_from {
            // No horizon covers the records of two stores.
            *confirmed = Stamp(0);
        }
        // A complete handoff proves nothing about records that were already aside.
        let earlier = self.ledger.undecided.filter(|it| *it != AsideReason::Left);
        self.ledger.undecided = earlier.or(Some(reason));
        self.end_all_horizons(cx.clock.high_water());
        self.review = Review::default();
        self.save(cx);
    }

    pub(super) fn note_aside(&mut self, cx: &mut Context, newest: Stamp) {
        self.ledger.newest_aside = self.ledger.newest_aside.max(Some(newest));
        self.save(cx);
    }

    /// Finds records that the ledger does not know of, because it was lost or rolled back.
    pub(super) fn on_first_page(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) {
        let has_records = matches!(result, Ok(Loaded::Page { items, .. }) if !items.is_empty());
        if has_records && self.ledger.undecided.is_none() && self.ledger.kept_until.is_none() {
            self.begin_aside(cx, AsideReason::Damaged);
            // It is unknown which ring they are from, so no board is a witness.
            (self.ledger.origin, self.ledger.was_taken_for_new) = (None, true);
            self.note_aside(cx, cx.clock.high_water());
        }
    }

    /// Starts a review if one is needed, and continues one whose lookup has ended.
    pub(super) fn advance_review(&mut self, cx: &mut Context) {
        let Some(mut pass) = self.review.pass.take() else {
            return self.begin_review(cx);
        };
        while matches!(pass.step, Step::Local | Step::Remote)
            && self.review.lookup.is_done(cx.now.time)
        {
            let lookup = std::mem::take(&mut self.review.lookup);
            if pass.roster != cx.placement_digest() || !self.may_review(cx) {
                return self.review.retry.schedule(cx.now.time);
            }
            match pass.step {
                Step::Local => self.ask_replicas(cx, &mut pass, &lookup),
                _ if pass.goal == Goal::Plan => self.plan_page(cx, &mut pass, &lookup),
                _ => self.judge_page(cx, &mut pass, &lookup),
            }
        }
        self.review.pass = Some(pass);
    }

    /// Returns whether the records need no witness, because all are from elsewhere.
    pub(super) fn is_foreign(&self, cx: &Context) -> bool {
        self.outside_since(cx).is_some() && self.ledger.import.home_until(cx.ring_id()).is_none()
    }

    /// Records from elsewhere do not wait for the end of the join, which may take hours.
    fn may_review(&self, cx: &Context) -> bool {
        let is_joining = cx.phase == Phase::Joined && cx.is_storage_member(&cx.me);
        is_member(cx) || (is_joining && !cx.is_discarding && self.is_foreign(cx))
    }

    fn begin_review(&mut self, cx: &mut Context) {
        let is_named = self.review.named_in == cx.ring_id().map(RingTag::of);
        let goal = match self.outside_since(cx) {
            Some(_) if cx.files.is_raised && !is_named => Some(Goal::Plan),
            Some(_) => Some(Goal::Decide),
            None => (self.review.requested.clone()).or(self.ledger.undecided.map(|_| Goal::Decide)),
        };
        let Some(goal) = goal.filter(|_| self.review.naming.is_none()) else {
            return;
        };
        let is_waiting = self.is_taking_records() || self.review.retry.is_waiting(cx.now.time);
        if !self.may_review(cx) || is_waiting {
            return;
        }
        let is_sending = |id: &Id| cx.is_online(id) && cx.standing_of(id) == Some(Standing::Member);
        let needs_sync = matches!(goal, Goal::Plan | Goal::Decide) && !self.is_foreign(cx);
        if needs_sync && cx.unsynced.iter().any(is_sending) {
            return;
        }
        let number = cx.out.next_id();
        self.review.pass = Some(Pass {
            number,
            goal,
            step: Step::Surveying,
            roster: cx.placement_digest(),
            page: Vec::new(),
            next: None,
            changes: Vec::new(),
            doubtful: 0,
            left: 0,
            has_waiting: false,
            plan: Plan::default(),
        });
        match self.is_foreign(cx) {
            true => self.load_aside(cx, number),
            false => self.begin_survey(cx, Purpose::Review(number), Action::Report),
        }
    }

    /// Loads the next page of the pass with this number, if it is still running.
    pub(super) fn load_aside(&mut self, cx: &mut Context, number: u64) {
        if let Some(pass) = self.review.pass.as_mut().filter(|it| it.number == number) {
            pass.step = Step::Loading;
            let purpose = LoadPurpose::Data(DataLoad::Aside(number));
            cx.load(page_after(pass.next.take()), purpose);
        }
    }

    pub(super) fn on_aside_page(
        &mut self,
        cx: &mut Context,
        number: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(mut pass) = self.review.pass.take_if(|it| it.number == number) else {
            return;
        };
        let Ok(Loaded::Page { items, next }) = result else {
            return self.review.retry.schedule(cx.now.time);
        };
        (pass.next, pass.step) = (next, Step::Local);
        for item in items {
            match &pass.goal {
                Goal::Plan if !import::is_compared(&item) => {
                    self.note_in_plan(cx, &mut pass.plan, &item, &[]);
                }
                Goal::Plan | Goal::Decide => {
                    let key = self.ledger.import.key_of(&item.key);
                    self.review.lookup.add(cx, &key, &[cx.me]);
                    pass.page.push(item);
                }
                // A witness proved the removal, and 30 days have passed or the owner has agreed.
                Goal::ReleaseKept => pass.release(item),
                Goal::Restore(prefix) => match shown_name(&item.key) {
                    Some(name) if name.starts_with(prefix) && item.record.value.is_some() => {
                        self.restore(cx, &mut pass, item.record.clone(), item);
                    }
                    _ => pass.left += 1,
                },
            }
        }
        self.review.pass = Some(pass);
    }

    /// Releases the records that the local store has again, and asks the replicas about the others.
    fn ask_replicas(&mut self, cx: &mut Context, pass: &mut Pass, local: &Lookup) {
        for (item, answers) in std::mem::take(&mut pass.page)
            .into_iter()
            .zip(&local.answers)
        {
            let key = self.ledger.import.key_of(&item.key);
            let mut stored = answers.iter().filter_map(|(_, answer)| answer.version());
            let is_own = pass.goal == Goal::Decide && !self.is_imported(cx, &item);
            if is_own && stored.any(|it| merge::includes(&it, &item.record.version)) {
                // The same disk durably holds this version or a newer one.
                pass.release(item);
            } else if let Some(view) = cx.view().filter(|_| cx.knows_replicas(&key)) {
                let replicas = view.copy_sets(&key.point()).all();
                self.review.lookup.add(cx, &key, &replicas);
                pass.page.push(item);
            } else {
                pass.has_waiting |= !is_own;
                pass.left += 1;
            }
        }
        pass.step = Step::Remote;
    }

    /// Returns whether a record may only add to the ring.
    fn is_imported(&self, cx: &Context, item: &Item) -> bool {
        self.outside_since(cx).is_some_and(|since| {
            item.record.version.stamp > since || self.ledger.import.is_in_new_bucket(&item.key)
        })
    }

    fn plan_page(&mut self, cx: &mut Context, pass: &mut Pass, remote: &Lookup) {
        for (item, answers) in std::mem::take(&mut pass.page).iter().zip(&remote.answers) {
            pass.has_waiting |= !has_enough_answers(cx, answers);
            self.note_in_plan(cx, &mut pass.plan, item, answers);
        }
        pass.step = Step::Storing;
        let purpose = StorePurpose::Data(DataStore::Verdicts(pass.number));
        cx.store(Batch::default(), purpose);
    }

    /// Adds a record from outside to the ring.
    fn import(&mut self, cx: &mut Context, pass: &mut Pass, item: Item, answers: &[(Id, Answer)]) {
        if !has_enough_answers(cx, answers) {
            return (pass.left, pass.has_waiting) = (pass.left + 1, true);
        }
        let (key, newest) = (
            self.ledger.import.key_of(&item.key),
            Answer::newest(answers),
        );
        if let (Answer::Has(other), Some(_)) = (newest, &item.record.value)
            && other != item.record.version
        {
            let (key, one) = (key.clone(), item.record.version);
            cx.notify(Notice::VersionsDiffer { key, one, other });
        }
        match import::addition(&key, item.record.clone(), newest, cx.me) {
            Addition::Nothing => pass.release(item),
            Addition::Write(record) => {
                // Such a store has been in a ring that may have removed the key since.
                let is_old = !matches!(self.ledger.undecided, Some(AsideReason::Yielded(_)));
                let is_shown = shown_name(&key).is_some() && !matches!(newest, Answer::Has(_));
                pass.doubtful += u64::from(is_old && is_shown);
                self.restore(cx, pass, record, item);
            }
        }
    }

    fn judge_page(&mut self, cx: &mut Context, pass: &mut Pass, remote: &Lookup) {
        let reason = self.ledger.undecided;
        let is_moved =
            reason == Some(AsideReason::Moved) && !self.is_at_origin(cx) && !cx.is_alone();
        let is_handed_off = matches!(reason, Some(AsideReason::Left | AsideReason::Moved))
            && self.ledger.kept_until.is_none()
            && !cx.is_partial();
        let is_outsider = reason == Some(AsideReason::Removed);
        let earlier = self.view_before_removals(cx);
        for (item, answers) in std::mem::take(&mut pass.page)
            .into_iter()
            .zip(&remote.answers)
        {
            if self.is_imported(cx, &item) {
                self.import(cx, pass, item, answers);
                continue;
            }
            let is_gone = |id: &Id| *id == cx.me || !cx.is_member(id);
            let has_lost_all = (earlier.as_ref())
                .is_some_and(|view| view.target(&item.key.point()).iter().all(is_gone));
            let replicas = answers
                .iter()
                .map(|(id, answer)| match *id == cx.me || has_lost_all {
                    true => (*answer, Testimony::Nothing),
                    false => (*answer, self.testimony_on_aside(cx, id)),
                });
            let is_future = cx.is_foreign_future(item.record.version.stamp)
                || cx.is_future(item.record.version.stamp);
            match judge(&item.record, &Vec::from_iter(replicas), is_future) {
                // A replica durably holds this version or a newer one.
                Verdict::Release => pass.release(item),
                // A removal that the ring lacks may have been made after that of this board.
                _ if item.record.value.is_none() && is_outsider => pass.release(item),
                // The owner has not asked for one ring's data to be copied into the other.
                _ if is_moved => pass.left += 1,
                // The witness confirmed this record in the handoff, and has lost nothing since.
                Verdict::Removed if is_handed_off => pass.release(item),
                Verdict::Removed => pass.left += 1,
                Verdict::Wait => (pass.left, pass.has_waiting) = (pass.left + 1, true),
                verdict @ (Verdict::Restore | Verdict::RestoreInDoubt) => {
                    let is_shown = shown_name(&item.key).is_some();
                    pass.doubtful += u64::from(verdict == Verdict::RestoreInDoubt && is_shown);
                    self.restore(cx, pass, item.record.clone(), item);
                }
            }
        }
        pass.step = Step::Storing;
        if pass.doubtful > 0 {
            // Stored first, so that a power cut cannot hide the doubt.
            self.ledger.restored_count += pass.doubtful;
            self.save(cx);
        }
        let batch = Batch {
            high_water: (!pass.changes.is_empty()).then(|| cx.clock.high_water()),
            changes: std::mem::take(&mut pass.changes),
            patient: false,
        };
        cx.store(batch, StorePurpose::Data(DataStore::Verdicts(pass.number)));
    }

    /// Returns the placement from before the boards were removed that went offline with this one,
    /// if they may have been all replicas of a key. Their successors never received such a key.
    fn view_before_removals(&self, cx: &Context) -> Option<View> {
        let removed = &self.ledger.removed_meanwhile;
        let roster = cx.roster.as_ref();
        let mut state = roster
            .filter(|_| removed.len() + 1 >= replica_count(cx))?
            .state();
        for entry in state
            .entries
            .iter_mut()
            .filter(|it| removed.contains(&it.id))
        {
            entry.standing = Standing::Member;
        }
        View::of(&Roster::from_state(state))
    }

    /// Stores `record` in the place of one that is set aside, in one batch.
    fn restore(&mut self, cx: &mut Context, pass: &mut Pass, record: Record, item: Item) {
        let key = self.ledger.import.key_of(&item.key);
        cx.files.note_item(&key, record.value.as_ref());
        cx.counters.count("records_restored");
        (self.review.has_restored, cx.data.has_records) = (true, true);
        pass.changes.push(Change::Merge(Item { key, record }));
        pass.release(item);
    }

    pub(super) fn on_verdicts_stored(&mut self, cx: &mut Context, number: u64, is_stored: bool) {
        let Some(mut pass) = self.review.pass.take_if(|it| it.number == number) else {
            return;
        };
        let doubtful = std::mem::take(&mut pass.doubtful);
        if !is_stored {
            self.ledger.restored_count = self.ledger.restored_count.saturating_sub(doubtful);
            self.review.retry.schedule(cx.now.time);
        } else if pass.next.is_some() {
            self.review.pass = Some(pass);
            self.load_aside(cx, number);
        } else if pass.goal != Goal::Plan {
            self.end_review(cx, &pass);
        } else if pass.has_waiting {
            self.review.retry.schedule(cx.now.time);
        } else if pass.plan.is_empty() {
            self.review.named_in = cx.ring_id().map(RingTag::of);
        } else {
            self.review.naming = Some(Naming::start(cx, pass.plan));
        }
    }

    fn end_review(&mut self, cx: &mut Context, pass: &Pass) {
        if std::mem::take(&mut self.review.has_restored) {
            compare_again(cx);
            self.audit.request(cx);
        }
        self.review.requested.take_if(|goal| *goal == pass.goal);
        let (is_at_origin, ledger) = (self.is_at_origin(cx), &mut self.ledger);
        let kept_before = std::mem::replace(&mut ledger.aside_count, pass.left);
        self.review.has_waited = pass.has_waiting && self.review.retry.delay() >= WAIT_TIME;
        self.kept.request(cx, pass.left > 0 && !pass.has_waiting);
        if pass.has_waiting {
            self.review.retry.schedule(cx.now.time);
        } else if pass.goal == Goal::Decide {
            let origin = ledger.origin.as_ref().map(|it| it.ring);
            let home_until = std::mem::take(&mut ledger.import).home_until(origin);
            let newest = ledger.newest_aside.take();
            let former = origin.zip(newest.map(|it| it.min(home_until.unwrap_or(it))));
            let is_elsewhere = match ledger.undecided.take() {
                // The ring that has yielded exists no more.
                Some(AsideReason::Yielded(_)) => false,
                Some(AsideReason::Moved) => !is_at_origin && cx.is_alone(),
                _ => !is_at_origin,
            };
            let former = former.filter(|_| is_elsewhere).or(ledger.former_ring);
            ledger.former_ring = former.filter(|(ring, _)| !cx.is_own_ring(ring));
            if pass.left > kept_before || ledger.kept_until.is_none() {
                ledger.kept_until = Some(ledger.hours + KEEP_HOURS);
            }
            ledger.removed_meanwhile.clear();
            (ledger.taken_from, ledger.parted_at) = (None, None);
            self.reminder = Retry::default();
        }
        if pass.left == 0 {
            self.ledger.kept_until = None;
            cx.notify(Notice::Garbage);
        }
        self.save(cx);
    }
}

impl Pass {
    fn release(&mut self, item: Item) {
        let (key, version) = (item.key, item.record.version);
        self.changes.push(Change::Release { key, version });
    }
}

/// Returns whether most of the full members among a key's replicas have answered. Half of them
/// suffice if the others are offline, as in a ring of two.
fn has_enough_answers(cx: &Context, answers: &[(Id, Answer)]) -> bool {
    let full = (answers.iter()).filter(|it| cx.standing_of(&it.0) != Some(Standing::Joining));
    let mut silent = full.clone().filter(|it| it.1 == Answer::Unknown);
    match (silent.clone().count() * 2).cmp(&full.count()) {
        Ordering::Equal => silent.all(|it| !cx.is_online(&it.0)),
        order => order.is_lt(),
    }
}

/// Returns whether this board is a full member whose store serves requests.
pub(super) fn is_member(cx: &Context) -> bool {
    cx.phase == Phase::Joined
        && cx.standing_of(&cx.me) == Some(Standing::Member)
        && !cx.is_discarding
}

/// Begins all comparisons and handoffs again, because those under way have missed some items.
pub(super) fn compare_again(cx: &mut Context) {
    cx.notify(Notice::Restored);
    cx.notify(Notice::HandoffAborted);
    cx.notify(Notice::CompareReplicas);
    cx.notify(Notice::HandoffUrgent);
}
