//! Paces the TLS handshakes of other hosts. A handshake costs more than any request.
//!
//! Handshakes above the rate wait, and sources take turns. So a browser that opens a connection for
//! each script is served quickly on a quiet board, and one host cannot starve another. The limits
//! on connections bound the number of handshakes that wait.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep_until, timeout};

use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_service::quota::FairQueue;

use crate::tls::HANDSHAKE_WAIT_MAX;

/// The time between two handshakes at the highest rate.
const INTERVAL: Duration = Duration::from_micros(1_000_000 / limit::TLS_HANDSHAKES_MAX as u64);
/// Handshakes that may follow each other without a pause: a browser opens six connections at once.
const BURST: u32 = 8;
/// Handshakes get at most a quarter of the processor.
const TIME_FACTOR: u32 = 4;

/// A fair rate limiter for TLS handshakes.
pub struct HandshakeLimiter {
    turns: FairQueue,
    /// The time at which the handshakes so far would have ended at the highest rate.
    paid_until: Mutex<Option<Instant>>,
}

impl Default for HandshakeLimiter {
    fn default() -> Self {
        HandshakeLimiter {
            turns: FairQueue::new(1, 1),
            paid_until: Mutex::default(),
        }
    }
}

impl HandshakeLimiter {
    /// Waits until `source` may do a handshake. Returns false if that takes too long.
    pub async fn admit(&self, source: IpAddr) -> bool {
        let admitted = async {
            let _turn = self.turns.acquire(source).await;
            let now = Instant::now();
            let delay = self.reserve(now);
            if !delay.is_zero() {
                sleep_until(now + delay).await;
            }
        };
        timeout(HANDSHAKE_WAIT_MAX, admitted).await.is_ok()
    }

    /// Runs an admitted handshake. One that takes more processor time than its interval allows for,
    /// as with an imported RSA key, delays the next ones.
    pub(crate) async fn meter<T>(&self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        poll_fn(|context| {
            let before = processor_time();
            let poll = handshake.as_mut().poll(context);
            let due = processor_time().saturating_sub(before) * TIME_FACTOR;
            if let Some(paid_until) = lock(&self.paid_until).as_mut() {
                *paid_until += due.saturating_sub(INTERVAL);
            }
            poll
        })
        .await
    }

    /// Counts a handshake, and returns how long it has to wait.
    fn reserve(&self, now: Instant) -> Duration {
        let mut paid_until = lock(&self.paid_until);
        let end = paid_until.map_or(now, |it| it.max(now)) + INTERVAL;
        *paid_until = Some(end);
        (end - now).saturating_sub(INTERVAL * BURST)
    }
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn costly_handshake_delays_the_next_and_a_slow_client_does_not() {
        let (handshakes, start) = (HandshakeLimiter::default(), Instant::now());
        assert!(handshakes.reserve(start).is_zero());
        handshakes.meter(tokio::time::sleep(INTERVAL * 4)).await;
        assert!(handshakes.reserve(start).is_zero());
        let compute = async {
            let end = processor_time() + INTERVAL * 4;
            while processor_time() < end {}
        };
        handshakes.meter(compute).await;
        assert!(handshakes.reserve(start) >= INTERVAL * 10);
    }

    #[tokio::test]
    #[ignore = "depends on real time: ./tests/run lab"]
    async fn handshakes_above_the_rate_wait_and_sources_take_turns() {
        let handshakes = Arc::new(HandshakeLimiter::default());
        let start = Instant::now();
        let mut tasks = tokio::task::JoinSet::new();
        for last in [1; 39].into_iter().chain([2]) {
            let handshakes = handshakes.clone();
            tasks.spawn(async move {
                assert!(handshakes.admit([192, 0, 2, last].into()).await);
                last
            });
        }
        let order = tasks.join_all().await;
        assert!(start.elapsed() >= INTERVAL * (40 - BURST));
        assert_ne!(order.last(), Some(&2), "the latecomer overtakes: {order:?}");
    }
}
