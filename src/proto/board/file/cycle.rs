//! Leads a freeing cycle: a distributed mark and sweep over the extents.
//!
//! Blocks have no tombstones and no reference counts, since one lost message would then free live
//! data. Any board that suspects garbage leads a cycle, in which every member must take part under
//! one roster:
//!
//! ```text
//! Scanning ──all have scanned──▶ Waiting ──the delay──▶ Collecting ──all filters──▶ Free
//! ```
//!
//! From `Begin` on, each board notes in a Bloom filter every extent that its records refer to, that
//! it stores a record or block of, or that one of its transfers holds (`scan`). When the last scan
//! ends, every record on any disk is in some filter. A record that is then still in a message, or
//! in the hands of a copy, arrives or is held within the delay. So an extent that is in no filter
//! after the delay can never be referred to again. No wall clock takes part.
//!
//! The filter of a large ring has several parts. The leader collects and sends out one at a time,
//! and a board drops nothing before it has them all.
//!
//! Any doubt aborts the cycle: a board that is offline, restarts, stalls, is catching up, cannot
//! read a record, or waits for a removed board (`awaited`), and any change of the roster.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Files, delay};
use crate::board::context::Context;
use roundel_base::id::Id;
use roundel_base::object::ExtentFilter;
use roundel_base::rng::RngExt;
use roundel_base::time::Time;
use roundel_wire::peer::PlacementDigest;
use roundel_wire::peer::block::FreeingStep;
use roundel_wire::peer::file::FileMessage;

/// A cycle runs at least this often, for garbage that nobody reported.
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Interval at which an unanswered request is repeated.
const REPEAT_TIME: Duration = Duration::from_secs(5);
/// Timeout of the scans. A slow board reads a million records in a fraction of it.
const SCAN_TIME_MAX: Duration = Duration::from_secs(3_600);
/// After a cycle, a board pauses for this many times as long as it has read its store.
const PAUSE_FACTOR: u32 = 10;
/// Timeout for collecting one part of the filters.
const COLLECT_TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of doublings of the pause after an aborted cycle.
const PAUSE_DOUBLINGS_MAX: u32 = 4;

/// Decides when the next cycle is due.
#[derive(Debug, Default)]
pub(super) struct Trigger {
    /// The first and the last time at which garbage was reported that no cycle has covered.
    garbage: Option<(Time, Time)>,
    /// The beginning of the last cycle that this board completed.
    last_cycle: Time,
    not_before: Time,
    /// The number of consecutive aborted cycles.
    failures: u32,
}

impl Trigger {
    pub(super) fn is_pending(&self) -> bool {
        self.garbage.is_some()
    }

    /// Records that this board has dropped the garbage that existed at `began`.
    pub(super) fn complete(&mut self, cx: &Context, began: Time, read_time: Duration) {
        self.not_before = cx.now.time + read_time * PAUSE_FACTOR;
        (self.last_cycle, self.failures) = (began, 0);
        let uncovered = self
            .garbage
            .filter(|(_, last)| began.since(*last) < quiet_time(cx));
        self.garbage = uncovered.map(|(first, last)| (first.max(began), last));
    }

    fn is_due(&self, cx: &Context) -> bool {
        let now = cx.now.time;
        self.garbage.is_some_and(|(first, last)| {
            now >= self.not_before
                && (now.since(last) >= quiet_time(cx) || now.since(first) >= delay(cx))
        })
    }
}

/// Returns how long a cycle waits after the last report of garbage. Deletions come in bursts, and
/// must reach the slowest replica first.
fn quiet_time(cx: &Context) -> Duration {
    delay(cx) / 20
}

/// Returns the number of parts that the filters need. Each extent has an item on some boards.
fn filter_parts(cx: &Context) -> u8 {
    let copies = cx.roster.as_ref().map_or(1, |it| it.cluster().copies);
    let shares = cx.storage_member_ids().len().div_ceil(copies.into());
    ExtentFilter::parts_for(cx.data.items_max.saturating_mul(shares as u64))
}

#[derive(Debug)]
enum Step {
    Scanning,
    Waiting,
    /// Holds the number of a part, and its union over the filters so far.
    Collecting(u8, ExtentFilter),
}

/// A cycle that this board leads.
#[derive(Debug)]
pub(super) struct Cycle {
    number: u64,
    roster: PlacementDigest,
    members: Vec<Id>,
    /// The number of parts of the filters.
    parts: u8,
    step: Step,
    step_began: Time,
    last_request: Time,
    /// The members that have not answered in this step.
    waiting: BTreeSet<Id>,
}

impl Cycle {
    fn enter(&mut self, step: Step, now: Time) {
        (self.step, self.step_began) = (step, now);
        self.waiting = self.members.iter().copied().collect();
    }
}

impl Files {
    /// Records that some blocks are probably unused.
    pub(in crate::board) fn note_garbage(&mut self, cx: &mut Context) {
        if cx.files.is_raised {
            let now = cx.now.time;
            let first = self.trigger.garbage.map_or(now, |(first, _)| first);
            self.trigger.garbage = Some((first, now));
            self.tick_soon(cx);
        }
    }

