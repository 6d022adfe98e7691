//! The coordinator: a client's put, get or remove carried to the copies and back.
//!
//! Any board coordinates. A put is stamped, sent to the copies of the key, and acknowledged when
//! the write machine says so; a copy that holds a newer version makes it be stamped above that
//! and sent again; a copy whose roster differs makes the two exchange rosters first. What was
//! sent and cannot be confirmed is *unknown*, never *not written*.
//!
//! A read that finds its copies unequal writes the newest version back to them before it answers,
//! so that a later read cannot see less. A remove reads first, and writes a tombstone only where
//! there was a value.

mod answer;
mod delegate;
mod errand;
mod listing;
mod outcome;
mod replica;
mod restamp;
mod scan;
mod stray;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::replica::write_result;
use super::context::{
    Accepted, CallPurpose, Context, Held, LoadPurpose, Notice, Phase, StorePurpose, Timer,
};
use crate::placement::CopySets;
use crate::replication::read::{self, Read};
use crate::replication::write::{self, Ask, Write};
use roundel_base::call::{
    CallError, CallId, Consistency, Coverage, Rejection, Reply, Unavailability, WriteOutcome,
};
use roundel_base::id::Id;
use roundel_base::item::{Head, Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::store::{Change, Load, Loaded, Outcome, StoreError};
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::{self as wire, Message, ReadResult, ReplicaWrite, WriteResult};

/// A copy that was asked and is still silent after an operation was answered gets a hint kept for
/// it after this.
const STRAGGLER_TIME: Duration = Duration::from_secs(2);
/// A board that let an operation wait is asked last for so long.
const SLOW_TIME: Duration = Duration::from_secs(2);
/// After this long, all readers treat the board as down too, so a hint may count as its
/// acknowledgement.
const DOWN_EVERYWHERE_TIME: Duration = Duration::from_secs(1);
/// One copy of each write may delay its fsync to share it with others. The copy changes after this
/// period.
const TURN_MS: u64 = 1_000;
/// An operation that met another roster is tried again after this, or as soon as the two boards
/// have exchanged theirs. Every attempt writes to flash at the copies that agree, so after the
/// second one it waits twice as long each time, and for the wait alone.
const RETRY_TIME: Duration = Duration::from_millis(20);
/// The wait doubles up to this often: a third of a second.
const RETRY_DOUBLINGS_MAX: u32 = 4;

#[derive(Debug)]
enum Step {
    /// Reading, for a get or as the first half of a remove.
    Reading(Read),
    /// Writing this item; `found` when it writes back what a read found.
    Writing(Box<Writing>),
    /// Waiting for rosters to agree, until then at most.
    Waiting(Time),
    /// Another board coordinates it; `busy` while that is looked up or at work.
    Delegated { busy: bool },
}

#[derive(Debug)]
struct Writing {
    item: Item,
    write: Write,
    found: Option<Coverage>,
    future_ms: Vec<u64>,
    /// The own copy (or hint) waits until another board has taken the stamp: this board's clock
    /// may be wrong, and what it would overwrite cannot be had back.
    own_waits: Option<Ask>,
    /// A copy keeps something that is stamped too far ahead.
    met_ahead: bool,
}

#[derive(Clone, Debug)]
enum Goal {
    Put(Value),
    Get,
    Remove,
    /// This board's own errand.
    Renew(Box<restamp::Renewal>),
}

#[derive(Debug)]
struct Operation {
    call: Option<CallId>,
    goal: Goal,
    key: Key,
    consistency: Consistency,
    step: Step,
    attempt: u32,
    /// How often it has waited to begin anew.
    waits: u32,
    /// Copies that were asked and may have stored it, or may yet: those that refused are not.
    exposed: usize,
    /// Versions that this remove has drawn for its tombstone, one an attempt: it found a value
    /// each time. A tombstone of another version is another's work.
    tombstones: Vec<Version>,
    /// Why the last copy that refused did.
    refusal: Option<String>,
    deadline: Time,
    hedged: bool,
    started: Time,
    /// Of the value that is put.
    bytes: usize,
}

impl Operation {
    /// What it writes back of what it has found, it has read whole.
    fn check_found(&self, found: Option<&Record>) {
        let is_bare = matches!(self.goal, Goal::Remove);
        let has_value = found.is_some_and(|record| record.value.is_some());
        assert!(
            !is_bare || !has_value,
            "a remove reads no value, so it writes none back"
        );
    }
}

/// Operations under way.
#[derive(Debug, Default)]
pub(super) struct Operations {
    running: BTreeMap<u64, Operation>,
    slow: Table<Id, Time>,
    delegated: delegate::Delegated,
    errands: errand::Errands,
}

/// The bucket's side of a board: operations it coordinates, and what other boards ask of its copy.
#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) operations: Operations,
    compares: replica::Compares,
    scans: scan::Scans,
    listings: listing::Listings,
}

