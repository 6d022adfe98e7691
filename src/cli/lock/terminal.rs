//! The terminal of a command under a lock: who has it, and that nobody is suspended by it.
//!
//! The command has a process group of its own, which the shell does not know. So this program hands
//! the terminal on while it is in the foreground itself. Ctrl-Z suspends neither: a holder that is
//! suspended would lose the lock under a command that runs, or keep it for one that does not.

use std::fs::File;
use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use tokio::signal::unix::{self, SignalKind};

use crate::output::out::note;

/// A shell says nothing when it brings a job that runs to the foreground, so that is looked for.
const LOOK_PERIOD: Duration = Duration::from_millis(100);

/// The terminal that controls this program.
pub(super) struct Terminal {
    device: File,
    command: Pid,
    /// The command is to have it as soon as this program does.
    is_wanted: bool,
    suspend: unix::Signal,
}

/// The terminal before the command has started.
pub(super) struct Unshared {
    device: File,
    suspend: unix::Signal,
}

impl Unshared {
    /// From now on the terminal does not suspend this program. None: there is no terminal.
    pub(super) fn open() -> Option<Self> {
        let device = File::open("/dev/tty").ok()?;
        let catch = |signal: Signal| unix::signal(SignalKind::from_raw(signal as i32)).ok();
        // Another program of the pipeline may cause these; a signal stays caught for good.
        catch(Signal::SIGTTIN);
        catch(Signal::SIGTTOU);
        // Only with this may the terminal be taken back from the background.
        let _ = SigSet::from(Signal::SIGTTOU).thread_block();
        let suspend = catch(Signal::SIGTSTP)?;
        Some(Unshared { device, suspend })
    }

    /// Shares the terminal with a command that has started.
    pub(super) fn share(self, command: Pid) -> Terminal {
        let mut terminal = Terminal {
            device: self.device,
            command,
            // In a pipeline a pager keeps it, until the command asks for it.
            is_wanted: stdin().is_terminal() && stdout().is_terminal(),
            suspend: self.suspend,
        };
        terminal.hand_on();
        terminal
    }
}

impl Terminal {
    /// Keeps both programs running. Never ends; may be dropped and begun anew.
    pub(super) async fn tend(&mut self) -> ! {
        loop {
            if let Ok(Some(())) = tokio::time::timeout(LOOK_PERIOD, self.suspend.recv()).await {
                resume(getpgrp());
            }
            self.hand_on();
        }
    }

    /// Handles a signal that has stopped the command.
    pub(super) fn handle_stop(&mut self, signal: Signal) {
        match signal {
            Signal::SIGTSTP => resume(self.command),
            Signal::SIGTTIN | Signal::SIGTTOU if self.is_with(self.command) => {
                // It read before it was given the terminal.
                let _ = killpg(self.command, Signal::SIGCONT);
            }
            Signal::SIGTTIN | Signal::SIGTTOU => {
                self.is_wanted = true;
                if !self.is_with(getpgrp()) {
                    note("the command waits for the terminal and keeps the lock; type `fg`");
                }
                self.hand_on();
            }
            _ => {}
        }
    }

    fn is_with(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    fn hand_on(&mut self) {
        if self.is_wanted && self.is_with(getpgrp()) {
            self.is_wanted = false;
            let _ = tcsetpgrp(&self.device, self.command);
            // It may have read too early, and stand still.
            let _ = killpg(self.command, Signal::SIGCONT);
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if self.is_with(self.command) {
            let _ = tcsetpgrp(&self.device, getpgrp());
        }
    }
}

fn resume(group: Pid) {
    note("a command under a lock is not suspended; Ctrl-C ends it");
    // A group that has ended needs no word.
    let _ = killpg(group, Signal::SIGCONT);
}
