//! Changes of merged values: a read, the mutations in memory, and a write of the whole record.
//!
//! A board runs one such operation for a key at a time. Mutations that arrive meanwhile wait, and
//! share the next read and write. A mutation never joins a read that began before it arrived,
//! because that read could miss a remove that was acknowledged in between.
//!
//! The read needs a quorum, or a reply from every online replica: wherever a put would be accepted,
//! a change continues with the replicas at hand. Once the record is computed, every retry writes
//! that same record, so nothing is counted twice.
//!
//! Even a count needs the read, because a total in memory would outlive the removal of its key.

use std::collections::VecDeque;

use super::delegate::INTERNAL;
use super::*;
use roundel_base::member::ClusterId;
use roundel_base::merge::{Applied, BoardTag, MergeError, Merged, Mutation, NUMBER_MAX, Writer};
use roundel_base::strong::is_strong;

/// The most mutations that share one write.
const BATCH_MUTATIONS_MAX: usize = 256;
/// A batch ends once its intermediate records add up to this many bytes, so that changes of a large
/// set do not stall the board.
const BATCH_BYTES_MAX: usize = 256 * 1_024;
/// The most keys whose last change number is remembered, at about 30 bytes each. A change of any
/// other key needs a reply from every replica, or else adds a lane to its record.
const REMEMBERED_KEYS_MAX: usize = 65_536;
/// A board with more lanes in a record queries the whole ring if the replicas do not suffice. So a
/// key that is changed only right after each start does not grow.
const UNSETTLED_LANES_MAX: usize = 4;
/// A record with this many lanes, of about 50 bytes each, gets no further actor for a single start.
const SEPARATE_LANES_MAX: usize = 64;
/// The low bits of a change number. The bits above them hold the boot count, which can be a Unix
/// time. A key that uses up the 2^30 or more numbers of one start continues in those of the next.
/// After a restart, only a read that has the key's latest lane then avoids a repeated number.
const NUMBER_BITS_PER_BOOT: u32 = 31;

/// A mutation that is not answered yet.
#[derive(Debug)]
struct Waiter {
    call: CallId,
    mutation: Mutation,
    consistency: Consistency,
    arrived: Time,
}

/// The mutations of one key, while an operation on it is running.
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Waiter>,
    /// The number of mutations at the front of `waiting` that may use the running read.
    eligible: usize,
    /// The results of the mutations that the running write includes.
    applied: Vec<(CallId, Result<Reply, CallError>)>,
    /// The read lacked a replica, so the values in the results may lack changes.
    is_degraded: bool,
}

/// The mutations that this board coordinates.
#[derive(Debug, Default)]
pub(super) struct Mutations {
    queues: BTreeMap<Key, Queue>,
    /// The key of each running operation, by its internal call id.
    running: BTreeMap<CallId, Key>,
    /// The number of calls in all queues.
    len: usize,
    /// The last change number written under a key, by 64 bits of the key's hash.
    remembered: BTreeMap<u64, u64>,
    /// A number above all that were evicted from `remembered`.
    above_evicted: u64,
}

impl Mutations {
    fn remember(&mut self, hash: u64, number: u64, boot: u64) {
        if self.remembered.len() >= REMEMBERED_KEYS_MAX && !self.remembered.contains_key(&hash) {
            // The next hash is in effect a random key, which suits cyclic access better than the
            // oldest would.
            let mut others = self.remembered.range(hash..).chain(&self.remembered);
            if let Some((&evicted, &last)) = others.next() {
                self.remembered.remove(&evicted);
                // A higher number was supplied by a foreign peer, and must not reach other keys.
                if last >> NUMBER_BITS_PER_BOOT <= boot {
                    self.above_evicted = self.above_evicted.max(last + 1);
                }
            }
        }
        self.remembered.insert(hash, number);
    }
}

