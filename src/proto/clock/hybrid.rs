//! The hybrid logical clock that timestamps every write (Kulkarni et al. 2014, "Logical Physical
//! Clocks").
//!
//! A new timestamp is the wall clock if that is ahead, and otherwise one more than the highest
//! timestamp seen. Boards have no clock battery, so the wall clock may read 1970. A clock below
//! [`UNSET_BELOW_MS`] is *unset* and is ignored. The median of this board's clock and its peers'
//! clocks (`others`) decides whether a timestamp is too far ahead. The high-water mark is stored
//! with each commit and restored at start, so a timestamp is never issued twice.
//!
//! [`Hybrid::is_future`] checks the timestamps of other boards; `proto/replication` refuses those
//! that are too far ahead.

use super::others::PeerClocks;
use roundel_base::limit;
use roundel_base::time::{Now, UNSET_BELOW_MS, WallTime};
use roundel_base::version::Stamp;

/// The highest timestamp that the clock follows, thousands of years ahead. The cap leaves room to
/// issue later ones, whatever a faulty board sends.
const OBSERVED_MAX: Stamp = Stamp(u64::MAX - (1 << 48));

/// The hybrid logical clock of one board.
#[derive(Clone, Debug, Default)]
pub struct Hybrid {
    /// The highest timestamp issued here.
    issued: Stamp,
    /// The highest timestamp received from another board or restored from disk.
    observed: Stamp,
    /// The high-water mark before its last jump of more than the allowed clock drift.
    before_jump: Stamp,
    /// The highest timestamp that another board has issued or accepted.
    confirmed: Stamp,
    /// Milliseconds to subtract from the wall clock, after the quorum's clocks showed it to be too
    /// far ahead.
    correction_ms: u64,
}

impl Hybrid {
    /// Restores the clock from the persisted high-water mark.
    pub fn restored(high_water: Stamp) -> Self {
        Hybrid {
            issued: Stamp::default(),
            observed: high_water,
            before_jump: Stamp::default(),
            confirmed: Stamp::default(),
            correction_ms: 0,
        }
    }

    /// Returns the highest timestamp issued or seen.
    pub fn high_water(&self) -> Stamp {
        self.issued.max(self.observed)
    }

    /// Issues a timestamp higher than all that were issued or seen.
    pub fn draw(&mut self, wall: WallTime) -> Stamp {
        let stamp = self.next(wall);
        assert!(stamp > self.high_water(), "a stamp is never drawn twice");
        self.record_jump(stamp);
        self.issued = stamp;
        stamp
    }

    fn next(&self, wall: WallTime) -> Stamp {
        let physical = self.physical(wall).map(|wall_ms| Stamp::new(wall_ms, 0));
        self.high_water().next().max(physical.unwrap_or_default())
    }

    /// Advances the clock to a timestamp that another board issued.
    pub fn observe(&mut self, stamp: Stamp) {
        let stamp = stamp.min(OBSERVED_MAX);
        self.record_jump(stamp);
        self.observed = self.observed.max(stamp);
        self.prove(stamp);
    }

    /// Advances the clock to another board's high-water mark. Unlike [`Hybrid::observe`], this does
    /// not count as evidence that the time is right.
    pub fn observe_high_water(&mut self, stamp: Stamp) {
        let stamp = stamp.min(OBSERVED_MAX);
        self.record_jump(stamp);
        self.observed = self.observed.max(stamp);
    }

    /// Returns whether the wall clock is set. If so, timestamps issued after a restart are higher
    /// than those issued before it.
    pub fn is_set(&self, wall: WallTime) -> bool {
        self.physical(wall).is_some()
    }

    /// Records that another board has accepted a timestamp of this board.
    pub fn prove(&mut self, stamp: Stamp) {
        self.confirmed = self.confirmed.max(stamp);
    }

    /// Returns whether the timestamp is far ahead of all that other boards have issued or accepted.
    /// They will refuse it if this board's clock is wrong.
    pub fn is_untested(&self, stamp: Stamp) -> bool {
        stamp.wall_ms() > latest_ms(self.confirmed.wall_ms())
    }

    fn record_jump(&mut self, to: Stamp) {
        let mark = self.high_water();
        if to.wall_ms() > latest_ms(mark.wall_ms()) {
            self.before_jump = mark;
        }
    }

