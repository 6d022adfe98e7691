//! The coordinator: sends a client's put, get or remove to the replicas and builds the reply.
//!
//! Any board can coordinate. A put gets a timestamp, is sent to the key's replicas, and is
//! acknowledged when the write machine reaches its verdict. If a replica holds a newer version, the
//! put is resent with a later timestamp. If a replica has a different roster, the two boards
//! exchange rosters first. A write that was sent but not confirmed is reported as *unknown*, never
//! as *not written*.
//!
//! A read that finds differing replicas writes the newest version back before it replies, so that a
//! later read cannot return an older one. A remove reads first, and writes a tombstone only if
//! there was a value. A change of a merged value also reads first (`mutate`).
//!
//! Every message of an operation carries a digest of the sender's view, because operations under
//! different rosters may have no replica in common. In mode `partial` the digest covers only the
//! replicas of the keys involved (`View::agreement`).

mod answer;
mod background;
mod delegate;
mod expiry;
mod file;
mod listing;
mod mutate;
mod outcome;
mod overflow;
mod reading;
mod replica;
mod restamp;
mod scan;
mod stray;
#[cfg(test)]
mod tests;
mod timer;
mod writing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) use self::mutate::check_mutation;
use self::replica::write_result;
pub(super) use self::scan::Form;
use super::context::{
    AcceptedWrite, CallPurpose, Context, LoadPurpose, Lone, Notice, PeerPage, Phase, StorePurpose,
    lone_digest,
};
use super::tag::{ATTEMPTS_MAX, tag, untag};
use crate::placement::CopySets;
use crate::replication::read::{self, Read};
use crate::replication::write::{self, Write, WriteTarget};
use roundel_base::call::{
    CallError, CallId, Consistency, Coverage, Reply, Unavailability, WriteOutcome,
};
use roundel_base::id::Id;
use roundel_base::item::{Head, Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::merge;
use roundel_base::object;
use roundel_base::reading::VALUE_BYTES_MAX as READING_BYTES_MAX;
use roundel_base::store::{Change, Load, Loaded, Outcome, StoreError};
use roundel_base::time::Time;
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::{
    self as wire, Message, PlacementDigest, ReadResult, ReplicaWrite, WriteResult,
};

/// Time after the reply to the client at which a hint is stored for a replica that is still silent.
const STRAGGLER_TIME: Duration = Duration::from_secs(2);
/// A board that delayed an operation is queried last for this long.
const SLOW_TIME: Duration = Duration::from_secs(2);
/// After this long, all readers treat the board as down too, so a hint may count as its
/// acknowledgement.
const DOWN_EVERYWHERE_TIME: Duration = Duration::from_secs(1);
/// After a split has healed, a board finds all members within this time of the previous one. It
/// dials an offline member at least every eight seconds.
const RECONNECT_TIME: Duration = Duration::from_secs(10);
/// One replica of each write may delay its fsync to share it with other writes. That role moves to
/// another replica after this period.
const DEFER_TURN_MS: u64 = 1_000;
/// Delay before an operation is retried after a roster mismatch. The first retry starts early when
/// the roster exchange completes. Every attempt writes to storage on the replicas that agree, so
/// later retries wait the full delay, which doubles each time.
const RETRY_TIME: Duration = Duration::from_millis(20);
/// Maximum number of doublings, which caps the delay at a third of a second.
const RETRY_DOUBLINGS_MAX: u32 = 4;

#[derive(Debug)]
enum Step {
    /// Reading, for a get or as the first phase of a remove.
    Reading(Read),
    /// Writing an item. `found` is set if this is the write-back of a read.
    Writing(Box<Writing>),
    /// Waiting for the rosters to agree, at most until this time.
    Waiting(Time),
    /// Another board coordinates. `busy` is set during the lookup and while that board works.
    Delegated { busy: bool },
}

#[derive(Debug)]
struct Writing {
    item: Item,
    /// The segment of readings that is stored with the item.
    segment: Option<Box<Item>>,
    write: Write,
    found: Option<Coverage>,
    future_ms: Vec<u64>,
    /// The local write (replica or hint), deferred until another board has accepted the timestamp.
    /// This board's clock may be wrong, and an overwritten value cannot be restored.
    deferred_local: Option<WriteTarget>,
    /// A replica holds a version whose timestamp is too far in the future.
    saw_future: bool,
}

#[derive(Clone, Debug)]
enum OperationKind {
    /// A put of a value, with its time to live in seconds.
    Put(Value, Option<u32>),
    Get,
    Remove,
    /// A background operation that restamps an item.
    Restamp(Box<restamp::Restamp>),
    /// A read that fails without a majority of the replicas, and returns tombstones too.
    StrictRead,
    /// A write of a given version, for which hints do not count.
    StrictWrite(Record),
    /// A write of a given version, which a newer one may replace at once.
    WriteAt(Record),
    /// A batch of changes of a merged value, with the record to write once the key is read.
    Mutate(Option<Record>),
}

impl OperationKind {
    /// Returns whether an overdue read may end without the outstanding replies. A change of a
    /// merged value must not treat a replica that is merely slow as offline.
    fn may_stop_waiting(&self, read: &Read) -> bool {
        !matches!(self, OperationKind::Mutate(_)) || read.has_all_available()
    }
}

#[derive(Debug)]
struct Operation {
    call: Option<CallId>,
    kind: OperationKind,
    key: Key,
    consistency: Consistency,
    step: Step,
    attempt: u32,
    /// Number of times the operation has waited for a retry.
    retries: u32,
    /// Number of write requests that may have been stored, or still may be. Refused requests are
    /// not counted.
    exposed: usize,
    /// The tombstone versions of this remove, one for each attempt that found a value. A tombstone
    /// with any other version was written by another operation.
    tombstones: Vec<Version>,
    /// The reason for the most recent refusal by a replica.
    refusal: Option<String>,
    deadline: Time,
    /// Until this time, a replica that does not answer may be waiting for its disk to spin up.
    disks_awake_at: Time,
    hedged: bool,
    started: Time,
    /// Size of the value of a put, or of the block that is read, in bytes.
    bytes: usize,
    /// The key is that of a block of a file.
    is_block: bool,
    /// The current step goes without one board of two.
    lone: Option<Lone>,
    /// `consistency` was `Quorum`, and is lowered for that reason.
    is_lowered: bool,
    /// The place of this write in the key's history.
    reading: Option<reading::Place>,
    /// A replica had a newer version than that of an [`OperationKind::WriteAt`].
    is_superseded: bool,
    /// A remove writes its tombstone although the key had no value to read.
    finds_no_value: bool,
}

impl Operation {
    /// Starts another attempt to write an item. `found` is set for the write-back of a read.
    fn begin_attempt(
        &mut self,
        (item, segment): (Item, Option<Box<Item>>),
        write: Write,
        found: Option<Coverage>,
    ) {
        if found.is_none() && matches!(self.kind, OperationKind::Remove) {
            self.tombstones.push(item.record.version);
        }
        self.attempt += 1;
        self.step = Step::Writing(Box::new(Writing {
            item,
            segment,
            write,
            found,
            future_ms: Vec::new(),
            deferred_local: None,
            saw_future: false,
        }));
    }

    /// Postpones the deadline while a client waits for online replicas whose disks may spin up.
    fn wait_for_disks(&mut self) {
        let is_waiting = match &self.step {
            Step::Reading(read) => read.verdict() == read::Verdict::Waiting,
            Step::Writing(it) => {
                it.write.verdict() == write::Verdict::Waiting && !it.write.is_complete()
            }
            Step::Waiting(_) | Step::Delegated { .. } => false,
        };
        if is_waiting && self.call.is_some() {
            self.deadline = self.deadline.max(self.disks_awake_at);
        }
    }

    fn segment(&self) -> Option<&Item> {
        match &self.step {
            Step::Writing(writing) => writing.segment.as_deref(),
            _ => None,
        }
    }

    fn restore_consistency(&mut self) {
        if std::mem::take(&mut self.is_lowered) {
            self.consistency = Consistency::Quorum;
        }
    }

    /// Returns the placement digest for a request to a replica.
    fn digest_for(&self, to: &Id, agreement: PlacementDigest) -> PlacementDigest {
        match self.lone {
            Some(lone) if lone.survivor == *to && self.key.is_own() => lone_digest(agreement),
            _ => agreement,
        }
    }

    /// Asserts that a record to be written back was read with its value.
    fn check_found(&self, found: Option<&Record>) {
        let is_remove = matches!(self.kind, OperationKind::Remove);
        let has_value = found.is_some_and(|record| record.value.is_some());
        assert!(
            !is_remove || !has_value,
            "a remove reads no value, so it writes none back"
        );
    }
}

/// Operations in progress.
#[derive(Debug, Default)]
pub(super) struct Operations {
    /// Boxed, because the tree moves its values whenever the oldest is removed.
    running: BTreeMap<u64, Box<Operation>>,
    /// The sum of [`Operation::bytes`] over `running`.
    bytes: usize,
    timers: timer::Timers,
    slow: BTreeMap<Id, Time>,
    delegated: delegate::Delegated,
    background: background::Background,
    blocks: file::BlockQueue,
    mutations: mutate::Mutations,
    readings: reading::Readings,
}

/// The key-value part of a board: the operations that it coordinates, and other boards' requests to
/// its replica.
#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) operations: Operations,
    version_checks: replica::VersionChecks,
    scans: scan::Scans,
    listings: listing::Listings,
    deadlines: expiry::Deadlines,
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

    fn insert(&mut self, id: u64, operation: Box<Operation>) {
        self.bytes += operation.bytes;
        self.running.insert(id, operation);
    }

    fn remove(&mut self, id: u64) -> Option<Box<Operation>> {
        let operation = self.running.remove(&id)?;
        self.bytes -= operation.bytes;
        operation.reading.inspect(|it| self.readings.release(*it));
        self.drop_obsolete_timers();
        Some(operation)
    }

    /// Returns the time that replicas have to reply, scaled by the bytes of all running puts.
    fn reply_timeout(&self) -> Duration {
        limit::COPY_ANSWER_TIME_MAX + limit::COPY_ANSWER_TIME_PER_KIB * (self.bytes / 1_024) as u32
    }
}

