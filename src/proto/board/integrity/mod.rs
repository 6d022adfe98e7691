//! Disks lose data silently, and old disks come back. For example, a board starts from last month's
//! copy of its card, with files that were removed since, and one that the others have lost.
//!
//! Integrity: a board never destroys what no other board has, and reports health only on evidence.
//!
//! | Module | Purpose |
//! |---|---|
//! | `ledger` | the state that survives a restart |
//! | `horizon` | which records of each other board this one has received |
//! | `aside`, `verdict` | restores, keeps or releases the records that were set aside |
//! | `import` | adds the records that were written outside the ring |
//! | `kept` | the blocks of removed files that are kept for a recovery |
//! | `takeover` | takes the blocks and records of a previous store |
//! | `loss` | whether damage was repaired, or records are lost |
//! | `report`, `survey` | disk probes, and the reports that boards exchange |
//! | `hang`, `slow`, `wear` | a disk that has stopped answering, is slow, or keeps losing data |
//! | `evidence` | the problems and risks that follow from those reports |
//! | `room` | which boards have no room for files, and whether the owner accepts that |
//! | `shed` | a full board gives up blocks to make room for records |
//! | `outage` | a removal while all replicas of some records are offline |
//! | `size` | whether the ring has lost a board |
//! | `scrub`, `audit` | verifies the local data; finds files with blocks that no board has |
//! | `incomplete` | the files of which only the absent board of two has the content |
//! | `lookup` | reads the versions of keys from chosen boards |
//! | `leave` | checks the receivers before this board leaves |
//!
//! Every input ends in [`Integrity::advance`], which starts whatever has become possible and arms
//! the one timer. An idle board wakes once an hour, and writes once a day.

