//! The strong keys: a pure function of the entries that are decided.
//!
//! Every voter applies the same entries in the same order and so has the same keys, leases and
//! answers. No clock is asked: a lease ends by an entry of the leader.

mod answer;
mod assumption;
mod change;
mod legacy;
mod ordinary;
mod row;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::LOCKS;
use roundel_base::strong::capacity::Limit;
use roundel_base::strong::request::{
    Answer, Call, Condition, Outcome, Request, Revision, Seen, Step, Tenure, Tie, Transaction,
};

use answer::Answers;
use change::Changes;
use legacy::Legacies;
use row::{Name, Unsaved};

pub use row::{Damaged, Row};

/// Strong keys: each voter has all of them in memory.
const ITEMS_MAX: usize = Limit::Keys.max() as usize;
/// Bytes of their names and values.
const BYTES_MAX: usize = Limit::Bytes.max() as usize;
/// Bytes of the values that a transaction reads: its answer is kept until it was heard.
pub(crate) const READ_BYTES_MAX: usize = 512 * 1_024;
/// Bytes of the changes of one entry that a watcher is sent: they fit a frame with its envelope.
const ENTRY_CHANGES_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;
/// Bytes that a change takes in a message beside its key and value: lengths, tags and revision.
const CHANGE_OVERHEAD_BYTES: usize = 16;
/// Leases, keys with a time to live among them.
const LEASES_MAX: usize = Limit::Leases.max() as usize;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    value: Value,
    revision: Revision,
    lease: Option<Revision>,
}

impl Item {
    fn bytes(&self, key: &Key) -> usize {
        size(key, &self.value)
    }
}

fn size(key: &Key, value: &Value) -> usize {
    key.as_str().len() + value.bytes().len()
}

/// Of leases of more seconds it is kept how many quarters have passed: a leader that has just begun
/// knows no more than that.
const SHORT_LEASE_S: u32 = 300;

/// How a lease stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// The seconds that it was granted for.
    pub ttl_s: u32,
    /// Quarters of that which have passed since it was renewed last.
    pub passed: u8,
}

impl Term {
    /// A lease that has just been granted, or renewed.
    pub fn new(ttl_s: u32) -> Self {
        Term { ttl_s, passed: 0 }
    }

    /// The time after which it is to be looked at: another quarter has passed then, or all of it.
    pub fn step(&self) -> Duration {
        let whole = Duration::from_secs(self.ttl_s.into());
        match self.ttl_s > SHORT_LEASE_S {
            true => whole / 4,
            false => whole,
        }
    }

    /// The term after that time; none: the lease is over.
    pub fn next(self) -> Option<Self> {
        let passed = self.passed + 1;
        let goes_on = self.ttl_s > SHORT_LEASE_S && passed < 4;
        goes_on.then_some(Term { passed, ..self })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Lease {
    term: Term,
    /// The key that it was granted with. The lease is over when that is removed.
    key: Key,
    /// All that goes with it.
    keys: BTreeSet<Key>,
}

impl Lease {
    fn new(ttl_s: u32, key: Key) -> Self {
        Lease {
            term: Term::new(ttl_s),
            key,
            keys: BTreeSet::new(),
        }
    }
}

/// An entry of a later release. Whoever cannot read it must not pass over it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "another voter runs a later release, whose entries this one cannot read; update this board"
)]
pub struct Unreadable;

/// The keys.
#[derive(Clone, Debug)]
pub struct State {
    revision: Revision,
    items: BTreeMap<Key, Item>,
    leases: BTreeMap<Revision, Lease>,
    answers: Answers,
    changes: Changes,
    legacies: Legacies,
    /// Keys that had no room, and when that was found.
    ordinary: BTreeMap<Key, Revision>,
    bytes: usize,
    /// Ordinary items of such names were looked for, and are here.
    has_adopted: bool,
    /// Rows that differ from those on the card.
    unsaved: Unsaved,
}

impl State {
    /// No keys, as of a revision.
    pub fn new(revision: Revision) -> Self {
        State {
            revision,
            items: BTreeMap::new(),
            leases: BTreeMap::new(),
            answers: Answers::default(),
            changes: Changes::new(revision),
            legacies: Legacies::default(),
            ordinary: BTreeMap::new(),
            bytes: 0,
            has_adopted: false,
            unsaved: Unsaved::default(),
        }
    }

    /// The last entry that is applied.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// What is under a key.
    pub fn get(&self, key: &Key) -> Option<(&Value, Revision)> {
        self.items.get(key).map(|item| (&item.value, item.revision))
    }

