//! The operations that only files need: flow control for blocks, and the strict read and write
//! under a conditional write's claim.
//!
//! A board has few blocks under way, and each keeps its slot until every online replica has
//! answered or is overdue. Otherwise two fast SD cards would overflow the link to a slow one.

use std::collections::VecDeque;

use super::*;
use roundel_base::object::FileReply;

/// Operations on blocks that wait for a slot.
pub(super) type BlockQueue = VecDeque<(CallId, OperationKind, Key, Consistency)>;

impl Bucket {
    /// Reads the newest record from a majority of the replicas, without writing it back.
    pub(in crate::board) fn read_strictly(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(
            cx,
            call,
            OperationKind::StrictRead,
            key,
            Consistency::Quorum,
        )
    }

    /// Reads a record from the one board of two that writes alone, with or without the mandate.
    pub(in crate::board) fn read_alone(
        &mut self,
        cx: &mut Context,
        call: CallId,
        key: Key,
    ) -> Result<Option<Reply>, CallError> {
        self.begin_operation(cx, call, OperationKind::Get, key, Consistency::One)
    }

    /// Writes exactly this version to a majority of the replicas.
    pub(in crate::board) fn write_strictly(
        &mut self,
        cx: &mut Context,
        call: CallId,
        item: Item,
    ) -> Result<Option<Reply>, CallError> {
        let kind = OperationKind::StrictWrite(item.record);
        self.begin_operation(cx, call, kind, item.key, Consistency::Quorum)
    }

    /// Writes exactly this version, with the quorum and the hints of a put.
    pub(in crate::board) fn write_at(
        &mut self,
        cx: &mut Context,
        call: CallId,
        item: Item,
    ) -> Result<Option<Reply>, CallError> {
        let kind = OperationKind::WriteAt(item.record);
        self.begin_operation(cx, call, kind, item.key, Consistency::Quorum)
    }

    /// Ends a strict read that has a verdict.
    pub(super) fn end_strict_read(&mut self, cx: &mut Context, id: u64) {
        let step = self.operations.running.get(&id).map(|it| &it.step);
        match step {
            Some(Step::Reading(read)) if read.has_quorum() && !cx.data.is_in_doubt => {
                let reply = FileReply::Record(read.newest().cloned());
                self.end(cx, id, Ok(Reply::File(reply)));
            }
            _ => self.fail(cx, id, 0, 0),
        }
    }

    /// Starts waiting operations on blocks while slots are free.
    pub(in crate::board) fn start_blocks(&mut self, cx: &mut Context) {
        while let Some((_, kind, ..)) = self.operations.blocks.front() {
            let is_put = |kind: &OperationKind| matches!(kind, OperationKind::Put(..));
            let slots = match is_put(kind) {
                true => cx.pace.block_writes_max(cx.now.time),
                false => limit::OBJECT_BLOCKS_MAX,
            };
            let running = self.operations.running.values();
            let mut alike = running
                .filter(|it| it.is_block && it.call.is_some() && is_put(&it.kind) == is_put(kind));
            if alike.nth(slots - 1).is_some() {
                return;
            } else if let Some((call, kind, key, consistency)) = self.operations.blocks.pop_front()
            {
                self.launch(cx, call, kind, key, consistency);
            }
        }
    }
}
