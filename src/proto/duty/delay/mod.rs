//! Named delays: a register that every board keeps in memory, and of which the newest state wins.
//!
//! ```text
//! set ─▶ pending ─▶ due ─▶ a run (`run`) ─▶ over
//!         │  ╰── set again: a newer version, and a new countdown
//!         ╰── cancelled ─▶ over
//! ```
//!
//! The board that takes a change sends it to all others, and boards that find each other exchange
//! all states. Each board counts on its own monotonic clock. The first in order runs a delay that
//! is due, and the next ones follow if it does not. A delay stays pending until its run has ended,
//! so a run that is interrupted is repeated. The version of a delay that is over is remembered, or
//! a board that was offline would bring it back. `store` covers a power cut of all boards.

mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::run::{Subject, Wish};
use super::{Duties, Output, Ring, SETTLE_TIME, Wake};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::program::delay::{Delay, DelayView, NAME_BYTES_MAX, PENDING_MAX, PREFIX};
use roundel_base::program::occasion::Cause;
use roundel_base::time::{Now, Time};
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::duty::{self as wire, DelayState};

/// Delays that are over and still remembered by name.
const OVER_MAX: usize = 256;
/// Pending delays that are taken from other boards: each side of a split may have used the limit.
const MERGED_MAX: usize = 2 * PENDING_MAX;
/// A delay that is due is looked at this often, until its run has ended somewhere.
const DUE_TIME: Duration = Duration::from_secs(3);

/// Why a delay cannot be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DelayError {
    /// This board runs no scripts for a ring.
    #[error("this board is in no ring, or in one of the mode partial; ask another board")]
    NoRing,
    /// The limit is reached.
    #[error("{PENDING_MAX} delays are pending; cancel some, or reuse their names")]
    Full,
}

#[derive(Debug)]
struct Entry {
    version: Version,
    /// None: it is over.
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
    /// Combines a countdown that has arrived with the one of the same start that was here.
    fn reconcile(&mut self, old: &Pending) {
        if old.is_estimate && !self.is_estimate {
            return;
        }
        // Messages take time, and estimates have a margin: of two alike, the sooner is right.
        self.due = match self.is_estimate == old.is_estimate {
            true => self.due.min(old.due),
            false => old.due,
        };
        (self.is_estimate, self.not_before) = (old.is_estimate, old.not_before);
        self.disk = old.disk;
    }
}

impl Entry {
    /// Of two states of a delay the greater one wins.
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

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Delays {
    entries: BTreeMap<String, Entry>,
    /// The newest version among the delays that are over and no longer remembered by name.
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

    /// Whether a delay is pending, or would fit if at most `max` may be.
    fn has_room(&self, name: &str, max: usize) -> bool {
        self.is_pending(name) || self.pending().count() < max
    }

    fn is_pending(&self, name: &str) -> bool {
        self.entries
            .get(name)
            .is_some_and(|it| it.pending.is_some())
    }

    /// Whether this run of a delay is still wanted: it has not ended, nor was the delay changed.
    pub(super) fn is_current(&self, subject: &Subject, cause: &Cause) -> bool {
        let entry = subject.delay_name().and_then(|name| self.entries.get(name));
        matches!((entry, cause), (Some(entry), Cause::Delay { version, .. })
            if entry.rank() == (*version, false))
    }

    fn forget_oldest(&mut self) {
        let over = || self.entries.iter().filter(|(_, it)| it.pending.is_none());
        let oldest = over().min_by_key(|(_, it)| it.version);
        if let Some((name, entry)) = oldest.filter(|_| over().count() > OVER_MAX) {
            self.horizon = self.horizon.max(entry.version.stamp);
            self.entries.remove(&name.clone());
        }
    }
}

/// Inputs and outputs.
impl Duties {
    /// Starts or restarts a delay, or cancels it (`None`). Answers once the other boards know.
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
        // The wall clock only orders changes on both sides of a split.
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
        let number = self.draw();
        let others = self.broadcast_delay(Some(number), &state);
        self.answer_when_heard(now, call, number, others);
        self.merge_delay(now, state, now.time, ring);
        Ok(())
    }

