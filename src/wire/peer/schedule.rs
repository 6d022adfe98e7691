//! Messages of the scheduler, which decides where and when timers and triggers run.
//! `proto/schedule` describes the protocol.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::delay::Delay;
use roundel_base::program::firing::{Cause, Change};
use roundel_base::version::Version;

/// A message between schedulers about timers and triggers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleMessage {
    /// A client or a script wrote a key. Answered by [`ScheduleMessage::Heard`].
    Touched {
        /// A request number, chosen by the sender.
        number: u64,
        /// The change of the key.
        touch: KeyChange,
        /// All boards that are notified. One of them runs the triggers that the change fires.
        told: Vec<Id>,
    },
    /// The sender is about to start a run. Answered by [`ScheduleMessage::Heard`].
    Begun {
        /// A request number, chosen by the sender.
        number: u64,
        /// The run.
        run: Run,
        /// For a timer: milliseconds until it fires again.
        left_ms: Option<u64>,
    },
    /// Acknowledges a request.
    Heard {
        /// The number of the request.
        number: u64,
        /// The same run has started elsewhere or has finished, so the receiver must not start it.
        is_taken: bool,
    },
    /// A run has ended or will not take place.
    Ended(Run),
    /// The sender cannot execute this run and hands it to the receiver.
    Take {
        /// The run to execute.
        run: Run,
        /// Boards that cannot execute it either.
        without: Vec<Id>,
    },
    /// The progress of timers, sent to boards that may have to fire them later.
    Counts(Vec<TimerProgress>),
    /// Like [`ScheduleMessage::Touched`], for triggers that need the value or the reason for a
    /// removal.
    Changed {
        /// A request number, chosen by the sender.
        number: u64,
        /// The key and its version.
        touch: KeyChange,
        /// The change of the key.
        change: Change,
        /// All boards that are notified, as in [`ScheduleMessage::Touched`].
        told: Vec<Id>,
    },
    /// Answers [`ScheduleMessage::Begun`] in place of [`ScheduleMessage::Heard`]: an earlier change
    /// of the key has not finished, so the receiver must try again later.
    Blocked {
        /// The number of the request.
        number: u64,
    },
    /// The sender has dropped a run of this trigger, whose queue is full.
    Overflowed(String),
    /// The state of named delays.
    Delays {
        /// Set for a change that the sender has just made, which [`ScheduleMessage::Heard`]
        /// answers.
        number: Option<u64>,
        /// One delay, or all that the sender knows.
        states: Vec<DelayState>,
    },
    /// This trigger has fallen behind on the sender. From protocol 11 on.
    Behind(String),
    /// The runs of this rule have failed so often in a row on the sender, or 0 if they no longer
    /// do. From protocol 11 on.
    Fails(String, u32),
}

/// A key that was written or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The changed key.
    pub key: Key,
    /// The version of the write.
    pub version: Version,
    /// Whether the key was removed.
    pub removed: bool,
    /// The number of runs that led to the write.
    pub hops: u8,
}

/// A run of a timer or a trigger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The name of the timer or trigger.
    pub name: String,
    /// The cause of the firing.
    pub cause: Cause,
    /// The number of runs that led to this one.
    pub hops: u8,
    /// The run already started once, on a board that went offline.
    pub again: bool,
}

/// The progress of a timer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerProgress {
    /// The timer's name.
    pub name: String,
    /// The version of the timer's definition.
    pub defined: Version,
    /// The number of its last firing.
    pub number: u64,
    /// Milliseconds until it fires; `None` for a time-of-day timer.
    pub left_ms: Option<u64>,
}

/// The state of a named delay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayState {
    /// The delay's name.
    pub name: String,
    /// The version of its last start or cancellation.
    pub version: Version,
    /// The delay and its remaining milliseconds; `None` once it has run or was cancelled.
    pub pending: Option<(Delay, u64)>,
    /// The time was read from disk. A countdown that has run since the start of the delay wins.
    pub is_estimate: bool,
}
