//! Timestamps: issues them for writes, and detects those that are too far in the future.

use super::Context;
use roundel_base::call::Consistency;
use roundel_base::limit;
use roundel_base::version::{Stamp, Version};

impl Context {
    /// Returns whether a timestamp is further ahead than a correct clock can be.
    pub(in crate::board) fn is_future(&self, stamp: Stamp) -> bool {
        self.clock.is_future(stamp, self.now, &self.peer_clocks)
    }

    /// Returns whether a board other than its writer has accepted a version at least this recent.
    pub(in crate::board) fn is_accepted_elsewhere(&self, version: &Version) -> bool {
        version.node != self.me || !self.clock.is_untested(version.stamp)
    }

    /// Issues a version for a local write, after aligning the clock with the other boards.
    pub(in crate::board) fn next_version(&mut self) -> Version {
        let enough = self.clock_quorum();
        if self.clock.align(self.now, &self.peer_clocks, enough) {
            self.counters.count("clock_corrections");
        }
        Version {
            stamp: self.clock.draw(self.now.wall),
            node: self.me,
        }
    }

    /// Returns the number of other clocks that must agree to set this board's clock back.
    pub(in crate::board) fn clock_quorum(&self) -> usize {
        let needed = crate::replication::needed(limit::COPIES_MAX, Consistency::Quorum);
        let boards = self.view.as_ref().map(|view| view.new_boards().len());
        needed
            .min(boards.unwrap_or(needed).saturating_sub(1))
            .max(1)
    }
}
