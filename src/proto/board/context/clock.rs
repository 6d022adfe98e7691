//! Stamps: which a write gets, and which are too far ahead to be believed.

use super::Context;
use roundel_base::call::Consistency;
use roundel_base::limit;
use roundel_base::version::{Stamp, Version};

impl Context {
    /// The stamp is further ahead than a clock that is right can be.
    pub(in crate::board) fn is_future(&self, stamp: Stamp) -> bool {
        self.clock.is_future(stamp, self.now, &self.peer_clocks)
    }

    /// Another board than the one that drew it has taken a version as late as this.
    pub(in crate::board) fn is_taken(&self, version: &Version) -> bool {
        version.node != self.me || !self.clock.is_untested(version.stamp)
    }

    /// A version for what this board writes, by a clock that the others have set right.
    pub(in crate::board) fn draw_version(&mut self) -> Version {
        let enough = self.clocks_that_correct();
        if self.clock.align(self.now, &self.peer_clocks, enough) {
            self.counters.count("clock_corrections");
        }
        Version {
            stamp: self.clock.draw(self.now.wall),
            node: self.me,
        }
    }

    /// So many other clocks together set this board's clock back.
    pub(in crate::board) fn clocks_that_correct(&self) -> usize {
        let needed = crate::replication::needed(limit::COPIES_MAX, Consistency::Quorum);
        let boards = self.view.as_ref().map(|view| view.new_boards().len());
        needed
            .min(boards.unwrap_or(needed).saturating_sub(1))
            .max(1)
    }
}
