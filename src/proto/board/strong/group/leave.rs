//! A voter that leaves the ring first waits for its removal from the voter set, because the others
//! may have no quorum without it.

use std::time::Duration;

use roundel_base::call::Unavailability;
use roundel_base::time::Time;

use crate::board::context::{Context, Notice};
use crate::board::strong::Strong;

/// The board leaves after this time, even if it still has a vote.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The wait of a leaving board for the removal of its vote.
#[derive(Debug, Default)]
pub(in crate::board) struct Leave {
    /// Set while the board waits.
    deadline: Option<Time>,
    /// The wait is over. Cleared by the next call of [`Strong::delays_leave`].
    is_finished: bool,
}

impl Leave {
    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.deadline
    }
}

impl Strong {
    /// Returns whether a board that has handed over its items must wait for its vote to be removed.
    /// If so, [`Notice::HandoffDone`] follows when it may leave.
    pub(in crate::board) fn delays_leave(&mut self, cx: &mut Context) -> bool {
        let is_finished = std::mem::take(&mut self.leave.is_finished);
        if is_finished || !self.counts_for_quorum(cx) || cx.online_storage_peers().is_empty() {
            return false;
        }
        if self.leave.deadline.is_none() {
            self.leave.deadline = Some(cx.now.time + LEAVE_TIMEOUT);
            self.ensure_leader(cx);
            self.schedule_reconfigure(cx);
            self.process(cx);
        }
        true
    }

    /// Stops taking part, because this board has left its ring or was removed from it.
    pub(in crate::board) fn handle_left(&mut self, cx: &mut Context) {
        self.leader = None;
        if self.voter.take().is_some() {
            // If the board rejoins, it loads its log again.
            self.loader.invalidate();
        }
        self.reset_ring_state();
        self.leave.deadline = None;
        self.with_client(cx, |client, _, _| client.abort_all(&Unavailability::Left));
        self.process(cx);
    }

    /// Lets the board leave if its vote is removed or the wait has timed out.
    pub(in crate::board::strong) fn finish_leave(&mut self, cx: &mut Context) {
        if let Some(deadline) = self.leave.deadline
            && (deadline <= cx.now.time || !self.counts_for_quorum(cx))
        {
            (self.leave.deadline, self.leave.is_finished) = (None, true);
            cx.notify(Notice::HandoffDone);
        }
    }
}
