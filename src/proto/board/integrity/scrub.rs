//! Damage to data that nobody reads stays unnoticed until every replica has it. An old backup, for
//! example, may not be read for years.
//!
//! This module schedules the scrub, which reads everything on this board's disk and verifies its
//! checksums.
//!
//! The store does the work one [`ScrubStep`] at a time, and starts the repair of what it finds. A
//! pass is spread over one burst a day, each a thirtieth of the data. After damage it runs to its
//! end, and at the owner's request also without pauses. A pass is complete once the `audit` that
//! follows it is.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{HOUR, Integrity};
use crate::board::context::{Context, DataLoad, LoadPurpose};
use roundel_base::integrity::{Probe, ScrubStep};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;

/// Interval between bursts. The first comes an hour after the start.
const BURST_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// Bursts of one pass.
const BURSTS: u64 = 30;
/// The smallest burst, in bytes.
const BURST_BYTES_MIN: u64 = 256 << 20;
/// While clients are served, each step is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 24;
/// The longest such pause.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Interval at which the position is stored during a burst.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before a failed step is repeated.
const RETRY_TIME: Duration = Duration::from_secs(600);

/// The stored position of the scrub.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The next step of the current pass, if one has begun.
    step: Option<ScrubStep>,
    /// Bytes that the current pass has verified.
    bytes: u64,
    /// The pass runs to its end, instead of in bursts.
    is_continuous: bool,
    /// The owner waits for the pass and its audit.
    pub(super) is_urgent: bool,
    /// A pass has ended, and no audit that began after it has.
    pub(super) awaits_audit: bool,
    /// The end of the last complete pass, in milliseconds since 1970 and in hours of running time.
    pub(super) verified_ms: Option<u64>,
    pub(super) verified_hours: u32,
}

impl Position {
    pub(super) fn percent(&self, total_bytes: u64) -> Option<u8> {
        let percent = (self.bytes.saturating_mul(100) / total_bytes.max(1)).min(99) as u8;
        (self.step.is_some() || self.awaits_audit).then_some(percent)
    }

    fn begin_pass(&mut self) {
        (self.step, self.bytes, self.awaits_audit) = (Some(ScrubStep::Records), 0, false);
    }
}

/// The state of the current burst.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    next_burst: Time,
    /// Bytes that the current burst has verified; `None` between bursts.
    burst_bytes: Option<u64>,
    /// Steps outside the pass, which go first.
    chores: Vec<ScrubStep>,
    /// The step that the store is working on, and when it began.
    running: Option<(ScrubStep, Time)>,
    not_before: Option<Time>,
    saved_at: Time,
}

impl Scrub {
    pub(super) fn start(&mut self, cx: &Context) {
        (self.next_burst, self.saved_at) = (cx.now.time + HOUR, cx.now.time);
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.not_before.or(Some(self.next_burst))
    }

    pub(super) fn add_chore(&mut self, step: ScrubStep) {
        if !self.chores.contains(&step) {
            self.chores.push(step);
        }
    }

    /// Makes the pass run to its end, because a disk with one fault often has more.
    pub(super) fn widen(&mut self, cx: &Context, position: &mut Position) {
        if !std::mem::replace(&mut position.is_continuous, true) {
            position.begin_pass();
            // The repair has the disk first.
            self.not_before = (!position.is_urgent).then(|| cx.now.time + Duration::from_secs(5));
        }
    }
}

impl Integrity {
    /// Starts a pass at full speed, unless one is running.
    pub(super) fn scrub_now(&mut self, cx: &mut Context) {
        let position = &mut self.ledger.scrub;
        self.scrub.not_before = None;
        if !position.is_urgent {
            position.begin_pass();
            (position.is_urgent, position.is_continuous) = (true, true);
            self.begin_burst(cx);
            self.save(cx);
        }
    }

    fn begin_burst(&mut self, cx: &mut Context) {
        self.scrub.next_burst = cx.now.time + BURST_INTERVAL;
        self.scrub.burst_bytes = Some(0);
        // The old dump may be the only place that still has the names of lost files.
        if cx.files.is_raised && self.may_announce_sync(cx) {
            self.scrub.add_chore(ScrubStep::DumpNames);
        }
        if self.ledger.scrub.step.is_none() {
            self.ledger.scrub.begin_pass();
        }
        self.probe(cx, Probe::Read);
        super::room::repair_overflow(cx);
    }

    pub(super) fn advance_scrub(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        if self.scrub.next_burst <= now {
            self.begin_burst(cx);
        }
        let (scrub, position) = (&mut self.scrub, &self.ledger.scrub);
        scrub.not_before.take_if(|at| *at <= now);
        if scrub.running.is_some() || scrub.not_before.is_some() || self.reports.fault.is_some() {
            return;
        }
        let is_active = position.is_continuous || scrub.burst_bytes.is_some();
        let next = || position.step.as_ref().filter(|_| is_active).cloned();
        if let Some(step) = scrub.chores.pop().or_else(next) {
            scrub.running = Some((step.clone(), now));
            cx.load(Load::Scrub(step), LoadPurpose::Data(DataLoad::Scrub));
        }
    }

    pub(super) fn on_scrubbed(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) {
        let (now, scrub, position) = (cx.now.time, &mut self.scrub, &mut self.ledger.scrub);
        let running = scrub.running.take();
        // A chore has no result, and a pass may have begun again during its step.
        let Some((_, began)) = running.filter(|(step, _)| position.step.as_ref() == Some(step))
        else {
            return;
        };
        let Ok(Loaded::Scrubbed { next, bytes }) = result else {
            scrub.not_before = Some(now + RETRY_TIME);
            return self.probe(cx, Probe::Write);
        };
        if !position.is_urgent && cx.pace.has_clients(now) {
            scrub.not_before = Some(now + (now.since(began) * PAUSE_FACTOR).min(PAUSE_MAX));
        }
        (position.step, position.bytes) = (next, position.bytes + bytes);
        let burst_max = (self.reports.disk.bytes / BURSTS).max(BURST_BYTES_MIN);
        let burst = scrub.burst_bytes.map(|done| done + bytes);
        scrub.burst_bytes = burst.filter(|done| *done < burst_max && position.step.is_some());
        if position.step.is_none() {
            (position.is_continuous, position.awaits_audit) = (false, true);
            self.audit.request_now(now);
            self.ledger.wear.note_scrubbed();
        }
        let has_ended = scrub.burst_bytes.is_none() && !position.is_continuous;
        if has_ended || now.since(scrub.saved_at) >= SAVE_INTERVAL {
            scrub.saved_at = now;
            self.save_soon(cx);
        }
    }
}
