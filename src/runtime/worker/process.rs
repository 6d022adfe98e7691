//! A worker process as its board holds it: started, spoken to, measured, ended.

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

/// A machine that needs longer for a few milliseconds of work is in trouble.
const START_TIME_MAX: Duration = Duration::from_secs(10);
/// A buffer that has grown beyond this for one large frame is not kept.
const BUFFER_BYTES_KEPT_MAX: usize = 64 * 1_024;

/// Why no worker runs.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No memory, no processes left, or no such program.
    #[error("no process for scripts can be started ({0}): free some memory, or restart the board")]
    System(#[from] io::Error),
    /// Its kernel lacks a guard.
    #[error("this system cannot confine scripts ({0}): update it; Linux needs seccomp filters")]
    Unfit(String),
    /// It ended, said something else or nothing.
    #[error("the process for scripts does not start: restart the board")]
    Silent,
}

/// A process has ended, or its board must end it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Broken {
    /// It has closed its pipes: it is gone, or as good as that.
    #[error("it has ended")]
    Ended,
    /// It tried the forbidden system call of this number.
    #[error("{}", forbidden(*.0))]
    Forbidden(u32),
    /// What it said is no frame, or none that may come.
    #[error(transparent)]
    Damaged(#[from] Damaged),
}

/// What a worker has compiled, or will when it is first run.
#[derive(Debug)]
struct Loaded {
    realm: Realm,
    code: Arc<str>,
    function: Option<Arc<str>>,
    me: Arc<str>,
}

impl Loaded {
    fn is(&self, job: &Job) -> bool {
        self.code == job.code && self.function == job.function && self.me == job.me
    }
}

/// A worker that is ready. Dropped, it is killed; the event loop reaps it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Pipes cost less than a socket: what is written in turn is read at once, and reading wakes
    /// nobody.
    orders: pipe::Sender,
    reports: pipe::Receiver,
    clock: Option<ClockId>,
    /// Bytes that came and are no whole frame yet.
    buffer: Vec<u8>,
    /// The one that was used last stands last.
    loaded: VecDeque<Loaded>,
    /// The definition whose run was the last one here, if that was short.
    pub(super) short: Option<Realm>,
    /// Its `TZ`. The C library may open files to read that, so it cannot change in the sandbox.
    pub(super) zone: Option<Arc<str>>,
}

