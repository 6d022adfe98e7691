//! The supervisor process: it starts the command, reaps its descendants, and follows orders.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Lines, PipeReader, PipeWriter};
use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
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
    /// The command has stopped or exited.
    Changed(Report),
}

struct Supervision {
    tree: Tree,
    reports: PipeWriter,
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
    let supervision = Supervision { tree, reports };
    let inputs = listen(orders, command)?;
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

/// Merges orders and changes of the command into one queue.
fn listen(orders: Lines<BufReader<PipeReader>>, command: Pid) -> io::Result<Receiver<Input>> {
    let (sender, inputs) = mpsc::channel();
    let watched = [
        Signal::SIGCHLD,
        Signal::SIGHUP,
        Signal::SIGINT,
        Signal::SIGQUIT,
    ];
    let watched: SigSet = watched.into_iter().filter(|it| !is_ignored(*it)).collect();
    let signals = SignalFd::with_flags(&watched, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    let changes = sender.clone();
    thread::Builder::new().spawn(move || reap(command, &signals, &changes))?;
    thread::Builder::new().spawn(move || {
        for order in orders.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
            let _ = sender.send(Input::Order(order));
        }
        let _ = sender.send(Input::Orphaned);
    })?;
    Ok(inputs)
}

/// Reaps children for as long as this process runs, and sends the changes of the command.
fn reap(command: Pid, signals: &SignalFd, changes: &Sender<Input>) {
    let mut is_interrupted = false;
    loop {
        while let Some((id, status)) = next_status(Pid::from_raw(-1)) {
            if id != command {
                continue;
            }
            // Only now is it certain that a Ctrl-C which caused this status has arrived here too.
            is_interrupted |= drain(signals);
            let _ = changes.send(Input::Changed(if libc::WIFSTOPPED(status) {
                Report::Stopped(libc::WSTOPSIG(status))
            } else if is_interrupted || libc::WIFSIGNALED(status) {
                Report::Interrupted(status)
            } else {
                Report::Exited(status)
            }));
        }
        let readable = PollFd::new(signals.as_fd(), PollFlags::POLLIN);
        let _ = poll(&mut [readable], PollTimeout::NONE);
        is_interrupted |= drain(signals);
    }
}

/// Reads all pending signals, and returns whether one came from the terminal.
fn drain(signals: &SignalFd) -> bool {
    let mut is_from_terminal = false;
    while let Ok(Some(signal)) = signals.read_signal() {
        is_from_terminal |= signal.ssi_code == libc::SI_KERNEL;
    }
    is_from_terminal
}

impl Supervision {
    fn serve(self, inputs: &Receiver<Input>, deadline: Option<Expiry>) {
        let mut deadline = deadline.unwrap_or(Expiry {
            at: Duration::MAX,
            grace: Duration::ZERO,
        });
        let (signal, grace) = loop {
            match inputs.recv_timeout(deadline.at.saturating_sub(message::monotonic())) {
                Ok(Input::Changed(report)) => self.report(&report),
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

    fn report(&self, report: &Report) {
        // A dead parent is detected on the order pipe.
        let _ = message::write(&self.reports, report);
    }
}
