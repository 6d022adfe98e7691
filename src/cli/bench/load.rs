//! The load generator: runs many clients concurrently and records each operation's latency.
//!
//! In a *closed loop* each client starts its next operation when the previous one ends, which
//! measures throughput. In an *open loop* operations are due at a fixed rate regardless of the
//! server, and latency counts from the due time. An operation that queues behind slow ones thus
//! counts as slow, which avoids coordinated omission.
//!
//! The caller defines the operations: [`super::workload`] has those for a board, and `tests/bench`
//! those for other servers. This module knows nothing about HTTP.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use roundel_base::sync::lock;

/// An operation that is still running this long after the end of the load counts as failed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// A client waits this long after a failure, so as not to flood a server that is down.
const FAILURE_BACKOFF: Duration = Duration::from_millis(10);
/// The pacer checks the stop flag at least this often.
const PACER_SLEEP_MAX: Duration = Duration::from_millis(50);
/// Longer latencies are clamped to this, in nanoseconds.
const LATENCY_NS_MAX: u64 = 600_000_000_000;
/// The number of significant digits in the latency histogram.
const LATENCY_DIGITS: u8 = 3;

/// The kind of a completed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A read.
    Read,
    /// A write.
    Write,
}

/// A client that performs operations one at a time.
pub trait Operation: Send + 'static {
    /// The error of a failed operation.
    type Error: Send + 'static;

    /// Performs one operation. `number` counts the operations that all clients started before it.
    fn once(&mut self, number: u64) -> impl Future<Output = Result<Kind, Self::Error>> + Send;
}

/// The schedule on which operations start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// Closed loop: as soon as a client is free.
    Closed,
    /// Open loop: this many operations per second, which must be positive.
    Open(f64),
}

/// The pace and the limits of a load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The schedule on which operations start.
    pub pace: Pace,
    /// The duration after which no more operations start.
    pub time: Duration,
    /// The maximum number of operations to start.
    pub count_max: u64,
}

/// The latency histogram of the successful operations of one kind.
#[derive(Clone, Debug)]
pub struct Tally {
    latency_ns: Histogram<u64>,
}

/// The results of a load.
#[derive(Debug)]
pub struct Measured<E> {
    /// Successful reads.
    pub reads: Tally,
    /// Successful writes.
    pub writes: Tally,
    /// The number of failed operations.
    pub failed: u64,
    /// The first error that an operation returned.
    pub first_error: Option<E>,
    /// In an open loop, the operations that were due but never started because no client was free.
    pub unserved: u64,
    /// The time from the start of the load to the end of the last operation.
    pub elapsed: Duration,
}

