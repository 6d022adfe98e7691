//! Timeouts and outcomes of operations: acknowledged, found, refused or unknown.

use super::*;

impl Bucket {
    pub(super) fn on_operation_timer(&mut self, cx: &mut Context, id: u64) {
        if self.is_timed_out(cx.now.time, id) {
            self.end_timed_out(cx, id);
            return;
        }
        if let Some(at) = self.extended_deadline(cx.now.time, id) {
            self.operations.arm(at, id);
            return;
        }
        let online = cx.online_storage_peers();
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let key = operation.key.clone();
        let wait = match &mut operation.step {
            // The timer of an earlier attempt has fired.
            Step::Waiting(until) if cx.now.time < *until => until.since(cx.now.time),
            Step::Waiting(_) | Step::Delegated { busy: false } => {
                self.start_operation(cx, id);
                limit::COPY_ANSWER_TIME_MAX
            }
            Step::Delegated { busy: true } => limit::COPY_ANSWER_TIME_MAX,
            Step::Reading(read) => {
                let may_stop = !operation.is_block && operation.kind.may_stop_waiting(read);
                if std::mem::replace(&mut operation.hedged, true) && may_stop {
                    stop_waiting(read, cx.now.time < operation.disks_awake_at);
                }
                let more = read.widen();
                self.send_reads(cx, id, &key, more);
                limit::COPY_ANSWER_TIME_MAX
            }
            Step::Writing(writing) if operation.call.is_some() || operation.hedged => {
                operation.hedged = true;
                let item = writing.item.clone();
                let is_large = item.bytes() > limit::HINT_FOR_PRESENT_BYTES_MAX;
                let is_slow = |id: &Id| writing.write.is_outstanding(id);
                let more = match is_large && online.iter().any(is_slow) {
                    true => Vec::new(),
                    false => writing.write.hedge(),
                };
                let answered = operation.call.is_none();
                // With consistency "one" the local write suffices, unless a replica rejected the
                // timestamp.
                let alone = operation.consistency == Consistency::One;
                let own = writing
                    .deferred_local
                    .take_if(|_| alone && writing.future_ms.is_empty());
                let attempt = operation.attempt;
                if let Some(target) = own {
                    self.write_local(cx, id, attempt, item.clone(), target);
                }
                self.send_writes(cx, id, &item, more);
                match answered {
                    true => STRAGGLER_TIME,
                    false => limit::COPY_ANSWER_TIME_MAX,
                }
            }
            Step::Writing(_) => {
                operation.hedged = true;
                STRAGGLER_TIME
            }
        };
        self.note_slow(cx, id);
        self.count_hints(cx, id);
        if let Some(deadline) = self.operations.running.get(&id).map(|it| it.deadline) {
            self.operations.arm(deadline.min(cx.now.time + wait), id);
        }
        self.advance(cx, id);
    }

    fn is_timed_out(&mut self, now: Time, id: u64) -> bool {
        self.operations.running.get_mut(&id).is_none_or(|it| {
            if now >= it.deadline {
                it.wait_for_disks();
            }
            now >= it.deadline
        })
    }

    /// Returns the extended reply deadline while large values are in flight.
    fn extended_deadline(&self, now: Time, id: u64) -> Option<Time> {
        let operation = self.operations.running.get(&id)?;
        let is_active = matches!(operation.step, Step::Reading(_) | Step::Writing(_));
        if operation.call.is_none() || operation.hedged || !is_active {
            return None;
        }
        let until = operation.started + self.operations.reply_timeout();
        Some(until.min(operation.deadline)).filter(|until| now < *until)
    }

    /// Marks the boards that delay a read, so that they are queried last for a while.
    pub(super) fn note_slow(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let slow: Vec<Id> = match &operation.step {
            Step::Reading(read) => cx
                .online_storage_peers()
                .into_iter()
                .filter(|id| read.is_outstanding(id))
                .collect(),
            _ => Vec::new(),
        };
        for id in slow {
            self.operations.slow.insert(id, cx.now.time + SLOW_TIME);
        }
    }

