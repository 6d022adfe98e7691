//! Runs a command under a supervisor, so that it and all its descendants can be terminated.
//!
//! ```text
//! roundel lock, watch ── orders, reports ── supervisor ── command ── its descendants
//! ```
//!
//! The supervisor is another instance of this executable. It is a child subreaper (`prctl(2)`), so
//! descendants stay below it after `setsid` or a double fork. It terminates them all on request,
//! when its deadline passes, or when its parent dies. While the command runs, the parent is a
//! subreaper too, and terminates them if the supervisor is killed.

mod child;
mod message;
mod signals;
mod tree;

use std::io::{self, PipeWriter};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpgrp};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::Instant;

pub(crate) use self::child::{NAME, supervise};
pub(crate) use self::signals::{CaughtSignal, Signals};

use self::message::{Expiry, Order, Report, Start};
use self::tree::Tree;
use crate::failure::{Failure, Kind};
use crate::output::out::note;

/// The time from the termination signal to SIGKILL, unless a lease ends sooner.
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// The running executable, even after an update has replaced its file.
const SELF_EXE: &str = "/proc/self/exe";

/// A command and the settings that it is started with.
pub(crate) struct Launch<'a> {
    /// The program and its arguments.
    pub(crate) command: &'a [String],
    /// Environment variables to set, or to remove.
    pub(crate) variables: &'a [(&'a str, Option<&'a str>)],
    pub(crate) stdin: Stdio,
    /// Whether the command leads a new process group, instead of joining that of this process.
    pub(crate) has_own_group: bool,
    pub(crate) deadline: Option<Deadline>,
}

/// The time at which the command is terminated, unless a later deadline replaces it first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    /// The time of SIGTERM.
    pub(crate) at: Instant,
    /// The delay from SIGTERM to SIGKILL.
    pub(crate) grace: Duration,
}

/// A change in the state of the command.
pub(crate) enum Event {
    /// The command was stopped by this signal.
    Stopped(Signal),
    /// The command has exited by itself. Its descendants may still run.
    Exited(ExitStatus),
    /// The command was killed by a signal, or exited after one from its terminal.
    Interrupted(ExitStatus),
    /// The deadline has passed, and the supervisor is terminating the command.
    Expired,
}

/// A supervisor and its command. Dropping it terminates the command and its descendants.
pub(crate) struct Supervisor {
    process: Child,
    start: Start,
    orders: Orders,
    reports: Lines<BufReader<Receiver>>,
    tree: Tree,
}

/// A cloneable handle that sends orders to a supervisor.
#[derive(Clone)]
pub(crate) struct Orders {
    pipe: Arc<PipeWriter>,
    supervisor: Pid,
}

impl Supervisor {
    /// Starts the supervisor, but not yet the command. The command will ignore the signals that
    /// this process ignores now.
    pub(crate) fn spawn(launch: Launch<'_>) -> Result<Self, Failure> {
        let program = launch.command.first().expect("the command is not empty");
        Supervisor::try_spawn(launch).map_err(|error| {
            Failure::new(
                Kind::Failed,
                format!("{program} was not run, because its supervisor cannot start: {error}"),
                "check that /proc is mounted, and that the limits allow two more processes",
            )
        })
    }

    fn try_spawn(launch: Launch<'_>) -> io::Result<Self> {
        let (orders_read, orders_write) = io::pipe()?;
        let (reports_read, reports_write) = io::pipe()?;
        let inherited = [OwnedFd::from(orders_read), OwnedFd::from(reports_write)];
        let mut command = Command::new(own_executable());
        command.arg0(NAME).stdin(launch.stdin).process_group(0);
        for fd in &inherited {
            fcntl(fd, FcntlArg::F_SETFD(FdFlag::empty()))?;
            command.arg(fd.as_raw_fd().to_string());
        }
        for (name, value) in launch.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let tree = Tree::adopt();
        let process = command.spawn()?;
        let id = process.id().expect("a child has an id until it is awaited");
        Ok(Supervisor {
            process,
            start: Start {
                command: launch.command.to_vec(),
                group: (!launch.has_own_group).then(|| getpgrp().as_raw()),
                deadline: launch.deadline.map(Expiry::from),
            },
            orders: Orders {
                pipe: Arc::new(orders_write),
                supervisor: Pid::from_raw(id as i32),
            },
            reports: BufReader::new(Receiver::from_owned_fd(reports_read.into())?).lines(),
            tree,
        })
    }

