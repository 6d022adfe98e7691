//! Linearizability checker for client histories of strong keys (Wing and Gong 1993, with Lowe's
//! memoization). Its tests are in `history_tests`.
//!
//! An operation takes effect at one moment between its call and its reply. An operation without a
//! reply may take effect at any moment after its call, or never.
//!
//! Keys that transactions access together form one object. Any other key is an object by itself.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::Hash;

use roundel_base::time::Time;

/// Number of keys in the largest object.
pub const KEYS_MAX: usize = 3;

/// Identifies a value. Every put writes a unique one.
pub type ValueId = u32;

/// The values of an object's keys.
type State = [Option<ValueId>; KEYS_MAX];

/// An operation on an object with a sequential specification.
pub trait Sequential: Clone + Debug {
    /// The state of the object, which begins as the default.
    type State: Copy + Default + Eq + Hash;
    /// The result that a client receives.
    type Observed: Clone + Debug;

    /// Applies the operation and returns the new state, or `None` if the observed result is
    /// impossible in this state.
    fn apply(&self, state: Self::State, observed: Option<&Self::Observed>) -> Option<Self::State>;
}

/// A step on one key of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOp {
    Put(usize, ValueId),
    Get(usize),
    Remove(usize),
}

/// An atomic client operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operation {
    /// The values that keys must have for `then` to run. `None` requires the key to be missing.
    pub conditions: Vec<(usize, Option<ValueId>)>,
    pub then: Vec<KeyOp>,
    pub otherwise: Vec<KeyOp>,
}

impl From<KeyOp> for Operation {
    fn from(part: KeyOp) -> Self {
        Operation {
            then: vec![part],
            ..Operation::default()
        }
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepResult {
    Put,
    Found(Option<ValueId>),
    /// Whether the key had a value.
    Removed(bool),
}

/// The result that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Index of the first condition that did not hold.
    pub unmet: Option<usize>,
    pub results: Vec<StepResult>,
}

/// One operation in a history, with its times and its result.
#[derive(Clone, Debug)]
pub struct HistoryEntry<Op: Sequential = Operation> {
    pub called: Time,
    pub answered: Time,
    pub op: Op,
    /// `None` if the outcome is unknown.
    pub observed: Option<Op::Observed>,
}

impl KeyOp {
    fn run(self, state: &mut State) -> StepResult {
        match self {
            KeyOp::Put(key, value_id) => {
                state[key] = Some(value_id);
                StepResult::Put
            }
            KeyOp::Get(key) => StepResult::Found(state[key]),
            KeyOp::Remove(key) => StepResult::Removed(state[key].take().is_some()),
        }
    }
}

impl<Op: Sequential> HistoryEntry<Op> {
    fn apply(&self, state: Op::State) -> Option<Op::State> {
        self.op.apply(state, self.observed.as_ref())
    }
}

impl Sequential for Operation {
    type State = State;
    type Observed = Observed;

