//! The engine of a board: JavaScript in processes of their own.
//!
//! There is no process before the first job, and at most [`WORKERS_MAX`] at a time, each with one
//! run and those that its calls wait for ([`run`]). A process is kept while it is of use. One that
//! crashes or does not end is killed and replaced: its runs are lost, and no others. [`inside`] is
//! the other end.
//!
//! The event loop has to run on the thread that lives as long as the program (`node/process.rs`):
//! a worker dies with the thread that started it.

mod ahead;
mod deadline;
mod follow;
pub mod inside;
mod process;
mod run;
mod start;
mod syscall;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use process::Process;
use roundel_base::sync::lock;
use roundel_script::queue::Queue;
use roundel_script::{Engine, Fault, Host, Job, Later, Ran, Realm, RunId};
use run::Runs;
use start::Start;

/// By this name a board starts its own program as a worker; no shell would.
const NAME: &str = "roundel worker";

/// Processes at a time.
pub const WORKERS_MAX: usize = 4;
/// Jobs that wait for a process. Beyond this, those of the heaviest source are refused.
pub const WAITING_MAX: usize = 64;
/// A process without work is ended after this.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// A job that has not ended by itself so long after its time is ended with its process.
pub const GRACE: Duration = Duration::from_millis(100);
/// Realms that a process keeps.
pub const REALMS_MAX: usize = 16;

/// Memory of a process beyond the program itself: some realms that keep little, and one that works.
pub const PROCESS_BYTES_MAX: usize = 96 << 20;
/// Memory of a run, together with the runs that are nested in it.
pub const HEAP_BYTES_MAX: usize = 16 << 20;
/// A realm that keeps more is made anew for its next run.
pub const IDLE_HEAP_BYTES_MAX: usize = 2 << 20;
/// What all idle realms of a process keep.
const IDLE_HEAPS_BYTES_MAX: usize = 6 << 20;
/// What nested calls of a realm may take.
pub const STACK_BYTES_MAX: usize = 256 << 10;
/// Questions of a run to its board.
pub const CALLS_MAX: usize = 1_000;
/// What a run may print.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// Ends the last line of a run that printed more.
const LEFT_OUT: &str = " … (what follows is left out)";

/// Runs scripts in processes that it starts when there is something to run.
#[derive(Clone, Debug)]
pub struct Workers(Arc<Shared>);

/// What the runs of all processes share.
#[derive(Debug)]
struct Shared {
    program: PathBuf,
    runs: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Processes that work, or are about to.
    working: usize,
    /// Some of these, which have not taken a job yet.
    setting_out: usize,
    /// Jobs that wait for one of these.
    waiting: Queue<Start>,
    /// The one that worked last stands last.
    idle: Vec<Idle>,
    /// Somebody ends those that are idle for long.
    is_watched: bool,
    /// Why the last process could not be started.
    trouble: Option<String>,
    /// The POSIX rule that `Date` follows. A process that has another one gets no more jobs.
    zone: Option<Arc<str>>,
    /// By which way a job gets into the process of a run.
    doors: BTreeMap<RunId, mpsc::UnboundedSender<Start>>,
}

#[derive(Debug)]
struct Idle {
    process: Process,
    since: Instant,
}

impl Default for Workers {
    /// Workers that are this very program, even if its file has been replaced since.
    fn default() -> Self {
        Workers::of("/proc/self/exe".into())
    }
}

impl Workers {
    /// Workers that are another copy of this program.
    pub fn of(program: PathBuf) -> Workers {
        Workers(Arc::new(Shared {
            program,
            runs: AtomicU64::new(1),
            state: Mutex::default(),
        }))
    }

    fn start(&self, job: Job, host: Arc<dyn Host>, calls: bool) -> Later<'static, Ran> {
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
            let door = within.and_then(|outer| shared.state().doors.get(&outer).cloned());
            match door {
                // Where nobody takes it, nobody replies.
                Some(door) => _ = door.send(start),
                None => shared.begin(start),
            }
            replied.await.unwrap_or_else(|_| failed(gone()))
        })
    }
}

fn gone() -> Fault {
    Fault::Crashed("the script that had called it has ended".into())
}

/// A job that was not begun.
fn failed(fault: Fault) -> Ran {
    Ran {
        result: Err(fault),
        cpu: Duration::ZERO,
    }
}

