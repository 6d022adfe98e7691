//! The queue of each trigger: its bounds, and the order in which its runs begin.
//!
//! A board begins one run of a trigger at a time, or [`PARALLEL_RUNS_MAX`] if the method is
//! `parallel`, in the order of arrival. The others wait here and not in the service. They have not
//! begun, so the next board runs them if this one fails.
//!
//! A trigger with `each` has a run key for every change of a key. A change begins only when no
//! earlier change of its key is known, here or on the next two boards.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Phase, RunKey, RunKind, RunRequest, RunState};
use crate::schedule::{MisfireReason, Ring, Scheduler};
use roundel_base::id::Id;
use roundel_base::program::firing::{Cause, Change};
use roundel_base::time::{Now, Time};
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::schedule as wire;

/// The limit on keys, changes or events that one trigger has waiting or running on a board.
pub(in crate::schedule) const TRIGGER_RUNS_MAX: usize = 1_024;
/// The limit on the bytes of keys and values in one trigger's queue. Three values of the largest
/// size fit.
const TRIGGER_BYTES_MAX: usize = 2 << 20;
/// All triggers together may hold this many full queues, so that one cannot crowd out the others.
const FULL_QUEUES_MAX: usize = 4;
/// The limit on all run keys: the full queues, and the size of one more for all timers and delays.
const RUN_KEYS_MAX: usize = (FULL_QUEUES_MAX + 1) * TRIGGER_RUNS_MAX;
/// Concurrent runs of a trigger whose method is `parallel`: one for each worker process.
const PARALLEL_RUNS_MAX: usize = 4;
/// A change that another board has blocked is tried again after this.
const BLOCKED_TIME: Duration = Duration::from_millis(250);
/// The other boards are notified of a trigger's overflow or lag at most this often.
const NOTICE_TIME: Duration = Duration::from_secs(10);
/// A trigger is behind if the next run in its queue has waited this long.
const LAG_MAX: Duration = Duration::from_secs(30);

/// The entries and bytes that runs occupy in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::schedule) struct Load {
    runs: usize,
    bytes: usize,
}

impl Load {
    fn of(cause: &Cause) -> Load {
        let key = cause.key().map_or(0, |(key, _)| key.as_str().len());
        let (runs, bytes) = match cause {
            // A timer or a delay has one run key, for which there is always room.
            Cause::Timer { .. } | Cause::Delay { .. } => (0, 0),
            Cause::Changed {
                change: Change::Written(value),
                ..
            } => (1, key + value.bytes().len()),
            _ => (1, key),
        };
        Load { runs, bytes }
    }

    fn replace(&mut self, old: Load, new: Load) {
        self.runs = self.runs - old.runs + new.runs;
        self.bytes = self.bytes - old.bytes + new.bytes;
    }

    fn has_room(self, more: Load, queues: usize) -> bool {
        self.runs + more.runs <= queues * TRIGGER_RUNS_MAX
            && self.bytes + more.bytes <= queues * TRIGGER_BYTES_MAX
    }
}

/// The queue of one rule.
#[derive(Debug, Default)]
pub(in crate::schedule) struct Queue {
    load: Load,
    /// Run keys that only wait for a free slot, in order of arrival.
    ready: BTreeSet<(u64, RunKey)>,
}

/// Bounds.
impl Scheduler {
    /// Whether a run key is already queued, or fits into its queue.
    pub(super) fn has_room(&self, run_key: &RunKey, cause: &Cause) -> bool {
        let more = Load::of(cause);
        let queue = self.queues.get(&run_key.name);
        let load = queue.map_or(Load::default(), |queue| queue.load);
        let known = self.runs.get(run_key);
        known.is_some_and(|run| more.bytes <= run.load.bytes)
            || self.runs.len() < RUN_KEYS_MAX
                && load.has_room(more, 1)
                && self.load.has_room(more, FULL_QUEUES_MAX)
    }

