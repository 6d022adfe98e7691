//! Sweeps: triggers that are called for keys that are there, and not only for those that change.
//!
//! A new trigger is shown every key whose first copy lies on this board. When boards come or go it
//! is shown those whose first copy has come to lie here since. A page of what this board holds is
//! read at a time, and at most twenty calls a second are made.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::{Copies, Duty};
use crate::board::context::{Context, LoadPurpose, Phase, Timer};
use crate::duty::Duties;
use crate::placement::View;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key};
use roundel_base::program::{On, Program, When};
use roundel_base::store::{Load, Loaded, StoreError, Which};
use roundel_base::time::Time;
use roundel_base::version::Version;

/// Items of a page: one second's calls.
const ITEMS_MAX: usize = 20;
/// Twenty calls a second.
const CALL_TIME: Duration = Duration::from_millis(50);
/// A board that has just started thinks itself alone, and the first copy of all it holds.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// A medium that could not be read is read again after this.
const AGAIN_TIME: Duration = Duration::from_secs(10);

/// Where keys lay, and who was there.
#[derive(Clone, Debug)]
struct Layout {
    view: Arc<View>,
    boards: BTreeSet<Id>,
}

impl Layout {
    fn of(cx: &mut Context) -> Option<Layout> {
        let mut boards: BTreeSet<Id> = cx.present_others().into_iter().collect();
        boards.insert(cx.me);
        let view = cx.view()?;
        Some(Layout { view, boards })
    }

    /// The first copy that was there.
    fn first(&self, key: &Key) -> Option<Id> {
        let mut copies = self.view.target(&key.point()).into_iter();
        copies.find(|id| self.boards.contains(id))
    }
}

/// A trigger that goes through the keys that begin so.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Task {
    name: String,
    prefix: String,
    /// Only keys whose first copy has come to lie here.
    only_new: bool,
    after: Option<Key>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    tasks: VecDeque<Task>,
    /// Triggers that have been shown every key, or are about to be.
    known: BTreeMap<String, Version>,
    /// When all tasks were last done.
    before: Option<Layout>,
    is_loading: bool,
    /// The next page is read then.
    next: Time,
}

/// Triggers that sweep, with the beginning of their keys.
fn sweeps(program: &Program) -> impl Iterator<Item = (&str, &str, On, Version)> {
    program.definitions().filter_map(|(slot, it, version)| {
        let duty = it.duty.as_ref()?;
        match &duty.when {
            When::Touched {
                prefix,
                sweep: true,
            }
            | When::Changed {
                prefix,
                sweep: true,
                ..
            } => Some((slot.name.as_str(), prefix.as_str(), duty.on, version)),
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
            // Every key is to be shown anyway.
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

    /// Reads the next page, if it is time and the trigger has worked off the pages before.
    pub(super) fn work(&mut self, cx: &mut Context, machine: &Duties) {
        let is_free = !self.is_loading && cx.phase == Phase::Joined;
        let Some(task) = self.tasks.front().filter(|_| is_free) else {
            return;
        };
        if machine.backlog(&task.name) > ITEMS_MAX {
            // The other triggers sweep meanwhile.
            return self.tasks.rotate_left(1);
        }
        let next = self.next.max(cx.started + SETTLE_TIME);
        if next > cx.now.time {
            return cx.arm(next, Timer::Sweep);
        }
        let page = Load::Heads {
            after: task.after.clone(),
            prefix: task.prefix.clone(),
            which: Which::All,
            items_max: ITEMS_MAX,
            whole_max: 0,
        };
        self.is_loading = true;
        cx.load(page, LoadPurpose::Sweep);
    }

    /// The keys of a page that the first task's trigger is to be shown.
    fn take(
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
            On::One => layout.first(key) == Some(cx.me),
            On::Board(id) => id == cx.me,
            On::Each => true,
        };
        let was_here = |key: &Key| {
            let before = self.before.as_ref().filter(|_| task.only_new);
            before.is_some_and(|before| is_here(before, key))
        };
        let there = heads
            .into_iter()
            .filter(|(key, head)| head.size.is_some() && is_here(&now, key) && !was_here(key));
        let keys = there.map(|(key, head)| (key, head.version)).collect();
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

impl Duty {
    /// A page of what this board holds.
    pub(in crate::board) fn swept(&mut self, cx: &mut Context, loaded: Result<Loaded, StoreError>) {
        self.sweep.is_loading = false;
        let Ok(Loaded::Heads { heads, next }) = loaded else {
            self.sweep.next = cx.now.time + AGAIN_TIME;
            return;
        };
        let program = self.program.clone();
        let taken = self.sweep.take(cx, &program, heads, next);
        let (name, keys) = taken.unwrap_or_default();
        self.sweep.next = cx.now.time + CALL_TIME * keys.len().max(1) as u32;
        for key in keys {
            self.machine
                .handle_swept(cx.now, &name, key, &mut Copies(cx));
        }
    }
}
