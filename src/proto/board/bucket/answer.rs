//! What copies answer, and what that makes the operation do next.

use super::*;

impl Bucket {
    pub(in crate::board) fn local_read(
        &mut self,
        cx: &mut Context,
        id: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let me = cx.me;
        match result {
            Ok(Loaded::Item(record)) => {
                let result = self.vote(cx, record);
                self.copy_read(cx, me, id, result);
            }
            Ok(Loaded::Head(head)) => {
                let result = self.vote(cx, head.map(Head::into_bare));
                self.copy_read(cx, me, id, result);
            }
            Ok(_) => {}
            Err(StoreError::Corrupt(_)) => self.copy_read(cx, me, id, ReadResult::Corrupt),
            Err(error) => self.copy_read(cx, me, id, ReadResult::Failed(error.to_string())),
        }
    }

    pub(in crate::board) fn read_answered(
        &mut self,
        cx: &mut Context,
        from: Id,
        id: u64,
        result: ReadResult,
    ) {
        self.copy_read(cx, from, id, result);
    }

    pub(super) fn copy_read(&mut self, cx: &mut Context, from: Id, id: u64, result: ReadResult) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let Step::Reading(read) = &mut operation.step else {
            return;
        };
        if !read.is_outstanding(&from) {
            return;
        }
        let result = match &operation.goal {
            Goal::Renew(renewal) => renewal.without_old(result),
            _ => result,
        };
        let more = match result {
            ReadResult::Found(record) => {
                if let Some(record) = &record
                    && !cx
                        .clock
                        .is_future(record.version.stamp, cx.now, &cx.peer_clocks)
                {
                    cx.clock.observe(record.version.stamp);
                }
                read.answered(&from, record);
                Vec::new()
            }
            ReadResult::Behind(record) => read.answered_behind(&from, record),
            ReadResult::Failed(_) => read.failed(&from),
            ReadResult::Corrupt => read.corrupt(&from),
            ReadResult::OtherView => {
                self.other_view(cx, from, id);
                return;
            }
        };
        let key = operation.key.clone();
        self.ask_to_read(cx, id, &key, more);
        self.advance(cx, id);
    }

    pub(in crate::board) fn local_write(
        &mut self,
        cx: &mut Context,
        id: u64,
        attempt: u32,
        result: Result<Outcome, StoreError>,
    ) {
        let result = write_result(result);
        let me = cx.me;
        self.copy_wrote(cx, me, id, attempt, result);
    }

    pub(in crate::board) fn write_answered(
        &mut self,
        cx: &mut Context,
        from: Id,
        tag: u64,
        result: WriteResult,
    ) {
        let (id, attempt) = untag(tag);
        self.copy_wrote(cx, from, id, attempt, result);
    }

    // Long function: one arm for each answer a copy can give.
    pub(super) fn copy_wrote(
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
                    self.stamp_taken(cx, id);
                }
                Vec::new()
            }
            WriteResult::Newer(version) if writing.found.is_some() => {
                // Written back: that copy holds something newer still, which is as good.
                if !cx.clock.is_future(version.stamp, cx.now, &cx.peer_clocks) {
                    cx.clock.observe(version.stamp);
                }
                writing.write.stored(&from);
                Vec::new()
            }
            WriteResult::Newer(version)
                if !writing.met_ahead
                    && cx.clock.is_future(version.stamp, cx.now, &cx.peer_clocks) =>
            {
                // Stamped above it, this write would take the whole ring's clock there. The others
                // do without that copy; two of them that say so are believed.
                writing.met_ahead = true;
                writing.write.failed(&from)
            }
            WriteResult::Newer(version) => {
                cx.clock.observe(version.stamp);
                self.write_again(cx, id);
                return;
            }
            WriteResult::OtherView if operation.call.is_none() => {
                // It is acknowledged without this copy: a hint takes its place.
                let more = writing.write.failed(&from);
                cx.push_roster(&from, CallPurpose::Exchange);
                more
            }
            WriteResult::OtherView => {
                self.other_view(cx, from, id);
                return;
            }
            // What a read found is written back under its own stamp or not at all.
            WriteResult::Future { .. } if writing.found.is_some() => writing.write.failed(&from),
            WriteResult::Future { wall_ms } => {
                writing.future_ms.push(wall_ms);
                if self.clock_was_refused(cx, id) {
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
                writing.write.failed(&from)
            }
            WriteResult::Unknown => writing.write.failed(&from),
        };
        let item = match self.operations.running.get(&id).map(|o| &o.step) {
            Some(Step::Writing(writing)) => writing.item.clone(),
            _ => return,
        };
        self.ask_to_write(cx, id, &item, more);
        self.advance(cx, id);
    }

    /// Two copies or more say this board's clock is ahead: it is set back to their median.
    pub(super) fn clock_was_refused(&mut self, cx: &mut Context, id: u64) -> bool {
        let enough = cx.clocks_that_correct();
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return false;
        };
        let Step::Writing(writing) = &mut operation.step else {
            return false;
        };
        let stamp = writing.item.record.version.stamp;
        // What another board has taken may be acknowledged: it is not taken back.
        if writing.future_ms.len() < enough || !cx.clock.is_untested(stamp) {
            return false;
        }
        writing.future_ms.sort_unstable();
        let median = writing.future_ms[writing.future_ms.len() / 2];
        cx.clock.correct(cx.now.wall, median);
        cx.counters.count("clock_corrections");
        self.write_again(cx, id);
        true
    }

    pub(super) fn write_again(&mut self, cx: &mut Context, id: u64) {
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

    /// A copy's roster differs: the two exchange, and then the operation starts again.
    pub(super) fn other_view(&mut self, cx: &mut Context, from: Id, id: u64) {
        if self.operations.running.contains_key(&id) {
            cx.counters.count("views_exchanged");
            cx.push_roster(&from, CallPurpose::ExchangeFor(id));
            self.operation_waits(cx, id);
        }
    }

    /// Something has come of what the operation waits for. Who has waited before waits to the end:
    /// rosters that go on differing after they were exchanged need time.
    pub(in crate::board) fn operation_again(&mut self, cx: &mut Context, id: u64) {
        let waiting = self.operations.running.get(&id);
        let is_due = |operation: &Operation| match operation.step {
            Step::Waiting(until) => operation.waits <= 1 || cx.now.time >= until,
            _ => false,
        };
        if waiting.is_some_and(is_due) {
            self.start_operation(cx, id);
        }
    }

    /// The roster changed: operations laid out over the old one start again as copies refuse
    /// them; those that wait start now.
    pub(in crate::board) fn operations_again(&mut self, cx: &mut Context) {
        let waiting: Vec<u64> = self
            .operations
            .running
            .iter()
            .filter(|(_, operation)| matches!(operation.step, Step::Waiting(_)))
            .map(|(id, _)| *id)
            .collect();
        for id in waiting {
            self.operation_again(cx, id);
        }
    }

    /// The detector declared a board down: hints count in its place from here on.
    pub(in crate::board) fn copy_gone(&mut self, cx: &mut Context, peer: &Id) {
        let running: Vec<u64> = self.operations.running.keys().copied().collect();
        for id in running {
            let Some(operation) = self.operations.running.get_mut(&id) else {
                continue;
            };
            if let Step::Writing(writing) = &mut operation.step {
                let more = writing.write.gone(peer);
                let item = writing.item.clone();
                self.ask_to_write(cx, id, &item, more);
                self.advance(cx, id);
            }
        }
    }

    /// Hints of a write count for copies that have been down long enough.
    pub(super) fn count_hints(&mut self, cx: &mut Context, id: u64) {
        let watch = &cx.counters;
        if let Some(operation) = self.operations.running.get_mut(&id)
            && let Step::Writing(writing) = &mut operation.step
        {
            let is_down = |id: &Id| watch.is_down_for(cx.now.time, id, DOWN_EVERYWHERE_TIME);
            writing.write.count_hints(is_down);
        }
    }

    /// The board cannot be reached: whatever waits for it goes on without.
    pub(in crate::board) fn peer_failed(&mut self, cx: &mut Context, peer: &Id) {
        let touched: Vec<u64> = self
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
        for id in touched {
            let Some(operation) = self.operations.running.get_mut(&id) else {
                continue;
            };
            let key = operation.key.clone();
            match &mut operation.step {
                Step::Reading(read) => {
                    let more = read.failed(peer);
                    self.ask_to_read(cx, id, &key, more);
                }
                Step::Writing(writing) => {
                    let more = writing.write.failed(peer);
                    let item = writing.item.clone();
                    self.ask_to_write(cx, id, &item, more);
                }
                Step::Waiting(_) | Step::Delegated { .. } => {}
            }
            self.advance(cx, id);
        }
    }
}
