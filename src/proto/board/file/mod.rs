//! The board's share in files, beyond storing their records and blocks as items.
//!
//! | Module | Purpose |
//! |---|---|
//! | `raise` | changes the ring to the store format and protocol that own keys need |
//! | `cycle` | decides, with all other boards, which extents are unused |
//! | `scan` | this board's share in a cycle: finds the extents in use, and drops the others |
//! | `awaited` | removed boards that may return with the only record of an object |
//! | `usage` | the space that files take on all boards |
//!
//! A ring that is not raised has no timer here. A raised one that is idle wakes once an hour, and
//! runs one cycle a day, which writes nothing unless it frees blocks.

mod awaited;
mod cycle;
mod raise;
mod scan;
mod usage;

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::{Context, Timer};
use crate::session::Format;
use roundel_base::call::{CallError, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::object::history::Role;
use roundel_base::object::{Extent, FileReply, Hold, Usage, extents_of, key};
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::block::{BlockMessage, FreeingStep};
use roundel_wire::peer::file::FileMessage;

/// Interval of the timer while anything is in progress.
const TICK: Duration = Duration::from_secs(1);
/// Interval of the timer otherwise.
const HOUR: Duration = Duration::from_secs(3_600);
/// The shortest freeing delay, whatever the configured age of tombstones.
const DELAY_MIN: Duration = Duration::from_secs(10);
/// Extents whose transfers are tracked. A board runs far fewer transfers.
const UNCOMMITTED_MAX: usize = 1_024;

/// The state of the files part.
#[derive(Debug, Default)]
pub(super) struct Files {
    raise: raise::Raise,
    trigger: cycle::Trigger,
    /// The cycle that this board leads.
    cycle: Option<cycle::Cycle>,
    /// This board's share in each cycle, by the board that leads it.
    scans: BTreeMap<Id, scan::Scan>,
    awaited: awaited::Awaited,
    usage: usage::Survey,
    /// The result of the last survey, and its time.
    last_usage: Option<(Usage, Time)>,
    /// The bytes on each board that was full when it last answered one.
    full_boards: BTreeMap<Id, u64>,
    /// Extents that this board has written blocks of, but no record yet, with the time of the last
    /// block.
    uncommitted: BTreeMap<Extent, Time>,
    /// The time for which the timer is armed.
    next_tick: Option<Time>,
}

/// Returns the time between a cycle's scans and its decision. No message between boards is that
/// old; the collection of tombstones rests on the same assumption.
fn delay(cx: &Context) -> Duration {
    cx.settings.tombstone_age.max(DELAY_MIN)
}

impl Files {
    /// Handles a message about files from another board, or from this one.
    pub(super) fn handle(&mut self, cx: &mut Context, from: Id, message: FileMessage) {
        self.check_stall(cx);
        match message {
            FileMessage::Probe => {
                let is_ready = Format::Files.is_allowed(cx);
                self.send(cx, from, FileMessage::Ready(is_ready));
            }
            FileMessage::ProbeHistory => {
                let is_ready = Format::History.is_allowed(cx);
                self.send(cx, from, FileMessage::ReadyForHistory(is_ready));
            }
            FileMessage::ProbeReadings => {
                let is_ready = Format::Readings.is_allowed(cx);
                self.send(cx, from, FileMessage::ReadyForReadings(is_ready));
            }
            FileMessage::ReadyForReadings(true) => self.on_ready(cx, from, Format::Readings),
            FileMessage::ReadyForReadings(false) => self.on_unready(cx, from, Format::Readings),
            FileMessage::RaisedForReadings => self.on_peer_raised(cx, from, Format::Readings),
            FileMessage::Ready(true) => self.on_ready(cx, from, Format::Files),
            FileMessage::ReadyForHistory(true) => self.on_ready(cx, from, Format::History),
            FileMessage::Ready(false) => self.on_unready(cx, from, Format::Files),
            FileMessage::ReadyForHistory(false) => self.on_unready(cx, from, Format::History),
            FileMessage::Raised => self.on_peer_raised(cx, from, Format::Files),
            FileMessage::RaisedForHistory => self.on_peer_raised(cx, from, Format::History),
            _ if !cx.files.is_raised || !cx.is_member(&from) => {}
            FileMessage::Awaited(list) => self.merge_awaited(cx, from, list),
            FileMessage::Begin { cycle, roster } => self.begin_scan(cx, (from, cycle), roster, 1),
            FileMessage::Scanned(cycle) => self.on_scanned(cx, from, cycle),
            FileMessage::Collect(cycle) => self.send_filter(cx, (from, cycle), 0),
            FileMessage::InUse { cycle, filter } => self.on_filter(cx, from, (cycle, 0), &filter),
            FileMessage::Free { cycle, filter } => self.on_union(cx, (from, cycle), 0, &filter),
            FileMessage::Abort(cycle) => self.on_abort(cx, from, cycle),
            FileMessage::AskUsage => usage::load(cx, from),
            FileMessage::Usage(usage) => self.on_usage(cx, from, Some(usage)),
        }
    }

    /// Handles a message of a cycle whose filter has several parts.
    pub(super) fn handle_step(
        &mut self,
        cx: &mut Context,
        from: Id,
        cycle: u64,
        step: FreeingStep,
    ) {
        self.check_stall(cx);
        match step {
            _ if !cx.files.is_raised || !cx.is_member(&from) => {}
            FreeingStep::Begin { roster, parts } => {
                self.begin_scan(cx, (from, cycle), roster, parts)
            }
            FreeingStep::Collect(part) => self.send_filter(cx, (from, cycle), part),
            FreeingStep::InUse(part, bits) => self.on_filter(cx, from, (cycle, part), &bits),
            FreeingStep::Free(part, bits) => self.on_union(cx, (from, cycle), part, &bits),
        }
    }

    /// Sends a message of a cycle. A filter of one part has messages of its own.
    fn send_step(
        &mut self,
        cx: &mut Context,
        to: Id,
        (cycle, parts): (u64, u8),
        step: FreeingStep,
    ) {
        let message = match step {
            _ if to == cx.me => return self.handle_step(cx, to, cycle, step),
            _ if parts > 1 => {
                return cx.send(&to, &Message::Block(BlockMessage::Freeing(cycle, step)));
            }
            FreeingStep::Begin { roster, .. } => FileMessage::Begin { cycle, roster },
            FreeingStep::Collect(_) => FileMessage::Collect(cycle),
            FreeingStep::InUse(_, filter) => FileMessage::InUse { cycle, filter },
            FreeingStep::Free(_, filter) => FileMessage::Free { cycle, filter },
        };
        self.send(cx, to, message);
    }

    fn send(&mut self, cx: &mut Context, to: Id, message: FileMessage) {
        match to == cx.me {
            true => self.handle(cx, to, message),
            false => cx.send(&to, &Message::File(message)),
        }
    }

    /// Renews the protection of a transfer's extents. Renewals are less than half the delay apart,
    /// so every cycle that overlaps the transfer sees one.
    pub(super) fn hold(
        &mut self,
        cx: &mut Context,
        extents: &[Extent],
        last: Option<Hold>,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let entry = cx.roster_entry(&cx.me).filter(|it| it.standing.belongs());
        let (Some(entry), Some(ring)) = (entry, cx.ring_id()) else {
            return Err(Unavailability::Searching.into());
        };
        let hold = Hold {
            at: cx.now.time,
            membership: u128::from_be_bytes(ring.0) as u64 ^ u64::from(entry.generation),
        };
        let has_expired = |last: Hold| {
            last.membership != hold.membership || hold.at.since(last.at) >= delay(cx) / 2
        };
        if last.is_some_and(has_expired) {
            return Err(Unavailability::HoldExpired.into());
        }
        cx.files.note_extents(extents);
        Ok(Reply::File(FileReply::Held(hold)))
    }

    /// Returns this board's part in the upkeep of the history whose counter has this key.
    pub(super) fn role(&self, cx: &mut Context, key: &Key) -> Role {
        let replicas = cx.view().map(|view| view.target(&key.point()));
        let first = replicas.into_iter().flatten().find(|id| cx.is_online(id));
        Role {
            has_history: cx.files.has_history,
            is_first: first == Some(cx.me),
            is_whole: self.may_take_part(cx, cx.placement_digest())
                && cx.offline_members().is_empty(),
            delay: delay(cx),
        }
    }

    /// Notes a write of an own key that this board coordinates. Blocks that no record follows are
    /// garbage.
    pub(super) fn note_write(&mut self, cx: &mut Context, key: &Key, value: &Value) {
        cx.files.note_item(key, Some(value));
        match key::extent_of(key) {
            Some(_) if self.uncommitted.len() >= UNCOMMITTED_MAX => self.note_garbage(cx),
            Some(extent) => {
                self.uncommitted.insert(extent, cx.now.time);
                self.tick_soon(cx);
            }
            None if self.uncommitted.is_empty() => {}
            None => {
                for extent in extents_of(key, value).unwrap_or_default() {
                    self.uncommitted.remove(&extent);
                }
            }
        }
    }

    /// Handles a board that cannot be reached.
    pub(super) fn on_peer_failed(&mut self, cx: &mut Context, peer: &Id) {
        self.on_probe_failed(cx, peer);
        self.on_usage(cx, *peer, None);
    }

    /// Handles a member that went offline. Nothing is freed without it.
    pub(super) fn on_peer_down(&mut self, cx: &mut Context, peer: &Id) {
        self.abort_cycle(cx);
        self.end_scan(cx, peer);
    }

    /// Runs everything that is due.
    pub(super) fn handle_timeout(&mut self, cx: &mut Context) {
        if self.next_tick.is_none_or(|at| cx.now.time < at) {
            return;
        }
        self.check_stall(cx);
        self.next_tick = None;
        let (now, count) = (cx.now.time, self.uncommitted.len());
        let idle_max = delay(cx) / 2;
        self.uncommitted.retain(|_, at| now.since(*at) < idle_max);
        if self.uncommitted.len() < count {
            self.note_garbage(cx);
        }
        self.tick_raise(cx);
        self.tick_usage(cx);
        if cx.files.is_raised {
            self.tick_awaited(cx);
            self.tick_scans(cx);
            self.tick_cycle(cx);
        }
        let is_busy = self.raise.is_busy()
            || self.usage.is_busy()
            || self.trigger.is_pending()
            || self.cycle.is_some()
            || !self.scans.is_empty()
            || !self.uncommitted.is_empty();
        if is_busy {
            self.tick_soon(cx);
        } else if cx.files.is_raised {
            self.tick_at(cx, now + HOUR);
        }
    }

    /// Ends all cycles if the process was suspended. It may hold old messages and replies, which
    /// refer to extents that its filters lack.
    fn check_stall(&mut self, cx: &mut Context) {
        if self
            .next_tick
            .is_some_and(|at| cx.now.time.since(at) > delay(cx) / 4)
        {
            cx.files.filters.clear();
        }
    }

    fn tick_soon(&mut self, cx: &mut Context) {
        self.tick_at(cx, cx.now.time + TICK);
    }

    fn tick_at(&mut self, cx: &mut Context, at: Time) {
        if self.next_tick.is_none_or(|next| at < next) {
            if let Some(next) = self.next_tick.replace(at) {
                cx.timers.remove(&(next, Timer::Files));
            }
            cx.arm(at, Timer::Files);
        }
    }
}