    /// Returns whether the timestamp is more than [`limit::CLOCK_DRIFT_MAX`] ahead of the median
    /// time of this board and its peers.
    ///
    /// Returns false if no clock is set, or if other boards have been seen that far ahead since the
    /// start. The persisted mark is no evidence, because this board may have issued it itself.
    pub fn is_future(&self, stamp: Stamp, now: Now, others: &PeerClocks) -> bool {
        let is_later = |ms| stamp.wall_ms() > latest_ms(ms);
        self.is_untested(stamp) && self.median_ms(now, others).is_some_and(is_later)
    }

    /// Returns the median time of this board and its peers, in milliseconds since 1970.
    pub fn median_ms(&self, now: Now, others: &PeerClocks) -> Option<u64> {
        others.median_ms(now.time, self.physical(now.wall))
    }

    /// Corrects the clock before a timestamp is issued, if the wall clock or the persisted mark is
    /// too far ahead of at least `enough` peers. Returns whether it did.
    pub fn align(&mut self, now: Now, others: &PeerClocks, enough: usize) -> bool {
        let next = self.next(now.wall);
        if !self.is_untested(next) {
            return false;
        }
        let mut behind_ms = others.times_ms(now.time);
        behind_ms.retain(|ms| next.wall_ms() > latest_ms(*ms));
        if behind_ms.len() < enough.max(1) || !self.is_future(next, now, others) {
            return false;
        }
        self.correct(now.wall, behind_ms[behind_ms.len() / 2]);
        true
    }

    /// Corrects the clock after replicas refused a timestamp as too far ahead. It continues from
    /// the median of their clocks, but above the mark before the jump, so that no timestamp is
    /// issued twice.
    pub fn correct(&mut self, wall: WallTime, median_ms: u64) {
        self.correction_ms = wall.0.saturating_sub(median_ms);
        let latest_ms = latest_ms(median_ms);
        if self.high_water().wall_ms() <= latest_ms {
            // Another refused timestamp has already caused the same correction.
            return;
        }
        // The other boards refused the timestamps that were too far ahead, so it is safe to go
        // back.
        let before = Some(self.before_jump).filter(|before| before.wall_ms() <= latest_ms);
        self.issued = Stamp::new(median_ms, 0).max(before.unwrap_or_default());
        self.observed = self.observed.min(self.issued);
    }

    fn physical(&self, wall: WallTime) -> Option<u64> {
        let corrected_ms = wall.0.saturating_sub(self.correction_ms);
        // Skip the correction if the clock has since been set to the right time.
        let wall_ms = match corrected_ms < UNSET_BELOW_MS {
            true => wall.0,
            false => corrected_ms,
        };
        (UNSET_BELOW_MS..1 << 48)
            .contains(&wall_ms)
            .then_some(wall_ms)
    }
}