    /// The seconds that a lease was granted for; none: it is over.
    pub fn lease(&self, lease: Revision) -> Option<u32> {
        self.leases.get(&lease).map(|lease| lease.term.ttl_s)
    }

    /// How long a key stays; none: it goes with no lease.
    pub fn tenure(&self, key: &Key) -> Option<Tenure> {
        let lease = self.leases.get(&self.items.get(key)?.lease?)?;
        Some(Tenure {
            ttl_s: lease.term.ttl_s,
            is_locked: lease.key.as_str().starts_with(LOCKS),
        })
    }

    /// What became of a call, as long as its board may ask.
    pub fn answer(&self, board: Id, call: u64) -> Option<&Answer> {
        self.answers.kept.get(&(board, call))
    }

    /// Calls of this start of a board are not run any more: it has started again.
    pub fn is_past(&self, board: Id, start: u64) -> bool {
        let caller = self.answers.callers.get(&board);
        caller.is_some_and(|caller| start < caller.start)
    }

    /// The leases, and how each stands.
    pub fn leases(&self) -> impl Iterator<Item = (Revision, Term)> {
        self.leases.iter().map(|(lease, it)| (*lease, it.term))
    }

    /// Keys, and bytes of their names and values.
    pub fn size(&self) -> (usize, usize) {
        (self.items.len(), self.bytes)
    }

    /// Ordinary items of such names were looked for, and are here.
    pub fn has_adopted(&self) -> bool {
        self.has_adopted
    }

    /// What changed below a prefix after a revision. Whoever has seen nothing yet, or nothing for
    /// too long, is told of all keys in their order, as many as fit a page. So is a watcher whose
    /// revision is not part of this history.
    ///
    /// A revision is the cursor, so the changes of one entry are never split. If they exceed a
    /// frame, as when a lease with many keys ends, the watcher gets the list of all keys instead.
    pub fn changes(&self, prefix: &str, since: Option<Revision>, bytes_max: usize) -> Seen {
        let since = since.filter(|since| *since <= self.revision);
        let Some(changes) = since.and_then(|since| self.changes.after(since, prefix)) else {
            return self.page(prefix, None, bytes_max);
        };
        let mut changes: Vec<_> = changes.into_iter().collect();
        changes.sort_by_key(|(_, at)| *at);
        let mut items: Vec<(Key, Option<Value>, Revision)> = Vec::new();
        let (mut bytes, mut since) = (0, self.revision);
        for entry in changes.chunk_by(|(_, one), (_, other)| one == other) {
            let value = |key| self.items.get(key).map(|item: &Item| &item.value);
            let sizes = entry
                .iter()
                .map(|(key, _)| value(key).map_or(key.as_str().len(), |value| size(key, value)));
            bytes += sizes.sum::<usize>();
            if let Some((_, _, last)) = items.last().filter(|_| bytes > bytes_max) {
                since = *last;
                break;
            }
            if bytes + entry.len() * CHANGE_OVERHEAD_BYTES > ENTRY_CHANGES_BYTES_MAX {
                return self.page(prefix, None, bytes_max);
            }
            items.extend(
                entry
                    .iter()
                    .map(|(key, at)| (key.clone(), value(key).cloned(), *at)),
            );
        }
        Seen {
            items,
            ordinary: Vec::new(),
            leased: BTreeMap::new(),
            whole: false,
            since,
            next: None,
        }
    }

    /// Keys below a prefix that come after one, as many as fit a page.
    pub fn page(&self, prefix: &str, after: Option<&Key>, bytes_max: usize) -> Seen {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.items.range::<Key, _>((from, Bound::Unbounded));
        let mut bytes = 0;
        let mut items: Vec<(Key, Option<Value>, Revision)> = Vec::new();
        let mut next = None;
        for (key, item) in rest.filter(|(key, _)| key.as_str().starts_with(prefix)) {
            bytes += item.bytes(key);
            if bytes > bytes_max && !items.is_empty() {
                next = items.last().map(|(key, _, _)| key.clone());
                break;
            }
            items.push((key.clone(), Some(item.value.clone()), item.revision));
        }
        let leased = items
            .iter()
            .filter_map(|(key, ..)| Some((key.clone(), self.tenure(key)?)));
        let leased = leased.collect();
        let mut seen = Seen {
            items,
            ordinary: Vec::new(),
            leased,
            whole: true,
            since: self.revision,
            next,
        };
        self.add_ordinary(&mut seen, prefix, after);
        seen
    }