    /// Updates the load of a queue after one of its run keys has changed.
    pub(super) fn update_load(&mut self, run_key: &RunKey) {
        let Some(run) = self.runs.get_mut(run_key) else {
            return;
        };
        let active = run.active.as_ref().map(|active| &active.request);
        let loads = active
            .into_iter()
            .chain(&run.next)
            .map(|request| Load::of(&request.cause));
        let new = loads.max_by_key(|load| load.bytes).unwrap_or_default();
        let old = std::mem::replace(&mut run.load, new);
        if old == new {
            return;
        }
        self.load.replace(old, new);
        let queue = self.queues.entry(run_key.name.clone()).or_default();
        queue.load.replace(old, new);
        if queue.load.runs == 0 {
            self.queues.remove(&run_key.name);
        }
    }

    /// Drops a run for which there is no room. A board that would only hold it as a backup does so
    /// silently.
    pub(super) fn overflow(
        &mut self,
        now: Now,
        run_key: &RunKey,
        request: &RunRequest,
        ring: &mut dyn Ring,
    ) {
        if !request.is_assigned && self.rank(now, run_key, request, ring) != Some(0) {
            return;
        }
        self.abandon(now, run_key, request, MisfireReason::Full);
        let Some(rule) = self.rules.get_mut(&run_key.name) else {
            return;
        };
        let is_recent = |at: Time| now.time.since(at) < NOTICE_TIME;
        if rule.overflowed.is_some_and(is_recent) {
            return;
        }
        rule.overflowed = Some(now.time);
        for id in self.peers() {
            self.send(id, wire::ScheduleMessage::Overflowed(run_key.name.clone()));
        }
    }

    /// Notifies all boards if a trigger is behind: its runs start late, or half of the room for
    /// them is taken. A sweep is paced, so its runs may wait.
    pub(super) fn check_lag(&mut self, now: Now, name: &str) {
        let Some(queue) = self.queues.get(name) else {
            return;
        };
        // A change that waits for an earlier one of its key is not ready, and follows it directly.
        let successors = self.local_runs(name).flat_map(|active| {
            let runs = self.runs.range(active..).take(2);
            runs.filter(|(it, _)| it.name == active.name && it.key() == active.key())
        });
        let first = queue.ready.first().and_then(|(_, it)| self.runs.get(it));
        let waiting = successors.map(|(_, run)| run).chain(first);
        let waiting = waiting.filter_map(|run| run.next.as_ref());
        let waiting = waiting.filter(|it| !matches!(it.cause, Cause::Sweep { .. }));
        let oldest = waiting.map(|it| it.since).min();
        let is_late = oldest.is_some_and(|since| now.time.since(since) >= LAG_MAX);
        let is_half_full = !queue.load.has_room(queue.load, 1)
            || oldest.is_some() && !self.load.has_room(self.load, FULL_QUEUES_MAX);
        if (is_late || is_half_full)
            && let Some(rule) = self.rules.get_mut(name)
            && rule
                .behind
                .is_none_or(|at| now.time.since(at) >= NOTICE_TIME)
        {
            rule.behind = Some(now.time);
            for id in self.peers() {
                self.send(id, wire::ScheduleMessage::Behind(name.to_owned()));
            }
        }
    }

    /// The number of runs of a trigger that wait for a free slot on this board.
    pub fn backlog(&self, name: &str) -> usize {
        self.queues.get(name).map_or(0, |queue| queue.ready.len())
    }

    /// Checks the invariants of the queues.
    ///
    /// # Panics
    /// When a queue is over its bounds, or its load differs from that of its run keys.
    pub(in crate::schedule) fn check_queues(&self) {
        let mut total = Load::default();
        for queue in self.queues.values() {
            assert!(
                queue.load.has_room(Load::default(), 1),
                "a queue is bounded"
            );
            assert!(
                queue.ready.len() <= queue.load.runs,
                "what is ready is queued"
            );
            total.replace(Load::default(), queue.load);
        }
        assert_eq!(total, self.load, "each subject is counted once");
        assert!(
            total.has_room(Load::default(), FULL_QUEUES_MAX),
            "all queues are bounded"
        );
    }
}

/// Slots.
impl Scheduler {
    /// Iterates over the run keys of a rule that are active on this board.
    fn local_runs<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a RunKey> {
        self.run_numbers.values().filter(move |it| it.name == name)
    }

    fn has_free_slot(&self, name: &str) -> bool {
        let slots = match self.rules.get(name).is_some_and(|it| it.is_parallel) {
            true => PARALLEL_RUNS_MAX,
            false => 1,
        };
        self.local_runs(name).count() < slots
    }

