//! Timestamps: issues them for writes, and detects those that are too far in the future.

use super::Context;
use roundel_base::call::Consistency;
use roundel_base::expiry;
use roundel_base::limit;
use roundel_base::merge;
use roundel_base::time::{Now, WallTime};
use roundel_base::version::{Stamp, Version};

impl Context {
    /// Returns the time with a guessed wall clock as unset. A guess is good for issuing timestamps,
    /// but judges nothing and is not sent to other boards.
    pub(in crate::board) fn unguessed_now(&self) -> Now {
        let wall = if self.is_clock_guessed {
            WallTime(0)
        } else {
            self.now.wall
        };
        Now { wall, ..self.now }
    }

    /// Returns the median of the clocks that are set, in milliseconds since 1970.
    pub(in crate::board) fn median_ms(&self) -> Option<u64> {
        self.clock
            .median_ms(self.unguessed_now(), &self.peer_clocks)
    }

    /// Returns whether the value with this version has passed its deadline. While no clock is set,
    /// none has.
    pub(in crate::board) fn is_expired(&self, version: &Version) -> bool {
        expiry::deadline_ms(version).is_some_and(|at| self.median_ms() >= Some(at))
    }

    /// Returns the other boards' time, if this board has only a guess and they have more.
    pub(in crate::board) fn borrowed_wall(&self) -> Option<WallTime> {
        self.is_clock_guessed
            .then(|| self.median_ms().map(WallTime))?
    }

    /// Returns the time for timers, whose wall clock is unset unless some board knows it.
    pub(in crate::board) fn certain_now(&self) -> Now {
        let wall = self.borrowed_wall().unwrap_or(self.unguessed_now().wall);
        Now { wall, ..self.now }
    }

    /// Returns whether a timestamp is further ahead than a correct clock can be.
    pub(in crate::board) fn is_future(&self, stamp: Stamp) -> bool {
        self.clock
            .is_future(stamp, self.unguessed_now(), &self.peer_clocks)
    }

    /// Like [`Context::is_future`], for a timestamp from outside the ring. Earlier timestamps do
    /// not raise the limit, so a foreign peer cannot advance the clock step by step.
    pub(in crate::board) fn is_foreign_future(&self, stamp: Stamp) -> bool {
        let drift_ms = limit::CLOCK_DRIFT_MAX.as_millis() as u64;
        // Without a clock, the guess still bounds how far a foreign peer moves the timestamps.
        let guess_ms = || self.clock.median_ms(self.now, &self.peer_clocks);
        let median_ms = self.median_ms().or_else(guess_ms);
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
