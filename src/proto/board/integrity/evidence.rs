//! A board that answers is not yet a replica. For example, one whose disk has died still answers
//! from memory, and `status` must not count it.
//!
//! This module derives problems and risks from this board's state and the reports of the others.
//!
//! Two boards count as replicas of each other only while each reports a working disk and an open
//! horizon for the other. A board requests whichever of that is missing.

use std::time::Duration;

use super::horizon::{IN_SYNC, VOID};
use super::{Integrity, Retry};
use crate::board::context::{AsideReason, Context, Notice, Phase, Timer};
use roundel_base::call::Risk;
use roundel_base::health::Problem;
use roundel_base::id::Id;
use roundel_base::integrity::{Action, Finding};
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::IntegrityMessage;

/// The largest ring in which every board keeps evidence about every other. In a larger one, that
/// would need too many links, so boards report only their problems.
const WATCHED_BOARDS_MAX: usize = 16;
/// Hours of running time without a complete scrub after which that is a problem.
const UNVERIFIED_HOURS_MAX: u32 = 45 * 24;
/// A board finishes joining once its import is retried with this delay.
const IMPORT_DELAY_MAX: Duration = Duration::from_secs(3);

impl Integrity {
    /// Returns the problems of this board's own data.
    pub(super) fn findings(&self, cx: &Context) -> Vec<Finding> {
        let (ledger, reports) = (&self.ledger, &self.reports);
        let is_full = reports.disk.is_full;
        let is_repairing = ledger.unrepaired.is_some() || self.audit.lacks_blocks;
        let unverified_hours = ledger.hours.saturating_sub(ledger.scrub.verified_hours);
        let damaged = self.audit.lost.unaccepted();
        let hung = self
            .is_hung()
            .contains(&true)
            .then(|| super::report::UNRESPONSIVE.to_owned());
        // The ring that has accepted a parted board has acknowledged none of these records.
        let only_adds = ledger.parted_at.is_some() && cx.data.is_importing;
        let findings = [
            hung.or(reports.fault.clone()).map(Finding::DiskFailed),
            is_full.then_some(Finding::DiskFull),
            (reports.lacks_room(cx) && !is_full).then(|| super::room::room_finding(cx)),
            is_repairing.then_some(Finding::Repairing),
            (self.lacks_witness(cx) && !only_adds).then_some(Finding::Undecided),
            (ledger.restored_count > 0).then_some(Finding::Restored(ledger.restored_count)),
            ledger.reports_loss().then_some(Finding::RecordsLost),
            (damaged > 0).then_some(Finding::FilesDamaged(damaged)),
            self.audit.offline_finding(cx),
            self.kept_finding(),
            (unverified_hours > UNVERIFIED_HOURS_MAX).then_some(Finding::Unverified),
            ledger
                .removed
                .as_ref()
                .map(|(_, name)| Finding::BoardRemoved(name.clone())),
        ];
        findings.into_iter().flatten().collect()
    }

    /// Returns whether records are undecided, and no peer has received them all.
    pub(super) fn lacks_witness(&self, cx: &Context) -> bool {
        let newest = self
            .ledger
            .newest_aside
            .filter(|_| cx.phase == Phase::Joined);
        newest.is_some_and(|newest| {
            let mut peers = cx.online_storage_peers().into_iter();
            !peers.any(|id| self.testimony_on_aside(cx, &id).covers(newest))
        })
    }

    /// Returns the findings of every member. An offline one keeps only the failure of its disk.
    pub(super) fn all_findings(&self, cx: &Context) -> Vec<(Id, Finding)> {
        let mut all: Vec<_> = self
            .findings(cx)
            .into_iter()
            .map(|it| (cx.me, it))
            .collect();
        for (id, (_, report)) in &self.reports.received {
            let is_current = |finding: &&Finding| match cx.is_online(id) {
                _ if cx.phase != Phase::Joined => false,
                true => self.reports.current(cx, id).is_some(),
                false => matches!(finding, Finding::DiskFailed(_)),
            };
            let findings = report.state.findings.iter().filter(is_current);
            all.extend(findings.map(|it| (*id, it.clone())));
        }
        all
    }