impl Bucket {
    pub(super) fn put(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        (value, ttl_s): (Value, Option<u32>),
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        let (what, max) = match self.operations.readings.is_kept(&key) {
            true => ("the value of a key with history", READING_BYTES_MAX),
            false => ("the value", limit::VALUE_BYTES_MAX),
        };
        let got = value.bytes().len();
        if got > max {
            return Err(CallError::TooLarge { what, got, max });
        }
        if consistency == Consistency::Quorum
            && let Some(reply) = self.buffer(cx, &key, &value, ttl_s)
        {
            return Ok(Some(reply));
        }
        let kind = OperationKind::Put(value, ttl_s);
        self.begin_operation(cx, call, kind, key, consistency)
    }

    pub(super) fn get(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(cx, call, OperationKind::Get, key, consistency)
    }

    pub(super) fn remove(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(cx, call, OperationKind::Remove, key, consistency)
    }

    fn begin_operation(
        &mut self,
        cx: &mut Context,
        call: CallId,
        kind: OperationKind,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        if self.operations.running.len() + self.operations.blocks.len() >= limit::OPERATIONS_MAX {
            return Err(Unavailability::Busy.into());
        }
        cx.pace.note_client(cx.now.time);
        match object::key::is_block(&key) {
            true => self
                .operations
                .blocks
                .push_back((call, kind, key, consistency)),
            false => self.launch(cx, call, kind, key, consistency),
        }
        Ok(None)
    }

