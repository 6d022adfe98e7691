//! Starting a board: [`Launch`] builds the command `roundel run`, and [`Daemon`] is the process.

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::client::Client;
use crate::process::{KILL_WITH_PARENT, Process, bound_command};
use crate::wait;

/// The interval between checks for the `ready` line. It is short because tests measure the startup
/// time.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A builder of the command `roundel run`.
pub struct Launch {
    wrapper: Vec<OsString>,
    program: OsString,
    arguments: Vec<OsString>,
}

impl Launch {
    /// Begins a command that runs `program` on the data directory `data`.
    pub fn new(program: impl AsRef<OsStr>, data: impl AsRef<Path>) -> Self {
        let launch = Launch {
            wrapper: Vec::new(),
            program: program.as_ref().to_owned(),
            arguments: vec!["run".into()],
        };
        launch.option("--data", data.as_ref())
    }

    /// Sets the cluster name.
    pub fn cluster(self, cluster: &str) -> Self {
        self.option("--cluster", cluster)
    }

    /// Sets the name of the board.
    pub fn name(self, name: &str) -> Self {
        self.option("--name", name)
    }

    /// Restricts the board to one network interface.
    pub fn interface(self, interface: &str) -> Self {
        self.option("--interface", interface)
    }

    /// Sets the port.
    pub fn port(self, port: u16) -> Self {
        self.option("--port", port.to_string())
    }

    /// Adds an option with its value.
    pub fn option(self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.args([name.as_ref(), value.as_ref()])
    }

    /// Adds an option if there is a value for it.
    pub fn optional(self, name: &str, value: Option<impl AsRef<OsStr>>) -> Self {
        match value {
            Some(value) => self.option(name, value),
            None => self,
        }
    }

    /// Adds arguments.
    pub fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        let arguments = arguments.into_iter().map(|it| it.as_ref().to_owned());
        self.arguments.extend(arguments);
        self
    }

    /// Runs the board under another program, such as strace with its options. Later calls add to
    /// that command line.
    pub fn wrapper(mut self, words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        let words = words.into_iter().map(|it| it.as_ref().to_owned());
        self.wrapper.extend(words);
        self
    }

    /// The arguments of the program, beginning with `run`.
    pub fn arguments(&self) -> &[OsString] {
        &self.arguments
    }

    /// Builds the command. The board has default signal dispositions, and is killed when the thread
    /// that spawned it exits.
    pub fn command(&self) -> Command {
        let mut command = match self.wrapper.split_first() {
            None => bound_command(&self.program),
            Some((wrapper, options)) => {
                let mut command = bound_command(wrapper);
                // Kill the board with its wrapper too: a traced process would otherwise survive its
                // tracer.
                command.args(options).args(KILL_WITH_PARENT);
                command.arg(&self.program);
                command
            }
        };
        command.args(&self.arguments).stdin(Stdio::null());
        command.env_remove("ROUNDEL_NODE");
        command.env_remove("XDG_RUNTIME_DIR");
        command
    }

    /// Starts the board and returns at once. See [`Daemon::new`] for `timeout`.
    pub fn spawn(&self, timeout: Duration) -> Daemon {
        Daemon::new(Process::spawn(&mut self.command()), timeout)
    }

    /// Starts the board and waits until it is ready.
    ///
    /// # Panics
    /// As for [`Daemon::wait_ready`].
    pub fn start(&self, timeout: Duration) -> Daemon {
        let mut daemon = self.spawn(timeout);
        daemon.wait_ready();
        daemon
    }
}

/// The process of a board.
pub struct Daemon {
    process: Process,
    timeout: Duration,
    /// The HTTP address from the `ready` line. Its port is 0 before the board is ready.
    pub address: SocketAddr,
}

impl Daemon {
    /// Wraps a process that was spawned from a [`Launch::command`]. `timeout` limits each wait for
    /// the board and each step of a request to it.
    pub fn new(process: Process, timeout: Duration) -> Self {
        Daemon {
            process,
            timeout,
            address: ([127, 0, 0, 1], 0).into(),
        }
    }

    /// Waits for the `ready` line.
    ///
    /// # Panics
    /// If the board exits first, or the timeout elapses.
    pub fn wait_ready(&mut self) {
        self.wait_ready_or_exit();
        if let Some(status) = self.exit_status() {
            panic!("the board ended with {status}: {}", self.log());
        }
    }

    /// Waits for the `ready` line. Returns `false` if the board exits without printing it.
    ///
    /// # Panics
    /// At the timeout.
    pub fn wait_ready_or_exit(&mut self) -> bool {
        let timeout = self.timeout;
        let line = wait::poll(timeout, READY_POLL_INTERVAL, || {
            match (self.is_running(), self.ready_line()) {
                (true, None) => Err(()),
                (_, line) => Ok(line),
            }
        });
        let Ok(line) = line else {
            let (printed, log) = (self.stdout(), self.log());
            panic!("the board is not ready within {timeout:?}: {printed:?}: {log}");
        };
        let Some(line) = line else {
            return false;
        };
        let url = self.ready_field("http").unwrap_or_default();
        let at = url.strip_prefix("http://");
        let at = at.and_then(|at| at.trim_end_matches('/').parse().ok());
        self.address = at.unwrap_or_else(|| panic!("{line:?} has no address"));
        true
    }

    /// The `ready` line, once the board has printed all of it.
    pub fn ready_line(&self) -> Option<String> {
        let text = self.stdout();
        let mut lines = text.strip_suffix('\n')?.lines();
        let line = lines.find(|line| line.starts_with("ready "));
        line.map(str::to_owned)
    }

    /// The value of a field of the `ready` line, such as `id`.
    pub fn ready_field(&self, name: &str) -> Option<String> {
        let line = self.ready_line()?;
        let mut words = line.split_whitespace();
        let value = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        value.map(str::to_owned)
    }

    /// A client of the board.
    pub fn client(&self) -> Client {
        Client::new(self.address, self.timeout)
    }

    /// Calls a method with [`Client::call`].
    ///
    /// # Errors
    /// The error object of the response.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, Value> {
        self.client().call(method, params)
    }

    /// Waits until the log contains `text`.
    ///
    /// # Panics
    /// At the timeout.
    pub fn wait_for_log(&self, text: &str) {
        let what = format!("{text:?} is logged");
        wait::until_true(&what, self.timeout, || self.log().contains(text));
    }

    /// Counts the occurrences of `text` in the log.
    pub fn log_count(&self, text: &str) -> usize {
        self.log().matches(text).count()
    }
}

impl Deref for Daemon {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Daemon {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}