    /// Drops all delays, also from the disk: this board is entering another ring.
    pub fn drop_delays(&mut self, now: Now, ring: &mut dyn Ring) {
        self.wakes
            .retain(|(_, it)| !matches!(it, Wake::Delay(_) | Wake::StoreDelays));
        let dropped = std::mem::take(&mut self.delays);
        self.is_unkept |= !dropped.bytes().is_empty();
        for name in dropped.entries.keys() {
            self.look_at(now, &Subject::delay(name), ring);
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
impl Duties {
    /// Sends a state to all other boards, and returns them.
    fn broadcast_delay(&mut self, number: Option<u64>, state: &DelayState) -> BTreeSet<Id> {
        let others = self.current_others();
        for id in &others {
            let states = vec![state.clone()];
            self.send(*id, wire::Duty::Delays { number, states });
        }
        others.into_iter().collect()
    }

    fn send_delays(&mut self, to: Id, states: Vec<DelayState>) {
        if !states.is_empty() {
            let number = None;
            self.send(to, wire::Duty::Delays { number, states });
        }
    }

    /// Sends all states to the boards that have come online or restarted since `before`.
    pub(super) fn sync_delays(&mut self, now: Now, before: &BTreeMap<Id, u64>) {
        for id in self.current_others() {
            if before.get(&id) != self.boards.get(&id) {
                let entries = self.delays.entries.iter();
                let states = entries.map(|(name, it)| it.state(now.time, name)).collect();
                self.send_delays(id, states);
            }
        }
    }

    /// Takes the states that another board has sent, and sends back those that are newer here.
    pub(super) fn delays_told(
        &mut self,
        now: Now,
        from: Id,
        number: Option<u64>,
        states: Vec<DelayState>,
        ring: &mut dyn Ring,
    ) {
        let (horizon, not_before) = match number {
            Some(_) => (None, now.time),
            None => (Some(self.delays.horizon), self.began + SETTLE_TIME),
        };
        let mut newer = Vec::new();
        for mut state in states {
            let is_over = state.pending.is_none();
            match self.delays.entries.get(&state.name) {
                Some(known) if known.rank() > (state.version, is_over) => {
                    newer.push(known.state(now.time, &state.name));
                }
                None if !is_over && Some(state.version.stamp) <= horizon => {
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

    /// Another board is about to run a delay, or passes its run on. One of the two may have missed
    /// a change.
    pub(super) fn delay_due_there(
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
            self.delays_told(now, from, None, vec![state], ring);
        }
    }

    /// Takes a state that is not older than the one that is here.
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
        self.delays.forget_oldest();
        self.look_at(now, &Subject::delay(&name), ring);
    }
}

/// Runs.
impl Duties {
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

    /// The boards have changed: this one may have come to be among those that run a delay.
    pub(super) fn look_at_delays(&mut self, now: Now, ring: &mut dyn Ring) {
        let names: Vec<String> = self
            .delays
            .pending()
            .map(|(name, _)| name.clone())
            .collect();
        for name in names {
            self.look_at_delay(now, &name, ring);
        }
    }

    /// A delay may be due.
    pub(super) fn look_at_delay(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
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
        }
        let cause = Cause::Delay {
            version: *version,
            delay: pending.delay.clone(),
        };
        let wish = Wish {
            late_ms: now.time.since(pending.due).as_millis() as u64,
            ..Wish::new(cause, 0, now.time)
        };
        let subject = Subject::delay(name);
        let may_run = self.order(&subject, &[], false, ring).contains(&self.me);
        self.wake_delay(name, may_run.then_some(now.time + DUE_TIME));
        if may_run {
            self.want(now, subject, wish, ring);
        }
    }

    /// A run has ended on this board. Its delay, if any, is over unless it was restarted.
    pub(super) fn end_delay(
        &mut self,
        now: Now,
        subject: &Subject,
        cause: &Cause,
        ring: &mut dyn Ring,
    ) {
        if let (Some(name), Cause::Delay { version, .. }) = (subject.delay_name(), cause)
            && self.delays.is_current(subject, cause)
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
