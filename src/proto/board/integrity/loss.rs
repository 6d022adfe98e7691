//! The owner must learn when a repair may be incomplete. For example, a board loses the end of its
//! log while its peer is offline, and with it the only replica of the latest writes.
//!
//! This module decides whether damage to the store was repaired, or has cost records.
//!
//! A damaged store does not know what it lacks. The damage counts as repaired only if the boards
//! that resynchronised it had everything: one that stayed up and in sync until this board stopped,
//! or two that lost nothing, since every acknowledged write reached one of them.
//!
//! A rollback that a clone explains is no loss, on either board: both stores exist, and the ring
//! gets the records of both (`trust/identity`).
//!
//! After a loss no block is freed for 30 days, so that `roundel extract` can still recover the
//! content of files whose records are gone.

use super::aside::{Goal, is_member};
use super::horizon::Testimony;
use super::ledger::Cause;
use super::{Integrity, KEEP_HOURS, Retry};
use crate::board::context::{Context, Notice, StorePurpose};
use roundel_base::id::Id;
use roundel_base::integrity::{DiskEvent, Dismissal, ScrubStep};
use roundel_base::store::Batch;

impl Integrity {
    /// Handles a store that was found damaged or rolled back.
    pub(super) fn on_damage(&mut self, cx: &mut Context) {
        self.note_origin(cx);
        let ledger = &mut self.ledger;
        if ledger.unrepaired.is_none() && !ledger.has_lost {
            ledger.cause = Cause::Rollback;
        }
        // The flag stays across restarts until the board is resynchronised.
        ledger.damage_count += u64::from(ledger.unrepaired.is_none());
        ledger.unrepaired.get_or_insert(cx.clock.high_water());
        ledger.damage_kept_until = Some(ledger.hours + KEEP_HOURS);
        ledger.horizons.clear();
        self.scrub.widen(cx, &mut ledger.scrub);
        self.save(cx);
    }

    /// Records that the damage which was just reported is no mere rollback.
    pub(in crate::board) fn note_corruption(&mut self, cx: &mut Context) {
        // The store repeats its report at each start, until the board is resynchronised.
        if std::mem::replace(&mut self.ledger.cause, Cause::Damage) != Cause::Damage {
            self.ledger.wear.note_damage(self.ledger.hours);
        }
        self.save(cx);
    }

    /// Withdraws the report of a rollback, whether the clone was met before or after it.
    fn explain_by_clone(&mut self, cx: &mut Context) {
        let ledger = &mut self.ledger;
        if self.has_met_clone && ledger.cause == Cause::Rollback {
            ledger.cause = Cause::Clone;
            ledger.damage_count = ledger.damage_count.saturating_sub(1);
            ledger.has_lost = false;
            self.save(cx);
        }
    }

    /// Records that the store lacks records which no other board has.
    pub(super) fn note_loss(&mut self) {
        if self.ledger.cause != Cause::Clone {
            (self.ledger.has_lost, self.ledger.is_loss_dismissed) = (true, false);
        }
    }

    /// Handles a new store whose predecessor had files that no other board is known to have, or
    /// still reported a loss.
    pub(super) fn on_writes_lost_with_disk(&mut self, cx: &mut Context) {
        self.ledger.damage_kept_until = Some(self.ledger.hours + KEEP_HOURS);
        self.note_loss();
        self.save(cx);
        // Once the ledger is stored, the store need not report this again.
        let batch = Batch::new(vec![cx.written_meta()]);
        cx.store(batch, StorePurpose::DamageFlag);
    }

    pub(in crate::board) fn handle_disk_event(&mut self, cx: &mut Context, event: DiskEvent) {
        match event {
            DiskEvent::Failed(reason) => self.reports.note_fault(cx, &reason),
            DiskEvent::BlockDropped | DiskEvent::BlockMissing => {
                if event == DiskEvent::BlockDropped {
                    self.ledger.wear.note_damage(self.ledger.hours);
                }
                self.ledger.damage_count += 1;
                self.scrub.widen(cx, &mut self.ledger.scrub);
                self.audit.lacks_blocks = true;
                self.audit.request(cx);
                self.save_soon(cx);
                for peer in cx.online_storage_peers() {
                    cx.notify(Notice::Compare(peer));
                }
                if !cx.data.without_room.is_empty() {
                    // The block may have overflowed, and the others then need the new count.
                    self.broadcast(cx);
                }
            }
        }
        self.advance(cx);
    }

