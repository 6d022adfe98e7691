//! The φ accrual failure detector (Hayashibara, Défago, Yared, Katayama 2004). A board is suspect
//! when its silence is improbably long, given the intervals between its past arrivals.
//!
//! Any traffic from a board is an arrival, and a burst counts once. φ is the negative decimal
//! logarithm of the probability that the next arrival comes even later, under a normal distribution
//! fitted to the recent intervals (§4.2). Above [`THRESHOLD`] the board is suspect.
//!
//! There are two departures from the paper. No dedicated heartbeats are sent, because probes and
//! their replies are frequent enough. And the standard deviation has a floor, because a quiet LAN
//! is so regular that a single late packet would raise a suspicion.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::strategy::Strategy;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;

/// The φ at which a board becomes suspect: one false alarm in 10^8 arrivals if the model holds.
pub const THRESHOLD: f64 = 8.0;
/// The number of intervals in the sliding window.
const WINDOW: usize = 100;
/// With fewer samples than this, the initial estimate is used.
const SAMPLES_MIN: usize = 5;
/// The initial estimate: mean and standard deviation, in seconds.
const INITIAL_ESTIMATE: (f64, f64) = (1.0, 0.2);
/// The floor of the standard deviation, in seconds.
const DEVIATION_MIN: f64 = 0.1;
/// Arrivals within this time count as one.
const BURST_TIME: Duration = Duration::from_millis(50);
/// The interval at which a continuing suspicion is reported again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The time a suspect has to refute. It is short because φ already includes a wait.
const SUSPICION_TIMEOUT: Duration = Duration::from_millis(500);

/// The arrival history of one board.
#[derive(Debug)]
struct Arrivals {
    last: Time,
    /// The start of the current interval.
    interval_start: Time,
    gaps: VecDeque<f64>,
    reported_at: Option<Time>,
}

impl Arrivals {
    fn new(now: Time) -> Self {
        Arrivals {
            last: now,
            interval_start: now,
            gaps: VecDeque::new(),
            reported_at: None,
        }
    }

    fn record(&mut self, now: Time) {
        self.last = now;
        self.reported_at = None;
        let gap = now.since(self.interval_start);
        if gap < BURST_TIME {
            return;
        }
        self.interval_start = now;
        if self.gaps.len() == WINDOW {
            self.gaps.pop_front();
        }
        self.gaps.push_back(gap.as_secs_f64());
    }

    /// Returns the mean and standard deviation of the intervals.
    fn distribution(&self) -> (f64, f64) {
        if self.gaps.len() < SAMPLES_MIN {
            return INITIAL_ESTIMATE;
        }
        let count = self.gaps.len() as f64;
        let mean = self.gaps.iter().sum::<f64>() / count;
        let squares = self.gaps.iter().map(|gap| (gap - mean).powi(2));
        let deviation = (squares.sum::<f64>() / count).sqrt();
        (mean, deviation.max(DEVIATION_MIN))
    }

    fn phi(&self, now: Time) -> f64 {
        let (mean, deviation) = self.distribution();
        phi_of((now.since(self.last).as_secs_f64() - mean) / deviation)
    }

    /// Returns when φ reaches the threshold if nothing arrives.
    fn due(&self) -> Time {
        let (mean, deviation) = self.distribution();
        let silence = mean + deviation * deviations_at(THRESHOLD);
        let due = self.last + Duration::from_secs_f64(silence);
        due.max(
            self.reported_at
                .map_or(due, |reported_at| reported_at + REPEAT_INTERVAL),
        )
    }
}

/// Returns φ for a silence this many standard deviations above the mean. Uses the logistic
/// approximation of the normal tail, whose error is negligible compared with the model's.
fn phi_of(deviations: f64) -> f64 {
    let exponent = deviations * (1.5976 + 0.070566 * deviations * deviations);
    // -log10(e^-x / (1 + e^-x)), without underflow far out.
    (exponent + (-exponent).exp().ln_1p()) / std::f64::consts::LN_10
}

/// The inverse of [`phi_of`], by bisection.
fn deviations_at(phi: f64) -> f64 {
    let (mut low, mut high) = (0.0, 20.0);
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        match phi_of(middle) < phi {
            true => low = middle,
            false => high = middle,
        }
    }
    high
}

/// The strategy `phi`.
#[derive(Debug, Default)]
pub struct Phi {
    boards: BTreeMap<Id, Arrivals>,
}

impl Phi {
    /// Returns φ for the board's current silence, or `None` for an unknown board.
    pub fn phi(&self, now: Time, board: &Id) -> Option<f64> {
        self.boards.get(board).map(|arrivals| arrivals.phi(now))
    }

    fn arrivals(&mut self, now: Time, board: &Id) -> Option<&mut Arrivals> {
        let full = self.boards.len() >= limit::ROSTER_MAX && !self.boards.contains_key(board);
        let boards = (!full).then_some(&mut self.boards)?;
        Some(boards.entry(*board).or_insert_with(|| Arrivals::new(now)))
    }
}

