//! Named delays: last-writer-wins registers that every board holds in memory.
//!
//! ```text
//! set ─▶ pending ─▶ due ─▶ a run (`run`) ─▶ finished
//!         │  ╰── set again: a newer version, and a new countdown
//!         ╰── cancelled ─▶ finished
//! ```
//!
//! The board that accepts a change sends it to all others, and boards that discover each other
//! exchange all states. Each board counts on its own monotonic clock. The first board in order runs
//! a delay that is due, and the next ones follow if it does not. A delay stays pending until its
//! run has ended, so an interrupted run is repeated. The version of a finished delay is remembered;
//! otherwise a board that was offline would bring it back. `store` covers a power cut of all
//! boards.

mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::run::{RunKey, RunRequest};
use super::{Output, Ring, SETTLE_TIME, Scheduler, Wake};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::program::delay::{Delay, DelayView, NAME_BYTES_MAX, PENDING_MAX, PREFIX};
use roundel_base::program::firing::Cause;
use roundel_base::time::{Now, Time};
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::schedule::{self as wire, DelayState};

/// The number of finished delays that are remembered by name.
const FINISHED_MAX: usize = 256;
/// The number of pending delays accepted from other boards. Each side of a partition may have
/// reached the limit.
const MERGED_MAX: usize = 2 * PENDING_MAX;
/// The interval at which a due delay is checked, until its run has ended somewhere.
const DUE_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Why a delay cannot be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DelayError {
    /// This board runs no scripts for a ring.
    #[error(
        "delays are not available on a board that is in no ring, or in a ring in mode partial; use \
         another board"
    )]
    NoRing,
    /// The limit of pending delays is reached.
    #[error(
        "the limit of {PENDING_MAX} pending delays is reached; cancel some, or reuse their names"
    )]
    Full,
}

#[derive(Debug)]
struct Entry {
    version: Version,
    /// `None` if the delay has finished or was cancelled.
    pending: Option<Pending>,
}

#[derive(Debug)]
struct Pending {
    delay: Delay,
    due: Time,
    /// `due` was read from a disk, and may rest on a wall clock that is wrong.
    is_estimate: bool,
    /// A board that has just started waits until then for newer states from the others.
    not_before: Time,
    disk: store::Disk,
    wake: Option<Time>,
}

impl Pending {
    /// Combines a received countdown with the local one of the same version.
    fn reconcile(&mut self, old: &Pending) {
        if old.is_estimate && !self.is_estimate {
            return;
        }
        // Messages take time and estimates have a margin, so of two countdowns of the same kind the
        // earlier is right.
        self.due = match self.is_estimate == old.is_estimate {
            true => self.due.min(old.due),
            false => old.due,
        };
        (self.is_estimate, self.not_before) = (old.is_estimate, old.not_before);
        self.disk = old.disk;
    }
}

impl Entry {
    /// The sort key of a state. Of two states of a delay, the greater one wins.
    fn rank(&self) -> (Version, bool) {
        (self.version, self.pending.is_none())
    }

    fn state(&self, now: Time, name: &str) -> DelayState {
        let left_ms = |it: &Pending| it.due.since(now).as_micros().div_ceil(1_000) as u64;
        DelayState {
            name: name.to_owned(),
            version: self.version,
            pending: (self.pending.as_ref()).map(|it| (it.delay.clone(), left_ms(it))),
            is_estimate: self.pending.as_ref().is_some_and(|it| it.is_estimate),
        }
    }
}

/// The state of all named delays on this board.
#[derive(Debug, Default)]
pub(super) struct Delays {
    entries: BTreeMap<String, Entry>,
    /// The newest timestamp among the finished delays that are no longer remembered by name.
    horizon: Stamp,
    store: store::Store,
}

impl Delays {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn pending(&self) -> impl Iterator<Item = (&String, &Pending)> {
        let entries = self.entries.iter();
        entries.filter_map(|(name, entry)| Some((name, entry.pending.as_ref()?)))
    }

    /// Whether the delay is already pending, or fewer than `max` delays are.
    fn has_room(&self, name: &str, max: usize) -> bool {
        self.is_pending(name) || self.pending().count() < max
    }

    fn is_pending(&self, name: &str) -> bool {
        self.entries
            .get(name)
            .is_some_and(|it| it.pending.is_some())
    }

    /// Whether this run of a delay is still wanted: it has not ended, and the delay has not
    /// changed.
    pub(super) fn is_current(&self, run_key: &RunKey, cause: &Cause) -> bool {
        let entry = run_key.delay_name().and_then(|name| self.entries.get(name));
        matches!((entry, cause), (Some(entry), Cause::Delay { version, .. })
            if entry.rank() == (*version, false))
    }

