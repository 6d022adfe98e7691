//! Stores and removes the remarks for the owner, which are settings of the program.

use super::{PendingChange, ProgramReplica};
use crate::board::context::Context;
use crate::program::Definitions;
use roundel_base::call::{CallError, CallId, Reply};
use roundel_base::program::Slot;
use roundel_base::remark::{REMARKS_MAX, Remark};

/// Returns whether there is room for a remark, and it is neither stored nor dismissed.
pub(super) fn is_wanted(definitions: &Definitions, slot: &Slot) -> bool {
    let program = definitions.program();
    !program.entries.contains_key(slot) && Remark::all(&program).len() < REMARKS_MAX
}

impl ProgramReplica {
    /// Queues a remark.
    pub(in crate::board) fn tell(&mut self, cx: &mut Context, remark: &Remark) {
        let (slot, definition) = remark.to_setting(cx.me);
        self.pending
            .push_back(PendingChange::Remark(slot, definition));
        self.store_pending(cx);
    }

    /// Removes all remarks, at the owner's request.
    pub(in crate::board) fn dismiss_remarks(
        &mut self,
        cx: &mut Context,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        let remarks = Remark::all(&self.definitions.program()).into_iter();
        let removals = remarks.map(|(slot, _)| (slot, None)).collect();
        self.define(cx, call, removals).map(|()| None)
    }
}
