//! Comparisons before a leave. They find the cells that need no handoff because another replica is
//! already identical.
//!
//! The board compares with every online storage member before it announces the leave, while hash
//! trees can still be compared. Items written after that are handed off normally.

use super::compare::SharedCells;
use super::*;

/// State of the comparisons before a leave.
#[derive(Debug)]
pub(in crate::board) struct PreLeave {
    /// Boards whose comparison has not ended.
    pending: BTreeSet<Id>,
    equal: BTreeMap<Id, CellSet>,
    /// Cells that were written to since the comparisons began.
    touched: CellSet,
}

impl Handoff {
    /// Records a local write.
    pub(in crate::board) fn note_touched(&mut self, key: &Key) {
        if let Some(pre_leave) = &mut self.pre_leave {
            pre_leave.touched.insert(key.cell());
        }
    }

    /// Returns whether a board is known to hold the same item under this key.
    pub(super) fn is_equal_at(&self, board: &Id, key: &Key) -> bool {
        self.pre_leave.as_ref().is_some_and(|pre_leave| {
            let equal = pre_leave.equal.get(board);
            equal.is_some_and(|it| it.contains(key.cell()))
                && !pre_leave.touched.contains(key.cell())
        })
    }

    /// Discards the comparison results when the leave is cancelled.
    pub(in crate::board) fn cancel_leave(&mut self) {
        self.pre_leave = None;
    }
}

impl Repair {
    /// Prepares a leave: resets the transfer statistics and starts the comparisons.
    pub(in crate::board) fn prepare_leave(&mut self, cx: &mut Context) {
        self.handoff.begin_counting();
        if !self.compare_to_leave(cx) {
            cx.notify(Notice::ReadyToLeave);
        }
    }

    /// Starts the comparisons. Returns false if none are possible.
    pub(in crate::board) fn compare_to_leave(&mut self, cx: &mut Context) -> bool {
        let others = cx.online_storage_peers();
        let is_comparable = cx.view().is_some_and(|view| view.is_comparable());
        self.handoff.pre_leave = Some(PreLeave {
            pending: others.iter().copied().collect(),
            equal: BTreeMap::new(),
            touched: CellSet::empty(),
        });
        if !is_comparable || others.is_empty() {
            return false;
        }
        for peer in others {
            self.compare_with(cx, peer, ComparePurpose::Leave);
        }
        true
    }

    /// Records the result of one comparison. After the last one the leave proceeds.
    pub(in crate::board) fn on_leave_compared(
        &mut self,
        cx: &mut Context,
        peer: Id,
        shared: &SharedCells,
        result: Result<Difference, CompareError>,
    ) {
        let Some(pre_leave) = &mut self.handoff.pre_leave else {
            return;
        };
        if let Ok(differing) = result {
            let equal = shared
                .cells
                .iter()
                .filter(|cell| !differing.cells.contains(*cell));
            pre_leave.equal.insert(peer, equal.collect());
            self.handoff.recipients.insert(peer);
        }
        if pre_leave.pending.remove(&peer) && pre_leave.pending.is_empty() {
            cx.notify(Notice::ReadyToLeave);
        }
    }
}
