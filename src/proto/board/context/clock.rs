//! Timestamps: issues them for writes, and detects those that are too far in the future.

use super::Context;
use roundel_base::call::Consistency;
use roundel_base::limit;
use roundel_base::merge;
use roundel_base::version::{Stamp, Version};

impl Context {
    /// Returns whether a timestamp is further ahead than a correct clock can be.
    pub(in crate::board) fn is_future(&self, stamp: Stamp) -> bool {
        self.clock.is_future(stamp, self.now, &self.peer_clocks)
    }

    /// Like [`Context::is_future`], for a timestamp from outside the ring. Earlier timestamps do
    /// not raise the limit, so a foreign peer cannot advance the clock step by step.
    pub(in crate::board) fn is_foreign_future(&self, stamp: Stamp) -> bool {
        let drift_ms = limit::CLOCK_DRIFT_MAX.as_millis() as u64;
        let median_ms = self.clock.median_ms(self.now, &self.peer_clocks);
        stamp > self.clock.high_water()
            && median_ms.is_some_and(|ms| stamp.wall_ms() > ms + drift_ms)
    }

    /// Returns whether a board other than its writer has accepted a version at least this recent.
    pub(in crate::board) fn is_accepted_elsewhere(&self, version: &Version) -> bool {
        !merge::is_written_by(version, &self.me) || !self.clock.is_untested(version.stamp)
    }

    /// Returns whether this board may have forgotten timestamps that it issued, so that it must
    /// catch up before it issues more.
    pub(in crate::board) fn may_repeat_stamps(&self) -> bool {
        !self.clock.is_set(self.now.wall) && self.is_behind()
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
