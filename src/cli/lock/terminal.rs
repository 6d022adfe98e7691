//! Job control for a command under a lock: passes the terminal to it, and prevents suspension.
//!
//! The command has its own process group, which the shell does not know about. This process
//! therefore passes the terminal on whenever it is in the foreground itself. Ctrl-Z suspends
//! neither of them: that would lose the lock under a running command, or hold it for a stopped one.

use std::fs::File;
use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use tokio::signal::unix::{self, SignalKind};

use crate::output::out::note;

/// A shell sends no signal when it brings a running job to the foreground, so that is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The controlling terminal, shared with the command.
pub(super) struct Terminal {
    device: File,
    command: Pid,
    /// Whether to pass the terminal to the command as soon as this process has it.
    is_wanted: bool,
    suspend: unix::Signal,
}

/// The controlling terminal before the command has started.
pub(super) struct Unshared {
    device: File,
    suspend: unix::Signal,
}

impl Unshared {
    /// Opens the terminal, and stops it from suspending this process. Returns `None` if there is no
    /// terminal.
    pub(super) fn open() -> Option<Self> {
        let device = File::open("/dev/tty").ok()?;
        let catch = |signal: Signal| unix::signal(SignalKind::from_raw(signal as i32)).ok();
        // Another process in the pipeline may cause SIGTTIN or SIGTTOU. The handlers stay installed
        // permanently.
        catch(Signal::SIGTTIN);
        catch(Signal::SIGTTOU);
        // SIGTTOU must be blocked to take the terminal back while in the background.
        let _ = SigSet::from(Signal::SIGTTOU).thread_block();
        let suspend = catch(Signal::SIGTSTP)?;
        Some(Unshared { device, suspend })
    }

    /// Shares the terminal with a command that has started.
    pub(super) fn share(self, command: Pid) -> Terminal {
        let mut terminal = Terminal {
            device: self.device,
            command,
            // In a pipeline, a pager keeps the terminal until the command tries to use it.
            is_wanted: stdin().is_terminal() && stdout().is_terminal(),
            suspend: self.suspend,
        };
        terminal.pass_to_command();
        terminal
    }
}

impl Terminal {
    /// Keeps both processes running. Never returns, and is cancel-safe.
    pub(super) async fn watch(&mut self) -> ! {
        loop {
            if let Ok(Some(())) = tokio::time::timeout(POLL_INTERVAL, self.suspend.recv()).await {
                resume(getpgrp());
            }
            self.pass_to_command();
        }
    }

    /// Handles a signal that has stopped the command.
    pub(super) fn handle_stop(&mut self, signal: Signal) {
        match signal {
            Signal::SIGTSTP => resume(self.command),
            Signal::SIGTTIN | Signal::SIGTTOU if self.is_foreground(self.command) => {
                // The command tried to read before it was given the terminal.
                let _ = killpg(self.command, Signal::SIGCONT);
            }
            Signal::SIGTTIN | Signal::SIGTTOU => {
                self.is_wanted = true;
                if !self.is_foreground(getpgrp()) {
                    note(
                        "the command is waiting for the terminal and still holds the lock; type \
                         `fg`",
                    );
                }
                self.pass_to_command();
            }
            _ => {}
        }
    }

    fn is_foreground(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    fn pass_to_command(&mut self) {
        if self.is_wanted && self.is_foreground(getpgrp()) {
            self.is_wanted = false;
            let _ = tcsetpgrp(&self.device, self.command);
            // The command may have been stopped by reading too early.
            let _ = killpg(self.command, Signal::SIGCONT);
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if self.is_foreground(self.command) {
            let _ = tcsetpgrp(&self.device, getpgrp());
        }
    }
}

fn resume(group: Pid) {
    note("a command that holds a lock cannot be suspended; press Ctrl-C to stop it");
    // An error means that the group has exited.
    let _ = killpg(group, Signal::SIGCONT);
}