/// A shared flag that stops a load early.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Prevents further operations from starting.
    pub fn now(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether a stop has been requested.
    pub fn is_now(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

struct Shared<E> {
    measured: Mutex<Measured<E>>,
    stop: Stop,
    load: Load,
    start: Instant,
    started: AtomicU64,
    due: Semaphore,
}

/// Runs the load, and returns the clients with the results.
///
/// Needs a Tokio runtime. When the time is up or `stop` is set, it waits for the operations in
/// flight.
pub async fn run<O: Operation>(
    clients: Vec<O>,
    load: Load,
    stop: &Stop,
) -> (Vec<O>, Measured<O::Error>) {
    let shared = Arc::new(Shared {
        measured: Mutex::new(Measured::default()),
        stop: stop.clone(),
        load,
        start: Instant::now(),
        started: AtomicU64::new(0),
        due: Semaphore::new(0),
    });
    let pacer = match load.pace {
        Pace::Closed => None,
        Pace::Open(rate) => Some(spawn_pacer(shared.clone(), rate)),
    };
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn(drive(client, shared.clone()));
    }
    let clients = tasks.join_all().await;
    let due = match pacer {
        None => 0,
        Some(pacer) => pacer.join().expect("the pacer does not panic"),
    };
    let mut measured = std::mem::take(&mut *shared.measured());
    let started = shared.started.load(Ordering::Relaxed);
    measured.unserved = due.saturating_sub(started);
    (clients, measured)
}

/// Runs one client's operations until the load ends.
async fn drive<O: Operation>(mut client: O, shared: Arc<Shared<O::Error>>) -> O {
    let deadline = shared.start + shared.load.time + DRAIN_TIMEOUT;
    while let Some((number, since)) = shared.next().await {
        let once = client.once(number);
        let result = match tokio::time::timeout_at(deadline.into(), once).await {
            Ok(Ok(kind)) => Ok(kind),
            Ok(Err(error)) => Err(Some(error)),
            Err(_) => Err(None),
        };
        let failed = result.is_err();
        shared.measured().add(result, since.elapsed(), shared.start);
        if failed {
            tokio::time::sleep(FAILURE_BACKOFF).await;
        }
    }
    client
}

impl<E> Shared<E> {
    fn measured(&self) -> MutexGuard<'_, Measured<E>> {
        lock(&self.measured)
    }

    fn is_over(&self) -> bool {
        self.stop.is_now() || self.start.elapsed() >= self.load.time
    }

    /// Waits for the next operation, and returns its number and the instant from which its latency
    /// counts. Returns `None` when the load has ended.
    async fn next(&self) -> Option<(u64, Instant)> {
        if self.is_over() {
            return None;
        }
        if let Pace::Open(_) = self.load.pace {
            // The pacer closes the semaphore when no more operations will be due.
            self.due.acquire().await.ok()?.forget();
        }
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        if number >= self.load.count_max {
            self.started.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        let since = match self.load.pace {
            Pace::Closed => Instant::now(),
            Pace::Open(rate) => self.start + due_after(number, rate),
        };
        Some((number, since))
    }
}

fn due_after(number: u64, rate: f64) -> Duration {
    Duration::from_secs_f64(number as f64 / rate)
}

/// Releases a permit whenever an operation is due, and returns the total. Runs on its own thread,
/// because Tokio's timers have only millisecond resolution.
fn spawn_pacer<E: Send + 'static>(shared: Arc<Shared<E>>, rate: f64) -> JoinHandle<u64> {
    thread::spawn(move || {
        let mut due = 0;
        while !shared.is_over() && due < shared.load.count_max {
            let elapsed = shared.start.elapsed();
            let by_now = (elapsed.as_secs_f64() * rate) as u64 + 1;
            let by_now = by_now.min(shared.load.count_max);
            let more = usize::try_from(by_now.saturating_sub(due)).unwrap_or(usize::MAX);
            shared.due.add_permits(more.min(Semaphore::MAX_PERMITS / 2));
            due = by_now.max(due);
            let next = due_after(due, rate).saturating_sub(shared.start.elapsed());
            thread::sleep(next.min(PACER_SLEEP_MAX));
        }
        // If `count_max` ended the loop, the last permits have yet to be taken.
        while !shared.is_over() && shared.started.load(Ordering::Relaxed) < due {
            thread::sleep(Duration::from_millis(1));
        }
        shared.due.close();
        due
    })
}

impl<E> Default for Measured<E> {
    fn default() -> Self {
        Measured {
            reads: Tally::default(),
            writes: Tally::default(),
            failed: 0,
            first_error: None,
            unserved: 0,
            elapsed: Duration::ZERO,
        }
    }
}

impl<E> Measured<E> {
    fn add(&mut self, result: Result<Kind, Option<E>>, latency: Duration, start: Instant) {
        self.elapsed = start.elapsed();
        match result {
            Ok(Kind::Read) => self.reads.add(latency),
            Ok(Kind::Write) => self.writes.add(latency),
            Err(error) => {
                self.failed += 1;
                self.first_error = self.first_error.take().or(error);
            }
        }
    }