    fn launch(
        &mut self,
        cx: &mut Context,
        call: CallId,
        kind: OperationKind,
        key: Key,
        consistency: Consistency,
    ) {
        let id = cx.out.next_id();
        let reading = self.operations.readings.take_flushed(call);
        // Computed before the key is cloned, so that all steps of the operation share one hash.
        key.cell();
        let is_block = object::key::is_block(&key);
        let bytes = match &kind {
            OperationKind::Put(value, _) => value.bytes().len(),
            OperationKind::WriteAt(record) => {
                record.value.as_ref().map_or(0, |it| it.bytes().len())
            }
            OperationKind::Get if is_block => object::BLOCK_BYTES,
            _ => 0,
        };
        // The write of a block may wait behind twice as many others as a read.
        let turns = 1 + usize::from(is_block && matches!(kind, OperationKind::Put(..)));
        let extra_time = limit::OPERATION_TIME_PER_KIB * (turns * bytes / 1_024) as u32;
        let operation = Operation {
            call: Some(call),
            kind,
            key,
            consistency,
            step: Step::Waiting(cx.now.time),
            attempt: 0,
            retries: 0,
            exposed: 0,
            tombstones: Vec::new(),
            refusal: None,
            deadline: cx.now.time + limit::OPERATION_TIME_MAX + extra_time,
            disks_awake_at: cx.spin_up.note_request(cx.now.time),
            hedged: false,
            started: cx.now.time,
            bytes,
            is_block,
            lone: None,
            is_lowered: false,
            reading,
            is_superseded: false,
            finds_no_value: false,
        };
        self.operations.insert(id, Box::new(operation));
        self.operations
            .arm(cx.now.time + limit::COPY_ANSWER_TIME_MAX, id);
        self.start_operation(cx, id);
    }