impl Bucket {
    pub(in crate::board) fn check_invariants(&self) {
        self.operations.check_invariants();
    }
}

impl Operations {
    pub(super) fn check_invariants(&self) {
        assert!(
            self.running.len() <= 2 * limit::OPERATIONS_MAX,
            "operations are bounded"
        );
    }

    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    /// How long copies have to answer, given all that is on its way to them.
    fn patience(&self) -> Duration {
        let bytes: usize = self.running.values().map(|operation| operation.bytes).sum();
        limit::COPY_ANSWER_TIME_MAX + limit::COPY_ANSWER_TIME_PER_KIB * (bytes / 1_024) as u32
    }
}

impl Bucket {
    pub(super) fn put(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        value: Option<Value>,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        let Some(value) = value else {
            return Err(Rejection::MissingValue.into());
        };
        let got = value.bytes().len();
        if got > limit::VALUE_BYTES_MAX {
            return Err(CallError::TooLarge {
                what: "the value",
                got,
                max: limit::VALUE_BYTES_MAX,
            });
        }
        self.begin_operation(cx, call, Goal::Put(value), key, consistency)
    }

    pub(super) fn get(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(cx, call, Goal::Get, key, consistency)
    }

    pub(super) fn remove(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(cx, call, Goal::Remove, key, consistency)
    }

    fn begin_operation(
        &mut self,
        cx: &mut Context,
        call: CallId,
        goal: Goal,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        if self.operations.running.len() >= limit::OPERATIONS_MAX {
            return Err(Unavailability::Busy.into());
        }
        cx.pace.note_client(cx.now.time);
        self.launch(cx, call, goal, key, consistency);
        Ok(None)
    }

    fn launch(
        &mut self,
        cx: &mut Context,
        call: CallId,
        goal: Goal,
        key: Key,
        consistency: Consistency,
    ) {
        let id = cx.out.draw();
        let bytes = match &goal {
            Goal::Put(value) => value.bytes().len(),
            _ => 0,
        };
        let longer = limit::OPERATION_TIME_PER_KIB * (bytes / 1_024) as u32;
        let operation = Operation {
            call: Some(call),
            goal,
            key,
            consistency,
            step: Step::Waiting(cx.now.time),
            attempt: 0,
            waits: 0,
            exposed: 0,
            tombstones: Vec::new(),
            refusal: None,
            deadline: cx.now.time + limit::OPERATION_TIME_MAX + longer,
            hedged: false,
            started: cx.now.time,
            bytes,
        };
        self.operations.running.insert(id, operation);
        cx.arm(
            cx.now.time + limit::COPY_ANSWER_TIME_MAX,
            Timer::Operation(id),
        );
        self.start_operation(cx, id);
    }

    /// Lays the operation out over the roster as it is and asks the first boards.
    fn start_operation(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let is_own = matches!(operation.goal, Goal::Renew(_));
        let (key, guest) = (operation.key.clone(), self.is_delegated(operation.call));
        if !cx.knows_copies(&key) {
            match guest || is_own {
                true => self.fail(cx, id, 0, 0),
                false => self.delegate(cx, id),
            }
            return;
        }
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        match operation.goal {
            Goal::Put(ref value) => {
                let value = Some(value.clone());
                self.start_write(cx, id, value, None);
            }
            Goal::Get | Goal::Remove | Goal::Renew(_) => self.start_read(cx, id),
        }
    }

    fn layout(&mut self, cx: &mut Context, key: &Key) -> Option<(CopySets, Vec<Id>)> {
        let view = cx.view()?;
        let point = key.point();
        let sets = view.copy_sets(&point);
        let substitutes = match sets.all().iter().all(|id| cx.is_present(id)) {
            true if view.new_boards().len() <= limit::COPIES_MAX => Vec::new(),
            _ => view.substitutes(&point, &sets),
        };
        let live = substitutes.into_iter().filter(|id| cx.is_present(id));
        Some((sets, live.take(limit::COPIES_MAX).collect()))
    }

