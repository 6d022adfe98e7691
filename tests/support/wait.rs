//! Polling helpers: wait for a condition with a deadline, or check that one keeps holding.

use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Polls `check` until it returns a value. Its errors describe what is still missing.
///
/// # Panics
/// At the deadline, with the last error.
pub fn until<T>(what: &str, deadline: Duration, mut check: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match check() {
            Ok(found) => return found,
            Err(missing) => assert!(
                start.elapsed() < deadline,
                "{what}: not within {deadline:?}: {missing}"
            ),
        }
        // A long wait leaves the cores to other tests, and is at most a twentieth longer for it.
        thread::sleep((start.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

/// Like [`until`], and also returns how long the wait took.
pub fn until_timed<T>(
    what: &str,
    deadline: Duration,
    check: impl FnMut() -> Result<T, String>,
) -> (T, Duration) {
    let start = Instant::now();
    (until(what, deadline, check), start.elapsed())
}

/// Like [`until`], for a plain condition. Returns how long the wait took.
pub fn until_true(what: &str, deadline: Duration, mut condition: impl FnMut() -> bool) -> Duration {
    let check = || condition().then_some(()).ok_or_else(|| "false".to_owned());
    until_timed(what, deadline, check).1
}

/// Calls `check` every `interval`, and at least once, until it returns a value.
///
/// # Errors
/// The first error after the deadline.
pub fn poll<T, E>(
    deadline: Duration,
    interval: Duration,
    mut check: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match check() {
            Err(_) if start.elapsed() < deadline => thread::sleep(interval),
            outcome => return outcome,
        }
    }
}

/// Polls `check` every `interval` for `duration`. Every poll must succeed.
///
/// # Panics At the first poll that fails.
pub fn holds(
    what: &str,
    duration: Duration,
    interval: Duration,
    mut check: impl FnMut() -> Result<(), String>,
) {
    let start = Instant::now();
    while start.elapsed() < duration {
        if let Err(error) = check() {
            panic!("{what}: not after {:?}: {error}", start.elapsed());
        }
        thread::sleep(interval);
    }
}

/// Returns whether ROUNDEL_LONG is set, which requests the full-length versions of long tests.
pub fn is_long() -> bool {
    std::env::var_os("ROUNDEL_LONG").is_some()
}

/// Returns the median and the 99th percentile.
pub fn median_and_p99(mut times: Vec<Duration>) -> (Duration, Duration) {
    assert!(!times.is_empty(), "no figure was taken");
    times.sort();
    let at = |percent: usize| times[(times.len() - 1) * percent / 100];
    (
        at(50),
        times[((times.len() - 1) * 99).div_ceil(100)].max(at(99)),
    )
}
