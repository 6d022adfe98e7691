//! Sweeps: call triggers for existing keys, not only for keys that change.
//!
//! A new trigger is called for every key whose first online replica is this board. After a
//! membership change it is called for the keys that have moved here since. The sweep loads one page
//! of local keys at a time and makes at most twenty calls a second.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::{ReplicaLookup, Scheduling};
use crate::board::context::{Context, LoadPurpose, Phase, Timer};
use crate::placement::View;
use crate::schedule::Scheduler;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key};
use roundel_base::program::{On, Program, When};
use roundel_base::store::{ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Version;

/// Items per page: the calls of one second.
const ITEMS_MAX: usize = 20;
/// Interval per call, for twenty calls a second.
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay after startup. At first a board considers itself alone, and thus the first replica of all
/// its keys.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Delay before a failed load is retried.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// A placement, and the boards that were online at that time.
#[derive(Clone, Debug)]
struct Layout {
    view: Arc<View>,
    boards: BTreeSet<Id>,
}

impl Layout {
    fn of(cx: &mut Context) -> Option<Layout> {
        let mut boards: BTreeSet<Id> = cx.online_peers().into_iter().collect();
        boards.insert(cx.me);
        let view = cx.view()?;
        Some(Layout { view, boards })
    }

    /// Returns the first online replica of a key.
    fn first_replica(&self, key: &Key) -> Option<Id> {
        let mut copies = self.view.target(&key.point()).into_iter();
        copies.find(|id| self.boards.contains(id))
    }
}

/// A sweep of one trigger over the keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Task {
    name: String,
    prefix: String,
    /// Restricts the sweep to keys whose first online replica has become this board.
    only_new: bool,
    after: Option<Key>,
}

/// The queue and progress of this board's sweeps.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    tasks: VecDeque<Task>,
    /// Triggers whose full sweep is complete or queued.
    known: BTreeMap<String, Version>,
    /// The layout at the time when the task queue was last empty.
    before: Option<Layout>,
    is_loading: bool,
    /// The earliest time to load the next page.
    next: Time,
}

/// Returns the triggers that sweep, with their key prefixes.
fn sweeps(program: &Program) -> impl Iterator<Item = (&str, &str, On, Version)> {
    program.definitions().filter_map(|(slot, it, version)| {
        let schedule = it.duty.as_ref()?;
        match &schedule.when {
            When::Touched {
                prefix,
                sweep: true,
            }
            | When::Changed {
                prefix,
                sweep: true,
                ..
            } => Some((slot.name.as_str(), prefix.as_str(), schedule.on, version)),
            _ => None,
        }
    })
}

impl Sweep {
    pub(super) fn program_changed(&mut self, cx: &mut Context, program: &Program) {
        let now = sweeps(program).map(|(name, _, _, version)| (name.to_owned(), version));
        let before = std::mem::replace(&mut self.known, now.collect());
        self.tasks
            .retain(|task| self.known.contains_key(&task.name));
        for (name, prefix, _, version) in sweeps(program) {
            if before.get(name) != Some(&version) {
                self.add(name, prefix, false);
            }
        }
        if self.before.is_none() && !self.known.is_empty() {
            self.before = Layout::of(cx);
        }
    }

    pub(super) fn boards_changed(&mut self, program: &Program) {
        if self.before.is_none() {
            // The first sweep covers every key anyway.
            return;
        }
        for (name, prefix, ..) in sweeps(program) {
            self.add(name, prefix, true);
        }
    }

    fn add(&mut self, name: &str, prefix: &str, only_new: bool) {
        let task = Task {
            name: name.to_owned(),
            prefix: prefix.to_owned(),
            only_new,
            after: None,
        };
        if !self.tasks.contains(&task) {
            self.tasks.push_back(task);
        }
    }

    /// Loads the next page if it is due and the trigger has processed the earlier pages.
    pub(super) fn load_next_page(&mut self, cx: &mut Context, machine: &Scheduler) {
        let is_free = !self.is_loading && cx.phase == Phase::Joined;
        let Some(task) = self.tasks.front().filter(|_| is_free) else {
            return;
        };
        if machine.backlog(&task.name) > ITEMS_MAX {
            // Let the other triggers sweep meanwhile.
            return self.tasks.rotate_left(1);
        }
        let next = self.next.max(cx.started + SETTLE_TIME);
        if next > cx.now.time {
            return cx.arm(next, Timer::Sweep);
        }
        let page = Load::Heads {
            after: task.after.clone(),
            prefix: task.prefix.clone(),
            which: ItemFilter::Client,
            items_max: ITEMS_MAX,
            whole_max: 0,
        };
        self.is_loading = true;
        cx.load(page, LoadPurpose::Sweep);
    }

    /// Returns the first task's trigger and the keys of a page to call it for.
    fn select_keys(
        &mut self,
        cx: &mut Context,
        program: &Program,
        heads: Vec<(Key, Head)>,
        next: Option<Key>,
    ) -> Option<(String, Vec<(Key, Version)>)> {
        let mut task = self.tasks.pop_front()?;
        let now = Layout::of(cx)?;
        let (.., on, _) = sweeps(program).find(|(name, ..)| *name == task.name)?;
        let name = task.name.clone();
        let is_here = |layout: &Layout, key: &Key| match on {
            On::One => layout.first_replica(key) == Some(cx.me),
            On::Board(id) => id == cx.me,
            On::Each => true,
        };
        let was_here = |key: &Key| {
            let before = self.before.as_ref().filter(|_| task.only_new);
            before.is_some_and(|before| is_here(before, key))
        };
        let selected = heads
            .into_iter()
            .filter(|(_, head)| head.size.is_some() && !cx.is_expired(&head.version))
            .filter(|(key, _)| is_here(&now, key) && !was_here(key));
        let keys = selected.map(|(key, head)| (key, head.version)).collect();
        match next {
            Some(after) => {
                task.after = Some(after);
                self.tasks.push_front(task);
            }
            None if self.tasks.is_empty() => self.before = Some(now),
            None => {}
        }
        Some((name, keys))
    }
}

impl Scheduling {
    /// Handles a loaded page of local keys.
    pub(in crate::board) fn on_sweep_page(
        &mut self,
        cx: &mut Context,
        loaded: Result<Loaded, StoreError>,
    ) {
        self.sweep.is_loading = false;
        let Ok(Loaded::Heads { heads, next }) = loaded else {
            self.sweep.next = cx.now.time + RETRY_TIME;
            return;
        };
        let program = self.program.clone();
        let selection = self.sweep.select_keys(cx, &program, heads, next);
        let (name, keys) = selection.unwrap_or_default();
        self.sweep.next = cx.now.time + CALL_INTERVAL * keys.len().max(1) as u32;
        for key in keys {
            self.machine
                .handle_swept(cx.certain_now(), &name, key, &mut ReplicaLookup(cx));
        }
    }
}