    fn evict_oldest(&mut self) {
        let finished = || self.entries.iter().filter(|(_, it)| it.pending.is_none());
        let oldest = finished().min_by_key(|(_, it)| it.version);
        if let Some((name, entry)) = oldest.filter(|_| finished().count() > FINISHED_MAX) {
            self.horizon = self.horizon.max(entry.version.stamp);
            self.entries.remove(&name.clone());
        }
    }
}

/// Inputs and outputs.
impl Scheduler {
    /// Starts or restarts a delay, or cancels it (`None`). Replies once the other boards are
    /// notified.
    ///
    /// # Errors
    /// [`DelayError`]; the call is not answered then.
    pub fn handle_delay(
        &mut self,
        now: Now,
        call: CallId,
        (name, delay): (String, Option<Delay>),
        ring: &mut dyn Ring,
    ) -> Result<(), DelayError> {
        if !self.boards.contains_key(&self.me) {
            return Err(DelayError::NoRing);
        }
        if delay.is_some() && !self.delays.has_room(&name, PENDING_MAX) {
            return Err(DelayError::Full);
        }
        if delay.is_none() && !self.delays.is_pending(&name) {
            self.out.push_back(Output::Answer(call));
            return Ok(());
        }
        // The wall clock only serves to order changes on both sides of a partition.
        let known = self.delays.entries.get(&name).map(|it| it.version.stamp);
        let stamp = known.unwrap_or_default().max(self.delays.horizon).next();
        let left_ms = delay.as_ref().map(|it| it.duration_ms);
        let state = DelayState {
            name,
            version: Version {
                stamp: stamp.max(Stamp::new(now.wall.0, 0)),
                node: self.me,
            },
            pending: delay.zip(left_ms),
            is_estimate: false,
        };
        let number = self.next_number();
        let others = self.broadcast_delay(Some(number), &state);
        self.reply_when_acked(now, call, number, others);
        self.merge_delay(now, state, now.time, ring);
        Ok(())
    }

    /// Drops all delays, also from the disk: this board is entering another ring.
    pub fn drop_delays(&mut self, now: Now, ring: &mut dyn Ring) {
        self.wakes
            .retain(|(_, it)| !matches!(it, Wake::Delay(_) | Wake::StoreDelays));
        let dropped = std::mem::take(&mut self.delays);
        self.is_dirty |= !dropped.bytes().is_empty();
        for name in dropped.entries.keys() {
            self.check_run(now, &RunKey::delay(name), ring);
        }
    }

    /// The pending delays, ordered by name.
    pub fn delay_views(&self, now: Now) -> Vec<DelayView> {
        let views = self.delays.pending().map(|(name, it)| DelayView {
            name: name.clone(),
            delay: it.delay.clone(),
            left_ms: it.due.since(now.time).as_millis() as u64,
        });
        views.collect()
    }
}

/// Replication.
impl Scheduler {
    /// Sends a state to all other boards, and returns them.
    fn broadcast_delay(&mut self, number: Option<u64>, state: &DelayState) -> BTreeSet<Id> {
        let others = self.peers();
        for id in &others {
            let states = vec![state.clone()];
            self.send(*id, wire::ScheduleMessage::Delays { number, states });
        }
        others.into_iter().collect()
    }

    fn send_delays(&mut self, to: Id, states: Vec<DelayState>) {
        if !states.is_empty() {
            let number = None;
            self.send(to, wire::ScheduleMessage::Delays { number, states });
        }
    }

    /// Sends all states to the boards that have come online or restarted since `before`.
    pub(super) fn sync_delays(&mut self, now: Now, before: &BTreeMap<Id, u64>) {
        for id in self.peers() {
            if before.get(&id) != self.boards.get(&id) {
                let entries = self.delays.entries.iter();
                let states = entries.map(|(name, it)| it.state(now.time, name)).collect();
                self.send_delays(id, states);
            }
        }
    }

    /// Merges the states that another board has sent, and sends back those that are newer here.
    pub(super) fn on_delay_states(
        &mut self,
        now: Now,
        from: Id,
        number: Option<u64>,
        states: Vec<DelayState>,
        ring: &mut dyn Ring,
    ) {
        let (horizon, not_before) = match number {
            Some(_) => (None, now.time),
            None => (Some(self.delays.horizon), self.started + SETTLE_TIME),
        };
        let mut newer = Vec::new();
        for mut state in states {
            let is_finished = state.pending.is_none();
            match self.delays.entries.get(&state.name) {
                Some(known) if known.rank() > (state.version, is_finished) => {
                    newer.push(known.state(now.time, &state.name));
                }
                None if !is_finished && Some(state.version.stamp) <= horizon => {
                    state.pending = None;
                    newer.push(state);
                }
                _ => self.merge_delay(now, state, not_before, ring),
            }
        }
        self.send_delays(from, newer);
        if let Some(number) = number {
            self.acknowledge(from, number);
        }
    }

