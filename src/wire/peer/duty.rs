//! Messages about who runs what, and when. `proto/duty` tells the story.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::delay::Delay;
use roundel_base::program::occasion::{Cause, Change};
use roundel_base::version::Version;

/// What boards tell each other of timers and triggers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Duty {
    /// A client or a script wrote a key. Answered by [`Duty::Heard`].
    Touched {
        /// Chosen by the sender.
        number: u64,
        /// What it did.
        touch: Touch,
        /// All boards that are told: one of these runs what it sets off.
        told: Vec<Id>,
    },
    /// The sender is about to run this. Answered by [`Duty::Heard`].
    Begun {
        /// Chosen by the sender.
        number: u64,
        /// What it runs.
        run: Run,
        /// Of a timer: it fires again after this.
        left_ms: Option<u64>,
    },
    /// The receiver's word has come.
    Heard {
        /// As it said.
        number: u64,
        /// That very run has begun elsewhere, or is over: the receiver is to leave it.
        is_taken: bool,
    },
    /// A run has ended, or does not come about.
    Ended(Run),
    /// The sender cannot run this; the receiver is to.
    Take {
        /// What is to run.
        run: Run,
        /// These boards cannot either.
        without: Vec<Id>,
    },
    /// How far timers are. Sent to boards that may come to fire them.
    Counts(Vec<Count>),
    /// Like [`Duty::Touched`], for triggers that need the value or the reason for a removal. Needs
    /// protocol 5.
    Changed {
        /// Chosen by the sender.
        number: u64,
        /// The key and its version.
        touch: Touch,
        /// The change of the key.
        change: Change,
        /// As in [`Duty::Touched`].
        told: Vec<Id>,
    },
    /// Answers [`Duty::Begun`] in place of [`Duty::Heard`]: an earlier change of the key has not
    /// finished, so the receiver must try again later. Needs protocol 5.
    Blocked {
        /// As in the request.
        number: u64,
    },
    /// The sender has dropped a run of this trigger, whose queue is full. Needs protocol 5.
    Overflowed(String),
    /// The state of named delays. Needs protocol 5.
    Delays {
        /// Set for a change that the sender has just made, which [`Duty::Heard`] answers.
        number: Option<u64>,
        /// One delay, or all that the sender knows.
        states: Vec<DelayState>,
    },
}

impl Duty {
    /// Whether a board without protocol 5 cannot read the message.
    pub fn needs_protocol_5(&self) -> bool {
        match self {
            Duty::Touched { .. } | Duty::Heard { .. } | Duty::Counts(_) => false,
            Duty::Begun { run, .. } | Duty::Ended(run) | Duty::Take { run, .. } => !matches!(
                run.cause,
                Cause::Timer { .. }
                    | Cause::Written { .. }
                    | Cause::Removed { .. }
                    | Cause::Sweep { .. }
                    | Cause::Event { .. }
            ),
            _ => true,
        }
    }
}

/// A key that was written or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touch {
    /// The key.
    pub key: Key,
    /// Of the write.
    pub version: Version,
    /// It was removed.
    pub removed: bool,
    /// So many runs have led to it.
    pub hops: u8,
}

/// A run of a timer or a trigger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The definition.
    pub name: String,
    /// Why it runs.
    pub cause: Cause,
    /// So many runs have led to this one.
    pub hops: u8,
    /// It began before, on a board that is gone.
    pub again: bool,
}

/// How far a timer is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Its name.
    pub name: String,
    /// Its version.
    pub defined: Version,
    /// Of its last firing.
    pub number: u64,
    /// It fires after this. Of one that fires at a time of day: none.
    pub left_ms: Option<u64>,
}

/// The state of a named delay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayState {
    /// Its name.
    pub name: String,
    /// Of its last start or cancellation.
    pub version: Version,
    /// The delay and its remaining milliseconds; `None` once it has run or was cancelled.
    pub pending: Option<(Delay, u64)>,
    /// The time was read from disk. A countdown that has run since the start of the delay wins.
    pub is_estimate: bool,
}
