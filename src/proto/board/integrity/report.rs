//! The owner asks any board, but only each board can test its own disk. For example, the page of
//! one board must show that the disk of another refuses writes.
//!
//! This module probes this board's disk, and exchanges reports with the other boards.
//!
//! A board reports on request, and to all members when its findings change. The last report of an
//! offline board is kept, because it may say why the board stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Integrity;
use super::aside::Goal;
use crate::board::context::{Context, DataLoad, LoadPurpose, Phase};
use roundel_base::id::Id;
use roundel_base::integrity::{Action, DataState, DiskState, Finding, Probe};
use roundel_base::limit;
use roundel_base::member::IncarnationId;
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::{IntegrityMessage, Report};

/// Interval at which a full or failed disk is probed, so that the problem ends with its cause.
const REPROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A probe that takes longer counts as failed. A disk that sleeps needs up to half of it.
const PROBE_TIME_MAX: Duration = Duration::from_secs(30);
/// The fault of a disk that hangs.
pub(super) const UNRESPONSIVE: &str = "it does not respond";
/// Requests of one board that wait for a probe.
const REQUESTS_MAX: usize = 16;
/// Findings of one board that are kept, and characters of the text of each.
const FINDINGS_MAX: (usize, usize) = (16, 400);

/// A request that is answered after a probe.
#[derive(Debug)]
struct Request {
    from: Id,
    number: u64,
    wants_files: bool,
}

/// The state of this board's disk, and the latest report of each other board.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) disk: DiskState,
    pub(super) fault: Option<String>,
    /// The requests that the running probe will answer; `None` if none is running.
    probing: Option<Vec<Request>>,
    /// The next probe, and the requests that it will answer.
    queued: (Option<Probe>, Vec<Request>),
    /// The time of the next probe, or the deadline of the running one.
    pub(super) next_probe: Option<Time>,
    pub(super) received: BTreeMap<Id, (Option<IncarnationId>, Report)>,
    /// What the last broadcast said.
    published: (Vec<Finding>, bool),
}

fn incarnation(cx: &Context, id: &Id) -> Option<IncarnationId> {
    let linked = cx.linked.get(id).map(|it| &it.contact);
    linked.or(cx.roster_contact(id)).map(|it| it.life)
}

fn shortened(text: &str) -> String {
    text.chars().take(FINDINGS_MAX.1).collect()
}

impl Reports {
    /// Returns a board's latest report, unless it has restarted since.
    pub(super) fn current(&self, cx: &Context, id: &Id) -> Option<&Report> {
        let (life, report) = self.received.get(id)?;
        (*life == incarnation(cx, id)).then_some(report)
    }

    pub(super) fn prune(&mut self, cx: &Context) {
        self.received.retain(|id, _| cx.is_member(id));
    }

    pub(super) fn note_fault(&mut self, cx: &Context, reason: &str) {
        self.fault = Some(shortened(reason));
        self.next_probe = Some(cx.now.time + REPROBE_INTERVAL);
    }

    pub(super) fn lacks_room(&self, cx: &Context) -> bool {
        self.disk.is_full || (self.disk.is_full_for_files && cx.files.is_raised)
    }
}

impl Integrity {
    /// Handles a message from another board.
    pub(in crate::board) fn handle(
        &mut self,
        cx: &mut Context,
        from: Id,
        message: IntegrityMessage,
    ) {
        if cx.phase != Phase::Joined || !cx.is_member(&from) {
            return;
        }
        match message {
            IntegrityMessage::Ask { .. } if cx.is_diskless() => {}
            IntegrityMessage::Ask { request, action } => self.on_request(cx, from, request, action),
            IntegrityMessage::Report(report) => self.on_report(cx, from, *report),
            // These belong to other parts.
            _ => {}
        }
        self.advance(cx);
    }

    pub(super) fn on_request(&mut self, cx: &mut Context, from: Id, number: u64, action: Action) {
        let request = Request {
            from,
            number,
            wants_files: action == Action::List,
        };
        match action {
            Action::Probe | Action::List => return self.probe_for(cx, Probe::Read, request),
            Action::ProbeWrite => return self.probe_for(cx, Probe::Write, request),
            Action::Scrub => self.scrub_now(cx),
            Action::Accept => self.accept(cx),
            Action::Dismiss(event) => self.dismiss(cx, event),
            Action::Restore(prefix) if prefix.len() <= limit::OWN_KEY_BYTES_MAX => {
                self.review.requested = Some(Goal::Restore(prefix));
                self.review.retry = Default::default();
            }
            Action::AcceptTwoReplicas(accepts) => super::room::choose_replicas(cx, accepts),
            Action::Restore(_) | Action::Report => {}
        }
        self.answer(cx, &request);
    }

    fn probe_for(&mut self, cx: &mut Context, level: Probe, request: Request) {
        if self.is_hung().contains(&true) {
            // Without an answer, the other board would withdraw the report that says so.
            return self.answer(cx, &request);
        }
        let queued = &mut self.reports.queued.1;
        if queued.iter().filter(|it| it.from == request.from).count() < REQUESTS_MAX {
            queued.push(request);
        }
        self.probe(cx, level);
    }