    /// Starts the command, and returns its process id.
    pub(crate) async fn start(&mut self) -> Result<Pid, Failure> {
        self.orders.write(&self.start);
        let error = match self.next_report().await {
            Some(Report::Started(id)) => {
                let id = Pid::from_raw(id);
                self.tree.group = self.start.group.is_none().then_some(id);
                return Ok(id);
            }
            Some(Report::NotStarted(error)) => error,
            _ => "its supervisor process exited".to_owned(),
        };
        Err(Failure::new(
            Kind::Failed,
            format!("cannot run {}: {error}", self.start.command[0]),
            "check that the command exists and is executable",
        ))
    }

    /// Takes the command's standard input, if it is a pipe.
    pub(crate) fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.process.stdin.take()
    }

    /// Returns a handle for orders, which may be sent once [`Supervisor::start`] has been called.
    pub(crate) fn orders(&self) -> Orders {
        self.orders.clone()
    }

    /// Waits for the next event. Cancel-safe.
    pub(crate) async fn event(&mut self) -> Event {
        match self.next_report().await {
            Some(Report::Stopped(number)) => {
                Event::Stopped(Signal::try_from(number).unwrap_or(Signal::SIGSTOP))
            }
            Some(Report::Exited(status)) => Event::Exited(ExitStatus::from_raw(status)),
            Some(Report::Interrupted(status)) => Event::Interrupted(ExitStatus::from_raw(status)),
            Some(Report::Expired) => Event::Expired,
            _ => {
                note("the command's supervisor process was killed; terminating the command");
                Event::Interrupted(ExitStatus::from_raw(Signal::SIGKILL as i32))
            }
        }
    }

    /// Lets the supervisor exit after the command has, and leaves the command's background
    /// processes running.
    pub(crate) async fn release(mut self) {
        // Otherwise the background processes would become children of this process.
        let _ = set_child_subreaper(false);
        self.orders.write(&Order::Release);
        let _ = self.process.wait().await;
    }

    /// Sends `signal` to the command and its descendants, kills them after `grace`, and waits until
    /// none is left.
    pub(crate) async fn end(mut self, signal: Option<Signal>, grace: Duration) {
        self.orders.end(signal, grace);
        let mut is_done = false;
        while let Some(report) = self.next_report().await {
            is_done |= matches!(report, Report::Ended);
        }
        let _ = self.process.wait().await;
        if !is_done {
            let (tree, grace) = (self.tree, grace.min(child::ORPHAN_GRACE / 2));
            let ending = move || tree.end(Some(Signal::SIGTERM), grace);
            let _ = tokio::task::spawn_blocking(ending).await;
        }
    }

    /// Reads the next report. Returns `None` if the supervisor has exited.
    async fn next_report(&mut self) -> Option<Report> {
        serde_json::from_str(&self.reports.next_line().await.ok()??).ok()
    }
}

impl Orders {
    /// Passes a signal to the command and all its descendants.
    pub(crate) fn signal(&self, signal: Signal) {
        self.write(&Order::Signal(signal as i32));
    }

    pub(crate) fn set_deadline(&self, deadline: Deadline) {
        self.write(&Order::Deadline(deadline.into()));
    }

    /// Like [`Supervisor::end`], but does not wait.
    pub(crate) fn end(&self, signal: Option<Signal>, grace: Duration) {
        let signal = signal.map(|it| it as i32);
        self.write(&Order::End { signal, grace });
    }

    fn write(&self, order: &impl serde::Serialize) {
        if message::write(&self.pipe, order).is_ok() {
            // A SIGSTOP to the command's process group may have stopped the supervisor too.
            let _ = kill(self.supervisor, Signal::SIGCONT);
        }
    }
}

fn own_executable() -> PathBuf {
    match std::env::args_os().next() {
        Some(name) if !Path::new(SELF_EXE).exists() => name.into(),
        _ => SELF_EXE.into(),
    }
}