    /// An entry with this revision asks nothing of the keys.
    pub fn pass(&mut self, revision: Revision) {
        self.revision = revision;
    }

    /// Continues in a new epoch. Watchers may have seen changes that were lost with the old one, so
    /// each of them is sent all keys.
    pub fn begin_epoch(&mut self, revision: Revision) {
        self.revision = revision;
        self.changes = Changes::new(revision);
    }

    /// Applies the entry with this revision. Returns whose call it was, and its number.
    ///
    /// # Errors
    /// [`Unreadable`] when this release does not know what it asks for. Nothing has happened then.
    pub fn apply(&mut self, revision: Revision, entry: &[u8]) -> Result<(Id, u64), Unreadable> {
        let (call, rest) = postcard::take_from_bytes::<Call>(entry).map_err(|_| Unreadable)?;
        if !rest.is_empty() {
            return Err(Unreadable);
        }
        self.revision = revision;
        let (runs, answered) = self.answers.admit(&call);
        for number in answered {
            self.unsaved.end(Name::Answer(call.board, number));
        }
        self.unsaved.change(Name::Caller(call.board));
        if runs {
            let answer = self.act(call.request);
            self.answers.kept.insert((call.board, call.number), answer);
            self.unsaved.begin(Name::Answer(call.board, call.number));
        }
        Ok((call.board, call.number))
    }

    /// Does what a request asks, as of the last revision. Nobody remembers the answer.
    pub fn act(&mut self, request: Request) -> Answer {
        match request {
            Request::Transact(transaction) => self.transact(transaction),
            Request::End(leases) => {
                let ended = leases.into_iter().filter(|lease| self.end(*lease, None));
                Answer::Ended(ended.count())
            }
            Request::Adopt { items, is_last } => {
                self.take_over(items);
                self.has_adopted |= is_last;
                self.unsaved.change(Name::Adopted);
                Answer::Ended(0)
            }
            Request::Inherit(legacy) => match self.inherit(legacy) {
                Some(standing) => Answer::Inherited(standing),
                None => Answer::Full,
            },
            Request::Pass(quarters) => {
                for (lease, passed) in quarters {
                    self.pass_quarters(lease, passed);
                }
                Answer::Ended(0)
            }
        }
    }

    /// Keys that go with no lease, in their order.
    pub fn free_items(&self) -> impl Iterator<Item = (&Key, &Value, Revision)> {
        let free = self.items.iter().filter(|(_, item)| item.lease.is_none());
        free.map(|(key, item)| (key, &item.value, item.revision))
    }

    fn transact(&mut self, transaction: Transaction) -> Answer {
        let unmet = transaction
            .conditions
            .into_iter()
            .find_map(|condition| self.unmet(condition));
        let steps = match unmet {
            None => transaction.then,
            Some(_) => transaction.otherwise,
        };
        let over = steps.iter().find_map(|step| match step {
            Step::Put(_, _, Tie::Lease(lease)) if !self.leases.contains_key(lease) => Some(*lease),
            _ => None,
        });
        if let Some(lease) = over {
            return Answer::Over(lease);
        }
        let granted = steps.iter().find_map(|step| match step {
            Step::Put(key, _, Tie::Granted(ttl_s)) => Some(Lease::new(*ttl_s, key.clone())),
            _ => None,
        });
        let reads = steps.iter().filter_map(|step| match step {
            Step::Get(key) => self.items.get(key).map(|item| item.value.bytes().len()),
            Step::Put(..) | Step::Remove(_) => None,
        });
        let reads_too_much = steps.len() > 1 && reads.sum::<usize>() > READ_BYTES_MAX;
        if reads_too_much
            || !self.has_room(&steps)
            || granted.is_some() && self.leases.len() >= LEASES_MAX
        {
            return Answer::Full;
        }
        if let Some(lease) = granted {
            self.leases.insert(self.revision, lease);
            self.unsaved.begin(Name::Lease(self.revision));
        }
        Answer::Done {
            revision: self.revision,
            unmet,
            results: steps.into_iter().map(|step| self.run(step)).collect(),
        }
    }

    fn unmet(&self, condition: Condition) -> Option<(Condition, Option<Revision>)> {
        let (is_met, now) = match &condition {
            Condition::Held(lease) => (self.leases.contains_key(lease), None),
            Condition::Version(key, version) => {
                let now = self.version(key);
                (now == *version, now)
            }
        };
        (!is_met).then_some((condition, now))
    }

