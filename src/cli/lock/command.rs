//! The command that runs under a lock: a process group that does not outlive this program.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::terminal::Terminal;
use crate::failure::Failure;
use crate::out::note;
use crate::watch::cannot_run;

/// Reads a process group, and ends it when its input closes without a second line. A lease that
/// is still renewed has a third of its time left, which is more than this second.
const GUARD: &str = "read -r group || exit; read -r ended && exit
kill -TERM \"-$group\" || exit; sleep 1; kill -KILL \"-$group\"";

/// A command and all that it has started.
pub(super) struct Group {
    child: Child,
    id: Pid,
    guard: Guard,
    terminal: Option<Terminal>,
}

impl Group {
    /// Starts the command with the number of its lease.
    pub(super) async fn start(command: &[String], lease: u64) -> Result<Self, Failure> {
        let (program, arguments) = command.split_first().expect("clap asks for a command");
        let mut guard = Guard::start();
        let child = Command::new(program)
            .args(arguments)
            .env("ROUNDEL_LEASE", lease.to_string())
            .process_group(0)
            .spawn()
            .map_err(|error| cannot_run(program, &error))?;
        let id = child.id().expect("nobody has waited for it yet");
        guard.tell(&format!("{id}\n")).await;
        let id = Pid::from_raw(id as i32);
        Ok(Group {
            child,
            id,
            guard,
            terminal: Terminal::share(id),
        })
    }

    /// Waits until the command has ended.
    pub(super) async fn wait(&mut self) -> std::io::Result<ExitStatus> {
        let Some(terminal) = &mut self.terminal else {
            return self.child.wait().await;
        };
        tokio::select! {
            status = self.child.wait() => status,
            never = terminal.tend() => never,
        }
    }

    /// Sends a signal to all of it.
    pub(super) fn signal(&self, signal: Signal) {
        // A group that has ended needs no word.
        let _ = killpg(self.id, signal);
        // One that waits for the terminal heeds nothing until it runs.
        let _ = killpg(self.id, Signal::SIGCONT);
    }

    /// Tells all of it to end, and kills what is left after `grace` or after the command.
    pub(super) async fn end(&mut self, grace: Duration) -> std::io::Result<()> {
        self.signal(Signal::SIGTERM);
        let _ = timeout(grace, self.child.wait()).await;
        self.signal(Signal::SIGKILL);
        self.child.wait().await.map(drop)
    }

    /// The command has ended: the guard has nothing to do.
    pub(super) async fn release(mut self) {
        self.guard.tell("\n").await;
    }
}

/// A process that ends the command when this program is killed. The kernel's signal for a parent's
/// death would reach the command alone, and not what a script has started.
struct Guard(Option<Child>);

impl Guard {
    fn start() -> Self {
        let spawned = Command::new("/bin/sh")
            .args(["-c", GUARD])
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let warn = |error: &std::io::Error| {
            note(&format!(
                "/bin/sh cannot be run ({error}): the command goes on if this program is killed"
            ));
        };
        Guard(spawned.inspect_err(warn).ok())
    }

    async fn tell(&mut self, line: &str) {
        if let Some(input) = self.0.as_mut().and_then(|it| it.stdin.as_mut()) {
            // Whoever has killed the guard does without it.
            let _ = input.write_all(line.as_bytes()).await;
        }
    }
}