    /// Advances the operation if its read or write machine has reached a verdict.
    pub(super) fn advance(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        match &operation.step {
            Step::Waiting(_) | Step::Delegated { .. } => {}
            Step::Reading(read) => match read.verdict() {
                read::Verdict::Waiting => {}
                _ if matches!(operation.kind, OperationKind::Mutate(_)) => {
                    self.on_mutation_read(cx, id)
                }
                read::Verdict::Found { .. } | read::Verdict::NotFound
                    if matches!(operation.kind, OperationKind::StrictRead) =>
                {
                    self.end_strict_read(cx, id);
                }
                read::Verdict::Found { .. } | read::Verdict::NotFound
                    if matches!(operation.kind, OperationKind::Restamp(_)) =>
                {
                    let theirs = read.newest().cloned();
                    self.finish_restamp(cx, id, theirs);
                }
                read::Verdict::Found { record, coverage } => {
                    let stale = !read.stale().is_empty();
                    self.on_value_found(cx, id, record, coverage, stale);
                }
                read::Verdict::NotFound => {
                    let coverage = Coverage::default();
                    match read.newest().cloned().filter(|_| !read.stale().is_empty()) {
                        // Only some replicas have the tombstone. Write it back before confirming
                        // the removal.
                        Some(tombstone) => {
                            self.start_write(cx, id, None, Some((tombstone, coverage)));
                        }
                        None => {
                            let newest = read.newest().map(|tombstone| tombstone.version);
                            self.on_not_found(cx, id, newest);
                        }
                    }
                }
                // The last board serves what it has, as it did before it restarted.
                read::Verdict::Unavailable { .. }
                    if let Some(record) =
                        read.newest().filter(|_| is_last_replica(cx, operation)) =>
                {
                    let mut coverage = read.coverage();
                    coverage.acks = 1;
                    self.end_found(cx, id, record.clone(), coverage);
                }
                read::Verdict::Unavailable { acks, needed } => {
                    self.read_unavailable(cx, id, acks, needed);
                }
            },
            Step::Writing(writing) => match writing.write.verdict() {
                write::Verdict::Waiting => {}
                // A block keeps its slot for the slowest replica, unless that is overdue.
                write::Verdict::Done(_)
                    if operation.is_block
                        && operation.call.is_some()
                        && !operation.hedged
                        && !writing.write.is_complete() => {}
                write::Verdict::Done(coverage) => self.acknowledge_write(cx, id, coverage),
                write::Verdict::Failed(_) if may_succeed_later(cx, operation, writing) => {
                    self.schedule_retry(cx, id);
                }
                write::Verdict::Failed(coverage) => self.end_write(cx, id, coverage),
            },
        }
    }