    pub(super) fn tick_cycle(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        let Some(cycle) = &mut self.cycle else {
            if now.since(self.trigger.last_cycle) >= INTERVAL_MAX && !self.trigger.is_pending() {
                self.note_garbage(cx);
            }
            return self.begin_cycle_if_due(cx);
        };
        let elapsed = now.since(cycle.step_began);
        match cycle.step {
            _ if cycle.roster != cx.placement_digest() => self.abort_cycle(cx),
            Step::Waiting if elapsed >= delay(cx) => {
                cycle.enter(Step::Collecting(0, ExtentFilter::new(cycle.number)), now);
                self.send_requests(cx);
            }
            Step::Waiting => {}
            Step::Scanning if elapsed >= SCAN_TIME_MAX => self.abort_cycle(cx),
            Step::Collecting(..) if elapsed >= COLLECT_TIME_MAX => self.abort_cycle(cx),
            _ if now.since(cycle.last_request) >= REPEAT_TIME => self.send_requests(cx),
            _ => {}
        }
    }

    fn begin_cycle_if_due(&mut self, cx: &mut Context) {
        let roster = cx.placement_digest();
        let is_idle = self.scans.is_empty() && self.trigger.is_due(cx);
        if !is_idle || !self.may_take_part(cx, roster) || !cx.offline_members().is_empty() {
            return;
        }
        let members = cx.member_ids();
        self.cycle = Some(Cycle {
            number: cx.rng.random(),
            roster,
            parts: filter_parts(cx),
            waiting: members.iter().copied().collect(),
            members,
            step: Step::Scanning,
            step_began: cx.now.time,
            last_request: cx.now.time,
        });
        self.send_requests(cx);
    }

    /// Sends the request of the current step. `Begin` goes to all, which keeps their scans alive.
    fn send_requests(&mut self, cx: &mut Context) {
        let Some(cycle) = &mut self.cycle else { return };
        cycle.last_request = cx.now.time;
        let (number, roster, parts) = (cycle.number, cycle.roster, cycle.parts);
        let (step, receivers) = match cycle.step {
            Step::Collecting(part, _) => (
                FreeingStep::Collect(part),
                Vec::from_iter(cycle.waiting.iter().copied()),
            ),
            _ => (FreeingStep::Begin { roster, parts }, cycle.members.clone()),
        };
        for to in receivers {
            if self.cycle.is_some() {
                self.send_step(cx, to, (number, parts), step.clone());
            }
        }
    }

    pub(super) fn on_scanned(&mut self, cx: &mut Context, from: Id, number: u64) {
        if let Some(cycle) = self.cycle.as_mut().filter(|it| it.number == number)
            && matches!(cycle.step, Step::Scanning)
            && cycle.waiting.remove(&from)
            && cycle.waiting.is_empty()
        {
            cycle.enter(Step::Waiting, cx.now.time);
        }
    }

    pub(super) fn on_filter(
        &mut self,
        cx: &mut Context,
        from: Id,
        (number, part): (u64, u8),
        bits: &[u8],
    ) {
        let Some(cycle) = self.cycle.as_mut().filter(|it| it.number == number) else {
            return;
        };
        let union = match &mut cycle.step {
            Step::Collecting(current, union) if *current == part => union,
            _ => return,
        };
        if !union.merge(bits) || cycle.roster != cx.placement_digest() {
            return self.abort_cycle(cx);
        }
        cycle.waiting.remove(&from);
        if !cycle.waiting.is_empty() {
            return;
        }
        let (bits, members, parts) = (union.to_bytes(), cycle.members.clone(), cycle.parts);
        if part + 1 < parts {
            cycle.enter(
                Step::Collecting(part + 1, ExtentFilter::new(number)),
                cx.now.time,
            );
        } else {
            self.cycle = None;
            cx.counters.count("freeing_cycles");
        }
        for to in members {
            self.send_step(
                cx,
                to,
                (number, parts),
                FreeingStep::Free(part, bits.clone()),
            );
        }
        self.send_requests(cx);
    }

    pub(super) fn on_abort(&mut self, cx: &mut Context, from: Id, number: u64) {
        if self.cycle.as_ref().is_some_and(|it| it.number == number) {
            self.abort_cycle(cx);
        }
        if self.scans.get(&from).is_some_and(|it| it.cycle == number) {
            self.end_scan(cx, &from);
        }
    }

    /// Ends the cycle that this board leads, if any. The next one begins after a pause.
    pub(super) fn abort_cycle(&mut self, cx: &mut Context) {
        let Some(cycle) = self.cycle.take() else {
            return;
        };
        let pause = quiet_time(cx) * (1 << self.trigger.failures);
        self.trigger.failures = (self.trigger.failures + 1).min(PAUSE_DOUBLINGS_MAX);
        self.trigger.not_before = cx.now.time + pause;
        for to in cycle.members {
            if to == cx.me || cx.is_online(&to) {
                self.send(cx, to, FileMessage::Abort(cycle.number));
            }
        }
    }
}
