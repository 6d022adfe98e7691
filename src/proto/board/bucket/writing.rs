//! The write phase of an operation: chooses the record and its replicas, and sends it to them.

use super::*;
use roundel_base::pair::PairState;

impl Bucket {
    /// Returns the consistency level of a write. A write-back (`found`) needs at least a quorum.
    fn write_consistency(&mut self, cx: &mut Context, id: u64, found: bool) -> Consistency {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return Consistency::Quorum;
        };
        operation.restore_consistency();
        operation.lone = cx.lone().filter(|_| match operation.kind {
            OperationKind::StrictWrite(_) => cx.mandated_survivor().is_some(),
            // The peer may still be paired, and would then lack this file.
            _ => !(operation.key.is_own() && cx.pair.state == PairState::Deciding),
        });
        if operation.consistency == Consistency::Quorum && operation.lone.is_some() {
            (operation.consistency, operation.is_lowered) = (Consistency::One, true);
        } else if operation.consistency == Consistency::One && found {
            return Consistency::Quorum;
        }
        operation.consistency
    }

    /// Starts writing `value`, or restarts with a new timestamp. If `found` is given, that record
    /// from a read is written back unchanged.
    pub(super) fn start_write(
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
        let is_held = cx.pair.state == PairState::Comparing && key.is_own();
        // If the attempt number would wrap around, the operation waits for its deadline.
        if operation.attempt >= ATTEMPTS_MAX || is_held {
            return self.schedule_retry(cx, id);
        }
        operation.check_found(found.as_ref().map(|(record, _)| record));
        let is_strict = matches!(operation.kind, OperationKind::StrictWrite(_));
        let consistency = self.write_consistency(cx, id, found.is_some());
        let layout = match overflow::layout(cx, &key) {
            overflow::Layout::Replicas => self.replica_layout(cx, &key),
            overflow::Layout::Overflow(sets, substitutes) => Some((sets, substitutes)),
            overflow::Layout::Undecided => return self.schedule_retry(cx, id),
        };
        let Some((sets, mut substitutes)) = layout else {
            return;
        };
        substitutes.retain(|_| !is_strict);
        if !substitutes.is_empty() && may_count_wrong_hints(cx, &sets, consistency) {
            return self.schedule_retry(cx, id);
        }
        let mut write = Write::new(sets.sets, consistency, substitutes);
        let (record, found) = match found {
            Some((record, coverage)) => (record, Some(coverage)),
            None => {
                if !exposed && !write.is_possible(|id| cx.is_online(id)) {
                    self.refuse_write(cx, id);
                    return;
                }
                if cx.may_repeat_stamps() && consistency != Consistency::One {
                    self.schedule_retry(cx, id);
                    return;
                }
                let Some(record) = self.record_to_write(cx, id, value) else {
                    return self.fail_without_clock(cx, id);
                };
                (record, None)
            }
        };
        let absent = cx
            .pair
            .lone
            .filter(|_| consistency == Consistency::One)
            .map(|it| it.absent);
        let mut targets = write.start(|id| cx.is_online(id) && absent != Some(*id));
        // A block keeps its slot until its last replica has answered.
        if found.is_none() && !object::key::is_block(&key) {
            write.defer_one_sync(&mut targets, record.version.stamp.wall_ms() / DEFER_TURN_MS);
        }
        let item = Item { key, record };
        let segment = found.map_or_else(|| self.segment_for(cx, id, &item), |_| None);
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.begin_attempt((item.clone(), segment), write, found);
        }
        self.count_hints(cx, id);
        self.send_writes(cx, id, &item, targets);
        self.advance(cx, id);
    }

    /// Returns the record for a new attempt. Only a put or remove gets a new version, and only one
    /// with a time to live can lack it.
    fn record_to_write(&self, cx: &mut Context, id: u64, value: Option<Value>) -> Option<Record> {
        let ttl_s = match &self.operations.running.get(&id)?.kind {
            OperationKind::Mutate(Some(record)) if cx.is_future(record.version.stamp) => {
                let fresh = cx.next_version().stamp;
                let is_future = |stamp| cx.is_future(stamp);
                return Some(merge::restamped(record.clone(), fresh, &is_future));
            }
            OperationKind::StrictWrite(record)
            | OperationKind::WriteAt(record)
            | OperationKind::Mutate(Some(record)) => return Some(record.clone()),
            OperationKind::Put(_, ttl_s) => *ttl_s,
            _ => None,
        };
        let version = expiry::next_version(cx, ttl_s)?;
        Some(Record { version, value })
    }

    fn fail_without_clock(&mut self, cx: &mut Context, id: u64) {
        let (reason, outcome) = (Unavailability::NoClock, self.outcome_of(id));
        self.end(cx, id, Err(CallError::NotServed { reason, outcome }));
    }

    pub(super) fn send_writes(
        &mut self,
        cx: &mut Context,
        id: u64,
        item: &Item,
        targets: Vec<WriteTarget>,
    ) {
        let agreement = cx.agreement([&item.key]);
        let taken = cx.is_accepted_elsewhere(&item.record.version);
        let board_count = cx.view.as_ref().map_or(1, |view| view.new_boards().len());
        let mut own = None;
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.exposed += targets.len();
        let attempt = operation.attempt;
        let has_remote = targets.iter().any(|target| target.to != cx.me);
        // A board that is alone in a larger ring can only acknowledge with consistency "one".
        let others = has_remote || (board_count > 1 && operation.consistency != Consistency::One);
        // No other board will accept the timestamp of a block for which only this one has room.
        let others = others && operation.lone.is_none() && (has_remote || !operation.is_block);
        for target in targets {
            if target.to == cx.me {
                let stamp = item.record.version.stamp;
                match &mut operation.step {
                    Step::Writing(writing)
                        if others && writing.found.is_none() && cx.clock.is_untested(stamp) =>
                    {
                        writing.deferred_local = Some(target);
                    }
                    _ => own = Some(target),
                }
            } else {
                let write = ReplicaWrite {
                    operation: tag(id, attempt),
                    agreement: operation.digest_for(&target.to, agreement),
                    hint: target.hint,
                    taken,
                    patient: target.patient,
                    item: item.clone(),
                    segment: operation.segment().cloned().map(Box::new),
                };
                cx.send(&target.to, &Message::ReplicaWrite(write));
            }
        }
        if let Some(target) = own {
            self.write_local(cx, id, attempt, item.clone(), target);
        }
    }

    /// Stores an operation's item on this board.
    pub(super) fn write_local(
        &mut self,
        cx: &mut Context,
        operation: u64,
        attempt: u32,
        item: Item,
        target: WriteTarget,
    ) {
        let key = item.key.clone();
        let (agreement, hint) = (cx.agreement([&key]), target.hint);
        let stamp = item.record.version.stamp;
        let mut batch = cx.item_batch(item, target.patient);
        let running = self.operations.running.get(&operation);
        let segment = running.and_then(|it| it.segment().cloned());
        batch.changes.splice(..0, segment.map(Change::Merge));
        if running.is_some_and(|it| it.lone.is_some()) {
            cx.note_lone_write(&key, &mut batch);
        }
        if let Some(OperationKind::Restamp(restamp)) = running.map(|operation| &operation.kind) {
            // Drop the old version in the same commit, so that a power cut leaves exactly one of
            // the two.
            let version = restamp.old.version;
            let key = key.clone();
            batch.changes.insert(0, Change::Drop { key, version });
        }
        let purpose = StorePurpose::LocalWrite {
            operation,
            attempt,
            accepted: AcceptedWrite {
                stamp,
                key,
                hint,
                agreement,
            },
        };
        cx.store(batch, purpose);
    }

    /// Starts the deferred local write after another board has accepted the timestamp.
    pub(super) fn on_stamp_accepted(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let attempt = operation.attempt;
        if let Step::Writing(writing) = &mut operation.step {
            cx.clock.prove(writing.item.record.version.stamp);
            if let Some(target) = writing.deferred_local.take() {
                let item = writing.item.clone();
                self.write_local(cx, id, attempt, item, target);
            }
        }
    }
}

/// Returns whether this board is finding its members again, and has yet to find `offline`. That
/// board may never have been offline for readers, who would then not ask for hints.
pub(super) fn may_be_found_soon(cx: &Context, offline: &Id) -> bool {
    cx.counters
        .has_arrival_within(cx.now.time, RECONNECT_TIME, offline)
}

/// Returns whether a write needs hints that cannot count yet.
fn may_count_wrong_hints(cx: &Context, sets: &CopySets, consistency: Consistency) -> bool {
    let lacks_quorum = |set: &Vec<Id>| {
        let online = set.iter().filter(|id| cx.is_online(id)).count();
        online < crate::replication::needed(set.len(), consistency)
    };
    cx.was_split
        && sets.sets.iter().any(lacks_quorum)
        && (cx.offline_storage_peers().iter()).any(|id| may_be_found_soon(cx, id))
}