impl Process {
    /// Starts this program anew and waits until it is ready.
    ///
    /// It dies with the thread that calls this.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    pub async fn start(program: &Path, zone: Option<Arc<str>>) -> Result<Process, StartError> {
        let (orders, stdin) = pipe::pipe()?;
        let (stdout, reports) = pipe::pipe()?;
        let child = Command::new(program)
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
            short: None,
            zone,
        };
        match timeout(START_TIME_MAX, process.receive()).await {
            Ok(Ok(Report::Ready)) => Ok(process),
            Ok(Ok(Report::Unfit(reason))) => Err(StartError::Unfit(reason)),
            _ => Err(StartError::Silent),
        }
    }

    /// Its process id, while it runs.
    pub fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// It has not ended.
    pub fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// It has this realm already.
    pub fn knows(&self, realm: &Realm) -> bool {
        self.loaded.iter().any(|it| it.realm == *realm)
    }

    /// Its next frame is here already.
    pub fn has_report(&self) -> bool {
        let length = self.buffer.first_chunk().map(|head| frame::length(*head));
        length.is_some_and(|length| length.is_ok_and(|length| self.buffer.len() >= 4 + length))
    }

    /// Processor time that it has used, by the kernel's account.
    pub fn cpu(&self) -> Option<Duration> {
        self.clock?.now().ok().map(Duration::from)
    }

    /// From now on it works only while nothing else wants to. There is no way back.
    pub fn give_way(&self) {
        if let Some(id) = self.child.id() {
            // The kernel's parameters are this one number; musl's have more, and its function does
            // nothing.
            let priority: libc::c_int = 0;
            // SAFETY: the kernel reads the number while this call lasts.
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

    /// What has to be sent so that it knows a job's realm. Realms that are used in this moment are
    /// never forgotten.
    ///
    /// # Errors
    /// [`Damaged`]: the code is longer than a frame.
    pub fn load(
        &mut self,
        realm: &Realm,
        job: &Job,
        is_used: impl Fn(&Realm) -> bool,
    ) -> Result<Vec<u8>, Damaged> {
        let place = self.loaded.iter().position(|it| it.realm == *realm);
        let known = place.and_then(|place| self.loaded.remove(place));
        if let Some(known) = known.filter(|it| it.is(job)) {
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
        self.loaded.push_back(Loaded {
            realm: realm.clone(),
            code: job.code.clone(),
            function: job.function.clone(),
            me: job.me.clone(),
        });
        Ok(bytes)
    }

    /// What has to be sent so that it forgets a realm.
    pub fn forget(&mut self, realm: &Realm) -> Vec<u8> {
        self.loaded.retain(|it| it.realm != *realm);
        frame::encode(&Order::Forget(realm.clone())).unwrap_or_default()
    }

    /// Sends frames.
    ///
    /// # Errors
    /// [`Broken::Ended`].
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), Broken> {
        let sent = self.orders.write_all(bytes).await;
        sent.map_err(|_| Broken::Ended)
    }

    /// Waits for its next frame. It can be dropped at any time: nothing is lost.
    ///
    /// # Errors
    /// [`Broken`].
    pub async fn receive(&mut self) -> Result<Report, Broken> {
        loop {
            if let Some(head) = self.buffer.first_chunk() {
                let end = 4 + frame::length(*head)?;
                if let Some(bytes) = self.buffer.get(4..end) {
                    let report = frame::decode(bytes)?;
                    self.buffer.drain(..end);
                    if self.buffer.is_empty() && self.buffer.capacity() > BUFFER_BYTES_KEPT_MAX {
                        self.buffer = Vec::new();
                    }
                    return match report {
                        Report::Forbidden(number) => Err(Broken::Forbidden(number)),
                        _ if is_sound(&report) => Ok(report),
                        _ => Err(Damaged.into()),
                    };
                }
            }
            match self.reports.read_buf(&mut self.buffer).await {
                Ok(1..) => {}
                _ => return Err(Broken::Ended),
            }
        }
    }

    /// Ends it, and says why if it had ended by itself.
    pub async fn end(mut self) -> String {
        // A process that has closed its pipes may need a moment to be gone.
        let ended = timeout(Duration::from_millis(100), self.child.wait()).await;
        let status = match ended {
            Ok(Ok(status)) => Some(status),
            _ => None,
        };
        let _ = self.child.kill().await;
        reason(status)
    }

    /// Kills it and waits until it is gone.
    pub async fn kill(mut self) {
        let _ = self.child.kill().await;
    }
}

/// What calls itself JSON is that: it goes into answers as it is.
fn is_sound(report: &Report) -> bool {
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

fn forbidden(number: u32) -> String {
    let call = match syscall::name(number) {
        // This is how abort(3) raises its signal.
        Some("tgkill" | "tkill") => return "its process aborted: the engine failed".to_owned(),
        Some(name) => format!("{name} ({number})"),
        None => number.to_string(),
    };
    format!(
        "its process was ended: it tried the forbidden system call {call}; if every script fails \
         like this, update roundel or use its static build"
    )
}

fn reason(status: Option<ExitStatus>) -> String {
    let signal = status.and_then(|it| it.signal());
    let signal = signal.and_then(|it| Signal::try_from(it).ok());
    match signal {
        Some(Signal::SIGSYS) => "its process was ended: it tried a forbidden system call",
        Some(Signal::SIGKILL) => "its process was killed, as the system does when memory is short",
        _ => "its process crashed: the engine failed",
    }
    .to_owned()
}
