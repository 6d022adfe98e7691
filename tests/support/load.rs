//! Delays the start of a test while the machine is overloaded.
//!
//! The lab runs about nine tests at a time, because most of them wait. On a slow machine they do
//! not, and boards then miss their deadlines. Fewer tests at a time keep its cores just as busy.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// A test starts once at most this many threads for each core are ready to run, on average.
const RUNNABLE_PER_CORE_MAX: usize = 3;
const SAMPLES: usize = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// The longest delay of one test.
const DELAY_MAX: Duration = Duration::from_secs(45);

/// The milliseconds that this program's tests may still wait. The load may be that of other
/// programs, and never end.
static DELAY_LEFT_MS: AtomicU64 = AtomicU64::new(30 * 60_000);

thread_local! {
    static HAS_STARTED: Cell<bool> = const { Cell::new(false) };
}

/// Returns when the machine has room for another test, or after a bounded time. Only the first call
/// of a test's own thread waits, since its boards may be running at a later one.
pub fn wait_for_room() {
    let is_test = thread::current().name().is_some();
    if HAS_STARTED.replace(true) || !is_test {
        return;
    }
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let left = Duration::from_millis(DELAY_LEFT_MS.load(Ordering::Relaxed));
    let start = Instant::now();
    while start.elapsed() < DELAY_MAX.min(left) && mean_runnable() > cores * RUNNABLE_PER_CORE_MAX {
        thread::sleep(Duration::from_millis(400));
    }
    let waited_ms = start.elapsed().as_millis() as u64;
    DELAY_LEFT_MS.update(Ordering::Relaxed, Ordering::Relaxed, |it| {
        it.saturating_sub(waited_ms)
    });
}

/// The load average would lag by a minute, so this samples the length of the run queue.
fn mean_runnable() -> usize {
    let sample = |_| {
        thread::sleep(SAMPLE_INTERVAL);
        let text = fs::read_to_string("/proc/loadavg").expect("Linux has it");
        let field = text.split([' ', '/']).nth(3).expect("it has five fields");
        field.parse::<usize>().expect("it is a number")
    };
    (0..SAMPLES).map(sample).sum::<usize>() / SAMPLES
}
