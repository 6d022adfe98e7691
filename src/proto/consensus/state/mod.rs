//! The state machine of the strong keys: a pure function of the committed entries.
//!
//! Every voter applies the same entries in the same order, and so has the same keys, leases and
//! results. No clock is read: a lease ends through an entry that the leader proposes.

mod dropped;
mod dry_run;
mod etcd;
mod history;
mod item;
mod lease;
mod merge;
mod ordinary;
mod result_cache;
mod row;
mod row_name;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use roundel_base::call::{PageRequest, directed};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::LOCKS;
use roundel_base::strong::capacity::Limit;
use roundel_base::strong::etcd::LeaseId;
use roundel_base::strong::request::{
    Answer, Call, Condition, LeaseBinding, LeaseInfo, Outcome, Request, Revision, Step,
    Transaction, WatchPage,
};

use history::Changes;
use item::Item;
pub use lease::LeaseAge;
use lease::{Lease, LeaseOwner};
use merge::Merges;
use result_cache::ResultCache;
use row_name::{DirtyRows, RowName};

pub use row::{Damaged, Row};

/// The maximum number of strong keys. Each voter holds all of them in memory.
const ITEMS_MAX: usize = Limit::Keys.max() as usize;
/// The maximum bytes of all keys and values.
const BYTES_MAX: usize = Limit::Bytes.max() as usize;
/// The maximum bytes that a transaction reads. Its result is cached until the caller has received
/// it.
pub(crate) const READ_BYTES_MAX: usize = 512 * 1_024;
/// The maximum bytes of one entry's changes that are sent to a watcher: they fit a frame with its
/// envelope.
const ENTRY_CHANGES_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;
/// The bytes that a change takes in a message besides its key and value: lengths, tags and
/// revision.
const CHANGE_OVERHEAD_BYTES: usize = 16;
/// The maximum number of leases, including those of keys with a time to live.
const LEASES_MAX: usize = Limit::Leases.max() as usize;

fn size(key: &Key, value: &Value) -> usize {
    key.as_str().len() + value.bytes().len()
}

/// The entry was written by a later release. A voter that cannot read it must not skip it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "another voter runs a newer release, whose log entries this board cannot read; update this \
     board"
)]
pub struct Unreadable;

/// The strong keys, their leases and the cached results of calls.
#[derive(Clone, Debug)]
pub struct State {
    revision: Revision,
    items: BTreeMap<Key, Arc<Item>>,
    /// By the revision that granted them.
    leases: BTreeMap<Revision, Lease>,
    /// The leases of etcd's API, by id.
    grants: BTreeMap<LeaseId, Revision>,
    results: ResultCache,
    changes: Changes,
    merges: Merges,
    /// Ordinary keys that could not be adopted for lack of room, with the revision of the attempt.
    ordinary: BTreeMap<Key, Revision>,
    bytes: usize,
    /// The ordinary items with the names of strong keys have been searched for and adopted.
    has_adopted: bool,
    /// The entry `Raise` has been applied.
    is_raised: bool,
    /// Rows that differ from the stored ones.
    unsaved: DirtyRows,
}

impl State {
    /// Creates an empty state at a revision.
    pub fn new(revision: Revision) -> Self {
        State {
            revision,
            items: BTreeMap::new(),
            leases: BTreeMap::new(),
            grants: BTreeMap::new(),
            results: ResultCache::default(),
            changes: Changes::of_new_keys(revision),
            merges: Merges::default(),
            ordinary: BTreeMap::new(),
            bytes: 0,
            has_adopted: false,
            is_raised: false,
            unsaved: DirtyRows::default(),
        }
    }

    /// The revision of the last applied entry.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns a key's value and revision.
    pub fn get(&self, key: &Key) -> Option<(&Value, Revision)> {
        self.items.get(key).map(|item| (&item.value, item.revision))
    }

    /// Returns a lease's time to live in seconds, or `None` if it has ended.
    pub fn lease(&self, lease: Revision) -> Option<u32> {
        self.leases.get(&lease).map(|lease| lease.age.ttl_s)
    }