    pub(super) fn on_value_found(
        &mut self,
        cx: &mut Context,
        id: u64,
        record: Record,
        coverage: Coverage,
        stale: bool,
    ) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        match operation.kind {
            OperationKind::Remove => {
                // The tombstone is written anyway, because other boards may judge the time
                // otherwise.
                self.start_removal(cx, id, !cx.is_expired(&record.version));
            }
            _ if stale && operation.consistency != Consistency::One => {
                cx.counters.count("read_repairs");
                self.start_write(cx, id, None, Some((record, coverage)));
            }
            _ => self.end_found(cx, id, record, coverage),
        }
    }

    pub(super) fn end_found(
        &mut self,
        cx: &mut Context,
        id: u64,
        record: Record,
        coverage: Coverage,
    ) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        if record.value.is_none() {
            // The tombstone could not be written back, so the removal is not certain.
            return self.fail(cx, id, coverage.acks, 0);
        }
        let readings = &self.operations.readings;
        let result = reply_to_get(cx, readings.newest(&operation.key, record), coverage);
        self.end(cx, id, result);
    }

    /// Writes the tombstone of a remove. `existed` says whether clients could read a value.
    fn start_removal(&mut self, cx: &mut Context, id: u64, existed: bool) {
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.finds_no_value = !existed;
        }
        self.start_write(cx, id, None, None);
    }

    pub(super) fn on_not_found(&mut self, cx: &mut Context, id: u64, newest: Option<Version>) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let readings = &self.operations.readings;
        let buffered = readings.buffered(&operation.key);
        let buffered = buffered.filter(|it| Some(it.version) > newest);
        let result = match operation.kind {
            OperationKind::Get if let Some(record) = buffered => {
                reply_to_get(cx, record.clone(), Coverage::default())
            }
            // Any board may have buffered a value, which would outlive a remove without a
            // tombstone.
            OperationKind::Remove
                if operation.tombstones.is_empty() && readings.may_buffer(&operation.key) =>
            {
                return self.start_removal(cx, id, buffered.is_some());
            }
            _ if cx.data.is_in_doubt && newest.is_none() && !operation.is_block => {
                Err(Unavailability::RecordsUndecided.into())
            }
            OperationKind::Remove => {
                let existed = newest.is_some_and(|newest| operation.tombstones.contains(&newest));
                let node = primary_of(cx, &operation.key);
                Ok(Reply::Written {
                    node,
                    version: newest.unwrap_or(Version {
                        stamp: Stamp::default(),
                        node: cx.me,
                    }),
                    existed,
                    coverage: Coverage::default(),
                })
            }
            _ => Err(CallError::NotFound),
        };
        self.end(cx, id, result);
    }

    /// Acknowledges a write. The operation remains until every replica has replied or has a hint.
    pub(super) fn acknowledge_write(&mut self, cx: &mut Context, id: u64, coverage: Coverage) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let Step::Writing(writing) = &operation.step else {
            return;
        };
        assert!(
            coverage.acks > 0,
            "a write is acknowledged only when a copy has it on flash"
        );
        let complete = writing.write.is_complete();
        if let Some(call) = operation.call.take() {
            let (Item { key, record }, found) = (&writing.item, writing.found);
            operation.deadline = cx.now.time + STRAGGLER_TIME * 2;
            operation.hedged = false;
            let result = match (found, &record.value) {
                (Some(coverage), value)
                    if value.is_some() || matches!(operation.kind, OperationKind::Get) =>
                {
                    let readings = &self.operations.readings;
                    reply_to_get(cx, readings.newest(key, record.clone()), coverage)
                }
                (found, _) => Ok(Reply::Written {
                    node: primary_of(cx, key),
                    version: record.version,
                    existed: match operation.kind {
                        OperationKind::WriteAt(_) => !operation.is_superseded,
                        _ => {
                            operation.tombstones.contains(&record.version)
                                && !operation.finds_no_value
                        }
                    },
                    coverage: found.unwrap_or(coverage),
                }),
            };
            cx.out.answer(call, result);
            if !complete {
                self.operations.arm(cx.now.time + STRAGGLER_TIME, id);
            }
        }
        if complete {
            self.note_uncovered(cx, id);
            self.operations.remove(id);
        }
    }

    /// Requests a handoff for replicas that have neither the write nor a hint.
    pub(super) fn note_uncovered(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let Step::Writing(writing) = &operation.step else {
            return;
        };
        for replica in writing.write.uncovered() {
            cx.notify(Notice::ReplicaLags {
                replica,
                key: operation.key.clone(),
            });
        }
    }

    pub(super) fn end_timed_out(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        match &operation.step {
            Step::Writing(writing) => {
                let coverage = match writing.write.verdict() {
                    write::Verdict::Done(coverage) if operation.call.is_some() => {
                        return self.acknowledge_write(cx, id, coverage);
                    }
                    write::Verdict::Done(coverage) | write::Verdict::Failed(coverage) => coverage,
                    write::Verdict::Waiting => Coverage::default(),
                };
                for replica in writing.write.uncovered() {
                    cx.notify(Notice::ReplicaLags {
                        replica,
                        key: operation.key.clone(),
                    });
                }
                self.end_write(cx, id, coverage);
            }
            Step::Reading(_) => self.read_unavailable(cx, id, 0, 0),
            Step::Waiting(_) | Step::Delegated { .. } => {
                let reason = match operation.step {
                    Step::Waiting(_) => {
                        "the boards did not agree on the ring's members in time; try again"
                    }
                    _ => "the boards that store this key are not responding; try again in a moment",
                };
                let outcome = self.outcome_of(id);
                self.end(
                    cx,
                    id,
                    Err(CallError::Unavailable {
                        reason: reason.into(),
                        outcome,
                        acks: 0,
                        needed: 0,
                        absent: vec![],
                    }),
                );
            }
        }
    }

    pub(super) fn outcome_of(&self, id: u64) -> Option<WriteOutcome> {
        let operation = self.operations.running.get(&id)?;
        // The next write of a segment carries the readings of failed ones too.
        match (
            &operation.kind,
            operation.exposed > 0 || operation.reading.is_some(),
        ) {
            (OperationKind::Get | OperationKind::StrictRead, _) => None,
            (_, true) => Some(WriteOutcome::Unknown),
            (_, false) => Some(WriteOutcome::NotWritten),
        }
    }

    pub(super) fn refuse_write(&mut self, cx: &mut Context, id: u64) {
        self.fail(cx, id, 0, 0);
    }

    pub(super) fn end_write(&mut self, cx: &mut Context, id: u64, coverage: Coverage) {
        let found = match self.operations.running.get(&id).map(|o| &o.step) {
            Some(Step::Writing(writing)) => writing
                .found
                .map(|coverage| (writing.item.record.clone(), coverage)),
            _ => None,
        };
        match found {
            // The value was found, but the write-back failed, so the reply is marked degraded.
            Some((record, coverage)) => {
                self.end_found(
                    cx,
                    id,
                    record,
                    Coverage {
                        degraded: true,
                        ..coverage
                    },
                );
            }
            None => self.fail(cx, id, coverage.acks, coverage.hinted),
        }
    }

    pub(super) fn read_unavailable(
        &mut self,
        cx: &mut Context,
        id: u64,
        acks: usize,
        _needed: usize,
    ) {
        self.fail(cx, id, acks, 0);
    }

    /// Fails an operation for lack of replies. The error names the offline boards and suggests
    /// remedies.
    // Long function: the message has a variant for each cause.
    pub(super) fn fail(&mut self, cx: &mut Context, id: u64, acks: usize, hinted: usize) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let key = operation.key.clone();
        let consistency = operation.consistency;
        let refusal = operation.refusal.clone();
        let outcome = self.outcome_of(id);
        let sets = cx.view().map(|view| view.copy_sets(&key.point()));
        let replicas = sets
            .as_ref()
            .map(|sets| sets.target().to_vec())
            .unwrap_or_default();
        let offline: BTreeSet<Id> = sets
            .map(|sets| sets.all())
            .unwrap_or_default()
            .into_iter()
            .filter(|id| !cx.is_online(id))
            .collect();
        let needed = crate::replication::needed(replicas.len(), consistency);
        // A board that stores a hint is not a replica.
        let acked = match consistency {
            Consistency::All => acks,
            _ => acks + hinted,
        };
        let names: Vec<String> = offline.iter().map(|id| cx.name_of(id)).collect();
        let online = replicas.iter().filter(|id| cx.is_online(id)).count();
        let (summary, count) = match (outcome, offline.is_empty()) {
            (Some(WriteOutcome::Unknown), _) => (
                "the write was not confirmed by enough replicas and may or may not be stored",
                acked,
            ),
            (_, false) if online < needed && key.is_own() => ("too few boards are online", online),
            (_, false) if online < needed => ("too few of the key's replicas are online", online),
            _ => ("too few replicas responded", acked),
        };
        let advice = match names.is_empty() {
            true => "try again in a moment".to_owned(),
            false if cx.is_stranded() => format!("offline: {}. Reconnect them", names.join(", ")),
            false if key.is_own() => format!(
                "offline: {}. Reconnect them, or carry on without them with `roundel nodes {}`",
                names.join(", "),
                match cx.pair.state {
                    roundel_base::pair::PairState::Ordinary => "--forget NAME",
                    _ => "--carry-on",
                }
            ),
            false => format!(
                "offline: {}. Wait until enough boards are back, use consistency \"one\", or \
                 permanently remove an offline board with `roundel nodes --forget ID`",
                names.join(", ")
            ),
        };
        // Hints alone never suffice. While boards join or leave, both the old and the new replicas
        // must reply.
        let shortfall = match (count < needed, acks < needed) {
            (true, _) => format!("{count} of {needed} needed"),
            (_, true) => format!("{acks} of {needed} needed"),
            _ => "a board that is joining or leaving did not respond".to_owned(),
        };
        let why = refusal.map_or_else(String::new, |why| format!(": {why}"));
        let error = CallError::Unavailable {
            reason: format!("{summary} ({shortfall}){why}; {advice}"),
            outcome,
            acks,
            needed,
            absent: offline.into_iter().collect(),
        };
        self.end(cx, id, Err(error));
    }

    pub(super) fn end(&mut self, cx: &mut Context, id: u64, result: Result<Reply, CallError>) {
        if let Some(call) = self.operations.remove(id).and_then(|o| o.call) {
            cx.out.answer(call, result);
        }
    }
}

