//! The board's handle to a worker process: spawns it, exchanges frames, measures it and terminates
//! it.

use std::collections::VecDeque;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::libc;
use nix::sys::signal::Signal;
use nix::time::ClockId;
use nix::unistd::Pid;
use serde_json::value::RawValue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use roundel_script::frame::{self, Damaged, Order, Report};
use roundel_script::{Fault, Job, Realm};

use super::{NAME, REALMS_MAX, syscall};

/// Timeout for a worker's start, which takes a few milliseconds on a healthy machine.
const START_TIME_MAX: Duration = Duration::from_secs(10);
/// A buffer that has grown beyond this size for one large frame is freed.
const BUFFER_RETAINED_BYTES_MAX: usize = 64 * 1_024;

/// The reason why a worker could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The system is out of memory or processes, or the executable is missing.
    #[error("cannot start the script process ({0}); free some memory or restart the board")]
    System(#[from] io::Error),
    /// The kernel lacks a feature that the sandbox needs.
    #[error("this system cannot sandbox scripts ({0}); use a Linux kernel with seccomp filters")]
    Unfit(String),
    /// The worker exited, sent an unexpected frame, or timed out.
    #[error("the script process failed to start; restart the board")]
    Silent,
}

/// The reason why a process has ended or must be killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProcessError {
    /// The process has closed its pipes: it has exited or is about to.
    #[error("the script process has exited")]
    Ended,
    /// The process attempted the forbidden system call with this number.
    #[error("{}", describe_forbidden(*.0))]
    Forbidden(u32),
    /// The process sent a malformed or unexpected frame.
    #[error(transparent)]
    Damaged(#[from] Damaged),
}

/// A realm that a worker has compiled, or will compile on its first run.
#[derive(Debug)]
struct LoadedRealm {
    realm: Realm,
    code: Arc<str>,
    function: Option<Arc<str>>,
    me: Arc<str>,
}

impl LoadedRealm {
    fn matches(&self, job: &Job) -> bool {
        self.code == job.code && self.function == job.function && self.me == job.me
    }
}

/// A worker that is ready. Dropping it kills the process, and the event loop reaps it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Pipes cost less than a socket: consecutive writes are read at once, and reading wakes
    /// nobody.
    orders: pipe::Sender,
    reports: pipe::Receiver,
    clock: Option<ClockId>,
    /// Received bytes that do not form a complete frame yet.
    buffer: Vec<u8>,
    /// The loaded realms, the most recently used last.
    loaded: VecDeque<LoadedRealm>,
    /// The realm of the last run in this process, if that run was short.
    pub(super) short_realm: Option<Realm>,
    /// The worker's `TZ`. The C library may open files to interpret it, so it cannot change in the
    /// sandbox.
    pub(super) zone: Option<Arc<str>>,
}