    /// Returns the revision that has granted the lease of a key, or `None` if it has none.
    pub fn lease_of(&self, key: &Key) -> Option<Revision> {
        self.items.get(key)?.lease
    }

    /// Iterates over the revisions of the keys' last writes.
    pub fn revisions(&self) -> impl Iterator<Item = Revision> {
        self.items.values().map(|item| item.revision)
    }

    /// Returns the lease of a key, or `None` if it has none.
    pub fn lease_info(&self, key: &Key) -> Option<LeaseInfo> {
        let lease = self.leases.get(&self.items.get(key)?.lease?)?;
        Some(LeaseInfo {
            ttl_s: lease.age.ttl_s,
            is_locked: lease
                .key()
                .is_some_and(|key| key.as_str().starts_with(LOCKS)),
        })
    }

    /// Returns the result of a call, for as long as its board may retry.
    pub fn answer(&self, board: Id, call: u64) -> Option<&Answer> {
        self.results.cached.get(&(board, call))
    }

    /// Whether a board has restarted since boot `start`, so that calls of that boot are no longer
    /// applied.
    pub fn is_earlier_boot(&self, board: Id, start: u64) -> bool {
        let caller = self.results.callers.get(&board);
        caller.is_some_and(|caller| start < caller.boot)
    }

    /// Iterates over the leases and their ages.
    pub fn leases(&self) -> impl Iterator<Item = (Revision, LeaseAge)> {
        self.leases.iter().map(|(lease, it)| (*lease, it.age))
    }

    /// Returns the number of keys, and the bytes of all keys and values.
    pub fn size(&self) -> (usize, usize) {
        (self.items.len(), self.bytes)
    }

    /// Whether the ordinary items with the names of strong keys have been adopted.
    pub fn has_adopted(&self) -> bool {
        self.has_adopted
    }

    /// Whether the entry `Raise` has been applied.
    pub fn is_raised(&self) -> bool {
        self.is_raised
    }