/// Checks all that can be known about a mutation before the key is read.
pub(in crate::board) fn check_mutation(
    cx: &Context,
    key: &Key,
    mutation: &Mutation,
) -> Result<(), CallError> {
    cx.check_ring()?;
    if cx.is_partial() {
        return Err(MergeError::NeedsFullMode.into());
    }
    if is_strong(key) || key.is_own() {
        return Err(MergeError::StrongKey.into());
    }
    mutation.check()?;
    let (got, max) = (mutation.bytes(), limit::VALUE_BYTES_MAX);
    if got > max {
        let what = "the value";
        return Err(CallError::TooLarge { what, got, max });
    }
    match mutation.foreign_stamp() {
        Some(stamp) if cx.is_foreign_future(stamp) => Err(MergeError::Future.into()),
        _ => Ok(()),
    }
}

/// Returns whether all acknowledged writes are on their replicas, as far as this board knows. After
/// a start or a partition, some may be only on boards that are no longer replicas.
fn is_settled(cx: &Context) -> bool {
    cx.partition.is_none() && !cx.is_behind()
}

/// Returns whether a read includes every acknowledged change that this board has made to the key.
fn is_complete(cx: &Context, read: &Read) -> bool {
    match is_settled(cx) {
        true => read.is_complete(),
        false => {
            let boards = cx.storage_member_ids();
            !cx.is_rejoining() && boards.iter().all(|id| read.has_reply_from(id))
        }
    }
}

/// Returns the tag under which this board makes a change.
///
/// While one board of two is offline, the other's changes have a single replica. If that board
/// later started from an older copy of its disk, folding its lanes would discard those changes.
/// They therefore get a separate actor, which no later start uses. So do the changes of a store on
/// other hardware, because it may be a clone whose original still runs.
fn tag_for(cx: &Context, read: &Read, ring: ClusterId) -> BoardTag {
    let is_alone = cx
        .pair_boards()
        .into_iter()
        .flatten()
        .any(|id| id != cx.me && !read.has_reply_from(&id));
    let lanes = || {
        read.newest()
            .and_then(Merged::of)
            .map_or(0, |it| it.lanes().count())
    };
    match is_alone && lanes() < SEPARATE_LANES_MAX {
        true => BoardTag::new(&cx.me, ClusterId(cx.settings.life.0)),
        false => BoardTag::new(&cx.me, cx.moved_to.map_or(ring, |it| salted(ring, &it))),
    }
}

fn salted(mut ring: ClusterId, salt: &Id) -> ClusterId {
    (ring.0.iter_mut().zip(salt.as_bytes())).for_each(|(byte, salt)| *byte ^= salt);
    ring
}

/// Returns the further boards to query so that this board's `lanes` can be folded, if that is
/// worth it.
fn widen_to_fold(cx: &Context, read: &mut Read, lanes: usize) -> Vec<Id> {
    match is_settled(cx) {
        true if lanes > 1 => read.widen(),
        false if lanes > UNSETTLED_LANES_MAX && cx.offline_storage_peers().is_empty() => {
            read.widen_to(&cx.storage_member_ids())
        }
        _ => Vec::new(),
    }
}

/// Returns the first change number of this start, which is above those of all earlier starts.
///
/// A timestamp would not do: the clock can be set back, and a change can reach other boards before
/// this one has stored its clock. The boot count is stored before anything is sent. A restored SD
/// card repeats it until a peer notices, so each start begins at a random point of its range.
fn first_number(cx: &Context) -> u64 {
    let boot = cx
        .settings
        .boot
        .min((NUMBER_MAX >> NUMBER_BITS_PER_BOOT) - 1);
    let [a, b, c, d, ..] = cx.settings.life.0;
    boot << NUMBER_BITS_PER_BOOT | u64::from(u32::from_be_bytes([a, b, c, d]) >> 2)
}

fn hash_of(key: &Key) -> u64 {
    let hash = Id::of(key.as_str().as_bytes());
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("an id has 32 bytes"))
}