impl Process {
    /// Spawns the executable as a worker and waits until it is ready.
    ///
    /// The worker dies with the thread that calls this.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    pub async fn start(executable: &Path, zone: Option<Arc<str>>) -> Result<Process, StartError> {
        let (orders, stdin) = pipe::pipe()?;
        let (stdout, reports) = pipe::pipe()?;
        let child = Command::new(executable)
            .arg0(NAME)
            .env_clear()
            .envs(zone.as_deref().map(|rule| ("TZ", rule)))
            .stdin(Stdio::from(stdin.into_blocking_fd()?))
            .stdout(Stdio::from(stdout.into_blocking_fd()?))
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        let mut process = Process {
            child,
            orders,
            reports,
            clock: id.and_then(|id| ClockId::pid_cpu_clock_id(Pid::from_raw(id)).ok()),
            buffer: Vec::new(),
            loaded: VecDeque::new(),
            short_realm: None,
            zone,
        };
        match timeout(START_TIME_MAX, process.receive()).await {
            Ok(Ok(Report::Ready)) => Ok(process),
            Ok(Ok(Report::Unfit(reason))) => Err(StartError::Unfit(reason)),
            _ => Err(StartError::Silent),
        }
    }

    /// Returns the process id, while the process runs.
    pub fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Returns whether the process is still running.
    pub fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns whether the worker has this realm loaded.
    pub fn has_realm(&self, realm: &Realm) -> bool {
        self.loaded.iter().any(|it| it.realm == *realm)
    }

    /// Returns whether a complete frame is already buffered.
    pub fn has_report(&self) -> bool {
        let length = self.buffer.first_chunk().map(|head| frame::length(*head));
        length.is_some_and(|length| length.is_ok_and(|length| self.buffer.len() >= 4 + length))
    }

    /// Returns the CPU time that the process has used, as measured by the kernel.
    pub fn cpu(&self) -> Option<Duration> {
        self.clock?.now().ok().map(Duration::from)
    }

    /// Switches the process to `SCHED_IDLE`, so that it runs only when the CPU is free. This cannot
    /// be undone.
    pub fn set_idle_priority(&self) {
        if let Some(id) = self.child.id() {
            // The kernel's `sched_param` is this one number. musl's struct is larger, and its
            // wrapper does nothing.
            let priority: libc::c_int = 0;
            // SAFETY: the kernel reads the number only during this call.
            let _ = unsafe {
                libc::syscall(
                    libc::SYS_sched_setscheduler,
                    id as libc::pid_t,
                    libc::SCHED_IDLE,
                    &raw const priority,
                )
            };
        }
    }

    /// Returns the frames that load a job's realm into the worker. Realms that are in use are never
    /// evicted.
    ///
    /// # Errors
    /// [`Damaged`]: the code is longer than a frame.
    pub fn load(
        &mut self,
        realm: &Realm,
        job: &Job,
        is_used: impl Fn(&Realm) -> bool,
    ) -> Result<Vec<u8>, Damaged> {
        let index = self.loaded.iter().position(|it| it.realm == *realm);
        let known = index.and_then(|index| self.loaded.remove(index));
        if let Some(known) = known.filter(|it| it.matches(job)) {
            self.loaded.push_back(known);
            return Ok(Vec::new());
        }
        let mut bytes = frame::encode(&Order::Load {
            realm: realm.clone(),
            code: job.code.to_string(),
            function: job.function.as_deref().map(str::to_owned),
            me: job.me.to_string(),
        })?;
        let oldest = self.loaded.iter().position(|it| !is_used(&it.realm));
        if let Some(oldest) = oldest.filter(|_| self.loaded.len() >= REALMS_MAX)
            && let Some(loaded) = self.loaded.remove(oldest)
        {
            bytes.extend(frame::encode(&Order::Forget(loaded.realm))?);
        }
        self.loaded.push_back(LoadedRealm {
            realm: realm.clone(),
            code: job.code.clone(),
            function: job.function.clone(),
            me: job.me.clone(),
        });
        Ok(bytes)
    }

    /// Returns the frame that unloads a realm from the worker.
    pub fn unload(&mut self, realm: &Realm) -> Vec<u8> {
        self.loaded.retain(|it| it.realm != *realm);
        frame::encode(&Order::Forget(realm.clone())).unwrap_or_default()
    }

    /// Sends frames.
    ///
    /// # Errors
    /// [`ProcessError::Ended`].
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), ProcessError> {
        let sent = self.orders.write_all(bytes).await;
        sent.map_err(|_| ProcessError::Ended)
    }

    /// Waits for the next frame. Cancel-safe.
    ///
    /// # Errors
    /// [`ProcessError`].
    pub async fn receive(&mut self) -> Result<Report, ProcessError> {
        loop {
            if let Some(head) = self.buffer.first_chunk() {
                let end = 4 + frame::length(*head)?;
                if let Some(bytes) = self.buffer.get(4..end) {
                    let report = frame::decode(bytes)?;
                    self.buffer.drain(..end);
                    if self.buffer.is_empty() && self.buffer.capacity() > BUFFER_RETAINED_BYTES_MAX
                    {
                        self.buffer = Vec::new();
                    }
                    return match report {
                        Report::Forbidden(number) => Err(ProcessError::Forbidden(number)),
                        _ if is_valid(&report) => Ok(report),
                        _ => Err(Damaged.into()),
                    };
                }
            }
            match self.reports.read_buf(&mut self.buffer).await {
                Ok(1..) => {}
                _ => return Err(ProcessError::Ended),
            }
        }
    }

    /// Terminates the process, and returns a description of why it ended.
    pub async fn end(mut self) -> String {
        // A process that has closed its pipes may need a moment to exit.
        let ended = timeout(Duration::from_millis(100), self.child.wait()).await;
        let status = match ended {
            Ok(Ok(status)) => Some(status),
            _ => None,
        };
        let _ = self.child.kill().await;
        describe_exit(status)
    }

    /// Kills the process and waits until it has exited.
    pub async fn kill(mut self) {
        let _ = self.child.kill().await;
    }
}

/// Checks that the JSON in a report is valid, because it is spliced into replies unchanged.
fn is_valid(report: &Report) -> bool {
    let is_json = |text: &str| serde_json::from_str::<&RawValue>(text).is_ok();
    match report {
        Report::Ask { asked, .. } => asked.params.as_deref().is_none_or(is_json),
        Report::Done { result, .. } => match result {
            Ok(result) => is_json(result),
            Err(Fault::Thrown { error, .. }) => error.as_deref().is_none_or(is_json),
            Err(_) => true,
        },
        Report::Ready | Report::Unfit(_) | Report::Line { .. } | Report::Forbidden(_) => true,
    }
}

fn describe_forbidden(number: u32) -> String {
    let call = match syscall::name(number) {
        // This is how abort(3) raises its signal.
        Some("tgkill" | "tkill") => {
            return "the script process aborted: the JavaScript engine \
            failed"
                .to_owned();
        }
        Some(name) => format!("{name} ({number})"),
        None => number.to_string(),
    };
    format!(
        "the script process was killed for making the forbidden system call {call}; if every \
         script fails like this, update roundel or use its static build"
    )
}

fn describe_exit(status: Option<ExitStatus>) -> String {
    let signal = status.and_then(|it| it.signal());
    let signal = signal.and_then(|it| Signal::try_from(it).ok());
    match signal {
        Some(Signal::SIGSYS) => "the script process was killed for making a forbidden system call",
        Some(Signal::SIGKILL) => {
            "the script process was killed, possibly because the system ran \
            out of memory"
        }
        _ => "the script process crashed: the JavaScript engine failed",
    }
    .to_owned()
}
