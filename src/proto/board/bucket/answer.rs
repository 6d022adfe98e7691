//! Handles the replies of replicas and decides an operation's next step.

use super::*;
use crate::board::context::DataEvent;
use roundel_base::object::key;

/// Enough for an operation during which its coordinator and two replicas change their addresses.
const RESENDS_MAX: u32 = 4;

impl Bucket {
    pub(in crate::board) fn on_local_read(
        &mut self,
        cx: &mut Context,
        id: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let me = cx.me;
        match result {
            Ok(Loaded::Item(record)) => {
                let result = self.read_result(cx, record);
                self.handle_read_result(cx, me, id, result);
            }
            Ok(Loaded::Head(head)) => {
                let result = self.read_result(cx, head.map(Head::into_bare));
                self.handle_read_result(cx, me, id, result);
            }
            Ok(_) => {}
            Err(StoreError::Corrupt(_)) => self.handle_read_result(cx, me, id, ReadResult::Corrupt),
            Err(error) => {
                self.handle_read_result(cx, me, id, ReadResult::Failed(error.to_string()))
            }
        }
    }

    pub(in crate::board) fn on_read_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        id: u64,
        result: ReadResult,
    ) {
        self.handle_read_result(cx, from, id, result);
    }

    pub(super) fn handle_read_result(
        &mut self,
        cx: &mut Context,
        from: Id,
        id: u64,
        result: ReadResult,
    ) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let Step::Reading(read) = &mut operation.step else {
            return;
        };
        if !read.is_outstanding(&from) {
            return;
        }
        let result = match &operation.kind {
            OperationKind::Restamp(restamp) => restamp.without_old(result),
            _ => result,
        };
        match &result {
            ReadResult::Found(Some(it)) if !cx.is_future(it.version.stamp) => {
                cx.clock.observe(it.version.stamp)
            }
            ReadResult::Behind(Some(it)) if !cx.is_future(it.version.stamp) => {
                cx.clock.observe_high_water(it.version.stamp)
            }
            _ => {}
        }
        let mut more = match result {
            ReadResult::Found(record) => {
                read.answered(&from, record);
                Vec::new()
            }
            ReadResult::Behind(record) => read.answered_behind(&from, record),
            ReadResult::Failed(_) => read.failed(&from),
            ReadResult::Corrupt => read.corrupt(&from),
            ReadResult::OtherView => {
                self.on_view_mismatch(cx, from, id);
                return;
            }
        };
        more.extend(read.widen_if_missing());
        if !more.is_empty() {
            let key = operation.key.clone();
            self.send_reads(cx, id, &key, more);
        }
        self.advance(cx, id);
    }

    pub(in crate::board) fn on_local_write(
        &mut self,
        cx: &mut Context,
        id: u64,
        attempt: u32,
        result: Result<Outcome, StoreError>,
    ) {
        let result = write_result(result);
        let me = cx.me;
        self.handle_write_result(cx, me, id, attempt, result);
    }

    pub(in crate::board) fn on_write_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        tag: u64,
        result: WriteResult,
    ) {
        let (id, attempt) = untag(tag);
        self.handle_write_result(cx, from, id, attempt, result);
    }

    // Long function: one arm for each result that a replica can return.
    pub(super) fn handle_write_result(
        &mut self,
        cx: &mut Context,
        from: Id,
        id: u64,
        attempt: u32,
        result: WriteResult,
    ) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        if operation.attempt != attempt {
            return;
        }
        let Step::Writing(writing) = &mut operation.step else {
            return;
        };
        if !writing.write.is_outstanding(&from) {
            return;
        }
        let more = match result {
            WriteResult::Stored => {
                writing.write.stored(&from);
                let stamp = writing.item.record.version.stamp;
                if from != cx.me {
                    cx.notify(Notice::Acknowledged { by: from, stamp });
                    self.on_stamp_accepted(cx, id);
                }
                Vec::new()
            }
            WriteResult::Newer(_) if matches!(operation.kind, OperationKind::StrictWrite(_)) => {
                writing.write.failed(&from)
            }
            WriteResult::Newer(version)
                if matches!(
                    operation.kind,
                    OperationKind::Mutate(_) | OperationKind::WriteAt(_)
                ) =>
            {
                // The replica already has the change, or a concurrent write has replaced it.
                match cx.is_future(version.stamp) {
                    true => {
                        writing.saw_future = true;
                        writing.write.failed(&from)
                    }
                    false => {
                        cx.clock.observe(version.stamp);
                        operation.is_superseded = true;
                        writing.write.stored(&from);
                        if from != cx.me {
                            self.on_stamp_accepted(cx, id);
                        }
                        Vec::new()
                    }
                }
            }
            WriteResult::Newer(version) if writing.found.is_some() => {
                // For a write-back, a replica that holds an even newer version counts as success.
                if !cx.is_future(version.stamp) {
                    cx.clock.observe(version.stamp);
                }
                writing.write.stored(&from);
                Vec::new()
            }
            WriteResult::Newer(version) if !writing.saw_future && cx.is_future(version.stamp) => {
                // Restamping above this version would drag the whole ring's clock forward, so the
                // write continues without this replica. A second such reply is trusted.
                writing.saw_future = true;
                writing.write.failed(&from)
            }
            WriteResult::Newer(version) => {
                cx.clock.observe(version.stamp);
                self.retry_write(cx, id);
                return;
            }
            WriteResult::OtherView if operation.call.is_none() => {
                // The write was acknowledged without this replica, so a hint replaces it.
                let more = writing.write.failed(&from);
                cx.push_roster(&from, CallPurpose::Exchange);
                more
            }
            WriteResult::OtherView => {
                self.on_view_mismatch(cx, from, id);
                return;
            }
            // A write-back keeps its original timestamp, so it cannot be restamped.
            WriteResult::Future { .. } if writing.found.is_some() => writing.write.failed(&from),
            WriteResult::Future { wall_ms } => {
                writing.future_ms.push(wall_ms);
                if self.correct_clock(cx, id) {
                    return;
                }
                match self.operations.running.get_mut(&id).map(|o| &mut o.step) {
                    Some(Step::Writing(writing)) => writing.write.failed(&from),
                    _ => return,
                }
            }
            WriteResult::Refused(reason) => {
                tracing::debug!(copy = %from.short(), reason, "write refused");
                operation.exposed -= 1;
                operation.refusal = Some(reason);
                let more = writing.write.failed(&from);
                // The board's store has refused the block, so the board has accepted its timestamp.
                if operation.is_block && from != cx.me {
                    cx.notify(Notice::Data(DataEvent::BlockRefused(from)));
                    self.on_stamp_accepted(cx, id);
                }
                more
            }
            WriteResult::Unknown => writing.write.failed(&from),
        };
        if !more.is_empty() {
            let item = match self.operations.running.get(&id).map(|o| &o.step) {
                Some(Step::Writing(writing)) => writing.item.clone(),
                _ => return,
            };
            self.send_writes(cx, id, &item, more);
        }
        self.advance(cx, id);
    }

    /// Sets the clock back to the replicas' median and restarts the write, once enough of them
    /// (normally two) report that it is ahead. Returns whether it did.
    pub(super) fn correct_clock(&mut self, cx: &mut Context, id: u64) -> bool {
        let enough = cx.clock_quorum();
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return false;
        };
        let Step::Writing(writing) = &mut operation.step else {
            return false;
        };
        let stamp = writing.item.record.version.stamp;
        // A timestamp that another board has accepted may be acknowledged, so it cannot be
        // withdrawn.
        if writing.future_ms.len() < enough || !cx.clock.is_untested(stamp) {
            return false;
        }
        writing.future_ms.sort_unstable();
        let median = writing.future_ms[writing.future_ms.len() / 2];
        cx.clock.correct(cx.now.wall, median);
        cx.counters.count("clock_corrections");
        self.retry_write(cx, id);
        true
    }

    pub(super) fn retry_write(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        if operation.attempt >= limit::RESTAMPS_MAX || operation.call.is_none() {
            self.end_write(cx, id, Coverage::default());
            return;
        }
        cx.counters.count("restamps");
        let value = match &operation.step {
            Step::Writing(writing) => writing.item.record.value.clone(),
            _ => return,
        };
        self.start_write(cx, id, value, None);
    }

    /// Exchanges rosters with a replica whose roster differs, and schedules a retry.
    pub(super) fn on_view_mismatch(&mut self, cx: &mut Context, from: Id, id: u64) {
        if self.operations.running.contains_key(&id) {
            cx.counters.count("views_exchanged");
            cx.push_roster(&from, CallPurpose::ExchangeFor(id));
            self.schedule_retry(cx, id);
        }
    }

    /// Retries a waiting operation. Only the first retry starts early: rosters that still differ
    /// after an exchange need time to converge.
    pub(in crate::board) fn retry_operation(&mut self, cx: &mut Context, id: u64) {
        let waiting = self.operations.running.get(&id);
        let is_due = |operation: &Operation| match operation.step {
            Step::Waiting(until) => operation.retries <= 1 || cx.now.time >= until,
            _ => false,
        };
        if waiting.is_some_and(|operation| is_due(operation)) {
            self.start_operation(cx, id);
        }
    }

    /// Retries waiting operations after a roster change. Running operations restart when a replica
    /// refuses their old roster.
    pub(in crate::board) fn retry_operations(&mut self, cx: &mut Context) {
        let waiting: Vec<u64> = self
            .operations
            .running
            .iter()
            .filter(|(_, operation)| matches!(operation.step, Step::Waiting(_)))
            .map(|(id, _)| *id)
            .collect();
        for id in waiting {
            self.retry_operation(cx, id);
        }
    }

    /// Fails the clients' operations on files, because this board is leaving its ring. In the next
    /// one, their names may mean another bucket.
    pub(in crate::board) fn fail_file_operations(&mut self, cx: &mut Context) {
        let on_files = (self.operations.running.iter())
            .filter(|(_, it)| it.call.is_some() && key::rest(&it.key, key::OBJECTS).is_some());
        for id in Vec::from_iter(on_files.map(|it| *it.0)) {
            self.fail(cx, id, 0, 0);
        }
    }

    /// Replaces a replica that the detector declared down with a hint in all running writes.
    pub(in crate::board) fn on_replica_down(&mut self, cx: &mut Context, peer: &Id) {
        let running: Vec<u64> = self.operations.running.keys().copied().collect();
        for id in running {
            let Some(operation) = self.operations.running.get_mut(&id) else {
                continue;
            };
            if let Step::Writing(writing) = &mut operation.step {
                let more = writing.write.gone(peer);
                let item = writing.item.clone();
                self.send_writes(cx, id, &item, more);
                self.advance(cx, id);
            }
        }
    }

    /// Lets a write's hints count for the replicas that all readers treat as down. Where that is in
    /// doubt, the write waits for the online replicas.
    pub(super) fn count_hints(&mut self, cx: &mut Context, id: u64) {
        if let Some(operation) = self.operations.running.get_mut(&id)
            && let Step::Writing(writing) = &mut operation.step
        {
            let can_wait = cx.was_split || !writing.write.is_complete();
            writing.write.count_hints(|replica| {
                cx.counters
                    .is_down_for(cx.now.time, replica, DOWN_EVERYWHERE_TIME)
                    && !(can_wait && super::writing::may_be_found_soon(cx, replica))
            });
        }
    }

    /// Lets every operation that waits for an unreachable board continue without it. With
    /// `may_resend`, one that a client waits for is first sent again, which is idempotent.
    pub(in crate::board) fn on_peer_failed(
        &mut self,
        cx: &mut Context,
        peer: &Id,
        may_resend: bool,
    ) {
        let affected: Vec<u64> = self
            .operations
            .running
            .iter()
            .filter(|(_, operation)| match &operation.step {
                Step::Reading(read) => read.is_outstanding(peer),
                Step::Writing(writing) => writing.write.is_outstanding(peer),
                Step::Waiting(_) | Step::Delegated { .. } => false,
            })
            .map(|(id, _)| *id)
            .collect();
        for id in affected {
            let Some(operation) = self.operations.running.get_mut(&id) else {
                continue;
            };
            let key = operation.key.clone();
            let replicas = cx.view().map(|it| it.target(&key.point()));
            let is_resent = may_resend
                && operation.call.is_some()
                && operation.retries < RESENDS_MAX
                && replicas.is_some_and(|it| it.contains(peer));
            if is_resent {
                operation.retries += 1;
            }
            match &mut operation.step {
                Step::Reading(_) if is_resent => self.send_reads(cx, id, &key, vec![*peer]),
                Step::Writing(writing) if is_resent => {
                    let target = WriteTarget {
                        to: *peer,
                        hint: false,
                        patient: false,
                    };
                    let item = writing.item.clone();
                    self.send_writes(cx, id, &item, vec![target]);
                }
                Step::Reading(read) => {
                    let more = read.failed(peer);
                    self.send_reads(cx, id, &key, more);
                }
                Step::Writing(writing) => {
                    let more = writing.write.failed(peer);
                    let item = writing.item.clone();
                    self.send_writes(cx, id, &item, more);
                }
                Step::Waiting(_) | Step::Delegated { .. } => {}
            }
            self.advance(cx, id);
        }
    }
}