    /// Starts a probe, or queues it behind the running one.
    pub(super) fn probe(&mut self, cx: &mut Context, level: Probe) {
        let reports = &mut self.reports;
        if reports.probing.is_some() {
            reports.queued.0 = reports.queued.0.max(Some(level));
            return;
        }
        reports.probing = Some(std::mem::take(&mut reports.queued.1));
        reports.next_probe = Some(cx.now.time + PROBE_TIME_MAX);
        cx.load(Load::Probe(level), LoadPurpose::Data(DataLoad::Probe));
    }

    pub(super) fn on_probed(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) {
        let reports = &mut self.reports;
        match result {
            Ok(Loaded::Disk(Ok(disk))) => {
                (reports.disk, reports.fault, reports.next_probe) = (disk, None, None);
                if self.ledger.wear.note_disk(disk.file_system) {
                    self.scrub.widen(cx, &mut self.ledger.scrub);
                    self.save_soon(cx);
                }
            }
            Ok(Loaded::Disk(Err(reason))) => reports.note_fault(cx, &reason),
            Ok(_) => reports.note_fault(cx, "unexpected reply from the store"),
            Err(error) => reports.note_fault(cx, &error.to_string()),
        }
        for request in self.reports.probing.take().unwrap_or_default() {
            self.answer(cx, &request);
        }
        if let Some(level) = self.reports.queued.0.take() {
            self.probe(cx, level);
        }
    }

    fn answer(&mut self, cx: &mut Context, request: &Request) {
        let mut report = self.report_for(cx, &request.from);
        report.request = request.number;
        if request.wants_files {
            report.files = self.audit.listed(cx);
        }
        self.send_report(cx, request.from, report);
    }

    pub(super) fn report_for(&self, cx: &Context, to: &Id) -> Report {
        let ledger = &self.ledger;
        let state = DataState {
            findings: self.findings(cx),
            scrub_percent: ledger.scrub.percent(self.reports.disk.bytes),
            is_busy: ledger.scrub.is_urgent
                || self.review.requested.is_some()
                || self.kept.is_busy(),
            is_incomplete: self.audit.is_incomplete,
            verified_ms: ledger.scrub.verified_ms,
            damage_count: ledger.damage_count,
            aside_count: ledger.aside_count,
            items: self.reports.disk.items,
        };
        Report {
            state,
            is_undecided: ledger.undecided.is_some(),
            horizon: ledger
                .horizons
                .get(to)
                .copied()
                .filter(|it| *it != super::horizon::VOID),
            has_stayed_up: self.synced_since_start.contains(to),
            ..Report::default()
        }
    }

    pub(super) fn send_report(&mut self, cx: &mut Context, to: Id, report: Report) {
        if to == cx.me {
            self.note_answer(to, &report);
        } else {
            let message = IntegrityMessage::Report(Box::new(report));
            cx.send(&to, &Message::Integrity(message));
        }
    }

    fn on_report(&mut self, cx: &mut Context, from: Id, mut report: Report) {
        let findings = report.state.findings.iter().take(FINDINGS_MAX.0);
        let findings = findings.map(|finding| match finding {
            Finding::DiskFailed(text) => Finding::DiskFailed(shortened(text)),
            Finding::BoardRemoved(text) => Finding::BoardRemoved(shortened(text)),
            other => other.clone(),
        });
        report.state.findings = findings.collect();
        self.note_answer(from, &report);
        report.files = Vec::new();
        if let Some(inherited) = report.synced.take() {
            self.on_synced(cx, from, inherited);
        }
        let before = self.reports.received.get(&from).map(|(_, it)| &it.state);
        if before.is_some_and(|it| it.damage_count != report.state.damage_count) {
            // The record of a file need not be on the boards that have its blocks.
            self.audit.request(cx);
            super::room::repair_overflow(cx);
        }
        let entry = (incarnation(cx, &from), report);
        self.reports.received.insert(from, entry);
    }

    /// Repeats a probe that is due, and reports changed findings.
    pub(super) fn advance_reports(&mut self, cx: &mut Context) {
        let (now, reports) = (cx.now.time, &mut self.reports);
        if reports.next_probe.take_if(|at| *at <= now).is_some() {
            match reports.probing {
                Some(_) => reports.note_fault(cx, UNRESPONSIVE),
                None => self.probe(cx, Probe::Space),
            }
        } else if reports.probing.is_none() && reports.lacks_room(cx) {
            // A disk that was probed before the ring had files may count as full only now.
            reports.next_probe.get_or_insert(now + REPROBE_INTERVAL);
        }
        let current = (self.findings(cx), self.ledger.undecided.is_some());
        if cx.phase == Phase::Joined && current != self.reports.published {
            self.reports.published = current;
            self.broadcast(cx);
        }
    }

    pub(super) fn broadcast(&mut self, cx: &mut Context) {
        for peer in cx.online_peers() {
            self.send_report(cx, peer, self.report_for(cx, &peer));
        }
    }
}
