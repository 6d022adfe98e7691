//! Waiting for a condition with a deadline, and holding one for a while.

use std::thread;
use std::time::{Duration, Instant};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(10);

/// Calls `look` until it returns a value. Its errors describe what is still missing.
///
/// # Panics
/// At the deadline, with the last error.
pub fn until<T>(what: &str, deadline: Duration, look: impl FnMut() -> Result<T, String>) -> T {
    let found = poll(deadline, PAUSE, look);
    found.unwrap_or_else(|missing| panic!("{what}: not within {deadline:?}: {missing}"))
}

/// Like [`until`], and also returns how long the wait took.
pub fn until_timed<T>(
    what: &str,
    deadline: Duration,
    look: impl FnMut() -> Result<T, String>,
) -> (T, Duration) {
    let start = Instant::now();
    (until(what, deadline, look), start.elapsed())
}

/// Like [`until`], for a plain condition. Returns how long the wait took.
pub fn until_true(what: &str, deadline: Duration, mut condition: impl FnMut() -> bool) -> Duration {
    let look = || condition().then_some(()).ok_or_else(|| "false".to_owned());
    until_timed(what, deadline, look).1
}

/// Calls `look` every `interval`, and at least once, until it returns a value.
///
/// # Errors
/// The first error after the deadline.
pub fn poll<T, E>(
    deadline: Duration,
    interval: Duration,
    mut look: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match look() {
            Err(_) if start.elapsed() < deadline => thread::sleep(interval),
            outcome => return outcome,
        }
    }
}

/// Asks every `interval` for as long as `duration`; every look must be well.
///
/// # Panics
/// At the first look that is not.
pub fn holds(
    what: &str,
    duration: Duration,
    interval: Duration,
    mut look: impl FnMut() -> Result<(), String>,
) {
    let start = Instant::now();
    while start.elapsed() < duration {
        if let Err(wrong) = look() {
            panic!("{what}: not after {:?}: {wrong}", start.elapsed());
        }
        thread::sleep(interval);
    }
}

/// Full campaigns are asked for.
pub fn is_long() -> bool {
    std::env::var_os("ROUNDEL_LONG").is_some()
}

/// The middle one, and the one 99 of 100 are not above.
pub fn median_and_p99(mut times: Vec<Duration>) -> (Duration, Duration) {
    assert!(!times.is_empty(), "no figure was taken");
    times.sort();
    let at = |percent: usize| times[(times.len() - 1) * percent / 100];
    (
        at(50),
        times[((times.len() - 1) * 99).div_ceil(100)].max(at(99)),
    )
}