/// Returns the value of a record as clients see it.
fn reply_to_get(cx: &Context, record: Record, coverage: Coverage) -> Result<Reply, CallError> {
    let Record { version, value } = expiry::hidden(cx, record);
    Ok(Reply::Value {
        value: merge::shown(value.ok_or(CallError::NotFound)?, &version),
        version,
        coverage,
    })
}

/// Ends a read without its outstanding replies, unless it needs those of disks that spin up.
fn stop_waiting(read: &mut Read, may_spin_up: bool) {
    let mut rest = read.clone();
    rest.give_up_waiting();
    if !may_spin_up || !matches!(rest.verdict(), read::Verdict::Unavailable { .. }) {
        *read = rest;
    }
}

/// Returns whether a failed write is tried again. A replica with a future timestamp is about to
/// restamp that item.
fn may_succeed_later(cx: &Context, operation: &Operation, writing: &Writing) -> bool {
    operation.call.is_some()
        && (writing.saw_future || overflow::may_succeed_elsewhere(cx, operation))
}

/// Returns whether a get can ask only one board, which has every key and has lost none.
fn is_last_replica(cx: &Context, operation: &Operation) -> bool {
    matches!(operation.kind, OperationKind::Get)
        && !operation.key.is_own()
        && cx.online_storage_peers().is_empty()
        && cx.is_fully_replicated()
        && !(cx.is_resyncing || cx.is_rejoining())
}

pub(super) fn primary_of(cx: &mut Context, key: &Key) -> Id {
    let primary = cx
        .current_view()
        .and_then(|view| view.primary(&key.point()));
    primary.unwrap_or(cx.me)
}
