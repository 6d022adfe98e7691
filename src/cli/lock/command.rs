//! Runs a command under a lock, and ensures that it does not outlive the lease.

use std::pin::pin;
use std::process::{ExitStatus, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::lease::Lease;
use super::terminal::{Terminal, Unshared};
use crate::failure::{Failure, Kind};
use crate::output::out::note;
use crate::supervisor::{CaughtSignal, Event, GRACE, Launch, Signals, Supervisor};

/// A command that is running under a lock.
pub(super) struct Running {
    supervisor: Supervisor,
    /// The command's process group.
    group: Pid,
    signals: Signals,
    terminal: Option<Terminal>,
    /// The last termination signal forwarded to the command.
    forwarded: Option<Signal>,
}

impl Running {
    /// Starts the command with the lease number in `ROUNDEL_LEASE`.
    pub(super) async fn start(command: &[String], lease: &Lease) -> Result<Self, Failure> {
        let mut supervisor = Supervisor::spawn(Launch {
            command,
            variables: &[("ROUNDEL_LEASE", Some(&lease.number.to_string()))],
            stdin: Stdio::inherit(),
            has_own_group: true,
            deadline: Some(lease.deadline()),
        })?;
        // Install handlers only after spawning, so that the command inherits the signals that
        // `nohup` ignores.
        let signals = Signals::all()?;
        let terminal = Unshared::open();
        match supervisor.start().await {
            Ok(group) => Ok(Running {
                supervisor,
                group,
                signals,
                terminal: terminal.map(|it| it.share(group)),
                forwarded: None,
            }),
            Err(failure) => {
                supervisor.end(Some(Signal::SIGTERM), GRACE).await;
                Err(failure)
            }
        }
    }

    /// Renews the lease until the command exits. If renewal fails, terminates the command while the
    /// lock is still held. Unless the command exited by itself, none of its descendants survives.
    pub(super) async fn hold(mut self, lease: &mut Lease) -> Result<ExitStatus, Failure> {
        let (control, grace) = (self.supervisor.orders(), lease.deadline().grace);
        let mut renewal = pin!(lease.keep_alive(|deadline| control.set_deadline(deadline)));
        let exited = tokio::select! {
            biased;
            exited = self.wait() => exited,
            () = &mut renewal => None,
        };
        let Some((status, is_interrupted)) = exited else {
            control.end(Some(Signal::SIGTERM), grace);
            note("cannot renew the lock; terminating the command before anyone else acquires it");
            self.supervisor.end(None, grace).await;
            return Err(Failure::new(
                Kind::Unmet,
                "the lock was lost, so the command was terminated",
                "check the voters with `roundel status`, then run the command again. To renew a \
                 lock through another board of a keyed ring, add --key or run `roundel login`",
            ));
        };
        if !is_interrupted && self.forwarded.is_none() {
            self.supervisor.release().await;
            return Ok(status);
        }
        // A second SIGTERM would interrupt processes that are cleaning up after the first.
        let signal = Some(Signal::SIGTERM).filter(|it| Some(*it) != self.forwarded);
        let mut ended = pin!(self.supervisor.end(signal, GRACE));
        tokio::select! {
            () = &mut ended => {}
            () = renewal => ended.await,
        }
        Ok(status)
    }

    /// Returns the command's status and whether it was interrupted, or `None` if the deadline has
    /// passed.
    async fn wait(&mut self) -> Option<(ExitStatus, bool)> {
        loop {
            let event = tokio::select! {
                biased;
                caught = self.signals.next() => {
                    self.forward_signal(caught);
                    continue;
                }
                event = self.supervisor.event() => event,
                never = watch_terminal(self.terminal.as_mut()) => never,
            };
            match (event, &mut self.terminal) {
                (Event::Stopped(signal), Some(terminal)) => terminal.handle_stop(signal),
                (Event::Stopped(_), None) => {}
                (Event::Exited(status), _) => return Some((status, false)),
                (Event::Interrupted(status), _) => return Some((status, true)),
                (Event::Expired, _) => return None,
            }
        }
    }

    fn forward_signal(&mut self, caught: CaughtSignal) {
        if caught.was_ignored {
            // The command ignores it too, unless it has installed a handler.
            let _ = killpg(self.group, caught.signal);
        } else {
            self.forwarded = Some(caught.signal);
            self.supervisor.orders().signal(caught.signal);
        }
    }
}

async fn watch_terminal(terminal: Option<&mut Terminal>) -> ! {
    match terminal {
        Some(terminal) => terminal.watch().await,
        None => std::future::pending().await,
    }
}
