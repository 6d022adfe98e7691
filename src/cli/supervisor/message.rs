//! The messages between a supervisor and its parent: lines of JSON on two pipes.

use std::io::{self, PipeWriter, Write};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Deadline;

/// The parent's first message. The command is sent here instead of as an argument, so that killing
/// it by a command-line pattern spares the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) command: Vec<String>,
    /// The process group that the command joins; `None` starts a new one.
    pub(super) group: Option<i32>,
    pub(super) deadline: Option<Expiry>,
}

/// A [`Deadline`] on the [`monotonic`] clock.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Expiry {
    pub(super) at: Duration,
    pub(super) grace: Duration,
}

impl From<Deadline> for Expiry {
    fn from(deadline: Deadline) -> Self {
        // With the clocks read in this order, a pause between them only makes the deadline earlier.
        let now = monotonic();
        Expiry {
            at: now + deadline.at.saturating_duration_since(Instant::now()),
            grace: deadline.grace,
        }
    }
}

/// The parent's messages after [`Start`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Send this signal to all processes.
    Signal(i32),
    /// Replace the deadline.
    Deadline(Expiry),
    /// Send the signal to all processes, kill them after `grace`, and exit.
    End {
        signal: Option<i32>,
        grace: Duration,
    },
    /// Exit, and leave the processes running.
    Release,
}

/// The supervisor's messages to its parent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The command runs with this process id.
    Started(i32),
    /// The command could not be started, with the system's error.
    NotStarted(String),
    /// This signal has stopped the command.
    Stopped(i32),
    /// The command has exited by itself, with this wait status.
    Exited(i32),
    /// The command has ended after a signal, with this wait status.
    Interrupted(i32),
    /// The deadline has passed.
    Expired,
    /// No process is left.
    Ended,
}

pub(super) fn write(mut pipe: &PipeWriter, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    pipe.write_all(&line)
}

/// Reads the monotonic clock, which both processes share.
pub(super) fn monotonic() -> Duration {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC);
    now.expect("Linux has a monotonic clock").into()
}