    fn apply(&self, mut state: State, observed: Option<&Observed>) -> Option<State> {
        let is_unmet = |(key, value_id): &(usize, Option<ValueId>)| state[*key] != *value_id;
        let unmet = self.conditions.iter().position(is_unmet);
        let parts = match unmet {
            None => &self.then,
            Some(_) => &self.otherwise,
        };
        let results = parts.iter().map(|part| part.run(&mut state));
        let is_possible = match observed {
            None => results.count() == parts.len(),
            Some(observed) => {
                observed.unmet == unmet && results.eq(observed.results.iter().copied())
            }
        };
        is_possible.then_some(state)
    }
}

/// Limit on search steps. No history of the simulator needs this many.
const STEPS_MAX: usize = 20_000_000;

/// Checks that the history of one object is linearizable.
///
/// # Errors
/// Lists the entries around the furthest point that any order reached.
pub fn check_linearizable<Op: Sequential>(entries: &[HistoryEntry<Op>]) -> Result<(), String> {
    let mut entries = entries.to_vec();
    entries.sort_by_key(|entry| (entry.called, entry.answered));
    let words = entries.len().div_ceil(64);
    let mut answered_set = vec![0; words];
    for (index, entry) in entries.iter().enumerate() {
        answered_set[index / 64] |= u64::from(entry.observed.is_some()) << (index % 64);
    }
    let mut search = Search {
        entries: &entries,
        done: vec![0; words],
        answered_set,
        visited: HashMap::new(),
        best: 0,
        steps: 0,
    };
    if search.run(0, Op::State::default(), None) {
        return Ok(());
    }
    let is_finished = search.steps < STEPS_MAX;
    let open = entries
        .iter()
        .filter(|entry| entry.observed.is_none())
        .count();
    let around = search.best.saturating_sub(6)..(search.best + 4).min(entries.len());
    let lines = entries[around].iter().map(|entry| {
        let seconds = |at: Time| at.0 as f64 / 1e6;
        let (from, to) = (seconds(entry.called), seconds(entry.answered));
        format!(
            "\n  {from:.3} to {to:.3} {:?}: {:?}",
            entry.op, entry.observed
        )
    });
    let lines: String = lines.collect();
    assert!(
        is_finished,
        "the search is too long: {} of {} deeds, {open} of them never answered, up to{lines}",
        search.best,
        entries.len(),
    );
    Err(format!("no order explains{lines}"))
}

/// A set of history entries, with one bit for each.
type EntrySet = Vec<u64>;

/// The answered entries applied so far, the state, and the state before an unanswered entry.
type Visit<State> = (EntrySet, State, Option<State>);

struct Search<'a, Op: Sequential> {
    entries: &'a [HistoryEntry<Op>],
    done: EntrySet,
    /// The entries that have a reply.
    answered_set: EntrySet,
    /// Memo of visited states. Each has the full set of applied entries for each path there.
    visited: HashMap<Visit<Op::State>, Vec<EntrySet>>,
    best: usize,
    steps: usize,
}

impl<Op: Sequential> Search<'_, Op> {
    fn is_done(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    /// Returns false if this state was already reached with a subset of the same unanswered
    /// entries. Those are optional, so the earlier visit could do everything that this one can.
    fn is_new(&mut self, state: Op::State, before: Option<Op::State>) -> bool {
        let answered_set = self.done.iter().zip(&self.answered_set).map(|(a, b)| a & b);
        let paths = self
            .visited
            .entry((answered_set.collect(), state, before))
            .or_default();
        let is_within = |path: &EntrySet| path.iter().zip(&self.done).all(|(a, b)| a & !b == 0);
        let is_new = !paths.iter().any(is_within);
        if is_new {
            paths.push(self.done.clone());
        }
        is_new
    }

    /// Whether the entries from `first` on can be linearized starting at `state`. `before` is the
    /// state before the last applied entry, if that entry had no reply.
    fn run(&mut self, mut first: usize, state: Op::State, before: Option<Op::State>) -> bool {
        while first < self.entries.len() && self.is_done(first) {
            first += 1;
        }
        self.steps += 1;
        if self.steps >= STEPS_MAX || !self.is_new(state, before) {
            return false;
        }
        let rest = first..self.entries.len();
        let mut open: Vec<usize> = rest.filter(|index| !self.is_done(*index)).collect();
        // Try answered entries first: few unanswered ones take effect.
        open.sort_by_key(|index| self.entries[*index].observed.is_none());
        let answered_set = open.iter().map(|index| &self.entries[*index]);
        let answered_set = answered_set.filter(|entry| entry.observed.is_some());
        let next = open
            .iter()
            .find(|index| self.entries[**index].observed.is_some());
        self.best = self.best.max(next.copied().unwrap_or(self.entries.len()));
        // An entry called after the earliest pending reply cannot come next.
        let Some(horizon) = answered_set.map(|entry| entry.answered).min() else {
            return true;
        };
        for index in open {
            let entry = &self.entries[index];
            if entry.called > horizon {
                continue;
            }
            // Skip an unanswered entry that changes nothing.
            let after = entry.apply(state);
            let Some(after) = after.filter(|after| entry.observed.is_some() || *after != state)
            else {
                continue;
            };
            // Skip an order that is also tried without the preceding unanswered entry, which may
            // come later or never.
            let without = before.and_then(|before| Some((before, entry.apply(before)?)));
            let is_answered = entry.observed.is_some();
            let only_reads = |before, then| is_answered && then == before && after == state;
            if without.is_some_and(|(before, then)| then == after || only_reads(before, then)) {
                continue;
            }
            self.done[index / 64] |= 1 << (index % 64);
            let before = entry.observed.is_none().then_some(state);
            if self.run(first, after, before) {
                return true;
            }
            self.done[index / 64] &= !(1 << (index % 64));
        }
        false
    }
}
