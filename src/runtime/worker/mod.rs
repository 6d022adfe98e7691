//! The script engine of a board: runs JavaScript in separate worker processes.
//!
//! No process exists before the first job, and at most [`WORKERS_MAX`] at a time. Each executes one
//! run and the runs nested in its calls (`run`). A process is reused until it has been idle for
//! too long. One that crashes or overruns its deadline is killed and replaced, which loses only its
//! own runs. [`inside`] is the code that runs in the worker.
//!
//! The event loop must run on a thread that lives as long as the program (`node/process.rs`),
//! because a worker dies with the thread that spawned it.

mod deadline;
mod dispatch;
pub mod inside;
mod pending;
mod pipeline;
mod process;
mod run;
mod syscall;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use pending::Start;
use process::Process;
use roundel_base::sync::lock;
use roundel_script::queue::Queue;
use roundel_script::{BoxFuture, Engine, Fault, Host, Job, JobResult, Realm, RunId};
use run::Runs;

/// The `argv[0]` with which a board starts its own executable as a worker. No shell would use it.
const NAME: &str = "roundel worker";

/// Maximum number of worker processes.
pub const WORKERS_MAX: usize = 4;
/// Maximum number of jobs that wait for a process. Beyond it, jobs of the heaviest source are
/// refused.
pub const WAITING_MAX: usize = 64;
/// A process that is idle for this long is terminated.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// A job that is still running this long after its deadline is killed with its process.
pub const GRACE: Duration = Duration::from_millis(100);
/// Maximum number of realms that a process caches.
pub const REALMS_MAX: usize = 16;

/// Memory limit of a process beyond the executable itself: enough for several small idle realms and
/// one running realm.
pub const PROCESS_BYTES_MAX: usize = 96 << 20;
/// Memory limit of a run, together with the runs nested in it.
pub const HEAP_BYTES_MAX: usize = 16 << 20;
/// A realm that retains more memory than this is recreated for its next run.
pub const IDLE_HEAP_BYTES_MAX: usize = 2 << 20;
/// Maximum memory retained by all idle realms of a process.
const IDLE_HEAPS_BYTES_MAX: usize = 6 << 20;
/// Maximum stack size of a realm.
pub const STACK_BYTES_MAX: usize = 256 << 10;
/// Maximum number of calls from one run to its board.
pub const CALLS_MAX: usize = 1_000;
/// Maximum number of bytes that a run may print.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// Appended to the last line of a run that printed too much.
const TRUNCATION_NOTICE: &str = " … (further output omitted)";

/// A pool of processes that run scripts, started on demand.
#[derive(Clone, Debug)]
pub struct Workers(Arc<Shared>);

/// State shared by the runs of all processes.
#[derive(Debug)]
struct Shared {
    executable: PathBuf,
    runs: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The number of processes that are busy or about to be.
    working: usize,
    /// The number of those that have not taken a job yet.
    starting: usize,
    /// Jobs that wait for a process.
    waiting: Queue<Start>,
    /// Idle processes, the most recently used last.
    idle: Vec<Idle>,
    /// The task that terminates long-idle processes is running.
    has_reaper: bool,
    /// The reason why the last process could not be started.
    start_error: Option<String>,
    /// The POSIX time-zone rule that `Date` follows. A process with another rule gets no more jobs.
    zone: Option<Arc<str>>,
    /// For each active run, the channel that starts a nested call in the same process.
    nested_calls: BTreeMap<RunId, mpsc::UnboundedSender<Start>>,
}

#[derive(Debug)]
struct Idle {
    process: Process,
    since: Instant,
}

impl Default for Workers {
    /// Uses the running executable for workers, even if its file has since been replaced.
    fn default() -> Self {
        Workers::of("/proc/self/exe".into())
    }
}

impl Workers {
    /// Uses another copy of this executable for workers.
    pub fn of(executable: PathBuf) -> Workers {
        Workers(Arc::new(Shared {
            executable,
            runs: AtomicU64::new(1),
            state: Mutex::default(),
        }))
    }

    fn start(&self, job: Job, host: Arc<dyn Host>, calls: bool) -> BoxFuture<'static, JobResult> {
        let shared = self.0.clone();
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            let run = RunId(shared.runs.fetch_add(1, Ordering::Relaxed));
            let within = job.within;
            let start = Start {
                run,
                job,
                host,
                calls,
                reply,
            };
            let sender = within.and_then(|outer| shared.state().nested_calls.get(&outer).cloned());
            match sender {
                // If the send fails, the reply channel is dropped, which is handled below.
                Some(sender) => _ = sender.send(start),
                None => shared.enqueue(start),
            }
            replied.await.unwrap_or_else(|_| failed(caller_ended()))
        })
    }
}

fn caller_ended() -> Fault {
    Fault::Crashed("the calling script has ended".into())
}

/// Returns the result of a job that never started.
fn failed(fault: Fault) -> JobResult {
    JobResult {
        result: Err(fault),
        cpu: Duration::ZERO,
    }
}