    /// Whether a run may start now. If not, it joins the ready set to wait for its turn.
    pub(super) fn take_slot(&mut self, run_key: &RunKey, sequence: u64) -> bool {
        let is_free = self.has_free_slot(&run_key.name);
        let queue = self.queues.get_mut(&run_key.name);
        let Some(queue) =
            queue.filter(|_| !matches!(run_key.kind, RunKind::Timer | RunKind::Delay))
        else {
            return true;
        };
        let is_next = is_free
            && queue
                .ready
                .first()
                .is_none_or(|(first, _)| sequence <= *first);
        if !is_next {
            queue.ready.insert((sequence, run_key.clone()));
        }
        is_next
    }

    /// Removes a run key from the ready set, since it may no longer be ready.
    pub(super) fn leave_ready(&mut self, run_key: &RunKey) {
        if let (Some(run), Some(queue)) =
            (self.runs.get(run_key), self.queues.get_mut(&run_key.name))
        {
            queue.ready.remove(&(run.sequence, run_key.clone()));
        }
    }

    /// Removes and returns the run key whose turn it is, if there is a free slot.
    pub(in crate::schedule) fn next_ready(&mut self, name: &str) -> Option<RunKey> {
        if self.backlog(name) == 0 || !self.has_free_slot(name) {
            return None;
        }
        let (_, run_key) = self.queues.get_mut(name)?.ready.pop_first()?;
        Some(run_key)
    }
}

/// The order of a key's changes.
impl Scheduler {
    /// Returns the run key that sorts before all changes of the same key, or `None` if this run is
    /// not for a change.
    fn before_changes(run_key: &RunKey) -> Option<RunKey> {
        let RunKind::Change(key, _) = &run_key.kind else {
            return None;
        };
        let oldest = Version {
            stamp: Stamp(0),
            node: Id::ZERO,
        };
        Some(RunKey {
            name: run_key.name.clone(),
            kind: RunKind::Change(key.clone(), oldest),
        })
    }

    /// Returns the oldest change of the same key, if that is another run key.
    pub(super) fn oldest_sibling(&self, run_key: &RunKey) -> Option<RunKey> {
        let (oldest, _) = self.runs.range(Self::before_changes(run_key)?..).next()?;
        let is_sibling = oldest.name == run_key.name && oldest.key() == run_key.key();
        (is_sibling && oldest != run_key).then(|| oldest.clone())
    }

    /// Returns whether earlier changes of the key are waiting or active, and assigns the waiting
    /// ones to this board. A later change is about to start, so the first board in order either
    /// lacks them or is this one.
    pub(super) fn adopt_earlier(&mut self, run_key: &RunKey) -> bool {
        let Some(start) = Self::before_changes(run_key) else {
            return false;
        };
        let mut has_earlier = false;
        for (_, RunState { next, .. }) in self.runs.range_mut(&start..run_key).rev() {
            has_earlier = true;
            if let Some(request) = next
                && std::mem::replace(&mut request.is_assigned, true)
            {
                break;
            }
        }
        has_earlier
    }

    /// Whether this run is for a change, and another change of its key is active on this board.
    pub(super) fn is_key_busy(&self, run_key: &RunKey) -> bool {
        let is_change = |it: &RunKey| matches!(it.kind, RunKind::Change(..));
        let mut begun = self.local_runs(&run_key.name);
        is_change(run_key) && begun.any(|it| is_change(it) && it.key() == run_key.key())
    }

    /// Puts a run back into the queue, because another board still has an earlier change of the
    /// key.
    pub(in crate::schedule) fn on_blocked(&mut self, now: Now, number: u64, ring: &mut dyn Ring) {
        let Some(run_key) = self.run_numbers.get(&number).cloned() else {
            return;
        };
        if let Some(run) = self.runs.get_mut(&run_key)
            && let Some(active) = run
                .active
                .take_if(|active| matches!(active.phase, Phase::Announcing { .. }))
        {
            run.next.get_or_insert(RunRequest {
                is_assigned: true,
                not_before: now.time + BLOCKED_TIME,
                ..active.request
            });
            self.run_numbers.remove(&number);
        }
        self.check_run(now, &run_key, ring);
    }
}