    pub(super) fn publish_flags(&mut self, cx: &mut Context) {
        let findings = self.all_findings(cx);
        cx.data.is_in_doubt = self.lacks_witness(cx)
            || cx.is_fully_replicated() && findings.iter().any(|it| it.1 == Finding::Undecided);
        cx.data.dispensable = match findings
            .iter()
            .any(|it| matches!(it.1, Finding::FilesOffline(_)))
        {
            true => Some(Vec::new()),
            false => self.audit.dispensable(cx),
        };
        let lacks_content = self.audit.gaps.is_current(cx) && self.audit.offline.count > 0;
        if std::mem::replace(&mut cx.data.lacks_content, lacks_content) != lacks_content {
            cx.notify(Notice::Pair);
        }
        let unwritable = findings.iter().filter(|(id, finding)| {
            matches!(finding, Finding::DiskFailed(_) | Finding::DiskFull) && cx.is_online(id)
        });
        let mut unwritable = Vec::from_iter(unwritable.map(|(id, _)| *id));
        unwritable.dedup();
        if std::mem::replace(&mut cx.data.unwritable, unwritable) != cx.data.unwritable {
            // A board that has made room for keys has dropped blocks.
            super::room::repair_overflow(cx);
            cx.notify(Notice::Pair);
        }
        let has_failed = self.reports.fault.is_some() || self.is_hung().contains(&true);
        if std::mem::replace(&mut cx.data.has_failed, has_failed) != has_failed {
            // The other board of two writes without this one, although it is online.
            if has_failed && self.end_all_horizons(cx.clock.high_water()) {
                self.synced_since_start.clear();
                self.save(cx);
                self.broadcast(cx);
            }
            cx.notify(Notice::Pair);
        }
        let offline = cx
            .pair_boards()
            .into_iter()
            .flatten()
            .find(|it| *it != cx.me);
        let horizon = offline.and_then(|it| self.ledger.horizons.get(&it));
        cx.data.synced_ms = horizon
            .filter(|it| ![VOID, IN_SYNC].contains(it))
            .map(|it| it.wall_ms());
        let reported = self.reports.received.values().map(|(_, it)| it.state.items);
        cx.data.items_max = reported.fold(self.reports.disk.items, u64::max);
        cx.data.holds_blocks = self.holds_blocks();
        cx.data.is_taking_blocks = self.is_taking_blocks(cx);
        self.publish_kept(cx);
        let has_yielded = matches!(self.ledger.undecided, Some(AsideReason::Yielded(_)));
        cx.data.awaits_ring = self.ledger.newest_aside.is_some() && !has_yielded;
        // The answers that an import waits for may in turn wait for the end of the join.
        let is_importing = self.is_foreign(cx) && self.review.retry.delay() < IMPORT_DELAY_MAX;
        if std::mem::replace(&mut cx.data.is_importing, is_importing) && !is_importing {
            cx.rearm(cx.now.time, Timer::RequestRanges);
        }
        cx.data.former_ring = self.ledger.former_ring;
    }

    /// Returns the problems of all members. One that concerns the whole ring appears once.
    pub(in crate::board) fn problems(&self, cx: &Context) -> Vec<Problem> {
        let (mut problems, mut shared) = (Vec::new(), Vec::new());
        for (id, finding) in self.all_findings(cx) {
            let is_in_the_way = |bytes| bytes > 0 && cx.data.without_room.contains(&id);
            if finding == Finding::FullAsAccepted
                || matches!(finding, Finding::Kept(_, bytes) if !is_in_the_way(bytes))
            {
                continue;
            } else if matches!(
                finding,
                Finding::FilesDamaged(_) | Finding::FilesOffline(_) | Finding::BoardRemoved(_)
            ) {
                let kind = std::mem::discriminant(&finding);
                if shared.contains(&kind) {
                    continue;
                }
                shared.push(kind);
            }
            problems.push(Problem::of_finding(cx.named(&id), finding));
        }
        problems
    }

    /// Returns the reason why the other boards are not known to have all of this board's data.
    pub(in crate::board) fn risk(&self, cx: &Context) -> Option<Risk> {
        let names = |ids: &[Id]| ids.iter().map(|id| cx.name_of(id)).collect();
        if !cx.data.unwritable.is_empty() {
            return Some(Risk::Unwritable(names(&cx.data.unwritable)));
        } else if let Some(full) = super::room::sole_replica_risk(cx) {
            return Some(Risk::Unwritable(names(&full)));
        }
        let repairing = self.all_findings(cx).into_iter();
        let repairing = repairing.filter(|(_, it)| *it == Finding::Repairing);
        let mut unconfirmed = self.unconfirmed(cx);
        unconfirmed.extend(repairing.map(|(id, _)| id));
        unconfirmed.extend(self.ledger.undecided.map(|_| cx.me));
        unconfirmed.extend(cx.data.withholds_blocks.then_some(cx.me));
        unconfirmed.sort();
        unconfirmed.dedup();
        (!unconfirmed.is_empty()).then(|| Risk::Unconfirmed(names(&unconfirmed)))
    }

    /// Returns the online storage members about which evidence is missing.
    fn unconfirmed(&self, cx: &Context) -> Vec<Id> {
        let roster = cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined);
        let is_small = roster.is_some_and(|it| it.members().nth(WATCHED_BOARDS_MAX).is_none());
        let is_needed = is_small || self.ledger.unrepaired.is_some();
        if !is_needed || roster.is_none() || cx.is_partial() || cx.is_rejoining() {
            return Vec::new();
        }
        let is_confirmed = |id: &Id| match self.reports.current(cx, id) {
            None => false,
            Some(_) if cx.is_diskless() => true,
            Some(report) => {
                let horizons = [report.horizon, self.ledger.horizons.get(id).copied()];
                !report.is_undecided && horizons == [Some(IN_SYNC); 2]
            }
        };
        let mut peers = cx.online_storage_peers();
        peers.retain(|id| !is_confirmed(id));
        peers
    }

    /// Requests the evidence that is missing, at growing intervals.
    pub(super) fn request_evidence(&mut self, cx: &mut Context) {
        let peers = self.unconfirmed(cx);
        if peers.is_empty() {
            self.reminder = Retry::default();
            return;
        } else if self.reminder.is_waiting(cx.now.time) {
            return;
        }
        self.reminder.schedule(cx.now.time);
        let is_settled = cx.roster.as_ref().is_some_and(|it| it.is_settled());
        for peer in peers {
            if !is_settled && !cx.is_linked(&peer) {
                continue;
            }
            let (request, action) = (0, Action::Probe);
            if self.reports.current(cx, &peer).is_none() {
                cx.send(
                    &peer,
                    &Message::Integrity(IntegrityMessage::Ask { request, action }),
                );
            }
            if cx.is_diskless() {
                continue;
            }
            self.send_report(cx, peer, self.report_for(cx, &peer));
            if is_settled && self.may_announce_sync(cx) && !self.is_known_in_sync(cx, &peer) {
                cx.notify(Notice::Compare(peer));
            }
        }
    }
}
