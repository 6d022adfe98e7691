//! The queue of each trigger: its bounds, and the order in which its runs begin.
//!
//! A board begins one run of a trigger at a time, or [`PARALLEL_RUNS_MAX`] if the method is
//! `parallel`, in the order of arrival. The others wait here and not in the service. They have not
//! begun, so the next board runs them if this one fails.
//!
//! A trigger with `each` has a subject for every change of a key. A change begins only when no
//! earlier change of its key is known, here or on the next two boards.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Begun, Of, Run, Subject, Wish};
use crate::duty::{Duties, Mishap, Ring};
use roundel_base::id::Id;
use roundel_base::program::occasion::{Cause, Change};
use roundel_base::time::{Now, Time};
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::duty as wire;

/// Keys, changes or events that one trigger has waiting or running on a board.
pub(in crate::duty) const TRIGGER_RUNS_MAX: usize = 1_024;
/// Bytes of their keys and values: three values of the largest size fit.
const TRIGGER_BYTES_MAX: usize = 2 << 20;
/// All triggers together may hold this many full queues, so that one cannot crowd out the others.
const FULL_QUEUES_MAX: usize = 4;
/// Subjects in all: the full queues, and one more for all timers and delays.
const SUBJECTS_MAX: usize = (FULL_QUEUES_MAX + 1) * TRIGGER_RUNS_MAX;
/// Runs at a time of a trigger whose method is `parallel`: one for each worker process.
const PARALLEL_RUNS_MAX: usize = 4;
/// A change that another board has blocked is tried again after this.
const BLOCKED_TIME: Duration = Duration::from_millis(250);
/// The other boards are told of a trigger's overflow at most this often.
const OVERFLOW_NOTICE_TIME: Duration = Duration::from_secs(10);

/// The entries and bytes that runs occupy in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::duty) struct Load {
    runs: usize,
    bytes: usize,
}

