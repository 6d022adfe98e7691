//! What a board that is about to leave need not hand over: the cells in which another board's
//! copies are found equal to its own.
//!
//! Before its entry says that it leaves, while copies can still be compared, it compares with
//! everybody that is there. What is written here from then on is handed over as ever.

use super::compare::Shared;
use super::*;

/// Comparisons before a leave.
#[derive(Debug)]
pub(in crate::board) struct Farewell {
    /// Boards that have not answered.
    open: BTreeSet<Id>,
    equal: Table<Id, CellSet>,
    /// Cells that something was written in meanwhile.
    touched: CellSet,
}

impl Handover {
    /// Something was written here.
    pub(in crate::board) fn note_touched(&mut self, key: &Key) {
        if let Some(farewell) = &mut self.farewell {
            farewell.touched.insert(key.cell());
        }
    }

    /// The board holds what this one has under the key.
    pub(super) fn is_equal_at(&self, board: &Id, key: &Key) -> bool {
        self.farewell.as_ref().is_some_and(|farewell| {
            let equal = farewell.equal.get(board);
            equal.is_some_and(|it| it.contains(key.cell()))
                && !farewell.touched.contains(key.cell())
        })
    }

    /// It does not leave after all.
    pub(in crate::board) fn stay(&mut self) {
        self.farewell = None;
    }
}

impl Repair {
    /// The board is about to leave: it counts what it hands over, and compares first.
    pub(in crate::board) fn begin_farewell(&mut self, cx: &mut Context) {
        self.handover.begin_counting();
        if !self.compare_to_leave(cx) {
            cx.notify(Notice::ReadyToLeave);
        }
    }

    /// Begins to compare; false when there is nobody to be compared with.
    pub(in crate::board) fn compare_to_leave(&mut self, cx: &mut Context) -> bool {
        let others = cx.present_holders();
        let is_comparable = cx.view().is_some_and(|view| view.is_comparable());
        self.handover.farewell = Some(Farewell {
            open: others.iter().copied().collect(),
            equal: Table::new(),
            touched: CellSet::empty(),
        });
        if !is_comparable || others.is_empty() {
            return false;
        }
        for peer in others {
            self.compare_with(cx, peer, Aim::Leave);
        }
        true
    }

    /// One of those comparisons has ended. After the last one the board leaves.
    pub(in crate::board) fn compared_to_leave(
        &mut self,
        cx: &mut Context,
        peer: Id,
        shared: &Shared,
        finding: Result<CellSet, NoFinding>,
    ) {
        let Some(farewell) = &mut self.handover.farewell else {
            return;
        };
        if let Ok(differing) = finding {
            let equal = shared
                .cells
                .iter()
                .filter(|cell| !differing.contains(*cell));
            farewell.equal.insert(peer, equal.collect());
            self.handover.takers.insert(peer);
        }
        if farewell.open.remove(&peer) && farewell.open.is_empty() {
            cx.notify(Notice::ReadyToLeave);
        }
    }
}
