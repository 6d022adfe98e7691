//! The supervisor process: it starts the command, reaps its descendants, and follows orders.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Lines, PipeReader, PipeWriter};
use std::os::fd::{BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::libc;
use nix::sys::prctl::set_name;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, setpgid};

use super::message::{self, Expiry, Order, Report, Start};
use super::signals::{is_ignored, restore_default};
use super::tree::{Tree, next_status};

/// The `argv[0]` that makes this executable run as a supervisor. It does not contain "roundel", so
/// that killing by that name leaves the supervisor alive to terminate the command.
pub(crate) const NAME: &str = "job-supervisor";

/// The time from SIGTERM to SIGKILL after the parent has died. It is shorter than the remaining
/// time of a lease that was still being renewed.
pub(super) const ORPHAN_GRACE: Duration = Duration::from_secs(1);

enum Input {
    Order(Order),
    /// The parent has died.
    Orphaned,
    /// A child has stopped or exited.
    ChildChanged,
    /// The terminal has interrupted the command's process group.
    Interrupted,
}

struct Supervision {
    command: Pid,
    tree: Tree,
    reports: PipeWriter,
    is_interrupted: bool,
}

/// Runs as a supervisor. The arguments are the file descriptors of the order pipe and the report
/// pipe.
pub(crate) fn supervise(arguments: &[OsString]) -> ExitCode {
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        // The parent reports that its supervisor has exited.
        Err(_) => ExitCode::FAILURE,
    }
}

fn run(arguments: &[OsString]) -> io::Result<()> {
    let [orders, reports] = arguments else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let mut orders = BufReader::new(PipeReader::from(inherit_fd(orders)?)).lines();
    let reports = PipeWriter::from(inherit_fd(reports)?);
    let start: Start = serde_json::from_str(&orders.next().ok_or(io::ErrorKind::BrokenPipe)??)?;
    let _ = set_name(c"job-supervisor");
    // While SIGCHLD is ignored, the kernel discards exit statuses.
    restore_default(Signal::SIGCHLD);
    let mut tree = Tree::adopt();
    let (program, arguments) = start
        .command
        .split_first()
        .expect("the command is not empty");
    let spawned = Command::new(program)
        .args(arguments)
        .process_group(start.group.unwrap_or(0))
        .spawn();
    let command = match spawned {
        Ok(child) => Pid::from_raw(child.id() as i32),
        Err(error) => return message::write(&reports, &Report::NotStarted(error.to_string())),
    };
    // Block signals only after spawning, because the command would inherit the mask.
    SigSet::all().thread_block()?;
    tree.group = start.group.is_none().then_some(command);
    // Ctrl-C only reaches the command's process group, so the supervisor joins it to notice.
    if tree.group.is_some() && File::open("/dev/tty").is_ok() {
        let _ = setpgid(Pid::from_raw(0), command);
    }
    let supervision = Supervision {
        command,
        tree,
        reports,
        is_interrupted: false,
    };
    let inputs = listen(orders)?;
    supervision.report(&Report::Started(command.as_raw()));
    supervision.serve(&inputs, start.deadline);
    Ok(())
}

/// Takes ownership of the file descriptor that an argument names, and marks it close-on-exec.
fn inherit_fd(argument: &OsString) -> io::Result<OwnedFd> {
    let number = argument.to_str().and_then(|it| it.parse::<u16>().ok());
    let number = i32::from(number.ok_or(io::ErrorKind::InvalidInput)?);
    // SAFETY: for a descriptor that is not open the call only fails.
    let borrowed = unsafe { BorrowedFd::borrow_raw(number) };
    fcntl(borrowed, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    // SAFETY: it is open, and the parent has passed it for this purpose alone.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Merges orders and signals into one queue.
fn listen(orders: Lines<BufReader<PipeReader>>) -> io::Result<Receiver<Input>> {
    let (sender, inputs) = mpsc::channel();
    let watched = [
        Signal::SIGCHLD,
        Signal::SIGHUP,
        Signal::SIGINT,
        Signal::SIGQUIT,
    ];
    let watched: SigSet = watched.into_iter().filter(|it| !is_ignored(*it)).collect();
    let signals = SignalFd::with_flags(&watched, SfdFlags::SFD_CLOEXEC)?;
    // The command may have exited before SIGCHLD was blocked.
    let _ = sender.send(Input::ChildChanged);
    let signal_sender = sender.clone();
    thread::Builder::new().spawn(move || {
        while let Ok(Some(signal)) = signals.read_signal() {
            let _ = match (signal.ssi_signo as i32, signal.ssi_code) {
                (libc::SIGCHLD, _) => signal_sender.send(Input::ChildChanged),
                (_, libc::SI_KERNEL) => signal_sender.send(Input::Interrupted),
                _ => Ok(()),
            };
        }
    })?;
    thread::Builder::new().spawn(move || {
        for order in orders.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
            let _ = sender.send(Input::Order(order));
        }
        let _ = sender.send(Input::Orphaned);
    })?;
    Ok(inputs)
}

impl Supervision {
    fn serve(mut self, inputs: &Receiver<Input>, deadline: Option<Expiry>) {
        let mut deadline = deadline.unwrap_or(Expiry {
            at: Duration::MAX,
            grace: Duration::ZERO,
        });
        let (signal, grace) = loop {
            match inputs.recv_timeout(deadline.at.saturating_sub(message::monotonic())) {
                Ok(Input::ChildChanged) => self.reap(),
                Ok(Input::Interrupted) => self.is_interrupted = true,
                Ok(Input::Order(Order::Signal(number))) => {
                    self.tree.signal(Signal::try_from(number).ok());
                }
                Ok(Input::Order(Order::Deadline(next))) => deadline = next,
                Ok(Input::Order(Order::End { signal, grace })) => {
                    break (signal.and_then(|it| Signal::try_from(it).ok()), grace);
                }
                Ok(Input::Order(Order::Release)) => return,
                Ok(Input::Orphaned) | Err(RecvTimeoutError::Disconnected) => {
                    break (Some(Signal::SIGTERM), ORPHAN_GRACE);
                }
                Err(RecvTimeoutError::Timeout) => {
                    self.report(&Report::Expired);
                    break (Some(Signal::SIGTERM), deadline.grace);
                }
            }
        };
        // Leave the command's process group, which is about to be killed.
        let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0));
        // No later deadline will be read, so the grace period must end within the current lease.
        let last = deadline.at.saturating_add(deadline.grace);
        let grace = grace.min(last.saturating_sub(message::monotonic()));
        self.tree.end(signal, grace);
        self.report(&Report::Ended);
    }

    fn reap(&self) {
        while let Some((id, status)) = next_status(Pid::from_raw(-1)) {
            if id != self.command {
                continue;
            }
            self.report(&if libc::WIFSTOPPED(status) {
                Report::Stopped(libc::WSTOPSIG(status))
            } else if self.is_interrupted || libc::WIFSIGNALED(status) {
                Report::Interrupted(status)
            } else {
                Report::Exited(status)
            });
        }
    }

    fn report(&self, report: &Report) {
        // A dead parent is detected on the order pipe.
        let _ = message::write(&self.reports, report);
    }
}