impl Bucket {
    /// Queues a mutation that [`check_mutation`] has accepted.
    pub(in crate::board) fn mutate(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
        mutation: Mutation,
        consistency: Consistency,
    ) -> Result<Option<Reply>, CallError> {
        let mutations = &mut self.operations.mutations;
        if self.operations.running.len().max(mutations.len) >= limit::OPERATIONS_MAX {
            return Err(Unavailability::Busy.into());
        }
        cx.pace.note_client(cx.now.time);
        let is_idle = !mutations.queues.contains_key(&key);
        let queue = mutations.queues.entry(key.clone()).or_default();
        queue.waiting.push_back(Waiter {
            call,
            mutation,
            consistency,
            arrived: cx.now.time,
        });
        mutations.len += 1;
        if is_idle {
            self.start_batch(cx, key);
        }
        Ok(None)
    }

    /// Starts the read for the next mutations of a key, or drops its queue if none wait.
    fn start_batch(&mut self, cx: &mut Context, key: Key) {
        let mutations = &mut self.operations.mutations;
        let Some(queue) = mutations.queues.get_mut(&key) else {
            return;
        };
        let refusal = cx.check_ring().err();
        while let Some(waiter) = queue.waiting.front()
            && (refusal.is_some() || cx.now.time.since(waiter.arrived) >= limit::OPERATION_TIME_MAX)
        {
            let error = refusal.clone().unwrap_or(Unavailability::Busy.into());
            cx.out.answer(waiter.call, Err(error));
            queue.waiting.pop_front();
            mutations.len -= 1;
        }
        let Some(consistency) = queue.waiting.front().map(|first| first.consistency) else {
            mutations.queues.remove(&key);
            return;
        };
        let batch = queue.waiting.iter().take(BATCH_MUTATIONS_MAX);
        queue.eligible = batch.take_while(|it| it.consistency == consistency).count();
        let call = CallId(INTERNAL | cx.out.next_id());
        mutations.running.insert(call, key.clone());
        self.launch(cx, call, OperationKind::Mutate(None), key, consistency);
    }

    /// Continues an operation whose read has a verdict.
    pub(super) fn on_mutation_read(&mut self, cx: &mut Context, id: u64) {
        let Operations {
            running,
            bytes,
            slow,
            mutations,
            ..
        } = &mut self.operations;
        let (Some(operation), Some(roster)) = (running.get_mut(&id), &cx.roster) else {
            return;
        };
        let Step::Reading(read) = &mut operation.step else {
            return;
        };
        let (key, coverage) = (operation.key.clone(), read.coverage());
        let current = read.newest().cloned().map(|it| expiry::hidden(cx, it));
        if !read.has_all_available() {
            return self.fail(cx, id, coverage.acks, 0);
        }
        if cx.may_repeat_stamps() && operation.consistency != Consistency::One {
            return self.schedule_retry(cx, id);
        }
        let is_plain = |record: &&Record| merge::kind_of(&record.version).is_none();
        if (current.as_ref().filter(is_plain)).is_some_and(|it| cx.is_future(it.version.stamp)) {
            // That write would end the new value. Its replica is about to restamp it.
            operation.refusal = Some("the key was written by a board with a wrong clock".into());
            self.start_restamp(cx, &key);
            return self.fail(cx, id, 0, 0);
        }
        let writer = Writer {
            board: tag_for(cx, read, roster.cluster().id),
            remembered: mutations.remembered.get(&hash_of(&key)).copied(),
            number_min: first_number(cx).max(mutations.above_evicted),
            is_complete: is_complete(cx, read),
        };
        if let Some(record) = current.as_ref().filter(|_| slow.is_empty()) {
            let more = widen_to_fold(cx, read, writer.lanes_after_change(record));
            if !more.is_empty() {
                return self.send_reads(cx, id, &key, more);
            }
        }
        let is_stale = !read.stale().is_empty() || coverage.acks == 0;
        let record = mutations.apply(cx, &key, writer, current.clone(), coverage.degraded);
        match record.filter(|record| is_stale || Some(record) != current.as_ref()) {
            Some(record) => {
                *bytes -= operation.bytes;
                operation.bytes = record.value.as_ref().map_or(0, |it| it.bytes().len());
                *bytes += operation.bytes;
                operation.hedged = false;
                operation.kind = OperationKind::Mutate(Some(record));
                self.start_write(cx, id, None, None);
            }
            None => {
                let reply = Reply::Written {
                    node: cx.me,
                    version: NO_VERSION,
                    existed: false,
                    coverage,
                };
                self.end(cx, id, Ok(reply));
            }
        }
    }