/// Returns the highest acceptable reading of one clock when another reads `wall_ms`.
fn latest_ms(wall_ms: u64) -> u64 {
    wall_ms + limit::CLOCK_DRIFT_MAX.as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use roundel_base::id::Id;
    use roundel_base::time::Time;

    const SET_MS: u64 = UNSET_BELOW_MS + 1_000_000;

    fn wall() -> impl Strategy<Value = u64> {
        prop_oneof![Just(0), Just(u64::MAX), SET_MS..SET_MS + 5]
    }

    proptest! {
        #[test]
        fn stamps_rise_whatever_the_wall_clock_does(
            walls in proptest::collection::vec(wall(), 1..50),
            seen in proptest::collection::vec(0u64..SET_MS << 16, 50),
        ) {
            let mut clock = Hybrid::default();
            let mut last = Stamp::default();
            for (wall, seen) in walls.into_iter().zip(seen) {
                clock.observe(Stamp(seen));
                let drawn = clock.draw(WallTime(wall));
                prop_assert!(drawn > last && drawn > Stamp(seen));
                last = drawn;
            }
            let restored = Hybrid::restored(clock.high_water()).draw(WallTime(0));
            prop_assert!(restored > last);
        }
    }

    fn at(wall_ms: u64) -> Now {
        Now {
            time: Time(0),
            wall: WallTime(wall_ms),
        }
    }

    /// Returns peer clocks with these readings.
    fn peer_clocks(walls_ms: &[u64]) -> PeerClocks {
        let mut others = PeerClocks::default();
        for (n, wall_ms) in walls_ms.iter().enumerate() {
            others.note(Time(0), Id::of(&[n as u8]), WallTime(*wall_ms));
        }
        others
    }

    #[test]
    fn median_of_set_clocks_decides_what_is_future() {
        let clock = Hybrid::default();
        let (far_ms, near) = (SET_MS * 2, Stamp::new(SET_MS + 1_000, 0));
        let far = Stamp::new(far_ms, 0);
        assert!(!clock.is_future(far, at(5), &peer_clocks(&[])));
        assert!(clock.is_future(far, at(SET_MS), &peer_clocks(&[])));
        assert!(clock.is_future(far, at(5), &peer_clocks(&[SET_MS])));
        assert!(clock.is_future(far, at(far_ms), &peer_clocks(&[SET_MS, SET_MS])));
        assert!(!clock.is_future(near, at(SET_MS), &peer_clocks(&[])));
        assert!(!clock.is_future(near, at(5), &peer_clocks(&[SET_MS])));
        // One board whose clock is behind refuses no timestamp.
        let behind = at(SET_MS - 86_400_000);
        assert!(!clock.is_future(near, behind, &peer_clocks(&[SET_MS, SET_MS])));
    }

    #[test]
    fn clock_or_mark_ahead_of_peers_is_corrected_before_use() {
        let (ahead, right) = (at(SET_MS * 2), at(SET_MS));
        let mark = Stamp::new(SET_MS * 2, 7);
        for (mut clock, now) in [
            (Hybrid::default(), ahead),
            (Hybrid::restored(mark), right),
            (Hybrid::restored(mark), at(5)),
        ] {
            assert!(!clock.align(now, &peer_clocks(&[SET_MS, SET_MS * 2]), 2));
            assert!(clock.align(now, &peer_clocks(&[SET_MS, SET_MS]), 2));
            assert_eq!(clock.draw(now.wall).wall_ms(), SET_MS);
            assert!(
                !clock.align(now, &peer_clocks(&[SET_MS, SET_MS]), 2),
                "once"
            );
        }
        let mut clock = Hybrid::default();
        assert!(!clock.align(right, &peer_clocks(&[SET_MS, SET_MS]), 2));
        assert!(
            !clock.align(right, &peer_clocks(&[SET_MS - 900_000]), 2),
            "too few"
        );
    }

    #[test]
    fn clock_ahead_of_the_quorum_is_corrected() {
        let mut clock = Hybrid::default();
        let wall = WallTime(SET_MS * 2);
        clock.correct(wall, SET_MS);
        assert_eq!(clock.draw(wall).wall_ms(), SET_MS);
    }

    #[test]
    fn correcting_twice_issues_no_stamp_twice() {
        let mut clock = Hybrid::default();
        let before = clock.draw(WallTime(SET_MS + 2_000));
        let wall = WallTime(SET_MS * 2);
        clock.draw(wall);
        clock.draw(wall);
        clock.correct(wall, SET_MS);
        let first = clock.draw(wall);
        clock.correct(wall, SET_MS);
        let second = clock.draw(wall);
        assert!(before < first && first < second);
        assert!(second.wall_ms() <= SET_MS + 2_000);
    }

    #[test]
    fn persisted_mark_that_is_ahead_is_corrected() {
        let mut clock = Hybrid::restored(Stamp::new(SET_MS * 2, 7));
        let wall = WallTime(SET_MS);
        assert!(clock.draw(wall).wall_ms() > SET_MS);
        clock.correct(wall, SET_MS);
        assert_eq!(clock.draw(wall).wall_ms(), SET_MS);
        assert!(clock.is_future(Stamp::new(SET_MS * 2, 7), at(SET_MS), &peer_clocks(&[])));
    }

    #[test]
    fn clock_that_is_set_right_needs_no_correction() {
        let mut clock = Hybrid::default();
        clock.draw(WallTime(SET_MS * 2));
        clock.correct(WallTime(SET_MS * 2), SET_MS);
        let wall = WallTime(SET_MS + 5_000);
        assert_eq!(clock.draw(wall).wall_ms(), SET_MS + 5_000);
    }

    #[test]
    fn stamp_is_untested_until_a_peer_accepts_a_close_one() {
        let mut clock = Hybrid::restored(Stamp::new(SET_MS, 0));
        let stamp = clock.draw(WallTime(SET_MS + 1_000));
        assert!(clock.is_untested(stamp));
        clock.prove(stamp);
        let next = clock.draw(WallTime(SET_MS + 2_000));
        assert!(!clock.is_untested(next));
        assert!(clock.is_untested(Stamp::new(SET_MS * 2, 0)));
    }
}
