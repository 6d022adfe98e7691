//! Child processes of tests: their signal dispositions, output, resource usage and termination.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::wait;

/// A prefix for a command line: the program is killed when the thread that started it exits.
pub const KILL_WITH_PARENT: [&str; 3] = ["setpriv", "--pdeathsig", "KILL"];
/// Lines of a temporary log that are printed when a test fails.
const LOG_LINES_SHOWN: usize = 20;

/// Creates a command whose program starts with the default disposition of every signal.
///
/// Ignored signals are inherited. `nohup` ignores SIGHUP, and a shell may ignore SIGINT, SIGQUIT,
/// SIGTSTP, SIGTTIN and SIGTTOU for the tests. `roundel` leaves an ignored signal ignored.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("env");
    command.arg("--default-signal").arg(program);
    command
}

/// Like [`command`], with the prefix [`KILL_WITH_PARENT`]: a killed test leaves no process behind.
pub fn bound_command(program: impl AsRef<OsStr>) -> Command {
    let [setpriv, options @ ..] = KILL_WITH_PARENT;
    let mut command = command(setpriv);
    command.args(options).arg(program);
    command
}

/// A child process that writes its output to files. Dropping the value kills the process.
pub struct Process {
    child: Child,
    started: Instant,
    output: PathBuf,
    log: PathBuf,
    /// The directory of both files, unless the caller chose their paths.
    temporary: Option<TempDir>,
}

impl Process {
    /// Starts a process with temporary output files. A failing test prints the end of the log.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn(command: &mut Command) -> Self {
        let directory = tempfile::tempdir().expect("there is room for a log");
        let [output, log] = ["out", "log"].map(|name| directory.path().join(name));
        let process = Process::spawn_with_files(command, &output, &log);
        let mut process = process.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        process.temporary = Some(directory);
        process
    }

    /// Starts a process. Standard output replaces `output`; standard error is appended to `log`.
    ///
    /// # Errors
    /// A file cannot be opened, or the program cannot be started.
    pub fn spawn_with_files(command: &mut Command, output: &Path, log: &Path) -> io::Result<Self> {
        // An earlier process may still have the old file open.
        let _ = fs::remove_file(output);
        let open = |path| File::options().create(true).append(true).open(path);
        command.stdin(Stdio::null());
        command.stdout(open(output)?).stderr(open(log)?);
        let started = Instant::now();
        Ok(Process {
            child: command.spawn()?,
            started,
            output: output.to_owned(),
            log: log.to_owned(),
            temporary: None,
        })
    }

    /// The process id.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    /// The time since the start.
    pub fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// The standard output so far.
    pub fn stdout(&self) -> String {
        fs::read_to_string(&self.output).unwrap_or_default()
    }

    /// The standard error so far.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The resident memory of the running process.
    pub fn rss_bytes(&self) -> u64 {
        proc_field(self.pid(), "status", "VmRSS:").expect("the process runs") * 1_024
    }

    /// The resident memory without the program's code, which a board unmaps after its start.
    pub fn anonymous_bytes(&self) -> u64 {
        proc_field(self.pid(), "status", "RssAnon:").expect("the process runs") * 1_024
    }

    /// The processor time of the running process, in steps of 10 ms.
    pub fn cpu(&self) -> Duration {
        cpu_time(self.pid()).expect("the process runs")
    }

    /// The resources that the running process has used.
    pub fn usage(&self) -> Usage {
        Usage::of(self.pid()).expect("the process runs")
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).expect("the process is our child");
    }

    /// Kills the process with SIGKILL, which allows it no cleanup, and waits for it to exit.
    pub fn kill(&mut self) {
        self.child.kill().expect("the process is our child");
        self.wait();
    }

    /// Waits without a deadline for a process that is known to be exiting.
    pub fn wait(&mut self) -> ExitStatus {
        self.child.wait().expect("the process is our child")
    }

    /// The exit status, or `None` while the process runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the process is our child")
    }

    /// Whether the process is still running.
    pub fn is_running(&mut self) -> bool {
        self.exit_status().is_none()
    }

    /// Waits until the process has exited by itself.
    ///
    /// # Panics
    /// At the deadline.
    pub fn wait_exit(&mut self, deadline: Duration) -> ExitStatus {
        let what = format!("the process that writes {} ends", self.log.display());
        wait::until(&what, deadline, || {
            self.exit_status().ok_or_else(|| "it still runs".to_owned())
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if self.temporary.is_some() && std::thread::panicking() {
            let (pid, log) = (self.pid(), self.log());
            let tail: Vec<_> = log.lines().rev().take(LOG_LINES_SHOWN).collect();
            eprintln!("the end of the log of process {pid}, last line first: {tail:#?}");
        }
    }
}

/// Resource usage of a process.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Usage {
    /// Resident set size.
    pub rss_bytes: u64,
    /// The anonymous part of the resident set. The rest depends on how much of the executable the
    /// kernel chooses to map.
    pub anon_bytes: u64,
    /// CPU time since the process started.
    pub cpu: Duration,
    /// Bytes written to storage (`/proc/PID/io`).
    pub write_bytes: u64,
}

impl Usage {
    /// Reads the usage of any process from `/proc`.
    ///
    /// # Errors
    /// The process has ended.
    pub fn of(pid: Pid) -> io::Result<Self> {
        Ok(Usage {
            rss_bytes: proc_field(pid, "status", "VmRSS:")? * 1_024,
            anon_bytes: proc_field(pid, "status", "RssAnon:")? * 1_024,
            cpu: cpu_time(pid)?,
            write_bytes: proc_field(pid, "io", "write_bytes:")?,
        })
    }
}

/// The number after `name` in the file `/proc/PID/FILE`.
fn proc_field(pid: Pid, file: &str, name: &str) -> io::Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.ok_or_else(|| io::Error::other(format!("/proc/{pid}/{file} has no {name}")))
}

fn cpu_time(pid: Pid) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // proc_pid_stat(5): utime and stime are fields 14 and 15, and the state is field 3.
    let ticks = stat.rsplit_once(") ").and_then(|(_, after_name)| {
        let mut fields = after_name.split_whitespace().skip(11);
        let mut next = || fields.next()?.parse::<u64>().ok();
        Some(next()? + next()?)
    });
    let ticks = ticks.ok_or_else(|| io::Error::other(format!("/proc/{pid}/stat is malformed")))?;
    // Linux reports ticks of 10 ms on every machine.
    Ok(Duration::from_millis(10 * ticks))
}