impl Engine for Workers {
    fn run(&self, job: Job, host: Arc<dyn Host>) -> Later<'static, Ran> {
        self.start(job, host, true)
    }

    fn check(&self, job: Job, host: Arc<dyn Host>) -> Later<'static, Ran> {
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
        self.0.state().trouble.clone()
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn move_in(&self, run: RunId, door: mpsc::UnboundedSender<Start>) {
        self.state().doors.insert(run, door);
    }

    fn move_out(&self, run: RunId) {
        self.state().doors.remove(&run);
    }

    /// Has a job begin in a process of its own, once there is one.
    fn begin(self: &Arc<Self>, start: Start) {
        let mut state = self.state();
        let (source, bytes) = (start.host.source(), start.bytes());
        state.waiting.push(source, bytes, start);
        self.set_out(&mut state);
        let places = WAITING_MAX + state.setting_out;
        let refused = state.waiting.shed(places, |it| it.reply.is_closed());
        drop(state);
        for start in refused {
            let _ = start.reply.send(failed(Fault::Busy));
        }
    }

    /// Has another process work, if there may be one.
    fn set_out(self: &Arc<Self>, state: &mut State) {
        if state.working < WORKERS_MAX {
            state.working += 1;
            state.setting_out += 1;
            // It outlives whoever waits for it: what a process does has to be watched to its end.
            tokio::spawn(self.clone().work());
        }
    }

    /// Has a process carry out jobs that wait, until there is none.
    async fn work(self: Arc<Self>) {
        let mut runs = None;
        self.state().setting_out -= 1;
        while let Some(start) = self.next(&mut runs) {
            runs = self.carry_out(runs, start).await;
        }
    }

    /// The next job for a process that works; none: it is idle now.
    fn next(self: &Arc<Self>, runs: &mut Option<Runs>) -> Option<Start> {
        let mut state = self.state();
        runs.take_if(|runs| runs.process.zone != state.zone);
        while let Some(start) = state.waiting.pop(|_, _| true) {
            // Else whoever asked for it has gone.
            if !start.reply.is_closed() {
                return Some(start);
            }
        }
        state.working -= 1;
        if let Some(runs) = runs.take() {
            self.keep(&mut state, runs.into_process());
        }
        None
    }

    /// Waiting jobs of this realm, until another one is next. Processes that set out have a share.
    fn take_waiting(&self, realm: &Realm, most: usize) -> Vec<Start> {
        let mut state = self.state();
        let is_next = |it: &Start| {
            it.calls
                && it.job.realm.as_ref() == Some(realm)
                && it.job.params.len() + it.job.event.len() <= ahead::GIVEN_BYTES_MAX
        };
        let most = most.min(state.waiting.len() / (state.setting_out + 1));
        let mut taken = Vec::new();
        while taken.len() < most && state.waiting.peek().is_some_and(is_next) {
            taken.extend(state.waiting.pop(|_, _| true));
        }
        taken
    }

    /// These were to begin in a process that has no time for them.
    fn begin_again(self: &Arc<Self>, starts: VecDeque<Start>) {
        let mut state = self.state();
        for start in starts.into_iter().rev() {
            let (source, bytes) = (start.host.source(), start.bytes());
            state.waiting.push_front(source, bytes, start);
        }
        for _ in 0..state.waiting.len().min(WORKERS_MAX) {
            self.set_out(&mut state);
        }
    }

    /// Answers its process for the next one, unless that is lost.
    async fn carry_out(self: &Arc<Self>, runs: Option<Runs>, start: Start) -> Option<Runs> {
        if let Some(runs) = runs {
            return runs.serve(start).await;
        }
        let process = match self.idle(start.job.realm.as_ref()) {
            Some(process) => process,
            None => {
                let zone = self.state().zone.clone();
                let started = Process::start(&self.program, zone).await;
                let started = started.map_err(|error| error.to_string());
                self.state().trouble = started.as_ref().err().cloned();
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

    /// An idle process, best one that knows the realm, else the one that worked last: the others
    /// may end.
    fn idle(&self, realm: Option<&Realm>) -> Option<Process> {
        let mut state = self.state();
        let knows = |it: &Idle| realm.is_some_and(|realm| it.process.knows(realm));
        loop {
            let place = state.idle.iter().rposition(knows);
            let place = place.or_else(|| state.idle.len().checked_sub(1))?;
            let mut process = state.idle.remove(place).process;
            // The system may have ended it, for its memory.
            if process.is_alive() {
                return Some(process);
            }
        }
    }

    fn keep(self: &Arc<Self>, state: &mut State, process: Process) {
        let since = Instant::now();
        state.idle.push(Idle { process, since });
        if !std::mem::replace(&mut state.is_watched, true) {
            tokio::spawn(watch_idle(Arc::downgrade(self)));
        }
    }
}

impl State {
    /// Ends processes that have been idle for long. Answers when the next is due; none is left
    /// else.
    fn end_idle(&mut self, now: Instant) -> Option<Instant> {
        self.idle.retain(|it| now < it.since + IDLE_TIME_MAX);
        // The one that has been idle for longest stands first.
        let next = self.idle.first().map(|it| it.since + IDLE_TIME_MAX);
        self.is_watched = next.is_some();
        next
    }
}

async fn watch_idle(shared: Weak<Shared>) {
    let mut due = Some(Instant::now() + IDLE_TIME_MAX);
    while let Some(next) = due {
        sleep_until(next).await;
        let shared = shared.upgrade();
        due = shared.and_then(|it| it.state().end_idle(Instant::now()));
    }
}

#[cfg(test)]
mod tests;
