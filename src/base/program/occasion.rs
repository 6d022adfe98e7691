//! Occasions: the reasons why something runs by itself.

use serde::{Deserialize, Serialize};

use super::delay::Delay;
use crate::id::Id;
use crate::item::{Key, Value};
use crate::version::Version;

/// Why something runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// Its time has come.
    Timer {
        /// Rises with each firing. Of one that fires at a time of day: that minute since 1970.
        number: u64,
    },
    /// A key was written.
    Written {
        /// The key.
        key: Key,
        /// What was written.
        version: Version,
    },
    /// A key was removed.
    Removed {
        /// The key.
        key: Key,
        /// Of the removal.
        version: Version,
    },
    /// A key is there.
    Sweep {
        /// The key.
        key: Key,
        /// What is there.
        version: Version,
    },
    /// Something happened.
    Event {
        /// As the journal names it.
        name: String,
        /// Whom it is about.
        board: Option<Id>,
        /// Which one it was, on the board that saw it.
        number: u64,
    },
    /// The lease of a key ran out. Needs protocol 5.
    Expired {
        /// The key.
        key: Key,
        /// Of the removal.
        version: Version,
    },
    /// One change of a key, for a trigger that runs every change. Needs protocol 5.
    Changed {
        /// The key.
        key: Key,
        /// Of the change.
        version: Version,
        /// The change of the key.
        change: Change,
    },
    /// A named delay has run out. Needs protocol 5.
    Delay {
        /// Of its last start.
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
    /// A client or a script removed it.
    Removed,
    /// Its lease ran out.
    Expired,
}

/// A run that is due on this board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occasion {
    /// Names it until it has run.
    pub number: u64,
    /// The definition, a timer or a trigger.
    pub name: String,
    /// Its version.
    pub version: Version,
    /// Why it runs.
    pub cause: Cause,
    /// So many runs have led to this one.
    pub hops: u8,
    /// It began before, on a board that is gone.
    pub again: bool,
    /// So late it is.
    pub late_ms: u64,
}

/// What became of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    /// It came to its end.
    Done,
    /// It failed. The next one waits, longer each time.
    Failed,
    /// It was not begun here: scripts are off on this board, or there is no room.
    Refused,
    /// The run is retried shortly, because its method is paused, busy or over a budget.
    Postponed,
}

/// An occasion that did not run once and to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The timer or trigger.
    pub name: String,
    /// What happened.
    pub mishap: Mishap,
}

/// See [`Incident`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// The run before it was still under way.
    Overlap,
    /// As many occasions wait as may.
    Full,
    /// Too many runs have led to it.
    Circle,
    /// It needs most of the boards, and they are not there.
    Minority,
    /// This board had begun it, and is gone.
    Interrupted(Id),
    /// It ran while this board was behind a split.
    Split(Id),
    /// The run waits, because its method is paused, busy or over a budget.
    Postponed,
}

/// How a timer or a trigger stands, as one board knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DutyView {
    /// Its name.
    pub name: String,
    /// Milliseconds until it fires; none: it waits for something else than the clock.
    pub next_ms: Option<u64>,
    /// The board that runs it next; none: that depends on the occasion, or nobody may.
    pub board: Option<Id>,
    /// It runs at this moment, there.
    pub runs_on: Option<Id>,
    /// It has failed so often in a row on this board.
    pub failures: u32,
    /// So long it waits on this board after a failure.
    pub waits_ms: Option<u64>,
    /// Firings that found the last run under way, or no room, since this board started.
    pub skipped: u64,
    /// The clock of this board is not set, and it goes by the time of day.
    pub lacks_clock: bool,
}
