//! Runs long work that the owner has asked for, without slowing the board down.

use std::time::Duration;
use std::{fs, io, thread};

/// The thread gets about a tenth of a core that the board needs.
const NICENESS: i32 = 10;
const PAUSE: Duration = Duration::from_millis(2);

/// Slows work down while the board has other clients. A low priority does not suffice, since the
/// board's own threads read its blocks and send its response.
#[derive(Default)]
pub struct Throttle {
    responses: Option<u64>,
    has_paused: bool,
}

impl Throttle {
    /// Pauses if the board has answered a client since the last call.
    pub async fn pause(&mut self) {
        let now = roundel_telemetry::responses();
        self.has_paused = self.responses.replace(now).is_some_and(|last| last != now);
        if self.has_paused {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns whether the last call paused. The work should then take smaller steps.
    pub fn has_paused(&self) -> bool {
        self.has_paused
    }
}

/// Runs a future to its end on a new thread with low priority. It may use timers, but no sockets.
///
/// # Errors
/// If the system refuses a thread.
pub fn spawn(name: &str, work: impl AsyncFnOnce() + Send + 'static) -> io::Result<()> {
    let run = move || {
        // SAFETY: setpriority(2) takes only numbers. On Linux, process 0 is the calling thread.
        unsafe { nix::libc::setpriority(nix::libc::PRIO_PROCESS, 0, NICENESS) };
        let mut builder = tokio::runtime::Builder::new_current_thread();
        if let Ok(runtime) = builder.enable_time().build() {
            runtime.block_on(Box::pin(work()));
        }
    };
    let builder = thread::Builder::new().name(name.to_owned());
    builder.spawn(run).map(drop)
}

/// Returns the memory that the system can still give without swapping, if it says.
pub fn available_memory_bytes() -> Option<u64> {
    let figures = fs::read_to_string("/proc/meminfo").ok()?;
    let (_, rest) = figures.split_once("MemAvailable:")?;
    let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1_024))
}

/// Returns the number of cores that this process may use.
pub fn core_count() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Runs `work` in a new rayon pool with this many threads, which have the caller's priority.
///
/// # Errors
/// If the system refuses a thread.
pub fn in_pool<T: Send>(threads: usize, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build();
    Ok(pool.map_err(io::Error::other)?.install(work))
}