    /// Handles another board's announcement or handoff of a delay's run. Either board may have
    /// missed a change.
    pub(super) fn on_remote_delay_run(
        &mut self,
        now: Now,
        from: Id,
        run: &wire::Run,
        ring: &mut dyn Ring,
    ) {
        if let (Some(name), Cause::Delay { version, delay }) =
            (run.name.strip_prefix(PREFIX), &run.cause)
        {
            let state = DelayState {
                name: name.to_owned(),
                version: *version,
                pending: Some((delay.clone(), 0)),
                is_estimate: true,
            };
            self.on_delay_states(now, from, None, vec![state], ring);
        }
    }

    /// Merges a state that is not older than the local one.
    fn merge_delay(&mut self, now: Now, state: DelayState, not_before: Time, ring: &mut dyn Ring) {
        let DelayState {
            name,
            version,
            pending,
            is_estimate,
        } = state;
        let fits =
            |(delay, _): &(Delay, u64)| delay.is_valid() && self.delays.has_room(&name, MERGED_MAX);
        if name.len() > NAME_BYTES_MAX || !pending.as_ref().is_none_or(fits) {
            return;
        }
        let mut new = pending.map(|(delay, left_ms)| Pending {
            due: now.time + Duration::from_millis(left_ms.min(delay.duration_ms)),
            delay,
            is_estimate,
            not_before,
            disk: store::Disk::Stale,
            wake: None,
        });
        self.wake_delay(&name, None);
        let old = self.delays.entries.remove(&name);
        let is_same = old.as_ref().is_some_and(|it| it.version == version);
        let old = old.and_then(|it| it.pending);
        if let (Some(old), Some(new)) = (&old, &mut new)
            && is_same
        {
            new.reconcile(old);
        }
        self.store_change(now.time, old.as_ref(), new.as_mut());
        let wake = new.as_ref().map(|it| it.due.max(it.not_before));
        let entry = Entry {
            version,
            pending: new,
        };
        self.delays.entries.insert(name.clone(), entry);
        self.wake_delay(&name, wake);
        self.delays.evict_oldest();
        self.check_run(now, &RunKey::delay(&name), ring);
    }
}

/// Runs.
impl Scheduler {
    fn wake_delay(&mut self, name: &str, at: Option<Time>) {
        let entry = self.delays.entries.get_mut(name);
        let Some(pending) = entry.and_then(|it| it.pending.as_mut()) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut pending.wake, at) {
            self.wakes.remove(&(before, Wake::Delay(name.to_owned())));
        }
        self.wakes
            .extend(at.map(|at| (at, Wake::Delay(name.to_owned()))));
    }

    /// Checks all delays after the boards have changed, since this board may now have to run one.
    pub(super) fn check_delays(&mut self, now: Now, ring: &mut dyn Ring) {
        let names: Vec<String> = self
            .delays
            .pending()
            .map(|(name, _)| name.clone())
            .collect();
        for name in names {
            self.check_delay(now, &name, ring);
        }
    }

    /// Requests a delay's run if it is due, and schedules its next check.
    pub(super) fn check_delay(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
        let awaits_majority = self.awaits_majority(now);
        let Some(Entry {
            version,
            pending: Some(pending),
        }) = self.delays.entries.get_mut(name)
        else {
            return;
        };
        let clock_check = pending.apply_wall_clock(now);
        let at = pending.due.max(pending.not_before);
        if at > now.time {
            return self.wake_delay(name, Some(clock_check.map_or(at, |it| it.min(at))));
        } else if awaits_majority && pending.is_estimate {
            return self.wake_delay(name, Some(now.time + DUE_CHECK_INTERVAL));
        }
        let cause = Cause::Delay {
            version: *version,
            delay: pending.delay.clone(),
        };
        let request = RunRequest {
            late_ms: now.time.since(pending.due).as_millis() as u64,
            ..RunRequest::new(cause, 0, now.time)
        };
        let run_key = RunKey::delay(name);
        let may_run = self.order(&run_key, &[], false, ring).contains(&self.me);
        self.wake_delay(name, may_run.then_some(now.time + DUE_CHECK_INTERVAL));
        if may_run {
            self.enqueue(now, run_key, request, ring);
        }
    }

    /// Handles the end of a run on this board. Its delay, if any, is finished unless it was
    /// restarted.
    pub(super) fn end_delay(
        &mut self,
        now: Now,
        run_key: &RunKey,
        cause: &Cause,
        ring: &mut dyn Ring,
    ) {
        if let (Some(name), Cause::Delay { version, .. }) = (run_key.delay_name(), cause)
            && self.delays.is_current(run_key, cause)
        {
            let state = DelayState {
                name: name.to_owned(),
                version: *version,
                pending: None,
                is_estimate: false,
            };
            self.broadcast_delay(None, &state);
            self.merge_delay(now, state, now.time, ring);
        }
    }
}
