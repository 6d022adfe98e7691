//! Samples of the other boards' wall clocks.
//!
//! No board knows whether its own clock is right, so it checks timestamps against the median of its
//! own clock and its peers'. It uses the lower median, so that of two clocks the faster one never
//! decides. A wrongly refused timestamp is simply reissued lower, whereas a wrongly accepted one
//! wins for years.
//!
//! Until the first sample arrives, the board's own clock decides alone. Each probe and hello
//! carries a sample. Samples older than [`limit::CLOCK_SAMPLE_AGE_MAX`] are ignored.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::{Time, UNSET_BELOW_MS, WallTime};

/// The latest wall clock sample of each peer.
#[derive(Clone, Debug, Default)]
pub struct PeerClocks {
    samples: BTreeMap<Id, (Time, WallTime)>,
}

impl PeerClocks {
    /// Records a board's wall clock. An unset clock removes that board's sample.
    pub fn note(&mut self, now: Time, board: Id, wall: WallTime) {
        if !(UNSET_BELOW_MS..1 << 48).contains(&wall.0) {
            self.samples.remove(&board);
            return;
        }
        if self.samples.len() >= limit::ROSTER_MAX && !self.samples.contains_key(&board) {
            let oldest = self.samples.iter().min_by_key(|(_, (at, _))| *at);
            let oldest = oldest.map(|(id, _)| *id);
            oldest.and_then(|id| self.samples.remove(&id));
        }
        self.samples.insert(board, (now, wall));
    }

    /// Returns the current time according to each recent sample, in ascending order, in
    /// milliseconds since 1970.
    pub fn times_ms(&self, now: Time) -> Vec<u64> {
        let fresh = |(at, _): &&(Time, WallTime)| now.since(*at) < limit::CLOCK_SAMPLE_AGE_MAX;
        let ago_ms = |at: Time| now.since(at).as_millis() as u64;
        let samples = self.samples.values().filter(fresh);
        let mut times: Vec<u64> = samples.map(|(at, wall)| wall.0 + ago_ms(*at)).collect();
        times.sort_unstable();
        times
    }

    /// Returns the lower median of the peers' times and this board's own, if that is set.
    pub fn median_ms(&self, now: Time, own_ms: Option<u64>) -> Option<u64> {
        let mut times = self.times_ms(now);
        times.extend(own_ms);
        times.sort_unstable();
        let middle = times.len().checked_sub(1)? / 2;
        Some(times[middle])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: WallTime = WallTime(UNSET_BELOW_MS + 1_000_000);
    const AHEAD: WallTime = WallTime(UNSET_BELOW_MS * 2);

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000)
    }

    fn with_samples(walls: &[WallTime]) -> PeerClocks {
        let mut others = PeerClocks::default();
        for (n, wall) in walls.iter().enumerate() {
            others.note(at(0), Id::of(&[n as u8]), *wall);
        }
        others
    }

    #[test]
    fn one_fast_clock_does_not_outvote_another() {
        let median = |walls: &[WallTime], own| with_samples(walls).median_ms(at(0), own);
        assert_eq!(median(&[], None), None);
        assert_eq!(median(&[WallTime(5)], None), None, "not set");
        assert_eq!(median(&[AHEAD], None), Some(AHEAD.0));
        assert_eq!(median(&[AHEAD, SET], None), Some(SET.0));
        assert_eq!(median(&[SET], Some(AHEAD.0)), Some(SET.0));
        assert_eq!(median(&[AHEAD, AHEAD], Some(SET.0)), Some(AHEAD.0));
    }

    #[test]
    fn samples_advance_and_expire() {
        let mut others = with_samples(&[SET]);
        assert_eq!(others.times_ms(at(7)), [SET.0 + 7_000]);
        assert!(
            others
                .times_ms(at(0) + limit::CLOCK_SAMPLE_AGE_MAX)
                .is_empty()
        );
        // A peer whose clock has become unset no longer counts.
        others.note(at(8), Id::of(&[0]), WallTime(0));
        assert!(others.times_ms(at(8)).is_empty());
    }
}