    fn start_read(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let (key, consistency) = (operation.key.clone(), operation.consistency);
        let is_renewal = matches!(operation.goal, Goal::Renew(_));
        let Some((sets, substitutes)) = self.layout(cx, &key) else {
            return;
        };
        let absent = cx.absent_holders();
        let mut read = Read::new(sets.sets, consistency, substitutes, absent);
        self.operations.slow.retain(|_, until| *until > cx.now.time);
        let mut asks = read.start(&cx.me, |id| self.operations.slow.contains_key(id));
        if is_renewal {
            // This copy refused what others wrote, so a quorum with it may not have that.
            asks.extend(read.widen());
        }
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.step = Step::Reading(read);
        }
        self.ask_to_read(cx, id, &key, asks);
        self.advance(cx, id);
    }

    fn ask_to_read(&mut self, cx: &mut Context, id: u64, key: &Key, asks: Vec<Id>) {
        let agreement = cx.agreement([key]);
        let operation = self.operations.running.get(&id);
        // A remove asks only whether there is a value.
        let whole = !operation.is_some_and(|it| matches!(it.goal, Goal::Remove));
        for to in asks {
            if to == cx.me {
                let load = match whole {
                    true => Load::Item(key.clone()),
                    false => Load::Head(key.clone()),
                };
                cx.load(load, LoadPurpose::LocalRead(id));
            } else {
                let read = Message::Read {
                    operation: id,
                    agreement,
                    key: key.clone(),
                    whole: whole || !cx.knows_heads(&to),
                };
                cx.send(&to, &read);
            }
        }
    }

    /// The operation begins anew in a moment.
    fn operation_waits(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.waits += 1;
        let doublings = (operation.waits - 1).min(RETRY_DOUBLINGS_MAX);
        let wait_ms = (RETRY_TIME * (1 << doublings)).as_millis() as u64;
        // Boards that refuse each other's operations must not go on doing so in step.
        let until = cx.now.time + cx.jitter_ms(wait_ms / 2, wait_ms);
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.step = Step::Waiting(until);
        }
        cx.arm(until, Timer::Operation(id));
    }

    /// How many copies a write is to have; a record that was `found` goes to a majority.
    fn demanded(&mut self, cx: &mut Context, id: u64, found: bool) -> Consistency {
        let alone = cx.is_left_alone();
        match self.operations.running.get_mut(&id) {
            Some(operation) if operation.consistency == Consistency::One && !found => {
                Consistency::One
            }
            Some(operation) if operation.consistency == Consistency::Quorum && alone => {
                operation.consistency = Consistency::One;
                Consistency::One
            }
            Some(operation) if operation.consistency != Consistency::One => operation.consistency,
            _ => Consistency::Quorum,
        }
    }

    /// Starts (or starts again, under a new stamp) writing `value`; `found` gives the record a
    /// read found, which is written back as it is.
    fn start_write(
        &mut self,
        cx: &mut Context,
        id: u64,
        value: Option<Value>,
        found: Option<(Record, Coverage)>,
    ) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let key = operation.key.clone();
        let exposed = operation.exposed > 0;
        if operation.attempt >= ATTEMPTS_MAX {
            // Another attempt could not be told from the first: it waits for the end of its time.
            self.operation_waits(cx, id);
            return;
        }
        operation.check_found(found.as_ref().map(|(record, _)| record));
        let consistency = self.demanded(cx, id, found.is_some());
        let Some((sets, substitutes)) = self.layout(cx, &key) else {
            return;
        };
        let mut write = Write::new(sets.sets, consistency, substitutes);
        let (record, found) = match found {
            Some((record, coverage)) => (record, Some(coverage)),
            None => {
                if !exposed && !write.is_possible(|id| cx.is_present(id)) {
                    self.refuse_write(cx, id);
                    return;
                }
                let unsure = !cx.clock.is_set(cx.now.wall) && cx.is_behind();
                if unsure && consistency != Consistency::One {
                    // It may have drawn for others what it does not remember: first it hears them.
                    self.operation_waits(cx, id);
                    return;
                }
                let version = cx.draw_version();
                (Record { version, value }, None)
            }
        };
        let mut asks = write.start(|id| cx.is_present(id));
        if found.is_none() {
            write.let_one_rest(&mut asks, record.version.stamp.wall_ms() / TURN_MS);
        }
        write.count_hints(|id| {
            cx.counters
                .is_down_for(cx.now.time, id, DOWN_EVERYWHERE_TIME)
        });
        let item = Item { key, record };
        let is_own = found.is_none();
        let writing = Writing {
            item: item.clone(),
            write,
            found,
            future_ms: Vec::new(),
            own_waits: None,
            met_ahead: false,
        };
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.step = Step::Writing(Box::new(writing));
            operation.attempt += 1;
            if is_own && matches!(operation.goal, Goal::Remove) {
                operation.tombstones.push(item.record.version);
            }
        }
        self.ask_to_write(cx, id, &item, asks);
        self.advance(cx, id);
    }

    fn ask_to_write(&mut self, cx: &mut Context, id: u64, item: &Item, asks: Vec<Ask>) {
        let agreement = cx.agreement([&item.key]);
        let taken = cx.is_taken(&item.record.version);
        let counted = cx.view.as_ref().map_or(1, |view| view.new_boards().len());
        let mut own = None;
        let mut sent = Vec::new();
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.exposed += asks.len();
        let attempt = operation.attempt;
        let asked = asks.iter().any(|ask| ask.to != cx.me);
        // Alone in a larger ring this board can only acknowledge with "one".
        let others = asked || (counted > 1 && operation.consistency != Consistency::One);
        for ask in asks {
            if ask.to == cx.me {
                let stamp = item.record.version.stamp;
                match &mut operation.step {
                    Step::Writing(writing)
                        if others && writing.found.is_none() && cx.clock.is_untested(stamp) =>
                    {
                        writing.own_waits = Some(ask);
                    }
                    _ => own = Some(ask),
                }
            } else {
                let operation = tag(id, attempt);
                let write = ReplicaWrite {
                    operation,
                    agreement,
                    hint: ask.hint,
                    taken,
                    patient: ask.patient,
                    item: item.clone(),
                };
                sent.push((ask.to, Message::ReplicaWrite(write)));
            }
        }
        for (to, message) in sent {
            cx.send(&to, &message);
        }
        if let Some(ask) = own {
            self.write_own(cx, id, attempt, item.clone(), ask);
        }
    }

    /// Stores an item of an operation here.
    fn write_own(&mut self, cx: &mut Context, operation: u64, attempt: u32, item: Item, ask: Ask) {
        let key = item.key.clone();
        let (agreement, hint) = (cx.agreement([&key]), ask.hint);
        let mut batch = cx.item_batch(item, ask.patient);
        let running = self.operations.running.get(&operation);
        if let Some(Goal::Renew(renewal)) = running.map(|operation| &operation.goal) {
            // In one commit with what takes its place: a power cut leaves one of the two.
            let version = renewal.old.version;
            let key = key.clone();
            batch.changes.insert(0, Change::Drop { key, version });
        }
        let purpose = StorePurpose::LocalWrite {
            operation,
            attempt,
            accepted: Accepted {
                key,
                hint,
                agreement,
            },
        };
        cx.store(batch, purpose);
    }

    /// Another board has taken the stamp of an operation: the own copy takes it as well.
    fn stamp_taken(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let attempt = operation.attempt;
        if let Step::Writing(writing) = &mut operation.step {
            cx.clock.prove(writing.item.record.version.stamp);
            if let Some(ask) = writing.own_waits.take() {
                let item = writing.item.clone();
                self.write_own(cx, id, attempt, item, ask);
            }
        }
    }
}

const TAG_BITS: u32 = 16;
/// Times one operation is written. Where rosters differ it begins anew with every exchange of them,
/// a hundred times a second and more; a number that came round again would make the answer to an
/// attempt of long ago, whose item may have been overwritten since, one to the last.
const ATTEMPTS_MAX: u32 = (1 << TAG_BITS) - 1;

/// The number a copy returns: which operation, and which attempt of it.
fn tag(operation: u64, attempt: u32) -> u64 {
    operation << TAG_BITS | u64::from(attempt)
}

fn untag(tag: u64) -> (u64, u32) {
    (tag >> TAG_BITS, tag as u32 & ATTEMPTS_MAX)
}