impl Load {
    fn of(cause: &Cause) -> Load {
        let key = cause.key().map_or(0, |(key, _)| key.as_str().len());
        let (runs, bytes) = match cause {
            // A timer or a delay has one subject, for which there is always room.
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

/// The subjects of one definition.
#[derive(Debug, Default)]
pub(in crate::duty) struct Queue {
    load: Load,
    /// Subjects that only wait for a free slot, by their places.
    ready: BTreeSet<(u64, Subject)>,
}

/// Bounds.
impl Duties {
    /// Whether a subject is known already, or fits into its queue.
    pub(super) fn has_room(&self, subject: &Subject, cause: &Cause) -> bool {
        let more = Load::of(cause);
        let queue = self.queues.get(&subject.name);
        let load = queue.map_or(Load::default(), |queue| queue.load);
        let known = self.runs.get(subject);
        known.is_some_and(|run| more.bytes <= run.load.bytes)
            || self.runs.len() < SUBJECTS_MAX
                && load.has_room(more, 1)
                && self.load.has_room(more, FULL_QUEUES_MAX)
    }

    /// Brings the load of a queue up to date with one of its subjects.
    pub(super) fn charge(&mut self, subject: &Subject) {
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        let going = run.going.as_ref().map(|going| &going.wish);
        let loads = going
            .into_iter()
            .chain(&run.next)
            .map(|wish| Load::of(&wish.cause));
        let new = loads.max_by_key(|load| load.bytes).unwrap_or_default();
        let old = std::mem::replace(&mut run.load, new);
        if old == new {
            return;
        }
        self.load.replace(old, new);
        let queue = self.queues.entry(subject.name.clone()).or_default();
        queue.load.replace(old, new);
        if queue.load.runs == 0 {
            self.queues.remove(&subject.name);
        }
    }

    /// Drops a run for which there is no room. A board that would only keep it as a backup does so
    /// silently.
    pub(super) fn overflow(
        &mut self,
        now: Now,
        subject: &Subject,
        wish: &Wish,
        ring: &mut dyn Ring,
    ) {
        if !wish.is_assigned && self.rank(now, subject, wish, ring) != Some(0) {
            return;
        }
        self.abandon(now, subject, wish, Mishap::Full);
        let Some(defined) = self.defined.get_mut(&subject.name) else {
            return;
        };
        let is_recent = |at: Time| now.time.since(at) < OVERFLOW_NOTICE_TIME;
        if defined.overflowed.is_some_and(is_recent) {
            return;
        }
        defined.overflowed = Some(now.time);
        for id in self.current_others() {
            self.send(id, wire::Duty::Overflowed(subject.name.clone()));
        }
    }

    /// The number of runs of a trigger that wait for a free slot on this board.
    pub fn backlog(&self, name: &str) -> usize {
        self.queues.get(name).map_or(0, |queue| queue.ready.len())
    }

    /// # Panics
    /// When a queue is over its bounds, or its load differs from that of its subjects.
    pub(in crate::duty) fn check_queues(&self) {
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
impl Duties {
    /// The subjects of a definition that have begun on this board.
    fn begun_here<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Subject> {
        self.numbers.values().filter(move |it| it.name == name)
    }

    fn has_free_slot(&self, name: &str) -> bool {
        let slots = match self.defined.get(name).is_some_and(|it| it.is_parallel) {
            true => PARALLEL_RUNS_MAX,
            false => 1,
        };
        self.begun_here(name).count() < slots
    }

    /// Whether a subject may begin now. If not, it waits for its turn among those that are ready.
    pub(super) fn take_slot(&mut self, subject: &Subject, place: u64) -> bool {
        let is_free = self.has_free_slot(&subject.name);
        let queue = self.queues.get_mut(&subject.name);
        let Some(queue) = queue.filter(|_| !matches!(subject.of, Of::Timer | Of::Delay)) else {
            return true;
        };
        let is_next = is_free && queue.ready.first().is_none_or(|(first, _)| place <= *first);
        if !is_next {
            queue.ready.insert((place, subject.clone()));
        }
        is_next
    }

    /// Takes a subject out of those that are ready, as it may not be any longer.
    pub(super) fn leave_ready(&mut self, subject: &Subject) {
        if let (Some(run), Some(queue)) =
            (self.runs.get(subject), self.queues.get_mut(&subject.name))
        {
            queue.ready.remove(&(run.place, subject.clone()));
        }
    }

    /// Removes and returns the subject whose turn it is, if there is a free slot.
    pub(in crate::duty) fn next_ready(&mut self, name: &str) -> Option<Subject> {
        if self.backlog(name) == 0 || !self.has_free_slot(name) {
            return None;
        }
        let (_, subject) = self.queues.get_mut(name)?.ready.pop_first()?;
        Some(subject)
    }
}

/// The order of a key's changes.
impl Duties {
    /// The subject before all changes of this subject's key; none: the subject is no change.
    fn before_changes(subject: &Subject) -> Option<Subject> {
        let Of::Change(key, _) = &subject.of else {
            return None;
        };
        let oldest = Version {
            stamp: Stamp(0),
            node: Id::ZERO,
        };
        Some(Subject {
            name: subject.name.clone(),
            of: Of::Change(key.clone(), oldest),
        })
    }

    /// The oldest change of this subject's key, if that is another subject.
    pub(super) fn oldest_sibling(&self, subject: &Subject) -> Option<Subject> {
        let (oldest, _) = self.runs.range(Self::before_changes(subject)?..).next()?;
        let is_sibling = oldest.name == subject.name && oldest.key() == subject.key();
        (is_sibling && oldest != subject).then(|| oldest.clone())
    }

    /// Whether earlier changes of a key wait or run. A later one is about to begin, so the board
    /// that is first in order lacks those that wait, or is this one. This board adopts them.
    pub(super) fn adopt_earlier(&mut self, subject: &Subject) -> bool {
        let Some(start) = Self::before_changes(subject) else {
            return false;
        };
        let mut has_earlier = false;
        for (_, Run { next, .. }) in self.runs.range_mut(&start..subject).rev() {
            has_earlier = true;
            if let Some(wish) = next
                && std::mem::replace(&mut wish.is_assigned, true)
            {
                break;
            }
        }
        has_earlier
    }

    /// Whether this subject is a change, and another change of its key has begun on this board.
    pub(super) fn is_key_busy(&self, subject: &Subject) -> bool {
        let is_change = |it: &Subject| matches!(it.of, Of::Change(..));
        let mut begun = self.begun_here(&subject.name);
        is_change(subject) && begun.any(|it| is_change(it) && it.key() == subject.key())
    }

    /// Another board still has an earlier change of the key: the run goes back into the queue.
    pub(in crate::duty) fn blocked(&mut self, now: Now, number: u64, ring: &mut dyn Ring) {
        let Some(subject) = self.numbers.get(&number).cloned() else {
            return;
        };
        if let Some(run) = self.runs.get_mut(&subject)
            && let Some(going) = run
                .going
                .take_if(|going| matches!(going.begun, Begun::Telling { .. }))
        {
            run.next.get_or_insert(Wish {
                is_assigned: true,
                not_before: now.time + BLOCKED_TIME,
                ..going.wish
            });
            self.numbers.remove(&number);
        }
        self.look_at(now, &subject, ring);
    }
}