    /// What the steps leave fits, or takes no more than there was before.
    fn has_room(&self, steps: &[Step]) -> bool {
        let mut after = BTreeMap::new();
        for step in steps {
            match step {
                Step::Put(key, value, _) => after.insert(key, Some(size(key, value))),
                Step::Remove(key) => after.insert(key, None),
                Step::Get(_) => None,
            };
        }
        let old = |key: &Key| self.items.get(key).map(|item| item.bytes(key));
        let before: Vec<_> = after.keys().filter_map(|key| old(key)).collect();
        let after: Vec<_> = after.values().flatten().copied().collect();
        let fits = |now: usize, before: usize, after: usize, most: usize| {
            after <= before || now - before + after <= most
        };
        let (was, will_be) = (before.iter().sum(), after.iter().sum());
        fits(self.bytes, was, will_be, BYTES_MAX)
            && fits(self.items.len(), before.len(), after.len(), ITEMS_MAX)
    }

    fn run(&mut self, step: Step) -> Outcome {
        match step {
            Step::Get(key) => {
                let found = self.get(&key);
                Outcome::Found(found.map(|(value, revision)| (value.clone(), revision)))
            }
            Step::Remove(key) => Outcome::Removed(self.remove(&key)),
            Step::Put(key, value, tie) => {
                let lease = match tie {
                    Tie::Free => None,
                    Tie::Granted(_) => Some(self.revision),
                    Tie::Lease(lease) => Some(lease),
                };
                self.put(key, value, lease);
                Outcome::Put
            }
        }
    }

    fn put(&mut self, key: Key, value: Value, lease: Option<Revision>) {
        self.end_ordinary(&key);
        let was_there = self.take(&key, lease);
        if let Some(lease) = lease {
            // An earlier step may have ended it: what would go with it is gone at once.
            let Some(lease) = self.leases.get_mut(&lease) else {
                if was_there {
                    self.changes.note(self.revision, &key);
                }
                return;
            };
            lease.keys.insert(key.clone());
        }
        let item = Item {
            value,
            revision: self.revision,
            lease,
        };
        self.changes.note(self.revision, &key);
        self.bytes += item.bytes(&key);
        self.items.insert(key, item);
    }

    fn remove(&mut self, key: &Key) -> bool {
        let was_there = self.take(key, None);
        if was_there {
            self.changes.note(self.revision, key);
        }
        self.end_ordinary(key) || was_there
    }

    /// Takes a key out. A lease that was granted with it is over, unless it is the one that stays.
    fn take(&mut self, key: &Key, stays: Option<Revision>) -> bool {
        self.unsaved.change(Name::Item(key.clone()));
        let Some(item) = self.items.remove(key) else {
            return false;
        };
        self.bytes -= item.bytes(key);
        if let Some(lease) = item.lease.filter(|lease| Some(*lease) != stays) {
            let is_first = self.leases.get_mut(&lease).is_some_and(|lease| {
                lease.keys.remove(key);
                lease.key == *key
            });
            if is_first {
                self.end(lease, Some(key));
            }
        }
        true
    }

    fn pass_quarters(&mut self, lease: Revision, passed: u8) {
        if let Some(it) = self.leases.get_mut(&lease) {
            it.term.passed = passed.min(3);
            self.unsaved.change(Name::Lease(lease));
        }
    }

    /// Ends a lease, with all keys that go with it but one, which is being dealt with.
    fn end(&mut self, lease: Revision, but: Option<&Key>) -> bool {
        let Some(ended) = self.leases.remove(&lease) else {
            return false;
        };
        self.unsaved.end(Name::Lease(lease));
        for key in ended.keys.iter().filter(|key| Some(*key) != but) {
            self.remove(key);
        }
        true
    }

    /// # Panics
    /// When the keys and the leases contradict each other.
    pub fn check_invariants(&self) {
        let bytes: usize = self.items.iter().map(|(key, item)| item.bytes(key)).sum();
        assert_eq!(self.bytes, bytes, "each byte is counted once");
        for (key, item) in &self.items {
            assert!(!self.is_ordinary(key), "{key} is both");
            let lease = item.lease.map(|lease| self.leases.get(&lease));
            let knows_it = |lease: Option<&Lease>| lease.is_some_and(|it| it.keys.contains(key));
            assert!(
                lease.is_none_or(knows_it),
                "{key} goes with a lease that is over"
            );
        }
        let tied = self
            .items
            .values()
            .filter(|item| item.lease.is_some())
            .count();
        let listed: usize = self.leases.values().map(|lease| lease.keys.len()).sum();
        assert_eq!(tied, listed, "a lease names keys that are gone");
    }
}