    /// Returns the tally of reads and writes combined.
    pub fn all(&self) -> Tally {
        let mut all = self.reads.clone();
        let added = all.latency_ns.add(&self.writes.latency_ns);
        added.expect("all histograms have the same bounds");
        all
    }

    /// Returns the successful operations per second in `tally`.
    pub fn per_second(&self, tally: &Tally) -> f64 {
        match self.elapsed.as_secs_f64() {
            0.0 => 0.0,
            seconds => tally.count() as f64 / seconds,
        }
    }
}

impl Default for Tally {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(1, LATENCY_NS_MAX, LATENCY_DIGITS);
        Tally {
            latency_ns: histogram.expect("the bounds are in order"),
        }
    }
}

impl Tally {
    fn add(&mut self, latency: Duration) {
        let ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.latency_ns.saturating_record(ns);
    }

    /// Returns the number of recorded operations.
    pub fn count(&self) -> u64 {
        self.latency_ns.len()
    }

    /// Returns the latency at `percentile` (0 to 100) in milliseconds, or 0 if nothing was
    /// recorded.
    pub fn percentile_ms(&self, percentile: f64) -> f64 {
        self.latency_ns.value_at_quantile(percentile / 100.0) as f64 / 1e6
    }

    /// Returns the highest latency in milliseconds.
    pub fn longest_ms(&self) -> f64 {
        self.latency_ns.max() as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client with constant latency that fails at one given operation.
    struct Steady {
        time: Duration,
        fails_at: Option<u64>,
    }

    impl Operation for Steady {
        type Error = u64;

        async fn once(&mut self, number: u64) -> Result<Kind, u64> {
            tokio::time::sleep(self.time).await;
            match self.fails_at {
                Some(at) if at == number => Err(number),
                _ => Ok(Kind::Write),
            }
        }
    }

    fn run_load(clients: usize, time: Duration, load: Load) -> Measured<u64> {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().expect("an event loop");
        let steady = || Steady {
            time,
            fails_at: Some(1),
        };
        let clients = std::iter::repeat_with(steady).take(clients).collect();
        runtime.block_on(run(clients, load, &Stop::default())).1
    }

    #[test]
    fn closed_loop_stops_at_count_and_counts_failures() {
        let load = Load {
            pace: Pace::Closed,
            time: Duration::from_secs(60),
            count_max: 10,
        };
        let measured = run_load(4, Duration::from_millis(1), load);
        assert_eq!((measured.writes.count(), measured.reads.count()), (9, 0));
        assert_eq!((measured.failed, measured.first_error), (1, Some(1)));
        assert_eq!(measured.all().count(), 9);
    }

    #[test]
    fn open_loop_latency_includes_queueing() {
        // One client needs 20 ms for each operation, and the rate is 200 a second. The last of 10
        // is due at 45 ms and ends at 200 ms or later.
        let load = Load {
            pace: Pace::Open(200.0),
            time: Duration::from_secs(60),
            count_max: 10,
        };
        let measured = run_load(1, Duration::from_millis(20), load);
        assert_eq!(measured.writes.count(), 9);
        assert!(measured.writes.longest_ms() >= 150.0);
        assert_eq!(measured.unserved, 0);
    }

    #[test]
    fn open_loop_counts_unserved_operations() {
        let load = Load {
            pace: Pace::Open(1_000.0),
            time: Duration::from_millis(500),
            count_max: u64::MAX,
        };
        let measured = run_load(1, Duration::from_millis(40), load);
        assert!(measured.unserved > 0);
    }

    #[test]
    fn percentiles_keep_three_digits() {
        let mut tally = Tally::default();
        for us in 1..=1_000 {
            tally.add(Duration::from_micros(us));
        }
        assert_eq!(tally.count(), 1_000);
        for (percentile, ms) in [(50.0, 0.5), (99.0, 0.99), (100.0, 1.0)] {
            let found = tally.percentile_ms(percentile);
            assert!((found / ms - 1.0).abs() < 0.002, "{percentile}: {found}");
        }
    }
}