    /// Answers the mutations of the operations that have ended, whose own replies it takes out of
    /// the outbox, and starts the next batches.
    pub(in crate::board) fn finish_mutations(&mut self, cx: &mut Context) {
        while !self.operations.mutations.running.is_empty() {
            let running = &mut self.operations.mutations.running;
            let mut done = Vec::new();
            cx.out.answers.retain(|answer| {
                let key = running.remove(&answer.call);
                let is_own = key.is_some();
                done.extend(key.map(|key| (key, answer.result.clone())));
                !is_own
            });
            if done.is_empty() {
                return;
            }
            for (key, result) in done {
                self.operations.mutations.answer(cx, &key, result);
                self.start_batch(cx, key);
            }
        }
    }
}

/// The version in the reply for a key that has no record.
const NO_VERSION: Version = Version {
    stamp: Stamp(0),
    node: Id::ZERO,
};

impl Mutations {
    /// Applies the eligible mutations of a key in order. Returns the resulting record, or `None` if
    /// there is none or all were refused.
    fn apply(
        &mut self,
        cx: &mut Context,
        key: &Key,
        mut writer: Writer,
        mut current: Option<Record>,
        is_degraded: bool,
    ) -> Option<Record> {
        let queue = self.queues.get_mut(key)?;
        let seen = current.as_ref().map(|record| record.version.stamp);
        if let Some(stamp) = seen.filter(|stamp| !cx.is_future(*stamp)) {
            // The reply of a replica that is behind has not advanced the clock.
            cx.clock.observe_high_water(stamp);
        }
        let mut bytes = 0;
        while queue.eligible > 0
            && bytes < BATCH_BYTES_MAX
            && let Some(Waiter { call, mutation, .. }) = queue.waiting.pop_front()
        {
            queue.eligible -= 1;
            let stored = current.as_ref().and_then(|record| record.value.as_ref());
            bytes += mutation.bytes() + stored.map_or(0, |value| value.bytes().len());
            let now = cx.next_version().stamp;
            let result = writer.apply(current.as_ref(), &mutation, now);
            let result = result.map(|applied| {
                let Applied {
                    record,
                    value,
                    is_changed,
                } = applied;
                current = record;
                Reply::Mutated {
                    value,
                    version: current.as_ref().map_or(NO_VERSION, |it| it.version),
                    is_changed,
                    coverage: Coverage::default(),
                }
            });
            queue.applied.push((call, result.map_err(CallError::from)));
            if let Some(stamp) = mutation.foreign_stamp() {
                cx.clock.observe_high_water(stamp);
            }
        }
        queue.eligible = 0;
        queue.is_degraded = is_degraded;
        let is_any_applied = queue.applied.iter().any(|(_, result)| result.is_ok());
        if let Some(number) = writer.remembered {
            self.remember(hash_of(key), number, cx.settings.boot);
        }
        current.filter(|_| is_any_applied)
    }

    /// Answers the mutations of an operation that has ended with `result`.
    fn answer(&mut self, cx: &mut Context, key: &Key, result: Result<Reply, CallError>) {
        let Some(queue) = self.queues.get_mut(key) else {
            return;
        };
        // Mutations that are still eligible were not applied, because the read failed.
        let unread = queue.waiting.drain(..std::mem::take(&mut queue.eligible));
        let unread = unread.map(|waiter| (waiter.call, Ok(Reply::Done)));
        for (call, mut own) in queue.applied.drain(..).chain(unread) {
            match (&mut own, &result) {
                (Ok(Reply::Mutated { coverage, .. }), Ok(Reply::Written { coverage: all, .. })) => {
                    *coverage = *all;
                    coverage.degraded |= queue.is_degraded;
                }
                (Ok(_), _) => own = result.clone(),
                (Err(_), _) => {}
            }
            cx.out.answer(call, own);
            self.len -= 1;
        }
    }
}
