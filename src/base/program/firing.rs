//! Firings of timers and triggers: their causes, outcomes and misfires.

use serde::{Deserialize, Serialize};

use super::delay::Delay;
use crate::id::Id;
use crate::item::{Key, Value};
use crate::version::Version;

/// The cause of a firing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// A timer is due.
    Timer {
        /// Increases with each firing. For a time-of-day timer, the minute since 1970.
        number: u64,
    },
    /// A key was written.
    Written {
        /// The written key.
        key: Key,
        /// The version of the write.
        version: Version,
    },
    /// A key was removed.
    Removed {
        /// The removed key.
        key: Key,
        /// The version of the removal.
        version: Version,
    },
    /// A sweep found an existing key.
    Sweep {
        /// The existing key.
        key: Key,
        /// The key's current version.
        version: Version,
    },
    /// An event occurred.
    Event {
        /// The event's name in the journal.
        name: String,
        /// The board that the event concerns.
        board: Option<Id>,
        /// The event's sequence number on the board that observed it.
        number: u64,
    },
    /// The lease of a key ran out.
    Expired {
        /// The expired key.
        key: Key,
        /// The version of the removal.
        version: Version,
    },
    /// One change of a key, for a trigger that runs every change.
    Changed {
        /// The changed key.
        key: Key,
        /// The version of the change.
        version: Version,
        /// The change of the key.
        change: Change,
    },
    /// A named delay has run out.
    Delay {
        /// The version of the delay's last start.
        version: Version,
        /// The delay's duration and call.
        delay: Delay,
    },
}

impl Cause {
    /// The key that the cause is about, with the version of its change.
    pub fn key(&self) -> Option<(&Key, Version)> {
        match self {
            Cause::Written { key, version }
            | Cause::Removed { key, version }
            | Cause::Sweep { key, version }
            | Cause::Expired { key, version }
            | Cause::Changed { key, version, .. } => Some((key, *version)),
            Cause::Timer { .. } | Cause::Event { .. } | Cause::Delay { .. } => None,
        }
    }
}

/// A change of a key: a put, a removal or an expiry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Change {
    /// This value was stored.
    Written(Value),
    /// A client or a script removed the key.
    Removed,
    /// The key's lease ran out.
    Expired,
}

/// A run that is due on this board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Firing {
    /// Identifies the firing until its run has ended.
    pub number: u64,
    /// The name of the timer or trigger.
    pub name: String,
    /// The version of its definition.
    pub version: Version,
    /// The cause of the firing.
    pub cause: Cause,
    /// The number of runs that led to this one.
    pub hops: u8,
    /// The run already started once, on a board that went offline.
    pub again: bool,
    /// How late the run starts, in milliseconds.
    pub late_ms: u64,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    /// The run completed.
    Done,
    /// The run failed. The next one is delayed, longer after each failure.
    Failed,
    /// The run did not start here: scripts are disabled on this board, or there is no capacity.
    Refused,
    /// The run is retried shortly, because its method is paused, busy or over a budget.
    Postponed,
}

/// A firing that did not run exactly once to completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misfire {
    /// The name of the timer or trigger.
    pub name: String,
    /// The reason for the misfire.
    pub mishap: MisfireReason,
}

/// The reason for a [`Misfire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MisfireReason {
    /// The previous run was still in progress.
    Overlap,
    /// The queue of waiting firings is full.
    Full,
    /// Too many runs led to this firing, which suggests a loop.
    Circle,
    /// The rule needs a majority of the boards, and too few are online.
    Minority,
    /// The board with this id started the run and went offline.
    Interrupted(Id),
    /// The firing ran while the board with this id was behind a partition.
    Split(Id),
    /// The run waits, because its method is paused, busy or over a budget.
    Postponed,
}

/// The scheduling status of a timer or a trigger, as one board knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleView {
    /// The name of the timer or trigger.
    pub name: String,
    /// Milliseconds until it fires; `None` if it does not wait for the clock.
    pub next_ms: Option<u64>,
    /// The board that runs it next; `None` if that depends on the firing, or if no board may.
    pub board: Option<Id>,
    /// The board on which it is running now.
    pub runs_on: Option<Id>,
    /// The number of consecutive failures on this board.
    pub failures: u32,
    /// The backoff on this board after a failure, in milliseconds.
    pub waits_ms: Option<u64>,
    /// Firings skipped since this board started, because the last run was in progress or the queue
    /// was full.
    pub skipped: u64,
    /// The timer follows the time of day, and this board's clock is not set.
    pub lacks_clock: bool,
}