    /// Computes the replicas from the current roster and sends the first requests.
    fn start_operation(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.restore_consistency();
        let call = operation.call;
        let is_own = matches!(operation.kind, OperationKind::Restamp(_));
        if !cx.knows_replicas(&operation.key) {
            match self.is_delegated(call) || is_own {
                true => self.fail(cx, id, 0, 0),
                false => self.delegate(cx, id),
            }
            return;
        }
        match operation.kind {
            OperationKind::Put(_, Some(_)) if expiry::awaits_clocks(cx) => {
                self.schedule_retry(cx, id);
            }
            OperationKind::Put(ref value, _) => {
                let value = Some(value.clone());
                self.start_write(cx, id, value, None);
            }
            OperationKind::StrictWrite(_)
            | OperationKind::WriteAt(_)
            | OperationKind::Mutate(Some(_)) => {
                self.start_write(cx, id, None, None);
            }
            OperationKind::Mutate(None)
            | OperationKind::StrictRead
            | OperationKind::Get
            | OperationKind::Remove
            | OperationKind::Restamp(_) => self.start_read(cx, id),
        }
    }

    fn replica_layout(&mut self, cx: &mut Context, key: &Key) -> Option<(CopySets, Vec<Id>)> {
        let view = cx.view()?;
        let point = key.point();
        let sets = view.copy_sets(&point);
        let substitutes = match sets.sets.iter().flatten().all(|id| cx.is_online(id)) {
            true if view.new_boards().len() <= limit::COPIES_MAX => Vec::new(),
            _ => view.substitutes(&point, &sets),
        };
        let live = substitutes.into_iter().filter(|id| cx.is_online(id));
        Some((sets, live.take(limit::COPIES_MAX).collect()))
    }

    fn start_read(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let (key, consistency) = (operation.key.clone(), operation.consistency);
        let is_restamp = matches!(operation.kind, OperationKind::Restamp(_));
        let is_block_read = operation.is_block && matches!(operation.kind, OperationKind::Get);
        let Some((sets, substitutes)) = self.replica_layout(cx, &key) else {
            return;
        };
        let (mut offline, lone) = (
            cx.offline_storage_peers(),
            cx.pair.lone.filter(|_| key.is_own()),
        );
        // A block is the same wherever it is, so even a board that has resigned may supply it.
        offline.extend(lone.filter(|_| !is_block_read).map(|it| it.absent));
        let likely = match is_block_read {
            true => overflow::likely_holders(cx, &key),
            false => None,
        };
        let sets = likely.unwrap_or(sets);
        let mut read = match lone {
            _ if is_block_read => Read::of_immutable(sets.sets, cx.storage_member_ids(), offline),
            Some(it) if consistency == Consistency::One || cx.mandated_survivor().is_some() => {
                Read::new(vec![vec![it.survivor]], consistency, Vec::new(), offline)
            }
            _ => Read::new(sets.sets, consistency, substitutes, offline),
        };
        self.operations.slow.retain(|_, until| *until > cx.now.time);
        let mut targets = read.start(&cx.me, |id| self.operations.slow.contains_key(id));
        if is_restamp {
            // This replica has rejected other boards' writes, so a quorum that includes it may miss
            // them.
            targets.extend(read.widen());
        }
        if let Some(operation) = self.operations.running.get_mut(&id) {
            (operation.step, operation.lone) = (Step::Reading(read), lone);
        }
        self.send_reads(cx, id, &key, targets);
        self.advance(cx, id);
    }

    fn send_reads(&mut self, cx: &mut Context, id: u64, key: &Key, targets: Vec<Id>) {
        let agreement = cx.agreement([key]);
        let operation = self.operations.running.get(&id);
        // A remove only needs to know whether a value exists.
        let whole = !operation.is_some_and(|it| matches!(it.kind, OperationKind::Remove));
        for to in targets {
            if to == cx.me {
                let load = match whole {
                    true => Load::Item(key.clone()),
                    false => Load::Head(key.clone()),
                };
                cx.load(load, LoadPurpose::LocalRead(id));
            } else {
                let read = Message::Read {
                    operation: id,
                    agreement: operation.map_or(agreement, |it| it.digest_for(&to, agreement)),
                    key: key.clone(),
                    whole,
                };
                cx.send(&to, &read);
            }
        }
    }

    /// Schedules a retry of the operation, with exponential backoff.
    fn schedule_retry(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.retries += 1;
        let doublings = (operation.retries - 1).min(RETRY_DOUBLINGS_MAX);
        let wait_ms = (RETRY_TIME * (1 << doublings)).as_millis() as u64;
        // Jitter keeps boards that refuse each other's operations from retrying in lockstep.
        let until = cx.now.time + cx.jitter_ms(wait_ms / 2, wait_ms);
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.step = Step::Waiting(until);
        }
        self.operations.arm(until, id);
    }
}
