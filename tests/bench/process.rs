//! Server processes: starting, polling, measuring through /proc, and killing them.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::unistd::Pid;
use roundel_test_support::client::{Client, Response};
use roundel_test_support::process::{self, KILL_WITH_PARENT};
use roundel_test_support::wait;

use crate::fault::Fault;

/// Timeout for a server to respond after its start.
pub const START_TIME_MAX: Duration = Duration::from_secs(30);
/// Interval between checks whether a server responds.
pub const POLL: Duration = Duration::from_millis(1);
/// The limit for connecting to a server, and for each read and write.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A running server. It is killed when this value is dropped or the benchmark exits.
pub struct Process {
    child: process::Process,
    name: String,
}

/// Resource usage of one or more processes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub cpu_s: f64,
    /// Resident memory.
    pub rss_bytes: f64,
    /// The part of the resident memory that no file backs, so that the kernel cannot drop it.
    pub anon_bytes: f64,
    /// Bytes written to storage.
    pub written_bytes: f64,
}

impl Process {
    /// Starts a program, with its standard output and standard error redirected to files in `dir`.
    pub fn start(
        dir: &Path,
        name: &str,
        program: &Path,
        args: impl IntoIterator<Item = impl AsRef<std::ffi::OsStr>>,
    ) -> Result<Self, Fault> {
        let [output, log] = ["out", "log"].map(|ending| dir.join(format!("{name}.{ending}")));
        // Not `bound_command`: the start of one more program would add to the measured times.
        let [setpriv, options @ ..] = KILL_WITH_PARENT;
        let mut command = Command::new(setpriv);
        command.args(options).arg(program).args(args);
        command.env_remove("RUST_LOG").current_dir(dir);
        let child = process::Process::spawn_with_files(&mut command, &output, &log)
            .map_err(|error| Fault::from(error).context("setpriv (util-linux) cannot be run"))?;
        let name = name.to_owned();
        Ok(Process { child, name })
    }

    pub fn pid(&self) -> u32 {
        self.child.pid().as_raw().cast_unsigned()
    }

    /// The time since the program was executed.
    pub fn age(&self) -> Duration {
        self.child.age()
    }

    /// Returns the standard output so far.
    pub fn stdout(&self) -> String {
        self.child.stdout()
    }

    /// Polls `check` until it returns a value. Fails if the process exits or `START_TIME_MAX`
    /// elapses.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T, Fault> {
        let outcome = wait::poll(START_TIME_MAX, POLL, || match check(self) {
            Some(found) => Ok(Ok(found)),
            None => self.child.exit_status().map(Err).ok_or(()),
        });
        let seconds = START_TIME_MAX.as_secs();
        outcome
            .map_err(|()| self.fault(&format!("{what}: not within {seconds} s")))?
            .map_err(|status| self.fault(&format!("it ended with {status}")))
    }

    /// Waits until the process accepts TCP connections at `address`.
    pub fn wait_until_listening(&mut self, address: SocketAddr) -> Result<(), Fault> {
        self.wait_for("it takes connections", |_| {
            TcpStream::connect(address).ok().map(drop)
        })
    }

    /// Builds an error that includes the last lines of the process's log.
    pub fn fault(&self, what: &str) -> Fault {
        let log = self.child.log();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(4)..].join("\n    ");
        Fault::new(format!("{}: {what}\n    {end}", self.name))
    }

    /// Returns the resource usage so far.
    pub fn usage(&self) -> Result<Usage, Fault> {
        usage(self.pid()).map_err(|fault| fault.context(&self.name))
    }
}

/// Reads the resource usage of a process from /proc.
pub fn usage(pid: u32) -> Result<Usage, Fault> {
    let usage = process::Usage::of(Pid::from_raw(pid.cast_signed()))?;
    Ok(Usage {
        cpu_s: usage.cpu.as_secs_f64(),
        rss_bytes: usage.rss_bytes as f64,
        anon_bytes: usage.anon_bytes as f64,
        written_bytes: usage.write_bytes as f64,
    })
}

/// Sends a request with `send`, and returns the body of the answer.
///
/// # Errors
/// The connection fails, the request times out, or the status is not 200.
pub fn fetch(
    address: SocketAddr,
    send: impl FnOnce(Client) -> std::io::Result<Response>,
) -> Result<String, Fault> {
    match send(Client::new(address, REQUEST_TIMEOUT))? {
        Response { status: 200, body } => Ok(body),
        Response { body, .. } => Err(Fault::new(format!("{address} answers {body}"))),
    }
}

/// Returns the running children of a process. For a board, these are its script workers.
fn children(pid: u32) -> Vec<u32> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_child = |other: &u32| {
        let stat = fs::read_to_string(format!("/proc/{other}/stat")).unwrap_or_default();
        // proc_pid_stat(5): the name is followed by the state and then the parent's pid.
        let parent = stat
            .rsplit_once(") ")
            .and_then(|(_, after)| after.split(' ').nth(1));
        parent.and_then(|parent| parent.parse().ok()) == Some(pid)
    };
    all.filter(is_child).collect()
}

/// Sums the resource usage of the processes and their children.
pub fn usage_of_all<'a>(processes: impl IntoIterator<Item = &'a Process>) -> Result<Usage, Fault> {
    let mut sum = Usage::default();
    for process in processes {
        let own = process.usage()?;
        // A child that has just exited is skipped.
        let others = children(process.pid()).into_iter().flat_map(usage);
        for one in others.chain([own]) {
            sum.cpu_s += one.cpu_s;
            sum.rss_bytes += one.rss_bytes;
            sum.anon_bytes += one.anon_bytes;
            sum.written_bytes += one.written_bytes;
        }
    }
    Ok(sum)
}

/// Returns distinct loopback ports that are currently unused.
pub fn free_ports<const N: usize>() -> Result<[u16; N], Fault> {
    let mut listeners = Vec::new();
    let mut ports = [0; N];
    for port in &mut ports {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}

/// Returns the path of an installed program.
///
/// # Errors
/// The program is not installed.
pub fn find_program(program: &str, package: &str) -> Result<PathBuf, Fault> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/sbin", "/usr/bin"].map(PathBuf::from);
    let mut candidates = std::env::split_paths(&path)
        .chain(system)
        .map(|dir| dir.join(program));
    candidates
        .find(|candidate| candidate.is_file())
        .ok_or_else(|| {
            Fault::new(format!(
                "{program} is not installed; tests/bench/run installs it (Debian's {package})"
            ))
        })
}