    pub(super) fn judge_loss(&mut self, cx: &mut Context) {
        self.explain_by_clone(cx);
        let Some(newest) = self.ledger.unrepaired else {
            return;
        };
        if !is_member(cx) || cx.is_resyncing || cx.is_behind() {
            return;
        }
        let peers = cx
            .storage_member_ids()
            .into_iter()
            .filter(|id| *id != cx.me);
        let peers: Vec<(Id, Testimony)> = peers
            .map(|id| (id, self.testimony_on_missing(cx, &id)))
            .collect();
        let report = |id: &Id| self.reports.current(cx, id);
        let saw_all = |(id, says): &(Id, Testimony)| {
            says.covers(newest) && report(id).is_some_and(|it| it.has_stayed_up)
        };
        let intact = peers
            .iter()
            .filter(|it| matches!(it.1, Testimony::Until(_)));
        let is_repaired = peers.iter().any(saw_all) || intact.count() >= 2;
        let may_testify = |(id, says): &(Id, Testimony)| {
            *says == Testimony::Unknown || report(id).is_some_and(|it| it.is_undecided)
        };
        if !is_repaired && peers.iter().any(may_testify) {
            return;
        }
        self.ledger.unrepaired = None;
        if !is_repaired {
            self.note_loss();
        }
        self.reminder = Retry::default();
        self.audit.request(cx);
        self.save(cx);
    }

    /// Returns what a peer can say about the records that this store lacks. After a mere rollback
    /// they are those of the store that ran last, so the peer need not have met this one.
    fn testimony_on_missing(&self, cx: &Context, id: &Id) -> Testimony {
        match self.ledger.is_only_rolled_back && self.ledger.cause != Cause::Damage {
            true => self.testimony_on_last_store(cx, id),
            false => self.testimony(cx, id),
        }
    }

    /// Returns whether a record may return, or be recovered by hand, that no filter of a freeing
    /// cycle would include.
    pub(super) fn holds_blocks(&self) -> bool {
        let ledger = &self.ledger;
        let has_lost = ledger.has_lost && ledger.damage_kept_until.is_some();
        let is_open = ledger.undecided.is_some() || ledger.unrepaired.is_some();
        is_open || self.is_taking_over() || has_lost
    }

    /// Stops reporting a past event. Whatever is kept for a recovery stays for its full time.
    pub(super) fn dismiss(&mut self, cx: &mut Context, event: Dismissal) {
        let ledger = &mut self.ledger;
        match event {
            Dismissal::Board => self.accept_ring_size(cx),
            Dismissal::Records => (ledger.is_loss_dismissed, ledger.restored_count) = (true, 0),
            Dismissal::Files => self.audit.accept(cx),
            Dismissal::Update => {}
        }
        self.save(cx);
    }

    /// Accepts past losses on the owner's behalf. Undecided records stay.
    pub(super) fn accept(&mut self, cx: &mut Context) {
        self.accept_ring_size(cx);
        let ledger = &mut self.ledger;
        (ledger.has_lost, ledger.restored_count) = (false, 0);
        for until in [&mut ledger.kept_until, &mut ledger.damage_kept_until] {
            if ledger.undecided.is_none() && ledger.unrepaired.is_none() {
                *until = until.map(|_| ledger.hours);
            }
        }
        self.audit.accept(cx);
        self.expire(cx);
        self.save(cx);
    }

    /// Releases what has been kept for long enough.
    pub(super) fn expire(&mut self, cx: &mut Context) {
        let (hours, ledger) = (self.ledger.hours, &mut self.ledger);
        if ledger.undecided.is_some() || ledger.unrepaired.is_some() {
            return;
        }
        if ledger.kept_until.is_some_and(|until| until <= hours) {
            self.review.requested.get_or_insert(Goal::ReleaseKept);
        }
        if ledger
            .damage_kept_until
            .take_if(|it| *it <= hours)
            .is_some()
        {
            self.scrub.add_chore(ScrubStep::DeleteDamaged);
            cx.notify(Notice::Garbage);
        }
    }
}