mod aside;
mod audit;
mod evidence;
mod hang;
mod horizon;
mod import;
mod incomplete;
mod kept;
mod leave;
mod ledger;
mod lookup;
mod loss;
mod outage;
mod report;
mod room;
mod scrub;
mod shed;
mod size;
mod slow;
mod survey;
mod takeover;
#[cfg(test)]
mod tests;
mod verdict;
mod wear;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use self::ledger::Ledger;
pub use self::ledger::{has_all_records, reports_loss};
use super::context::{Context, DataEvent, DataLoad, DataStore, LoadPurpose, Phase, Timer};
use roundel_base::call::{Call, CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_base::integrity::{
    META_INTEGRITY, META_LOST_FILES, META_PREVIOUS, META_TWO_REPLICAS, Probe,
};
use roundel_base::member::IncarnationId;
use roundel_base::pair::META_WRITTEN_LOST;
use roundel_base::rate::Backoff;
use roundel_base::store::{Loaded, StoreError};
use roundel_base::time::Time;

const HOUR: Duration = Duration::from_secs(3_600);
/// Hours of running time for which doubtful records, blocks and damaged databases are kept.
const KEEP_HOURS: u32 = 30 * 24;
/// The first and the longest delay before something that had no result is tried again.
const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// The state of the integrity part.
#[derive(Debug, Default)]
pub(super) struct Integrity {
    ledger: Ledger,
    saved: ledger::Saved,
    /// Boards with which this one has been in sync since it started, or its disk last failed.
    synced_since_start: BTreeSet<Id>,
    /// The incarnation in which each member was last linked.
    linked_lives: BTreeMap<Id, IncarnationId>,
    /// Another board has had this one's identity since it started.
    has_met_clone: bool,
    reports: report::Reports,
    hang: hang::Hang,
    latency: slow::Latency,
    surveys: BTreeMap<u64, survey::Survey>,
    review: aside::Review,
    stage: Option<import::Stage>,
    scrub: scrub::Scrub,
    audit: audit::Audit,
    kept: kept::KeptBlocks,
    shed: shed::Shed,
    takeover: Option<takeover::Takeover>,
    leave: Option<leave::Leave>,
    /// Paces the requests for missing evidence.
    reminder: Retry,
    /// The end of the current hour of running time; `None` until the store is open.
    next_hour: Option<Time>,
    /// The time for which the timer is armed.
    armed: Option<Time>,
}

/// A retry whose delay doubles.
#[derive(Debug, Default)]
struct Retry {
    due: Option<Time>,
    /// The retries that were scheduled since the last success.
    count: u32,
}

impl Retry {
    fn schedule(&mut self, now: Time) {
        self.count = self.count.saturating_add(1);
        self.due = Some(now + self.delay());
    }

    /// Returns the delay of the last retry, or zero before the first.
    fn delay(&self) -> Duration {
        let earlier = self.count.checked_sub(1);
        earlier.map_or(Duration::ZERO, |it| RETRY_DELAYS.after(it))
    }

    fn is_waiting(&self, now: Time) -> bool {
        self.due.is_some_and(|due| now < due)
    }
}

/// Returns the number of replicas that the ring aims for.
fn replica_count(cx: &Context) -> usize {
    let roster = cx.roster.as_ref();
    roster.map_or(1, |it| usize::from(it.cluster().copies))
}

impl Integrity {
    /// Restores the stored state. `known` are the boards of the stored roster.
    pub(super) fn open(&mut self, cx: &mut Context, metas: &BTreeMap<String, Bytes>, known: &[Id]) {
        self.next_hour = Some(cx.now.time + HOUR);
        if cx.is_diskless() {
            return;
        }
        self.restore_ledger(metas.get(META_INTEGRITY), known);
        cx.data.file_replicas = room::stored_choice(metas.get(META_TWO_REPLICAS));
        self.takeover = metas.contains_key(META_PREVIOUS).then(Default::default);
        self.kept.request(cx, self.ledger.kept_until.is_some());
        self.ledger.horizons.remove(&cx.me);
        self.end_all_horizons(cx.clock.high_water());
        if metas.contains_key(META_WRITTEN_LOST) {
            self.on_writes_lost_with_disk(cx);
        }
        self.save(cx);
        self.audit.restore(cx, metas.get(META_LOST_FILES));
        self.scrub.start(cx);
        cx.load(aside::page_after(None), LoadPurpose::Data(DataLoad::Start));
        self.probe(cx, Probe::Space);
        self.publish_flags(cx);
    }

    /// Handles an event of another part.
    pub(super) fn handle_event(&mut self, cx: &mut Context, event: DataEvent) {
        match event {
            DataEvent::PeerOnline | DataEvent::MembersChanged => {
                (self.reminder, self.review.retry) = Default::default();
                self.reports.prune(cx);
                self.note_admission(cx);
                self.audit.repeat_if_unsettled(cx);
            }
            DataEvent::PeerOffline(id) => self.end_horizon(cx, &id),
            DataEvent::PairChanged => {}
            _ if cx.is_diskless() => {}
            // `MembersChanged` follows.
            DataEvent::Entry(entry) => return self.on_entry_changed(cx, &entry),
            DataEvent::Damaged => self.on_damage(cx),
            DataEvent::RolledBack => {
                self.ledger.is_only_rolled_back |= !self.ledger.was_taken_for_new;
                self.ledger.was_taken_for_new |= self.ledger.origin.is_some();
                self.save(cx);
            }
            DataEvent::MetClone => self.has_met_clone = true,
            DataEvent::LostSince(id) => {
                self.ledger.horizons.insert(id, horizon::VOID);
                self.save(cx);
            }
            DataEvent::DamageKept => {
                self.note_loss();
                self.save(cx);
            }
            DataEvent::SettingAside(reason) => self.begin_aside(cx, reason),
            DataEvent::TakenFrom(former) => self.on_own_store(cx, former),
            DataEvent::Yielding(ring) => self.begin_stage(cx, ring),
            DataEvent::Accepted(ring, label) => {
                self.ledger.import.set_label(ring, label);
                self.save(cx);
            }
            DataEvent::SetAside(newest) => self.note_aside(cx, newest),
            DataEvent::BroughtBack(id, stamp) => {
                // The ring may have received and removed what was written just before a partition.
                let horizon = self.ledger.horizons.get(&id);
                self.ledger.restored_count += u64::from(horizon.is_none_or(|it| stamp <= *it));
                self.save_soon(cx);
            }
            DataEvent::Revived(count) => {
                self.ledger.restored_count += count;
                self.save(cx);
            }
            DataEvent::SentAll(id) => self.announce_sync(cx, id),
            DataEvent::BlockRefused(id) => room::ask_for_room(cx, &id),
            DataEvent::Equal(id) if self.is_known_in_sync(cx, &id) => return,
            DataEvent::Equal(id) => self.announce_sync(cx, id),
            DataEvent::ReceivedAll => {
                self.kept.repeat(cx);
                self.audit.repeat_if_unsettled(cx)
            }
        }
        self.advance(cx);
    }

    /// Handles a client's call, except those that belong to other parts.
    pub(super) fn handle_call(
        &mut self,
        cx: &mut Context,
        id: CallId,
        call: Call,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_store()?;
        let reply = match call {
            Call::Survey(action) => {
                self.survey_for_client(cx, id, action)?;
                None
            }
            Call::ListAside(after) => {
                cx.load(aside::page_after(after), LoadPurpose::List(id));
                None
            }
            Call::Audit => {
                self.audit.request(cx);
                Some(Reply::Done)
            }
            Call::Incomplete => {
                let files = self.incomplete_files(cx).map(Box::new);
                return Ok(Some(Reply::Incomplete(files)));
            }
            Call::Survivor => Some(Reply::Survivor(self.survivor_ms(cx))),
            _ => {
                return Err(CallError::Internal(
                    "the call belongs to another part".into(),
                ));
            }
        };
        self.advance(cx);
        Ok(reply)
    }

    pub(super) fn handle_loaded(
        &mut self,
        cx: &mut Context,
        purpose: DataLoad,
        result: Result<Loaded, StoreError>,
    ) {
        match purpose {
            DataLoad::Start => self.on_first_page(cx, result),
            DataLoad::Probe => self.on_probed(cx, result),
            DataLoad::Aside(pass) => self.on_aside_page(cx, pass, result),
            DataLoad::Scrub => self.on_scrubbed(cx, result),
            DataLoad::Files => self.audit.on_page(result),
            DataLoad::Kept => self.on_kept(cx, result),
            DataLoad::Takeover => self.on_takeover_step(cx, result),
            DataLoad::Shed => self.shed.on_page(cx, result),
            DataLoad::Stage => self.on_stage_page(cx, result),
            DataLoad::Version(operation) => {
                return self.on_version(cx, cx.me, operation, lookup::Answer::local(result));
            }
        }
        self.advance(cx);
    }

    pub(super) fn handle_stored(&mut self, cx: &mut Context, purpose: DataStore, is_stored: bool) {
        match purpose {
            DataStore::Ledger => self.on_saved(cx, is_stored),
            DataStore::Verdicts(pass) => self.on_verdicts_stored(cx, pass, is_stored),
            // The next start repeats the audit.
            DataStore::LostFiles => {}
            // If it is lost, the earlier choice returns at the next start.
            DataStore::FileReplicas => {}
            DataStore::Stage => self.on_staged(cx, is_stored),
            DataStore::Shed => self.probe(cx, Probe::Space),
        }
        self.advance(cx);
    }

    /// Records that a commit of any part has succeeded.
    pub(super) fn note_commit(&mut self, cx: &Context) {
        self.latency.note_commit(cx.now.time, cx.storing_since);
    }

    pub(super) fn is_disk_slow(&self) -> bool {
        self.latency.is_slow()
    }

    /// Returns how often damage was found on the disk, if that shows that it is wearing out.
    pub(super) fn wear_count(&self) -> Option<u64> {
        self.ledger.wear.symptom(self.ledger.hours).map(u64::from)
    }

    /// Starts whatever is due or has become possible, and arms the timer.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        if self.next_hour.is_none() {
            return;
        }
        self.end_surveys(cx);
        self.publish_room(cx);
        if !cx.is_diskless() && !matches!(cx.phase, Phase::Failed(_)) {
            if self.next_hour.is_some_and(|at| at <= now) {
                self.next_hour = Some(now + HOUR);
                self.ledger.hours += 1;
                self.expire(cx);
            }
            self.note_ring_size(cx);
            self.advance_takeover(cx);
            self.advance_stage(cx);
            self.advance_review(cx);
            self.advance_kept(cx);
            self.shed.advance(cx, self.reports.disk.is_full);
            self.judge_loss(cx);
            self.advance_scrub(cx);
            self.advance_audit(cx);
            self.advance_incomplete(cx);
            self.advance_leave(cx);
            self.advance_reports(cx);
            self.save_if_due(cx);
        }
        self.request_evidence(cx);
        self.publish_flags(cx);
        self.arm(cx);
    }

    fn arm(&mut self, cx: &mut Context) {
        let deadlines = self.surveys.values().map(|it| Some(it.deadline));
        let others = [
            self.next_hour,
            self.saved.retry.due,
            self.reminder.due,
            self.reports.next_probe,
            self.review.due(),
            self.scrub.due(),
            self.audit.due(),
            self.shed.lookup.due(),
            self.kept.retry.due,
            self.stage.as_ref().and_then(|it| it.retry_at),
            self.takeover.as_ref().and_then(|it| it.retry.due),
            self.leave.as_ref().and_then(|it| it.poll.due),
        ];
        // A time in the past belongs to work that waits for another input.
        let times = deadlines.chain(others).flatten();
        let next = times.filter(|at| *at > cx.now.time).min();
        if let Some(armed) = std::mem::replace(&mut self.armed, next) {
            cx.timers.remove(&(armed, Timer::Integrity));
        }
        if let Some(next) = next {
            cx.arm(next, Timer::Integrity);
        }
    }
}
