//! The reason why a script runs, for the run log and for the script itself.

use serde::{Serialize, Serializer};

use roundel_base::program::firing::{Cause, Change};

/// The kind of thing that started a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunCause {
    /// A client or another script called it.
    Call,
    /// A route led to it.
    Route,
    /// A timer fired.
    Timer,
    /// A named delay elapsed.
    Delay,
    /// A key was written.
    Written,
    /// A key was removed.
    Removed,
    /// A sweep visited an existing key.
    Sweep,
    /// The lease of a key expired.
    Expired,
    /// The event of this name occurred.
    Event(String),
}

impl RunCause {
    /// Returns the value of the JSON member `cause`.
    pub(crate) fn as_str(&self) -> &str {
        match self {
            RunCause::Call => "call",
            RunCause::Route => "route",
            RunCause::Timer => "timer",
            RunCause::Delay => "delay",
            RunCause::Written => "written",
            RunCause::Removed => "removed",
            RunCause::Sweep => "sweep",
            RunCause::Expired => "expired",
            RunCause::Event(name) => name,
        }
    }
}

impl From<&Cause> for RunCause {
    fn from(cause: &Cause) -> Self {
        match cause {
            Cause::Timer { .. } => RunCause::Timer,
            Cause::Delay { .. } => RunCause::Delay,
            Cause::Written { .. } => RunCause::Written,
            Cause::Removed { .. } => RunCause::Removed,
            Cause::Sweep { .. } => RunCause::Sweep,
            Cause::Expired { .. } => RunCause::Expired,
            Cause::Changed { change, .. } => match change {
                Change::Written(_) => RunCause::Written,
                Change::Removed => RunCause::Removed,
                Change::Expired => RunCause::Expired,
            },
            Cause::Event { name, .. } => RunCause::Event(name.clone()),
        }
    }
}

impl Serialize for RunCause {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// The event behind a run that no client has called.
#[derive(Debug)]
pub(crate) struct RunEvent {
    /// The kind of event.
    pub(crate) cause: RunCause,
    /// The name of the timer, trigger or route; none for an event of the board.
    pub(crate) via: Option<String>,
    /// The event as the script receives it.
    pub(crate) json: String,
}