impl Strategy for Phi {
    fn name(&self) -> &'static str {
        "phi"
    }

    fn fresh(&self) -> Box<dyn Strategy> {
        Box::new(Phi::default())
    }

    fn heard(&mut self, now: Time, board: &Id) {
        if let Some(arrivals) = self.arrivals(now, board) {
            arrivals.record(now);
        }
    }

    /// For a board that has never sent anything, silence counts from its first unanswered probe.
    fn unanswered(&mut self, now: Time, board: &Id) {
        self.arrivals(now, board);
    }

    fn forget(&mut self, board: &Id) {
        self.boards.remove(board);
    }

    fn poll_suspect(&mut self, now: Time) -> Option<Id> {
        let mut boards = self.boards.iter_mut();
        let (id, arrivals) = boards.find(|(_, arrivals)| arrivals.due() <= now)?;
        arrivals.reported_at = Some(now);
        Some(*id)
    }

    fn patience(&self) -> Duration {
        SUSPICION_TIMEOUT
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.boards.values().map(Arrivals::due).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::rng::{RngExt, seeded};

    fn board() -> Id {
        Id::of(b"board")
    }

    /// Feeds a series of arrivals with these intervals in milliseconds.
    fn with_arrivals(gaps_ms: impl IntoIterator<Item = u64>) -> (Phi, Time) {
        let (mut phi, mut now) = (Phi::default(), Time(0));
        phi.heard(now, &board());
        for gap in gaps_ms {
            now = now + Duration::from_millis(gap);
            assert_eq!(phi.poll_suspect(now), None, "a false alarm at {now:?}");
            phi.heard(now, &board());
        }
        (phi, now)
    }

    fn silence(phi: &Phi, last: Time) -> Duration {
        phi.poll_timeout().unwrap().since(last)
    }

    #[test]
    fn phi_is_the_logarithm_of_the_normal_tail() {
        // Tail probabilities of the standard normal distribution.
        for (deviations, tail) in [
            (0.0, 0.5),
            (1.0, 0.158_655),
            (2.0, 0.022_750),
            (3.0, 0.001_35),
        ] {
            let expected = -f64::log10(tail);
            assert!((phi_of(deviations) - expected).abs() < 0.05, "{deviations}");
        }
        assert!((phi_of(deviations_at(THRESHOLD)) - THRESHOLD).abs() < 1e-9);
    }

    #[test]
    fn regular_arrivals_are_suspected_sooner_than_irregular_ones() {
        let (regular, last) = with_arrivals([300; 100]);
        assert!(silence(&regular, last) < Duration::from_millis(1_000));
        let mut rng = seeded([7; 32], 1);
        let (irregular, last) = with_arrivals((0..100).map(|_| rng.random_range(100..=900)));
        let timeout = silence(&irregular, last);
        assert!(timeout > Duration::from_millis(1_500), "{timeout:?}");
        assert!(timeout < Duration::from_millis(3_000), "{timeout:?}");
    }

    #[test]
    fn an_uneven_series_raises_no_alarm_until_it_ends() {
        // Intervals in milliseconds: probe periods, replies in between, and skipped periods.
        let gaps_ms = [
            300, 412, 188, 600, 95, 505, 300, 301, 710, 189, 299, 301, 812, 90, 300, 598, 301, 210,
            389, 301, 900, 299, 120, 481, 300, 601, 299, 302, 98, 500, 303, 597, 301, 300, 688,
            212, 300, 299, 601, 300,
        ];
        let (mut phi, last) = with_arrivals(gaps_ms);
        let due = phi.poll_timeout().unwrap();
        assert!(phi.phi(last, &board()).unwrap() < 1.0);
        assert_eq!(phi.poll_suspect(Time(due.0 - 1_000)), None);
        assert_eq!(phi.poll_suspect(due), Some(board()));
        assert!(phi.phi(due, &board()).unwrap() >= THRESHOLD - 0.01);
        assert!(due.since(last) < Duration::from_millis(2_500), "{due:?}");
        assert_eq!(phi.poll_suspect(due), None, "it is told with pauses");
        assert_eq!(phi.poll_suspect(due + REPEAT_INTERVAL), Some(board()));
        phi.heard(due + REPEAT_INTERVAL, &board());
        assert_eq!(phi.poll_suspect(due + REPEAT_INTERVAL), None);
    }

    #[test]
    fn bursts_do_not_shorten_the_timeout() {
        let (spaced, last) = with_arrivals([300; 50]);
        let mut bursts = Phi::default();
        let mut now = Time(0);
        for _ in 0..51 {
            for packet in 0..5 {
                bursts.heard(now + Duration::from_millis(packet), &board());
            }
            now = now + Duration::from_millis(300);
        }
        let of_bursts = silence(&bursts, Time(now.0 - 296_000));
        let difference = of_bursts.abs_diff(silence(&spaced, last));
        assert!(difference < Duration::from_millis(50), "{difference:?}");
    }

    #[test]
    fn board_that_never_replies_becomes_suspect() {
        let mut phi = Phi::default();
        assert_eq!(phi.poll_timeout(), None);
        phi.unanswered(Time(0), &board());
        let due = phi.poll_timeout().unwrap();
        assert!(due.since(Time(0)) < Duration::from_secs(3));
        assert_eq!(phi.poll_suspect(due), Some(board()));
        phi.forget(&board());
        assert_eq!(phi.poll_timeout(), None);
    }
}