impl Engine for Workers {
    fn run(&self, job: Job, host: Arc<dyn Host>) -> BoxFuture<'static, JobResult> {
        self.start(job, host, true)
    }

    fn check(&self, job: Job, host: Arc<dyn Host>) -> BoxFuture<'static, JobResult> {
        self.start(job, host, false)
    }

    fn set_zone(&self, rule: Option<&Arc<str>>) {
        let mut state = self.0.state();
        if state.zone.as_ref() != rule {
            state.zone = rule.cloned();
            state.idle.clear();
        }
    }

    fn trouble(&self) -> Option<String> {
        self.0.state().start_error.clone()
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn register_run(&self, run: RunId, sender: mpsc::UnboundedSender<Start>) {
        self.state().nested_calls.insert(run, sender);
    }

    fn unregister_run(&self, run: RunId) {
        self.state().nested_calls.remove(&run);
    }

    /// Queues a job to run once a process is available.
    fn enqueue(self: &Arc<Self>, start: Start) {
        let mut state = self.state();
        let (source, bytes) = (start.host.source(), start.bytes());
        state.waiting.push(source, bytes, start);
        self.spawn_worker(&mut state);
        let capacity = WAITING_MAX + state.starting;
        let refused = state.waiting.shed(capacity, |it| it.reply.is_closed());
        drop(state);
        for start in refused {
            let _ = start.reply.send(failed(Fault::Busy));
        }
    }

    /// Spawns another worker task, if the limit allows it.
    fn spawn_worker(self: &Arc<Self>, state: &mut State) {
        if state.working < WORKERS_MAX {
            state.working += 1;
            state.starting += 1;
            // Spawned, so that it outlives the caller: a process must be supervised until its run
            // ends.
            tokio::spawn(self.clone().work());
        }
    }

    /// Runs queued jobs on one process until the queue is empty.
    async fn work(self: Arc<Self>) {
        let mut runs = None;
        self.state().starting -= 1;
        while let Some(start) = self.next_job(&mut runs) {
            runs = self.execute(runs, start).await;
        }
    }

    /// Returns the next job for a busy process. If there is none, parks the process as idle.
    fn next_job(self: &Arc<Self>, runs: &mut Option<Runs>) -> Option<Start> {
        let mut state = self.state();
        runs.take_if(|runs| runs.process.zone != state.zone);
        while let Some(start) = state.waiting.pop(|_, _| true) {
            // Skip jobs whose caller has gone.
            if !start.reply.is_closed() {
                return Some(start);
            }
        }
        state.working -= 1;
        if let Some(runs) = runs.take() {
            self.park(&mut state, runs.into_process());
        }
        None
    }

    /// Takes jobs of this realm from the front of the queue, leaving a share for processes that are
    /// starting.
    fn take_waiting(&self, realm: &Realm, max: usize) -> Vec<Start> {
        let mut state = self.state();
        let is_next = |it: &Start| {
            it.calls
                && it.job.realm.as_ref() == Some(realm)
                && it.job.params.len() + it.job.event.len() <= pipeline::INPUT_BYTES_MAX
        };
        let max = max.min(state.waiting.len() / (state.starting + 1));
        let mut taken = Vec::new();
        while taken.len() < max && state.waiting.peek().is_some_and(is_next) {
            taken.extend(state.waiting.pop(|_, _| true));
        }
        taken
    }

    /// Returns pipelined jobs to the front of the queue, because their process is held up.
    fn requeue(self: &Arc<Self>, starts: VecDeque<Start>) {
        let mut state = self.state();
        for start in starts.into_iter().rev() {
            let (source, bytes) = (start.host.source(), start.bytes());
            state.waiting.push_front(source, bytes, start);
        }
        for _ in 0..state.waiting.len().min(WORKERS_MAX) {
            self.spawn_worker(&mut state);
        }
    }

    /// Runs a job, and returns its process for the next one unless the process was lost.
    async fn execute(self: &Arc<Self>, runs: Option<Runs>, start: Start) -> Option<Runs> {
        if let Some(runs) = runs {
            return runs.serve(start).await;
        }
        let process = match self.take_idle(start.job.realm.as_ref()) {
            Some(process) => process,
            None => {
                let zone = self.state().zone.clone();
                let started = Process::start(&self.executable, zone).await;
                let started = started.map_err(|error| error.to_string());
                self.state().start_error = started.as_ref().err().cloned();
                match started {
                    Ok(process) => process,
                    Err(reason) => {
                        let _ = start.reply.send(failed(Fault::Engine(reason)));
                        return None;
                    }
                }
            }
        };
        Runs::new(process, self.clone()).serve(start).await
    }

    /// Takes an idle process: preferably one that has the realm loaded, otherwise the most recently
    /// used, so that the others can time out.
    fn take_idle(&self, realm: Option<&Realm>) -> Option<Process> {
        let mut state = self.state();
        let has_realm = |it: &Idle| realm.is_some_and(|realm| it.process.has_realm(realm));
        loop {
            let index = state.idle.iter().rposition(has_realm);
            let index = index.or_else(|| state.idle.len().checked_sub(1))?;
            let mut process = state.idle.remove(index).process;
            // The OOM killer may have ended it.
            if process.is_alive() {
                return Some(process);
            }
        }
    }

    fn park(self: &Arc<Self>, state: &mut State, process: Process) {
        let since = Instant::now();
        state.idle.push(Idle { process, since });
        if !std::mem::replace(&mut state.has_reaper, true) {
            tokio::spawn(reap_idle(Arc::downgrade(self)));
        }
    }
}

impl State {
    /// Terminates processes that have been idle for too long. Returns when the next one is due, or
    /// `None` if none is left.
    fn expire_idle(&mut self, now: Instant) -> Option<Instant> {
        self.idle.retain(|it| now < it.since + IDLE_TIME_MAX);
        // The process that has been idle longest comes first.
        let next = self.idle.first().map(|it| it.since + IDLE_TIME_MAX);
        self.has_reaper = next.is_some();
        next
    }
}

async fn reap_idle(shared: Weak<Shared>) {
    let mut due = Some(Instant::now() + IDLE_TIME_MAX);
    while let Some(next) = due {
        sleep_until(next).await;
        let shared = shared.upgrade();
        due = shared.and_then(|it| it.state().expire_idle(Instant::now()));
    }
}

#[cfg(test)]
mod tests;