    /// Returns the changes below a prefix after a revision. A watcher without a revision, or with
    /// one that is too old or not part of this history, gets the first page of all keys instead.
    ///
    /// A revision is the cursor, so the changes of one entry are never split. If they exceed a
    /// frame, as when a lease with many keys ends, the watcher gets the list of all keys instead.
    pub fn changes(&self, prefix: &str, since: Option<Revision>, bytes_max: usize) -> WatchPage {
        let since = since.filter(|since| *since <= self.revision);
        let Some(changes) = since.and_then(|since| self.changes.after(since, prefix)) else {
            return self.page(prefix, None, bytes_max);
        };
        let mut changes: Vec<_> = changes.into_iter().collect();
        changes.sort_by_key(|(_, at)| *at);
        let mut items: Vec<(Key, Option<Value>, Revision)> = Vec::new();
        let (mut bytes, mut since) = (0, self.revision);
        for entry in changes.chunk_by(|(_, one), (_, other)| one == other) {
            let value = |key| self.items.get(key).map(|item: &Arc<Item>| &item.value);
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
        WatchPage {
            items,
            ordinary: Vec::new(),
            leased: BTreeMap::new(),
            whole: false,
            since,
            next: None,
        }
    }

    /// Returns a page of the keys below a prefix, starting after `after`. It has own keys if and
    /// only if `after` is one, which no client can name.
    pub fn page(&self, prefix: &str, after: Option<&Key>, bytes_max: usize) -> WatchPage {
        let request = PageRequest {
            prefix: prefix.into(),
            after: after.cloned(),
            ..PageRequest::default()
        };
        self.list(&request, bytes_max)
    }

    /// Like [`Self::page`], in either direction. Only the bound at which the page starts applies.
    pub fn list(&self, request: &PageRequest, bytes_max: usize) -> WatchPage {
        let (prefix, after) = (&request.prefix, request.after.as_ref());
        let rest = directed(
            self.items.range::<Key, _>(remaining(request)),
            request.is_reverse,
        );
        let mut bytes = 0;
        let mut items: Vec<(Key, Option<Value>, Revision)> = Vec::new();
        let mut next = None;
        let is_own = after.is_some_and(Key::is_own);
        let is_listed = |key: &Key| key.is_own() == is_own && key.as_str().starts_with(prefix);
        for (key, item) in rest.filter(|(key, _)| is_listed(key)) {
            bytes += item.bytes(key);
            if bytes > bytes_max && !items.is_empty() {
                next = items.last().map(|(key, _, _)| key.clone());
                break;
            }
            items.push((key.clone(), Some(item.value.clone()), item.revision));
        }
        let leased = items
            .iter()
            .filter_map(|(key, ..)| Some((key.clone(), self.lease_info(key)?)));
        let leased = leased.collect();
        let mut page = WatchPage {
            items,
            ordinary: Vec::new(),
            leased,
            whole: true,
            since: self.revision,
            next,
        };
        self.add_ordinary(&mut page, request);
        page
    }

    /// Advances the revision for an entry that does not affect the keys.
    pub fn skip_entry(&mut self, revision: Revision) {
        self.revision = revision;
    }

    /// Continues in a new epoch. Watchers may have seen changes that were lost with the old one, so
    /// each of them is sent all keys.
    pub fn begin_epoch(&mut self, revision: Revision) {
        self.revision = revision;
        self.changes = Changes::new(revision);
    }

    /// Applies the entry with this revision. Returns the board and the number of its call.
    ///
    /// # Errors
    /// [`Unreadable`] if this release cannot decode the entry. The state is then unchanged.
    pub fn apply(&mut self, revision: Revision, entry: &[u8]) -> Result<(Id, u64), Unreadable> {
        let (call, rest) = postcard::take_from_bytes::<Call>(entry).map_err(|_| Unreadable)?;
        if !rest.is_empty() {
            return Err(Unreadable);
        }
        self.revision = revision;
        let (is_new, answered) = self.results.admit(&call);
        for number in answered {
            self.unsaved
                .mark_removed(RowName::Answer(call.board, number));
        }
        self.unsaved.mark_changed(RowName::Caller(call.board));
        if is_new {
            let answer = self.execute(call.request);
            self.results
                .cached
                .insert((call.board, call.number), answer);
            self.unsaved
                .mark_created(RowName::Answer(call.board, call.number));
        } else if call.request == Request::Raise {
            // All writes wait for this entry, so it counts even from a leader whose restored SD
            // card has an old boot count.
            self.execute(call.request);
        }
        Ok((call.board, call.number))
    }

    /// Executes a request at the current revision, without caching the result.
    pub fn execute(&mut self, request: Request) -> Answer {
        match request {
            Request::Transact(transaction) => self.transact(transaction),
            Request::End(leases) => {
                let ended = leases
                    .into_iter()
                    .filter(|lease| self.end_lease(*lease, None));
                Answer::Ended(ended.count())
            }
            Request::Adopt { items, is_last } => {
                self.adopt(items);
                self.has_adopted |= is_last;
                self.unsaved.mark_changed(RowName::Adopted);
                Answer::Ended(0)
            }
            Request::Inherit(chunk) => match self.inherit(chunk) {
                Some(conflicts) => Answer::Inherited(conflicts),
                None => Answer::Full,
            },
            Request::Raise => {
                self.is_raised = true;
                self.unsaved.mark_changed(RowName::Raised);
                Answer::Ended(0)
            }
            Request::Etcd(call) => Answer::Etcd(self.revision, self.execute_etcd(&call)),
            Request::Pass(quarters) => {
                for (lease, passed) in quarters {
                    self.set_elapsed_quarters(lease, passed);
                }
                Answer::Ended(0)
            }
        }
    }

    /// Iterates in order over the keys that have no lease.
    pub fn unleased_items(&self) -> impl Iterator<Item = (&Key, &Value, Revision)> {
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
            Step::Put(_, _, LeaseBinding::Lease(lease)) if !self.leases.contains_key(lease) => {
                Some(*lease)
            }
            _ => None,
        });
        if let Some(lease) = over {
            return Answer::Over(lease);
        }
        let granted = steps.iter().find_map(|step| match step {
            Step::Put(key, _, LeaseBinding::Granted(ttl_s)) => {
                Some(Lease::new(*ttl_s, LeaseOwner::Key(key.clone())))
            }
            _ => None,
        });
        let reads = steps.iter().filter_map(|step| match step {
            Step::Get(key) => self.items.get(key).map(|item| item.value.bytes().len()),
            Step::Put(..) | Step::Remove(_) => None,
        });
        let reads_too_much = steps.len() > 1 && reads.sum::<usize>() > READ_BYTES_MAX;
        // Older releases also refuse a lease that only replaces another.
        let lacks_lease = granted.is_some()
            && self.leases.len() >= LEASES_MAX
            && (!self.is_raised || self.growth(&steps).leases > 0);
        if reads_too_much || !self.has_room(&steps) || lacks_lease {
            return Answer::Full;
        }
        if let Some(lease) = granted {
            self.leases.insert(self.revision, lease);
            self.unsaved.mark_created(RowName::Lease(self.revision));
        }
        Answer::Done {
            revision: self.revision,
            unmet,
            results: steps.into_iter().map(|step| self.run_step(step)).collect(),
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

    /// Whether the state after these steps is within the limits, or at least no larger than before.
    fn has_room(&self, steps: &[Step]) -> bool {
        let put_bytes = |step: &Step| match step {
            Step::Put(key, value, _) => size(key, value),
            Step::Remove(_) | Step::Get(_) => 0,
        };
        // Far from the limits, it does not matter which keys are replaced.
        let growth_max: usize = steps.iter().map(put_bytes).sum();
        if self.bytes + growth_max <= BYTES_MAX && self.items.len() + steps.len() <= ITEMS_MAX {
            return true;
        }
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
        let fits = |now: usize, before: usize, after: usize, max: usize| {
            after <= before || now - before + after <= max
        };
        let (was, will_be) = (before.iter().sum(), after.iter().sum());
        fits(self.bytes, was, will_be, BYTES_MAX)
            && fits(self.items.len(), before.len(), after.len(), ITEMS_MAX)
    }

    fn run_step(&mut self, step: Step) -> Outcome {
        match step {
            Step::Get(key) => {
                let found = self.get(&key);
                Outcome::Found(found.map(|(value, revision)| (value.clone(), revision)))
            }
            Step::Remove(key) => Outcome::Removed(self.remove(&key)),
            Step::Put(key, value, binding) => {
                let lease = match binding {
                    LeaseBinding::Free => None,
                    LeaseBinding::Granted(_) => Some(self.revision),
                    LeaseBinding::Lease(lease) => Some(lease),
                };
                self.put(key, value, lease);
                Outcome::Put
            }
        }
    }

    /// Checks the state's invariants.
    ///
    /// # Panics
    /// When the keys and the leases contradict each other.
    pub fn check_invariants(&self) {
        let bytes: usize = self.items.iter().map(|(key, item)| item.bytes(key)).sum();
        assert_eq!(self.bytes, bytes, "each byte is counted once");
        for (key, item) in &self.items {
            assert!(
                !self.is_ordinary(key),
                "{key} is both a strong and an ordinary key"
            );
            let lease = item.lease.map(|lease| self.leases.get(&lease));
            let knows_it = |lease: Option<&Lease>| lease.is_some_and(|it| it.keys.contains(key));
            assert!(
                lease.is_none_or(knows_it),
                "{key} is bound to a lease that has ended"
            );
        }
        let attached = self
            .items
            .values()
            .filter(|item| item.lease.is_some())
            .count();
        let listed: usize = self.leases.values().map(|lease| lease.keys.len()).sum();
        assert_eq!(attached, listed, "a lease lists keys that were removed");
        let granted = self.leases.values().filter(|it| it.key().is_none());
        assert_eq!(granted.count(), self.grants.len(), "each grant has its id");
    }
}

/// Returns the keys from the start of a page on.
fn remaining(request: &PageRequest) -> (Bound<&Key>, Bound<&Key>) {
    let (after, before) = match request.is_reverse {
        true => (None, request.before.as_ref()),
        false => (request.after.as_ref(), None),
    };
    [after, before]
        .map(|key| key.map_or(Bound::Unbounded, Bound::Excluded))
        .into()
}
