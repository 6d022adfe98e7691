//! The timers of operations.
//!
//! Nearly every operation ends long before its timers. They are kept apart from the board's other
//! timers, so that they can be dropped without waking the board, and so that rearming another timer
//! does not scan them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::*;

/// The capacity that an empty heap keeps after a burst of operations.
const IDLE_CAPACITY: usize = 256;

/// Expiry times with the ids of their operations, earliest first. The earliest belongs to a running
/// operation; later ones may be obsolete.
pub(super) type Timers = BinaryHeap<Reverse<(Time, u64)>>;

impl Bucket {
    /// Returns the time at which [`Bucket::handle_timeout`] must be called next.
    pub(in crate::board) fn poll_timeout(&self) -> Option<Time> {
        self.operations.timers.peek().map(|Reverse((at, _))| *at)
    }

    /// Runs the timers that have expired.
    pub(in crate::board) fn handle_timeout(&mut self, cx: &mut Context) {
        while let Some(&timer @ Reverse((at, id))) = self.operations.timers.peek()
            && at <= cx.now.time
        {
            // An operation that was armed twice for the same time must advance only once.
            while self.operations.timers.peek() == Some(&timer) {
                self.operations.timers.pop();
            }
            self.on_operation_timer(cx, id);
            self.operations.drop_obsolete_timers();
        }
    }
}

impl Operations {
    /// Adds a timer for a running operation. Its earlier timers stay armed.
    pub(super) fn arm(&mut self, at: Time, id: u64) {
        self.timers.push(Reverse((at, id)));
    }

    /// Drops timers until the earliest belongs to a running operation.
    pub(super) fn drop_obsolete_timers(&mut self) {
        while let Some(Reverse((_, id))) = self.timers.peek() {
            if self.running.contains_key(id) {
                return;
            }
            self.timers.pop();
        }
        self.timers.shrink_to(IDLE_CAPACITY);
    }
}
